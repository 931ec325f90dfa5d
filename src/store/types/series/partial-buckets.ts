/**
 * Decides for one command which buckets may be computed again, although the retention may have dropped samples of them.
 *
 * A sample at a lost time may be new or loaded again, and nothing tells which. So a result stays, unless the stored samples
 *
 * - gave that result before the command: then the bucket has lost nothing, or has got it all back;
 * - or have each lost time of a series with a fixed interval, whatever their values are;
 * - or exceed it, as a greater count or a new extreme does.
 *
 * Each rule reads its buckets by itself. No data changes between the steps, but another series may be open after each.
 */
import { Aggregation, SAMPLE_TIME_MAX } from "../../../base/record/series-shape.ts";
import type { Steps } from "../../jobs/job.ts";
import { Bucket } from "./bucket.ts";
import { Cadence } from "./cadence.ts";
import { RUN_SAMPLES_MAX, Samples } from "./runs.ts";
import type { Sample, Series } from "./series.ts";

const STEP_SAMPLES = 4096;
/** A sum that has taken late samples is rounded in another order. */
const AGREEMENT = 1e-12;
/** Used within one step. */
const batch = new Samples();

/** The values that a command has replaced, by time; undefined for a new sample. */
export type FormerValues = ReadonlyMap<number, number | undefined>;

interface RuleResults {
  open(): Series;
  /** These two are for closed buckets. An empty one has no value. */
  read(rule: number, time: number): number | undefined;
  write(rule: number, time: number, value: number | undefined): void;
}

/** The stored samples of a bucket. */
interface Survey {
  readonly now: Bucket;
  /** Their result without the changes that the rule has not taken. */
  readonly former: number;
  readonly formerCount: number;
  /** The range of the former values and the new ones. An open `range` has taken both. */
  readonly widestRange: number;
  /** False if any part of the bucket might give that result, since the values are all equal. */
  readonly isTelling: boolean;
  readonly hasNegative: boolean;
  /** The sum of the samples whose times are not among the lost ones. */
  readonly keptSum: number;
  /** True if each lost time of the cadence has a sample again. */
  readonly isReloaded: boolean;
}

function exceeds({ now, hasNegative, keptSum }: Survey, result: number): boolean {
  const { aggregation, value } = now;
  if (aggregation === Aggregation.min) return value < result;
  // With negative values, stored or lost, a part may be greater than the whole.
  if (aggregation === Aggregation.sum && (hasNegative || result < keptSum)) return false;
  return (now.isTotal || now.hasExtremes) && value > result;
}

export class PartialBuckets {
  readonly #results: RuleResults;
  readonly #formerValues: FormerValues;
  /** The starts of the buckets that may be computed, by rule. */
  readonly #cleared: Set<number>[] = [];

  constructor(results: RuleResults, formerValues: FormerValues = new Map()) {
    this.#results = results;
    this.#formerValues = formerValues;
  }

  /** REQUIRES: `series` is the source, and is open. */
  readonly canCompute = (series: Series, rule: number, bucket: Bucket): boolean => {
    const { start } = bucket;
    return (
      series.retention.isWhole(rule, bucket, start) || this.#cleared[rule]?.has(start) === true
    );
  };

