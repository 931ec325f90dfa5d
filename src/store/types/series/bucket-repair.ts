/**
 * Computes the buckets of some times again, for all rules of a series. One pass over the samples serves them all.
 *
 * No data changes between the steps, but another series may be open after each.
 */
import { SAMPLE_TIME_MAX } from "../../../base/record/series-shape.ts";
import type { Steps } from "../../jobs/job.ts";
import { Bucket } from "./bucket.ts";
import { Samples } from "./runs.ts";
import type { Sample, Series } from "./series.ts";
import { Prior } from "./series-root.ts";

const STEP_SAMPLES = 4096;
/** Used within one step. */
const beside = new Samples();

export interface RepairOrder {
  /** Ascending. */
  readonly times: readonly number[];
  /** Returns false for a bucket that has to be left out. It opens no other series. */
  includes(series: Series, rule: number, bucket: Bucket): boolean;
  open(): Series;
  /** Called with each closed bucket. An empty one has no value. */
  write(rule: number, time: number, value: number | undefined): void;
}

interface RulePass {
  readonly rule: number;
  readonly bucket: Bucket;
  /** SeriesRule.since. */
  readonly since: number;
  /** The index of a time in the bucket; the number of times after the last bucket. */
  at: number;
}

export class BucketRepair {
  readonly #order: RepairOrder;
  readonly #newest: Sample;
  readonly #batch = new Samples();

  /** REQUIRES: the series has a sample, and no time of the order is after the newest one. */
  constructor(order: RepairOrder) {
    this.#order = order;
    this.#newest = order.open().last!;
  }

  *run(): Steps {
    const { open, times } = this.#order;
    const { root } = open();
    const batch = this.#batch;
    let passes = Array.from({ length: root.ruleCount }, (_, rule) => ({
      rule,
      bucket: root.readRule(rule, new Bucket()),
      since: root.sinceOf(rule),
      at: 0,
    }));
    for (const pass of passes) this.#advance(pass, 0);
    for (let next = 0; ;) {
      passes = passes.filter(({ at }) => at < times.length);
      if (passes.length === 0) return;
      const buckets = passes.map(({ bucket }) => bucket);
      const from = Math.max(next, Math.min(...buckets.map(({ start }) => start)));
      const end = Math.max(...buckets.map((each) => (each.start <= from ? each.end : 0)));
      yield;
      batch.count = 0;
      // The newest sample is added apart from the others, to keep the prior.
      open().samples.readStored(from, Math.min(end, this.#newest.time) - 1, STEP_SAMPLES, batch);
      next = batch.count < STEP_SAMPLES ? end : batch.times[STEP_SAMPLES - 1]! + 1;
      for (const pass of passes) yield* this.#take(pass, next);
    }
  }

  /** Opens the next bucket that has a time from `from` on. */
  #advance(pass: RulePass, from: number): void {
    const { times, open, includes } = this.#order;
    const { bucket } = pass;
    while (pass.at < times.length && times[pass.at]! < from) pass.at++;
    if (pass.at === times.length) return;
    const series = open();
    for (; pass.at < times.length; pass.at++) {
      bucket.open(bucket.startOf(times[pass.at]!));
      if (includes(series, pass.rule, bucket)) break;
    }
    if (bucket.isWeighted) followEarlier(series, bucket);
  }

  /** Adds the batch, which has the samples before `end`. */
  *#take(pass: RulePass, end: number): Steps {
    const { bucket } = pass;
    for (let at = 0; pass.at < this.#order.times.length;) {
      at = addFrom(this.#batch, at, bucket);
      if (bucket.end > end) return;
      this.#finish(pass);
      this.#advance(pass, bucket.end);
      yield;
    }
  }

  #finish({ rule, bucket, since }: RulePass): void {
    const { open, write, times } = this.#order;
    const { time, value } = this.#newest;
    if (since > bucket.time && since < bucket.end) {
      const series = open();
      series.retention.noteComputed(rule, bucket);
      series.save();
    }
    if (bucket.end > time) {
      const series = open();
      // A prior lengthens each later write, so only a series that changes its newest sample gets one.
      const wantsPrior = times.at(-1) === time || series.root.priorOf(rule) !== Prior.NONE;
      series.root.advanceRule(rule, bucket, time, value, wantsPrior ? Prior.COMPLETE : Prior.NONE);
      series.save();
    } else if (bucket.count === 0) write(rule, bucket.time, undefined);
    else if (!bucket.isWeighted) write(rule, bucket.time, bucket.value);
    else {
      beside.count = 0;
      open().samples.readStored(bucket.end, SAMPLE_TIME_MAX, 1, beside);
      write(rule, bucket.time, bucket.close(bucket.end, beside.times[0]!, beside.values[0]!));
    }
  }
}

/** Returns the index of the first sample after the bucket. */
function addFrom({ times, values, count }: Samples, first: number, bucket: Bucket): number {
  const { start, end } = bucket;
  let at = first;
  for (; at < count && times[at]! < end; at++)
    if (times[at]! >= start) bucket.add(times[at]!, values[at]!);
  return at;
}

/** Begins the line of `twa` at the last number of the nearest earlier bucket. A step's worth of NaN interrupts the line, too. */
function followEarlier({ samples }: Series, bucket: Bucket): void {
  const { times, values } = beside;
  beside.count = 0;
  samples.readStoredBackward(0, bucket.start - 1, 1, beside);
  if (beside.count > 0 && Number.isNaN(values[0]))
    samples.readStoredBackward(
      Math.max(0, bucket.startOf(times[0]!)),
      times[0]! - 1,
      STEP_SAMPLES,
      beside,
    );
  const at = values.findIndex((value) => !Number.isNaN(value));
  if (at >= 0 && at < beside.count) bucket.follow(times[at]!, values[at]!);
  else bucket.follow(-1, 0);
}
