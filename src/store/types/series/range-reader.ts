/**
 * Reads a range of a series in steps, for a job or a query.
 *
 *     a step loads a batch ─► filters ─► buckets, and the empty ones between them ─► COUNT ─► the output
 *
 * Only the steps touch the store, and each can run again. The position between two steps is a time, so the series may change there.
 * Samples that are appended after the first step are left out.
 */

import { Aggregation, type BucketGrid } from "../../../base/record/series-shape.ts";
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

export interface RangeBuckets extends BucketGrid {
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
  return Math.ceil(samples / SAMPLES_PER_ELEMENT + shown);
}

/** One object may read the same range of one series after the other. */
export class RangeReader {
  readonly #range: SampleRange;
  readonly #output: SampleOutlet;
  readonly #direction: 1 | -1;
  readonly #bucket: Bucket;
  readonly #batch = new Samples();
  /** The stored samples that are still to be read. */
  #from = 0;
  #to = 0;
  #leftCount = 0;
  #emptyCount = 0;
  /** The start of the first bucket without a result; undefined while no empty bucket can come. */
  #gapStart: number | undefined = undefined;
  /** For `twa`: the first sample beyond the range. */
  #beyond: Sample | undefined = undefined;

  constructor(range: SampleRange, output: SampleOutlet) {
    this.#range = range;
    this.#output = output;
    this.#direction = range.isReversed ? -1 : 1;
    this.#bucket = new Bucket(range.buckets);
  }

  /** `latest` counts as the newest sample. */
  *read(open: () => Series, latest: Sample | undefined): Steps {
    const { from, to, isReversed } = this.#range;
    if (from > to) return;
    yield () => this.#begin(open(), latest);
    if (isReversed) yield* this.#takeLatest(latest);
    while (this.#from <= this.#to && this.#leftCount > 0) {
      yield () => this.#load(open());
      yield* this.#takeBatch();
    }
    if (!isReversed) yield* this.#takeLatest(latest);
    const bucket = this.#bucket;
    const beyond = this.#beyond;
    if (beyond !== undefined) {
      const end = bucket.startOf(isReversed ? from : to) + this.#direction * bucket.duration;
      this.#close(beyond.time, beyond.value);
      yield* this.#showGap(end, beyond);
    } else if (bucket.count > 0) this.#showBucket(bucket.start, bucket.value);
  }

  #begin(series: Series, latest: Sample | undefined): void {
    const { from, to, count, isReversed, buckets } = this.#range;
    const isWeighted = buckets?.aggregation === Aggregation.twa;
    const earlier = isWeighted ? series.neighbour(from, -1) : undefined;
    const latestBeyond = latest !== undefined && latest.time > to ? latest : undefined;
    const later = isWeighted ? (series.neighbour(to, 1) ?? latestBeyond) : undefined;
    const before = isReversed ? later : earlier;
    this.#beyond = isReversed ? earlier : later;
    this.#from = from;
    this.#to = Math.min(to, series.root.lastTime, (latest?.time ?? Infinity) - 1);
    this.#leftCount = count;
    this.#emptyCount = this.#bucket.count = 0;
    this.#bucket.follow(before?.time ?? -1, before?.value ?? 0);
    this.#gapStart = before && this.#bucket.startOf(isReversed ? to : from);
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

  *#takeLatest(latest: Sample | undefined): Steps {
    const { from, to, times } = this.#range;
    if (latest === undefined || latest.time < from || latest.time > to) return;
    if (times?.includes(latest.time) === false) return;
    this.#batch.count = 0;
    this.#batch.add(latest.time, latest.value);
    yield* this.#takeBatch();
  }

  *#takeBatch(): Steps {
    const { times, values, count } = this.#batch;
    const bucket = this.#bucket;
    for (let at = this.#takeFrom(0); at < count; at = this.#takeFrom(at + 1)) {
      const time = times[at]!;
      const value = values[at]!;
      const start = bucket.startOf(time);
      this.#close(time, value);
      if (start !== this.#gapStart) yield* this.#showGap(start, { time, value });
      bucket.begin(this.#edgeOf(start, -this.#direction), time, value);
    }
    if (this.#output.isFull) yield* this.#output.flush();
  }

  /** Returns the index of the next sample that begins a bucket, or the end of the batch. */
  #takeFrom(first: number): number {
    const { times, values, count } = this.#batch;
    const { values: wanted, buckets } = this.#range;
    const bucket = this.#bucket;
    const { start, end } = bucket;
    for (let at = first; at < count; at++) {
      const time = times[at]!;
      const value = values[at]!;
      if (wanted !== undefined && !(value >= wanted.min && value <= wanted.max)) continue;
      if (buckets === undefined) this.#show(time, value);
      else if (bucket.count > 0 && time >= start && time < end) bucket.add(time, value);
      else return at;
    }
    return count;
  }

  /** Returns the later (1) or the earlier (−1) end of a bucket's part of the range. */
  #edgeOf(start: number, side: number): number {
    const { from, to } = this.#range;
    return side > 0 ? Math.min(start + this.#bucket.duration, to) : Math.max(start, from);
  }

  /** Shows the open bucket, which the given sample follows. */
  #close(time: number, value: number): void {
    const { start, duration, count } = this.#bucket;
    if (count === 0) return;
    this.#showBucket(start, this.#bucket.close(this.#edgeOf(start, this.#direction), time, value));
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
      const from = this.#edgeOf(start, -1);
      this.#showBucket(
        start,
        this.#bucket.valueOfGap(from, this.#edgeOf(start, 1), next.time, next.value),
      );
      if (this.#output.isFull) yield* this.#output.flush();
    }
  }

  #showBucket(start: number, value: number): void {
    this.#show(Math.max(0, start) + this.#range.buckets!.offset, value);
  }

  #show(time: number, value: number): void {
    if (this.#leftCount === 0) return;
    this.#leftCount--;
    this.#output.add(time, value);
  }
}
