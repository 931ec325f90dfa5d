/**
 * CRC-64/Redis, the checksum of RDB files and payloads: polynomial ad93d23594c935a9, bits reflected, no inversions.
 *
 * Check value: "123456789" = e9c6d914c4b8d9ca. A checksum is two 32-bit words, since a bigint a byte would take 100 times as
 * long. Eight bytes go in at once: table k has what a byte becomes after k more bytes.
 */
import { wordAt } from "../base/bytes/bytes.ts";

/** ad93d23594c935a9 reflected. */
const POLYNOMIAL_LOW = 0xac4bc9b5;
const POLYNOMIAL_HIGH = 0x95ac9329;
const STEP_BYTES = 8;
const TABLE_LENGTH = 256;

const lows = new Int32Array(STEP_BYTES * TABLE_LENGTH);
const highs = new Int32Array(STEP_BYTES * TABLE_LENGTH);

for (let index = 0; index < TABLE_LENGTH; index++) {
  let low = index;
  let high = 0;
  for (let bit = 0; bit < 8; bit++) {
    const isOdd = (low & 1) !== 0;
    low = (low >>> 1) | (high << 31);
    high >>>= 1;
    if (!isOdd) continue;
    low ^= POLYNOMIAL_LOW;
    high ^= POLYNOMIAL_HIGH;
  }
  lows[index] = low;
  highs[index] = high;
}
for (let index = TABLE_LENGTH; index < lows.length; index++) {
  const low = lows[index - TABLE_LENGTH]!;
  const high = highs[index - TABLE_LENGTH]!;
  lows[index] = ((low >>> 8) | (high << 24)) ^ lows[low & 0xff]!;
  highs[index] = (high >>> 8) ^ highs[low & 0xff]!;
}

/** The checksum of some bytes. */
export interface Crc64 {
  readonly low: number;
  readonly high: number;
}

const OF_NOTHING: Crc64 = { low: 0, high: 0 };

/** The checksum of `bytes`, behind others whose checksum is `before`. */
export const crc64 = (bytes: Uint8Array, before = OF_NOTHING): Crc64 => {
  let { low, high } = before;
  let at = 0;
  for (const end = bytes.length - STEP_BYTES; at <= end; at += STEP_BYTES) {
    low ^= wordAt(bytes, at);
    high ^= wordAt(bytes, at + 4);
    const a = 0x700 + (low & 0xff);
    const b = 0x600 + ((low >>> 8) & 0xff);
    const c = 0x500 + ((low >>> 16) & 0xff);
    const d = 0x400 + (low >>> 24);
    const e = 0x300 + (high & 0xff);
    const f = 0x200 + ((high >>> 8) & 0xff);
    const g = 0x100 + ((high >>> 16) & 0xff);
    const h = high >>> 24;
    low = lows[a]! ^ lows[b]! ^ lows[c]! ^ lows[d]! ^ lows[e]! ^ lows[f]! ^ lows[g]! ^ lows[h]!;
    high = highs[a]! ^ highs[b]! ^ highs[c]! ^ highs[d]!;
    high ^= highs[e]! ^ highs[f]! ^ highs[g]! ^ highs[h]!;
  }
  for (; at < bytes.length; at++) {
    const index = (low ^ bytes[at]!) & 0xff;
    low = ((low >>> 8) | (high << 24)) ^ lows[index]!;
    high = (high >>> 8) ^ highs[index]!;
  }
  return { low, high };
};

/** As payloads end with it. */
export const checksumBytes = ({ low, high }: Crc64): Buffer => {
  const bytes = Buffer.alloc(STEP_BYTES);
  bytes.writeInt32LE(low, 0);
  bytes.writeInt32LE(high, 4);
  return bytes;
};
