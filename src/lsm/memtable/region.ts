/**
 * Memory that positions of the memtable point into: the arena of a segment, or an arena of images (images.ts).
 *
 *   position = base of the region + (offset >> 3)        32 bits, signed; 0 is none
 *
 * The positions are divided into places of 1 MiB. The first quarter of them is for images, an arena each. Segments take the others in
 * turn, as many as they need, and none crosses the end.
 *
 * Hot: one class for both kinds, so that a lookup meets one shape.
 */
import type { MemorySegment } from "./memory-segment.ts";

export const PLACE_BYTES = 1 << 20;
export const PLACE_SHIFT = 17;
export const PLACE_COUNT = 2 ** (32 - PLACE_SHIFT);
export const IMAGE_PLACES = PLACE_COUNT / 4;

/** An image of a changed record has a prefix. These are its words, counted back from the record. */
export const IMAGE_PREFIX_BYTES = 16;
/** Bytes that the record may have, a multiple of 8; IMAGE_DEAD; and above them its patches in the frame of the last one. */
export const IMAGE_ROOM = -4;
export const IMAGE_ROOM_MASK = 0xfff8;
export const IMAGE_REPEATS_SHIFT = 16;
/** Position and ordinal of the PATCH record that has changed it last. */
export const IMAGE_PATCH = -3;
export const IMAGE_ORDINAL = -2;
/** Position of the last record of the log that had the whole value; 0 if that is in a table. */
export const IMAGE_ORIGIN = -1;
/** A later record of the same group has replaced the image. */
export const IMAGE_DEAD = 1;

export class Region {
  readonly shared: SharedArrayBuffer;
  readonly bytes: Buffer;
  readonly words: Int32Array;
  readonly view: DataView;
  readonly hasImages: boolean;
  base = 0;
  /** The segment whose records or patches have made the content; undefined if that only repeats tables. */
  segment: MemorySegment | undefined = undefined;
  /** The following are of images only: used bytes, their number, and the bytes of those that were replaced. */
  end = 0;
  count = 0;
  replacedBytes = 0;
  /** A range deletion has come since the first of them. */
  hasHidden = false;

  constructor(shared: SharedArrayBuffer, hasImages: boolean) {
    this.shared = shared;
    this.bytes = Buffer.from(shared);
    this.words = new Int32Array(shared);
    this.view = new DataView(shared);
    this.hasImages = hasImages;
  }

  offsetOf(position: number): number {
    return (position - this.base) << 3;
  }

  positionOf(offset: number): number {
    return (this.base + (offset >>> 3)) | 0;
  }
}
