/**
 * Frequent timers that stop while the process is at rest. One slow timer then runs their actions, and looks for signs of work.
 *
 *   working ── a second without wake() and without a sign ──► resting ── wake(), or a sign ──► working
 */
import type { Clock, Timer } from "./clock.ts";

const LOOK_MS = 100;
const QUIET_LOOKS_MAX = 10;

interface Entry {
  readonly intervalMs: number;
  readonly action: () => void;
  timer: Timer | undefined;
}

export class RestingTimers {
  readonly #clock: Clock;
  readonly #entries = new Set<Entry>();
  readonly #slowTimer: Timer;
  #quietLooks = 0;

  /** `hasWorked` tells whether there is a sign of work since its last call. */
  constructor(clock: Clock, hasWorked: () => boolean) {
    this.#clock = clock;
    this.#slowTimer = clock.every(LOOK_MS, () => (hasWorked() ? this.wake() : this.#onQuiet()));
  }

  every(intervalMs: number, action: () => void): Timer {
    this.wake();
    const entry: Entry = { intervalMs, action, timer: this.#clock.every(intervalMs, action) };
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
    if (this.#quietLooks === 0) return;
    this.#quietLooks = 0;
    for (const entry of this.#entries)
      entry.timer ??= this.#clock.every(entry.intervalMs, entry.action);
  }

  /** Stops the slow timer. The others are cancelled by their owners. */
  stop(): void {
    this.#slowTimer.cancel();
  }

  #onQuiet(): void {
    if (++this.#quietLooks < QUIET_LOOKS_MAX) return;
    for (const entry of this.#entries) {
      entry.timer?.cancel();
      entry.timer = undefined;
      entry.action();
    }
  }
}
