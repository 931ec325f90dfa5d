/**
 * Lets the block cache grow into memory that the process does not use, and takes that memory back first when it gets scarce.
 *
 *   0 ────────────── GROWTH ─────────── SHRINK ───── budget
 *      a full cache         it keeps        it shrinks towards
 *      grows by steps       its size        its own share
 *
 * The shares of the memory plan are made for the worst case: millions of small keys, large values and merges, all at once.
 * Most data sets need far less, and a block in memory costs a tenth of a block that is read from the page cache.
 */
import type { Clock, Timer } from "../base/clock.ts";
import type { ProcessMemory } from "../base/process-memory.ts";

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
/** The smallest step: the cache allocates slabs of this size. */
const GROWTH_BYTES_MIN = 1024 * 1024;
/** The largest share of the budget that the cache may take. */
const CACHE_SHARE_MAX = 0.5;

export interface SizedCache {
  /** The most bytes that the cache may use. */
  readonly capacityBytes: number;
  /** The bytes that the cache uses. */
  readonly slabBytes: number;
  resize(capacityBytes: number): void;
}

export class CacheSize {
  readonly #cache: SizedCache;
  readonly #memory: ProcessMemory;
  readonly #budgetBytes: number;
  readonly #ownBytes: number;
  readonly #timer: Timer;

  /** The cache's present capacity becomes its own share, below which it never shrinks. */
  constructor(
    cache: SizedCache,
    memory: ProcessMemory,
    budgetBytes: number,
    clock: Pick<Clock, "every">,
  ) {
    this.#cache = cache;
    this.#memory = memory;
    this.#budgetBytes = budgetBytes;
    this.#ownBytes = cache.capacityBytes;
    this.#timer = clock.every(INTERVAL_MS, () => this.#look());
  }

  stop(): void {
    this.#timer.cancel();
  }

  #look(): void {
    const cache = this.#cache;
    const budget = this.#budgetBytes;
    const capacity = cache.capacityBytes;
    const isFull = cache.slabBytes >= capacity;
    if (!isFull && capacity <= this.#ownBytes) return;
    const resident = this.#memory.residentBytes();
    if (resident > budget * SHRINK_SHARE) {
      cache.resize(Math.max(this.#ownBytes, capacity - budget * SHRINK_STEP));
    } else if (isFull && resident < budget * GROWTH_SHARE) {
      const most = Math.max(this.#ownBytes, budget * CACHE_SHARE_MAX);
      cache.resize(Math.min(most, capacity + Math.max(GROWTH_BYTES_MIN, budget * GROWTH_STEP)));
    }
  }
}
