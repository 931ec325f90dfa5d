/**
 * A stream as Redis writes it. Type 15 is that of Redis 5 and 6. What stands in brackets is there from the type after it on.
 *
 *     stream     number of nodes, each an ID (a string of 16 bytes) and a listpack
 *                length, last ID, [first ID, highest deleted ID, entries added]19, number of groups, groups, [producers]26
 *     group      name, last ID, [entries read]19, number of pending entries, each: ID (16), time (8), deliveries
 *                number of consumers, each: name, time (8), [time of its last entry (8)]21, number of its pending entries, their IDs (16)
 *                [number of pending entries that XNACK has released, their IDs (16)]27
 *     producers  duration, size, number of producers, each: name, count, pairs of a string and an ID; two counters
 *     listpack   entries, deleted entries, number of fields, the fields of the first entry, 0
 *                each entry: flags, its ID less the node's (two integers), values or (number of fields, fields and values),
 *                the number of these elements
 *
 * Numbers without a size are lengths (rdb-reader.ts), and such IDs are two lengths. Times are little-endian.
 */

import { STREAM_NAME_BYTES_MAX } from "../base/record/record.ts";
import {
  isAfter,
  NAMING_BYTES_MAX,
  type NamedEntry,
  NO_PRODUCERS,
  PRODUCER_NAMES_MAX,
  PRODUCER_SECONDS_MAX,
  type ProducerState,
} from "../base/stream-producers.ts";
import { exactInteger } from "../base/text/integer.ts";
import { BeyondLimit, ensure } from "./byte-reader.ts";
import { readListpack } from "./listpack.ts";
import { type RdbReader, RdbType } from "./rdb-reader.ts";

const ID_BYTES = 16;
const ID_PARTS = [0, 8];
const LEAST_ID = Buffer.alloc(ID_BYTES);
/** As many as a command may have arguments. */
const STRINGS_MAX = 1_048_576;
export const StreamEntryFlag = { DELETED: 1, SAME_FIELDS: 2 } as const;
/** Memory for a name or a pending entry that the reader remembers. An estimate. */
const NOTE_BYTES = 128;
const LONG_NAME = new BeyondLimit(
  `ERR names of groups and consumers have at most ${STREAM_NAME_BYTES_MAX} bytes: use a shorter one`,
);
const LONG_NAMING = new BeyondLimit(
  `ERR a producer ID and an idempotent ID have at most ${NAMING_BYTES_MAX} bytes together: use shorter ones`,
);

interface Delivery {
  readonly deliveredMs: number;
  readonly deliveries: bigint;
}

/**
 * The entries come first, then the state, then each group with its consumers, then the producers. An ID has 16 bytes: milliseconds and sequence,
 * big-endian.
 */
export type StreamPart =
  /** `strings` are fields and values by turns. */
  | { readonly kind: "entry"; readonly id: Buffer; readonly strings: readonly Buffer[] }
  | {
      readonly kind: "state";
      readonly lastId: Buffer;
      readonly deletedIdMax: Buffer;
      readonly entriesAdded: number;
      /** The number of entries, and the length that the stream claims. Some files of Redis 5 have a wrong one. */
      readonly count: number;
      readonly statedCount: number;
    }
  /** `entriesRead` is −1 if Redis has lost count, and undefined in type 15. */
  | {
      readonly kind: "group";
      readonly name: Buffer;
      readonly lastId: Buffer;
      readonly entriesRead: number | undefined;
    }
  /** A consumer of the last group. `activeMs` is −1 if it has never got an entry. */
  | {
      readonly kind: "consumer";
      readonly name: Buffer;
      readonly seenMs: number;
      readonly activeMs: number;
    }
  /** A pending entry of the last consumer, or one of the last group that has no consumer. */
  | ({ readonly kind: "pending" | "released"; readonly id: Buffer } & Delivery)
  /** A name that XADD … IDMP has remembered. `isNewest`: among those of its producer. */
  | ({ readonly kind: "named"; readonly isNewest: boolean } & NamedEntry)
  /** Follows the names, and is missing if all is as in a new stream. */
  | { readonly kind: "producers"; readonly state: ProducerState }
  /** The reader has passed a deleted entry or an empty node. The caller can pause within any number of them. */
  | { readonly kind: "passed"; readonly bytes: number }
  /** The reader has taken so much memory, or has given it back if the number is negative. */
  | { readonly kind: "noted"; readonly bytes: number };

export const streamIdText = (id: Buffer): string =>
  ID_PARTS.map((at) => id.readBigUInt64BE(at)).join("-");

const exact = (value: bigint): number =>
  Math.min(Math.max(Number(value), 0), Number.MAX_SAFE_INTEGER);

