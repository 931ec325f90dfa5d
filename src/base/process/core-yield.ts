/**
 * Lets a background thread offer its core between two steps. A thread that shares the core, such as the event loop, would
 * otherwise wait for the kernel's next tick.
 *
 * If the core comes back late, the other thread takes all it can get. Offers then pause, and the kernel shares the core as
 * usual. So a busy machine, or a loop that is saturated by writers, starves no flush.
 */
import { FFIType } from "bun:ffi";
import { loadFunctions } from "../c-library.ts";
import type { Clock } from "../clock.ts";

/** The least work between two offers. */
const WORK_MS_MIN = 0.2;
const LATE_MS = 1;
/** The pause after a late return, as a multiple of the time that was lost. */
const PAUSE_FACTOR = 10;

function systemYield(): () => void {
  if (process.platform !== "linux") return () => undefined;
  return loadFunctions({ sched_yield: { args: [], returns: FFIType.i32 } }).sched_yield;
}

export class CoreYield {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #yield: (() => void) | undefined;
  #nextMs = 0;

  constructor(clock: Pick<Clock, "monotonicMs">, yieldCore?: () => void) {
    this.#clock = clock;
    this.#yield = yieldCore;
  }

  /** Returns at once if no other thread waits for this core. */
  offer(): void {
    this.#yield ??= systemYield();
    const startMs = this.#clock.monotonicMs();
    if (startMs < this.#nextMs) return;
    this.#yield();
    const endMs = this.#clock.monotonicMs();
    const lostMs = endMs - startMs;
    this.#nextMs =
      endMs + (lostMs < LATE_MS ? Math.max(WORK_MS_MIN, lostMs) : PAUSE_FACTOR * lostMs);
  }
}
