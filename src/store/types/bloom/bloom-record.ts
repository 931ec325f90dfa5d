/**
 * The records of a Bloom filter, since format 5. Its bits are the bytes of all layers, oldest first, without gaps. Bit n of a
 * layer has the value 2^(n mod 8) in its byte n / 8. item-bits.ts says which bits an item has.
 *
 * A filter that fits PACKED_BYTES_MAX is one PACKED record:
 *
 *   offset  size
 *        0     1  PageContent.BLOOM
 *        1     3  zero
 *        4     …  shape (base/record/bloom-shape.ts), then the bits
 *
 * Any other filter is a PAGED record that begins like collections/root.ts. So merges, copies and moves need not know the type.
 *
 *        0     6  number of parts that have a record
 *        6    12  version of the parts, and that at the replica set which they came from
 *       18     1  PageContent.BLOOM
 *       19     3  zero
 *       22     6  bytes of the bits
 *       28     4  number of parts, with or without a record
 *       32    36  zero
 *       68     …  shape
 *
 * Part n has exactly PART_BYTES: the bits from byte n × PART_BYTES on, and zeros after their end. A part without a record is all
 * zeros, and an empty one is lost. No part is ever removed, and each change of a part also writes the key's record.
 */
import { BloomShape } from "../../../base/record/bloom-shape.ts";
import { RecordType } from "../../../base/record/record.ts";
import { PageContent } from "../collections/page.ts";
import { decodeRoot, encodeRoot, newRoot } from "../collections/root.ts";

export const PACKED_BYTES_MAX = 4096;
export const PACKED_SHAPE_OFFSET = 4;
export const ROOT_SHAPE_OFFSET = 68;
export const PART_BYTES = 256;
export const EMPTY_PART = Buffer.alloc(PART_BYTES);

/** The shape of a Bloom filter, or that of a sketch with its `content`. */
export interface StoredShape extends Pick<BloomShape, "encoded" | "length" | "bitBytes"> {
  readonly content?: PageContent;
}

export const partsFor = (bitBytes: number): number => Math.ceil(bitBytes / PART_BYTES);

const packedBytesOf = (shape: StoredShape): number =>
  PACKED_SHAPE_OFFSET + shape.length + shape.bitBytes;

export const fitsOneRecord = (shape: StoredShape): boolean =>
  packedBytesOf(shape) <= PACKED_BYTES_MAX;

/** Zeros follow `bits` if those are fewer than the shape has. */
export function packedFilter(shape: StoredShape, bits: Uint8Array): Buffer {
  const head = Uint8Array.of(shape.content ?? PageContent.BLOOM, 0, 0, 0);
  return Buffer.concat([head, shape.encoded, bits], packedBytesOf(shape));
}

interface StoredParts {
  /** Parts that have a record. */
  readonly count: number;
  readonly version: number;
  readonly origin: number;
}

export function filterRoot(shape: StoredShape, { count, version, origin }: StoredParts): Buffer {
  const bytes = shape.bitBytes;
  const hashed = { bytes, pageCount: partsFor(bytes), seedLow: 0, seedHigh: 0 };
  const root = encodeRoot({
    ...newRoot(shape.content ?? PageContent.BLOOM, 0, 0),
    count,
    version,
    origin,
    hashed,
  });
  return Buffer.concat([root, Buffer.alloc(ROOT_SHAPE_OFFSET - root.length), shape.encoded]);
}

/** Returns true if `value` is well formed for a filter's record of that type. */
export function isSoundFilter(type: number, value: Uint8Array): boolean {
  const isPacked = type === RecordType.PACKED;
  const shape = new BloomShape(value.subarray(isPacked ? PACKED_SHAPE_OFFSET : ROOT_SHAPE_OFFSET));
  if (!shape.isSound() || fitsOneRecord(shape) !== isPacked) return false;
  if (!isPacked) return filterRoot(shape, decodeRoot(value, 0)).equals(value);
  return packedFilter(shape, value.subarray(PACKED_SHAPE_OFFSET + shape.length)).equals(value);
}
