/** A Bloom filter in plain code. It shares nothing with the product, so it also pins the hash, which is part of the stored format. */

const MULTIPLIER = 0xc6a4a7935bd1e995n;
const wrap = (value: bigint): bigint => BigInt.asUintN(64, value);
const mix = (value: bigint): bigint => value ^ (value >> 47n);

function murmur(item: Buffer, seed: bigint): bigint {
  let hash = seed ^ wrap(BigInt(item.length) * MULTIPLIER);
  for (let at = 0; at < item.length; at += 8) {
    const word = Buffer.concat([item.subarray(at)], 8).readBigUInt64LE();
    const isWhole = at + 8 <= item.length;
    hash = wrap((hash ^ (isWhole ? mix(wrap(word * MULTIPLIER)) * MULTIPLIER : word)) * MULTIPLIER);
  }
  return mix(wrap(mix(hash) * MULTIPLIER));
}

export function bitsOf(item: Buffer, hashes: number, bits: number): number[] {
  const a = murmur(item, MULTIPLIER);
  const b = murmur(item, a);
  return Array.from({ length: hashes }, (_, at) => Number(wrap(a + BigInt(at) * b) % BigInt(bits)));
}

class Layer {
  readonly bytes: Buffer;
  readonly capacity: number;
  readonly rate: number;
  items = 0;

  constructor(capacity: number, rate: number) {
    const bits = Math.floor((capacity * -Math.log(rate)) / Math.LN2 ** 2);
    this.bytes = Buffer.alloc(8 * Math.ceil(bits / 64));
    this.capacity = capacity;
    this.rate = rate;
  }

  bitsOf(item: Buffer): number[] {
    return bitsOf(item, Math.ceil(-Math.log2(this.rate)), 8 * this.bytes.length);
  }
}

export class FilterModel {
  readonly #layers: Layer[];
  readonly #expansion: number;
  items = 0;

  /** With an `expansion` of 0 it does not scale. */
  constructor(capacity: number, rate: number, expansion: number) {
    this.#layers = [new Layer(capacity, expansion === 0 ? rate : rate / 2)];
    this.#expansion = expansion;
  }

  get bits(): Buffer {
    return Buffer.concat(this.#layers.map(({ bytes }) => bytes));
  }

  add(item: Buffer): "added" | "present" | "full" {
    const has = (layer: Layer) =>
      layer.bitsOf(item).every((bit) => layer.bytes[bit >> 3]! & (1 << (bit & 7)));
    if (this.#layers.some(has)) return "present";
    let last = this.#layers.at(-1)!;
    if (last.items === last.capacity) {
      if (this.#expansion === 0) return "full";
      last = new Layer(last.capacity * this.#expansion, last.rate / 2);
      this.#layers.push(last);
    }
    for (const bit of last.bitsOf(item)) last.bytes[bit >> 3]! |= 1 << (bit & 7);
    last.items++;
    this.items++;
    return "added";
  }
}
