/** The documents that change during a query. Most queries see none, so each part of the bitmap is made for its first member. */
import type { DocumentSink } from "../index/index-trees.ts";

const PART_SHIFT = 13;
const PART_WORDS = 1 << (PART_SHIFT - 5);

export class ChangedDocuments implements DocumentSink {
  /** 0 while there is no member. */
  bytes = 0;
  readonly #end: number;
  readonly #parts: (Int32Array | undefined)[] = [];

  /** It ignores the numbers from `end` on. */
  constructor(end: number) {
    this.#end = end;
  }

  has(document: number): boolean {
    const words = this.bytes === 0 ? undefined : this.#parts[document >>> PART_SHIFT];
    return words !== undefined && (words[(document >>> 5) % PART_WORDS]! & (1 << document)) !== 0;
  }

  add(document: number): void {
    if (document >= this.#end) return;
    const part = document >>> PART_SHIFT;
    if (this.#parts[part] === undefined) {
      this.#parts[part] = new Int32Array(PART_WORDS);
      this.bytes += this.#parts[part].byteLength;
    }
    this.#parts[part][(document >>> 5) % PART_WORDS]! |= 1 << document;
  }

  /** Ascending. It may miss members that are added meanwhile. */
  *[Symbol.iterator](): Generator<number> {
    for (const [part, words] of this.#parts.entries())
      for (let at = 0; words !== undefined && at < PART_WORDS; at++)
        for (let word = words[at]!; word !== 0; word &= word - 1)
          yield (part << PART_SHIFT) + 32 * at + 31 - Math.clz32(word & -word);
  }
}
