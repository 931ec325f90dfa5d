/**
 * A stream in a payload of DUMP, as Redis 7.0 writes it (type 19). Redis 5 and 6 (type 15) leave out what is in brackets.
 *
 *     stream    number of nodes, each an ID (a string of 16 bytes) and a listpack
 *               length, last ID, [first ID, highest deleted ID, entries added], number of groups, groups
 *     group     name, last ID, [entries read], number of pending entries, each: ID (16), time (8), deliveries
 *               number of consumers, each: name, time (8), number of its pending entries, their IDs (16)
 *     listpack  entries, deleted entries, number of fields, the fields of the first entry, 0
 *               each entry: flags, its ID less the node's (two integers), values or (number of fields, fields and values),
 *               the number of these elements
 *
 * Numbers without a size are lengths (rdb-reader.ts), and such IDs are two lengths. Times are little-endian.
 */
import { exactlyIntegerAt } from "../../base/integer.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { OUT_OF_MEMORY, tooLarge } from "../../store/interrupt.ts";
import {
  type EntryStrings,
  NODE_BYTES,
  NODE_ENTRIES,
  type StreamEntries,
} from "../../store/streams/entries.ts";
import { type ConsumerGroup, entriesUpTo, UNKNOWN } from "../../store/streams/groups.ts";
import {
  ID_BYTES,
  LEAST_ID,
  MS,
  NAME_BYTES_MAX,
  SEQUENCE,
  StreamId,
} from "../../store/streams/keys.ts";
import type { Stream } from "../../store/streams/stream.ts";
import { BAD_FORMAT, textOf } from "../rdb/byte-reader.ts";
import { ListpackWriter, readListpack } from "../rdb/listpack.ts";
import { RdbReader, RdbType } from "../rdb/rdb-reader.ts";
import { RdbWriter } from "../rdb/rdb-writer.ts";
import { LONG_NAME, selectStream } from "./stream-arguments.ts";

const DELETED = 1;
const SAME_FIELDS = 2;
const LENGTH_64 = 0x81;
const ID_PARTS = [MS, SEQUENCE];

interface Entry {
  readonly id: StreamId;
  /** Fields and values by turns. */
  readonly strings: readonly Buffer[];
}

const fieldsOf = ({ strings }: Entry) => strings.filter((_, index) => index % 2 === 0);
const bytesOf = ({ strings }: Entry) =>
  strings.reduce((sum, each) => sum + each.length + 1, ID_BYTES);

function copyEntry(entries: StreamEntries): Entry {
  const strings = Array.from({ length: entries.openBody() }, () => {
    entries.nextString();
    return Buffer.from(entries.bytes.subarray(entries.from, entries.to));
  });
  return { id: new StreamId().set(entries.id), strings };
}

function packNode(node: readonly Entry[]): Buffer {
  const listpack = new ListpackWriter();
  const add = (elements: readonly (Buffer | number | bigint)[]) => {
    for (const each of elements) listpack.add(typeof each === "object" ? each : textOf(each));
  };
  const first = node[0]!;
  const shared = fieldsOf(first);
  add([node.length, 0, shared.length, ...shared, 0]);
  for (const entry of node) {
    const fields = fieldsOf(entry);
    const isSame =
      fields.length === shared.length &&
      fields.every((field, index) => field.equals(shared[index]!));
    const distance = ID_PARTS.map((at) =>
      BigInt.asIntN(64, entry.id.view.getBigUint64(at) - first.id.view.getBigUint64(at)),
    );
    const body = isSame
      ? entry.strings.filter((_, index) => index % 2 === 1)
      : [fields.length, ...entry.strings];
    add([isSame ? SAME_FIELDS : 0, ...distance, ...body, body.length + 3]);
  }
  return listpack.finish();
}

