/**
 * Reads a range of a file through a window in memory, and keeps the checksum of the bytes that it has passed.
 *
 * A refill makes a new window, so views of the old one stay valid until recycle().
 */

import type { File } from "../base/disk/file-system.ts";
import { freeBuffer } from "../base/memory/slab-pool.ts";
import { type Crc64, crc64 } from "./crc64.ts";
import { RdbReader } from "./rdb-reader.ts";

const WINDOW_BYTES = 256 * 1024;
const NO_BYTES = Buffer.alloc(0);

/** The range ends before the bytes that were asked for. */
export const CUT = new Error("the file ends too early");

const TOO_FAR = new Error("the bytes are beyond the bound of isWithin()");

export class FileWindow extends RdbReader {
  readonly #file: File;
  readonly #end: number;
  /** Offset of bytes[0] in the file. */
  #base: number;
  #bound = Infinity;
  /** The checksum of the range up to `#summedTo`. A byte that is read again is not counted again. */
  #crc: Crc64 | undefined = undefined;
  #summedTo: number;
  /** The memory of this window, of the one before, and memory of which no view is in use. */
  #memory: Buffer = NO_BYTES;
  #retired: Buffer = NO_BYTES;
  #spare: Buffer = NO_BYTES;

  constructor(file: File, start: number, end: number, admit: (bytes: number) => void) {
    super(NO_BYTES, admit);
    this.#file = file;
    this.#base = this.#summedTo = start;
    this.#end = end;
  }

  /** Offset of the next byte in the file. */
  get offset(): number {
    return this.#base + this.at;
  }

  /** The checksum of all bytes before `offset`. REQUIRES: no later byte has been read. */
  get checksum(): Crc64 {
    this.#sum();
    return this.#crc!;
  }

  /** Continues at an offset that has been reached before. */
  seek(offset: number): void {
    const at = offset - this.#base;
    if (at >= 0 && at <= this.bytes.length) {
      this.at = at;
      return;
    }
    this.#sum();
    this.#base = offset;
    this.bytes = NO_BYTES;
    this.at = 0;
  }

  /** Tells that no view of an earlier window is in use. The collector would free the windows too late. */
  recycle(): void {
    if (this.#retired === NO_BYTES) return;
    if (this.#retired.length === WINDOW_BYTES) this.#spare = this.#retired;
    else freeBuffer(this.#retired);
    this.#retired = NO_BYTES;
  }

  /** Calls `read`. Returns false if that reads more than `bytesMax`, and breaks it off within a window after that. */
  isWithin(bytesMax: number, read: () => void): boolean {
    this.#bound = this.offset + bytesMax;
    try {
      read();
      return this.offset <= this.#bound;
    } catch (error) {
      if (error !== TOO_FAR) throw error;
      return false;
    } finally {
      this.#bound = Infinity;
    }
  }

  override pass(count: number): void {
    if (count > this.#end - this.offset) throw CUT;
    let left = count;
    while (left > this.bytes.length - this.at) {
      left -= this.bytes.length - this.at;
      this.at = this.bytes.length;
      this.refill(1);
    }
    this.at += left;
  }

  protected override refill(count: number): void {
    const { offset } = this;
    if (count > this.#end - offset) throw CUT;
    if (count > this.#bound - offset) throw TOO_FAR;
    if (count > WINDOW_BYTES) this.admit(count);
    this.#sum();
    const length = Math.min(Math.max(count, WINDOW_BYTES), this.#end - offset);
    const isSpare = length <= this.#spare.length;
    this.#retired = this.#memory;
    this.#memory = isSpare ? this.#spare : Buffer.allocUnsafeSlow(length);
    if (isSpare) this.#spare = NO_BYTES;
    this.bytes = this.#memory.subarray(0, length);
    this.#base = offset;
    this.at = 0;
    if (this.#file.read(this.bytes, offset) < length) throw CUT;
  }

  #sum(): void {
    if (this.offset <= this.#summedTo) return;
    this.#crc = crc64(this.bytes.subarray(this.#summedTo - this.#base, this.at), this.#crc);
    this.#summedTo = this.offset;
  }
}
