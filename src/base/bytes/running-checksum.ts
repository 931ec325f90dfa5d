/**
 * XXH64 (checksum.ts) of bytes that are not in memory at once. The runtime has no such function. This one is some thirty times
 * slower than its own, so it is only for what does not fit a buffer.
 *
 * Why not xxhash-wasm: it starts asynchronously, and a Worker whose imports await loses its first messages.
 */
import { assert } from "../assert.ts";

export const STRIPE_BYTES = 32;
const P1 = 0x9e3779b185ebca87n;
const P2 = 0xc2b2ae3d27d4eb4fn;
const P3 = 0x165667b19e3779f9n;
const P4 = 0x85ebca77c2b2ae63n;
const [P1_LOW, P1_HIGH] = new Int32Array(BigUint64Array.of(P1).buffer) as unknown as Words;
const [P2_LOW, P2_HIGH] = new Int32Array(BigUint64Array.of(P2).buffer) as unknown as Words;

type Words = [low: number, high: number];

const wrap = (value: bigint) => BigInt.asUintN(64, value);
const rotate = (value: bigint, bits: bigint) => wrap(value << bits) | (value >> (64n - bits));
const mix = (lane: bigint) => wrap(rotate(wrap(lane * P2), 31n) * P1);

/** Returns the upper word of the product of two unsigned words. */
function carryOf(a: number, b: number): number {
  const middle = (Math.imul(a >>> 16, b & 0xffff) + (Math.imul(a & 0xffff, b & 0xffff) >>> 16)) | 0;
  const other = (Math.imul(a & 0xffff, b >>> 16) + (middle & 0xffff)) | 0;
  return (Math.imul(a >>> 16, b >>> 16) + (middle >>> 16) + (other >>> 16)) | 0;
}

export class RunningChecksum {
  readonly #lanes = BigUint64Array.of(P1 + P2, P2, 0n, -P1);
  readonly #words = new Int32Array(this.#lanes.buffer);
  #bytes = 0;

  /** REQUIRES: whole stripes, as words. */
  add(input: Int32Array): void {
    assert(input.byteLength % STRIPE_BYTES === 0, "a part of a stripe");
    const lanes = this.#words;
    for (let at = 0; at < input.length; at += 2) {
      const lane = at & 7;
      const word = input[at]!;
      // lane = rotate(lane + input × P2, 31) × P1, in two words.
      const low = (lanes[lane]! + Math.imul(word, P2_LOW)) | 0;
      const upper = Math.imul(word, P2_HIGH) + Math.imul(input[at + 1]!, P2_LOW);
      const carry = low >>> 0 < lanes[lane]! >>> 0 ? 1 : 0;
      const high = (lanes[lane + 1]! + upper + carryOf(word, P2_LOW) + carry) | 0;
      const turnedLow = (low << 31) | (high >>> 1);
      const turnedHigh = (high << 31) | (low >>> 1);
      lanes[lane] = Math.imul(turnedLow, P1_LOW);
      lanes[lane + 1] =
        Math.imul(turnedLow, P1_HIGH) + Math.imul(turnedHigh, P1_LOW) + carryOf(turnedLow, P1_LOW);
    }
    this.#bytes += input.byteLength;
  }

  /** Returns the checksum of all that was added and then `rest`. REQUIRES: a stripe was added; `rest` is less than one. */
  finish(rest: BigUint64Array): bigint {
    const [a, b, c, d] = this.#lanes;
    let hash = wrap(rotate(a!, 1n) + rotate(b!, 7n) + rotate(c!, 12n) + rotate(d!, 18n));
    for (const lane of this.#lanes) hash = wrap((hash ^ mix(lane)) * P1 + P4);
    hash = wrap(hash + BigInt(this.#bytes + rest.byteLength));
    for (const lane of rest) hash = wrap(rotate(hash ^ mix(lane), 27n) * P1 + P4);
    hash = wrap((hash ^ (hash >> 33n)) * P2);
    hash = wrap((hash ^ (hash >> 29n)) * P3);
    return hash ^ (hash >> 32n);
  }
}
