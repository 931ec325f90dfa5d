/**
 * RaBitQ (Gao and Long, SIGMOD 2024). The code of a point describes r = point − centre, in n dimensions:
 *
 *     id (u32) │ square = |r|² (f32) │ scale = |r|² / Σ|rᵢ| (f32) │ the sign of each rᵢ (n bits)
 *
 * For any t, scale × Σ sign(rᵢ) tᵢ estimates r·t without bias. Its standard deviation is at most |t| × √((n × scale² − square) / (n − 1)).
 *
 *     L2   |query − point|²  = |t|² + square − 2 r·t       with t = query − centre
 *     IP   1 − query·point   = 1 − query·centre − r·t      with t = query
 *
 * The sum comes from tables, one for each four signs. One instruction looks up 16 codes (André and others, VLDB 2015).
 */
import { copyOf, putWord, wordAt } from "../../base/bytes/bytes.ts";
import { Block, LIMIT_AT, Results } from "./kernel-source.ts";
import { Area, kernels } from "./kernels.ts";
import { distanceAt, distanceOf, type Point } from "./points.ts";
import type { VectorSpec } from "./vector-spec.ts";

const SIGNS_AT = 12;
/** Two values of tables have to fit a byte, and the sum of all 16 bits. */
const TABLE_VALUE_MAX = 127;
const SUM_MAX = 0xffff;
/** A lower bound is so many standard deviations below the estimate. The paper's value. */
export const BOUND_DEVIATIONS = 1.9;
const { LEFT, RIGHT, TABLES, TERMS, BOUNDS } = Area;

export const codeBytesOf = (pointBytes: number): number => SIGNS_AT + pointBytes / 32;

export function codeOf(id: number, point: Point, centre: Point): Uint8Array {
  const { bytes, words, floats, addTimes, packSigns } = kernels();
  const square = distanceOf("L2", point, centre);
  addTimes(LEFT, RIGHT, point.length, -1);
  const absoluteSum = packSigns(RIGHT + SIGNS_AT, LEFT, point.length);
  words[RIGHT / 4] = id;
  floats[RIGHT / 4 + 1] = square;
  floats[RIGHT / 4 + 2] = absoluteSum === 0 ? 0 : square / absoluteSum;
  return copyOf(bytes.subarray(RIGHT, RIGHT + codeBytesOf(point.length)));
}

/** Codes in blocks (kernel-source.ts), from bytes[start] to the end. */
export class CodeBlocks {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly codeBytes: number;

  constructor(bytes: Uint8Array, start: number, codeBytes: number) {
    this.bytes = bytes;
    this.start = start;
    this.codeBytes = codeBytes;
  }

  idAt(index: number): number {
    return wordAt(this.bytes, this.#wordOffset(index, 0));
  }

  codeAt(index: number): Uint8Array {
    const code = new Uint8Array(this.codeBytes);
    for (let at = 0; at < SIGNS_AT; at += 4)
      putWord(code, at, wordAt(this.bytes, this.#wordOffset(index, at)));
    for (let at = SIGNS_AT; at < code.length; at++)
      code[at] = this.bytes[this.#byteOffset(index, at)]!;
    return code;
  }

  put(index: number, code: Uint8Array): void {
    for (let at = 0; at < SIGNS_AT; at += 4)
      putWord(this.bytes, this.#wordOffset(index, at), wordAt(code, at));
    for (let at = SIGNS_AT; at < code.length; at++)
      this.bytes[this.#byteOffset(index, at)] = code[at]!;
  }

  #byteOffset(index: number, at: number): number {
    const column = index & (Block.ENTRIES - 1);
    return this.start + (index - column) * this.codeBytes + at * Block.ENTRIES + column;
  }

  #wordOffset(index: number, at: number): number {
    return this.#byteOffset(index, at) + 3 * (index & (Block.ENTRIES - 1));
  }
}

export interface EstimateOptions {
  readonly metric: VectorSpec["metric"];
  /** Results are so many standard deviations below the estimate. */
  readonly deviations: number;
  /** Whether each result is less the point's distance from its centre. */
  readonly isRelative?: boolean;
}

/** Blocks in the kernels' memory. */
export interface LoadedCodes {
  readonly at: number;
  readonly count: number;
}

/** Estimates the distances from one query to coded points. */
export class Estimator {
  readonly #kernels = kernels();
  readonly #codeBytes: number;
  readonly #query: Point;
  readonly #options: EstimateOptions;

  constructor(query: Point, options: EstimateOptions) {
    this.#codeBytes = codeBytesOf(query.length) | 0;
    this.#query = query;
    this.#options = options;
  }

  /** Prepares for the codes around a centre. That holds until the next aim() of any Estimator. */
  aim(centreAt: number): void {
    const { floats, addTimes, dot, widestGroup, tabulate } = this.#kernels;
    const { metric, deviations, isRelative } = this.#options;
    const { length } = this.#query;
    const dimensions = length / 4;
    const tableCount = dimensions / 4;
    const base = distanceAt(metric, this.#query, centreAt);
    if (metric !== "IP") addTimes(LEFT, centreAt, length, -1);
    const middle = Math.floor(Math.min(TABLE_VALUE_MAX, SUM_MAX / tableCount) / 2);
    const unit = widestGroup(LEFT, length) / middle;
    tabulate(TABLES, LEFT, length, unit === 0 ? 0 : 1 / unit, middle);
    const weight = metric === "L2" ? 2 : 1;
    const squareWeight = metric === "IP" || isRelative ? 0 : weight / 2;
    const errorWeight = weight * deviations * Math.sqrt(dot(LEFT, LEFT, length) / (dimensions - 1));
    floats.set(
      [base, squareWeight, weight * unit, middle * tableCount, errorWeight, dimensions],
      TERMS / 4,
    );
  }

  /** Calls `take` for each code whose result is at most `limit`. */
  scan(
    { at, count }: LoadedCodes,
    limit: number,
    take: (result: number, id: number) => void,
  ): void {
    const { estimate, floats, words } = this.#kernels;
    const tableBytes = this.#query.length;
    floats[(TERMS + LIMIT_AT) >> 2] = limit;
    estimate(BOUNDS, at, (at + count * this.#codeBytes) | 0, TABLES, tableBytes, TERMS);
    let results = BOUNDS;
    for (let first = 0; first < count; first += Block.ENTRIES, results += Results.BYTES) {
      const block = (at + first * this.#codeBytes) | 0;
      for (let bits = words[(results + Results.BITS_AT) >> 2]!; bits !== 0; bits &= bits - 1) {
        const column = 31 - Math.clz32(bits & -bits);
        if (first + column < count)
          take(floats[(results >> 2) + column]!, words[(block >> 2) + column]!);
      }
    }
  }

  /** Returns the number of codes whose id has a bit in `bitmap`. */
  countIn({ at, count }: LoadedCodes, bitmap: Int32Array): number {
    const { words } = this.#kernels;
    let sum = 0;
    for (let first = 0; first < count; first += Block.ENTRIES) {
      const start = (at + first * this.#codeBytes) >> 2;
      const end = start + Math.min(Block.ENTRIES, count - first);
      for (let index = start; index < end; index++) {
        const id = words[index]!;
        if (id >>> 5 < bitmap.length) sum += (bitmap[id >>> 5]! >> id) & 1;
      }
    }
    return sum;
  }
}
