/**
 * A run is up to 64 samples in the order of their times: one item of a series's tree. All numbers in its value are varints.
 *
 *     key     the first time (u64 BE), the number of samples (1)
 *     value   form (1), the least step between two times, [each step minus that], the values
 *
 *     form    bit 7     the steps are listed; otherwise all are the least one
 *             0 to 15   each value is an integer / 10^form, stored as the zigzag difference from the integer before
 *             16        each value is XORed with the one before: a byte with the numbers of its leading (high half) and its
 *                       stored bytes, then these; the others are zero
 *             17        each value is a double, BE
 *
 * Why not XOR alone, as Gorilla has it: measurements are decimal, and 21.3 ^ 21.4 has six bytes of noise.
 *
 * Hot: allocates nothing once the arrays have grown.
 */
import { readVarint, varintEnd, writeVarint } from "../../../base/bytes/varint.ts";
import type { ItemPage } from "../trees/item-page.ts";
import { weightAt } from "../trees/item-tree.ts";
import { TreeKey, viewOf } from "../trees/tree-key.ts";

export const RUN_SAMPLES_MAX = 64;
const DOUBLE_BYTES = 8;
export const RUN_KEY_BYTES = DOUBLE_BYTES + 1;
const HAS_STEPS = 0x80;
const XORED = 16;
const PLAIN = 17;
const SCALES = Array.from({ length: XORED }, (_, digits) => Number(`1e${digits}`));
/** Twice the difference of two such integers is exact. */
const INTEGER_MAX = 2 ** 50;
const TWO_32 = 0x1_0000_0000;

/** The arrays may be longer than `count`. */
export class Samples {
  readonly times: number[] = [];
  readonly values: number[] = [];
  count = 0;

  add(time: number, value: number): void {
    this.times[this.count] = time;
    this.values[this.count++] = value;
  }

  /** Returns the number of samples before `time`. */
  countBefore(time: number): number {
    let at = this.count;
    while (at > 0 && this.times[at - 1]! >= time) at--;
    return at;
  }

  /** Adds or replaces a sample. Returns the number of new ones. */
  put(time: number, value: number): number {
    const { times, values } = this;
    const at = this.countBefore(time);
    const isNew = at === this.count || times[at] !== time;
    if (isNew) {
      this.add(time, value);
      times.copyWithin(at + 1, at, this.count - 1);
      values.copyWithin(at + 1, at, this.count - 1);
    }
    times[at] = time;
    values[at] = value;
    return Number(isNew);
  }

  /** Removes the times from `from` to `to`. Returns their number. */
  remove(from: number, to: number): number {
    const start = this.countBefore(from);
    const end = this.countBefore(to + 1);
    this.times.copyWithin(start, end, this.count);
    this.values.copyWithin(start, end, this.count);
    this.count -= end - start;
    return end - start;
  }
}

export class RunKey extends TreeKey {
  constructor() {
    super(Buffer.alloc(RUN_KEY_BYTES));
  }

  set(time: number, count: number): this {
    this.view.setUint32(0, Math.floor(time / TWO_32));
    this.view.setUint32(4, time >>> 0);
    this.bytes[DOUBLE_BYTES] = count;
    return this;
  }
}

/** Holds the result of encodeRun(). */
export const encodedRun = Buffer.alloc((2 * DOUBLE_BYTES + 2) * RUN_SAMPLES_MAX);
/** The value before, and its XOR with the current one. */
const bits = new Uint8Array(2 * DOUBLE_BYTES);
const bitsView = viewOf(bits);

const isDecimal = (value: number, scale: number): boolean => {
  // The sum turns −0 into 0.
  const integer = Math.round(value * scale) + 0;
  return Math.abs(integer) <= INTEGER_MAX && Object.is(integer / scale, value);
};

const formOf = (values: readonly number[], start: number, end: number): number => {
  let form = 0;
  for (let at = start; at < end && form < XORED;)
    if (isDecimal(values[at]!, SCALES[form]!)) at++;
    else {
      form++;
      at = start;
    }
  return form;
};

