/**
 * The record: one change of one key, in the arena, in the log and on the replication stream alike.
 *
 *   offset  size
 *        0     1  type        RecordType
 *        1     1  flags       RecordFlag bits
 *        2     2  slot        0 … 1023; higher in other databases (database.ts)
 *        4     4  order hash  of the user key (order-hash.ts), or of its group of parts (part-groups.ts)
 *        8     4  value length in bytes
 *       12     2  key length in bytes (the user key)
 *       14     2  sub-key length in bytes (0 for the record of the key itself)
 *      [16     8  expiry      milliseconds since the epoch, u64; only with RecordFlag.EXPIRES]
 *        …        key, sub-key, value, zeros up to the next multiple of 8
 *
 * All integers are little-endian. A record starts at a multiple of 8.
 *
 * A key's data is one VALUE, or one CHUNKED record followed in order by its CHUNK records, whose sub-key is
 * (version u48 BE, chunk number u32 BE). The value of a CHUNKED record is (length u48 LE, version u48 LE). A version is the
 * sequence at which the chunked value was begun; any newer record of the key itself hides chunks of versions
 * below its own (CHUNKED) or below its sequence (VALUE, TOMBSTONE). A value that came with its slot from another replica
 * set has the version that it had there behind these two, u48 LE.
 * A collection is one PACKED record, whose value is a page (store/types/collections/page.ts), or a PAGED record (store/types/collections/root.ts)
 * beside CHUNK records, which are its pages: it hides all other versions below its sequence.
 * The value of a RANGE_DELETION is (first slot u16, end slot u16): it hides all lower sequences in [first, end).
 * A PATCH changes records of one key (patch.ts). Its sub-key is the version of their parts, or empty. It is in logs only.
 * A RECEIPT has the replies of forwarded commands (receipt.ts). It has no key, and is in logs only.
 * SLOT_MOVES is the state of all slots that are on the move (slot-moves-record.ts): key "", sub-key SLOT_MOVES_SUB_KEY,
 * so that logs, tables and checkpoints keep it as they keep everything, and no lookup of a client meets it.
 */

import { uint48At } from "../bytes/bytes.ts";

export const RecordType = {
  VALUE: 1,
  TOMBSTONE: 2,
  CHUNKED: 3,
  CHUNK: 4,
  RANGE_DELETION: 5,
  SLOT_MOVES: 6,
  PACKED: 7,
  PAGED: 8,
  PATCH: 9,
  RECEIPT: 10,
} as const;
export type RecordType = (typeof RecordType)[keyof typeof RecordType];

/** Returns true if no table has records of the type. */
export const isOfLogOnly = (type: number): boolean =>
  type === RecordType.PATCH || type === RecordType.RECEIPT;

export const RecordFlag = {
  /** The header carries an expiry. */
  EXPIRES: 1,
  /** A TOMBSTONE that removes a key because its time had come (for statistics and notifications). */
  EXPIRED: 2,
  /** A PATCH that removes the expiry of its key. */
  PERSISTS: 4,
} as const;

export const RECORD_HEADER_BYTES = 16;
export const RECORD_EXPIRY_BYTES = 8;
/** The last time there is, in the year 10889, which stands for all later ones: tables have 48 bits for it. */
export const EXPIRY_MAX = 2 ** 48 - 1;
/** The sequence of the first record of a log. */
export const FIRST_SEQUENCE = 1;
export const KEY_BYTES_MAX = 0xffff;
/** Longest name of a stream's group or consumer: a page holds several. */
export const STREAM_NAME_BYTES_MAX = 2048;
/** Values longer than this are stored as CHUNK records of this size (the last one shorter). */
export const CHUNK_BYTES = 32 * 1024;
/** A chunk of this length stands for one that a patch could not be applied to. An empty one would read as zeros. */
export const LOST_CHUNK_BYTES = CHUNK_BYTES + 1;
/** Of a large value's version, in the sub-keys of its chunks and in its CHUNKED record. */
export const VERSION_BYTES = 6;
export const CHUNK_SUB_KEY_BYTES = 10;
export const CHUNKED_VALUE_BYTES = 12;
/** Of a CHUNKED record that came from another replica set. */
export const MOVED_CHUNKED_VALUE_BYTES = 18;
/** The value of a RANGE_DELETION. */
export const RANGE_VALUE_BYTES = 4;
/** Shorter than that of any chunk. */
export const SLOT_MOVES_SUB_KEY = Buffer.from([0]);

