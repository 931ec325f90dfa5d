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
import { Samples } from "./runs.ts";
import type { Sample, Series } from "./series.ts";

const STEP_SAMPLES = 4096;
/** Used within one step. */
const batch = new Samples();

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

  #isInReach(other: string): boolean {
    const hash = this.#slotHash;
    const slotOfKey = (key: string) => slotOf(Buffer.from(key, "latin1"), 0, key.length, hash!);
    return other !== this.#key && (hash === undefined || slotOfKey(other) === slotOfKey(this.#key));
  }

  /** Returns a destination that is in another slot, if links hold only within one. */
  distantDestination(): string | undefined {
    return this.open().root.destinations.find(
      (each) => each !== this.#key && !this.#isInReach(each),
    );
  }

  /** Returns false if the link does not hold. */
  #openDestination(destination: string): boolean {
    return this.#isInReach(destination) && this.#series.at(destination).root.source === this.#key;
  }

  /** Returns the number of the source's rule for this series; −1 if the link does not hold. */
  #openSource(source: string | undefined): number {
    if (source === undefined || !this.#isInReach(source)) return -1;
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

  /** Writes the buckets that have closed. REQUIRES: the series has just been saved. */
  writeClosed(): void {
    const { closed, root } = this.#series;
    for (const [rule, destination] of root.destinations.entries()) {
      const results = closed.filter((each) => each.rule === rule);
      if (results.length > 0) this.#write(destination, results);
    }
  }

  /** Writes results to a destination, in place of its samples from `from` to `to`. */
  #write(destination: string, results: readonly Sample[], from = 0, to = -1): void {
    if (!this.#openDestination(destination)) return;
    const series = this.#series;
    const { keptFrom } = series.samples;
    const kept = results.filter(({ time }) => time >= keptFrom);
    if (series.remove(from, to) + kept.length === 0) return;
    for (const { time, value } of kept) series.samples.put(time, value);
    series.save();
  }

  /** Computes buckets again, after a late sample or a removal from `from` to `to`. */
  *repair(from: number, to: number): Steps {
    const { root } = this.open();
    const { lastTime, destinations } = root;
    for (const [rule, destination] of destinations.entries()) {
      const bucket = this.open().root.readRule(rule, new Bucket());
      const openStart = lastTime < 0 ? -Infinity : bucket.startOf(lastTime);
      // A removal of the newest samples opens an earlier bucket again.
      const first = bucket.startOf(lastTime < 0 ? from : Math.min(from, lastTime));
      const last = bucket.startOf(to);
      const results: Sample[] = [];
      for (const start of new Set([first, last]))
        if (start < openStart) results.push(...(yield* this.#resultOf(bucket, start)));
      if (first !== openStart || last !== openStart)
        this.#write(destination, results, Math.max(0, first), Math.max(0, last));
      if (last < openStart) continue;
      yield* this.#fill(bucket, lastTime < 0 ? 0 : openStart);
      root.writeRule(rule, bucket);
      this.#series.save();
    }
  }

  /** Returns no result for an empty bucket. REQUIRES: a later sample exists. */
  *#resultOf(bucket: Bucket, start: number): Steps<Sample[]> {
    yield* this.#fill(bucket, start);
    if (bucket.count === 0) return [];
    const next = this.#series.neighbour(bucket.end - 1, 1)!;
    return [{ time: bucket.time, value: bucket.close(bucket.end, next.time, next.value) }];
  }

  /** Aggregates the stored samples of a bucket, and leaves the series open. */
  *#fill(bucket: Bucket, start: number): Steps {
    const before = this.open().neighbour(start, -1);
    bucket.follow(before?.time ?? -1, before?.value ?? 0);
    bucket.count = 0;
    for (let from = start; ; ) {
      yield;
      batch.count = 0;
      this.open().samples.read(from, start + bucket.duration - 1, STEP_SAMPLES, batch);
      const { times, values, count } = batch;
      for (let at = 0; at < count; at++)
        if (bucket.count === 0) bucket.begin(start, times[at]!, values[at]!);
        else bucket.add(times[at]!, values[at]!);
      if (count < STEP_SAMPLES) return;
      from = times[count - 1]! + 1;
    }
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
