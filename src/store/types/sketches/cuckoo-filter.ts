/**
 * A cuckoo filter with the bytes of Redis's, so that it can move in and out. With h = MurmurHash64A(item, seed 0),
 *
 *     fingerprint = h mod 255 + 1       buckets = h and h xor (fingerprint × 0x5bd1e995), modulo the buckets of a filter
 *
 * Numbers of buckets are powers of two. So a fingerprint and one bucket give the other, also in each older filter.
 */
import {
  bucketsOf,
  type CuckooField,
  filterStart,
  NO_COMPACTION,
} from "../../../base/record/sketch-shape.ts";
import type { Steps } from "../../jobs/job.ts";
import type { Sketch } from "./sketch.ts";

export type CuckooFilter = Sketch<CuckooField>;

export interface CuckooItem {
  readonly fingerprint: number;
  /** Names one of its buckets. */
  readonly hash: number;
}

const FREE = 0;
const NOWHERE = -1;
/** One command compacts until it has used so many parts, or done so much work. */
const COMPACTED_PARTS_MAX = 2048;
const COMPACTION_WORK_MAX = 4_000_000;

const hashed = new BigUint64Array(1);
const halves = new Uint32Array(hashed.buffer);

export function cuckooItem(bytes: Uint8Array): CuckooItem {
  hashed[0] = Bun.hash.murmur64v2(bytes, 0n);
  // 2^32 mod 255 is 1.
  return { fingerprint: ((halves[0]! + halves[1]!) % 255) + 1, hash: halves[0]! };
}

const otherHash = (hash: number, fingerprint: number): number =>
  hash ^ Math.imul(fingerprint, 0x5bd1e995);

const bucketStart = ({ shape }: CuckooFilter, filter: number, hash: number): number =>
  filterStart(shape, filter) + ((hash & (bucketsOf(shape, filter) - 1)) >>> 0) * shape.bucketSize;

/** Returns the offset of the first slot of a bucket that holds `wanted`. */
function findInBucket(sketch: CuckooFilter, filter: number, hash: number, wanted: number): number {
  const start = bucketStart(sketch, filter, hash);
  for (let at = start; at < start + sketch.shape.bucketSize; at++)
    if (sketch.byte(at) === wanted) return at;
  return NOWHERE;
}

function findInFilter(
  sketch: CuckooFilter,
  filter: number,
  { hash, fingerprint }: CuckooItem,
  wanted: number,
): number {
  const at = findInBucket(sketch, filter, hash, wanted);
  return at === NOWHERE ? findInBucket(sketch, filter, otherHash(hash, fingerprint), wanted) : at;
}

function findNewest(sketch: CuckooFilter, item: CuckooItem, wanted: number): number {
  let at = NOWHERE;
  for (let filter = sketch.shape.filters - 1; filter >= 0 && at === NOWHERE; filter--)
    at = findInFilter(sketch, filter, item, wanted);
  return at;
}

export const hasItem = (sketch: CuckooFilter, item: CuckooItem): boolean =>
  findNewest(sketch, item, item.fingerprint) !== NOWHERE;

/** As in Redis, a slot counts twice if both buckets of the item are the same. */
export function countItem(sketch: CuckooFilter, { hash, fingerprint }: CuckooItem): number {
  let count = 0;
  for (let filter = 0; filter < sketch.shape.filters; filter++)
    for (const each of [hash, otherHash(hash, fingerprint)]) {
      const start = bucketStart(sketch, filter, each);
      for (let at = start; at < start + sketch.shape.bucketSize; at++)
        if (sketch.byte(at) === fingerprint) count++;
    }
  return count;
}