const TWO_32 = 0x1_0000_0000;

export const alignRecord = (bytes: number): number => (bytes + 7) & ~7;

/** Bytes that a record takes, padding included. */
export const recordBytes = (
  flags: number,
  keyBytes: number,
  subKeyBytes: number,
  valueBytes: number,
): number => {
  const expiryBytes = flags & RecordFlag.EXPIRES ? RECORD_EXPIRY_BYTES : 0;
  return alignRecord(RECORD_HEADER_BYTES + expiryBytes + keyBytes + subKeyBytes + valueBytes);
};

/** The fields of the record at `offset` of an arena seen as little-endian words (offset a multiple of 8). */
export const typeAt = (words: Int32Array, offset: number): number => words[offset >>> 2]! & 0xff;
export const flagsAt = (words: Int32Array, offset: number): number =>
  (words[offset >>> 2]! >>> 8) & 0xff;
export const slotAt = (words: Int32Array, offset: number): number => words[offset >>> 2]! >>> 16;
export const hashAt = (words: Int32Array, offset: number): number =>
  words[(offset >>> 2) + 1]! >>> 0;
export const valueBytesAt = (words: Int32Array, offset: number): number =>
  words[(offset >>> 2) + 2]! >>> 0;
export const keyBytesAt = (words: Int32Array, offset: number): number =>
  words[(offset >>> 2) + 3]! & 0xffff;
export const subKeyBytesAt = (words: Int32Array, offset: number): number =>
  words[(offset >>> 2) + 3]! >>> 16;
/**
 * Milliseconds since the epoch, at most EXPIRY_MAX: the field is wider than that of tables, and a log or another node may
 * use it. 0 when the record does not expire.
 */
export const expiryAt = (words: Int32Array, offset: number): number => {
  const word = offset >>> 2;
  if (((words[word]! >>> 8) & RecordFlag.EXPIRES) === 0) return 0;
  return Math.min(EXPIRY_MAX, (words[word + 4]! >>> 0) + (words[word + 5]! >>> 0) * TWO_32);
};
/** Offset of the key's first byte; the sub-key and the value follow it. */
export const keyStartAt = (words: Int32Array, offset: number): number => {
  const expires = (words[offset >>> 2]! >>> 8) & RecordFlag.EXPIRES;
  return offset + RECORD_HEADER_BYTES + (expires === 0 ? 0 : RECORD_EXPIRY_BYTES);
};
export const valueStartAt = (words: Int32Array, offset: number): number =>
  keyStartAt(words, offset) + keyBytesAt(words, offset) + subKeyBytesAt(words, offset);
/** Bytes that the record at `offset` takes, padding included. */
export const recordBytesAt = (words: Int32Array, offset: number): number => {
  return recordBytes(
    flagsAt(words, offset),
    keyBytesAt(words, offset),
    subKeyBytesAt(words, offset),
    valueBytesAt(words, offset),
  );
};

/** Where a PAGED record has the earliest expiry of a hash's fields. */
export const EARLIEST_EXPIRY_OFFSET = 60;

/** When the first field of the hash in a record expires; 0 if none does, or if it is no such record. */
export const earliestFieldExpiry = (type: number, bytes: Uint8Array, valueStart: number): number =>
  type === RecordType.PAGED ? uint48At(bytes, valueStart + EARLIEST_EXPIRY_OFFSET) : 0;

/** When a sweep has to look at a record: at its own expiry, or that of its first field. 0: never. */
export const dueMsOf = (
  expiry: number,
  type: number,
  bytes: Uint8Array,
  valueStart: number,
): number => {
  const earliest = earliestFieldExpiry(type, bytes, valueStart);
  return earliest !== 0 && (expiry === 0 || earliest < expiry) ? earliest : expiry;
};
