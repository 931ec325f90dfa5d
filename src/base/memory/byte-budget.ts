/** Bounds the bytes that a tool has in flight. Requests are served in order; one that is larger than the whole gets it alone. */
import { assert } from "../assert.ts";

export class ByteBudget {
  readonly capacity: number;
  readonly #waiters: { readonly bytes: number; resolve(): void }[] = [];
  #used = 0;

  constructor(capacity: number) {
    this.capacity = capacity;
  }

  /** Returns undefined if the bytes are free, else a promise that resolves when they are taken. */
  acquire(bytes: number): Promise<void> | undefined {
    assert(Number.isFinite(bytes), "the bytes for a budget are not finite");
    if (this.#waiters.length > 0 || !this.#fits(bytes))
      return new Promise((resolve) => this.#waiters.push({ bytes, resolve }));
    this.#used += bytes;
    return undefined;
  }

  release(bytes: number): void {
    this.#used -= bytes;
    while (this.#waiters.length > 0 && this.#fits(this.#waiters[0]!.bytes)) {
      const waiter = this.#waiters.shift()!;
      this.#used += waiter.bytes;
      waiter.resolve();
    }
  }

  #fits(bytes: number): boolean {
    return this.#used === 0 || this.#used + bytes <= this.capacity;
  }
}
