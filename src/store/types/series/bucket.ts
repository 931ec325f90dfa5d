/**
 * Aggregates the samples of one bucket after the other, forward or backward in time. Ranges, rules and GROUPBY share it.
 *
 *     follow(the sample before) ─► open() ─► add() … ─► close(the sample after), or `value` if there is none
 *
 * Only `twa` needs the neighbours: it is the mean height of the line through all samples, between the edges of the bucket.
 *
 * Redis computes a variance from the sum of squares, which loses all digits for large values that lie close together. So a bucket also
 * runs Welford's method, on the differences from its first value. Redis's result counts while the two agree.
 *
 * Hot: allocates nothing.
 */
import {
  Aggregation,
  type BucketGrid,
  type BucketState,
} from "../../../base/record/series-shape.ts";

/** The most numbers that Bucket.save() writes. */
export const BUCKET_NUMBERS = 6;
const AGREEMENT = 1e-12;

type Numbers = Record<number, number>;

export class Bucket implements BucketState {
  aggregation: Aggregation;
  duration: number;
  alignment: number;
  start = 0;
  count = 0;
  main = 0;
  second = 0;
  /** For `twa`: the newest point of the line. The time is −1 before the first sample. */
  lastTime = -1;
  lastValue = 0;
  #edge = 0;
  /** For a deviation: the mean is #origin + #mean, and #spread is the sum of the squared distances from it. */
  #origin = 0;
  #mean = 0;
  #spread = 0;

  constructor({
    aggregation = Aggregation.sum,
    duration = 1,
    alignment = 0,
  }: Partial<BucketGrid> = {}) {
    this.aggregation = aggregation;
    this.duration = duration;
    this.alignment = alignment;
  }

  /** The time of the bucket's result. */
  get time(): number {
    return Math.max(0, this.start);
  }

  /** The start of the next bucket. */
  get end(): number {
    return this.start + this.duration;
  }

  get isWeighted(): boolean {
    return this.aggregation === Aggregation.twa;
  }

