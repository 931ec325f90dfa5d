/**
 * Limits for values with a long key. Each record beside a key's own repeats the key, and the index of a table holds it once more for
 * each block. Indexes are in memory, and no table is cut between the first 40,960 parts of a key (base/record/part-groups.ts).
 */
import { CHUNK_BYTES } from "../../base/record/record.ts";
import { Refusal } from "../../base/reply-errors.ts";

const KEY_COPIES_BYTES_MAX = 32 << 20;
/** A collection that dkv 0.2.0 has grown beyond that limit may grow up to this one, which keeps its table below 4 GiB. */
const OLD_KEY_COPIES_BYTES_MAX = 1 << 30;
/** Pages of a key of this length share their blocks, so its collection may have any size. */
export const SHORT_KEY_BYTES_MAX = 2048;
/** One unit of background work, or the optional work of a command, writes this share of a segment at most. */
const OPTIONAL_SHARE = 1 / 4;
const SHORT_PART_BYTES = 256;

export const KEY_TOO_LONG = new Refusal(
  `ERR the key is too long for a value of this length: use a key of at most ${SHORT_KEY_BYTES_MAX} bytes`,
);

/** Throws KEY_TOO_LONG if a string of `valueBytes` has too many chunks for its key. */
export const refuseLongKey = (keyBytes: number, valueBytes: number): void => {
  if ((valueBytes / CHUNK_BYTES) * keyBytes > KEY_COPIES_BYTES_MAX) throw KEY_TOO_LONG;
};

/** Throws KEY_TOO_LONG if a collection or a stream may not grow from `before` to `after` parts. */
export const refuseMoreParts = (keyBytes: number, before: number, after: number): void => {
  if (keyBytes <= SHORT_KEY_BYTES_MAX || after <= before) return;
  const isOld = before * keyBytes > KEY_COPIES_BYTES_MAX;
  if (after * keyBytes > (isOld ? OLD_KEY_COPIES_BYTES_MAX : KEY_COPIES_BYTES_MAX))
    throw KEY_TOO_LONG;
};

/** Returns the `before` of refuseMoreParts() for a copy: as many parts as have the same bytes of keys. A short key passes on none. */
export const partsUnderOtherKey = (parts: number, keyBytes: number, otherBytes: number): number =>
  keyBytes <= SHORT_KEY_BYTES_MAX ? 0 : (parts * keyBytes) / otherBytes;

/** Returns how many short parts a unit may write for work that can also be done later: `wanted`, or fewer with a long key. */
export const optionalParts = (wanted: number, keyBytes: number, unitBytesMax: number): number =>
  Math.min(wanted, Math.ceil((unitBytesMax * OPTIONAL_SHARE) / (keyBytes + SHORT_PART_BYTES)));