/** Calls `read` so often. A count from a payload allocates nothing before the elements are there. */
function several<T>(count: number, read: () => T): T[] {
  ensure(count <= STRINGS_MAX);
  const all: T[] = [];
  while (all.length < count) all.push(read());
  return all;
}

export const bytesOfStrings = (strings: readonly Buffer[]): number =>
  strings.reduce((sum, each) => sum + each.length + 1, 0);

const passed = (strings: readonly Buffer[]): StreamPart => ({
  kind: "passed",
  bytes: bytesOfStrings(strings),
});

/** The entries of a node. */
function* unpackNode(base: Buffer, listpack: Buffer): Generator<StreamPart> {
  const elements = readListpack(listpack);
  const text = (): Buffer => {
    const { done, value } = elements.next();
    ensure(done !== true);
    return value;
  };
  const integer = (): number | bigint => {
    const digits = text();
    const value = exactInteger(digits, 0, digits.length);
    ensure(value !== undefined);
    return value;
  };
  const count = BigInt(integer()) + BigInt(integer());
  const shared = several(Number(integer()), text);
  ensure(integer() === 0);
  if (count <= 0) yield passed(shared);
  for (let index = 0; index < count; index++) {
    const flags = Number(integer());
    const id = Buffer.allocUnsafe(ID_BYTES);
    for (const at of ID_PARTS)
      id.writeBigUInt64BE(BigInt.asUintN(64, base.readBigUInt64BE(at) + BigInt(integer())), at);
    const isSame = (flags & StreamEntryFlag.SAME_FIELDS) !== 0;
    const strings = isSame
      ? shared.flatMap((field) => [field, text()])
      : several(2 * Number(integer()), text);
    ensure(Number(integer()) === (isSame ? shared.length + 3 : strings.length + 4));
    yield (flags & StreamEntryFlag.DELETED) === 0
      ? { kind: "entry", id, strings }
      : passed(strings);
  }
  ensure(elements.next().done === true);
}

function passProducers(reader: RdbReader): void {
  reader.passEach(2, "n");
  for (let left = reader.length(); left > 0; left--) {
    reader.passText();
    reader.passEach(reader.length(), "tnn");
  }
  reader.passEach(2, "n");
}

class StreamDecoder {
  readonly #reader: RdbReader;
  readonly #type: number;
  #notedBytes = 0;

  constructor(reader: RdbReader, type: number) {
    this.#reader = reader;
    this.#type = type;
  }

  *parts(): Generator<StreamPart> {
    const reader = this.#reader;
    let count = 0;
    let newest: Buffer = LEAST_ID;
    for (let nodes = reader.length(); nodes > 0; nodes--) {
      const base = Buffer.from(reader.text());
      ensure(base.length === ID_BYTES);
      for (const part of unpackNode(base, reader.text())) {
        if (part.kind === "entry") {
          ensure(part.id.compare(newest) > 0);
          newest = part.id;
          count++;
        }
        yield part;
      }
    }
    yield this.#state(count, newest);
    const names = new Set<string>();
    for (let groups = reader.length(); groups > 0; groups--) yield* this.#group(names);
    if (this.#type >= RdbType.STREAM_4) yield* this.#producers();
    yield this.#note(-this.#notedBytes);
  }

  *#producers(): Generator<StreamPart> {
    const reader = this.#reader;
    // The import of dkv 0.13 and older writes zeros.
    const seconds = exact(reader.uint64()) || NO_PRODUCERS.seconds;
    const namesMax = exact(reader.uint64()) || NO_PRODUCERS.namesMax;
    ensure(seconds <= PRODUCER_SECONDS_MAX && namesMax <= PRODUCER_NAMES_MAX);
    const seen = new Set<string>();
    for (let left = reader.length(); left > 0; left--)
      yield* this.#namesOf(yield* this.#newName(seen, Infinity));
    const [added, duplicates] = [exact(reader.uint64()), exact(reader.uint64())];
    const state = { seconds, namesMax, added, duplicates };
    if (seen.size > 0 || !Bun.deepEquals(state, NO_PRODUCERS)) yield { kind: "producers", state };
  }

  *#namesOf(producer: Buffer): Generator<StreamPart> {
    const notedBefore = this.#notedBytes;
    const seen = new Set<string>();
    let newest: NamedEntry | undefined;
    for (let left = this.#reader.length(); left > 0; left--) {
      const name = yield* this.#newName(seen, Infinity);
      let entry = { producer, name, id: this.#id() };
      if (producer.length + name.length > NAMING_BYTES_MAX) throw LONG_NAMING;
      if (newest === undefined) newest = entry;
      else {
        if (isAfter(entry, newest)) [entry, newest] = [newest, entry];
        yield { kind: "named", isNewest: false, ...entry };
      }
    }
    if (newest !== undefined) yield { kind: "named", isNewest: true, ...newest };
    yield this.#note(notedBefore - this.#notedBytes);
  }

