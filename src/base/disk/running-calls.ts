/**
 * Shows which calls of the disk still run, without a clock. A call is any value that stays the same until it returns, and is never
 * used again. An observer that sees the same value at two looks knows that the disk has taken the time between them.
 */

/** Asynchronous calls. Those that begin between two looks count as one. */
export class RunningCalls {
  #older = { count: 0 };
  #newer = { count: 0 };

  /** Returns `call`. */
  watch<T>(call: Promise<T>): Promise<T> {
    const group = this.#newer;
    const end = () => group.count--;
    group.count++;
    call.then(end, end);
    return call;
  }

  /** Returns the oldest call; undefined if none runs. */
  look(): unknown {
    if (this.#older.count > 0) return this.#older;
    if (this.#newer.count === 0) return undefined;
    this.#older = this.#newer;
    this.#newer = { count: 0 };
    return this.#older;
  }
}

/** The number of the call that blocks this thread, or 0. Another thread reads it through a BlockingCalls. */
export const BLOCKING_CALL = new Int32Array(new SharedArrayBuffer(4));
const NUMBER_MAX = 2 ** 30;
let lastNumber = 0;

export function beginBlockingCall(): void {
  lastNumber = (lastNumber % NUMBER_MAX) + 1;
  Atomics.store(BLOCKING_CALL, 0, lastNumber);
}

export function endBlockingCall(): void {
  Atomics.store(BLOCKING_CALL, 0, 0);
}

/** The calls that block another thread. */
export class BlockingCalls {
  readonly #shared: Int32Array;
  #call = { number: 0 };

  /** `shared` is that thread's BLOCKING_CALL. */
  constructor(shared: Int32Array) {
    this.#shared = shared;
  }

  /** Returns undefined if the thread does not wait for the disk. */
  look(): unknown {
    const number = Atomics.load(this.#shared, 0);
    if (number !== this.#call.number) this.#call = { number };
    return number === 0 ? undefined : this.#call;
  }
}
