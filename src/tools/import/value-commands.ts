/**
 * The commands that build a large value under a key that does not exist, in parts of some kilobytes.
 *
 * No command sets a consumer's times, or makes a pending entry whose entry is gone. So a stream begins with a RESTORE of its
 * groups alone; its entries follow by XADD, and its counters by XSETID.
 */

import { missingCase } from "../../base/assert.ts";
import { writeShape } from "../../base/record/sketch-shape.ts";
import { keySlotOf, type SlotHash } from "../../base/slots/slot.ts";
import { type NamedEntry, NO_PRODUCERS } from "../../base/stream-producers.ts";
import { TEMPORARY_PREFIX } from "../../base/temporary-keys.ts";
import { formatDouble } from "../../base/text/double.ts";
import { encodeElement, encodeShape } from "../../base/vectors/set-shape.ts";
import { checksumBytes, crc64 } from "../../rdb/crc64.ts";
import type { FilterPart } from "../../rdb/module-values.ts";
import { LENGTH_64, RdbType } from "../../rdb/rdb-reader.ts";
import type { SketchPart } from "../../rdb/rdb-sketches.ts";
import { type StreamPart, streamIdText } from "../../rdb/rdb-stream.ts";
import type { RdbField, RdbValue } from "../../rdb/rdb-values.ts";
import type { SetEntry } from "../../rdb/rdb-vector-set.ts";
import { RdbWriter } from "../../rdb/rdb-writer.ts";
import type { Words } from "../../resp/request-encoder.ts";
import { documentCommands } from "./document-commands.ts";
import { seriesCommands } from "./series-commands.ts";

type Word = Words[number];
type PartOf<Kind> = StreamPart & { readonly kind: Kind };

const PART_BYTES = 32 * 1024;
const PART_ELEMENTS = 512;
/** The version of the format that has RdbType.STREAM_5. */
const STREAM_VERSION = 14;

/** Returns a name in the same slot as `key`, so that RENAME can publish it. Imports that run at the same time get different ones. */
export function temporaryKey(key: Uint8Array, hash: SlotHash): Buffer {
  const slot = keySlotOf(key, 0, key.length, hash);
  const digest = checksumBytes(crc64(key)).toString("hex");
  for (let tag = 0; ; tag++) {
    const name = Buffer.from(`${TEMPORARY_PREFIX}{${tag}}${digest}`);
    if (keySlotOf(name, 0, name.length, hash) === slot) return name;
  }
}

/** Gathers elements into parts. A long element is a part by itself, so that no command is much longer than it. */
function* partsOf<T>(elements: Iterable<T>, bytesOf: (element: T) => number): Generator<T[]> {
  let part: T[] = [];
  let bytes = 0;
  for (const element of elements) {
    bytes += bytesOf(element);
    if (part.length === PART_ELEMENTS || (bytes > PART_BYTES && part.length > 0)) {
      yield part;
      part = [];
      bytes = bytesOf(element);
    }
    part.push(element);
  }
  if (part.length > 0) yield part;
}

function* hashCommands(key: Word, fields: Iterable<RdbField>): Generator<Words> {
  for (const part of partsOf(fields, ({ field, value }) => field.length + value.length)) {
    yield ["HSET", key, ...part.flatMap(({ field, value }) => [field, value])];
    for (const [atMs, same] of Map.groupBy(part, ({ expiresAtMs }) => expiresAtMs)) {
      const names = same.map(({ field }) => field);
      if (atMs !== 0) yield ["HPEXPIREAT", key, `${atMs}`, "FIELDS", `${names.length}`, ...names];
    }
  }
}

interface Group {
  readonly part: PartOf<"group">;
  readonly consumers: { readonly part: PartOf<"consumer">; readonly ids: Buffer[] }[];
  readonly released: Buffer[];
  readonly deliveries: PartOf<"pending" | "released">[];
}

