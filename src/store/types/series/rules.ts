/**
 * The rules of one series, and its links to other keys. A source names its destinations, and each of them names its source.
 *
 * A link holds only while both keys name each other. So deletion, expiry and eviction need not know of links, and an import may
 * bring the two keys in any order. A destination has no rules, so a write never goes further than one link.
 *
 * All methods work within the open unit, and open other series. The one that was open has to be saved first.
 */

import { excessOf, type SeriesShape } from "../../../base/record/series-shape.ts";
import { Refusal } from "../../../base/reply-errors.ts";
import { type SlotHash, slotOf } from "../../../base/slots/slot.ts";
import type { Steps } from "../../jobs/job.ts";
import { Bucket } from "./bucket.ts";
import { BucketRepair, type RepairOrder } from "./bucket-repair.ts";
import { type FormerValues, PartialBuckets } from "./partial-buckets.ts";
import { Samples } from "./runs.ts";
import type { RuleOutput, Sample, Series } from "./series.ts";

const found = new Samples();

export class SeriesRules {
  readonly #series: Series;
  readonly #key: string;
  readonly #slotHash: SlotHash | undefined;

  /** With `slotHash`, links hold only within a slot: any other slot may be elsewhere, or on the move. */
  constructor(series: Series, key: string, slotHash: SlotHash | undefined) {
    this.#series = series;
    this.#key = key;
    this.#slotHash = slotHash;
  }

  open(): Series {
    return this.#series.at(this.#key);
  }

  /** As open(), and tells the series whether the rule of its source holds. */
  openForAdd(): void {
    const hasLostSource = this.#openSource(this.open().root.source) < 0;
    this.open().hasLostSource = hasLostSource;
  }

  isInReach(other: string): boolean {
    const hash = this.#slotHash;
    const slotOfKey = (key: string) => slotOf(Buffer.from(key, "latin1"), 0, key.length, hash!);
    return other !== this.#key && (hash === undefined || slotOfKey(other) === slotOfKey(this.#key));
  }

  /** Returns a destination that is in another slot, if links hold only within one. */
  distantDestination(): string | undefined {
    return this.open().root.destinations.find(
      (each) => each !== this.#key && !this.isInReach(each),
    );
  }

