/**
 * Lets work that takes several turns of the event loop continue in a later one. Each piece of work limits its own part of a turn,
 * and this limits their sum: with hundreds of jobs a writer would otherwise send no heartbeats.
 *
 * Each waiter has a callback of its own. So its work has run, in microtasks, before the next callback reads the clock.
 */
import type { Clock } from "../../base/clock.ts";

/** No more waiters continue in a turn once they have taken so long. */
const TURN_MS = 25;

export class SharedTurns {
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #waiters: (() => void)[] = [];
  /** When the first waiter of this turn continued; undefined before that. */
  #sinceMs: number | undefined = undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves in a later turn, after the earlier calls. */
  next(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters.push(resolve);
      this.#clock.immediate(this.#wakeOne);
    });
  }

  readonly #wakeOne = (): void => {
    const nowMs = this.#clock.monotonicMs();
    if (this.#sinceMs === undefined && this.#waiters.length > 1) {
      this.#sinceMs = nowMs;
      this.#clock.immediate(this.#endTurn);
    }
    if (nowMs - (this.#sinceMs ?? nowMs) < TURN_MS) this.#waiters.shift()!();
    else this.#clock.immediate(this.#wakeOne);
  };

  readonly #endTurn = (): void => {
    this.#sinceMs = undefined;
  };
}