/** All of a stream but its entries. */
export class StreamOutline {
  readonly #groups: Group[] = [];
  #state: PartOf<"state"> | undefined = undefined;
  readonly #names: NamedEntry[] = [];
  #producers = NO_PRODUCERS;
  #firstId: Buffer | undefined = undefined;

  /** Takes the stream's parts in their order. */
  add(part: StreamPart): void {
    const group = this.#groups.at(-1)!;
    if (part.kind === "entry") this.#firstId ??= part.id;
    else if (part.kind === "state") this.#state = part;
    else if (part.kind === "named") this.#names.push(part);
    else if (part.kind === "producers") this.#producers = part.state;
    else if (part.kind === "group")
      this.#groups.push({ part, consumers: [], released: [], deliveries: [] });
    else if (part.kind === "consumer") group.consumers.push({ part, ids: [] });
    else if (part.kind === "pending" || part.kind === "released") {
      group.deliveries.push(part);
      (part.kind === "pending" ? group.consumers.at(-1)!.ids : group.released).push(part.id);
    }
  }

  /** Returns the payload of a stream that has these groups and producers, and never had an entry (rdb/rdb-stream.ts). */
  payload(): Buffer {
    const writer = new RdbWriter(RdbType.STREAM_5, Number.MAX_SAFE_INTEGER);
    // Nodes, length, three IDs, entries added.
    writer.raw(Buffer.alloc(9));
    writer.length(this.#groups.length);
    for (const group of this.#groups) this.#writeGroup(writer, group);
    this.#writeProducers(writer);
    writer.raw(Uint8Array.of(STREAM_VERSION, 0));
    return Buffer.concat([writer.bytes, checksumBytes(crc64(writer.bytes))]);
  }

  lastCommand(key: Word): Words {
    const { lastId, entriesAdded, deletedIdMax, count } = this.#state!;
    const added = ["ENTRIESADDED", `${Math.max(entriesAdded, count)}`];
    return [
      "XSETID",
      key,
      streamIdText(lastId),
      ...added,
      "MAXDELETEDID",
      streamIdText(deletedIdMax),
    ];
  }

  #writeProducers(writer: RdbWriter): void {
    const { seconds, namesMax, added, duplicates } = this.#producers;
    const byProducer = Map.groupBy(this.#names, ({ producer }) => producer);
    for (const number of [seconds, namesMax, byProducer.size]) writer.uint64(number);
    for (const [producer, names] of byProducer) {
      writer.text(producer);
      writer.uint64(names.length);
      for (const { name, id } of names) {
        writer.text(name);
        for (const at of [0, 8]) writer.uint64(id.readBigUInt64BE(at));
      }
    }
    writer.uint64(added);
    writer.uint64(duplicates);
  }

  #writeGroup(writer: RdbWriter, { part, consumers, released, deliveries }: Group): void {
    const eight = Buffer.alloc(8);
    const number = (value: bigint) => {
      if (value >= 0n && value < 0x4000n) return writer.length(Number(value));
      eight.writeBigUInt64BE(BigInt.asUintN(64, value));
      writer.byte(LENGTH_64);
      writer.raw(eight);
    };
    const time = (ms: number) => {
      eight.writeBigInt64LE(BigInt(ms));
      writer.raw(eight);
    };
    const list = (ids: readonly Buffer[]) => {
      writer.length(ids.length);
      for (const id of ids) writer.raw(id);
    };
    writer.text(part.name);
    number(part.lastId.readBigUInt64BE(0));
    number(part.lastId.readBigUInt64BE(8));
    number(BigInt(part.entriesRead ?? this.#entriesUpTo(part.lastId)));
    writer.length(deliveries.length);
    for (const each of deliveries) {
      writer.raw(each.id);
      time(each.deliveredMs);
      number(each.deliveries);
    }
    writer.length(consumers.length);
    for (const consumer of consumers) {
      writer.text(consumer.part.name);
      time(consumer.part.seenMs);
      time(consumer.part.activeMs);
      list(consumer.ids);
    }
    list(released);
  }

  /** Files of Redis 5 and 6 do not say how many entries a group has read. Returns what Redis infers, or −1. */
  #entriesUpTo(id: Buffer): number {
    const { lastId, entriesAdded, count } = this.#state!;
    const fromLast = id.compare(lastId);
    if (entriesAdded === 0 || fromLast === 0 || (count === 0 && fromLast < 0)) return entriesAdded;
    const fromFirst = fromLast > 0 ? 1 : id.compare(this.#firstId!);
    return fromFirst > 0 ? -1 : entriesAdded - count + (fromFirst === 0 ? 1 : 0);
  }
}

function* streamCommands(key: Word, read: () => Iterable<StreamPart>): Generator<Words> {
  const outline = new StreamOutline();
  for (const part of read()) outline.add(part);
  yield ["RESTORE", key, "0", outline.payload()];
  for (const part of read())
    if (part.kind === "entry") yield ["XADD", key, streamIdText(part.id), ...part.strings];
  yield outline.lastCommand(key);
}

/** Loads the bits of one layer from byte `offset` of a filter on. */
export function* bitCommands(
  key: Word,
  offset: number,
  bits: Buffer,
  prefix = "BF",
): Generator<Words> {
  for (let at = 0; at < bits.length; at += PART_BYTES) {
    const part = bits.subarray(at, at + PART_BYTES);
    yield [`${prefix}.LOADCHUNK`, key, `${1 + offset + at + part.length}`, part];
  }
}

function* filterCommands(key: Word, read: () => Iterable<FilterPart>): Generator<Words> {
  for (const part of read())
    if (part.kind === "shape") yield ["BF.LOADCHUNK", key, "1", part.shape.encoded];
  let offset = 0;
  for (const part of read()) {
    if (part.kind !== "bits") continue;
    yield* bitCommands(key, offset, part.bytes);
    offset += part.bytes.length;
  }
}

function* sketchCommands(key: Word, read: () => Iterable<SketchPart>): Generator<Words> {
  let type = "";
  for (const part of read()) {
    if (part.kind !== "shape") continue;
    type = part.of.type;
    yield ["CF._LOAD", key, type, "-1", writeShape(part.of, part.shape)];
  }
  let offset = 0;
  for (const part of read()) {
    if (part.kind !== "bits") continue;
    yield ["CF._LOAD", key, type, `${offset}`, part.bytes];
    offset += part.bytes.length;
  }
}

export function* vectorCommands(key: Word, entries: Iterable<SetEntry>): Generator<Words> {
  let isFirst = true;
  for (const { head, element } of entries) {
    const matrix = isFirst && head.matrix !== undefined ? [head.matrix] : [];
    yield [
      "VADD",
      key,
      "STORED",
      Buffer.concat([encodeShape(head.shape), ...matrix]),
      encodeElement(element),
    ];
    isFirst = false;
  }
}

/** `read` returns the value from its start. Streams, filters and sketches are read twice. */
export function* valueCommands(key: Word, read: () => RdbValue): Generator<Words> {
  const value = read();
  switch (value.type) {
    case "string":
      return yield ["SET", key, value.text];
    case "hash":
      return yield* hashCommands(key, value.elements);
    case "stream":
      return yield* streamCommands(key, () => (read() as typeof value).elements);
    case "JSON document":
      return yield* documentCommands(key, value.elements);
    case "Bloom filter":
      return yield* filterCommands(key, () => (read() as typeof value).elements);
    case "sketch":
      return yield* sketchCommands(key, () => (read() as typeof value).elements);
    case "time series":
      return yield* seriesCommands(key, value.elements);
    case "vector set":
      return yield* vectorCommands(key, value.elements);
    case "sorted set":
      for (const part of partsOf(value.elements, ({ member }) => member.length))
        yield ["ZADD", key, ...part.flatMap(({ score, member }) => [formatDouble(score), member])];
      return;
    case "list":
    case "set":
      for (const part of partsOf(value.elements, ({ length }) => length))
        yield [value.type === "list" ? "RPUSH" : "SADD", key, ...part];
      return;
    default:
      missingCase(value);
  }
}
