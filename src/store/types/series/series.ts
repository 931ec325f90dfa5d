/**
 * The time series that the current command works on. A store has one such object.
 *
 *     select(key) ─► open() ─► reshape(), add(), remove() ─► save() ─► rules.ts writes the destinations
 *
 * No other key may be selected before save(). Pages may reach the log earlier, so a command checks its arguments first.
 *
 * Hot: add() and save() allocate only for a bucket that closes.
 */

import { RecordType } from "../../../base/record/record.ts";
import {
  Aggregation,
  DuplicatePolicy,
  SAMPLE_TIME_MAX,
  type SeriesShape,
} from "../../../base/record/series-shape.ts";
import type { Records } from "../../records/records.ts";
import { wrongTypeOf } from "../collections/collection.ts";
import type { KeySweeps } from "../collections/key-sweeps.ts";
import { PageContent } from "../collections/page.ts";
import { contentOf } from "../collections/root.ts";
import { pageSweeps, type TreeHost } from "../trees/page-sweeps.ts";
import { TreePages } from "../trees/tree-pages.ts";
import { Bucket } from "./bucket.ts";
import { SeriesRetention } from "./retention.ts";
import { Samples } from "./runs.ts";
import { Prior, SeriesRoot } from "./series-root.ts";
import { StoredSamples } from "./stored-samples.ts";

/** Pages that a command frees, beside as many as it has created. */
const COMMAND_PAGES = 8;

export interface Sample {
  readonly time: number;
  readonly value: number;
}

/** The result of a bucket that has closed, or a late sample for a closed bucket that is not whole. */
export interface RuleOutput extends Sample {
  readonly rule: number;
  readonly amends?: { readonly grid: Bucket; readonly old: number | undefined };
}

export type RefusedOutcome = "blocked" | "mixed with NaN" | "too old";
/** Only the first two change the series. A `late` sample leaves buckets out of date until SeriesRules.repair(). */
export type AddOutcome = "added" | "late" | "ignored" | RefusedOutcome;

const bucket = new Bucket();
const single = new Samples();

const merged = (policy: DuplicatePolicy, old: number, value: number): number => {
  if (policy === DuplicatePolicy.sum) return old + value;
  if (policy === DuplicatePolicy.min) return old < value ? old : value;
  if (policy === DuplicatePolicy.max) return old > value ? old : value;
  return policy === DuplicatePolicy.first ? old : value;
};

export class Series {
  readonly #records: Records;
  readonly #host: TreeHost;
  readonly #sweeps: KeySweeps;
  readonly root = new SeriesRoot();
  readonly pages: TreePages;
  readonly samples: StoredSamples;
  readonly retention: SeriesRetention;
  /** A key that does not exist is shown as an empty series. It needs reshape() before any other change. */
  exists = false;
  /** The changes for destinations that add() has made since open(). */
  outputs: RuleOutput[] = [];
  /** The value that the last late sample has replaced. */
  replaced: number | undefined = undefined;
  /** While this is set, save() drops no samples. open() clears it. */
  awaitsRepair = false;
  /** True if the root names a source whose rule has ended. Only SeriesRules.openForAdd() finds that out. */
  hasLostSource = false;
  #isReshaped = false;
  #expiry = 0;
  /** Where the memtable has the root. */
  #position = 0;

  constructor(records: Records, host: TreeHost) {
    this.#records = records;
    this.#host = host;
    this.#sweeps = pageSweeps(records, host, this);
    this.pages = new TreePages(records, this.root);
    this.samples = new StoredSamples(this.root, this.pages);
    this.retention = new SeriesRetention(this.root, this.samples);
  }

