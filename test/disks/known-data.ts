/** The data of the matrix and its model: plain values over older and deleted ones, and hashes and strings that patches change. */
import { CorruptionError } from "../../src/base/errors.ts";
import { CHUNK_BYTES } from "../../src/base/record/record.ts";
import { Refusal } from "../../src/base/reply-errors.ts";
import type { Store } from "../../src/store/store.ts";
import { runUnit } from "../sim/string-commands.ts";

/** Texts in the records that patches change, and in one plain value. */
export const MARKERS = {
  plain: "<plain>",
  hash: "<hash>",
  page: "<page>",
  string: "<string>",
  chunk: "<chunk>",
} as const;

const PLAIN_KEYS = 12;
const FIELD_COUNTS = { hash: 8, page: 150 };
const STRING_BYTES = { string: 3000, chunk: CHUNK_BYTES + 3000 };
const LOST = /a change of this key was lost|WRONGTYPE|page \d+ of a collection is missing/;
const FAR_EXPIRY = 4_000_000_000_000;

interface Entry {
  readonly value: string | Readonly<Record<string, string>>;
  readonly expiry: number;
}

export interface Reading {
  /** Keys, SCAN or DBSIZE. */
  readonly wrong: string[];
  readonly failed: string[];
}

export class KnownData {
  /** Undefined for a deleted key. */
  readonly #entries = new Map<string, Entry | undefined>();
  #count = 0;

  copy(): KnownData {
    const copy = new KnownData();
    for (const [key, entry] of this.#entries) copy.#entries.set(key, entry);
    copy.#count = this.#count;
    return copy;
  }

  /** Expects these keys to be gone. */
  forget(keys: readonly string[]): void {
    for (const key of keys) this.#entries.set(key, undefined);
  }

  /** Writes all keys again, and deletes another third of the plain ones. */
  async fill(store: Store): Promise<void> {
    const turn = ++this.#count;
    for (let at = 0; at < PLAIN_KEYS; at++) {
      const key = `plain-${at}`;
      if (at > 0 && (at + turn) % 3 === 0)
        await this.#write(store, key, undefined, () => store.remove());
      else await this.#set(store, key, `${at === 0 ? MARKERS.plain : at}${turn}`.padEnd(900, "v"));
    }
    for (const key of ["string", "chunk"] as const)
      await this.#set(store, key, `${MARKERS[key]}${turn}`.padEnd(STRING_BYTES[key], "s"));
    for (const key of ["hash", "page"] as const) {
      const fields = Array.from({ length: FIELD_COUNTS[key] }, (_, at) => [
        `f${at}`,
        `${at === 0 ? MARKERS[key] : at}${turn}`.padEnd(50, "h"),
      ]);
      await this.#write(store, key, undefined, () => store.remove());
      await this.#putFields(store, key, Object.fromEntries(fields));
    }
  }

  /** Does the work of HSET, SETBIT, APPEND and PEXPIREAT. A write that meets damage has no effect. */
  async patch(store: Store): Promise<void> {
    const turn = ++this.#count;
    for (const key of ["hash", "page"] as const)
      await this.#putFields(store, key, { f0: `${MARKERS[key]}${turn}`.padEnd(50, "p") });
    for (const key of ["string", "chunk"]) {
      await this.#overwrite(store, key, 100 + (turn % 1000), "r");
      await this.#overwrite(store, key, `${this.#entries.get(key)!.value}`.length, `+${turn}`);
      const entry = { ...this.#entries.get(key)!, expiry: FAR_EXPIRY + turn };
      await this.#write(store, key, entry, () => store.find() && store.setExpiry(entry.expiry));
    }
    await this.touch(store);
  }

  /** Makes one write that reads nothing. */
  touch(store: Store): Promise<void> {
    return this.#set(store, "last", `${++this.#count}`);
  }

  async read(store: Store): Promise<Reading> {
    const reading: Reading = { wrong: [], failed: [] };
    const compare = async (name: string, expected: unknown, action: () => unknown) => {
      const ran = await attempt(store, name, action);
      if (ran === "refused") reading.failed.push(name);
      else if (!Bun.deepEquals(ran.result, expected)) reading.wrong.push(name);
    };
    for (const [key, entry] of this.#entries) await compare(key, entry, () => entryOf(store, key));
    const live = [...this.#entries.keys()].filter((key) => this.#entries.get(key) !== undefined);
    await compare("SCAN", live.sort(), () => allKeys(store));
    // DBSIZE may guess while a table cannot be read.
    if (reading.failed.length === 0 && !store.housekeeping.health.isCorrupt)
      await compare("DBSIZE", live.length, () => store.keyspace.size());
    return reading;
  }

  #set(store: Store, key: string, value: string): Promise<void> {
    const bytes = Buffer.from(value);
    const put = () => store.strings.put(bytes, 0, bytes.length, 0);
    return this.#write(store, key, { value, expiry: 0 }, put);
  }

  #overwrite(store: Store, key: string, offset: number, text: string): Promise<void> {
    const { value: old, expiry } = this.#entries.get(key)!;
    const value = `${old}`.slice(0, offset) + text + `${old}`.slice(offset + text.length);
    const patch = () =>
      store.strings.patch(store.find(), offset, Buffer.from(text), 0, text.length);
    return this.#write(store, key, { value, expiry }, patch);
  }

  #putFields(store: Store, key: string, fields: Record<string, string>): Promise<void> {
    const value = { ...(this.#entries.get(key)?.value as object), ...fields };
    return this.#write(store, key, { value, expiry: 0 }, () => {
      const hash = store.collections.hash();
      for (const [name, text] of Object.entries(fields)) {
        hash.select(Buffer.from(name), 0, name.length);
        hash.put(Buffer.from(text), 0, text.length);
      }
      hash.save();
    });
  }

  async #write(store: Store, key: string, entry: Entry | undefined, action: () => unknown) {
    if ((await attempt(store, key, action)) !== "refused") this.#entries.set(key, entry);
  }
}

/** Runs a unit as the dispatcher does: damage is an error for the client, and makes its table a suspect. */
function attempt(store: Store, key: string, action: () => unknown) {
  return runUnit(store, () => {
    store.databases.select(0);
    store.select(Buffer.from(key), 0, key.length);
    try {
      return action();
    } catch (error) {
      const { health } = store.housekeeping;
      if (error instanceof CorruptionError) health.suspect(error.path);
      else if (!health.hasLostKeys || !LOST.test(`${error}`)) throw error;
    }
    throw new Refusal("ERR data on the disk is damaged");
  });
}

function entryOf(store: Store, key: string): Entry | undefined {
  if (!store.findAny()) return undefined;
  const { expiry } = store.found;
  if (key !== "hash" && key !== "page") {
    store.find();
    return { value: `${store.strings.copy()}`, expiry };
  }
  const hash = store.collections.hash();
  const value: Record<string, string> = {};
  for (let at = 0; at < hash.count; at++) {
    const name = `f${at}`;
    if (hash.select(Buffer.from(name), 0, name.length))
      value[name] = `${Buffer.from(hash.valueBytes.subarray(hash.valueFrom, hash.valueTo))}`;
  }
  return { value, expiry };
}

function allKeys({ keyspace }: Store): string[] {
  const keys: string[] = [];
  let cursor = 0;
  do {
    const page = keyspace.scan(cursor, 1000);
    keys.push(...page.keys.map(({ key }) => `${key}`));
    cursor = page.next;
  } while (cursor !== 0);
  return keys.sort();
}
