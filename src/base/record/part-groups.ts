/**
 * Where the parts of a key lie. No table is cut within a position, so a key of many gigabytes needs many positions.
 *
 * The first parts of each kind (the two highest bits of the number) lie at the key's own position: all chunks of a string, and some
 * megabytes of a collection. All others are far parts. They lie in groups of 4,096, and the order hash of a far part is
 *
 *     order hash of the key + (number >>> 12) × 1,024      modulo 2^32
 *
 * So each group has a prefix of its own (lsm/keys/order-key.ts), and the groups of a key follow each other in the tables. A directory may
 * also have a far part at its key's position; it counts if there is none in the group. All this is part of the format.
 *
 * A version whose root is written by a later unit than its first far part has a marker, a part at the key's position. It tells
 * parts that wait for their root from those whose root is gone (lsm/compaction/far-parts.ts).
 *
 * Hot: groupOffsetAt.
 */
import { CHUNK_SUB_KEY_BYTES, VERSION_BYTES } from "./record.ts";

export const MARKER_NUMBER = 0xffff_ffff;
export const MARKER_VALUE = Buffer.from([1]);

const GROUP_SHIFT = 12;
const OFFSET_SHIFT = 10;
const GROUPS_OF_KIND = 1 << (30 - GROUP_SHIFT);
/** The longest string has so many chunks. */
export const STRING_CHUNKS_MAX = 1 << 15;
const NEAR_GROUPS = STRING_CHUNKS_MAX >> GROUP_SHIFT;

/** Returns the number of the part whose sub-key begins at bytes[start]. */
export const partNumberOf = (bytes: Uint8Array, start: number): number => {
  const at = start + VERSION_BYTES;
  return (
    ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0
  );
};

/** Returns the version of that part. */
export const partVersionOf = (bytes: Uint8Array, start: number): number =>
  ((bytes[start]! << 8) | bytes[start + 1]!) * 2 ** 32 + partNumberOf(bytes, start - 4);

/** Returns what the sub-key bytes[start, end) adds to the order hash of its key; 0 unless it is that of a far part. */
export const groupOffsetAt = (bytes: Uint8Array, start: number, end: number): number => {
  if (end - start !== CHUNK_SUB_KEY_BYTES) return 0;
  const number = partNumberOf(bytes, start) | 0;
  const group = number >>> GROUP_SHIFT;
  const isNear = group < NEAR_GROUPS || (group & (GROUPS_OF_KIND - 1)) === 0;
  return isNear || number === (MARKER_NUMBER | 0) ? 0 : group << OFFSET_SHIFT;
};

/** Whether a record with the sub-key bytes[start, end) may have the order hash `hash`. */
export const isHashOfPart = (
  hash: number,
  keyHash: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean => hash === keyHash || hash === (keyHash + groupOffsetAt(bytes, start, end)) >>> 0;
