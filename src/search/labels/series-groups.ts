/**
 * GROUPBY: the series with one value of a label become one row. Each time has the reduction of their values at that time.
 *
 * In a sharded cluster each replica set reduces its own series. It sends their rows without samples, and then its part of each
 * group: a row whose values are the numbers of a bucket (Bucket.save).
 */

import { firstNotBefore } from "../../base/binary-search.ts";
import type { Aggregation } from "../../base/record/series-shape.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { Bucket } from "../../store/types/series/bucket.ts";
import type { SampleRange } from "../../store/types/series/range-reader.ts";
import { OBJECT_BYTES, type QueryMemory } from "../query/query-memory.ts";
import { labelOf } from "./label-filter.ts";
import { eachSample, RowSamples, type SeriesRow, type TakeRow } from "./series-rows.ts";
import { sortedInSteps } from "./sort-steps.ts";

export interface SeriesGrouping {
  readonly label: string;
  readonly aggregation: Aggregation;
}

export interface GroupSources {
  readonly keys: readonly string[];
  /** The sum of their lengths. */
  readonly bytes: number;
}

/** With the room that an array keeps to grow. */
const NUMBER_BYTES = 12;
const CHUNK_TIMES_MAX = 128;

/** Keeps its times in order, in short arrays. A map of objects would take four times the memory, and grow in long steps. */
class Group implements GroupSources {
  readonly keys: string[] = [];
  bytes = 0;
  /** Each time is followed by the numbers of its bucket. */
  readonly chunks: number[][] = [[]];

  /** Adds a value, or the part of another set. Computes in `bucket`. Returns true if the time is new. */
  add(time: number, added: number | Bucket, bucket: Bucket): boolean {
    const { chunks } = this;
    const width = 1 + bucket.width;
    const index = firstNotBefore(chunks.length - 1, (each) => chunks[each + 1]![0]! <= time);
    const chunk = chunks[index]!;
    const at = width * firstNotBefore(chunk.length / width, (each) => chunk[each * width]! < time);
    const isNew = chunk[at] !== time;
    if (isNew) chunk.splice(at, 0, time, ...new Array<number>(bucket.width).fill(0));
    let result = bucket.load(chunk, at + 1);
    if (typeof added === "number") bucket.add(time, added);
    else if (bucket.count === 0) result = added;
    else if (added.count > 0) bucket.merge(added);
    result.save(chunk, at + 1);
    if (chunk.length === CHUNK_TIMES_MAX * width)
      chunks.splice(index, 1, chunk.slice(0, chunk.length / 2), chunk.slice(chunk.length / 2));
    return isNew;
  }
}

export class SeriesGroups {
  readonly #label: string;
  readonly #bucket: Bucket;
  readonly #part: Bucket;
  readonly #countMax: number;
  /** A reversed range stores its times negated, so that they ascend. */
  readonly #sign: 1 | -1;
  readonly #memory: QueryMemory;
  readonly #groups = new Map<string, Group>();

  constructor(grouping: SeriesGrouping, { isReversed, count }: SampleRange, memory: QueryMemory) {
    this.#label = grouping.label;
    this.#bucket = new Bucket(grouping);
    this.#part = new Bucket(grouping);
    this.#countMax = count;
    this.#sign = isReversed ? -1 : 1;
    this.#memory = memory;
  }

  /** A series without the label is in no group. */
  *add(row: SeriesRow): Steps {
    const { key, labels, pieces, isPart = false } = row;
    const name = labelOf(labels, this.#label);
    if (name === undefined) return;
    if (!this.#groups.has(name)) {
      this.#memory.use(3 * OBJECT_BYTES + name.length);
      this.#groups.set(name, new Group());
    }
    const group = this.#groups.get(name)!;
    if (!isPart) {
      this.#memory.use(OBJECT_BYTES / 2 + key.length);
      group.keys.push(key);
      group.bytes += key.length;
    }
    for (const piece of pieces) {
      let newCount = 0;
      eachSample(row, piece, (time, values) => {
        const added = isPart ? this.#part.load(values, 0) : values[0]!;
        if (group.add(this.#sign * time, added, this.#bucket)) newCount++;
      });
      this.#memory.use(NUMBER_BYTES * (1 + this.#bucket.width) * newCount);
      yield;
    }
  }

  /** Passes on the rows in the order of their names, once. */
  *each(take: (row: SeriesRow, sources: GroupSources) => Steps): Steps {
    const label = this.#label;
    const samples = new RowSamples(this.#memory);
    for (const name of yield* sortedInSteps([...this.#groups.keys()], (each) => each)) {
      const group = this.#groups.get(name)!;
      samples.begin();
      yield* this.#drain(group, (time, bucket) => samples.add(time, bucket.value));
      yield* take(samples.end(`${label}=${name}`, [[label, name]]), group);
    }
    samples.begin();
  }

  /** Passes on the groups as parts for another node, once. */
  *eachPart(take: TakeRow): Steps {
    const samples = new RowSamples(this.#memory);
    const numbers: number[] = [];
    for (const [name, group] of this.#groups) {
      samples.begin();
      yield* this.#drain(group, (time, bucket) => {
        bucket.save(numbers, 0);
        samples.addSeveral(time, numbers);
      });
      yield* take({ ...samples.end("", [[this.#label, name]]), isPart: true });
    }
    samples.begin();
  }

  *#drain({ chunks }: Group, visit: (time: number, bucket: Bucket) => void): Steps {
    const bucket = this.#bucket;
    let count = 0;
    for (const [index, chunk] of chunks.entries()) {
      for (let at = 0; at < chunk.length && count < this.#countMax; at += 1 + bucket.width, count++)
        visit(Math.abs(chunk[at]!), bucket.load(chunk, at + 1));
      chunks[index] = [];
      this.#memory.use(-NUMBER_BYTES * chunk.length);
      yield;
    }
  }
}
