/** GROUPBY: the series with one value of a label become one row. Each time has the reduction of their values at that time. */

import type { Aggregation } from "../../base/record/series-shape.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { Bucket } from "../../store/types/series/bucket.ts";
import type { SampleRange } from "../../store/types/series/range-reader.ts";
import { OBJECT_BYTES, type QueryMemory } from "../query/query-memory.ts";
import { labelOf } from "./label-filter.ts";
import { eachSample, RowSamples, type SeriesRow } from "./series-rows.ts";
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

/** The numbers of one time: itself, and `count`, `main` and `second` of its bucket. */
const WIDTH = 4;
/** With the room that an array keeps to grow. */
const TIME_BYTES = 48;
const CHUNK_LENGTH_MAX = 128 * WIDTH;

/** Returns the first index below `end` for which `isBefore` is false, or `end`. */
function firstNotBefore(end: number, isBefore: (index: number) => boolean): number {
  let low = 0;
  for (let high = end; low < high; ) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

function loadBucket(bucket: Bucket, chunk: readonly number[], at: number): Bucket {
  bucket.count = chunk[at + 1]!;
  bucket.main = chunk[at + 2]!;
  bucket.second = chunk[at + 3]!;
  return bucket;
}

/** Keeps its times in order, in short arrays. A map of objects would take four times the memory, and grow in long steps. */
class Group implements GroupSources {
  readonly keys: string[] = [];
  bytes = 0;
  readonly chunks: number[][] = [[]];

  /** Computes in `bucket`. Returns true if the time is new. */
  add(time: number, value: number, bucket: Bucket): boolean {
    const { chunks } = this;
    const index = firstNotBefore(chunks.length - 1, (each) => chunks[each + 1]![0]! <= time);
    const chunk = chunks[index]!;
    const at = WIDTH * firstNotBefore(chunk.length / WIDTH, (each) => chunk[each * WIDTH]! < time);
    const isNew = chunk[at] !== time;
    if (isNew) chunk.splice(at, 0, time, 0, 0, 0);
    if (!Number.isNaN(value)) {
      loadBucket(bucket, chunk, at).add(time, value);
      chunk[at + 1] = bucket.count;
      chunk[at + 2] = bucket.main;
      chunk[at + 3] = bucket.second;
    }
    if (chunk.length === CHUNK_LENGTH_MAX)
      chunks.splice(index, 1, chunk.slice(0, chunk.length / 2), chunk.slice(chunk.length / 2));
    return isNew;
  }
}

export class SeriesGroups {
  readonly #label: string;
  readonly #bucket: Bucket;
  readonly #countMax: number;
  /** A reversed range stores its times negated, so that they ascend. */
  readonly #sign: 1 | -1;
  readonly #memory: QueryMemory;
  readonly #groups = new Map<string, Group>();

  constructor(grouping: SeriesGrouping, { isReversed, count }: SampleRange, memory: QueryMemory) {
    this.#label = grouping.label;
    this.#bucket = new Bucket(grouping);
    this.#countMax = count;
    this.#sign = isReversed ? -1 : 1;
    this.#memory = memory;
  }

  /** A series without the label is in no group. */
  *add({ key, labels, pieces }: SeriesRow): Steps {
    const name = labelOf(labels, this.#label);
    if (name === undefined) return;
    if (!this.#groups.has(name)) {
      this.#memory.use(3 * OBJECT_BYTES + name.length);
      this.#groups.set(name, new Group());
    }
    const group = this.#groups.get(name)!;
    this.#memory.use(OBJECT_BYTES / 2 + key.length);
    group.keys.push(key);
    group.bytes += key.length;
    for (const piece of pieces) {
      let newCount = 0;
      eachSample(piece, (time, value) => {
        if (group.add(this.#sign * time, value, this.#bucket)) newCount++;
      });
      this.#memory.use(TIME_BYTES * newCount);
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
      yield* this.#drain(group, samples);
      yield* take(samples.end(`${label}=${name}`, [[label, name]]), group);
    }
    samples.begin();
  }

  *#drain({ chunks }: Group, samples: RowSamples): Steps {
    let count = 0;
    for (const [index, chunk] of chunks.entries()) {
      for (let at = 0; at < chunk.length && count < this.#countMax; at += WIDTH, count++)
        samples.add(Math.abs(chunk[at]!), loadBucket(this.#bucket, chunk, at).value);
      chunks[index] = [];
      this.#memory.use((-TIME_BYTES * chunk.length) / WIDTH);
      yield;
    }
  }
}
