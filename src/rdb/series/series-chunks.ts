/**
 * The chunks in which Redis's module keeps the samples of a series, as items (foreign-values.ts). Each ends with a string of its size.
 *
 *     uncompressed   first time, samples, size; in the string each time (8) and value (8), little-endian
 *     compressed     size, samples, bits in use, first value's bits, first time, last time, last step, last value's bits,
 *                    the two margins; in the string each sample but the first, from the lowest bit of each byte on
 *
 *     a time    n ones, and a zero unless n is 6; then the signed change of the step, in 0, 5, 8, 11, 15, 32 or 64 bits
 *     a value   0: the one before.  1 0: its XOR with that, between the margins.  1 1: the same after new margins, which are
 *               given as leading zeros (5) and width − 1 (6)
 */

import { trailingZeros } from "../../base/memory/bit-set.ts";
import { ensure } from "../byte-reader.ts";
import { ModuleItem } from "../foreign-values.ts";
import { tagged, unsigned, writeUnsigned } from "../module-values.ts";
import type { RdbReader } from "../rdb-reader.ts";
import type { RdbWriter } from "../rdb-writer.ts";

export const PLAIN_SAMPLE_BYTES = 16;
const PACKED_SAMPLE_BYTES_MAX = 19;
/** Redis needs room for a sample in an empty chunk. */
const SIZE_MIN = 48;
const CHANGE_BITS = [0, 5, 8, 11, 15, 32];
const LEADING_BITS = 5;
const WIDTH_BITS = 6;
const TWO_32 = 2 ** 32;

export interface SampleList {
  readonly times: number[];
  readonly values: number[];
}

export interface ChunkReader {
  readonly count: number;
  /** Appends the next sample. A time beyond 2^53 is rounded. */
  next(into: SampleList): void;
}

/** Fields have up to 32 bits. */
class BitCursor {
  readonly bytes: Buffer;
  at = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  /** Bits after the end are zeros. */
  read(width: number): number {
    if (width === 0) return 0;
    let index = Math.floor(this.at / 8);
    let field = (this.bytes[index] ?? 0) >>> (this.at & 7);
    for (let done = 8 - (this.at & 7); done < width; done += 8)
      field |= (this.bytes[++index] ?? 0) << done;
    this.at += width;
    return (field << (32 - width)) >>> (32 - width);
  }

  readSigned(width: number): number {
    return (this.read(width) << (32 - width)) >> (32 - width);
  }

  write(value: number, width: number): void {
    if (width === 0) return;
    const field = (value << (32 - width)) >>> (32 - width);
    let index = this.at >>> 3;
    this.bytes[index]! |= field << (this.at & 7);
    for (let done = 8 - (this.at & 7); done < width; done += 8)
      this.bytes[++index] = field >>> done;
    this.at += width;
  }
}

/** The last sample of a compressed chunk, from which the next one follows. */
class PackedChunk {
  readonly bits: BitCursor;
  readonly value = new DataView(new ArrayBuffer(8));
  time: number;
  step = 0;
  leading = 32;
  trailing = 32;

  constructor(bytes: Buffer, time: number) {
    this.bits = new BitCursor(bytes);
    this.time = time;
  }

