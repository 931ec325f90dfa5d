/**
 * Strings of a large collection that would make a page long: they lie in records of their own. The page holds
 *
 *   offset  size
 *        0     1  0
 *        1     6  length
 *        7     4  number of the first record
 *       11     4  number of the last one
 *
 * Each record has the number of the next one (u32), then up to PIECE_BYTES of the string. Records that are free again stay linked
 * in the same way.
 */
import { copyBytes, uint48At, wordAt } from "../../base/bytes.ts";
import { REFERENCE_BYTES } from "./page.ts";
import type { Parts } from "./parts.ts";

/** Numbers of these records among all parts of the key. */
export const STRINGS_BASE = 2 ** 31;
/** Strings longer than this are long. Tuning, not format. */
export const INLINE_BYTES_MAX = 1024;
const PIECE_BYTES = 32 * 1024 - 64;
const LINK_BYTES = 4;

export interface StringsState {
  /** How many records have got a number. */
  given: number;
  /** Number of the first free record, which names the next; 0 if there is none. */
  free: number;
}

/** The length of the string that a page refers to at bytes[at]. */
export const referredLength = (bytes: Uint8Array, at: number): number => uint48At(bytes, at + 1);

export class LongStrings {
  readonly #parts: Parts;
  state: StringsState = { given: 0, free: 0 };

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  #take(): number {
    const { state } = this;
    const number = state.free;
    if (number === 0) return ++state.given;
    state.free = this.#parts.nextFree(STRINGS_BASE + number);
    return number;
  }

  /** Writes bytes[start, end); returns what a page holds in its place. */
  write(bytes: Uint8Array, start: number, end: number): Buffer {
    const pieces = Math.ceil((end - start) / PIECE_BYTES);
    const numbers = Array.from({ length: pieces }, () => this.#take());
    for (const [index, number] of numbers.entries()) {
      const from = start + index * PIECE_BYTES;
      const to = Math.min(end, from + PIECE_BYTES);
      const record = Buffer.alloc(LINK_BYTES + to - from);
      record.writeUInt32LE(numbers[index + 1] ?? 0);
      record.set(bytes.subarray(from, to), LINK_BYTES);
      this.#parts.writeBytes(STRINGS_BASE + number, record);
    }
    const reference = Buffer.alloc(REFERENCE_BYTES);
    reference.writeUIntLE(end - start, 1, 6);
    reference.writeUInt32LE(numbers[0]!, 7);
    reference.writeUInt32LE(numbers.at(-1)!, 11);
    return reference;
  }

  /** The string that a page refers to at bytes[at]. */
  read(bytes: Uint8Array, at: number): Buffer {
    const text = Buffer.allocUnsafe(referredLength(bytes, at));
    let number = wordAt(bytes, at + 7);
    for (let filled = 0; filled < text.length; ) {
      const record = this.#parts.readBytes(STRINGS_BASE + number);
      copyBytes(record, LINK_BYTES, record.length, text, filled);
      filled += record.length - LINK_BYTES;
      number = wordAt(record, 0);
    }
    return text;
  }

  /** The string is not needed any more. */
  free(bytes: Uint8Array, at: number): void {
    this.#parts.free(STRINGS_BASE + wordAt(bytes, at + 11), this.state.free);
    this.state.free = wordAt(bytes, at + 7);
  }
}
