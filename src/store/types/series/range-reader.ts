/**
 * Reads a range of a series in steps, for a job or a query.
 *
 *     a step loads a batch ─► filters ─► buckets, and the empty ones between them ─► COUNT ─► the output
 *
 * Only the steps touch the store, and each can run again. The position between two steps is a time, so the series may change there.
 * Samples that are appended after the first step are left out.
 */

import {
  Aggregation,
  type BucketGrid,
  SAMPLE_TIME_MAX,
} from "../../../base/record/series-shape.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import type { Outlet, Steps } from "../../jobs/job.ts";
import { Bucket } from "./bucket.ts";
import { Samples } from "./runs.ts";
import type { Sample, Series } from "./series.ts";

const BATCH_SAMPLES = 512;
/** So many samples are aggregated in the time that one takes to reply. */
const SAMPLES_PER_ELEMENT = 8;
const EMPTY_BUCKETS_MAX = 1_000_000;
const TOO_MANY_BUCKETS = new CommandError(
  `ERR TSDB: a range has at most ${EMPTY_BUCKETS_MAX} empty buckets: use longer buckets, or COUNT`,
);

export interface RangeBuckets extends Omit<BucketGrid, "aggregation"> {
  readonly aggregations: readonly Aggregation[];
  /** If set, `first` and `last` go by time in a reversed range, too. */
  readonly isByTime: boolean;
  /** Added to the start of a bucket for the time of its result. */
  readonly offset: number;
  readonly showsEmpty: boolean;
}

export interface SampleRange {
  readonly from: number;
  readonly to: number;
  readonly isReversed: boolean;
  readonly count: number;
  /** The only times that are wanted, each once and in the order of the reply. */
  readonly times: readonly number[] | undefined;
  readonly values: { readonly min: number; readonly max: number } | undefined;
  readonly buckets: RangeBuckets | undefined;
}

export interface SampleOutlet extends Outlet {
  add(time: number, value: number): void;
  addSeveral(time: number, values: readonly number[]): void;
}

/** Estimates the work for a range, in the elements of a job. */
export function sizeOfRange(
  series: Series,
  { from, to, count, times, values, buckets }: SampleRange,
): number {
  const samples = times?.length ?? series.samples.countBetween(from, to);
  if (buckets === undefined) return values === undefined ? Math.min(samples, count) : samples;
  const span = Math.min(to, series.root.lastTime) - (series.neighbour(-1, 1)?.time ?? 0);
  const all = Math.max(0, Math.min(span, to - from)) / buckets.duration;
  const shown = Math.min(count, all, buckets.showsEmpty ? Infinity : samples);
  return Math.ceil(samples / SAMPLES_PER_ELEMENT + shown) * buckets.aggregations.length;
}

const NO_NUMBER: Sample = { time: -1, value: Number.NaN };
const MIRRORED: Partial<Record<Aggregation, Aggregation>> = {
  [Aggregation.first]: Aggregation.last,
  [Aggregation.last]: Aggregation.first,
};

function numberIn({ times, values, count }: Samples, first: number): Sample | undefined {
  for (let at = first; at < count; at++)
    if (!Number.isNaN(values[at])) return { time: times[at]!, value: values[at]! };
  return undefined;
}

/** Returns the first or the last sample of a range that is not NaN. */
function* findNumber(
  open: () => Series,
  from: number,
  to: number,
  isLast: boolean,
): Steps<Sample | undefined> {
  const found = new Samples();
  for (let low = from, high = to, countMax = 1; low <= high; countMax = BATCH_SAMPLES) {
    yield () => {
      found.count = 0;
      if (isLast) open().samples.readBackward(low, high, countMax, found);
      else open().samples.read(low, high, countMax, found);
    };
    const number = numberIn(found, 0);
    if (number !== undefined || found.count < countMax) return number;
    if (isLast) high = found.times[countMax - 1]! - 1;
    else low = found.times[countMax - 1]! + 1;
  }
  return undefined;
}

/** One object may read the same range of one series after the other. */
export class RangeReader {
  readonly #range: SampleRange;
  readonly #output: SampleOutlet;
  readonly #direction: 1 | -1;
  /** One for each aggregation. They open and close together, and #bucket is the first. */
  readonly #buckets: readonly Bucket[];
  readonly #bucket: Bucket;
  readonly #results: number[] = [];
  readonly #isWeighted: boolean;
  /** Whether `first` and `last` have changed places. */
  readonly #isMirrored: boolean;
  #isOpen = false;
  readonly #batch = new Samples();
  /** The stored samples that are still to be read. */
  #from = 0;
  #to = 0;
  #leftCount = 0;
  #emptyCount = 0;
  /** The start of the first bucket without a result; undefined while no empty bucket can come. */
  #gapStart: number | undefined = undefined;
  /** The first number after the stored samples of the range: that of LATEST, or for `twa` one beyond the range. */
  #final = NO_NUMBER;
  /** The last result of #lookAhead(). */
  #ahead: Sample | undefined = undefined;