  get #width(): number {
    return 64 - this.leading - this.trailing;
  }

  /** Bits between the margins that are in the value's lower half. */
  get #lowWidth(): number {
    return Math.max(0, 32 - this.trailing);
  }

  readTime(): void {
    const { bits } = this;
    let ones = 0;
    while (ones < CHANGE_BITS.length && bits.read(1) === 1) ones++;
    if (ones < CHANGE_BITS.length) this.step += bits.readSigned(CHANGE_BITS[ones]!);
    else this.step += bits.read(32) + bits.readSigned(32) * TWO_32;
    this.time += this.step;
  }

  writeTime(time: number): void {
    const { bits } = this;
    const change = time - this.time - this.step;
    const size = change < 0 ? -change - 0.5 : change;
    const ones = CHANGE_BITS.findIndex((width) => size < 2 ** (width - 1));
    if (ones < 0) {
      bits.write(-1, CHANGE_BITS.length);
      bits.write(change, 32);
      bits.write(Math.floor(change / TWO_32), 32);
    } else {
      bits.write((1 << ones) - 1, ones + 1);
      bits.write(change, CHANGE_BITS[ones]!);
    }
    this.step += change;
    this.time = time;
  }

  readValue(): void {
    const { bits, value } = this;
    if (bits.read(1) === 0) return;
    if (bits.read(1) === 1) {
      this.leading = bits.read(LEADING_BITS);
      this.trailing = 63 - this.leading - bits.read(WIDTH_BITS);
      ensure(this.trailing >= 0);
    }
    const low = bits.read(this.#lowWidth) << this.trailing;
    const high = bits.read(this.#width - this.#lowWidth) << Math.max(0, this.trailing - 32);
    value.setInt32(4, value.getInt32(4) ^ low);
    value.setInt32(0, value.getInt32(0) ^ high);
  }

  writeValue(next: number): void {
    const { bits, value } = this;
    let high = value.getInt32(0);
    let low = value.getInt32(4);
    value.setFloat64(0, next);
    high ^= value.getInt32(0);
    low ^= value.getInt32(4);
    bits.write(Number((high | low) !== 0), 1);
    if ((high | low) === 0) return;
    this.#writeMargins(
      Math.clz32(high | 1),
      low === 0 ? 32 + trailingZeros(high) : trailingZeros(low),
    );
    bits.write(low >>> this.trailing, this.#lowWidth);
    bits.write(high >>> Math.max(0, this.trailing - 32), this.#width - this.#lowWidth);
  }

  /** Keeps the margins if they fit, and if that is shorter. */
  #writeMargins(leading: number, trailing: number): void {
    const saved = leading - this.leading + trailing - this.trailing;
    const areNew =
      leading < this.leading || trailing < this.trailing || saved >= LEADING_BITS + WIDTH_BITS;
    this.bits.write(Number(areNew), 1);
    if (!areNew) return;
    this.leading = leading;
    this.trailing = trailing;
    this.bits.write(leading, LEADING_BITS);
    this.bits.write(this.#width - 1, WIDTH_BITS);
  }
}

function readBytes(reader: RdbReader, size: number): Buffer {
  const bytes = tagged(reader, ModuleItem.STRING).text();
  ensure(bytes.length === size);
  return bytes;
}

function writeBytes(writer: RdbWriter, bytes: Buffer, size: number): void {
  writer.length(ModuleItem.STRING);
  writer.text(bytes, 0, size);
}

/** The results of these two are valid until `reader` is used again. */
export function readPlainChunk(reader: RdbReader): ChunkReader {
  unsigned(reader);
  const count = unsigned(reader);
  const bytes = readBytes(reader, unsigned(reader));
  ensure(count * PLAIN_SAMPLE_BYTES <= bytes.length);
  let at = 0;
  const next = ({ times, values }: SampleList): void => {
    times.push(bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * TWO_32);
    values.push(bytes.readDoubleLE(at + 8));
    at += PLAIN_SAMPLE_BYTES;
  };
  return { count, next };
}

export function readPackedChunk(reader: RdbReader): ChunkReader {
  const size = unsigned(reader);
  const count = unsigned(reader);
  const bitCount = unsigned(reader);
  const firstValue = tagged(reader, ModuleItem.UNSIGNED).uint64();
  const firstTime = unsigned(reader);
  // Only a writer needs the five numbers of the last sample.
  for (let left = 5; left > 0; left--) unsigned(reader);
  const chunk = new PackedChunk(readBytes(reader, size), firstTime);
  ensure(bitCount <= 8 * size);
  chunk.value.setBigUint64(0, firstValue);
  let doneCount = 0;
  const next = ({ times, values }: SampleList): void => {
    if (doneCount++ > 0) {
      chunk.readTime();
      chunk.readValue();
      ensure(chunk.bits.at <= bitCount);
    }
    times.push(chunk.time);
    values.push(chunk.value.getFloat64(0));
  };
  return { count, next };
}

export function writePlainChunk(writer: RdbWriter, { times, values }: SampleList): void {
  const bytes = Buffer.alloc(Math.max(SIZE_MIN, times.length * PLAIN_SAMPLE_BYTES));
  for (let index = 0, at = 0; index < times.length; index++) {
    at = bytes.writeUInt32LE(times[index]! >>> 0, at);
    at = bytes.writeUInt32LE(Math.floor(times[index]! / TWO_32), at);
    at = bytes.writeDoubleLE(values[index]!, at);
  }
  writeUnsigned(writer, times[0] ?? 0, times.length, bytes.length);
  writeBytes(writer, bytes, bytes.length);
}

export function writePackedChunk(writer: RdbWriter, { times, values }: SampleList): void {
  const [firstTime = 0] = times;
  const bytes = Buffer.alloc(SIZE_MIN + times.length * PACKED_SAMPLE_BYTES_MAX);
  const chunk = new PackedChunk(bytes, firstTime);
  chunk.value.setFloat64(0, values[0] ?? 0);
  const firstValue = chunk.value.getBigUint64(0);
  for (let index = 1; index < times.length; index++) {
    chunk.writeTime(times[index]!);
    chunk.writeValue(values[index]!);
  }
  const { bits, time, step, value, leading, trailing } = chunk;
  // Redis reads whole words.
  const size = Math.max(SIZE_MIN, 8 * Math.ceil(bits.at / 64));
  writeUnsigned(writer, size, times.length, bits.at, firstValue, firstTime);
  writeUnsigned(writer, time, step, value.getBigUint64(0), leading, trailing);
  writeBytes(writer, bytes, size);
}
