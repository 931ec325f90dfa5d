/**
 * Keeps the process inside its memory budget. Live data is limited by shares (memory-plan.ts), but the collector does not
 * know the budget and lets as much garbage gather as there is live data. When little of the budget is left, the guard
 * collects the garbage of its thread as the process grows. Each thread has its own guard.
 *
 *   0 ──────────── WATCHED ──────────────── CRITICAL ───── budget
 *     left alone      a young collection       a full one as well, when it is due
 *                     per GROWTH
 */
import type { Clock, Timer } from "../clock.ts";
import type { ProcessMemory } from "./process-memory.ts";

/** Sockets can bring a megabyte in half a millisecond, so the guard looks often when little memory is left. */
const INTERVAL_MS = 10;
/** Share of the budget from which growth is followed by a collection. */
const WATCHED_SHARE = 0.5;
/** Growth since the last collection that calls for one, as a share of the budget. */
const GROWTH_SHARE = 0.03;
/** Share of the budget from which a full collection runs, which also returns free heap memory to the system. */
const CRITICAL_SHARE = 0.75;
/** Looks between two full collections, each of which takes 10 to 30 ms, and looks after one that freed little. */
const LOOKS_BETWEEN = 25;
const LOOKS_AFTER_USELESS = 200;

export class MemoryGuard {
  readonly #memory: ProcessMemory;
  readonly #budgetBytes: number;
  #timer: Timer | undefined = undefined;
  /** Resident bytes after the last collection, or fewer since. */
  #lowBytes = 0;
  #looksLeft = 0;
  youngCollections = 0;
  fullCollections = 0;

  constructor(memory: ProcessMemory, budgetBytes: number) {
    this.#memory = memory;
    this.#budgetBytes = budgetBytes;
  }

  /** Looks until stop(). */
  watch(clock: Pick<Clock, "every">): void {
    this.#timer = clock.every(INTERVAL_MS, () => this.look());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #usedBytes(): number {
    return this.#memory.residentBytes() + (this.#memory.lentBytes ?? 0);
  }

  /** Collects garbage if it is due. Called about every ten milliseconds while there is work. */
  look(): void {
    if (this.#looksLeft > 0) this.#looksLeft--;
    const resident = this.#usedBytes();
    this.#lowBytes = Math.min(this.#lowBytes, resident);
    if (resident < this.#budgetBytes * WATCHED_SHARE) return;
    const growth = this.#budgetBytes * GROWTH_SHARE;
    if (resident > this.#budgetBytes * CRITICAL_SHARE && this.#looksLeft === 0) {
      this.#memory.collect();
      this.fullCollections++;
      this.#lowBytes = this.#usedBytes();
      const isUseful = this.#lowBytes + growth < resident;
      this.#looksLeft = isUseful ? LOOKS_BETWEEN : LOOKS_AFTER_USELESS;
    } else if (resident >= this.#lowBytes + growth) {
      this.#memory.collectYoung();
      this.youngCollections++;
      this.#lowBytes = this.#usedBytes();
    }
  }
}
