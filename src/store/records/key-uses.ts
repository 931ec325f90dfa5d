/**
 * Records when, or how often, keys are used: in a sketch of one byte a cell (lsm/keys/key-rank.ts). Nothing of it is on disk.
 *
 * Hot: touch writes one cache line.
 */
import { cellOf, otherCellOf, scatter, type UseSketch, useOf } from "../../lsm/keys/key-rank.ts";

const BYTE_VALUES = 256;
/** Seconds in which all cells are renamed once. Each takes a new stamp. */
const PASS_SECONDS = 64;
/** Stamps that stay in use at the start of a pass. As many as it takes are free, and as many are being renamed. */
const STAMPS_KEPT = BYTE_VALUES - 2 * PASS_SECONDS;
/** The frequency of a new key, as in Redis. */
const FREQUENCY_INITIAL = 5;
const NO_HASH = -1;

export abstract class KeyUses {
  readonly sketch: UseSketch;
  /** False for the policies that go by the last modification. */
  countsReads = true;
  #isCounting = false;
  #lastHash = NO_HASH;

  /** `bytes` is a power of two, at least 64. */
  constructor(bytes: number) {
    this.sketch = {
      cells: new Uint8Array(new SharedArrayBuffer(bytes)),
      values: new Float64Array(BYTE_VALUES),
    };
  }

  /** Called before each command. Says whether its lookups count as uses; writes always do. */
  begin(isCounting: boolean): void {
    this.#isCounting = isCounting && this.countsReads;
    this.#lastHash = NO_HASH;
  }

  noteRead(hash: number): void {
    if (this.#isCounting) this.touch(hash);
  }

  /** A command that reads and writes a key uses it once. */
  touch(hash: number): void {
    if (hash === this.#lastHash) return;
    this.#lastHash = hash;
    const cell = cellOf(this.sketch.cells, hash);
    this.mark(cell, otherCellOf(cell, hash));
  }

  /** The second of the key's last use, or its frequency. */
  of(hash: number): number {
    return useOf(this.sketch, hash);
  }

  /** Called about once a second. */
  abstract tick(second: number): void;

  protected abstract mark(cell: number, other: number): void;

  /** Replaces each byte b by renamed[b], in one of `parts` parts of the cells. */
  protected rename(part: number, parts: number, renamed: Uint8Array): void {
    const { cells } = this.sketch;
    const end = Math.floor((cells.length * (part + 1)) / parts);
    for (let at = Math.floor((cells.length * part) / parts); at < end; at++) {
      const cell = cells[at]!;
      // Pages that are never written take no memory.
      if (renamed[cell] !== cell) cells[at] = renamed[cell]!;
    }
  }
}

/**
 * A cell holds the stamp of the second of its last use. To free stamps, neighbours in time are joined, those first that are closest
 * for their age. So a byte tells the last seconds apart, and days after a month.
 */
export class RecentUses extends KeyUses {
  /** Oldest first. Stamp 0 stands for the time before the first use, and stays. */
  readonly #stamps = [0, 1];
  readonly #free = Array.from({ length: BYTE_VALUES - 2 }, (_, index) => index + 2);
  readonly #renamed = Uint8Array.from({ length: BYTE_VALUES }, (_, index) => index);
  #stamp = 1;
  #ticks = 0;

  constructor(bytes: number, second: number) {
    super(bytes);
    this.sketch.values.set([second - 1, second]);
  }

  idleSeconds(hash: number): number {
    return this.sketch.values[this.#stamp]! - this.of(hash);
  }

  tick(second: number): void {
    if (second <= this.sketch.values[this.#stamp]!) return;
    const part = this.#ticks++ % PASS_SECONDS;
    if (part === 0) this.#beginPass(second);
    this.rename(part, PASS_SECONDS, this.#renamed);
    this.#stamp = this.#free.pop()!;
    this.#stamps.push(this.#stamp);
    this.sketch.values[this.#stamp] = second;
  }

  protected mark(cell: number, other: number): void {
    const { cells } = this.sketch;
    cells[cell] = this.#stamp;
    cells[other] = this.#stamp;
  }

  #beginPass(second: number): void {
    const stamps = this.#stamps;
    const renamed = this.#renamed;
    for (const [stamp, to] of renamed.entries()) {
      if (to !== stamp) this.#free.push(stamp);
      renamed[stamp] = stamp;
    }
    const age = (index: number) => second - this.sketch.values[stamps[index]!]!;
    const loss = (index: number) => age(index - 1) / age(index + 1);
    while (stamps.length > STAMPS_KEPT) {
      let best = 1;
      for (let index = 2; index < stamps.length - 1; index++)
        if (loss(index) < loss(best)) best = index;
      const [joined] = stamps.splice(best, 1);
      renamed.set(renamed.map((to) => (to === joined ? stamps[best]! : to)));
    }
  }
}

const DECAYED = Uint8Array.from({ length: BYTE_VALUES }, (_, count) => Math.max(0, count - 1));

/** A cell holds Redis's logarithmic counter (https://redis.io/docs/latest/develop/reference/eviction/). */
export class FrequentUses extends KeyUses {
  logFactor = 0;
  /** Each counter loses one in this time; 0: never. */
  decayMinutes = 0;
  #ticks = 0;
  #draws = 0;

  constructor(bytes: number) {
    super(bytes);
    for (let count = 0; count < BYTE_VALUES; count++) this.sketch.values[count] = count;
  }

  tick(): void {
    const parts = this.decayMinutes * 60;
    if (parts > 0) this.rename(this.#ticks++ % parts, parts, DECAYED);
  }

  protected mark(cell: number, other: number): void {
    const { cells } = this.sketch;
    const count = Math.min(cells[cell]!, cells[other]!);
    this.#draws = (this.#draws + 1) | 0;
    const odds = Math.max(0, count - FREQUENCY_INITIAL) * this.logFactor + 1;
    if (count === BYTE_VALUES - 1 || scatter(this.#draws, cell) * odds >= 1) return;
    const next = Math.max(FREQUENCY_INITIAL, count + 1);
    if (cells[cell]! < next) cells[cell] = next;
    if (cells[other]! < next) cells[other] = next;
  }
}
