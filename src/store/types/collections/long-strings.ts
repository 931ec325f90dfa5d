/**
 * Strings of a large collection that would make a page long: they lie in records of their own. The page holds
 *
 *   offset  size
 *        0     1  0
 *        1     6  length
 *        7     4  number of the first record
 *       11     4  number of the last one
 *
 * Each record, a piece, has the number of the next one (u32), then PIECE_BYTES of the string; the last one may have fewer.
 *
 * Free pieces stay linked in the same way. free() puts a string in front of them, and writes only its last piece. sweep() empties the
 * others later, and changes no link. The length of a free piece says where the first piece with bytes is, from there on:
 *
 *   bytes  the piece has
 *       4  the link; no piece with bytes is known to follow
 *       8  the link, and the number of a later free piece where the sweep continues
 *    more  the link, and its old bytes
 *
 * The second number is only a hint. A reader that ignores it, as dkv 0.2.0 does, loses nothing but the space.
 */
import { copyBytes, uint48At, wordAt } from "../../../base/bytes/bytes.ts";
import { allocatePassing } from "../../../base/memory/passing-buffer.ts";
import { REFERENCE_BYTES } from "./page.ts";
import type { Parts } from "./parts.ts";

/** Numbers of these records among all parts of the key. */
export const STRINGS_BASE = 2 ** 31;
/** Strings longer than this are long. Tuning, not format. */
export const INLINE_BYTES_MAX = 1024;
const PIECE_BYTES = 32 * 1024 - 64;
export const LINK_BYTES = 4;
const HINTED_BYTES = 8;
/** Pieces that one step of a sweep reads and empties. */
const SWEEP_PIECES = 32;

export interface StringsState {
  /** How many records have got a number. */
  given: number;
  /** Number of the first free record, which names the next; 0 if there is none. */
  free: number;
}

/** The length of the string that a page refers to at bytes[at]. */
export const referredLength = (bytes: Uint8Array, at: number): number => uint48At(bytes, at + 1);

/** Returns the first piece of that string, which no other string of the collection has. */
export const referredPiece = (bytes: Uint8Array, at: number): number => wordAt(bytes, at + 7);

/** Returns the piece where a sweep continues that has come to the free piece `number`; 0 if it ends there. */
export const sweptFrom = (number: number, piece: Uint8Array): number => {
  if (piece.length === LINK_BYTES) return 0;
  return piece.length === HINTED_BYTES ? wordAt(piece, LINK_BYTES) : number;
};

export class LongStrings {
  readonly #parts: Parts;
  #state: StringsState = { given: 0, free: 0 };
  /** Holds the first strings that a command writes. A buffer for each would cost a third of an HSET of 5 KB. */
  #copies: Buffer | undefined = undefined;
  #copiedBytes = 0;
  /** True if free pieces with bytes have been seen since open(). */
  hasPiecesToEmpty = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  open(state: StringsState): void {
    this.#state = state;
    this.#copiedBytes = 0;
    this.hasPiecesToEmpty = false;
  }

