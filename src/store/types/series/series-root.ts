/**
 * The record of a time series's key: a PAGED record that begins as the root of any collection (collections/root.ts). It has the
 * newest samples and the open buckets of the rules, so most writes touch no other record. All numbers are little-endian.
 *
 *   offset  size
 *        0     6  number of stored samples, also those that the retention hides
 *        6     6  version of the pages
 *       18     1  PageContent.SERIES
 *       32     4  page numbers given out
 *       36     4  the first free page
 *       40     4  top of the tree of runs (runs.ts), or 0
 *       66     2  number of samples in the tail; 0 only in an empty series
 *       68     4  number of changes, modulo 2^32
 *       72     4  a page that is waiting to be freed, or 0
 *       76     4  CHUNK_SIZE
 *       80     8  bytes of the pages in use; a double, as are the next three
 *       88     8  retention
 *       96    16  the two limits of IGNORE
 *      112     1  DuplicatePolicy, or 0
 *      113     1  1 if runs are compressed
 *      114     2  number of labels
 *      116     2  number of rules
 *      118     2  offset of the tail
 *      120     …  for each rule seven doubles: aggregation, duration, alignment, start, count, main, second (BucketState)
 *        …     …  texts, each after its length (2): names and values of the labels, destinations of the rules, any source
 *        …     …  the tail: for each sample its time and its value, as doubles.
 *        …     …  the appendix, as doubles. Missing ones count as 0, and zeros may follow
 *                   lostEnd + 1, lostFrom
 *                   for each rule a Prior, its open bucket as it was before the newest sample (Bucket.save), and SeriesRule.since
 *
 * A series is valid without the appendix: dkv 0.9.0 drops it with any write, and a full root has no room for the priors.
 *
 * Hot: one object shows the root of each command's series. Only `shape` and `labels` allocate.
 */
import { assert } from "../../../base/assert.ts";
import { copyBytes, latin1Of, uint48At } from "../../../base/bytes/bytes.ts";
import { CHUNK_BYTES } from "../../../base/record/record.ts";
import {
  type Aggregation,
  type BucketState,
  type DuplicatePolicy,
  excessOf,
  RULES_MAX,
  type SeriesLabel,
  type SeriesRule,
  type SeriesShape,
  textsOf,
} from "../../../base/record/series-shape.ts";
import { PageContent } from "../collections/page.ts";
import { ROOT_CONTENT_OFFSET } from "../collections/root.ts";
import { viewOf } from "../trees/tree-key.ts";
import type { PagesRoot } from "../trees/tree-pages.ts";
import { BUCKET_NUMBERS, Bucket } from "./bucket.ts";
import type { Samples } from "./runs.ts";

const LABEL_COUNT_OFFSET = 114;
const RULES_OFFSET = 120;
const RULE_BYTES = 56;
const SAMPLE_BYTES = 16;
const TWO_32 = 0x1_0000_0000;
const DOUBLE_BYTES = 8;
const LOSS_BYTES = 2 * DOUBLE_BYTES;
const SINCE_INDEX = 1 + BUCKET_NUMBERS;
const PRIOR_NUMBERS = SINCE_INDEX + 1;

/** A bucket that is only KEPT may lack samples that are older than its rule, or begin its line of `twa` at a sample that has changed. */
export const Prior = { NONE: 0, KEPT: 1, COMPLETE: 2 } as const;
export type Prior = (typeof Prior)[keyof typeof Prior];

/** Returns true if the root at bytes[start] is that of a series with labels. */
export const hasLabels = (bytes: Uint8Array, start: number): boolean =>
  bytes[start + ROOT_CONTENT_OFFSET] === PageContent.SERIES &&
  (bytes[start + LABEL_COUNT_OFFSET]! | bytes[start + LABEL_COUNT_OFFSET + 1]!) !== 0;

const shortAt = (bytes: Uint8Array, at: number): number => bytes[at]! | (bytes[at + 1]! << 8);

/** Returns true if the text whose length is at bytes[at] is `text`. */
const isTextAt = (bytes: Uint8Array, at: number, text: string): boolean => {
  if (shortAt(bytes, at) !== text.length) return false;
  for (let i = 0; i < text.length; i++) if (bytes[at + 2 + i] !== text.charCodeAt(i)) return false;
  return true;
};

