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

interface Group {
  readonly sources: string[];
  readonly byTime: Map<number, Bucket>;
}

export class SeriesGroups {
  readonly #grouping: SeriesGrouping;
  readonly #memory: QueryMemory;
  readonly #groups = new Map<string, Group>();

  constructor(grouping: SeriesGrouping, memory: QueryMemory) {
    this.#grouping = grouping;
    this.#memory = memory;
  }

  /** A series without the label is in no group. */
  *add({ key, labels, pieces }: SeriesRow): Steps {
    const name = labelOf(labels, this.#grouping.label);
    if (name === undefined) return;
    if (!this.#groups.has(name)) {
      this.#memory.use(4 * OBJECT_BYTES + name.length);
      this.#groups.set(name, { sources: [], byTime: new Map() });
    }
    const { sources, byTime } = this.#groups.get(name)!;
    sources.push(key);
    for (const piece of pieces) {
      const { size } = byTime;
      eachSample(piece, (time, value) => {
        if (!byTime.has(time)) byTime.set(time, new Bucket(this.#grouping));
        if (!Number.isNaN(value)) byTime.get(time)!.add(time, value);
      });
      this.#memory.use(2 * OBJECT_BYTES * (byTime.size - size));
      yield;
    }
  }

  /** Passes on the rows in the order of their names. */
  *each(
    { isReversed, count }: SampleRange,
    take: (row: SeriesRow, sources: readonly string[]) => Steps,
  ): Steps {
    const { label } = this.#grouping;
    const samples = new RowSamples(this.#memory);
    for (const name of yield* sortedInSteps([...this.#groups.keys()], (each) => each)) {
      const { sources, byTime } = this.#groups.get(name)!;
      const times = yield* sortedInSteps([...byTime.keys()], (time) => (isReversed ? -time : time));
      samples.begin();
      for (const time of times.slice(0, count)) {
        samples.add(time, byTime.get(time)!.value);
        if (samples.isFull) yield* samples.flush();
      }
      yield* take(samples.end(`${label}=${name}`, [[label, name]]), sources);
    }
  }
}
