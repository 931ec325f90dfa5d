/** Bytes that somebody else has made, read from the front. What they promise and do not have is BAD_FORMAT. */
import { CommandError } from "../base/reply-errors.ts";

export const BAD_FORMAT = new CommandError("ERR Bad data format");

export class ByteReader {
  readonly bytes: Buffer;
  /** Where the next byte lies. */
  at = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  /** Passes `count` bytes; returns where they begin. */
  skip(count: number): number {
    const start = this.at;
    if (count > this.bytes.length - start) throw BAD_FORMAT;
    this.at = start + count;
    return start;
  }

  /** The next `count` bytes, where they lie. */
  take(count: number): Buffer {
    const start = this.skip(count);
    return this.bytes.subarray(start, start + count);
  }

  byte(): number {
    return this.bytes[this.skip(1)]!;
  }

  /** A signed integer of up to 6 bytes, little-endian, as text. */
  integerText(bytes: number): Buffer {
    return textOf(this.bytes.readIntLE(this.skip(bytes), bytes));
  }

  /** The same of 8 bytes. */
  longText(): Buffer {
    return textOf(this.bytes.readBigInt64LE(this.skip(8)));
  }
}

export const textOf = (value: number | bigint): Buffer => Buffer.from(`${value}`, "latin1");
