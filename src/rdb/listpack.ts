/**
 * The listpack, in which Redis 7.0 keeps small hashes and sorted sets, and the parts of lists: strings and integers in a row.
 *
 *     bytes in all (4)  number of elements (2), 65535: more than that  elements  ff
 *
 * An element is its encoding, its bytes, and the length of both, for readers from the end: 7 bits a byte, the highest ones first,
 * 80 set in all but the first byte.
 *
 *     0iiiiiii            integer 0 to 127          f1 f2 f3 f4    integer of 2, 3, 4, 8 bytes
 *     110iiiii iiiiiiii   integer of 13 bits        10nnnnnn       string of n bytes
 *     f0 n (4)            string of n bytes         1110nnnn nnnnnnnn
 *
 * Integers are signed and little-endian, but for those of 13 bits and lengths of 12.
 */
import { assert } from "../base/assert.ts";
import { copyFewBytes, putWord } from "../base/bytes/bytes.ts";
import { exactInteger } from "../base/text/integer.ts";
import { BAD_FORMAT, ByteReader, textOf } from "./byte-reader.ts";

const HEADER_BYTES = 6;
const COUNT_MAX = 0xffff;
const END = 0xff;
/** Encoding and length of an element, and the end. */
const OVERHEAD_BYTES_MAX = 16;
const BUFFER_BYTES = 1024;
const NO_BYTES = Buffer.alloc(0);
const INT32_END = 2 ** 31;
const INTEGER_BYTES = [2, 3, 4, 8];

/** How many bytes tell the length of an element. Redis takes one more for 16383, and for 2097151 … */
const lengthBytes = (length: number): number => {
  if (length < 128) return 1;
  if (length < 16_383) return 2;
  if (length < 2_097_151) return 3;
  return length < 268_435_455 ? 4 : 5;
};

function readElement(reader: ByteReader, first: number): Buffer {
  if (first < 0x80) return textOf(first);
  if (first < 0xc0) return reader.take(first & 0x3f);
  if (first < 0xe0) {
    const value = ((first & 0x1f) << 8) | reader.byte();
    return textOf(value < 4096 ? value : value - 8192);
  }
  if (first < 0xf0) return reader.take(((first & 0x0f) << 8) | reader.byte());
  if (first === 0xf0) return reader.take(reader.bytes.readUInt32LE(reader.skip(4)));
  if (first === 0xf4) return reader.longText();
  if (first > 0xf4) throw BAD_FORMAT;
  return reader.integerText(INTEGER_BYTES[first - 0xf1]!);
}

/** The elements of a listpack; strings where they lie. */
export function* readListpack(bytes: Buffer): Generator<Buffer> {
  const reader = new ByteReader(bytes);
  const length = bytes.readUInt32LE(reader.skip(4));
  const count = bytes.readUInt16LE(reader.skip(2));
  let seen = 0;
  for (let first = reader.byte(); first !== END; first = reader.byte(), seen++) {
    const start = reader.at - 1;
    yield readElement(reader, first);
    const size = reader.at - start;
    let told = 0;
    for (let i = lengthBytes(size); i > 0; i--) told = told * 128 + (reader.byte() & 0x7f);
    if (told !== size) throw BAD_FORMAT;
  }
  const isWhole = length === bytes.length && reader.at === length;
  if (!isWhole || (count !== COUNT_MAX && count !== seen)) throw BAD_FORMAT;
}

export class ListpackWriter {
  #bytes = NO_BYTES;
  #length = HEADER_BYTES;
  count = 0;

  /** Bytes of the listpack that finish() would return. */
  get length(): number {
    return this.#length + 1;
  }

  /** Appends text[from, to): as an integer, if it looks exactly like one. */
  add(text: Uint8Array, from = 0, to = text.length): void {
    this.#reserve(to - from + OVERHEAD_BYTES_MAX);
    const start = this.#length;
    const value = exactInteger(text, from, to);
    if (value === undefined) this.#writeString(text, from, to);
    else this.#writeInteger(value);
    this.#endElement(start);
  }

  addInteger(value: number | bigint): void {
    this.#reserve(OVERHEAD_BYTES_MAX);
    const start = this.#length;
    this.#writeInteger(value);
    this.#endElement(start);
  }

  /** Changes the first element. REQUIRES: it is an integer from 0 to 127, and so is `value`. */
  replaceFirst(value: number): void {
    assert(value < 0x80, "the integer needs a longer encoding");
    this.#bytes[HEADER_BYTES] = value;
  }

  #endElement(start: number): void {
    let size = this.#length - start;
    const bytes = lengthBytes(size);
    for (let i = bytes - 1; i >= 0; i--) {
      this.#bytes[this.#length + i] = (size & 0x7f) | (i > 0 ? 0x80 : 0);
      size >>>= 7;
    }
    this.#length += bytes;
    this.count++;
  }

  #reserve(count: number): void {
    if (this.#bytes.length - this.#length >= count) return;
    const larger = Buffer.allocUnsafe(Math.max(BUFFER_BYTES, 2 * this.#length + count));
    if (this.count > 0) this.#bytes.copy(larger, 0, 0, this.#length);
    this.#bytes = larger;
  }

  #writeString(text: Uint8Array, from: number, to: number): void {
    const length = (to - from) >>> 0;
    if (length < 64) this.#byte(0x80 | length);
    else if (length < 4096) {
      this.#byte(0xe0 | (length >>> 8));
      this.#byte(length & 0xff);
    } else {
      this.#byte(0xf0);
      this.#length = this.#bytes.writeUInt32LE(length, this.#length);
    }
    copyFewBytes(text, from, to, this.#bytes, this.#length);
    this.#length += length;
  }

  #writeInteger(value: number | bigint): void {
    if (value >= 0 && value < 128) this.#byte(Number(value));
    else if (value >= -4096 && value < 4096) {
      const bits = Number(value) & 0x1fff;
      this.#byte(0xc0 | (bits >>> 8));
      this.#byte(bits & 0xff);
    } else if (value >= -INT32_END && value < INT32_END) {
      const bytes = signedBytes(Number(value));
      this.#byte(0xf1 + bytes - 2);
      putWord(this.#bytes, this.#length, Number(value));
      this.#length += bytes;
    } else {
      this.#byte(0xf4);
      this.#length = this.#bytes.writeBigInt64LE(BigInt(value), this.#length);
    }
  }

  #byte(value: number): void {
    this.#bytes[this.#length++] = value;
  }

  /** The listpack. The next one begins. */
  finish(): Buffer {
    this.#reserve(1);
    this.#byte(END);
    const bytes = this.#bytes.subarray(0, this.#length);
    bytes.writeUInt32LE(bytes.length, 0);
    bytes.writeUInt16LE(Math.min(this.count, COUNT_MAX), 4);
    this.#bytes = NO_BYTES;
    this.#length = HEADER_BYTES;
    this.count = 0;
    return bytes;
  }
}

/** Returns the bytes that an integer of 32 bits needs, with its sign. */
export const signedBytes = (value: number): number =>
  (40 - Math.clz32(value ^ (value >> 31))) >>> 3;

/** Whether a signed integer of `bytes` can be `value`. */
export const fits = (value: number | bigint, bytes: number): boolean => {
  const half = 2 ** (8 * bytes - 1);
  return value >= -half && value < half;
};