const writeXored = (offset: number, value: number): number => {
  bitsView.setFloat64(DOUBLE_BYTES, value);
  let first = 0;
  let end = DOUBLE_BYTES;
  while (first < end && bits[first] === bits[DOUBLE_BYTES + first]) first++;
  while (first < end && bits[end - 1] === bits[DOUBLE_BYTES + end - 1]) end--;
  let at = offset;
  encodedRun[at++] = (first << 4) | (end - first);
  for (let i = first; i < end; i++) {
    encodedRun[at++] = bits[i]! ^ bits[DOUBLE_BYTES + i]!;
    bits[i] = bits[DOUBLE_BYTES + i]!;
  }
  return at;
};

const writeTimes = (times: readonly number[], start: number, end: number): number => {
  const span = times[end - 1]! - times[start]!;
  let least = span;
  for (let i = start + 1; i < end; i++) least = Math.min(least, times[i]! - times[i - 1]!);
  let at = writeVarint(encodedRun, 1, least);
  if (least * (end - start - 1) === span) return at;
  encodedRun[0]! |= HAS_STEPS;
  for (let i = start + 1; i < end; i++)
    at = writeVarint(encodedRun, at, times[i]! - times[i - 1]! - least);
  return at;
};

/** Encodes the samples [start, end), and returns the number of bytes. */
export const encodeRun = (
  { times, values }: Samples,
  start: number,
  end: number,
  isCompressed: boolean,
): number => {
  const form = isCompressed ? formOf(values, start, end) : PLAIN;
  encodedRun[0] = form;
  let at = writeTimes(times, start, end);
  bitsView.setFloat64(0, 0);
  for (let i = start, before = 0; i < end; i++)
    if (form === PLAIN) at = encodedRun.writeDoubleBE(values[i]!, at);
    else if (form === XORED) at = writeXored(at, values[i]!);
    else {
      const change = Math.round(values[i]! * SCALES[form]!) - before;
      at = writeVarint(encodedRun, at, change < 0 ? -2 * change - 1 : 2 * change);
      before += change;
    }
  return at;
};

const readDecimals = (bytes: Buffer, start: number, scale: number, run: Samples): number => {
  let at = start;
  for (let i = 0, integer = 0; i < run.count; i++) {
    const zigzag = readVarint(bytes, at);
    integer += (zigzag & 1) === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
    run.values[i] = integer / scale;
    at = varintEnd(bytes, at);
  }
  return at;
};

const readXored = (bytes: Buffer, start: number, run: Samples): number => {
  let at = start;
  bitsView.setFloat64(0, 0);
  for (let i = 0; i < run.count; i++) {
    const first = bytes[at]! >>> 4;
    const end = first + (bytes[at++]! & 0xf);
    for (let byte = first; byte < end; byte++) bits[byte]! ^= bytes[at++]!;
    run.values[i] = bitsView.getFloat64(0);
  }
  return at;
};

/** Fills `run` from an item. Returns the offset after its last value. */
export const decodeRun = (leaf: ItemPage, index: number, run: Samples): number => {
  const { bytes, view } = leaf;
  const keyAt = leaf.keyAt(index);
  const start = leaf.valueAt(index);
  const form = bytes[start]! & ~HAS_STEPS;
  const hasSteps = form !== bytes[start];
  const least = readVarint(bytes, start + 1);
  let at = varintEnd(bytes, start + 1);
  let time = view.getUint32(keyAt) * TWO_32 + view.getUint32(keyAt + 4);
  run.count = weightAt(leaf, index);
  run.times[0] = time;
  for (let i = 1; i < run.count; i++) {
    time += least;
    if (hasSteps) {
      time += readVarint(bytes, at);
      at = varintEnd(bytes, at);
    }
    run.times[i] = time;
  }
  if (form < XORED) return readDecimals(bytes, at, SCALES[form]!, run);
  if (form === XORED) return readXored(bytes, at, run);
  for (let i = 0; i < run.count; i++, at += DOUBLE_BYTES) run.values[i] = view.getFloat64(at);
  return at;
};

/** As decodeRun(), for an item that may be damaged. Returns false if it is no run. */
export const isSoundRun = (leaf: ItemPage, index: number, run: Samples): boolean => {
  const count = weightAt(leaf, index);
  if (leaf.keyBytes(index) !== RUN_KEY_BYTES || count === 0 || count > RUN_SAMPLES_MAX)
    return false;
  if ((leaf.bytes[leaf.valueAt(index)]! & ~HAS_STEPS) > PLAIN) return false;
  try {
    return decodeRun(leaf, index, run) === leaf.valueEnd(index);
  } catch (error) {
    if (error instanceof RangeError) return false;
    throw error;
  }
};