  #piece(number: number): Uint8Array {
    return this.#parts.readBytes(STRINGS_BASE + number);
  }

  #writeFree(number: number, next: number, hint: number): void {
    const piece = Buffer.alloc(hint === 0 ? LINK_BYTES : HINTED_BYTES);
    piece.writeUInt32LE(next);
    if (hint !== 0) piece.writeUInt32LE(hint, LINK_BYTES);
    this.#parts.writeBytes(STRINGS_BASE + number, piece);
  }

  /** Returns the free piece where a sweep begins; 0 if there is none. */
  #firstToSweep(): number {
    const { free } = this.#state;
    return free === 0 ? 0 : sweptFrom(free, this.#piece(free));
  }

  /** Makes the sweep begin at `hint`. REQUIRES: the first free piece has no bytes, or it is the hint. */
  #beginSweepAt(hint: number): void {
    const { free } = this.#state;
    if (hint !== free) this.#writeFree(free, wordAt(this.#piece(free), 0), hint);
  }

  #take(): number {
    const state = this.#state;
    const number = state.free;
    if (number === 0) return ++state.given;
    const piece = this.#piece(number);
    const hint = sweptFrom(number, piece);
    state.free = wordAt(piece, 0);
    if (hint !== 0) this.hasPiecesToEmpty = true;
    if (hint !== 0 && hint !== number) this.#beginSweepAt(hint);
    return number;
  }

  /** Writes bytes[start, end); returns what a page holds in its place. Borrows a string of several pieces until Parts.save(). */
  write(bytes: Uint8Array, start: number, end: number): Buffer {
    const pieces = Math.ceil((end - start) / PIECE_BYTES);
    const numbers = Array.from({ length: pieces }, () => this.#take());
    for (const [index, number] of numbers.entries()) {
      const from = start + index * PIECE_BYTES;
      const piece =
        pieces > 1
          ? bytes.subarray(from, Math.min(end, from + PIECE_BYTES))
          : this.#copy(bytes, start, end);
      this.#parts.writeBytes(STRINGS_BASE + number, piece, numbers[index + 1] ?? 0);
    }
    const reference = Buffer.alloc(REFERENCE_BYTES);
    reference.writeUIntLE(end - start, 1, 6);
    reference.writeUInt32LE(numbers[0]!, 7);
    reference.writeUInt32LE(numbers.at(-1)!, 11);
    return reference;
  }

  /** Returns a copy that is valid until the next open(). */
  #copy(bytes: Uint8Array, start: number, end: number): Buffer {
    this.#copies ??= Buffer.allocUnsafeSlow(PIECE_BYTES);
    const at = this.#copiedBytes;
    this.#copiedBytes += end - start;
    const copy =
      this.#copiedBytes <= PIECE_BYTES
        ? this.#copies.subarray(at, this.#copiedBytes)
        : allocatePassing(end - start);
    copyBytes(bytes, start, end, copy, 0);
    return copy;
  }

  /** The string that a page refers to at bytes[at]: at the start of `target`, or in a buffer of its own. */
  read(bytes: Uint8Array, at: number, target?: Buffer): Buffer {
    const length = referredLength(bytes, at);
    const text = target ?? allocatePassing(length);
    let number = referredPiece(bytes, at);
    for (let filled = 0; filled < length;) {
      const record = this.#piece(number);
      copyBytes(record, LINK_BYTES, record.length, text, filled);
      filled += record.length - LINK_BYTES;
      number = wordAt(record, 0);
    }
    return text;
  }

  /** Returns the order of the string that a page refers to at bytes[at] and other[start, end). Stops at the first difference. */
  compare(bytes: Uint8Array, at: number, other: Uint8Array, start: number, end: number): number {
    const length = referredLength(bytes, at);
    const commonEnd = Math.min(end, start + length);
    let number = referredPiece(bytes, at);
    for (let from = start; from < commonEnd;) {
      const record = this.#piece(number);
      const size = Math.min(record.length - LINK_BYTES, commonEnd - from);
      const mine = record.subarray(LINK_BYTES, LINK_BYTES + size);
      const order = Buffer.compare(mine, other.subarray(from, from + size));
      if (order !== 0) return order;
      from += size;
      number = wordAt(record, 0);
    }
    return length - (end - start);
  }

  /** The string is not needed any more. */
  free(bytes: Uint8Array, at: number): void {
    const first = referredPiece(bytes, at);
    const last = wordAt(bytes, at + 11);
    const hint = this.#firstToSweep();
    this.#writeFree(last, this.#state.free, hint);
    this.#state.free = first;
    if (first !== last || hint !== 0) this.hasPiecesToEmpty = true;
  }

  /** Empties some free pieces. Returns false if there were none. Does not change the state. */
  sweep(): boolean {
    let number = this.#firstToSweep();
    if (number === 0) return false;
    let left = this.#parts.optionalCount(SWEEP_PIECES);
    for (let wasFull = false; number !== 0;) {
      const piece = this.#piece(number);
      const next = wordAt(piece, 0);
      const hint = sweptFrom(number, piece);
      if (hint !== 0 && left-- === 0) break;
      if (hint !== 0) this.#writeFree(number, next, 0);
      const isFull = hint === number;
      // The last piece of a string that dkv 0.2.0 has freed has no hint, and another such string may follow it.
      number = isFull || (wasFull && hint === 0) ? next : hint;
      wasFull = isFull;
    }
    this.#beginSweepAt(number);
    return true;
  }
}
