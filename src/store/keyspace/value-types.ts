/** The types of values, one row each. commands/dump/value-codecs.ts has their rows for DUMP, RESTORE, imports and exports. */

import {
  BLOOM_TYPE,
  type DataType,
  JSON_TYPE,
  SERIES_TYPE,
  sketchRows,
  VECTOR_SET_TYPE,
} from "../../base/record/data-types.ts";
import { RecordType } from "../../base/record/record.ts";
import { SKETCH_KINDS } from "../../base/record/sketch-shape.ts";
import { mayBeUnswept } from "../../base/record/unswept-roots.ts";
import { exactlyIntegerAt } from "../../base/text/integer.ts";
import type { RecordView } from "../../lsm/keys/order-key.ts";
import type { BloomFilter } from "../types/bloom/bloom-filter.ts";
import type { Collection } from "../types/collections/collection.ts";
import type { Collections } from "../types/collections/collections.ts";
import { EncodingFlag, PageContent } from "../types/collections/page.ts";
import { contentOf, LOST_CONTENT, ROOT_ENCODING_OFFSET } from "../types/collections/root.ts";
import type { JsonDocument } from "../types/json/document.ts";
import type { Series } from "../types/series/series.ts";
import type { SketchKeys } from "../types/sketches/sketch.ts";
import { SKETCH_CONTENTS } from "../types/sketches/sketch-record.ts";
import type { Stream } from "../types/streams/stream.ts";
import type { Strings } from "../types/strings/strings.ts";
import type { VectorSet } from "../types/vector-sets/vector-set.ts";

/** Length of the longest 64-bit integer, with its sign. */
const INTEGER_BYTES_MAX = 20;
/** Redis keeps values up to this length in one allocation with their header, the encoding "embstr". */
const EMBEDDED_BYTES_MAX = 44;

/** A store that has just found a key. */
export interface FoundValue {
  readonly found: RecordView;
  readonly filter: BloomFilter;
  readonly sketches: SketchKeys;
  readonly strings: Strings;
  readonly collections: Collections;
  readonly stream: Stream;
  readonly json: JsonDocument;
  readonly series: Series;
  readonly vectorSet: VectorSet;
}

interface ValueTypeRow {
  /** The result of contentOf() for a key of this type. */
  readonly content: number;
  /** Returns the name that Redis 7.0 gives to the encoding of the value. */
  encoding(value: FoundValue): string;
  /** Estimates the bytes of the value, with all its parts. */
  bytes(value: FoundValue): number;
  /** Starts the sweep that the root asks for. Absent for types without sweeps. */
  sweep?(value: FoundValue): void;
}

export interface ValueType extends ValueTypeRow {
  /** The reply of TYPE. */
  readonly name: DataType | "damaged";
}

/** Computed from the value, as if SET had just written it. */
function stringEncoding({ strings }: FoundValue): string {
  const { length } = strings;
  if (length > EMBEDDED_BYTES_MAX) return "raw";
  const isInteger =
    length <= INTEGER_BYTES_MAX && exactlyIntegerAt(strings.copy(), 0, length) !== undefined;
  return isInteger ? "int" : "embstr";
}

/** Returns the EncodingFlag bits of a collection. */
function flagsOf({ found }: FoundValue): number {
  const offset = found.type === RecordType.PAGED ? ROOT_ENCODING_OFFSET : 1;
  return found.bytes[found.valueStart + offset]!;
}

const isLarge = (value: FoundValue): boolean => (flagsOf(value) & EncodingFlag.LARGE) !== 0;

const bytesOf =
  (open: (collections: Collections) => Collection) =>
  ({ found, collections }: FoundValue): number =>
    found.valueEnd - found.valueStart + open(collections).estimatePageBytes();

const ROWS: Readonly<Record<ValueType["name"], ValueTypeRow>> = {
  string: {
    content: 0,
    encoding: stringEncoding,
    bytes: ({ strings }) => strings.length,
  },
  list: {
    content: PageContent.LIST,
    encoding: () => "quicklist",
    bytes: bytesOf((collections) => collections.list()),
    sweep: ({ collections }) => collections.resumeSweep(),
  },
  set: {
    content: PageContent.SET,
    encoding: (value) => (flagsOf(value) === 0 ? "intset" : "hashtable"),
    bytes: bytesOf((collections) => collections.set()),
    sweep: ({ collections }) => collections.resumeSweep(),
  },
  zset: {
    content: PageContent.SORTED_SET,
    encoding: (value) => (isLarge(value) ? "skiplist" : "listpack"),
    bytes: bytesOf((collections) => collections.sortedSet()),
    sweep: ({ collections }) => collections.resumeSweep(),
  },
  hash: {
    content: PageContent.HASH,
    encoding: (value) => (isLarge(value) ? "hashtable" : "listpack"),
    bytes: bytesOf((collections) => collections.hash()),
    sweep: ({ collections }) => collections.resumeSweep(),
  },
  [BLOOM_TYPE]: {
    content: PageContent.BLOOM,
    encoding: () => "raw",
    bytes: ({ filter }) => filter.open().byteLength,
  },
  stream: {
    content: PageContent.STREAM,
    encoding: () => "stream",
    bytes: ({ stream }) => stream.open().byteLength,
    sweep: ({ stream }) => stream.open(),
  },
  [JSON_TYPE]: {
    content: PageContent.JSON,
    encoding: () => "raw",
    bytes: ({ json }) => json.open().byteLength,
    sweep: ({ json }) => json.open(),
  },
  [SERIES_TYPE]: {
    content: PageContent.SERIES,
    encoding: () => "raw",
    bytes: ({ series }) => series.open().byteLength,
    sweep: ({ series }) => series.open(),
  },
  [VECTOR_SET_TYPE]: {
    content: PageContent.VECTOR_SET,
    encoding: () => "raw",
    bytes: ({ vectorSet }) => vectorSet.open().byteLength,
  },
  ...sketchRows<ValueTypeRow>((type) => ({
    content: SKETCH_CONTENTS[type],
    encoding: () => "raw",
    bytes: ({ sketches }) => sketches.open(SKETCH_KINDS[type])!.byteLength,
  })),
  damaged: {
    content: LOST_CONTENT,
    encoding: () => "damaged",
    bytes: () => 0,
  },
};

const BY_CONTENT: Readonly<Record<number, ValueType>> = Object.fromEntries(
  Object.entries(ROWS).map(([name, row]) => [row.content, { ...row, name } as ValueType]),
);

export const valueTypeOf = (content: number): ValueType => BY_CONTENT[content]!;

/** Returns undefined for a damaged key, and for a number that is the content of no type. */
export function dataTypeOf(content: number): DataType | undefined {
  const name = BY_CONTENT[content]?.name;
  return name === "damaged" ? undefined : name;
}

/** Continues the sweep of a key that has just been found, if it may have work left. */
export function resumeSweep(value: FoundValue): void {
  const { found } = value;
  if (mayBeUnswept(found.type, found.bytes, found.valueStart))
    valueTypeOf(contentOf(found)).sweep?.(value);
}
