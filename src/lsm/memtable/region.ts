/**
 * Positions of the memtable. Each points into a region: the arena of a segment, or an arena of images (images.ts).
 *
 *   position = base of the region + (offset >> 3)        32 bits, signed; 0 is none
 *
 * The positions are divided into places of 1 MiB. The first quarter of them is for images, an arena each. Segments take the others in
 * turn, as many as they need, and none crosses the end.
 */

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
/** Position of the last record of the log that had the whole value or a new expiry; 0 if that is in a table. */
export const IMAGE_ORIGIN = -1;
/** A later record of the same group has replaced the image. */
export const IMAGE_DEAD = 1;
