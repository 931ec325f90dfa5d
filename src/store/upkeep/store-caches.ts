/** The memory of a store that can give way to work, and follows maxmemory. app/node/memory-keeper.ts decides when. */
import { IMAGE_ARENA_BYTES_MIN } from "../../lsm/memtable/images.ts";
import type { StoreOptions } from "../store-options.ts";
import type { StoreParts } from "../store-parts.ts";

export const SEGMENTS_MIN = 3;
/** The images of more segments could use up their places (lsm/memtable/region.ts). */
const SEGMENTS_MAX = 128;
/** Of the segment pool. */
const IMAGE_SHARE = 1 / 8;
/** Bytes of arena per bucket of the memtable at its largest. A fifth of the buckets is for clean images. */
const ARENA_BYTES_PER_BUCKET = 51.2;

/** Most buckets that segments of these sizes need. A power of two. */
export function bucketsFor(segmentBytes: number, segmentCount: number): number {
  return 2 ** Math.ceil(Math.log2((segmentBytes * segmentCount) / ARENA_BYTES_PER_BUCKET));
}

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
  pipeline,
}: Pick<StoreParts, "derived" | "lsm" | "memtable" | "segments" | "options" | "pipeline">) {
  return {
    blocks: lsm.cache,
    images: memtable.images,
    derived,
    tables: lsm.tableMemory,
    segments: segments as Pick<
      typeof segments,
      | "arenas"
      | "growingWide"
      | "vacate"
      | "isBusy"
      | "isFlushing"
      | "isWideLeaving"
      | "onStall"
      | "resize"
      | "writtenBytes"
    >,
    retune: lsm.retune.bind(lsm),
    /** Fits the memtable's index to so many segments, once the others have left memory. Each step is short. */
    *shrinkIndex(segmentCount: number): Generator<void> {
      const steps = memtable.shrinkIndex(bucketsFor(segments.arenas.segmentBytes, segmentCount));
      while (segments.residents.length > segmentCount) yield;
      while (pipeline.hold.isTaken || !steps.next().done) yield;
    },
    /** Sets the limits of one value and of one unit. */
    limit(limits: Pick<StoreOptions, "unitBytesMax" | "valueBytesMax">): void {
      Object.assign(options, limits);
    },
  };
}

export type StoreCaches = ReturnType<typeof cachesOf>;
