/**
 * Brings a store to rest before another one takes its place: no work begins, and running work ends.
 *
 *     suspend() ──► units outside of commands end as SUSPENDED ──► reads of blocks end ──► at rest
 */
import { SUSPENDED } from "./interrupt.ts";

export class Rest {
  isSuspended = false;
  /** Number of running units outside of commands and reads of blocks, and what to call when all have ended. */
  #busy = 0;
  readonly #onQuiet: (() => void)[] = [];

  /** Resolves when nothing runs any more. */
  suspend(): Promise<void> {
    this.isSuspended = true;
    if (this.#busy === 0) return Promise.resolve();
    return new Promise((resolve) => this.#onQuiet.push(resolve));
  }

  /** Throws SUSPENDED if no unit may begin. */
  check(): void {
    if (this.isSuspended) throw SUSPENDED;
  }

  /** Counts `work` as running until it ends. */
  async during(work: Promise<void>): Promise<void> {
    this.#busy++;
    try {
      await work;
    } finally {
      this.#busy--;
      if (this.#busy === 0) for (const resolve of this.#onQuiet.splice(0)) resolve();
    }
  }
}
