/** Bytes that another program has made, read from the front. What they promise and do not have is BAD_FORMAT. */

import { CommandError } from "../base/reply-errors.ts";

export const BAD_FORMAT = new CommandError("ERR Bad data format");

/** A value is well formed, and a part of it is larger than dkv takes. */
export class BeyondLimit extends CommandError {
  /** The reply without its code. */
  get reason(): string {
    return this.reply.replace(/^[A-Z]+ /, "");
  }
}

export function ensure(isWellFormed: boolean): asserts isWellFormed {
  if (!isWellFormed) throw BAD_FORMAT;
}

export class ByteReader {
  /** skip() may replace the buffer, so read this field after that call. */
  bytes: Buffer;
  /** Index of the next byte. */
  at = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  /** Called if fewer than `count` bytes follow `at`. A reader of a file gets more. */
  protected refill(_count: number): void {
    throw BAD_FORMAT;
  }

  /** Passes `count` bytes; returns where they begin. */
  skip(count: number): number {
    if (count > this.bytes.length - this.at) this.refill(count);
    const start = this.at;
    this.at = start + count;
    return start;
  }

  /** Passes `count` bytes that the caller does not need in memory. */
  pass(count: number): void {
    this.skip(count);
  }

  /** The next `count` bytes, without a copy. */
  take(count: number): Buffer {
    const start = this.skip(count);
    return this.bytes.subarray(start, start + count);
  }

  byte(): number {
    const at = this.skip(1);
    return this.bytes[at]!;
  }

  /** A signed integer of up to 6 bytes, little-endian. */
  integer(bytes: number): number {
    const at = this.skip(bytes);
    return this.bytes.readIntLE(at, bytes);
  }

  /** The same of 8 bytes. */
  long(): bigint {
    const at = this.skip(8);
    return this.bytes.readBigInt64LE(at);
  }

  integerText(bytes: number): Buffer {
    return textOf(this.integer(bytes));
  }

  longText(): Buffer {
    return textOf(this.long());
  }
}

const SMALL_TEXTS = Array.from({ length: 128 }, (_, value) => Buffer.from(`${value}`, "latin1"));

/** The caller must not change the result. */
export const textOf = (value: number | bigint): Buffer =>
  value >= 0 && value < SMALL_TEXTS.length
    ? SMALL_TEXTS[Number(value)]!
    : Buffer.from(`${value}`, "latin1");