  get #isDeviation(): boolean {
    return this.aggregation >= Aggregation["std.p"] && this.aggregation <= Aggregation["var.s"];
  }

  get #isCount(): boolean {
    return this.aggregation === Aggregation.count || this.aggregation >= Aggregation.countnan;
  }

  get isTotal(): boolean {
    return this.aggregation === Aggregation.sum || this.#isCount;
  }

  /** True if the result is divided by the number of samples, or by their time. */
  get isMean(): boolean {
    return this.aggregation === Aggregation.avg || this.hasDetails;
  }

  get #dependsOnOrder(): boolean {
    const { aggregation } = this;
    return this.isWeighted || aggregation === Aggregation.first || aggregation === Aggregation.last;
  }

  get hasExtremes(): boolean {
    return this.aggregation <= Aggregation.max || this.aggregation === Aggregation.range;
  }

  /** True if the bucket knows more than a BucketState holds. */
  get hasDetails(): boolean {
    return this.isWeighted || this.#isDeviation;
  }

  /** The count of numbers that save() writes. */
  get width(): number {
    return this.hasDetails ? BUCKET_NUMBERS : 3;
  }

  save(numbers: Numbers, at: number): void {
    numbers[at] = this.count;
    numbers[at + 1] = this.main;
    numbers[at + 2] = this.second;
    if (!this.hasDetails) return;
    numbers[at + 3] = this.isWeighted ? this.lastTime : this.#origin;
    numbers[at + 4] = this.isWeighted ? this.lastValue : this.#mean;
    numbers[at + 5] = this.isWeighted ? 0 : this.#spread;
  }

  load(numbers: Readonly<Numbers>, at: number): this {
    this.count = numbers[at]!;
    this.main = numbers[at + 1]!;
    this.second = numbers[at + 2]!;
    if (!this.hasDetails) return this;
    this.lastTime = this.#origin = numbers[at + 3]!;
    this.lastValue = this.#mean = numbers[at + 4]!;
    this.#spread = numbers[at + 5]!;
    return this;
  }

  /** Derives the details from the BucketState and the newest sample. */
  estimateDetails(time: number, value: number): void {
    if (this.isWeighted) {
      const height = Number.isNaN(value) ? this.main / (time - this.second) : value;
      this.follow(this.count === 0 ? -1 : time, height);
      return;
    }
    this.#origin = this.main / this.count;
    this.#mean = 0;
    this.#spread = this.#varianceOfSquares * this.count;
  }

  startOf(time: number): number {
    const offset = (time - this.alignment) % this.duration;
    return time - (offset < 0 ? offset + this.duration : offset);
  }

  follow(time: number, value: number): void {
    this.lastTime = time;
    this.lastValue = value;
  }

  /** Forgets all samples, also those of earlier buckets. */
  forget(): void {
    this.count = 0;
    this.main = Number.NaN;
    this.follow(-1, 0);
  }

  /** Begins an empty bucket, which is entered at the time `edge`. */
  open(start: number, edge = start): void {
    this.start = start;
    this.#edge = edge;
    this.count = 0;
  }

  #takes(value: number): boolean {
    const { aggregation } = this;
    return Number.isNaN(value)
      ? aggregation >= Aggregation.countnan
      : aggregation !== Aggregation.countnan;
  }

  #begin(time: number, value: number): void {
    this.main = this.second = this.#mean = this.#spread = 0;
    this.#origin = value;
    if (!this.isWeighted) return;
    if (this.lastTime < 0) this.follow(time, value);
    else this.follow(this.#edge, this.#heightAt(this.#edge, time, value));
    this.second = this.lastTime;
  }

  add(time: number, value: number): void {
    if (!this.#takes(value)) return;
    const { aggregation } = this;
    const isFirst = this.count++ === 0;
    if (isFirst) this.#begin(time, value);
    if (aggregation === Aggregation.sum) this.main += value;
    else if (aggregation === Aggregation.avg) this.#addToMean(value);
    else if (this.hasExtremes) {
      if (isFirst || value < this.main) this.main = value;
      if (isFirst || value > this.second) this.second = value;
    } else if (aggregation === Aggregation.twa) {
      this.main += this.#areaUpTo(time, value);
      this.follow(time, value);
    } else if (this.#isDeviation) this.#addToDeviation(value, 1);
    else if (isFirst || aggregation === Aggregation.last) this.main = value;
  }

  /** REQUIRES: `count` has changed by `sign`. */
  #addToDeviation(value: number, sign: 1 | -1): void {
    const distance = sign * (value - this.#origin - this.#mean);
    this.main += sign * value;
    this.second += sign * value * value;
    this.#mean += distance / this.count;
    this.#spread += distance * (value - this.#origin - this.#mean);
  }

  /** Takes in a late sample without the others. Returns false if the result needs them: for `first`, `last`, `twa` and a replaced extreme. */
  amend(old: number | undefined, value: number): boolean {
    if (this.#dependsOnOrder) return false;
    this.add(0, value);
    if (old === undefined || (this.hasExtremes && old === value)) return true;
    this.subtract(old);
    return !this.hasExtremes || (old !== this.main && old !== this.second);
  }

  /** Takes a sample out of a total, an average or a deviation. Other results stay. */
  subtract(old: number): void {
    if (this.#dependsOnOrder || this.hasExtremes || !this.#takes(old) || this.count === 0) return;
    // An imported sum does not know its count.
    if (this.aggregation !== Aggregation.sum) this.count--;
    if (this.#isDeviation) this.#addToDeviation(old, -1);
    else this.main -= this.second === 0 ? old : (old - this.main) / this.count;
  }

  /** Continues from a result. Returns false, and changes nothing, if a result tells too little for that. */
  tryResume(result: number): boolean {
    if (this.isMean || this.aggregation === Aggregation.range) return false;
    // A client may have written any value to the destination.
    if (this.#isCount && !(Number.isSafeInteger(result) && result >= 0)) return false;
    this.count = this.#isCount ? result : 1;
    this.main = result;
    this.second = this.hasExtremes ? result : 0;
    return true;
  }

  /** Adds the samples of another bucket. REQUIRES: both have samples, and the aggregation does not depend on their order. */
  merge(other: Bucket): void {
    const share = other.count / (this.count + other.count);
    const hasSums = this.second + other.second === 0 && Number.isFinite(this.main + other.main);
    if (this.hasExtremes) {
      this.main = Math.min(this.main, other.main);
      this.second = Math.max(this.second, other.second);
    } else if (this.aggregation === Aggregation.avg && !hasSums) {
      this.main = this.value * (1 - share) + other.value * share;
      this.second = 1;
    } else {
      this.main += other.main;
      this.second += other.second;
    }
    if (this.#isDeviation) {
      const distance = other.#origin - this.#origin + (other.#mean - this.#mean);
      this.#mean += distance * share;
      this.#spread += other.#spread + distance * distance * share * this.count;
    }
    this.count += other.count;
  }

  /** Keeps the sum while that is finite, and the mean itself from then on. */
  #addToMean(value: number): void {
    const { count, main } = this;
    const hasSum = this.second === 0;
    if (hasSum && Number.isFinite(main + value)) {
      this.main += value;
      return;
    }
    this.main = (hasSum ? main / count : main * ((count - 1) / count)) + value / count;
    this.second = 1;
  }

  /** The height at `edge` of the line from the last sample to the given one. */
  #heightAt(edge: number, time: number, value: number): number {
    return (
      this.lastValue + ((edge - this.lastTime) * (value - this.lastValue)) / (time - this.lastTime)
    );
  }

  #areaUpTo(time: number, value: number): number {
    return ((this.lastValue + value) * Math.abs(time - this.lastTime)) / 2;
  }

  #meanUpTo(time: number, value: number): number {
    const span = Math.abs(time - this.second);
    return span === 0 ? value : (this.main + this.#areaUpTo(time, value)) / span;
  }

  /** Returns the result of a bucket that is left at `edge`, towards the given sample. NaN ends the line before the edge. */
  close(edge: number, time: number, value: number): number {
    if (!this.isWeighted || Number.isNaN(value)) return this.value;
    return this.#meanUpTo(edge, this.#heightAt(edge, time, value));
  }

  /** Returns the result of an empty bucket with these edges, between the last sample and the given one. */
  valueOfGap(from: number, to: number, time: number, value: number): number {
    const { aggregation } = this;
    if (this.isTotal) return 0;
    if (aggregation === Aggregation.last) return this.main;
    if (!this.isWeighted || this.lastTime < 0) return Number.NaN;
    return (this.#heightAt(from, time, value) + this.#heightAt(to, time, value)) / 2;
  }

  get value(): number {
    const { count, main, second } = this;
    if (this.#isCount) return count;
    if (count === 0) return Number.NaN;
    switch (this.aggregation) {
      case Aggregation.max:
        return second;
      case Aggregation.range:
        return second - main;
      case Aggregation.avg:
        return second === 0 ? main / count : main;
      case Aggregation.twa:
        return this.#meanUpTo(this.lastTime, this.lastValue);
      case Aggregation["var.p"]:
        return this.#variance;
      case Aggregation["var.s"]:
        return this.#sampleVariance;
      case Aggregation["std.p"]:
        return Math.sqrt(this.#variance);
      case Aggregation["std.s"]:
        return Math.sqrt(this.#sampleVariance);
      default:
        return main;
    }
  }

  get #variance(): number {
    const precise = Math.max(0, this.#spread / this.count);
    const plain = this.#varianceOfSquares;
    return Math.abs(plain - precise) <= AGREEMENT * precise ? plain : precise;
  }

  /** Rounding may give a little less than 0. */
  get #varianceOfSquares(): number {
    const { count, main: sum, second: squares } = this;
    return Math.max(0, (squares - (2 * sum * sum) / count + (sum / count) ** 2 * count) / count);
  }

  get #sampleVariance(): number {
    return this.count === 1 ? 0 : (this.#variance * this.count) / (this.count - 1);
  }
}
