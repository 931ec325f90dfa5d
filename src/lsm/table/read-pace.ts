/**
 * Decides whether a block that is not cached is read synchronously. One object for all tables of a disk.
 *
 * From the page cache a read takes about 2 µs, less than a thread hop; whether the block is there cannot be known. So
 * reads are synchronous until slow ones have stopped the event loop for more than SLOW_SHARE of the time: then they are
 * asynchronous for as long as it takes to get below that. A few slow reads are free: a thread that was not scheduled
 * looks like a slow disk.
 */
export interface ReadPaceOptions {
  /** A monotonic clock, microseconds. */
  readonly nowMicros: () => number;
  /** A synchronous read that takes longer is slow. */
  readonly slowReadMicros: number;
  /** For tests: reads are never synchronous by themselves. */
  readonly forceAsync?: boolean;
}

/** Share of the time that slow synchronous reads may take. */
const SLOW_SHARE = 0.1;
/** Slow reads that are free. */
const FREE_MICROS = 20_000;
/** A longer read counts as this long: after a machine has slept reads would be asynchronous for hours. */
const COUNTED_MICROS_MAX = 1_000_000;

export class ReadPace {
  readonly #nowMicros: () => number;
  readonly #slowReadMicros: number;
  readonly #forceAsync: boolean;
  /** When the slow reads so far have become SLOW_SHARE of the time. */
  #settledMicros = Number.NEGATIVE_INFINITY;
  /** For how long the open unit may still read synchronously, whatever the disk is like (store/cold-reads.ts). */
  allowanceMicros = 0;
  /** Returns true while the open unit cannot wait for a block at all; undefined unless it is held. */
  isUrgent: (() => boolean) | undefined = undefined;

  constructor(options: ReadPaceOptions) {
    this.#nowMicros = options.nowMicros;
    this.#slowReadMicros = options.slowReadMicros;
    this.#forceAsync = options.forceAsync ?? false;
  }

  /** Whether the next block must be loaded asynchronously. */
  get isAsync(): boolean {
    if (this.allowanceMicros > 0 || this.isUrgent?.() === true) return false;
    return this.#forceAsync || this.#nowMicros() + FREE_MICROS / SLOW_SHARE < this.#settledMicros;
  }

  /** Before a synchronous read: what note() takes. */
  start(): number {
    return this.#nowMicros();
  }

  /** A synchronous read has ended. */
  note(startMicros: number): void {
    const now = this.#nowMicros();
    const micros = now - startMicros;
    if (this.allowanceMicros > 0) this.allowanceMicros -= micros;
    if (micros <= this.#slowReadMicros) return;
    const counted = Math.min(micros, COUNTED_MICROS_MAX) / SLOW_SHARE;
    this.#settledMicros = Math.max(now, this.#settledMicros) + counted;
  }
}

/** For threads that have nothing else to do than to wait: every read is synchronous. */
export const PATIENT_PACE = new ReadPace({
  nowMicros: () => 0,
  slowReadMicros: Number.POSITIVE_INFINITY,
});
