/** Objects that are used again instead of collected. For hot paths, where the collector would cost more than the work. */

/** Enough for the commands that 256 clients have in flight with a pipeline of 16. */
const KEPT_MAX = 4096;

export class ObjectPool<T> {
  readonly #free: T[] = [];

  /** Returns undefined if the caller has to make a new object. */
  take(): T | undefined {
    return this.#free.pop();
  }

  /** REQUIRES: nothing uses the object any more, and it refers to nothing large. */
  give(object: T): void {
    if (this.#free.length < KEPT_MAX) this.#free.push(object);
  }
}
