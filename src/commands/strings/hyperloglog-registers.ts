/**
 * The HyperLogLog of Redis, byte for byte: Redis can read the values of dkv, and dkv those of Redis.
 *
 *   offset  size
 *        0     4  magic       "HYLL"
 *        4     1  encoding    0 dense, 1 sparse
 *        5     3  zero
 *        8     8  the estimate, u64 LE; the highest bit is set if it is out of date
 *       16     …  registers
 *
 * Dense: 16,384 registers of 6 bits, the lowest first. Sparse: one opcode for each run of equal registers:
 *
 *   00xxxxxx            ZERO   x + 1 registers of 0
 *   01xxxxxx yyyyyyyy   XZERO  xy + 1 registers of 0
 *   1vvvvvxx            VAL    x + 1 registers of v + 1
 */

import { wordAt } from "../../base/bytes/bytes.ts";
import {
  histogramOf,
  murmurHash,
  packSextets,
  raiseToSextets,
} from "../../base/bytes/word-loops.ts";
import { trailingZeros } from "../../base/memory/bit-set.ts";
import { countBytes } from "../../base/progress.ts";
import { INT64_MIN } from "../../base/text/integer.ts";

const INDEX_BITS = 14;
export const REGISTER_COUNT = 1 << INDEX_BITS;
const HASH_BITS = 64 - INDEX_BITS;
const HEADER_BYTES = 16;
export const DENSE_BYTES = HEADER_BYTES + (REGISTER_COUNT * 6) / 8;
const DENSE = 0;
const SPARSE = 1;
const STALE_BYTE = 15;
const STALE = 0x80;
const MAGIC = Buffer.from("HYLL");

const ZERO_MAX = 64;
const VALUE_MAX = 32;
const VALUE_RUN_MAX = 4;
/** After a change, #join() checks this many opcodes, from the one before the change on. As in Redis. */
const JOINED_OPCODES = 5;

const SEED = 0xadc83b19 | 0;
const ALPHA = 0.7213475204444817;

const unpacked = new Uint8Array(REGISTER_COUNT);

/** Returns the least value that an element with this hash gives its register. */
export const rankOfHash = (low: number, high: number): number => {
  const rest = low >>> INDEX_BITS;
  return 1 + (rest === 0 ? 32 - INDEX_BITS + trailingZeros(high) : trailingZeros(rest));
};

const isXzero = (opcode: number): boolean => (opcode & 0xc0) === 0x40;
const isValue = (opcode: number): boolean => (opcode & 0x80) !== 0;
const valueIn = (opcode: number): number => ((opcode >> 2) & 0x1f) + 1;
const valueRun = (opcode: number): number => (opcode & 3) + 1;
const valueOpcode = (value: number, run: number): number => 0x80 | ((value - 1) << 2) | (run - 1);

/** The opcodes that replace one: a run before the raised register, that register, and a run after it. */
const replacement = Buffer.alloc(5);

/** Writes the opcode of a run at target[at], unless the run is empty. Returns its end. */
const writeRun = (target: Buffer, at: number, value: number, run: number): number => {
  if (run === 0) return at;
  if (run > ZERO_MAX) return target.writeUInt16BE(0x4000 | (run - 1), at);
  target[at] = value === 0 ? run - 1 : valueOpcode(value, run);
  return at + 1;
};

const runAt = (bytes: Buffer, at: number): number => {
  const opcode = bytes[at]!;
  if (isXzero(opcode)) return (((opcode & 0x3f) << 8) | bytes[at + 1]!) + 1;
  // VAL has four bits less than ZERO. A branch between them would often be mispredicted.
  return (opcode & (0x3f >> ((opcode >> 7) << 2))) + 1;
};
const lengthAt = (bytes: Buffer, at: number): number => (isXzero(bytes[at]!) ? 2 : 1);

export class HyperLogLog {
  bytes: Buffer;
  readonly #sparseBytesMax: number;

  private constructor(bytes: Buffer, sparseBytesMax: number) {
    this.bytes = bytes;
    this.#sparseBytesMax = sparseBytesMax;
  }

  static empty(sparseBytesMax: number): HyperLogLog {
    const bytes = Buffer.alloc(HEADER_BYTES + 2);
    MAGIC.copy(bytes);
    bytes[4] = SPARSE;
    writeRun(bytes, HEADER_BYTES, 0, REGISTER_COUNT);
    return new HyperLogLog(bytes, sparseBytesMax);
  }

