/**
 * Brings the buckets and records of a batch's keys into the processor's cache, before they are looked up.
 *
 * Hot: allocates nothing.
 */
import { RecordType, recordBytesAt } from "../../base/record/record.ts";
import type { Regions } from "./memory-segment.ts";
import type { PositionIndex } from "./position-index.ts";
import { PLACE_SHIFT } from "./region.ts";

/** Keys that one call of warm() takes. */
export const WARMED_MAX = 64;
/** In the cache lines after a record's first: a key and a value of 80 bytes together end there. */
const SECOND_LINE_WORD = 16;
const THIRD_LINE_WORD = 24;
const PAGE_TYPES = (1 << RecordType.PACKED) | (1 << RecordType.CHUNK);
const WARMED_BYTES_MAX = 768;

export class Warmer {
  readonly #regions: Regions;
  readonly #index: PositionIndex;
  readonly #positions = new Int32Array(WARMED_MAX);
  /** Keeps the reads of warm() from being optimised away. */
  warmed = 0;

  constructor(regions: Regions, index: PositionIndex) {
    this.#regions = regions;
    this.#index = index;
  }

  /**
   * Reads the buckets and records that lookups of these hashes will need. The loads do not depend on each other, so
   * the processor waits for all of them about as long as for one. Each hash is XORed with `salt`. Returns true if one of the
   * records is PAGED.
   */
  warm(hashes: Int32Array, count: number, salt: number): boolean {
    const positions = this.#positions;
    this.#index.guess(hashes, count, salt, positions);
    let touched = 0;
    let types = 0;
    for (let i = 0; i < count; i++) {
      const position = positions[i]!;
      const region = this.#regions[position >>> PLACE_SHIFT];
      if (region === undefined || position === 0) {
        positions[i] = 0;
        continue;
      }
      const word = region.offsetOf(position) >>> 2;
      const { words } = region;
      types |= 1 << words[word]!;
      touched ^= words[word + SECOND_LINE_WORD]! ^ words[word + THIRD_LINE_WORD]!;
    }
    this.warmed = (types & PAGE_TYPES) === 0 ? touched : touched ^ this.#warmPages(count);
    return (types & (1 << RecordType.PAGED)) !== 0;
  }

  /** Reads the further lines of the records that warm() has met. A change of a page copies all of it. */
  #warmPages(count: number): number {
    let touched = 0;
    for (let i = 0; i < count; i++) {
      const position = this.#positions[i]!;
      if (position === 0) continue;
      const region = this.#regions[position >>> PLACE_SHIFT]!;
      const { words } = region;
      const offset = region.offsetOf(position);
      const end = (offset + Math.min(WARMED_BYTES_MAX, recordBytesAt(words, offset))) >> 2;
      for (let word = end - 1; word > (offset >> 2) + THIRD_LINE_WORD; word -= SECOND_LINE_WORD)
        touched ^= words[word]!;
    }
    return touched;
  }

  /** The position that the last warm() has met for its hash number `index`; 0 if none. It may be that of another key. */
  warmedAt(index: number): number {
    return this.#positions[index]!;
  }
}
