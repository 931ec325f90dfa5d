/** Lets loops sleep until something has changed. A sleeper checks its condition again when it wakes. */
import type { Clock } from "../../base/clock.ts";

export class Wakeup {
  #next: PromiseWithResolvers<void> | undefined = undefined;

  wait(): Promise<void> {
    this.#next ??= Promise.withResolvers();
    return this.#next.promise;
  }

  async waitAtMost(clock: Clock, delayMs: number): Promise<void> {
    const timer = clock.after(delayMs, () => this.wake());
    await this.wait();
    timer.cancel();
  }

  wake(): void {
    this.#next?.resolve();
    this.#next = undefined;
  }
}
