/**
 * Values as Redis 2.8 to 8.8 and Valkey write them, in the words of rdb-reader.ts. What is packed into one string is a string here.
 *
 *     0  string                       9  hash: zipmap             14  list: number of ziplists, each of them
 *     1  list: count, elements       10  list: ziplist            16  hash: listpack
 *     2  set: count, members         11  set: intset              17  sorted set: listpack
 *     3  sorted set, scores as text  12  sorted set: ziplist      18  list: number of parts, for each 1 and an element,
 *     4  hash: count, fields         13  hash: ziplist                or 2 and a listpack
 *     5  sorted set, scores as doubles                            20  set: listpack
 *     15, 19, 21, 26, 27  stream (rdb-stream.ts)                  7, 28  of a module, an array (module-values.ts, foreign-values.ts)
 *
 * Hashes whose fields expire:
 *
 *     22  count, for each field its expiry (0: none), name, value     23  a listpack of name, value, expiry (0: none)
 *     24  the earliest expiry (8), then as 22 with expiry − earliest + 1     25  the earliest expiry (8), then as 23
 *     22 of Valkey  count, for each field name, value, expiry (8; −1: none)
 *
 * Elements are read one after the other, as they are asked for. So a value takes no more memory than its longest string, whatever
 * counts it has, and BAD_FORMAT may come as late as with the last element.
 */

import {
  BLOOM_TYPE,
  type DataType,
  JSON_TYPE,
  type ModuleType,
  SERIES_TYPE,
  type SketchType,
  sketchRows,
  VECTOR_SET_TYPE,
} from "../base/record/data-types.ts";
import { EXPIRY_MAX } from "../base/record/record.ts";
import { CommandError } from "../base/reply-errors.ts";
import { parseDouble } from "../base/text/double.ts";
import { exactInteger } from "../base/text/integer.ts";
import { BAD_FORMAT, ensure } from "./byte-reader.ts";
import { passForeignValue, passKeyData, passModule } from "./foreign-values.ts";
import { readIntset } from "./intset.ts";
import { readListpack } from "./listpack.ts";
import { type FilterPart, readDocument, readFilter, readModuleType } from "./module-values.ts";
import { UnheldValue } from "./obstacles.ts";
import {
  FOOTER_BYTES,
  ListPart,
  NO_SCORE,
  RDB_VERSION,
  RdbOpcode,
  RdbReader,
  RdbType,
  type ScoredMember,
  VALKEY_VERSION,
} from "./rdb-reader.ts";
import { readSketch, type SketchPart } from "./rdb-sketches.ts";
import { passStream, readStream, type StreamPart } from "./rdb-stream.ts";
import { readVectorSet, type SetEntry } from "./rdb-vector-set.ts";
import { readSeries, type SeriesPart } from "./series/rdb-series.ts";
import { readZiplist, readZipmap } from "./ziplist.ts";

export interface RdbField {
  readonly field: Buffer;
  readonly value: Buffer;
  /** 0: never. */
  readonly expiresAtMs: number;
}

/** Does not compile while `Rows` lacks a type. */
type ByDataType<Rows extends Record<DataType, object>> = Rows;

/** What the reader returns for each type. Each needs a form in the tables below. */
type RdbValues = ByDataType<
  {
    string: { readonly type: "string"; readonly text: Buffer };
    list: { readonly type: "list"; readonly elements: Iterable<Buffer> };
    set: { readonly type: "set"; readonly elements: Iterable<Buffer> };
    hash: { readonly type: "hash"; readonly elements: Iterable<RdbField> };
    zset: { readonly type: "sorted set"; readonly elements: Iterable<ScoredMember> };
    stream: { readonly type: "stream"; readonly elements: Iterable<StreamPart> };
    /** The elements are the pieces of the text. */
    [JSON_TYPE]: { readonly type: "JSON document"; readonly elements: Iterable<Buffer> };
    [BLOOM_TYPE]: { readonly type: "Bloom filter"; readonly elements: Iterable<FilterPart> };
    [SERIES_TYPE]: { readonly type: "time series"; readonly elements: Iterable<SeriesPart> };
    [VECTOR_SET_TYPE]: { readonly type: "vector set"; readonly elements: Iterable<SetEntry> };
  } & Record<SketchType, { readonly type: "sketch"; readonly elements: Iterable<SketchPart> }>
>;

export type RdbValue<Type extends DataType = DataType> = RdbValues[Type & keyof RdbValues];

/** One way to write a type. */
export interface ValueForm {
  readonly type: RdbValue["type"];
  read(reader: RdbReader): RdbValue;
  /** Passes the value without decompressing or checking it. */
  pass(reader: RdbReader): void;
}

/** Returns an expiry that a record can hold. −1 stands for none, and becomes 0. */
export const expiryOf = (ms: number): number =>
  ms === -1 ? 0 : Math.min(Math.max(ms, 1), EXPIRY_MAX);

function* each<T>(reader: RdbReader, read: (reader: RdbReader) => T): Generator<T> {
  for (let left = reader.length(); left > 0; left--) yield read(reader);
}

