/**
 * The order hash: the 32-bit position of a key within its slot, and the hash under which memory finds it.
 *
 * HalfSipHash-1-3 (https://www.aumasson.jp/siphash/siphash.pdf, the 32-bit variant) keyed by the directory's
 * seed: without the seed nobody can choose keys that share one position. Murmur-like hashes are a little
 * cheaper (7 against 14 ns for 16 bytes) but have collisions that hold for every seed.
 */
import { wordAt } from "../bytes/bytes.ts";
import { countOffset } from "../progress.ts";

export interface HashSeed {
  readonly low: number;
  readonly high: number;
}

/** Hot: free function, primitive arguments. Order hash of bytes[start, end) under a seed, unsigned. */
export const orderHash = (
  bytes: Uint8Array,
  start: number,
  end: number,
  seedLow: number,
  seedHigh: number,
): number => {
  let v0 = seedLow;
  let v1 = seedHigh;
  let v2 = 0x6c796765 ^ seedLow;
  let v3 = 0x74656462 ^ seedHigh;
  let i = start;
  let word = 0;
  const wordsEnd = start + ((end - start) & ~3);
  for (; i <= wordsEnd; i += 4) {
    if (i < wordsEnd) {
      countOffset(i);
      word = wordAt(bytes, i);
    } else {
      // The last word holds the remaining 0 to 3 bytes and the length.
      word = (end - start) << 24;
      if (i < end) word |= bytes[i]!;
      if (i + 1 < end) word |= bytes[i + 1]! << 8;
      if (i + 2 < end) word |= bytes[i + 2]! << 16;
    }
    v3 ^= word;
    v0 = (v0 + v1) | 0;
    v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
    v0 = (v0 << 16) | (v0 >>> 16);
    v2 = (v2 + v3) | 0;
    v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
    v0 = (v0 + v3) | 0;
    v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
    v2 = (v2 + v1) | 0;
    v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
    v2 = (v2 << 16) | (v2 >>> 16);
    v0 ^= word;
  }
  v2 ^= 0xff;
  for (let round = 0; round < 3; round++) {
    v0 = (v0 + v1) | 0;
    v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
    v0 = (v0 << 16) | (v0 >>> 16);
    v2 = (v2 + v3) | 0;
    v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
    v0 = (v0 + v3) | 0;
    v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
    v2 = (v2 + v1) | 0;
    v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
    v2 = (v2 << 16) | (v2 >>> 16);
  }
  return (v1 ^ v3) >>> 0;
};
