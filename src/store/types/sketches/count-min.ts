/** A count-min sketch with the counters of Redis's. In row i an item has the column MurmurHash2(item, seed i) mod width. */
import {
  COUNT_MIN,
  COUNTER_BYTES,
  COUNTER_MAX,
  type CountMinField,
  halvesOf,
  type SketchShape,
  totalOf,
} from "../../../base/record/sketch-shape.ts";
import { inUnit, type Job, type Steps } from "../../jobs/job.ts";
import { FilterBuilder } from "../bloom/filter-builder.ts";
import type { Sketch, SketchKeys } from "./sketch.ts";
import { storedShape } from "./sketch-record.ts";

const MERGED_BYTES = 32 * 1024;

/** Returns the number of the item's cell in `row`, counted over all rows. */
export function cellOf(sketch: Sketch, item: Uint8Array, row: number): number {
  const width = sketch.shape.width!;
  sketch.work += item.length >> 4;
  return row * width + (Bun.hash.murmur32v2(item, row) % width);
}

/** Adds `increment` to the item's counters, which stop at COUNTER_MAX. Returns the least of them. */
export function* increase(
  sketch: Sketch<CountMinField>,
  item: Uint8Array,
  increment: bigint,
): Steps<number> {
  const amount = Number(increment);
  let least = COUNTER_MAX;
  for (let row = 0; row < sketch.shape.depth; row++) {
    const at = cellOf(sketch, item, row) * COUNTER_BYTES;
    const counter = Math.min(COUNTER_MAX, sketch.word(at) + amount);
    if (amount > 0) sketch.setWord(at, counter);
    least = Math.min(least, counter);
    if (sketch.isStepOver) yield* sketch.pause();
  }
  if (sketch.shape.countLow + amount <= COUNTER_MAX) sketch.shape.countLow += amount;
  else Object.assign(sketch.shape, halvesOf(totalOf(sketch.shape) + increment));
  return least;
}

export interface WeightedSketch {
  readonly key: Buffer;
  readonly weight: number;
}

/** Returns the weighted sums of a range of counters; undefined if one is no counter. */
function* sumsOf(
  job: Job,
  sketches: SketchKeys,
  sources: readonly WeightedSketch[],
  offset: number,
  length: number,
): Steps<Buffer | undefined> {
  const sums = new Float64Array(length / COUNTER_BYTES);
  for (const { key, weight } of sources) {
    const counters = yield* inUnit(() => {
      job.select(key);
      return sketches.open(COUNT_MIN)!.read(offset, length);
    });
    for (let at = 0; at < sums.length; at++) {
      sums[at]! += weight * counters.readUInt32LE(at * COUNTER_BYTES);
      // Beyond this, the next product could be rounded and yet give a small sum.
      if (Math.abs(sums[at]!) > 2 ** 52) return undefined;
    }
  }
  return sums.every((sum) => sum >= 0 && sum <= COUNTER_MAX)
    ? Buffer.from(new Uint32Array(sums).buffer)
    : undefined;
}

/**
 * Builds the weighted sum of sketches beside the job's target. Returns the function that writes the key's record; undefined if a
 * counter overflows. A first pass finds that out: a fault after the first part would end a whole transaction.
 */
export function* mergeCounters(
  job: Job,
  sketches: SketchKeys,
  sources: readonly WeightedSketch[],
  shape: SketchShape<CountMinField>,
): Steps<((expiry: number) => void) | undefined> {
  const builder = new FilterBuilder(job);
  const end = COUNT_MIN.bodyBytes(shape);
  for (const isBuilding of end <= MERGED_BYTES ? [true] : [false, true])
    for (let offset = 0; offset < end; offset += MERGED_BYTES) {
      const sums = yield* sumsOf(
        job,
        sketches,
        sources,
        offset,
        Math.min(MERGED_BYTES, end - offset),
      );
      if (sums === undefined) return undefined;
      if (isBuilding) yield* builder.add(sums);
    }
  return yield* builder.finish(storedShape(COUNT_MIN, shape));
}
