/**
 * Payloads of DUMP, in the format of rdb-reader.ts: the bytes that Redis 7.0 writes with `rdbcompression no`, but for the order of
 * hashes and sets that Redis keeps as hash tables.
 */

import { copyFewBytes, putWord } from "../base/bytes/bytes.ts";
import { OUT_OF_MEMORY } from "../base/reply-errors.ts";
import { formatDouble } from "../base/text/double.ts";
import { integerAt } from "../base/text/integer.ts";
import { textOf } from "./byte-reader.ts";
import { type Crc64, checksumBytes, crc64 } from "./crc64.ts";
import { writeIntset } from "./intset.ts";
import { ListpackWriter, signedBytes } from "./listpack.ts";
import { ListPart, RDB_VERSION, RdbType, StringKind, VERSION_BYTES } from "./rdb-reader.ts";

/** Longer texts are no integers that a string can stand for. */
const INTEGER_TEXT_BYTES_MAX = 11;
/** A part of a list, as `list-max-listpack-size -2` has it: an element is taken for 8 bytes longer. */
const LIST_PART_BYTES_MAX = 8192;
const LIST_ELEMENT_OVERHEAD = 8;
const BUFFER_BYTES = 512;
/** A shorter buffer grows faster, since an allocation costs more than its bytes. */
const SHORT_BYTES = 8192;
const CHECKSUM_BYTES = 8;
const LENGTH_BYTES_MAX = 9;

/** Integers up to here are written as such, longer ones as doubles are shown. */
const INTEGER_SCORE_MAX = 2 ** 62;

/** Returns a score as a listpack has it. */
export const scoreText = (score: number): Buffer =>
  Number.isInteger(score) && Math.abs(score) <= INTEGER_SCORE_MAX
    ? textOf(BigInt(score))
    : Buffer.from(formatDouble(score), "latin1");

/** The type and the length that come before the bytes of a long string. */
export const stringHeader = (length: number): Buffer => {
  const writer = new RdbWriter(RdbType.STRING, LENGTH_BYTES_MAX + 1);
  writer.length(length);
  return writer.bytes;
};

/** What ends a payload: `crc` is of all before. */
export const footerOf = (crc: Crc64, rdbVersion = RDB_VERSION): Buffer => {
  const version = Buffer.alloc(VERSION_BYTES);
  version.writeUInt16LE(rdbVersion);
  return Buffer.concat([version, checksumBytes(crc64(version, crc))]);
};

/** A payload as it grows. One that would have more than `bytesMax` bytes is refused. */
export class RdbWriter {
  readonly #bytesMax: number;
  #buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  #length = 0;
  #listPart: ListpackWriter | undefined = undefined;
  #listPartCount = 0;

  /** `type` is the first byte, if there is one yet. */
  constructor(type: number | undefined, bytesMax: number) {
    this.#bytesMax = bytesMax;
    if (type !== undefined) this.byte(type);
  }

  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  get byteLength(): number {
    return this.#length;
  }

  /** Returns the bytes so far, valid until the next write, and forgets them. */
  take(): Buffer {
    const { bytes } = this;
    this.#length = 0;
    return bytes;
  }

  #reserve(count: number): void {
    const needed = this.#length + count;
    if (needed <= this.#buffer.length) return;
    if (needed > this.#bytesMax) throw OUT_OF_MEMORY;
    const larger = Buffer.allocUnsafeSlow((needed < SHORT_BYTES ? 4 : 2) * needed);
    this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
  }

  byte(value: number): void {
    this.#reserve(1);
    this.#buffer[this.#length++] = value;
  }

  length(value: number): void {
    this.#reserve(LENGTH_BYTES_MAX);
    if (value < 0x40) this.byte(value);
    else if (value < 0x4000) {
      this.byte(0x40 | (value >>> 8));
      this.byte(value & 0xff);
    } else {
      this.byte(0x80);
      this.#length = this.#buffer.writeUInt32BE(value, this.#length);
    }
  }

  /** As length(), for any 64 bits. A negative number is written as its two's complement. */
  uint64(value: number | bigint): void {
    if (value >= 0 && value < 2 ** 32) {
      this.length(Number(value));
      return;
    }
    this.#reserve(LENGTH_BYTES_MAX);
    this.byte(0x81);
    this.#length = this.#buffer.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)), this.#length);
  }

  time(ms: number): void {
    this.#reserve(8);
    this.#length = this.#buffer.writeBigInt64LE(BigInt(ms), this.#length);
  }

  /** Writes bytes[from, to) as they are. */
  raw(bytes: Uint8Array, from = 0, to = bytes.length): void {
    this.#reserve(to - from);
    copyFewBytes(bytes, from, to, this.#buffer, this.#length);
    this.#length += (to - from) >>> 0;
  }

  text(text: Uint8Array, from = 0, to = text.length): void {
    this.#reserve(LENGTH_BYTES_MAX + to - from);
    if (this.#integer(text, from, to)) return;
    this.length(to - from);
    this.raw(text, from, to);
  }

  /** Writes an integer in the place of its text; false: the text is none that is short enough. */
  #integer(text: Uint8Array, from: number, to: number): boolean {
    if (to - from > INTEGER_TEXT_BYTES_MAX) return false;
    const value = integerAt(text, from, to);
    if ((value | 0) !== value) return false;
    const kind = Math.min(2, signedBytes(value) - 1);
    this.#buffer[this.#length] = 0xc0 | (StringKind.INTEGER_8 + kind);
    putWord(this.#buffer, this.#length + 1, value);
    this.#length += 1 + (1 << kind);
    return true;
  }

  /** `count` elements, or twice as many names and values. */
  texts(count: number, elements: Iterable<Buffer>): void {
    this.length(count);
    for (const element of elements) this.text(element);
  }

  /** Writes a listpack with the elements that `fill` adds. */
  listpack(fill: (listpack: ListpackWriter) => void): void {
    const listpack = new ListpackWriter();
    fill(listpack);
    this.text(listpack.finish());
  }

  intset(elements: Iterable<Buffer>): void {
    this.text(writeIntset(elements));
  }

  double(value: number): void {
    this.#reserve(8);
    this.#length = this.#buffer.writeDoubleLE(value, this.#length);
  }

  /** Adds an element to the current part of a list, or to the next one. */
  listElement(element: Uint8Array, from = 0, to = element.length): void {
    this.#listPart ??= new ListpackWriter();
    const part = this.#listPart;
    const next = part.length + (to - from) + LIST_ELEMENT_OVERHEAD;
    if (part.count > 0 && next > LIST_PART_BYTES_MAX) this.endListPart();
    part.add(element, from, to);
  }

  /** Writes the current part of a list. Returns the number of parts so far. */
  endListPart(): number {
    this.length(ListPart.LISTPACK);
    this.text(this.#listPart!.finish());
    return ++this.#listPartCount;
  }

  /** The whole payload. */
  finish(): Buffer {
    this.#reserve(VERSION_BYTES + CHECKSUM_BYTES);
    this.#length = this.#buffer.writeUInt16LE(RDB_VERSION, this.#length);
    const { low, high } = crc64(this.bytes);
    this.#length = this.#buffer.writeInt32LE(high, this.#buffer.writeInt32LE(low, this.#length));
    return this.bytes;
  }
}