const texts = (reader: RdbReader) => each(reader, () => reader.text());
const ziplist = (reader: RdbReader) => readZiplist(reader.text());
const listpack = (reader: RdbReader) => readListpack(reader.text());

function* ziplists(reader: RdbReader): Generator<Buffer> {
  for (let left = reader.length(); left > 0; left--) yield* ziplist(reader);
}

function* listParts(reader: RdbReader): Generator<Buffer> {
  for (let left = reader.length(); left > 0; left--) {
    const part = reader.length();
    if (part === ListPart.ELEMENT) yield reader.text();
    else if (part === ListPart.LISTPACK) yield* listpack(reader);
    else throw BAD_FORMAT;
  }
}

/** Makes one result of each run of packed elements. `make` gets the first of them, and takes the others. */
function* grouped<T>(
  elements: Generator<Buffer>,
  make: (first: Buffer, next: () => Buffer) => T,
): Generator<T> {
  const next = (): Buffer => {
    const { done, value } = elements.next();
    ensure(done !== true);
    return value;
  };
  for (const first of elements) yield make(first, next);
}

function scoreOf(text: Buffer): number {
  const score = parseDouble(text.toString("latin1"));
  ensure(score !== undefined);
  return score;
}

/** A score of old versions: its length and text, or a byte that stands for what is no number. */
function scoreText(reader: RdbReader): number {
  const length = reader.byte();
  ensure(length !== NO_SCORE);
  if (length > NO_SCORE) return length === NO_SCORE + 1 ? Infinity : -Infinity;
  return scoreOf(reader.take(length));
}

const packedMembers = (elements: Generator<Buffer>) =>
  grouped(elements, (member, next) => ({ member, score: scoreOf(next()) }));

const packedFields = (elements: Generator<Buffer>) =>
  grouped(elements, (field, next) => ({ field, value: next(), expiresAtMs: 0 }));

const packedExpiringFields = (reader: RdbReader) =>
  grouped(listpack(reader), (field, next) => {
    const value = next();
    const time = next();
    const ms = Number(exactInteger(time, 0, time.length) ?? -1);
    ensure(ms >= 0);
    return { field, value, expiresAtMs: Math.min(ms, EXPIRY_MAX) };
  });

/** `baseMs` is added to each time. */
const expiringFields = (reader: RdbReader, baseMs: number) =>
  each(reader, () => {
    const time = reader.length();
    const expiresAtMs = time === 0 ? 0 : expiryOf(Math.max(0, baseMs + time));
    return { field: reader.text(), value: reader.text(), expiresAtMs };
  });

/** `layout` is that of RdbReader.passEach(). What follows a `*` is repeated as often as a count says. */
function passing(layout: string): (reader: RdbReader) => void {
  const [once, repeated] = layout.split("*");
  return (reader) => {
    reader.passEach(1, once!);
    if (repeated !== undefined) reader.passEach(reader.length(), repeated);
  };
}

const formsOf =
  <T>(type: Exclude<RdbValue["type"], "string">) =>
  (layout: string, elements: (reader: RdbReader) => Iterable<T>): ValueForm => ({
    type,
    read: (reader) => ({ type, elements: elements(reader) }) as RdbValue,
    pass: passing(layout),
  });
const list = formsOf<Buffer>("list");
const set = formsOf<Buffer>("set");
const hash = formsOf<RdbField>("hash");
const sortedSet = formsOf<ScoredMember>("sorted set");

const stream = (rdbType: number): ValueForm => ({
  type: "stream",
  read: (reader) => ({ type: "stream", elements: readStream(reader, rdbType) }),
  pass: (reader) => passStream(reader, rdbType),
});

const COMMON_FORMS: Readonly<Record<number, ValueForm>> = {
  [RdbType.STRING]: {
    type: "string",
    read: (reader) => ({ type: "string", text: reader.text() }),
    pass: (reader) => reader.passText(),
  },
  [RdbType.LIST]: list("*t", texts),
  [RdbType.LIST_ZIPLIST]: list("t", ziplist),
  [RdbType.LIST_ZIPLISTS]: list("*t", ziplists),
  [RdbType.LIST_LISTPACKS]: list("*nt", listParts),
  [RdbType.SET]: set("*t", texts),
  [RdbType.SET_INTSET]: set("t", (reader) => readIntset(reader.text())),
  [RdbType.SET_LISTPACK]: set("t", listpack),
  [RdbType.HASH]: hash("*tt", (reader) =>
    each(reader, () => ({ field: reader.text(), value: reader.text(), expiresAtMs: 0 })),
  ),
  [RdbType.HASH_ZIPMAP]: hash("t", (reader) => packedFields(readZipmap(reader.text()))),
  [RdbType.HASH_ZIPLIST]: hash("t", (reader) => packedFields(ziplist(reader))),
  [RdbType.HASH_LISTPACK]: hash("t", (reader) => packedFields(listpack(reader))),
  [RdbType.SORTED_SET_TEXT]: sortedSet("*ts", (reader) =>
    each(reader, () => ({ member: reader.text(), score: scoreText(reader) })),
  ),
  [RdbType.SORTED_SET]: sortedSet("*t8", (reader) =>
    each(reader, () => ({ member: reader.text(), score: reader.double() })),
  ),
  [RdbType.SORTED_SET_ZIPLIST]: sortedSet("t", (reader) => packedMembers(ziplist(reader))),
  [RdbType.SORTED_SET_LISTPACK]: sortedSet("t", (reader) => packedMembers(listpack(reader))),
  [RdbType.STREAM]: stream(RdbType.STREAM),
  [RdbType.STREAM_2]: stream(RdbType.STREAM_2),
  [RdbType.STREAM_3]: stream(RdbType.STREAM_3),
};