  /** Returns undefined if the value is not a HyperLogLog. Takes over `bytes` without a copy. */
  static read(bytes: Buffer, sparseBytesMax: number): HyperLogLog | undefined {
    if (bytes.length < HEADER_BYTES || wordAt(bytes, 0) !== wordAt(MAGIC, 0)) return undefined;
    if (bytes[4]! > SPARSE || (bytes[4] === DENSE && bytes.length !== DENSE_BYTES))
      return undefined;
    return new HyperLogLog(bytes, sparseBytesMax);
  }

  get isDense(): boolean {
    return this.bytes[4] === DENSE;
  }

  /** The stored estimate; undefined if it is out of date. */
  get cached(): bigint | undefined {
    if ((this.bytes[STALE_BYTE]! & STALE) !== 0) return undefined;
    return this.bytes.readBigUInt64LE(8);
  }

  set cached(estimate: bigint | undefined) {
    if (estimate === undefined) this.bytes[STALE_BYTE] = this.bytes[STALE_BYTE]! | STALE;
    else this.bytes.writeBigUInt64LE(estimate, 8);
  }

  /** Returns whether a register has changed, or undefined if the value is damaged. */
  add(element: Uint8Array, start: number, end: number): boolean | undefined {
    const hash = murmurHash(element, start, end, SEED);
    return this.#raise(hash[0]! & (REGISTER_COUNT - 1), rankOfHash(hash[0]!, hash[1]!));
  }

  /** Takes over all registers. Returns false if the value is damaged. REQUIRES: none is lower than this value's. */
  raiseAll(registers: Uint8Array): boolean {
    for (let index = 0; index < REGISTER_COUNT; index++) {
      if (registers[index] === 0) continue;
      if (this.isDense) break;
      if (this.#raise(index, registers[index]!) === undefined) return false;
    }
    if (this.isDense) packSextets(registers, this.bytes, HEADER_BYTES);
    return true;
  }

  /** Raises a register to `value` if it is lower. Returns as add(). */
  #raise(index: number, value: number): boolean | undefined {
    countBytes(this.isDense ? 0 : this.bytes.length);
    if (!this.isDense) {
      const isChanged = this.#raiseSparse(index, value);
      if (isChanged !== "too large") return isChanged;
      if (!this.makeDense()) return undefined;
    }
    if (denseAt(this.bytes, index) >= value) return false;
    writeDense(this.bytes, index, value);
    return true;
  }

  #raiseSparse(index: number, value: number): boolean | undefined | "too large" {
    if (value > VALUE_MAX) return "too large";
    const { bytes } = this;
    let before = HEADER_BYTES;
    let first = 0;
    let at = HEADER_BYTES;
    for (; at < bytes.length; at += lengthAt(bytes, at)) {
      const next = first + runAt(bytes, at);
      if (index < next) break;
      before = at;
      first = next;
    }
    if (at >= bytes.length) return undefined;
    const opcode = bytes[at]!;
    const run = runAt(bytes, at);
    const old = isValue(opcode) ? valueIn(opcode) : 0;
    if (old >= value) return false;
    const valueEnd = writeRun(replacement, writeRun(replacement, 0, old, index - first), value, 1);
    const size = writeRun(replacement, valueEnd, old, first + run - 1 - index);
    const grown = size - lengthAt(bytes, at);
    if (grown > 0 && bytes.length + grown > this.#sparseBytesMax) return "too large";
    this.#splice(at, lengthAt(bytes, at), size);
    this.#join(before);
    this.cached = undefined;
    return true;
  }