class StreamWriter extends RdbWriter {
  #raw(bytes: Buffer): void {
    for (const byte of bytes) this.byte(byte);
  }

  uint64(value: number | bigint): void {
    if (value >= 0 && value < 2 ** 32) {
      this.length(Number(value));
      return;
    }
    const bytes = Buffer.alloc(9, LENGTH_64);
    bytes.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)), 1);
    this.#raw(bytes);
  }

  id({ view }: StreamId): void {
    for (const at of ID_PARTS) this.uint64(view.getBigUint64(at));
  }

  #time(ms: number): void {
    const bytes = Buffer.alloc(8);
    bytes.writeBigInt64LE(BigInt(ms));
    this.#raw(bytes);
  }

  entries(entries: StreamEntries): void {
    const texts: Buffer[] = [];
    for (let isThere = entries.first(); isThere; ) {
      const node: Entry[] = [];
      for (
        let bytes = 0;
        isThere && bytes < NODE_BYTES && node.length < NODE_ENTRIES;
        isThere = entries.next()
      ) {
        node.push(copyEntry(entries));
        bytes += bytesOf(node.at(-1)!);
      }
      texts.push(node[0]!.id.bytes, packNode(node));
    }
    this.texts(texts.length / 2, texts);
  }

  group(group: ConsumerGroup): void {
    const { pending, consumer } = group;
    this.text(group.name.bytes.subarray(0, group.name.length));
    this.id(group.lastId);
    this.uint64(group.entriesRead);
    this.uint64(group.pendingCount);
    for (let isThere = pending.seek(LEAST_ID); isThere; isThere = pending.next()) {
      this.#raw(pending.id.bytes);
      this.#time(pending.deliveredMs);
      this.uint64(pending.deliveries);
    }
    this.uint64(group.consumerCount);
    consumer.each(() => {
      this.text(consumer.name.bytes.subarray(0, consumer.name.length));
      this.#time(consumer.seenMs);
      this.uint64(consumer.pendingCount);
      for (
        let isThere = pending.seek(LEAST_ID, consumer);
        isThere;
        isThere = pending.next(consumer)
      )
        this.#raw(pending.id.bytes);
    });
  }
}

export function dumpStream({ store }: CommandContext, bytesMax: number): RdbWriter {
  const stream = store.stream.open();
  const { root, group } = stream;
  if (stream.byteLength > bytesMax) throw OUT_OF_MEMORY;
  const writer = new StreamWriter(RdbType.STREAM_2, bytesMax);
  writer.entries(stream.entries);
  writer.uint64(root.count);
  for (const id of [root.lastId, root.firstId, root.deletedIdMax]) writer.id(id);
  writer.uint64(root.entriesAdded);
  writer.uint64(root.groupCount);
  group.each(() => writer.group(group));
  return writer;
}

function ensure(isWellFormed: boolean): asserts isWellFormed {
  if (!isWellFormed) throw BAD_FORMAT;
}

/** Calls `read` so often. A count from a payload allocates nothing before the elements are there. */
function several<T>(count: number, read: () => T): T[] {
  const all: T[] = [];
  while (all.length < count) all.push(read());
  return all;
}

/** The entries of a node that are not deleted. */
function* unpackNode(base: StreamId, listpack: Buffer): Generator<Entry> {
  const elements = readListpack(listpack);
  const text = (): Buffer => {
    const { done, value } = elements.next();
    ensure(done !== true);
    return value;
  };
  const integer = (): bigint => {
    const digits = text();
    const value = exactlyIntegerAt(digits, 0, digits.length);
    ensure(value !== undefined);
    return value;
  };
  const count = integer() + integer();
  const shared = several(Number(integer()), text);
  ensure(integer() === 0n);
  for (let index = 0; index < count; index++) {
    const flags = Number(integer());
    const id = new StreamId();
    for (const at of ID_PARTS) id.view.setBigUint64(at, base.view.getBigUint64(at) + integer());
    const isSame = (flags & SAME_FIELDS) !== 0;
    const strings = isSame
      ? shared.flatMap((field) => [field, text()])
      : several(2 * Number(integer()), text);
    ensure(Number(integer()) === (isSame ? shared.length + 3 : strings.length + 4));
    if ((flags & DELETED) === 0) yield { id, strings };
  }
  ensure(elements.next().done === true);
}

function joined(strings: readonly Buffer[]): EntryStrings {
  const starts = [0];
  for (const { length } of strings) starts.push(starts.at(-1)! + length);
  return { bytes: Buffer.concat(strings), starts, ends: starts.slice(1), count: strings.length };
}

const exact = (value: bigint): number =>
  Math.min(Math.max(Number(value), 0), Number.MAX_SAFE_INTEGER);

/** Reads a payload into a stream. Without a stream it only checks the payload. */
class StreamReader extends RdbReader {
  readonly #hasCounters = this.byte() === RdbType.STREAM_2;