  #note(bytes: number): StreamPart {
    this.#notedBytes += bytes;
    return { kind: "noted", bytes };
  }

  #id(): Buffer {
    const id = Buffer.alloc(ID_BYTES);
    for (const at of ID_PARTS) id.writeBigUInt64BE(this.#reader.uint64(), at);
    return id;
  }

  #state(count: number, newest: Buffer): StreamPart {
    const hasCounters = this.#type >= RdbType.STREAM_2;
    const statedCount = this.#reader.length();
    const lastId = this.#id();
    ensure(lastId.compare(newest) >= 0);
    // The entries have told the first ID.
    if (hasCounters) this.#id();
    const deletedIdMax = hasCounters ? this.#id() : LEAST_ID;
    const entriesAdded = hasCounters ? exact(this.#reader.uint64()) : Math.max(count, statedCount);
    return { kind: "state", lastId, deletedIdMax, entriesAdded, count, statedCount };
  }

  *#newName(seen: Set<string>, bytesMax = STREAM_NAME_BYTES_MAX): Generator<StreamPart, Buffer> {
    const text = this.#reader.text();
    if (text.length > bytesMax) throw LONG_NAME;
    const name = Buffer.from(text);
    ensure(!seen.has(name.toString("latin1")));
    seen.add(name.toString("latin1"));
    yield this.#note(NOTE_BYTES + name.length);
    return name;
  }

  /** Reads a number of which −1 is the only negative one with a meaning. */
  #signed(value: bigint): number {
    return BigInt.asIntN(64, value) < 0 ? -1 : exact(value);
  }

  *#group(groupNames: Set<string>): Generator<StreamPart> {
    const reader = this.#reader;
    const name = yield* this.#newName(groupNames);
    const lastId = this.#id();
    const entriesRead = this.#type >= RdbType.STREAM_2 ? this.#signed(reader.uint64()) : undefined;
    yield { kind: "group", name, lastId, entriesRead };
    const unowned = new Map<string, Delivery>();
    for (let left = reader.length(); left > 0; left--) {
      const id = reader.take(ID_BYTES).toString("latin1");
      ensure(!unowned.has(id));
      unowned.set(id, { deliveredMs: exact(reader.long()), deliveries: reader.uint64() });
      yield this.#note(NOTE_BYTES);
    }
    const names = new Set<string>();
    for (let consumers = reader.length(); consumers > 0; consumers--) {
      const name = yield* this.#newName(names);
      const seenMs = exact(reader.long());
      const activeMs = this.#type >= RdbType.STREAM_3 ? this.#signed(reader.long()) : seenMs;
      yield { kind: "consumer", name, seenMs, activeMs };
      yield* this.#deliveries("pending", unowned);
    }
    if (this.#type >= RdbType.STREAM_5) yield* this.#deliveries("released", unowned);
    ensure(unowned.size === 0);
  }

  *#deliveries(
    kind: "pending" | "released",
    unowned: Map<string, Delivery>,
  ): Generator<StreamPart> {
    for (let left = this.#reader.length(); left > 0; left--) {
      const id = Buffer.from(this.#reader.take(ID_BYTES));
      const delivery = unowned.get(id.toString("latin1"));
      ensure(delivery !== undefined);
      unowned.delete(id.toString("latin1"));
      yield { kind, id, ...delivery };
    }
  }
}

export const readStream = (reader: RdbReader, type: number): Generator<StreamPart> =>
  new StreamDecoder(reader, type).parts();

export function passStream(reader: RdbReader, type: number): void {
  const hasCounters = type >= RdbType.STREAM_2;
  reader.passEach(reader.length(), "tt");
  reader.passEach(hasCounters ? 8 : 3, "n");
  for (let groups = reader.length(); groups > 0; groups--) {
    reader.passEach(1, hasCounters ? "tnnn" : "tnn");
    reader.passEach(reader.length(), "888n");
    for (let consumers = reader.length(); consumers > 0; consumers--) {
      reader.passEach(1, type >= RdbType.STREAM_3 ? "t88" : "t8");
      reader.pass(ID_BYTES * reader.length());
    }
    if (type >= RdbType.STREAM_5) reader.pass(ID_BYTES * reader.length());
  }
  if (type >= RdbType.STREAM_4) passProducers(reader);
}