/** Returns true if the root at bytes[start] has a label of that name: with one of the values, or with any if there are none. */
export const hasLabel = (
  bytes: Uint8Array,
  start: number,
  name: string,
  values?: ReadonlySet<string>,
): boolean => {
  let at = start + RULES_OFFSET + shortAt(bytes, start + LABEL_COUNT_OFFSET + 2) * RULE_BYTES;
  for (let left = shortAt(bytes, start + LABEL_COUNT_OFFSET); left > 0; left--) {
    const isNamed = isTextAt(bytes, at, name);
    const valueStart = at + 4 + shortAt(bytes, at);
    at = valueStart + shortAt(bytes, valueStart - 2);
    if (isNamed && (values?.has(latin1Of(bytes, valueStart, at)) ?? true)) return true;
  }
  return false;
};

export class SeriesRoot implements PagesRoot {
  readonly bytes = Buffer.alloc(CHUNK_BYTES);
  readonly view = viewOf(this.bytes);
  count = 0;
  version = 0;
  given = 0;
  free = 0;
  top = 0;
  tailCount = 0;
  changes = 0;
  garbage = 0;
  pageBytes = 0;
  ruleCount = 0;
  /** The retention has dropped samples only of the times [lostFrom, lostEnd). The end is −1 if they are not known. */
  lostFrom = 0;
  lostEnd = -1;
  #tailOffset = RULES_OFFSET;
  readonly #priors = new Float64Array(RULES_MAX * PRIOR_NUMBERS);

  /** Becomes the root of a new series, which has no version and no shape yet. */
  clear(): void {
    this.bytes.fill(0, 0, RULES_OFFSET);
    this.bytes[ROOT_CONTENT_OFFSET] = PageContent.SERIES;
    this.view.setUint16(118, RULES_OFFSET, true);
    this.#decode(RULES_OFFSET);
  }

  load(source: Uint8Array, start: number, end: number): void {
    copyBytes(source, start, end, this.bytes, 0);
    this.#decode(end - start);
  }

  /** As load(), for a value that may be damaged. Returns false unless its rules, texts and tail follow each other within it. */
  tryLoad(value: Uint8Array): boolean {
    if (value.length < RULES_OFFSET || value.length > this.bytes.length) return false;
    this.load(value, 0, value.length);
    if (this.length > value.length) return false;
    let at = this.fieldBytes;
    let sourceCount = -this.#labelTextCount - this.ruleCount;
    for (; at + 2 <= this.#tailOffset; sourceCount++) at += 2 + this.view.getUint16(at, true);
    return at === this.#tailOffset && (sourceCount === 0 || sourceCount === 1);
  }

  #decode(valueBytes: number): void {
    const { bytes, view } = this;
    this.count = uint48At(bytes, 0);
    this.version = uint48At(bytes, 6);
    this.given = view.getInt32(32, true);
    this.free = view.getInt32(36, true);
    this.top = view.getInt32(40, true);
    this.tailCount = view.getUint16(66, true);
    this.changes = view.getInt32(68, true);
    this.garbage = view.getInt32(72, true);
    this.pageBytes = view.getFloat64(80, true);
    this.ruleCount = view.getUint16(116, true);
    this.#tailOffset = view.getUint16(118, true);
    this.#decodeAppendix(valueBytes);
  }