  /** Replaces `oldSize` bytes at `at` with the first `size` bytes of `replacement`. */
  #splice(at: number, oldSize: number, size: number): void {
    const { bytes } = this;
    this.bytes = Buffer.allocUnsafe(bytes.length + size - oldSize);
    bytes.copy(this.bytes, 0, 0, at);
    replacement.copy(this.bytes, at, 0, size);
    // A damaged value may end within an opcode.
    if (at + oldSize < bytes.length) bytes.copy(this.bytes, at + size, at + oldSize);
  }

  /** Joins neighbouring runs of one value. */
  #join(from: number): void {
    let at = from;
    for (let left = JOINED_OPCODES; left > 0 && at < this.bytes.length; left--) {
      const { bytes } = this;
      const opcode = bytes[at]!;
      const next = at + 1 < bytes.length ? bytes[at + 1]! : 0;
      const run = valueRun(opcode) + valueRun(next);
      const joins =
        isValue(opcode) &&
        isValue(next) &&
        valueIn(opcode) === valueIn(next) &&
        run <= VALUE_RUN_MAX;
      if (!joins) {
        at += lengthAt(bytes, at);
        continue;
      }
      bytes[at + 1] = valueOpcode(valueIn(opcode), run);
      this.#splice(at, 1, 0);
    }
  }

  /** Returns false if the value is damaged. */
  makeDense(): boolean {
    if (this.isDense) return true;
    if (!this.mergeInto(unpacked.fill(0))) return false;
    const dense = Buffer.alloc(DENSE_BYTES);
    this.bytes.copy(dense, 0, 0, HEADER_BYTES);
    dense[4] = DENSE;
    packSextets(unpacked, dense, HEADER_BYTES);
    this.bytes = dense;
    return true;
  }

  /** Computes the estimate. Returns undefined if the value is damaged. */
  estimate(): bigint | undefined {
    return this.mergeInto(unpacked.fill(0)) ? estimateOf(unpacked) : undefined;
  }

  /** Raises `registers` to those of this value. Returns false if it is damaged. */
  mergeInto(registers: Uint8Array): boolean {
    if (!this.isDense) return mergeSparse(this.bytes, registers);
    raiseToSextets(registers, this.bytes, HEADER_BYTES);
    return true;
  }
}

const mergeSparse = (bytes: Buffer, registers: Uint8Array): boolean => {
  let end = 0;
  for (let at = HEADER_BYTES; at < bytes.length; at += lengthAt(bytes, at)) {
    const opcode = bytes[at]!;
    const start = end;
    end += runAt(bytes, at);
    if (end > REGISTER_COUNT) return false;
    if (!isValue(opcode)) continue;
    for (let index = start; index < end; index++)
      registers[index] = Math.max(registers[index]!, valueIn(opcode));
  }
  return end === REGISTER_COUNT;
};

const denseAt = (bytes: Buffer, index: number): number => {
  const bit = index * 6;
  const at = HEADER_BYTES + (bit >> 3);
  return ((bytes[at]! | ((bytes[at + 1] ?? 0) << 8)) >> (bit & 7)) & 0x3f;
};

const writeDense = (bytes: Buffer, index: number, value: number): void => {
  const bit = index * 6;
  const at = HEADER_BYTES + (bit >> 3);
  const shift = bit & 7;
  const word = (bytes[at]! | ((bytes[at + 1] ?? 0) << 8)) & ~(0x3f << shift);
  const changed = word | (value << shift);
  bytes[at] = changed & 0xff;
  if (at + 1 < bytes.length) bytes[at + 1] = changed >> 8;
};

/** Estimates the number of different elements from the registers (Ertl, https://arxiv.org/abs/1702.01284, algorithm 6). */
export const estimateOf = (registers: Uint8Array): bigint => {
  const last = HASH_BITS + 1;
  const histogram = histogramOf(registers);
  let z = REGISTER_COUNT * tau((REGISTER_COUNT - histogram[last]!) / REGISTER_COUNT);
  for (let value = last - 1; value >= 1; value--) z = (z + histogram[value]!) * 0.5;
  z += REGISTER_COUNT * sigma(histogram[0]! / REGISTER_COUNT);
  const estimate = Math.round((ALPHA * REGISTER_COUNT * REGISTER_COUNT) / z);
  // Only registers that a client has written itself get this far. Redis's conversion overflows in the same way.
  return estimate < 2 ** 63 ? BigInt(estimate) : INT64_MIN;
};

const tau = (start: number): number => {
  if (start === 0 || start === 1) return 0;
  let [x, y, z] = [start, 1, 1 - start];
  for (let before = Number.NaN; before !== z;) {
    x = Math.sqrt(x);
    before = z;
    y *= 0.5;
    z -= (1 - x) ** 2 * y;
  }
  return z / 3;
};

const sigma = (start: number): number => {
  if (start === 1) return Number.POSITIVE_INFINITY;
  let [x, y, z] = [start, 1, start];
  for (let before = Number.NaN; before !== z;) {
    x *= x;
    before = z;
    z += x * y;
    y += y;
  }
  return z;
};
