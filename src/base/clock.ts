/**
 * Time, the only place that asks for it: production passes SystemClock, tests and the simulator their own.
 */

import { assert } from "./assert.ts";
import { Scheduler } from "./scheduler.ts";
import { canShareTicks, SharedTicks, type TickAction } from "./shared-ticks.ts";

export interface Timer {
  cancel(): void;
}

export interface Clock {
  /** Milliseconds since the epoch; may jump. */
  wallMs(): number;
  /** Milliseconds since an arbitrary start; never goes back. Not comparable between processes. */
  monotonicMs(): number;
  monotonicMicros(): number;
  after(delayMs: number, action: () => void): Timer;
  /** The first run may be up to 100 ms late. A clock may ask `mayRest` before each run of a short timer (shared-ticks.ts). */
  every(intervalMs: number, action: TickAction, mayRest?: () => boolean): Timer;
  /** Runs `action` once the events that are ready now have been handled. */
  immediate(action: () => void): void;
  /** Shares the event loop that runs these timers and immediates. */
  readonly scheduler: Scheduler;
  /** Present if dkv runs the turns of its clients' sockets itself (ring/ring-loop.ts). */
  readonly turns?: Turns;
}

export interface Turns {
  /** Runs `action` after the next turn, which sleeps some tens of microseconds unless `count` chunks arrive. */
  afterInput(count: number, action: () => void): void;
  /** Number of sends to clients since the start. */
  readonly sendCount: number;
  /** Sends the bytes that wait for the end of the turn. */
  flush(): void;
}

/** Returns the calendar date of a given moment. It asks no clock. */
export function dateAt(wallMs: number): Date {
  return new Date(wallMs);
}

export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => clock.after(delayMs, resolve));
}

/** The runtime runs longer timers at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

function startTimeout(delayMs: number, action: () => void): Timer {
  const timer = setTimeout(action, delayMs);
  return { cancel: () => clearTimeout(timer) };
}

export class SystemClock implements Clock {
  readonly scheduler: Scheduler = new Scheduler(this);
  readonly #ticks = new SharedTicks({ monotonicMs: () => performance.now(), after: startTimeout });

  wallMs(): number {
    return Date.now();
  }

  monotonicMs(): number {
    return performance.now();
  }

  monotonicMicros(): number {
    return performance.now() * 1000;
  }

  after(delayMs: number, action: () => void): Timer {
    assert(delayMs <= TIMER_MS_MAX, "timer beyond 24 days");
    return startTimeout(delayMs, action);
  }

  every(intervalMs: number, action: TickAction, mayRest?: () => boolean): Timer {
    assert(intervalMs <= TIMER_MS_MAX, "interval beyond 24 days");
    if (canShareTicks(intervalMs)) return this.#ticks.every(intervalMs, action, mayRest);
    const timer = setInterval(action, intervalMs);
    return { cancel: () => clearInterval(timer) };
  }

  immediate(action: () => void): void {
    setImmediate(action);
  }
}

/**
 * Microseconds since the epoch, each reading later than the one before unless the clock is set back. The wall clock has whole
 * milliseconds; the monotonic one gives the place within them.
 */
export class MicrosecondClock {
  readonly #clock: Clock;
  /** The wall clock less the monotonic one, in microseconds. */
  #offset = 0;
  #lastMs = 0;
  #last = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  read(): number {
    const wallMs = Math.floor(this.#clock.wallMs());
    const monotonic = Math.floor(this.#clock.monotonicMicros());
    const micros = Math.max(wallMs * 1000, Math.min(monotonic + this.#offset, wallMs * 1000 + 999));
    this.#offset = micros - monotonic;
    this.#last = wallMs < this.#lastMs ? micros : Math.max(micros, this.#last + 1);
    this.#lastMs = wallMs;
    return this.#last;
  }
}

/** Returns a clock whose wall time stays at `wallMs`, so that no key of a store expires. Its timers run. */
export function stoppedAt(clock: Clock, wallMs: number): Clock {
  return {
    wallMs: () => wallMs,
    monotonicMs: () => clock.monotonicMs(),
    monotonicMicros: () => clock.monotonicMicros(),
    after: (delayMs, action) => clock.after(delayMs, action),
    every: (intervalMs, action) => clock.every(intervalMs, action),
    immediate: (action) => clock.immediate(action),
    scheduler: clock.scheduler,
  };
}
