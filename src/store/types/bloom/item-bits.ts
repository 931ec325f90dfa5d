/**
 * The bits of an item, as in Redis: a filter cannot be rebuilt from its bits, so only equal bits let it move in and out.
 * They are part of the stored format. With MurmurHash64A,
 *
 *     a = hash(item, seed 0xc6a4a7935bd1e995)      b = hash(item, seed a)      bit i = ((a + i × b) mod 2^64) mod bits of the layer
 *
 * Hot: only hash() allocates.
 */
import { BloomShape } from "../../../base/record/bloom-shape.ts";
import { PART_BYTES, ROOT_SHAPE_OFFSET } from "./bloom-record.ts";

const SEED = 0xc6a4a7935bd1e995n;
const UPCOMING_PARTS_MAX = 512;

/** Exact below 2^52. The operator % is a call into the C library for doubles. */
const remainder = (value: number, divisor: number): number =>
  value - Math.floor(value / divisor) * divisor;

export class ItemBits {
  readonly #hashes = new BigUint64Array(2);
  readonly #words = new Uint32Array(this.#hashes.buffer);

  hash(item: Uint8Array): void {
    const first = Bun.hash.murmur64v2(item, SEED);
    this.#hashes[0] = first;
    this.#hashes[1] = Bun.hash.murmur64v2(item, first);
  }

  /** Returns bit `index` of the last item in a layer of `bits`, which are at most 2^36. */
  at(index: number, bits: number): number {
    const words = this.#words;
    const sum = words[0]! + index * words[2]!;
    const carry = Math.floor(sum / 2 ** 32);
    const low = (sum - carry * 2 ** 32) | 0;
    const high = ((words[1]! | 0) + Math.imul(index, words[3]!) + (carry | 0)) >>> 0;
    const upper = remainder(high * 0x10000 + (low >>> 16), bits);
    return remainder(upper * 0x10000 + (low & 0xffff), bits);
  }
}

/** Returns the parts to load together with a missed one: those of the first item that needs it, and of the items after that. */
export const upcomingParts = (
  root: Uint8Array,
  missed: number,
  items: Iterable<Uint8Array>,
): number[] => {
  const layers = new BloomShape(root.subarray(ROOT_SHAPE_OFFSET)).layers();
  const item = new ItemBits();
  const parts = new Set<number>();
  // One item could have more parts than are loaded.
  if (layers.reduce((sum, { hashes }) => sum + hashes, 0) > UPCOMING_PARTS_MAX) return [];
  for (const each of items) {
    item.hash(each);
    let offset = 0;
    for (const { hashes, bits, bytes } of layers) {
      for (let index = 0; index < hashes; index++)
        parts.add(Math.floor((offset + item.at(index, bits) / 8) / PART_BYTES));
      offset += bytes;
    }
    if (!parts.has(missed)) parts.clear();
    if (parts.size >= UPCOMING_PARTS_MAX) break;
  }
  return [...parts];
};
