/** The memory of a store that can give way to work, and follows maxmemory. app/node/memory-keeper.ts decides when. */
import { IMAGE_ARENA_BYTES_MIN } from "../../lsm/memtable/images.ts";
import type { StoreOptions } from "../store-options.ts";
import type { StoreParts } from "../store-parts.ts";

export const SEGMENTS_MIN = 3;
/** The images of more segments could use up their places (lsm/memtable/region.ts). */
const SEGMENTS_MAX = 128;
/** Of the segment pool. */
const IMAGE_SHARE = 1 / 8;

export function segmentCountOf(poolBytes: number, segmentBytes: number): number {
  return Math.max(SEGMENTS_MIN, Math.min(SEGMENTS_MAX, Math.floor(poolBytes / segmentBytes)));
}

/** The capacity of the clean images before it is resized. */
export function ownImageBytes({
  segmentPoolBytes,
}: Pick<StoreOptions, "segmentPoolBytes">): number {
  return Math.max(IMAGE_ARENA_BYTES_MIN, segmentPoolBytes * IMAGE_SHARE);
}

export function cachesOf({
  derived,
  lsm,
  memtable,
  segments,
  options,
}: Pick<StoreParts, "derived" | "lsm" | "memtable" | "segments" | "options">) {
  return {
    blocks: lsm.cache,
    images: memtable.images,
    derived,
    tables: lsm.tableMemory,
    segments: segments as Pick<
      typeof segments,
      | "arenas"
      | "growingWide"
      | "isFlushing"
      | "isWideLeaving"
      | "onStall"
      | "resize"
      | "writtenBytes"
    >,
    /** Sets the limits of one value and of one unit. */
    limit(limits: Pick<StoreOptions, "unitBytesMax" | "valueBytesMax">): void {
      Object.assign(options, limits);
    },
  };
}

export type StoreCaches = ReturnType<typeof cachesOf>;
