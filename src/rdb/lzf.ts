/**
 * LZF (http://oldhome.schmorp.de/marc/liblzf.html), with which Redis compresses strings in payloads. A text is made of
 *
 *     000nnnnn                     n + 1 bytes follow as they are
 *     nnnooooo oooooooo            n + 2 bytes again, from o + 1 bytes before; n is 1 to 6
 *     111ooooo nnnnnnnn oooooooo   n + 9 bytes again
 */

import { copyFewBytes } from "../base/bytes/bytes.ts";
import { allocatePassing } from "../base/memory/passing-buffer.ts";
import { BAD_FORMAT, type ByteReader, ensure } from "./byte-reader.ts";

/** Three bytes stand for 264 at most. */
const EXPANSION_MAX = 88;
const LITERALS_MAX = 32;
const LONG = 7;
const DISTANCE_MAX = 8192;
const REPEATED_MAX = 264;

/** Whether `compressed` bytes can stand for `length`: to be asked before there is memory for those. */
export const isPossibleLength = (compressed: number, length: number): boolean =>
  length > 0 && length <= compressed * EXPANSION_MAX;

/** Shorter repetitions of one byte are faster in a loop. */
const FILLED_MIN = 24;

/** Writes what source[from, to) stands for to target[start, end), which it has to fill. */
// biome-ignore lint/complexity/useMaxParams: offsets in the place of views, for bench/import.ts.
export const decompress = (
  source: Buffer,
  from: number,
  to: number,
  target: Buffer,
  start: number,
  end: number,
): void => {
  let filled = start;
  for (let at = from; at < to;) {
    const control = source[at++]!;
    if (control < LITERALS_MAX) {
      if (control >= to - at || control >= end - filled) throw BAD_FORMAT;
      for (const last = at + control; at <= last;) target[filled++] = source[at++]!;
      continue;
    }
    let count = control >>> 5;
    if (count === LONG) count += source[at++] ?? 0;
    if (at >= to) throw BAD_FORMAT;
    const distance = 1 + (((control & 0x1f) << 8) | source[at++]!);
    if (distance > filled - start || count + 2 > end - filled) throw BAD_FORMAT;
    filled = repeat(target, filled, distance, count + 2);
  }
  if (filled !== end) throw BAD_FORMAT;
};

/** Writes `count` bytes from `distance` bytes before `start`. Returns the offset after them. */
const repeat = (text: Buffer, start: number, distance: number, count: number): number => {
  const end = start + count;
  if (distance === 1 && count >= FILLED_MIN) text.fill(text[start - 1]!, start, end);
  // One by one: they may be the bytes that are being written.
  else for (let at = start; at < end; at++) text[at] = text[at - distance]!;
  return end;
};

/** Decompresses a text of any length. It keeps only the bytes that a repetition can reach. */
export class LzfStream {
  readonly #source: ByteReader;
  #compressedLeft: number;
  #text: Buffer = Buffer.alloc(0);
  #filled = 0;

  constructor(source: ByteReader, compressedBytes: number) {
    this.#source = source;
    this.#compressedLeft = compressedBytes;
  }

  /** Yields the `length` bytes of the text. Each piece has memory of its own. */
  *pieces(length: number, bytesMax: number): Generator<Buffer> {
    ensure(isPossibleLength(this.#compressedLeft, length));
    let end = 0;
    for (let left = length; left > 0; left -= bytesMax) {
      const start = Math.min(end, DISTANCE_MAX);
      const kept = this.#text.subarray(end - start, this.#filled);
      end = start + Math.min(left, bytesMax);
      this.#text = allocatePassing(end + REPEATED_MAX);
      this.#filled = kept.copy(this.#text);
      while (this.#filled < end) this.#readRun();
      if (left <= bytesMax) ensure(this.#filled === end && this.#compressedLeft === 0);
      yield this.#text.subarray(start, end);
    }
  }

  #readRun(): void {
    const source = this.#source;
    const control = source.byte();
    const short = control >>> 5;
    this.#compressedLeft -= 2 + (control < LITERALS_MAX ? control : Number(short === LONG));
    ensure(this.#compressedLeft >= 0);
    if (control < LITERALS_MAX) {
      const at = source.skip(control + 1);
      copyFewBytes(source.bytes, at, at + control + 1, this.#text, this.#filled);
      this.#filled += control + 1;
      return;
    }
    const count = 2 + short + (short === LONG ? source.byte() : 0);
    const distance = 1 + (((control & 0x1f) << 8) | source.byte());
    ensure(distance <= this.#filled);
    this.#filled = repeat(this.#text, this.#filled, distance, count);
  }
}
