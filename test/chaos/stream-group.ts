/**
 * A stream with one consumer group, as its producer and consumers have seen it. The audit holds the group to its promise:
 * an acknowledged entry is never delivered again, and one that was delivered and not acknowledged is pending.
 * Consumers also delete entries with XACKDEL, and give some back with XNACK.
 */
import type { RawConnection, ReplyValue } from "../support/raw-connection.ts";
import { exchange, isError } from "./counters.ts";

const GROUP = "workers";
const DAY_MS = 86_400_000;
const BATCH = 5;
/** Consumers acknowledge no entry whose number is a multiple of this. */
const KEPT_EVERY = 4;
const CLAIM_EVERY = 5;
/** After one in so many reads, consumers use XACKDEL and XNACK. */
const DELETE_EVERY = 3;

type Entry = readonly [
  id: string,
  fields: readonly [string, string],
  idleMs?: number,
  deliveries?: number,
];

export class StreamGroup {
  readonly key: string;
  #hasGroup = false;
  #numbers = 0;
  #reads = 0;
  #cursor = "0";
  readonly #added = new Set<string>();
  readonly #deliveredAsNew = new Set<string>();
  /** IDs for which an XACK was sent, whatever came of it. */
  readonly #released = new Set<string>();
  /** IDs for which an XACKDEL was sent, and whether it was answered. */
  readonly #deleted = new Map<string, boolean>();
  /** By ID: how many reads had begun when its XACK was answered. */
  readonly acknowledged = new Map<string, number>();
  readonly #faults: string[] = [];

  constructor(tag: string) {
    this.key = `stream{${tag}}`;
  }

  async produce(connection: RawConnection): Promise<void> {
    if (!this.#hasGroup) {
      const [reply] = await exchange(connection, [
        ["XGROUP", "CREATE", this.key, GROUP, "0", "MKSTREAM"],
      ]);
      this.#hasGroup = /OK$|^-BUSYGROUP/.test(`${reply}`);
      return;
    }
    const add = () => ["XADD", this.key, "*", `${this.#numbers++}`, "x".repeat(100)];
    for (const reply of await exchange(connection, Array.from({ length: BATCH }, add)))
      if (!isError(reply)) this.#added.add(`${reply}`);
  }

  /** Waits for new entries, or claims those of others, and acknowledges most. Returns false after an error reply. */
  async consume(connection: RawConnection, name: string): Promise<boolean> {
    const read = ++this.#reads;
    const entries = await (read % CLAIM_EVERY === 0
      ? this.#claim(connection, name)
      : this.#readNew(connection, name));
    if (entries === undefined) return false;
    for (const [id] of entries)
      if ((this.acknowledged.get(id) ?? read) < read)
        this.#faults.push(`${id} was delivered after its XACK`);
    const ids = entries
      .filter(([, [number]]) => Number(number) % KEPT_EVERY !== 0)
      .map(([id]) => id);
    if (ids.length === 0) return true;
    for (const id of ids) this.#released.add(id);
    const kept = entries.map(([id]) => id).filter((id) => !ids.includes(id));
    const reply = await (read % DELETE_EVERY === 0
      ? this.#delete(connection, ids, kept)
      : exchange(connection, [["XACK", this.key, GROUP, ...ids]]).then(([first]) => first!));
    if (isError(reply)) return false;
    for (const id of ids) this.acknowledged.set(id, this.#reads);
    return true;
  }

  /** Deletes `ids`, and gives `kept` back to the group. Returns the reply of XACKDEL. */
  async #delete(connection: RawConnection, ids: string[], kept: string[]): Promise<ReplyValue> {
    for (const id of ids) this.#deleted.set(id, this.#deleted.get(id) ?? false);
    const [reply] = await exchange(connection, [
      ["XACKDEL", this.key, GROUP, "ACKED", "IDS", `${ids.length}`, ...ids],
      ...kept.map((id) => ["XNACK", this.key, GROUP, "FAIL", "IDS", "1", id]),
    ]);
    for (const [at, id] of ids.entries())
      if (Array.isArray(reply) && reply[at] === 1) this.#deleted.set(id, true);
    return reply!;
  }

  async #readNew(connection: RawConnection, name: string): Promise<Entry[] | undefined> {
    const hadGroup = this.#hasGroup;
    // This claims the entries that XNACK has given back.
    const claim = this.#reads % 2 === 0 ? ["CLAIM", `${DAY_MS}`] : [];
    const [reply] = await exchange(connection, [
      ["XREADGROUP", "GROUP", GROUP, name, ...claim, "BLOCK", "0", "STREAMS", this.key, ">"],
    ]);
    if (!Array.isArray(reply)) {
      if (hadGroup && /^-NOGROUP|no longer exists/.test(`${reply}`))
        this.#faults.push(`a consumer got ${reply}`);
      return undefined;
    }
    const entries: Entry[] = reply[0][1];
    for (const [id, , , deliveries = 0] of entries) {
      if (deliveries > 0) continue;
      if (this.#deliveredAsNew.has(id)) this.#faults.push(`${id} was delivered as new twice`);
      this.#deliveredAsNew.add(id);
    }
    return entries;
  }

  async #claim(connection: RawConnection, name: string): Promise<Entry[] | undefined> {
    const [reply] = await exchange(connection, [
      ["XAUTOCLAIM", this.key, GROUP, name, "0", this.#cursor, "COUNT", "30"],
    ]);
    if (!Array.isArray(reply)) return undefined;
    this.#cursor = reply[0];
    return reply[1];
  }

  /** Returns the faults; undefined while entries wait for their delivery. REQUIRES: the producer has ended. */
  async audit(connection: RawConnection): Promise<string[] | undefined> {
    const acknowledged = [...this.acknowledged.keys()];
    const replies = await exchange(connection, [
      ["MULTI"],
      ["XINFO", "GROUPS", this.key],
      ["XRANGE", this.key, "-", "+"],
      ["XPENDING", this.key, GROUP, "-", "+", `${this.#numbers}`],
      ["EXEC"],
    ]);
    const reply = replies.at(-1);
    if (!Array.isArray(reply) || reply[0][0].at(-1) !== 0) return undefined;
    const idsOf = (rows: ReplyValue[][]) => new Set(rows.map(([id]) => `${id}`));
    const [stored, pending] = [idsOf(reply[1]), idsOf(reply[2])];
    return [
      ...this.#faults,
      ...[...this.#added, ...this.#deliveredAsNew]
        .filter((id) => !stored.has(id) && !this.#deleted.has(id))
        .map((id) => `${id} is lost`),
      ...[...stored]
        .filter((id) => this.#deleted.get(id))
        .map((id) => `${id} is stored after its XACKDEL`),
      ...acknowledged
        .filter((id) => pending.has(id))
        .map((id) => `${id} is pending after its XACK`),
      ...[...stored]
        .filter((id) => !pending.has(id) && !this.#released.has(id))
        .map((id) => `${id} is not pending, and has had no XACK`),
    ].map((fault) => `${this.key}: ${fault}`);
  }
}