  /** Shows the selected key. Throws WRONG_TYPE. */
  open(): this {
    if (!this.tryOpen()) throw wrongTypeOf(this.#host.found);
    return this;
  }

  /** As open(), but returns false for a key of another type, and shows it as one that does not exist. */
  tryOpen(): boolean {
    const { found } = this.#host;
    const isThere = this.#host.findAny();
    if (!isThere || contentOf(found) !== PageContent.SERIES) {
      this.openStaged(this.#records.nextSequence, undefined);
      return !isThere;
    }
    this.root.load(found.bytes, found.valueStart, found.valueEnd);
    this.#begin(true, found.expiry);
    this.#position = this.#records.foundPosition;
    if (this.root.garbage !== 0) this.#sweeps.start(this.root.version);
    return true;
  }

  /** Selects a key that has one character per byte, and shows it as tryOpen() does. */
  at(key: string): this {
    this.#records.select(Buffer.from(key, "latin1"), 0, key.length);
    this.tryOpen();
    return this;
  }

  /** Shows a series beside the selected key that no record names yet: an empty one, or the result of saveStaged(). */
  openStaged(version: number, root: Buffer | undefined): void {
    if (root === undefined) this.root.clear();
    else this.root.load(root, 0, root.length);
    this.root.version = version;
    this.#begin(false, 0);
  }

  #begin(exists: boolean, expiry: number): void {
    this.exists = exists;
    this.#expiry = expiry;
    this.#isReshaped = this.hasLostSource = this.awaitsRepair = this.samples.hasGrown = false;
    if (this.outputs.length > 0) this.outputs = [];
    this.pages.open();
    this.samples.tree.top = this.root.top;
  }

  /** Bytes of the root and of all pages in use. */
  get byteLength(): number {
    return this.root.length + this.root.pageBytes;
  }

  /** Number of samples within the retention. */
  get count(): number {
    return this.samples.countBetween(0, SAMPLE_TIME_MAX);
  }

  get last(): Sample | undefined {
    const { lastTime: time, lastValue: value } = this.root;
    return time < 0 ? undefined : { time, value };
  }

  /** Returns the nearest sample after `time`, or before it. */
  neighbour(time: number, direction: 1 | -1): Sample | undefined {
    single.count = 0;
    if (direction === 1) this.samples.read(time + 1, SAMPLE_TIME_MAX, 1, single);
    else this.samples.readBackward(0, time - 1, 1, single);
    return single.count === 0 ? undefined : { time: single.times[0]!, value: single.values[0]! };
  }

  /** REQUIRES: the shape has no excess. */
  reshape(shape: SeriesShape): void {
    this.retention.change(() => {
      this.root.shape = shape;
    });
    this.#isReshaped = true;
  }

  /** True if add() needs SeriesRules.openForAdd() first: the destination of a rule ignores no sample. */
  get dependsOnSource(): boolean {
    const { root } = this;
    return root.ignoredTime + root.ignoredValue > 0 && root.source !== undefined;
  }

  add(time: number, value: number, policy: DuplicatePolicy): AddOutcome {
    const { root, samples } = this;
    if (policy === DuplicatePolicy.last && this.#isIgnored(time, value)) return "ignored";
    if (time > root.lastTime) {
      for (let rule = 0; rule < root.ruleCount; rule++) this.#addToRule(rule, time, value);
      samples.put(time, value);
      return "added";
    }
    if (time < samples.keptFrom) return "too old";
    const old = samples.valueAt(time);
    if (old !== undefined && policy === DuplicatePolicy.block) return "blocked";
    if (
      old !== undefined &&
      policy >= DuplicatePolicy.min &&
      Number.isNaN(old) !== Number.isNaN(value)
    )
      return "mixed with NaN";
    const stored = old === undefined ? value : merged(policy, old, value);
    let isLate = false;
    for (let rule = 0; rule < root.ruleCount; rule++)
      if (!this.#tryUpdateRule(rule, time, old, stored)) isLate = true;
    samples.put(time, stored);
    this.replaced = old;
    this.awaitsRepair ||= isLate;
    return isLate ? "late" : "added";
  }

  /** Passes a sample that is not after the newest one to a rule. Returns false if its bucket has to be read instead. */
  #tryUpdateRule(rule: number, time: number, old: number | undefined, value: number): boolean {
    const { root } = this;
    const start = root.readRule(rule, bucket).startOf(time);
    const isWhole = this.retention.isWhole(rule, bucket, start);
    const prior = root.priorOf(rule);
    if (time === root.lastTime && prior !== Prior.NONE) {
      root.advanceRule(rule, root.readPrior(rule, bucket), time, value, prior);
      return prior === Prior.COMPLETE || !isWhole;
    }
    if (bucket.isWeighted) root.outdatePrior(rule);
    if (isWhole || this.retention.isLost(time)) return false;
    if (start < bucket.startOf(root.lastTime)) {
      this.outputs.push({
        rule,
        time: Math.max(0, start),
        value,
        amends: { grid: new Bucket(bucket), old },
      });
      return false;
    }
    bucket.start = start;
    const isExact = bucket.amend(old, value);
    root.writeRule(rule, bucket);
    // A counter changes its newest sample often, and must not read the bucket each time.
    const hasEarlierFirst = bucket.aggregation === Aggregation.first && bucket.count > 1;
    return isExact || (time === root.lastTime && hasEarlierFirst);
  }

  #isIgnored(time: number, value: number): boolean {
    const { root } = this;
    const step = time - root.lastTime;
    if (root.count === 0 || step < 0 || step > root.ignoredTime) return false;
    const isClose = Math.abs(value - root.lastValue) <= root.ignoredValue;
    return isClose && (this.hasLostSource || root.source === undefined);
  }

  #addToRule(rule: number, time: number, value: number): void {
    const { root } = this;
    const { count, start, end } = root.readRule(rule, bucket);
    if (count > 0 ? time >= end : bucket.startOf(time) !== start) {
      // As in Redis, a bucket that has only NaN interrupts the line of `twa`.
      if (count === 0) bucket.follow(-1, 0);
      else this.outputs.push({ rule, time: bucket.time, value: bucket.close(end, time, value) });
      bucket.open(bucket.startOf(time));
    }
    root.advanceRule(rule, bucket, time, value, root.priorOf(rule));
  }