  #decodeAppendix(valueBytes: number): void {
    const { view, length } = this;
    let at = length + LOSS_BYTES;
    this.lostEnd = at > valueBytes ? -1 : view.getFloat64(length, true) - 1;
    this.lostFrom = at > valueBytes ? 0 : view.getFloat64(length + DOUBLE_BYTES, true);
    for (let index = 0; index < this.ruleCount * PRIOR_NUMBERS; index++, at += DOUBLE_BYTES)
      this.#priors[index] = at + DOUBLE_BYTES > valueBytes ? 0 : view.getFloat64(at, true);
  }

  /** Returns the end of the appendix. */
  #encodeAppendix(): number {
    const { view, length } = this;
    let at = length + LOSS_BYTES;
    let count = Math.min(
      this.ruleCount,
      Math.floor((CHUNK_BYTES - at) / (PRIOR_NUMBERS * DOUBLE_BYTES)),
    );
    const canLose = this.retention > 0 || this.lostEnd > 0;
    for (; count > 0; count--)
      if (this.priorOf(count - 1) !== Prior.NONE || (canLose && this.sinceOf(count - 1) > 0)) break;
    if (count === 0 && !canLose) return length;
    view.setFloat64(length, this.lostEnd + 1, true);
    view.setFloat64(length + DOUBLE_BYTES, this.lostFrom, true);
    for (let index = 0; index < count * PRIOR_NUMBERS; index++, at += DOUBLE_BYTES)
      view.setFloat64(at, this.#priors[index]!, true);
    return at;
  }

  /** Writes the fields, and returns the length of the record's value. */
  encode(): number {
    const { view } = this;
    view.setUint32(0, this.count >>> 0, true);
    view.setUint16(4, Math.floor(this.count / TWO_32), true);
    view.setUint32(6, this.version >>> 0, true);
    view.setUint16(10, Math.floor(this.version / TWO_32), true);
    view.setInt32(32, this.given, true);
    view.setInt32(36, this.free, true);
    view.setInt32(40, this.top, true);
    view.setUint16(66, this.tailCount, true);
    view.setInt32(68, this.changes, true);
    view.setInt32(72, this.garbage, true);
    view.setFloat64(80, this.pageBytes, true);
    view.setUint16(116, this.ruleCount, true);
    view.setUint16(118, this.#tailOffset, true);
    return this.#encodeAppendix();
  }

  /** The end of the tail. */
  get length(): number {
    return this.#tailOffset + this.tailCount * SAMPLE_BYTES;
  }

  get fieldBytes(): number {
    return RULES_OFFSET + this.ruleCount * RULE_BYTES;
  }

  get retention(): number {
    return this.view.getFloat64(88, true);
  }

  get ignoredTime(): number {
    return this.view.getFloat64(96, true);
  }

  get ignoredValue(): number {
    return this.view.getFloat64(104, true);
  }

  get policy(): DuplicatePolicy | undefined {
    return (this.bytes[112] || undefined) as DuplicatePolicy | undefined;
  }

  get isCompressed(): boolean {
    return this.bytes[113] === 1;
  }

  /** −1 in an empty series. */
  get lastTime(): number {
    return this.tailCount === 0 ? -1 : this.view.getFloat64(this.length - SAMPLE_BYTES, true);
  }

  /** 0 in an empty series. */
  get lastValue(): number {
    return this.tailCount === 0 ? 0 : this.view.getFloat64(this.length - 8, true);
  }

  /** This time and all later ones belong in the tail. */
  get tailStart(): number {
    return this.count === this.tailCount ? 0 : this.view.getFloat64(this.#tailOffset, true);
  }

  addToTail(time: number, value: number): void {
    this.view.setFloat64(this.length, time, true);
    this.view.setFloat64(this.length + 8, value, true);
    this.tailCount++;
  }

  readTail(run: Samples): void {
    const { view, length } = this;
    run.count = 0;
    for (let at = this.#tailOffset; at < length; at += SAMPLE_BYTES)
      run.add(view.getFloat64(at, true), view.getFloat64(at + 8, true));
  }

  /** Makes the samples from `start` on the tail. */
  writeTail({ times, values, count }: Samples, start = 0): void {
    this.tailCount = 0;
    for (let at = start; at < count; at++) this.addToTail(times[at]!, values[at]!);
  }

  priorOf(index: number): Prior {
    return this.#priors[index * PRIOR_NUMBERS] as Prior;
  }

  /** Makes the next change of the newest sample read the open bucket of a rule. */
  outdatePrior(index: number): void {
    if (this.priorOf(index) === Prior.COMPLETE) this.#priors[index * PRIOR_NUMBERS] = Prior.KEPT;
  }

  /** Returns SeriesRule.since; 0 if it is not known. */
  sinceOf(index: number): number {
    return this.#priors[index * PRIOR_NUMBERS + SINCE_INDEX]!;
  }

  setSince(index: number, time: number): void {
    this.#priors[index * PRIOR_NUMBERS + SINCE_INDEX] = time;
  }

  /** Makes `bucket` the open one of a rule, and returns it. */
  readRule(index: number, bucket: Bucket): Bucket {
    this.#readState(index, bucket);
    if (!bucket.hasDetails) return bucket;
    if (this.priorOf(index) === Prior.NONE) bucket.estimateDetails(this.lastTime, this.lastValue);
    else this.readPrior(index, bucket).add(this.lastTime, this.lastValue);
    return bucket;
  }

  /** Takes the newest sample out of the result of readRule(). REQUIRES: the rule has a prior. */
  readPrior(index: number, bucket: Bucket): Bucket {
    return bucket.load(this.#priors, index * PRIOR_NUMBERS + 1);
  }

  /** Adds the newest sample to `bucket`, and stores that as the open one of a rule. */
  advanceRule(index: number, bucket: Bucket, time: number, value: number, prior: Prior): void {
    const kept = prior === Prior.NONE && bucket.hasDetails ? Prior.KEPT : prior;
    if (kept !== Prior.NONE) bucket.save(this.#priors, index * PRIOR_NUMBERS + 1);
    bucket.add(time, value);
    this.writeRule(index, bucket);
    this.#priors[index * PRIOR_NUMBERS] = kept;
  }

  #readState(index: number, bucket: Bucket): void {
    const { view } = this;
    const at = RULES_OFFSET + index * RULE_BYTES;
    bucket.aggregation = (view.getFloat64(at, true) | 0) as Aggregation;
    bucket.duration = view.getFloat64(at + 8, true);
    bucket.alignment = view.getFloat64(at + 16, true);
    bucket.open(view.getFloat64(at + 24, true));
    bucket.count = view.getFloat64(at + 32, true);
    bucket.main = view.getFloat64(at + 40, true);
    bucket.second = view.getFloat64(at + 48, true);
  }

  /** Leaves the rule without a prior. */
  writeRule(index: number, bucket: Readonly<BucketState>): void {
    this.#priors[index * PRIOR_NUMBERS] = Prior.NONE;
    const { view } = this;
    const at = RULES_OFFSET + index * RULE_BYTES;
    view.setFloat64(at, bucket.aggregation, true);
    view.setFloat64(at + 8, bucket.duration, true);
    view.setFloat64(at + 16, bucket.alignment, true);
    view.setFloat64(at + 24, bucket.start, true);
    view.setFloat64(at + 32, bucket.count, true);
    view.setFloat64(at + 40, bucket.main, true);
    view.setFloat64(at + 48, bucket.second, true);
  }

  get #labelTextCount(): number {
    return 2 * this.view.getUint16(LABEL_COUNT_OFFSET, true);
  }

  #texts(first: number, end: number): string[] {
    const texts: string[] = [];
    for (let index = 0, at = this.fieldBytes; index < end && at < this.#tailOffset; index++) {
      const start = at + 2;
      at = start + this.view.getUint16(at, true);
      if (index >= first) texts.push(this.bytes.toString("latin1", start, at));
    }
    return texts;
  }

  get labels(): SeriesLabel[] {
    const texts = this.#texts(0, this.#labelTextCount);
    const labels: SeriesLabel[] = [];
    for (let at = 0; at < texts.length; at += 2) labels.push([texts[at]!, texts[at + 1]!]);
    return labels;
  }

  get destinations(): string[] {
    return this.#texts(this.#labelTextCount, this.#labelTextCount + this.ruleCount);
  }

  get source(): string | undefined {
    return this.#texts(this.#labelTextCount + this.ruleCount, Infinity)[0];
  }

  get shape(): SeriesShape {
    return {
      retention: this.retention,
      chunkBytes: this.view.getUint32(76, true),
      isCompressed: this.isCompressed,
      policy: this.policy,
      ignoredTime: this.ignoredTime,
      ignoredValue: this.ignoredValue,
      labels: this.labels,
      source: this.source,
      rules: this.destinations.map((destination, index) => this.#ruleAt(index, destination)),
    };
  }

  set shape(shape: SeriesShape) {
    assert(excessOf(shape) === undefined, "the shape of a series does not fit its root");
    const { bytes, view } = this;
    const tail = Buffer.from(bytes.subarray(this.#tailOffset, this.length));
    view.setUint32(76, shape.chunkBytes, true);
    view.setFloat64(88, shape.retention, true);
    view.setFloat64(96, shape.ignoredTime, true);
    view.setFloat64(104, shape.ignoredValue, true);
    bytes[112] = shape.policy ?? 0;
    bytes[113] = Number(shape.isCompressed);
    view.setUint16(LABEL_COUNT_OFFSET, shape.labels.length, true);
    this.ruleCount = shape.rules.length;
    let at = this.fieldBytes;
    for (const text of textsOf(shape)) {
      view.setUint16(at, text.length, true);
      at += 2 + bytes.write(text, at + 2, "latin1");
    }
    this.#tailOffset = at;
    tail.copy(bytes, at);
    for (const [index, rule] of shape.rules.entries()) this.#setRule(index, rule);
  }

  #ruleAt(index: number, destination: string): SeriesRule {
    const { lastTime: time, lastValue: value, ...state } = this.readRule(index, new Bucket());
    const prior = this.#priors.slice(index * PRIOR_NUMBERS, (index + 1) * PRIOR_NUMBERS);
    return { ...state, destination, prior, lineEnd: { time, value } };
  }

  #setRule(index: number, rule: SeriesRule): void {
    const { prior, lineEnd, count } = rule;
    this.writeRule(index, rule);
    this.setSince(index, rule.since ?? 0);
    if (prior !== undefined) this.#priors.set(prior, index * PRIOR_NUMBERS);
    else if (lineEnd !== undefined && count > 0 && Number.isNaN(this.lastValue)) {
      const bucket = this.readRule(index, new Bucket());
      bucket.follow(lineEnd.time, lineEnd.value);
      this.advanceRule(index, bucket, this.lastTime, this.lastValue, Prior.KEPT);
    }
  }
}
