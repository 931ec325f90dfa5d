/**
 * Keeps the process inside its memory budget. Live data is limited by the account (memory-account.ts), but the collector does not
 * know the budget and lets as much garbage gather as there is live data. When little of the budget is left, the guard
 * collects the garbage of its thread as the process grows. Each thread has its own guard.
 *
 *   0 ──────────── WATCHED ──────────────── CRITICAL ───── budget
 *     left alone      a young collection       a full one as well, when it is due
 *                     per GROWTH
 *
 * A process that should stay far below its budget has an aim. The aim takes the budget's place, and rises with the live data.
 */
import type { Clock, Timer } from "../clock.ts";
import type { ProcessMemory } from "./process-memory.ts";

/** Sockets can bring a megabyte in half a millisecond, so the guard looks often when little memory is left. */
const INTERVAL_MS = 10;
/** Share of the budget from which growth is followed by a collection. */
const WATCHED_SHARE = 0.5;
/** Growth since the last collection that calls for one, as a share of the budget. */
const GROWTH_SHARE = 0.03;
/** Share of the budget from which a full collection runs, and from which that returns free memory to the system at once. */
const CRITICAL_SHARE = 0.75;
const PURGED_SHARE = 0.92;
/** A full collection is due when this share of the room that the last one has left is used. */
const GARBAGE_SHARE = 0.4;
/** With this much room, a full collection can wait for so many looks: the allocator returns young garbage only after 100 ms. */
export const AMPLE_BYTES = 256 << 20;
const PATIENT_LOOKS = 20;
/** With less room, the heap is trimmed after a collection. Its holes add up to some tens of MiB, whatever the budget. */
const SHORT_ROOM_BYTES = 56 << 20;
/** The aim is at least so many times the live bytes. */
const AIM_PER_LIVE = 1.3;

export class MemoryGuard {
  readonly #memory: ProcessMemory;
  budgetBytes: number;
  aimBytes = Number.POSITIVE_INFINITY;
  #timer: Timer | undefined = undefined;
  /** Resident bytes after the last collection, or fewer since. */
  #lowBytes = 0;
  /** The same for the last full collection. */
  #liveBytes = 0;
  #keptBytes = 0;
  /** Whether a collection has run since the heap was trimmed. */
  #hasHoles = false;
  /** The looks in a row at which a full collection was due. */
  #dueLooks = 0;
  /** Called before a full collection. */
  onFullDue: (() => void) | undefined = undefined;
  /** Whether the last look has found little room. */
  isShort = false;
  youngCollections = 0;
  fullCollections = 0;

  constructor(memory: ProcessMemory, budgetBytes: number) {
    this.#memory = memory;
    this.budgetBytes = budgetBytes;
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

  /** Collects garbage if it is due. Called about every ten milliseconds while there is work. `keptBytes` are known to be no garbage. */
  look(keptBytes = 0): void {
    const aimBytes = Math.max(this.aimBytes, this.#liveBytes * AIM_PER_LIVE);
    const budgetBytes = Math.min(this.budgetBytes, aimBytes);
    if (this.#hasHoles && this.isShort) {
      const isThorough = this.#lowBytes > budgetBytes * PURGED_SHARE;
      this.#hasHoles = this.#memory.trimHeap?.(isThorough) === false;
    }
    const resident = this.#usedBytes();
    this.isShort = budgetBytes - resident < SHORT_ROOM_BYTES;
    this.#lowBytes = Math.min(this.#lowBytes, resident);
    this.#liveBytes = Math.min(this.#liveBytes + keptBytes - this.#keptBytes, resident);
    this.#keptBytes = keptBytes;
    if (resident < budgetBytes * WATCHED_SHARE) return;
    const growth = budgetBytes * GROWTH_SHARE;
    // A process that is over its budget even without garbage has no room to defend.
    const roomBytes = Math.abs(budgetBytes - this.#liveBytes);
    const garbageBytesMax = Math.max(growth, roomBytes * GARBAGE_SHARE);
    const isDue = resident > this.#liveBytes + garbageBytesMax;
    // Near the budget, too, young collections come before a full one is due.
    const youngBytesMax = Math.min(growth, garbageBytesMax / 3);
    this.#dueLooks = resident > budgetBytes * CRITICAL_SHARE && isDue ? this.#dueLooks + 1 : 0;
    if (this.#dueLooks > (budgetBytes - resident > AMPLE_BYTES ? PATIENT_LOOKS : 0)) {
      this.#dueLooks = 0;
      this.onFullDue?.();
      this.#memory.collect(resident > budgetBytes * PURGED_SHARE);
      this.fullCollections++;
      this.#hasHoles = true;
      this.#liveBytes = this.#lowBytes = this.#usedBytes();
    } else if (this.#dueLooks === 1 || resident >= this.#lowBytes + youngBytesMax) {
      this.#memory.collectYoung();
      this.youngCollections++;
      this.#hasHoles = true;
      this.#lowBytes = this.#usedBytes();
    }
  }
}