  /** Removes the samples from `from` to `to`, and returns their number. Changes nothing if that is 0. */
  remove(from: number, to: number): number {
    const count = this.samples.countBetween(from, to);
    if (count === 0) return 0;
    this.retention.noteDeletion(from, to);
    this.samples.remove(from, to);
    const { root } = this;
    for (let rule = 0; rule < root.ruleCount; rule++) {
      if (root.readRule(rule, bucket).isWeighted) root.outdatePrior(rule);
      // The next samples may be older than the rule.
      if (root.lastTime < Math.max(0, bucket.startOf(root.sinceOf(rule)))) root.setSince(rule, 0);
    }
    return count;
  }

  /** Writes what has changed, once after each open(). */
  save(): void {
    const { root } = this;
    const records = this.#records;
    const length = this.#flush();
    // Only an appended root uses up its version, and tells the index of its labels.
    if (this.#isReshaped) records.append(RecordType.PAGED, 0, root.bytes, 0, length, this.#expiry);
    else records.changeRoot(this.#position, root, length, this.#expiry, true);
    if (root.garbage !== 0) this.#sweeps.start(root.version);
  }

  /** Writes the pages, and returns a copy of the root instead of writing it. */
  saveStaged(): Buffer {
    return Buffer.from(this.root.bytes.subarray(0, this.#flush()));
  }

  /** Returns the length of the root. */
  #flush(): number {
    const { root, pages } = this;
    if (this.samples.hasGrown && !this.awaitsRepair) this.retention.trim();
    if (pages.hasDropped || pages.createdCount > 0) pages.collectShare(COMMAND_PAGES);
    root.top = this.samples.tree.top;
    pages.flush();
    return root.encode();
  }
}