  /** Returns false if the link does not hold. */
  #openDestination(destination: string): boolean {
    return this.isInReach(destination) && this.#series.at(destination).root.source === this.#key;
  }

  /** Returns the number of the source's rule for this series; −1 if the link does not hold. */
  #openSource(source: string | undefined): number {
    if (source === undefined || !this.isInReach(source)) return -1;
    return this.#series.at(source).root.destinations.indexOf(this.#key);
  }

  /** Returns the shape with the links that hold. */
  linkedShape(): SeriesShape {
    const { shape } = this.open().root;
    return {
      ...shape,
      source: this.#openSource(shape.source) < 0 ? undefined : shape.source,
      rules: shape.rules.filter(({ destination }) => this.#openDestination(destination)),
    };
  }

  /** Returns the result so far of the bucket that the source will write next. */
  latest(): Sample | undefined {
    const { root } = this.open();
    const { lastTime } = root;
    const rule = this.#openSource(root.source);
    if (rule < 0) return undefined;
    const { count, time, value } = root.readRule(rule, new Bucket());
    return count > 0 && time > lastTime ? { time, value } : undefined;
  }

  /** Writes the outputs of the rules. Returns the number of those whose destination is in another slot. REQUIRES: the series has just been saved. */
  writeOutputs(): number {
    const { outputs, root } = this.#series;
    let distantCount = 0;
    for (const [rule, destination] of root.destinations.entries()) {
      const own = outputs.filter((each) => each.rule === rule);
      if (own.length === 0) continue;
      if (this.#openDestination(destination)) {
        const changes = own.filter((each) => this.#put(each.time, this.#resultOf(each)));
        if (changes.length > 0) this.#series.save();
      } else if (destination !== this.#key && !this.isInReach(destination))
        distantCount += own.length;
    }
    return distantCount;
  }

  /** REQUIRES: the destination is open, as for #put(), #clear() and #reopen(). */
  #resultOf({ time, value, amends }: RuleOutput): number | undefined {
    if (amends === undefined) return value;
    const result = this.#series.samples.valueAt(time);
    const { grid, old } = amends;
    if (result === undefined || !grid.tryResume(result)) return result;
    grid.amend(old, value);
    return grid.count > 0 ? grid.value : undefined;
  }

  /** Sets or removes one result. Returns true if the destination has changed, as #clear() does. */
  #put(time: number, value: number | undefined): boolean {
    const { samples } = this.#series;
    // A hidden result may show again, and must not be out of date then.
    if (value === undefined || time < samples.keptFrom) return this.#clear(time, time);
    samples.put(time, value);
    return true;
  }

  #clear(from: number, to: number): boolean {
    const { root, samples } = this.#series;
    const { count } = root;
    samples.remove(from, to);
    return root.count < count;
  }

  #erase(from: number, to: number): void {
    if (this.#clear(from, to)) this.#series.save();
  }

  /** Returns access to the closed buckets of the rules. */
  #results() {
    const { destinations } = this.open().root;
    const opens = (rule: number) => this.#openDestination(destinations[rule]!);
    return {
      open: () => this.open(),
      read: (rule: number, time: number) =>
        opens(rule) ? this.#series.samples.valueAt(time) : undefined,
      write: (rule: number, time: number, value: number | undefined): void => {
        if (opens(rule) && this.#put(time, value)) this.#series.save();
      },
    };
  }

  /** Forgets the lost samples before the first result that may have any, and after the last one. */
  #narrowLoss(): void {
    const { root, samples, retention } = this.open();
    const { lostEnd } = retention;
    let [from, end] = [lostEnd, 0];
    for (const rule of root.shape.rules) {
      found.count = 0;
      if (this.#openDestination(rule.destination)) {
        samples.readStored(0, lostEnd - 1, 1, found);
        samples.readStoredBackward(0, lostEnd - 1, 2, found);
      }
      if (rule.count > 0 && rule.start < lostEnd) found.add(rule.start, 0);
      for (let at = 0; at < found.count; at++) {
        const start = new Bucket(rule).startOf(found.times[at]!);
        from = Math.min(from, start);
        end = Math.max(end, start + rule.duration);
      }
    }
    if (this.open().retention.narrowLoss(from, end)) this.#series.save();
  }

  /** Computes the buckets of late samples again. REQUIRES: the times ascend. */
  *repair(times: readonly number[], formerValues: FormerValues): Steps {
    const partial = new PartialBuckets(this.#results(), formerValues);
    if (!this.open().retention.isWholeFrom(times[0]!)) {
      this.#narrowLoss();
      yield* partial.judge(times);
      for (let rule = 0; rule < this.open().root.ruleCount; rule++) {
        const neighbours = yield* partial.neighbours(rule, times);
        if (neighbours.length > 0) yield* this.#compute(neighbours, (_, each) => each === rule);
      }
    }
    yield* this.#compute(times, partial.canCompute);
    if (this.open().retention.trim()) this.#series.save();
  }

  /** Computes the open buckets from the samples that are stored. */
  *computeOpen(includes: RepairOrder["includes"] = () => true): Steps {
    const series = this.open();
    const { root } = series;
    if (root.count > 0) return yield* this.#compute([root.lastTime], includes);
    for (const [index, rule] of root.shape.rules.entries()) root.writeRule(index, new Bucket(rule));
    series.save();
  }

  #compute(times: readonly number[], includes: RepairOrder["includes"]): Steps {
    return new BucketRepair({ ...this.#results(), times, includes }).run();
  }

  /** Returns false if a removal from this time on reaches a bucket beyond the retention. */
  canRemove(from: number): boolean {
    const { rules } = this.linkedShape();
    const { keptFrom } = this.open().samples;
    return rules.every((rule) => Math.max(0, new Bucket(rule).startOf(from)) >= keptFrom);
  }

  /** Removes the samples from `from` to `to`, and brings the rules up to date. */
  *remove(from: number, to: number): Steps {
    const partial = new PartialBuckets(this.#results());
    if (!this.open().retention.isWholeFrom(from)) yield* partial.prepareRemoval(from, to);
    const series = this.open();
    const formerTime = series.root.lastTime;
    series.remove(from, to);
    series.save();
    const { lastTime, ruleCount } = series.root;
    if (ruleCount === 0) return;
    if (lastTime === formerTime) yield* this.#compute([from, to], partial.canCompute);
    else
      yield* this.computeOpen(
        // A bucket that opens again has no state, and the line of `twa` cannot be shortened.
        (source, rule, bucket) =>
          bucket.end <= formerTime || bucket.isWeighted || partial.canCompute(source, rule, bucket),
      );
    for (const [rule, destination] of this.open().root.destinations.entries()) {
      yield;
      const grid = this.open().root.readRule(rule, new Bucket());
      if (!this.#openDestination(destination)) continue;
      if (lastTime === formerTime) {
        // The buckets that the range only cuts have their new results.
        this.#erase(from, grid.startOf(to + 1) - 1);
      } else if (lastTime < 0 || grid.end <= formerTime) {
        if (lastTime >= 0) this.#reopen(rule, grid, partial);
        this.#series.at(destination);
        this.#erase(Math.max(0, grid.startOf(from)), Math.max(0, grid.startOf(formerTime)));
      }
    }
  }

  /** Takes back the result of a bucket that is open again. A bucket that is not whole continues from that result. */
  #reopen(rule: number, bucket: Bucket, partial: PartialBuckets): void {
    const series = this.#series;
    const result = series.samples.valueAt(bucket.time);
    if (result === undefined) return;
    this.#erase(bucket.time, bucket.time);
    if (partial.canCompute(this.open(), rule, bucket) || !bucket.tryResume(result)) return;
    series.root.writeRule(rule, bucket);
    series.save();
  }

  /** Gives the links to a copy of the series, before the series is deleted. Throws a Refusal if that name is too long for them. */
  passTo(copy: string): void {
    const { source, rules } = this.linkedShape();
    const other = (key: string) => new SeriesRules(this.#series, key, this.#slotHash);
    other(copy).change({ source, rules });
    for (const { destination } of rules) other(destination).change({ source: copy });
    if (source === undefined) return;
    other(source).change({
      rules: this.#series
        .at(source)
        .root.shape.rules.filter(({ destination }) => destination !== copy)
        .map((rule) => (rule.destination === this.#key ? { ...rule, destination: copy } : rule)),
    });
  }

  /** Throws a Refusal if the result is beyond a limit. */
  change(changes: Partial<SeriesShape>): void {
    const series = this.open();
    const shape = { ...series.root.shape, ...changes };
    const excess = excessOf(shape);
    if (excess !== undefined) throw new Refusal(`ERR TSDB: ${excess}`);
    series.reshape(shape);
    series.save();
  }
}