  constructor(range: SampleRange, output: SampleOutlet) {
    const { buckets, isReversed } = range;
    this.#range = range;
    this.#output = output;
    this.#direction = isReversed ? -1 : 1;
    this.#isMirrored = isReversed && buckets?.isByTime === true;
    this.#buckets = (buckets?.aggregations ?? []).map(
      (each) =>
        new Bucket({ ...buckets, aggregation: this.#isMirrored ? (MIRRORED[each] ?? each) : each }),
    );
    this.#bucket = this.#buckets[0] ?? new Bucket();
    this.#isWeighted = this.#buckets.some(({ isWeighted }) => isWeighted);
  }

  /** `latest` counts as the newest sample. */
  *read(open: () => Series, latest: Sample | undefined): Steps {
    const { from, to, isReversed, times } = this.#range;
    if (from > to) return;
    yield () => this.#begin(open(), latest);
    const beyond = this.#isWeighted ? yield* this.#findNeighbours(open, latest) : NO_NUMBER;
    const hasLatest =
      latest !== undefined &&
      latest.time >= from &&
      latest.time <= to &&
      times?.includes(latest.time) !== false;
    this.#final = hasLatest && !isReversed ? latest : beyond;
    if (hasLatest && isReversed) yield* this.#takeLatest(open, latest);
    while (this.#from <= this.#to && this.#leftCount > 0) {
      yield () => this.#load(open());
      yield* this.#takeBatch(open);
    }
    if (hasLatest && !isReversed) yield* this.#takeLatest(open, latest);
    this.#close(beyond);
    if (beyond === NO_NUMBER) return;
    const bucket = this.#bucket;
    yield* this.#showGap(
      bucket.startOf(isReversed ? from : to) + this.#direction * bucket.duration,
      beyond,
    );
  }

  #begin(series: Series, latest: Sample | undefined): void {
    const { from, to, count } = this.#range;
    this.#from = from;
    this.#to = Math.min(to, series.root.lastTime, (latest?.time ?? Infinity) - 1);
    this.#leftCount = count;
    this.#emptyCount = 0;
    this.#isOpen = false;
    this.#gapStart = this.#ahead = undefined;
    for (const bucket of this.#buckets) bucket.forget();
  }

  /** Begins the line of `twa` at the number before the range, and returns the number beyond it. */
  *#findNeighbours(open: () => Series, latest: Sample | undefined): Steps<Sample> {
    const { from, to, isReversed } = this.#range;
    const earlier = yield* findNumber(open, 0, from - 1, true);
    const latestBeyond = latest !== undefined && latest.time > to ? latest : undefined;
    const later = (yield* findNumber(open, to + 1, SAMPLE_TIME_MAX, false)) ?? latestBeyond;
    const before = isReversed ? later : earlier;
    if (before !== undefined) {
      for (const bucket of this.#buckets) bucket.follow(before.time, before.value);
      this.#gapStart = this.#bucket.startOf(isReversed ? to : from);
    }
    return (isReversed ? earlier : later) ?? NO_NUMBER;
  }