/** Makes room in the newest filter by moving fingerprints to their other buckets. Takes the moves back if it fails. */
function* displace(sketch: CuckooFilter, item: CuckooItem): Steps<boolean> {
  const { filters, iterations, bucketSize } = sketch.shape;
  let { hash, fingerprint } = item;
  const swap = (step: number): void => {
    const at = bucketStart(sketch, filters - 1, hash) + (step % bucketSize);
    const victim = sketch.byte(at);
    sketch.setByte(at, fingerprint);
    fingerprint = victim;
  };
  for (let step = 0; step < iterations; step++) {
    swap(step);
    hash = otherHash(hash, fingerprint);
    const free = findInBucket(sketch, filters - 1, hash, FREE);
    if (free !== NOWHERE) {
      sketch.setByte(free, fingerprint);
      return true;
    }
    if (sketch.isStepOver) yield* sketch.pause();
  }
  for (let step = iterations - 1; step >= 0; step--) {
    hash = otherHash(hash, fingerprint);
    swap(step);
    if (sketch.isStepOver) yield* sketch.pause();
  }
  return false;
}

/** Returns false if there is no room, and the filter may not grow. */
export function* addItem(sketch: CuckooFilter, item: CuckooItem): Steps<boolean> {
  const { shape } = sketch;
  const free = findNewest(sketch, item, FREE);
  if (free !== NOWHERE) sketch.setByte(free, item.fingerprint);
  else if (!(yield* displace(sketch, item))) {
    if (!sketch.grow({ filters: shape.filters + 1 })) return false;
    sketch.setByte(findNewest(sketch, item, FREE), item.fingerprint);
  }
  shape.items = Math.min(shape.items + 1, Number.MAX_SAFE_INTEGER);
  noteFilledSlots(sketch);
  return true;
}

/** Keeps an unfinished compaction from dropping its filter. */
export function noteFilledSlots({ shape }: CuckooFilter): void {
  if (shape.sweptFilter > 0) shape.leftBehind = 1;
}

/** Returns false if the filter lacks the item. */
export function* deleteItem(sketch: CuckooFilter, item: CuckooItem): Steps<boolean> {
  const { shape } = sketch;
  const at = findNewest(sketch, item, item.fingerprint);
  if (at === NOWHERE) return false;
  sketch.setByte(at, FREE);
  // A loaded header may have any counts.
  shape.items = Math.max(0, shape.items - 1);
  shape.deletions = Math.min(shape.deletions + 1, Number.MAX_SAFE_INTEGER);
  if (shape.sweptFilter > 0 || (shape.filters > 1 && shape.deletions > shape.items * 0.1))
    yield* compact(sketch, false);
  return true;
}

/** Moves the fingerprint in a slot to the oldest filter with room. Returns true if the slot is free then. */
function vacate(sketch: CuckooFilter, filter: number, slot: number): boolean {
  const at = filterStart(sketch.shape, filter) + slot;
  const fingerprint = sketch.byte(at);
  if (fingerprint === FREE) return true;
  const item = { fingerprint, hash: Math.floor(slot / sketch.shape.bucketSize) };
  for (let older = 0; older < filter; older++) {
    const free = findInFilter(sketch, older, item, FREE);
    if (free === NOWHERE) continue;
    sketch.setByte(free, fingerprint);
    sketch.setByte(at, FREE);
    return true;
  }
  return false;
}

/**
 * Empties filters into older ones, newest first, and drops the newest once it is empty. Unless it `isThorough`, it ends at a filter
 * that stays. A large filter would not fit one write, so the next call continues it.
 */
export function* compact(sketch: CuckooFilter, isThorough: boolean): Steps {
  const { shape } = sketch;
  const copiesMax = sketch.copyCount + COMPACTED_PARTS_MAX;
  shape.deletions = 0;
  for (let filter = shape.sweptFilter || shape.filters - 1; filter > 0; filter--) {
    shape.sweptFilter = filter;
    for (const end = bucketsOf(shape, filter) * shape.bucketSize; shape.sweptBytes < end;) {
      if (!vacate(sketch, filter, shape.sweptBytes++)) shape.leftBehind = 1;
      if (sketch.copyCount > copiesMax || sketch.work > COMPACTION_WORK_MAX) return;
      if (sketch.isStepOver) yield* sketch.pause();
    }
    const isDropped = shape.leftBehind === 0 && filter === shape.filters - 1;
    Object.assign(shape, NO_COMPACTION);
    if (isDropped) shape.filters--;
    else if (!isThorough) return;
  }
}
