/**
 * Lets the block cache and the images of records grow into memory that the process does not use, and takes that memory back first
 * when it gets scarce.
 *
 *   0 ────────────── GROWTH ─────────── SHRINK ───── budget
 *      a full cache         it keeps        it shrinks towards
 *      grows by steps       its size        its own share
 *
 * The shares of the memory plan are made for the worst case: millions of small keys, large values and merges, all at once.
 * Most data sets need far less, and a block in memory costs a tenth of a block that is read from the page cache.
 *
 * An image is found in half the time of a record in a cached block. And a block holds the keys of one range of hashes, of
 * which few are in use. So images get what the block cache has grown by and most of its own share, if they need it.
 */

import type { Timer } from "../../base/clock.ts";
import type { DerivedMemory } from "../../base/memory/derived-memory.ts";
import type { ProcessMemory } from "../../base/memory/process-memory.ts";
import type { RestingTimers } from "../../base/process/resting-timers.ts";

const INTERVAL_MS = 20;
/** The cache grows while the process uses less than GROWTH_SHARE of the budget, and shrinks above SHRINK_SHARE. */
const GROWTH_SHARE = 0.6;
const SHRINK_SHARE = 0.7;
/**
 * Shares of the budget by which the cache grows and shrinks at each check: slowly up, since other parts may need the
 * memory, and quickly down.
 */
const GROWTH_STEP = 0.01;
const SHRINK_STEP = 0.06;
/** Freeing takes time by the page, so the steps of a large budget are smaller shares. */
const SHRINK_BYTES_MAX = 64 * 1024 * 1024;
/** The smallest step: the cache allocates slabs of this size. */
const GROWTH_BYTES_MIN = 1024 * 1024;
/** The largest share of the budget that each cache may take. */
const CACHE_SHARE_MAX = 0.5;

/** The block cache keeps this much of its own share, for scans and for commands that wait for blocks. */
const BLOCKS_KEPT_SHARE = 0.25;

/** Each cache keeps so much, whatever work needs. */
const KEPT_BYTES = 3 * GROWTH_BYTES_MIN;

/** Rounds down. The block cache loses a whole slab for each part of one that it gives up. */
const wholeSlabs = (bytes: number): number => bytes - (bytes % GROWTH_BYTES_MIN);

export interface SizedCache {
  /** The most bytes that the cache may use. */
  readonly capacityBytes: number;
  /** The bytes that the cache uses. */
  readonly slabBytes: number;
  resize(capacityBytes: number): void;
}

/** A cache, and its own share. */
class GrownCache {
  readonly #cache: SizedCache;
  readonly ownBytes: number;
  readonly #mostBytes: number;

  constructor(cache: SizedCache, budgetBytes: number) {
    this.#cache = cache;
    this.ownBytes = cache.capacityBytes;
    this.#mostBytes = Math.max(this.ownBytes, budgetBytes * CACHE_SHARE_MAX);
  }

  get grownBytes(): number {
    return this.#cache.capacityBytes - this.ownBytes;
  }

  get spareBytes(): number {
    return Math.max(0, this.#cache.slabBytes - KEPT_BYTES);
  }

  /** Returns the bytes of memory that it has given up. */
  free(bytes: number): number {
    const { slabBytes, capacityBytes } = this.#cache;
    if (bytes > 0)
      this.#cache.resize(Math.min(capacityBytes, Math.max(KEPT_BYTES, slabBytes - bytes)));
    return slabBytes - this.#cache.slabBytes;
  }

  /** Whether it has at most `freeBytes` left, and may grow. */
  wantsMore(freeBytes: number): boolean {
    const { capacityBytes, slabBytes } = this.#cache;
    return slabBytes + freeBytes >= capacityBytes && capacityBytes < this.#mostBytes;
  }

  /** Returns the bytes by which it has grown. */
  grow(bytes: number): number {
    const { capacityBytes, slabBytes } = this.#cache;
    this.#cache.resize(Math.min(this.#mostBytes, Math.max(capacityBytes, slabBytes) + bytes));
    return this.#cache.capacityBytes - capacityBytes;
  }

  /** Returns the bytes by which it has shrunk. */
  shrink(bytes: number): number {
    const { capacityBytes } = this.#cache;
    if (bytes > 0) this.#cache.resize(capacityBytes - bytes);
    return capacityBytes - this.#cache.capacityBytes;
  }
}

export class CacheSize {
  readonly #blocks: GrownCache;
  readonly #images: GrownCache;
  readonly #derived: DerivedMemory;
  readonly #memory: ProcessMemory;
  readonly #budgetBytes: number;
  readonly #timer: Timer;

