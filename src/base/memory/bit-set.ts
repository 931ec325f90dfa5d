/**
 * A set of small integers that finds its next member quickly. A second level has a bit for each word that is not empty.
 *
 * Hot: allocates nothing.
 */

/** Returns 32 for 0. */
export const trailingZeros = (word: number): number => 32 - Math.clz32(~word & (word - 1));

export class BitSet {
  readonly #words: Int32Array;
  readonly #usedWords: Int32Array;

  /** Members are below `end`. */
  constructor(end: number) {
    this.#words = new Int32Array((end >> 5) + 1);
    this.#usedWords = new Int32Array((end >> 10) + 1);
  }

  get byteLength(): number {
    return this.#words.byteLength + this.#usedWords.byteLength;
  }

  has(member: number): boolean {
    return (this.#words[member >> 5]! & (1 << member)) !== 0;
  }

  add(member: number): void {
    this.#words[member >> 5]! |= 1 << member;
    this.#usedWords[member >> 10]! |= 1 << (member >> 5);
  }

  delete(member: number): void {
    this.#words[member >> 5]! &= ~(1 << member);
    if (this.#words[member >> 5] === 0) this.#usedWords[member >> 10]! &= ~(1 << (member >> 5));
  }

  clear(): void {
    this.#words.fill(0);
    this.#usedWords.fill(0);
  }

  /** Returns the least member in [start, end), or `end`. */
  firstIn(start: number, end: number): number {
    for (let at = start; at < end;) {
      const bits = this.#words[at >> 5]! >> at;
      if (bits !== 0) return Math.min(end, at + trailingZeros(bits));
      const later = (this.#usedWords[at >> 10]! >> (at >> 5)) & ~1;
      // The shift repeats the sign bit, which can only lead to the next group.
      at = later === 0 ? (at | 1023) + 1 : ((at >> 5) + trailingZeros(later)) << 5;
    }
    return end;
  }
}