  /** Returns the next number after a NaN of the batch. */
  *#lookAhead(open: () => Series, at: number): Steps<Sample> {
    const known = this.#ahead;
    if (
      known === NO_NUMBER ||
      (known && this.#direction * (known.time - this.#batch.times[at]!) > 0)
    )
      return known;
    this.#ahead =
      numberIn(this.#batch, at) ??
      (yield* findNumber(open, this.#from, this.#to, this.#range.isReversed)) ??
      this.#final;
    return this.#ahead;
  }

  #load({ samples }: Series): void {
    const { isReversed, times, values, buckets } = this.#range;
    const batch = this.#batch;
    const countMax = Math.min(BATCH_SAMPLES, (values ?? buckets) ? Infinity : this.#leftCount);
    batch.count = 0;
    if (times !== undefined)
      for (const time of times)
        samples.read(Math.max(time, this.#from), Math.min(time, this.#to), countMax, batch);
    else if (isReversed) samples.readBackward(this.#from, this.#to, countMax, batch);
    else samples.read(this.#from, this.#to, countMax, batch);
    if (batch.count < countMax) this.#to = -1;
    else if (isReversed) this.#to = batch.times[countMax - 1]! - 1;
    else this.#from = batch.times[countMax - 1]! + 1;
  }

  *#takeLatest(open: () => Series, { time, value }: Sample): Steps {
    this.#batch.count = 0;
    this.#batch.add(time, value);
    yield* this.#takeBatch(open);
  }

  *#takeBatch(open: () => Series): Steps {
    const { times, values, count } = this.#batch;
    const needsNumber = this.#isWeighted || this.#isMirrored;
    for (let at = this.#takeFrom(0); at < count; at = this.#takeFrom(at + 1)) {
      const time = times[at]!;
      const value = values[at]!;
      const start = this.#bucket.startOf(time);
      const next =
        needsNumber && Number.isNaN(value) ? yield* this.#lookAhead(open, at) : { time, value };
      this.#close(next);
      if (start !== this.#gapStart) yield* this.#showGap(start, next);
      for (const bucket of this.#buckets) {
        bucket.open(start, this.#edgeOf(start, -this.#direction));
        bucket.add(time, value);
      }
      this.#isOpen = true;
    }
    if (this.#output.isFull) yield* this.#output.flush();
  }

  /** Returns the index of the next sample that begins a bucket, or the end of the batch. */
  #takeFrom(first: number): number {
    const { times, values, count } = this.#batch;
    const { values: wanted, buckets } = this.#range;
    const all = this.#buckets;
    const { start, end } = this.#bucket;
    for (let at = first; at < count; at++) {
      const time = times[at]!;
      const value = values[at]!;
      if (wanted !== undefined && !(value >= wanted.min && value <= wanted.max)) continue;
      if (buckets === undefined) this.#show(time, value);
      else if (!this.#isOpen || time < start || time >= end) return at;
      else if (all.length === 1) this.#bucket.add(time, value);
      else for (const bucket of all) bucket.add(time, value);
    }
    return count;
  }

  /** Returns the later (1) or the earlier (−1) end of a bucket's part of the range. */
  #edgeOf(start: number, side: number): number {
    const { from, to } = this.#range;
    return side > 0 ? Math.min(start + this.#bucket.duration, to) : Math.max(start, from);
  }

  /** Shows the open bucket, which the given sample follows. */
  #close(next: Sample): void {
    if (!this.#isOpen) return;
    const { start, duration } = this.#bucket;
    if (this.#range.buckets!.showsEmpty || this.#buckets.some(({ count }) => count > 0))
      this.#showBucket(start, next);
    this.#gapStart = start + this.#direction * duration;
  }

  /** Shows the empty buckets before the one that starts at `end`. */
  *#showGap(end: number, next: Sample): Steps {
    if (this.#gapStart === undefined || !this.#range.buckets!.showsEmpty) return;
    const step = this.#direction * this.#bucket.duration;
    const count = Math.min(this.#leftCount, Math.round((end - this.#gapStart) / step));
    this.#emptyCount += count;
    if (this.#emptyCount > EMPTY_BUCKETS_MAX) throw TOO_MANY_BUCKETS;
    for (let at = 0, start = this.#gapStart; at < count; at++, start += step) {
      this.#showBucket(start, next);
      if (this.#output.isFull) yield* this.#output.flush();
    }
  }

  #resultOf(bucket: Bucket, start: number, { time, value }: Sample): number {
    if (bucket.count > 0 && bucket.start === start)
      return bucket.close(this.#edgeOf(start, this.#direction), time, value);
    // An empty bucket repeats the last value before it, which a reversed range meets next.
    if (this.#isMirrored && bucket.aggregation in MIRRORED)
      return bucket.aggregation === Aggregation.first ? value : Number.NaN;
    return bucket.valueOfGap(this.#edgeOf(start, -1), this.#edgeOf(start, 1), time, value);
  }

  #showBucket(start: number, next: Sample): void {
    if (this.#leftCount === 0) return;
    this.#leftCount--;
    const buckets = this.#buckets;
    for (let at = 0; at < buckets.length; at++)
      this.#results[at] = this.#resultOf(buckets[at]!, start, next);
    this.#output.addSeveral(Math.max(0, start) + this.#range.buckets!.offset, this.#results);
  }

  #show(time: number, value: number): void {
    if (this.#leftCount === 0) return;
    this.#leftCount--;
    this.#output.add(time, value);
  }
}
