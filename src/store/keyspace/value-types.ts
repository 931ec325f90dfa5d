/** The types of values, one row each. commands/dump has their forms for DUMP, RESTORE and exports. */

import { RecordType } from "../../base/record/record.ts";
import { exactlyIntegerAt } from "../../base/text/integer.ts";
import type { RecordView } from "../../lsm/keys/order-key.ts";
import type { Collection } from "../types/collections/collection.ts";
import type { Collections } from "../types/collections/collections.ts";
import { EncodingFlag, PageContent } from "../types/collections/page.ts";
import { LOST_CONTENT, ROOT_ENCODING_OFFSET } from "../types/collections/root.ts";
import type { Stream } from "../types/streams/stream.ts";
import type { Strings } from "../types/strings/strings.ts";

/** Length of the longest 64-bit integer, with its sign. */
const INTEGER_BYTES_MAX = 20;
/** Redis keeps values up to this length in one allocation with their header, the encoding "embstr". */
const EMBEDDED_BYTES_MAX = 44;

/** A store that has just found a key. */
interface FoundValue {
  readonly found: RecordView;
  readonly strings: Strings;
  readonly collections: Collections;
  readonly stream: Stream;
}

export interface ValueType {
  /** The reply of TYPE. */
  readonly name: string;
  /** Returns the name that Redis 7.0 gives to the encoding of the value. */
  encoding(value: FoundValue): string;
  /** Estimates the bytes of the value, with all its parts. */
  bytes(value: FoundValue): number;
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

/** By the result of contentOf(). */
const VALUE_TYPES: Readonly<Record<number, ValueType>> = {
  0: {
    name: "string",
    encoding: stringEncoding,
    bytes: ({ strings }) => strings.length,
  },
  [PageContent.LIST]: {
    name: "list",
    encoding: () => "quicklist",
    bytes: bytesOf((collections) => collections.list()),
  },
  [PageContent.SET]: {
    name: "set",
    encoding: (value) => (flagsOf(value) === 0 ? "intset" : "hashtable"),
    bytes: bytesOf((collections) => collections.set()),
  },
  [PageContent.SORTED_SET]: {
    name: "zset",
    encoding: (value) => (isLarge(value) ? "skiplist" : "listpack"),
    bytes: bytesOf((collections) => collections.sortedSet()),
  },
  [PageContent.HASH]: {
    name: "hash",
    encoding: (value) => (isLarge(value) ? "hashtable" : "listpack"),
    bytes: bytesOf((collections) => collections.hash()),
  },
  [PageContent.STREAM]: {
    name: "stream",
    encoding: () => "stream",
    bytes: ({ stream }) => stream.open().byteLength,
  },
  [LOST_CONTENT]: {
    name: "damaged",
    encoding: () => "damaged",
    bytes: () => 0,
  },
};

export const valueTypeOf = (content: number): ValueType => VALUE_TYPES[content]!;
