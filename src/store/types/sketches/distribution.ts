/**
 * The estimates of a compressed t-digest. They lie on a line through points (rank, value), both ascending. A node has a point at its
 * middle. A single sample has one at each of its edges, and so have the minimum and the maximum.
 */
import { type DigestNode, weightOf } from "../../../base/record/sketch-shape.ts";
import { between, type Digest } from "./t-digest.ts";

/** Returns how many of the ascending `numbers` come before the first that `isAfter`. */
function countBefore(numbers: readonly number[], isAfter: (each: number) => boolean): number {
  let low = 0;
  for (let high = numbers.length; low < high;) {
    const middle = (low + high) >> 1;
    if (isAfter(numbers[middle]!)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** The methods REQUIRE that `total` is not 0. */
export class Distribution {
  readonly total: number;
  readonly min: number;
  readonly max: number;
  readonly #nodes: readonly DigestNode[];
  readonly #ranks: number[] = [];
  readonly #values: number[] = [];
  /** The ranks at which the node of each point begins and ends. */
  readonly #starts: number[] = [];
  readonly #ends: number[] = [];

  constructor({ shape, nodes }: Digest) {
    this.total = weightOf(shape);
    this.min = shape.min;
    this.max = shape.max;
    this.#nodes = nodes;
    this.#addNode(0, this.min, 1);
    let before = 0;
    for (const { mean, weight } of nodes) {
      if (weight > 1 || (before > 0 && before < this.total - 1))
        this.#addNode(before, mean, weight);
      before += weight;
    }
    if (this.total > 1) this.#addNode(this.total - 1, this.max, 1);
  }

  #addNode(start: number, mean: number, weight: number): void {
    for (const offset of weight === 1 ? [0, 1] : [weight / 2]) {
      this.#ranks.push(start + offset);
      this.#values.push(mean);
      this.#starts.push(start);
      this.#ends.push(start + weight);
    }
  }

  valueAt(rank: number): number {
    const ranks = this.#ranks;
    const next = countBefore(ranks, (each) => each > rank);
    if (next === ranks.length) return this.max;
    const [low, high] = [this.#values[next - 1]!, this.#values[next]!];
    const [passed, ahead] = [rank - ranks[next - 1]!, ranks[next]! - rank];
    // This form has Redis's last digits, but can overflow.
    const value = (low * ahead + high * passed) / (ahead + passed);
    return value >= low && value <= high ? value : between(low, high, passed, ahead + passed);
  }

  /** Returns the weight below `value`, and half of that at it. */
  rankOf(value: number): number {
    const values = this.#values;
    const first = countBefore(values, (each) => each >= value);
    const next = countBefore(values, (each) => each > value);
    if (first < next) return (this.#starts[first]! + this.#ends[next - 1]!) / 2;
    if (next === 0) return 0;
    if (next === values.length) return this.total;
    // Halve first, so the difference cannot overflow.
    const from = values[next - 1]! / 2;
    return between(
      this.#ranks[next - 1]!,
      this.#ranks[next]!,
      value / 2 - from,
      values[next]! / 2 - from,
    );
  }

  /** Returns the mean of the samples between two quantiles. */
  trimmedMean(low: number, high: number): number {
    const from = Math.floor(low * this.total);
    const to = Math.ceil(high * this.total);
    let before = 0;
    let sum = 0;
    for (const { mean, weight } of this.#nodes) {
      sum += mean * Math.max(0, Math.min(to, before + weight) - Math.max(from, before));
      before += weight;
    }
    return sum / (to - from);
  }
}