  #uint64(): bigint {
    if (this.bytes[this.at] !== LENGTH_64) return BigInt(this.length());
    return this.bytes.readBigUInt64BE(this.skip(9) + 1);
  }

  #id(): StreamId {
    const id = new StreamId();
    for (const at of ID_PARTS) id.view.setBigUint64(at, this.#uint64());
    return id;
  }

  #time(): number {
    return exact(this.bytes.readBigInt64LE(this.skip(8)));
  }

  #newName(seen: Set<string>): Buffer {
    const name = this.text();
    if (name.length > NAME_BYTES_MAX) throw LONG_NAME;
    ensure(!seen.has(name.toString("latin1")));
    seen.add(name.toString("latin1"));
    return name;
  }

  *#entries(): Generator<Entry> {
    for (let nodes = this.length(); nodes > 0; nodes--) {
      const base = this.text();
      ensure(base.length === ID_BYTES);
      yield* unpackNode(new StreamId(base), this.text());
    }
  }

  read(bytesMax: number, stream?: Stream): void {
    let count = 0;
    let bytes = 0;
    let newest = LEAST_ID;
    for (const entry of this.#entries()) {
      ensure(entry.id.compare(newest) > 0);
      newest = entry.id;
      count++;
      bytes += bytesOf(entry);
      if (bytes > bytesMax) throw tooLarge(bytesMax);
      stream?.entries.add(entry.id, joined(entry.strings), 0);
    }
    ensure(this.length() === count);
    const lastId = this.#id();
    ensure(lastId.compare(newest) >= 0);
    stream?.root.lastId.set(lastId);
    if (this.#hasCounters) {
      // The entries have told the first ID.
      this.#id();
      const deletedId = this.#id();
      const added = exact(this.#uint64());
      stream?.root.deletedIdMax.set(deletedId);
      if (stream !== undefined) stream.root.entriesAdded = added;
    }
    const names = new Set<string>();
    for (let groups = this.length(); groups > 0; groups--)
      this.#group(this.#newName(names), stream);
  }

  #group(name: Buffer, stream: Stream | undefined): void {
    const lastId = this.#id();
    const read = this.#hasCounters ? BigInt.asIntN(64, this.#uint64()) : undefined;
    if (stream !== undefined) {
      stream.group.find(name, 0, name.length);
      if (read === undefined) stream.group.create(lastId, entriesUpTo(stream.root, lastId));
      else stream.group.create(lastId, read < 0 ? UNKNOWN : exact(read));
    }
    this.#consumers(stream?.group);
  }

  #consumers(group: ConsumerGroup | undefined): void {
    const unowned = new Map<string, { readonly ms: number; readonly count: number }>();
    for (let left = this.length(); left > 0; left--) {
      const id = this.take(ID_BYTES).toString("latin1");
      ensure(!unowned.has(id));
      unowned.set(id, { ms: this.#time(), count: exact(this.#uint64()) });
    }
    const names = new Set<string>();
    for (let consumers = this.length(); consumers > 0; consumers--) {
      const name = this.#newName(names);
      const seenMs = this.#time();
      group?.enter(name, 0, name.length, seenMs);
      for (let left = this.length(); left > 0; left--) {
        const id = this.take(ID_BYTES);
        const delivery = unowned.get(id.toString("latin1"));
        ensure(delivery !== undefined);
        unowned.delete(id.toString("latin1"));
        group?.assign(new StreamId(id), delivery.ms, delivery.count);
      }
      group?.save();
    }
    ensure(unowned.size === 0);
  }
}

export const isStreamPayload = (payload: Buffer): boolean =>
  payload[0] === RdbType.STREAM || payload[0] === RdbType.STREAM_2;

/** RESTORE of a payload without its footer. `admit` is called before a string is decompressed. */
export function restoreStream(
  context: CommandContext,
  payload: Buffer,
  expiry: number,
  admit: (bytes: number) => void,
): void {
  const { store, reply } = context;
  const { unitBytesMax } = store.log;
  // A fault must show before the first page is written.
  new StreamReader(payload, admit).read(unitBytesMax);
  const stream = selectStream(context, 1);
  if (expiry !== 0 && expiry <= store.nowMs) store.remove();
  else {
    new StreamReader(payload, () => undefined).read(unitBytesMax, stream.replace(expiry));
    stream.save();
  }
  reply.ok();
}
