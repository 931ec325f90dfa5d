/** Work on a store in memory that waits before a request until the simulation lets it continue. */
import type { MemoryObjects } from "../../support/memory-objects.ts";

export class SteppedWork {
  isDone = false;
  readonly #work: () => Promise<unknown>;
  #running: Promise<unknown> | undefined = undefined;
  #left: number | "deletion" = 0;
  #onPause: () => void = () => undefined;
  #pause = Promise.withResolvers<void>();

  constructor(objects: MemoryObjects, work: () => Promise<unknown>) {
    const { before } = objects;
    this.#work = work;
    objects.before = async (call, name) => {
      if (this.#left === "deletion" && call === "delete") this.#left = 0;
      if (this.#left === 0) {
        this.#onPause();
        await this.#pause.promise;
      } else if (this.#left !== "deletion") this.#left--;
      await before?.(call, name);
    };
  }

  /** Resolves after so many requests, before the next deletion, or at the end. Rejects if the work fails. */
  async advance(requests: number | "deletion"): Promise<void> {
    const paused = Promise.withResolvers<void>();
    this.#left = requests;
    this.#onPause = paused.resolve;
    this.#pause.resolve();
    this.#pause = Promise.withResolvers<void>();
    this.#running ??= this.#work().finally(() => {
      this.isDone = true;
    });
    await Promise.race([paused.promise, this.#running]);
  }
}
