/**
 * Aggregates the samples of one bucket after the other, forward or backward in time. Ranges, rules and GROUPBY share it.
 *
 *     follow(the sample before) ─► begin(first sample) ─► add() … ─► close(the sample after), or `value` if there is none
 *
 * Only `twa` needs the neighbours: it is the mean height of the line through all samples, between the edges of the bucket.
 *
 * Hot: allocates nothing.
 */
import {
  Aggregation,
  type BucketGrid,
  type BucketState,
} from "../../../base/record/series-shape.ts";

export class Bucket implements BucketState {
  aggregation: Aggregation;
  duration: number;
  alignment: number;
  start = 0;
  count = 0;
  main = 0;
  second = 0;
  /** −1 before the first sample. */
  #lastTime = -1;
  #lastValue = 0;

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

  startOf(time: number): number {
    const offset = (time - this.alignment) % this.duration;
    return time - (offset < 0 ? offset + this.duration : offset);
  }

  follow(time: number, value: number): void {
    this.#lastTime = time;
    this.#lastValue = value;
  }

  /** Opens the bucket of a sample, and adds that. The bucket is entered at the time `edge`. */
  begin(edge: number, time: number, value: number): void {
    this.start = this.startOf(time);
    this.count = this.main = this.second = 0;
    if (this.aggregation === Aggregation.twa) {
      if (this.#lastTime < 0) this.follow(time, value);
      else this.follow(edge, this.#heightAt(edge, time, value));
      this.second = this.#lastTime;
    }
    this.add(time, value);
  }

  add(time: number, value: number): void {
    const { aggregation } = this;
    const isFirst = this.count++ === 0;
    if (aggregation === Aggregation.sum) this.main += value;
    else if (aggregation === Aggregation.avg) this.#addToMean(value);
    else if (aggregation <= Aggregation.max || aggregation === Aggregation.range) {
      if (isFirst || value < this.main) this.main = value;
      if (isFirst || value > this.second) this.second = value;
    } else if (aggregation === Aggregation.twa) {
      this.main += this.#areaUpTo(time, value);
      this.follow(time, value);
    } else if (aggregation >= Aggregation["std.p"]) {
      this.main += value;
      this.second += value * value;
    } else if (isFirst || aggregation === Aggregation.last) this.main = value;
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
      this.#lastValue +
      ((edge - this.#lastTime) * (value - this.#lastValue)) / (time - this.#lastTime)
    );
  }

  #areaUpTo(time: number, value: number): number {
    return ((this.#lastValue + value) * Math.abs(time - this.#lastTime)) / 2;
  }

  #meanUpTo(time: number, value: number): number {
    const span = Math.abs(time - this.second);
    return span === 0 ? value : (this.main + this.#areaUpTo(time, value)) / span;
  }

  /** Returns the result of a bucket that is left at `edge`, towards the given sample. */
  close(edge: number, time: number, value: number): number {
    if (this.aggregation !== Aggregation.twa) return this.value;
    return this.#meanUpTo(edge, this.#heightAt(edge, time, value));
  }

  /** Returns the result of an empty bucket with these edges, between the last sample and the given one. */
  valueOfGap(from: number, to: number, time: number, value: number): number {
    const { aggregation } = this;
    if (aggregation === Aggregation.sum || aggregation === Aggregation.count) return 0;
    if (aggregation === Aggregation.last) return this.main;
    if (aggregation !== Aggregation.twa) return Number.NaN;
    return (this.#heightAt(from, time, value) + this.#heightAt(to, time, value)) / 2;
  }

  get value(): number {
    const { count, main, second } = this;
    if (this.aggregation === Aggregation.count) return count;
    if (count === 0) return Number.NaN;
    switch (this.aggregation) {
      case Aggregation.max:
        return second;
      case Aggregation.range:
        return second - main;
      case Aggregation.avg:
        return second === 0 ? main / count : main;
      case Aggregation.twa:
        return this.#meanUpTo(this.#lastTime, this.#lastValue);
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

  /** Rounding may give a little less than 0. */
  get #variance(): number {
    const { count, main: sum, second: squares } = this;
    return Math.max(0, (squares - (2 * sum * sum) / count + (sum / count) ** 2 * count) / count);
  }

  get #sampleVariance(): number {
    return this.count === 1 ? 0 : (this.#variance * this.count) / (this.count - 1);
  }
}
