/**
 * The form of records that may enter the log. One predicate decides at every place:
 *
 *   Records, before it reserves ─► isWellFormed, isWellFormedValue
 *   Log.closeFrame, verifyFrames, recovery, check, repair, pieces of moving slots ─► findMalformed, which walks with the same two
 *
 * A record that passes can be replayed, flushed and read back from a table. The pages in its value are not looked at: a wrong
 * page is the problem of one key. Everything valid that an earlier dkv has written passes.
 *
 * Hot: isWellFormed runs for each write, and findMalformed for each frame.
 */
import { wordAt } from "../bytes/bytes.ts";
import { STORED_SLOT_COUNT } from "../slots/database.ts";
import { areEntries, PATCH_KEY_BYTES_MAX } from "./patch.ts";
import { RECEIPT_BYTES_MIN } from "./receipt.ts";
import {
  alignRecord,
  CHUNK_BYTES,
  CHUNK_SUB_KEY_BYTES,
  CHUNKED_VALUE_BYTES,
  EARLIEST_EXPIRY_OFFSET,
  MOVED_CHUNKED_VALUE_BYTES,
  RANGE_VALUE_BYTES,
  RECORD_EXPIRY_BYTES,
  RECORD_HEADER_BYTES,
  RecordFlag,
  RecordType,
  SLOT_MOVES_SUB_KEY,
  VERSION_BYTES,
} from "./record.ts";
import { parseSlotMoves } from "./slot-moves-record.ts";

/** Key and value together. A table with a block of more than 256 KiB does not open (lsm/table/table-index.ts). */
export const KEY_AND_VALUE_BYTES_MAX = 255 * 1024;
/** Replay, flushes and sweeps read the earliest expiry of a field, which has six bytes. */
const PAGED_VALUE_BYTES_MIN = EARLIEST_EXPIRY_OFFSET + 6;
const KNOWN_FLAGS = RecordFlag.EXPIRES | RecordFlag.EXPIRED;

/** The first malformed place of a run of records. */
export interface Malformed {
  /** Number of well-formed records before it. */
  readonly ordinal: number;
  readonly offset: number;
  readonly message: string;
}

/** Whether the fields of a header belong together. REQUIRES: the lengths are whole and not negative. */
export const isWellFormed = (
  type: number,
  flags: number,
  keyBytes: number,
  subKeyBytes: number,
  valueBytes: number,
): boolean => {
  if ((flags & ~KNOWN_FLAGS) !== 0 && type !== RecordType.PATCH) return false;
  if (type === RecordType.VALUE) return subKeyBytes === 0 && valueBytes <= CHUNK_BYTES;
  if (keyBytes + valueBytes > KEY_AND_VALUE_BYTES_MAX) return false;
  if (type === RecordType.PATCH) return isPatch(flags, keyBytes, subKeyBytes, valueBytes);
  if (subKeyBytes !== 0) {
    if (flags !== 0) return false;
    if (type === RecordType.SLOT_MOVES) return subKeyBytes === SLOT_MOVES_SUB_KEY.length;
    const isPart = type === RecordType.CHUNK || (type === RecordType.TOMBSTONE && valueBytes === 0);
    return isPart && subKeyBytes === CHUNK_SUB_KEY_BYTES;
  }
  if (type === RecordType.PACKED) return true;
  if (type === RecordType.PAGED) return valueBytes >= PAGED_VALUE_BYTES_MIN;
  if (type === RecordType.TOMBSTONE) return valueBytes === 0;
  if (type === RecordType.CHUNKED)
    return valueBytes === CHUNKED_VALUE_BYTES || valueBytes === MOVED_CHUNKED_VALUE_BYTES;
  return keyBytes === 0 && isKeyless(type, flags, valueBytes);
};

const isKeyless = (type: number, flags: number, valueBytes: number): boolean =>
  type === RecordType.RECEIPT
    ? flags === 0 && valueBytes >= RECEIPT_BYTES_MIN
    : type === RecordType.RANGE_DELETION && valueBytes === RANGE_VALUE_BYTES;

const isPatch = (
  flags: number,
  keyBytes: number,
  subKeyBytes: number,
  valueBytes: number,
): boolean =>
  keyBytes <= PATCH_KEY_BYTES_MAX &&
  (flags === 0 || flags === RecordFlag.EXPIRES || flags === RecordFlag.PERSISTS) &&
  (subKeyBytes === 0 || (subKeyBytes === VERSION_BYTES && flags === 0)) &&
  valueBytes > 0;

/** Whether a range deletion may have the slots [startSlot, endSlot). */
export const isSlotRange = (startSlot: number, endSlot: number): boolean =>
  startSlot >= 0 && startSlot < endSlot && endSlot <= STORED_SLOT_COUNT;

/** Whether replay can decode the value bytes[start, end). It decodes those of three types. REQUIRES: isWellFormed(). */
export const isWellFormedValue = (
  type: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean => {
  if (type === RecordType.PATCH) return areEntries(bytes, start, end);
  if (type === RecordType.SLOT_MOVES)
    return typeof parseSlotMoves(bytes.subarray(start, end)) !== "string";
  if (type !== RecordType.RANGE_DELETION) return true;
  const range = wordAt(bytes, start);
  return isSlotRange(range & 0xffff, range >>> 16);
};

/**
 * Returns undefined if well-formed records fill bytes[start, end), which need not be aligned. They must be `count` records,
 * unless that is undefined.
 */
export const findMalformed = (
  bytes: Uint8Array,
  start: number,
  end: number,
  count: number | undefined,
): Malformed | undefined => {
  let ordinal = 0;
  for (let offset = start; offset < end; ordinal++) {
    if (ordinal === count) return { ordinal, offset, message: "its records do not fill it" };
    if (offset + RECORD_HEADER_BYTES > end) return malformed(ordinal, offset, "does not fit");
    const type = bytes[offset]!;
    const flags = bytes[offset + 1]!;
    const slot = bytes[offset + 2]! | (bytes[offset + 3]! << 8);
    const valueBytes = wordAt(bytes, offset + 8);
    const keyBytes = bytes[offset + 12]! | (bytes[offset + 13]! << 8);
    const subKeyBytes = bytes[offset + 14]! | (bytes[offset + 15]! << 8);
    if (slot >= STORED_SLOT_COUNT) return malformed(ordinal, offset, "has an impossible slot");
    if (valueBytes < 0 || !isWellFormed(type, flags, keyBytes, subKeyBytes, valueBytes))
      return malformed(ordinal, offset, "has an impossible header");
    const expiryBytes = (flags & RecordFlag.EXPIRES) === 0 ? 0 : RECORD_EXPIRY_BYTES;
    const valueStart = offset + RECORD_HEADER_BYTES + expiryBytes + keyBytes + subKeyBytes;
    const next = offset + alignRecord(valueStart + valueBytes - offset);
    if (next > end) return malformed(ordinal, offset, "does not fit");
    if (!isWellFormedValue(type, bytes, valueStart, valueStart + valueBytes))
      return malformed(ordinal, offset, problemOfValue(type));
    offset = next;
  }
  return count === undefined || ordinal === count
    ? undefined
    : malformed(ordinal, end, "is missing");
};

const problemOfValue = (type: number): string =>
  type === RecordType.PATCH ? "has impossible entries" : "names impossible slots";

const malformed = (ordinal: number, offset: number, what: string): Malformed => ({
  ordinal,
  offset,
  message: `record ${ordinal} ${what}`,
});
