/**
 * Drops the samples that the retention hides. Two kinds stay stored for a while:
 *
 * - those that only the newest 64 samples hide, so that TS.DEL can take back a timestamp that is far ahead;
 * - the rest of each bucket that a late sample can still reach, and the sample before it, so that a rule can compute it again.
 *
 * A bucket may lack samples all the same: after an import, after a change of the retention, or if it is very long (partial-buckets.ts).
 */
import { Aggregation, SAMPLE_TIME_MAX } from "../../../base/record/series-shape.ts";
import { Bucket } from "./bucket.ts";
import { Samples } from "./runs.ts";
import type { SeriesRoot } from "./series-root.ts";
import type { StoredSamples } from "./stored-samples.ts";

const REVOCABLE_SAMPLES = 64;
/** A bucket of more retentions keeps no samples: a total of all times would switch the retention off. */
const BUCKET_RETENTIONS_MAX = 1000;
const found = new Samples();
const grid = new Bucket();

export class SeriesRetention {
  readonly #root: SeriesRoot;
  readonly #samples: StoredSamples;

  constructor(root: SeriesRoot, samples: StoredSamples) {
    this.#root = root;
    this.#samples = samples;
  }

  /** 0 in an empty series. */
  get #firstTime(): number {
    found.count = 0;
    this.#samples.readStored(0, SAMPLE_TIME_MAX, 1, found);
    return found.count === 0 ? 0 : found.times[0]!;
  }

  /** Returns the time of the stored sample that is so many places before `time`; −1 if there is none. */
  #timeBefore(time: number, places: number): number {
    found.count = 0;
    this.#samples.readStoredBackward(0, time - 1, places, found);
    return found.count < places ? -1 : found.times[places - 1]!;
  }

  /** Assumes the worst if the root does not tell which samples were dropped. */
  #settleLoss(): void {
    const root = this.#root;
    if (root.lostEnd >= 0) return;
    const { keptFrom } = this.#samples;
    root.lostFrom = 0;
    root.lostEnd = keptFrom === 0 ? 0 : Math.min(keptFrom, this.#firstTime);
  }

  #noteLoss(from: number, end: number): void {
    const root = this.#root;
    root.lostFrom = root.lostEnd === 0 ? from : Math.min(root.lostFrom, from);
    root.lostEnd = Math.max(root.lostEnd, end);
    for (let rule = 0; rule < root.ruleCount; rule++)
      if (root.sinceOf(rule) < end) root.setSince(rule, 0);
  }

  /** Called after the first bucket of a rule has taken all its stored samples. */
  noteComputed(rule: number, { start }: Bucket): void {
    const root = this.#root;
    root.setSince(rule, Math.min(root.sinceOf(rule), Math.max(start, this.#firstTime)));
  }

  /** Called after an import, which brings no hidden samples. */
  noteImport(): void {
    this.#root.lostEnd = -1;
    this.#settleLoss();
  }

  /** Called before a deletion. No bucket misses the dropped samples of its range any more. */
  noteDeletion(from: number, to: number): void {
    const root = this.#root;
    this.#settleLoss();
    if (to + 1 >= root.lostEnd)
      root.lostEnd = from <= root.lostFrom ? 0 : Math.min(root.lostEnd, from);
  }

  /** Forgets the dropped samples outside of [from, end), and returns true if there may be any. REQUIRES: no result of a rule has them. */
  narrowLoss(from: number, end: number): boolean {
    const root = this.#root;
    this.#settleLoss();
    if (from <= root.lostFrom && end >= root.lostEnd) return false;
    root.lostFrom = Math.max(root.lostFrom, from);
    root.lostEnd = Math.min(root.lostEnd, end);
    if (root.lostFrom >= root.lostEnd) root.lostFrom = root.lostEnd = 0;
    return true;
  }

  /** No sample of this time or a later one has been dropped. */
  get lostEnd(): number {
    this.#settleLoss();
    return this.#root.lostEnd;
  }

  /** Returns true if a sample of this time may have been dropped. */
  isLost(time: number): boolean {
    return time < this.lostEnd && time >= this.#root.lostFrom;
  }

  /** Returns true if no rule lacks a sample in the bucket of `time`, or in a later one. */
  isWholeFrom(time: number): boolean {
    const root = this.#root;
    this.#settleLoss();
    for (let rule = 0; rule < root.ruleCount; rule++)
      if (Math.max(0, root.readRule(rule, grid).startOf(time)) < root.lostEnd) return false;
    return true;
  }

  /** Returns true if the stored samples are enough to compute the bucket that begins at `start`. */
  isWhole(rule: number, { aggregation, duration }: Bucket, start: number): boolean {
    this.#settleLoss();
    const { lostFrom, lostEnd } = this.#root;
    const end = start + duration;
    const since = this.#root.sinceOf(rule);
    if (since > 0 && since >= start && since < end) return true;
    if (end <= lostFrom || Math.max(0, start) >= lostEnd) return true;
    if (aggregation !== Aggregation.last || end < lostEnd) return false;
    // `last` needs only one sample that no lost one follows.
    return end > this.#root.lastTime || this.#timeBefore(end, 1) >= lostEnd - 1;
  }

  /** Returns the first time that has to stay while the newest sample has the time `newest`. */
  #neededFrom(newest: number): number {
    const root = this.#root;
    const keptFrom = newest - root.retention;
    if (root.ruleCount === 0 || keptFrom <= 0) return keptFrom;
    let from = keptFrom;
    for (let rule = 0; rule < root.ruleCount; rule++)
      if (root.readRule(rule, grid).duration <= BUCKET_RETENTIONS_MAX * root.retention)
        from = Math.min(from, grid.startOf(keptFrom));
    return this.#timeBefore(from, 1);
  }

  /** Drops whole runs that are no longer needed. Returns true if there were any. */
  trim(): boolean {
    const { retention, lastTime, count } = this.#root;
    if (retention === 0) return false;
    const firstTime = this.#firstTime;
    if (firstTime >= lastTime - retention) return false;
    const from = this.#neededFrom(this.#timeBefore(lastTime, REVOCABLE_SAMPLES));
    if (from <= firstTime) return false;
    this.#settleLoss();
    this.#samples.removeRunsBefore(from);
    if (this.#root.count === count) return false;
    this.#noteLoss(firstTime, this.#firstTime);
    return true;
  }

  /** Hidden samples stay away if the retention grows, and a shorter one frees its space at once. */
  change(apply: () => void): void {
    const before = this.#samples.keptFrom;
    this.#settleLoss();
    apply();
    const { keptFrom } = this.#samples;
    if (keptFrom === before) return;
    const last = this.#timeBefore(
      keptFrom < before ? before : this.#neededFrom(this.#root.lastTime),
      1,
    );
    if (last < 0) return;
    this.#noteLoss(this.#firstTime, last + 1);
    this.#samples.remove(0, last);
  }
}