  /** The present capacity of each cache becomes its own share. Together they shrink below these only by shrink(). */
  constructor(
    caches: {
      readonly blocks: SizedCache;
      readonly images: SizedCache;
      readonly derived: DerivedMemory;
    },
    memory: ProcessMemory,
    budgetBytes: number,
    clock: Pick<RestingTimers, "every">,
  ) {
    this.#blocks = new GrownCache(caches.blocks, budgetBytes);
    this.#images = new GrownCache(caches.images, budgetBytes);
    this.#derived = caches.derived;
    this.#memory = memory;
    this.#budgetBytes = budgetBytes;
    this.#timer = clock.every(INTERVAL_MS, () => this.#look());
  }

  stop(): void {
    this.#timer.cancel();
  }

  /** Whether shrink() can free nothing. */
  get isEmpty(): boolean {
    return (
      this.#blocks.spareBytes + this.#images.spareBytes + this.#derived.usedBytes <
      2 * GROWTH_BYTES_MIN
    );
  }

  /** Frees about `bytes` for work, from the fuller cache first, and last from the derived ones. Returns how many it has freed. */
  shrink(bytes: number): number {
    const caches = [this.#blocks, this.#images].sort((a, b) => b.spareBytes - a.spareBytes);
    const freedBytes = caches.reduce((freed, cache) => freed + cache.free(bytes - freed), 0);
    return freedBytes + this.#derived.shrink(bytes - freedBytes);
  }

  /** Gives them a step of their own shares back. */
  restore(): void {
    const step = Math.max(GROWTH_BYTES_MIN, this.#budgetBytes * GROWTH_STEP);
    this.#derived.restore(step);
    if (this.#blocks.grownBytes + this.#images.grownBytes >= 0) return;
    for (const cache of [this.#blocks, this.#images])
      if (cache.grownBytes < 0) cache.grow(Math.min(step, -cache.grownBytes));
  }

  #look(): void {
    const blocks = this.#blocks;
    const images = this.#images;
    const budget = this.#budgetBytes;
    const step = Math.max(GROWTH_BYTES_MIN, budget * GROWTH_STEP);
    // Images grow before they are full: from then on only a second read makes one.
    const [blocksWant, imagesWant] = [blocks.wantsMore(0), images.wantsMore(step)];
    const grownBytes = blocks.grownBytes + images.grownBytes;
    if (!blocksWant && !imagesWant && grownBytes <= 0) return;
    const resident = this.#memory.residentBytes() + (this.#memory.lentBytes ?? 0);
    if (resident < budget * GROWTH_SHARE) {
      if (blocksWant) blocks.grow(step);
      if (imagesWant) images.grow(step);
      return;
    }
    const spareBytes = wholeSlabs(blocks.grownBytes + blocks.ownBytes * (1 - BLOCKS_KEPT_SHARE));
    if (resident > budget * SHRINK_SHARE && grownBytes > 0) {
      const bytes = Math.min(grownBytes, budget * SHRINK_STEP, SHRINK_BYTES_MAX);
      images.shrink(bytes - blocks.shrink(Math.min(bytes, blocks.grownBytes)));
    } else if (imagesWant && spareBytes >= GROWTH_BYTES_MIN) {
      const takenBytes = images.grow(Math.min(wholeSlabs(step), spareBytes, SHRINK_BYTES_MAX));
      blocks.shrink(Math.min(spareBytes, wholeSlabs(takenBytes + GROWTH_BYTES_MIN / 2)));
    }
  }
}