const REDIS_FORMS: Readonly<Record<number, ValueForm>> = {
  ...COMMON_FORMS,
  [RdbType.HASH_EXPIRING]: hash("*ntt", (reader) => expiringFields(reader, 0)),
  [RdbType.HASH_EXPIRING_2]: hash("8*ntt", (reader) =>
    expiringFields(reader, Number(reader.long()) - 1),
  ),
  [RdbType.HASH_LISTPACK_EXPIRING]: hash("t", packedExpiringFields),
  [RdbType.HASH_LISTPACK_EXPIRING_2]: hash("8t", (reader) => {
    reader.pass(8);
    return packedExpiringFields(reader);
  }),
  [RdbType.STREAM_4]: stream(RdbType.STREAM_4),
  [RdbType.STREAM_5]: stream(RdbType.STREAM_5),
};

const VALKEY_FORMS: Readonly<Record<number, ValueForm>> = {
  ...COMMON_FORMS,
  [RdbType.HASH_EXPIRING]: hash("*tt8", (reader) =>
    each(reader, () => ({
      field: reader.text(),
      value: reader.text(),
      expiresAtMs: expiryOf(Number(reader.long())),
    })),
  ),
};

const MODULE_FORMS: Readonly<Record<ModuleType, ValueForm>> = {
  ...sketchRows<ValueForm>((type) => ({
    type: "sketch",
    read: (reader) => ({ type: "sketch", elements: readSketch(reader, type) }),
    pass: passModule,
  })),
  [JSON_TYPE]: {
    type: "JSON document",
    read: (reader) => ({ type: "JSON document", elements: readDocument(reader) }),
    pass: passModule,
  },
  [BLOOM_TYPE]: {
    type: "Bloom filter",
    read: (reader) => ({ type: "Bloom filter", elements: readFilter(reader) }),
    pass: passModule,
  },
  [VECTOR_SET_TYPE]: {
    type: "vector set",
    read: (reader) => ({ type: "vector set", elements: readVectorSet(reader) }),
    pass: passModule,
  },
  [SERIES_TYPE]: {
    type: "time series",
    read: (reader) => ({ type: "time series", elements: readSeries(reader) }),
    pass: passModule,
  },
};

/** Reads the start of a module's value, which the form reads again. Returns undefined if dkv cannot hold the value. */
export function readModuleForm(reader: RdbReader): ValueForm | undefined {
  const type = readModuleType(reader);
  return type && MODULE_FORMS[type];
}

/** Returns undefined for a type that is unknown, an array, or a module's. */
export const formOf = (rdbType: number, version: number): ValueForm | undefined =>
  (version < VALKEY_VERSION ? REDIS_FORMS : VALKEY_FORMS)[rdbType];

export const unknownType = (rdbType: number, version: number): string =>
  `type ${rdbType} of RDB version ${version} is unknown to this version of dkv`;

function refusalOf(reader: RdbReader, rdbType: number, version: number): CommandError {
  // Redis 7.0 has one answer for all of these.
  if (version <= RDB_VERSION) return BAD_FORMAT;
  const hasKeyData = rdbType === RdbOpcode.KEY_DATA_OR_SLOT_IMPORT && version < VALKEY_VERSION;
  const obstacle = hasKeyData ? passKeyData(reader) : passForeignValue(reader, rdbType, version);
  if (obstacle !== undefined) return new UnheldValue(obstacle);
  return new CommandError(`ERR ${unknownType(rdbType, version)}: copy the key by commands`);
}

/**
 * Returns the value of a payload with its footer. Does not compare the checksum. `admit` is called before a string is decompressed
 * to so many bytes, and may throw.
 */
export function readPayload(
  payload: Buffer,
  admit: (bytes: number) => void = () => undefined,
): RdbValue {
  ensure(payload.length > FOOTER_BYTES);
  const version = payload.readUInt16LE(payload.length - FOOTER_BYTES);
  const reader = new RdbReader(payload.subarray(0, -FOOTER_BYTES), admit);
  const rdbType = reader.byte();
  const form = rdbType === RdbType.MODULE ? readModuleForm(reader) : formOf(rdbType, version);
  reader.at = 1;
  if (form === undefined) throw refusalOf(reader, rdbType, version);
  return form.read(reader);
}
