/**
 * A share of the memory budget for several holders. A request that does not fit waits; requests are served in order. A
 * request larger than the whole share gets the share alone.
 */

import { assert } from "../assert.ts";
import { SlabPool } from "./slab-pool.ts";

const FORCED_FACTOR = 2;
/** Bytes taken at a time for a value that grows beyond the whole share. */
const STEP_BYTES = 1 << 20;
/** One such number would stay in the sum for ever. */
const NOT_FINITE = "the bytes for a budget are not finite";

interface Waiter {
  readonly bytes: number;
  /** Bytes that the holder has already. */
  readonly held: number;
  resolve(): void;
}

export class ByteBudget {
  readonly capacity: number;
  /** Memory that holders may use for their bytes. */
  readonly slabs: SlabPool;
  readonly #waiters: Waiter[] = [];
  #used = 0;

  constructor(capacity: number) {
    this.capacity = capacity;
    this.slabs = new SlabPool(capacity);
  }

  get used(): number {
    return this.#used;
  }

  /** The most that can be in use, with tryForce(). */
  get forcedMax(): number {
    return this.capacity * FORCED_FACTOR;
  }

  /**
   * Returns how many bytes to take for a value that is still growing. `bytes` are there now, the fraction `share` in (0, 1]
   * of the whole. Returns the expected length, but beyond the capacity at most `stepBytes` more than there is.
   */
  forecast(bytes: number, share: number, stepBytes = STEP_BYTES): number {
    return Math.min(Math.ceil(bytes / share), Math.max(this.capacity, bytes + stepBytes));
  }

  /** Bytes of all requests that wait. */
  get waiting(): number {
    return this.#waiters.reduce((sum, waiter) => sum + waiter.bytes, 0);
  }

  /** Whether acquire() would take the bytes without a wait. */
  isFree(bytes: number, held = 0): boolean {
    return this.#waiters.length === 0 && this.#fits(bytes, held);
  }

  /**
   * Takes `bytes`. Returns undefined if they are free, else a promise that resolves when they are taken. Every acquire()
   * needs its release(). A holder that has `held` bytes already gets any number more if nothing else is in use.
   */
  acquire(bytes: number, held = 0): Promise<void> | undefined {
    assert(Number.isFinite(bytes), NOT_FINITE);
    if (this.isFree(bytes, held)) {
      this.#used += bytes;
      return undefined;
    }
    return new Promise((resolve) => this.#waiters.push({ bytes, held, resolve }));
  }

  /**
   * Takes `bytes` even if they are not free. For a holder that must not wait, because others may wait for its bytes.
   *
   * Returns false if more than twice the capacity would be in use. All holders can double their bytes within that limit, so
   * a command that reads one value and writes or returns another always succeeds.
   */
  tryForce(bytes: number): boolean {
    assert(Number.isFinite(bytes), NOT_FINITE);
    if (this.#used + bytes > this.forcedMax) return false;
    this.#used += bytes;
    return true;
  }

  release(bytes: number): void {
    assert(Number.isFinite(bytes), NOT_FINITE);
    this.#used -= bytes;
    while (
      this.#waiters.length > 0 &&
      this.#fits(this.#waiters[0]!.bytes, this.#waiters[0]!.held)
    ) {
      const waiter = this.#waiters.shift()!;
      this.#used += waiter.bytes;
      waiter.resolve();
    }
  }

  #fits(bytes: number, held: number): boolean {
    return this.#used <= held || this.#used + bytes <= this.capacity;
  }
}