  /** Decides on the buckets of late samples that are stored. REQUIRES: the times ascend. */
  *judge(times: readonly number[]): Steps {
    for (const [rule, grid] of this.#grids().entries())
      for (let at = 0, end = 0; at < times.length; at++) {
        if (at % STEP_SAMPLES === 0) yield;
        if (times[at]! < end) continue;
        grid.open(grid.startOf(times[at]!));
        end = grid.end;
        yield* this.#tryClear(rule, grid);
      }
  }

  /**
   * Returns a time of each other bucket that may be computed, and whose line of `twa` leads from a reloaded sample to a late one.
   * Such a bucket was computed before its neighbour was back. REQUIRES: the times ascend.
   */
  *neighbours(rule: number, times: readonly number[]): Steps<number[]> {
    const grid = this.#results.open().root.readRule(rule, new Bucket());
    const found: number[] = [];
    if (!grid.isWeighted) return found;
    for (const [at, time] of times.entries())
      for (const direction of [-1, 1] as const) {
        yield;
        const starts = [time, times[at + direction] ?? Number.NaN].map((one) => grid.startOf(one));
        const near = starts[0] === starts[1] ? undefined : this.#reloadedBeside(time, direction);
        if (near === undefined || starts.includes(grid.startOf(near))) continue;
        grid.open(grid.startOf(near));
        const result = this.#openState(rule, grid) ?? this.#results.read(rule, grid.time);
        if (result !== undefined && (yield* this.#hasEnough(rule, grid))) found.push(near);
      }
    return found;
  }

  /** Returns the time of the nearest sample, if it is among the lost times. */
  #reloadedBeside(time: number, direction: 1 | -1): number | undefined {
    const series = this.#results.open();
    const near = series.neighbour(time, direction)?.time;
    return near !== undefined && series.retention.isLost(near) ? near : undefined;
  }

  /** Decides on the buckets that a removal will cut, and takes its samples out of the results that stay. */
  *prepareRemoval(from: number, to: number): Steps {
    for (const [rule, grid] of this.#grids().entries())
      for (const start of new Set([grid.startOf(from), grid.startOf(to)])) {
        grid.open(start);
        const isCut = grid.time < from || grid.end - 1 > to;
        if (isCut && !(yield* this.#tryClear(rule, grid)))
          yield* this.#subtract(rule, grid, Math.max(from, start), Math.min(to, grid.end - 1));
      }
  }

  #grids(): Bucket[] {
    const { root } = this.#results.open();
    return Array.from({ length: root.ruleCount }, (_, rule) => root.readRule(rule, new Bucket()));
  }

  /** Returns undefined if the bucket is closed. */
  #openState(rule: number, { end }: Bucket): Bucket | undefined {
    const { root } = this.#results.open();
    return end > root.lastTime ? root.readRule(rule, new Bucket()) : undefined;
  }

  *#tryClear(rule: number, grid: Bucket): Steps<boolean> {
    yield;
    const isWhole = this.#results.open().retention.isWhole(rule, grid, grid.start);
    if (!(isWhole || (yield* this.#hasEnough(rule, grid)))) return false;
    this.#cleared[rule] ??= new Set();
    this.#cleared[rule].add(grid.start);
    return true;
  }

  *#hasEnough(rule: number, grid: Bucket): Steps<boolean> {
    const state = this.#openState(rule, grid);
    const result = state?.value ?? this.#results.read(rule, grid.time);
    if (result === undefined || state?.count === 0) return true;
    const survey = yield* this.#survey(grid);
    if (survey.isReloaded) return true;
    const agrees = (value: number) => value === result || Math.abs(value / result - 1) <= AGREEMENT;
    if (grid.aggregation === Aggregation.range && agrees(survey.widestRange)) return true;
    if (state?.isMean !== true) {
      const isTelling = survey.isTelling || survey.formerCount === state?.count;
      return (isTelling && agrees(survey.former)) || exceeds(survey, result);
    }
    // An open mean knows the number of its samples.
    if (survey.now.count !== state.count) return survey.now.count > state.count;
    if (grid.isWeighted && survey.formerCount === state.count) return true;
    return agrees(survey.former) || agrees(survey.now.value);
  }

  *#survey(grid: Bucket): Steps<Survey> {
    const [now, former] = [new Bucket(grid), new Bucket(grid)];
    const spread = new Bucket({ aggregation: Aggregation.range });
    const widest = new Bucket(spread);
    const hasLine = grid.isWeighted && (yield* this.#formerSample(grid.time, grid.end - 1, 1));
    const before = hasLine ? yield* this.#formerSample(0, grid.start - 1, -1) : undefined;
    const after = hasLine ? yield* this.#formerSample(grid.end, SAMPLE_TIME_MAX, 1) : undefined;
    const series = this.#results.open();
    const cadence = Cadence.afterLoss(series);
    const { lostFrom, lostEnd } = series.root;
    const lostCount = cadence?.countBetween(
      Math.max(lostFrom, grid.start),
      Math.min(lostEnd, grid.end),
    );
    let reloadedCount = 0;
    let hasLostTime = false;
    let hasNegative = false;
    let keptSum = 0;
    former.open(grid.start);
    if (before !== undefined && !Number.isNaN(before.value))
      former.follow(before.time, before.value);
    yield* this.#each(grid.time, grid.end - 1, (time, value, isLost) => {
      now.add(time, value);
      hasNegative ||= value < 0;
      if (isLost && cadence?.includes(time)) reloadedCount++;
      if (!(isLost || Number.isNaN(value))) keptSum += value;
      if (!isLost) widest.add(time, value);
      const old = grid.isTotal && !isLost ? value : this.#formerValue(time, value);
      if (old === undefined) return;
      former.add(time, old);
      spread.add(time, old);
      widest.add(time, old);
      hasLostTime ||= isLost;
    });
    return {
      now,
      former: after === undefined ? former.value : former.close(grid.end, after.time, after.value),
      formerCount: former.count,
      widestRange: widest.value,
      isTelling:
        grid.isTotal || grid.hasExtremes || hasLostTime || spread.value > 0 || lostCount === 0,
      hasNegative,
      keptSum,
      isReloaded: reloadedCount > 0 && reloadedCount === lostCount,
    };
  }

  #formerValue(time: number, value: number): number | undefined {
    return this.#formerValues.has(time) ? this.#formerValues.get(time) : value;
  }

  /** Returns the first or the last sample that a range had before the command. */
  *#formerSample(first: number, last: number, direction: 1 | -1): Steps<Sample | undefined> {
    for (let from = first, to = last; ;) {
      yield;
      const { samples } = this.#results.open();
      batch.count = 0;
      if (direction === 1) samples.readStored(from, to, RUN_SAMPLES_MAX, batch);
      else samples.readStoredBackward(from, to, RUN_SAMPLES_MAX, batch);
      const { times, values, count } = batch;
      for (let at = 0; at < count; at++) {
        const value = this.#formerValue(times[at]!, values[at]!);
        if (value !== undefined) return { time: times[at]!, value };
      }
      if (count < RUN_SAMPLES_MAX) return undefined;
      if (direction === 1) from = times[count - 1]! + 1;
      else to = times[count - 1]! - 1;
    }
  }

  *#subtract(rule: number, grid: Bucket, from: number, to: number): Steps {
    const state = this.#openState(rule, grid);
    const bucket = state ?? grid;
    if (state === undefined && !grid.tryResume(this.#results.read(rule, grid.time)!)) return;
    yield* this.#each(from, to, (_, value, isLost) => {
      if (!isLost) bucket.subtract(value);
    });
    if (state === undefined)
      return this.#results.write(rule, grid.time, grid.count > 0 ? grid.value : undefined);
    const series = this.#results.open();
    series.root.writeRule(rule, state);
    series.save();
  }

  *#each(from: number, to: number, take: (time: number, value: number, isLost: boolean) => void) {
    for (let next = from; ; next = batch.times[STEP_SAMPLES - 1]! + 1) {
      yield;
      const { samples, retention } = this.#results.open();
      batch.count = 0;
      samples.readStored(next, to, STEP_SAMPLES, batch);
      const { times, values, count } = batch;
      for (let at = 0; at < count; at++)
        take(times[at]!, values[at]!, retention.isLost(times[at]!));
      if (count < STEP_SAMPLES) return;
    }
  }
}
