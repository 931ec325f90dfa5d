/**
 * Frequent timers that stop while the process is at rest. One slow timer then runs their actions, and looks for signs of work.
 *
 *   working ── 0.2 s without wake(), and a second without a sign ──► resting ── wake(), or a sign ──► working
 *
 * The time after wake() is short, so that a client which polls does not keep the timers running (`npm run bench -- console`).
 */
import type { Clock, Timer } from "../clock.ts";
import { REAL_REST_MS, REST_MS } from "../shared-ticks.ts";

const LOOKS_AFTER_WAKE = 2;
const LOOKS_AFTER_SIGN = 10;

interface Entry {
  readonly intervalMs: number;
  readonly action: (lateMs: number) => void;
  dueMs: number;
  timer: Timer | undefined;
}

export class RestingTimers {
  readonly #clock: Clock;
  readonly #entries = new Set<Entry>();
  readonly #slowTimer: Timer;
  /** Looks until the rest begins; 0 at rest. */
  #looksLeft = LOOKS_AFTER_SIGN;

  /** `hasWorked` tells whether there is a sign of work since its last call. */
  constructor(clock: Clock, hasWorked: () => boolean) {
    this.#clock = clock;
    this.#slowTimer = clock.every(REST_MS, () =>
      hasWorked() ? this.#workFor(LOOKS_AFTER_SIGN) : this.#onQuiet(),
    );
  }

  /** `action` gets the time by which the event loop has delayed it. */
  every(intervalMs: number, action: (lateMs: number) => void): Timer {
    this.wake();
    const entry: Entry = { intervalMs, action, dueMs: Number.POSITIVE_INFINITY, timer: undefined };
    this.#start(entry);
    this.#entries.add(entry);
    return {
      cancel: () => {
        entry.timer?.cancel();
        this.#entries.delete(entry);
      },
    };
  }

  /** Called when work arrives. Cheap enough for every chunk of a socket. */
  wake(): void {
    if (this.#looksLeft < LOOKS_AFTER_WAKE) this.#workFor(LOOKS_AFTER_WAKE);
  }

  /** Stops the slow timer. The others are cancelled by their owners. */
  stop(): void {
    this.#slowTimer.cancel();
  }

  #workFor(looks: number): void {
    this.#looksLeft = looks;
    for (const entry of this.#entries) if (entry.timer === undefined) this.#start(entry);
  }

  #start(entry: Entry): void {
    // After a stall at rest, input may be handled before the slow timer. That delay is kept.
    entry.dueMs = Math.min(entry.dueMs, this.#clock.monotonicMs()) + entry.intervalMs;
    entry.timer = this.#clock.every(entry.intervalMs, () => this.#run(entry, entry.intervalMs));
  }

  #run(entry: Entry, nextInMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    const lateMs = Math.max(0, nowMs - entry.dueMs);
    entry.dueMs = nowMs + nextInMs;
    entry.action(lateMs);
  }

  #onQuiet(): void {
    this.#looksLeft = Math.max(0, this.#looksLeft - 1);
    if (this.#looksLeft > 0) return;
    for (const entry of this.#entries) {
      entry.timer?.cancel();
      entry.timer = undefined;
      this.#run(entry, REAL_REST_MS);
    }
  }
}
