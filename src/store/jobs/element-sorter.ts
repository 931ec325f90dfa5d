/**
 * Sorts any number of elements in short steps. Some thousands at a time are sorted into a run, which is a queue. The runs are
 * then merged, with one block of each in memory; a single one needs no queue. Equal elements keep their order.
 */

import { compareBytes, copyFewBytes } from "../../base/bytes/bytes.ts";
import { mergeSort } from "../../base/bytes/merge-sort.ts";
import { countWork } from "../../base/progress.ts";
import { type ElementSink, JobElement, Relay } from "./element.ts";
import { ElementQueue } from "./element-queue.ts";
import { type Job, NO_OUTLET, type Steps } from "./job.ts";

const RUN_ELEMENTS_MAX = 8192;
const RUN_BYTES_MAX = 1 << 20;
/** Memory of an element beside its name and value. */
const COLUMN_BYTES = 32;
const SLICE_ELEMENTS = 2048;
/** Buckets up to this length are sorted by insertion. */
const SHORT_BUCKET_MAX = 16;
const MERGED_PER_STEP = 1024;
/** So many runs are merged at once. More are merged into longer runs first. */
const RUNS_MAX = 512;
/** Share of the budget for the blocks of these runs: a block holds a whole element. */
const MERGED_SHARE = 0.5;

export class ElementSorter implements ElementSink {
  readonly #job: Job;
  readonly #direction: 1 | -1;
  #runs: ElementQueue[] = [];
  /** Elements that are in no run yet. Element i has a name up to bounds[2i + 1], and then a value up to bounds[2i + 2]. */
  #bytes: Buffer = Buffer.alloc(0);
  #length = 0;
  #pending = 0;
  readonly #bounds = [0];
  readonly #orders: number[] = [];
  readonly #scores: number[] = [];
  readonly #shown = new JobElement();

  constructor(job: Job, isDescending = false) {
    this.#job = job;
    this.#direction = isDescending ? -1 : 1;
  }

  get isFull(): boolean {
    return this.#pending >= RUN_ELEMENTS_MAX || this.#length >= RUN_BYTES_MAX;
  }

  add(element: JobElement): void {
    const { from, to, valueFrom, valueTo } = element;
    const nameEnd = this.#length + to - from;
    const end = nameEnd + valueTo - valueFrom;
    if (end > this.#bytes.length) this.#bytes = this.#job.grow(this.#bytes, end);
    countWork(1);
    copyFewBytes(element.bytes, from, to, this.#bytes, this.#length);
    copyFewBytes(element.valueBytes, valueFrom, valueTo, this.#bytes, nameEnd);
    const index = this.#pending++;
    if (index === this.#orders.length) this.#job.use(COLUMN_BYTES);
    this.#bounds[2 * index + 1] = nameEnd;
    this.#bounds[2 * index + 2] = end;
    this.#orders[index] = element.order;
    this.#scores[index] = element.score;
    this.#length = end;
  }

  *flush(): Steps {
    const run = new ElementQueue(this.#job);
    yield* this.#drainPending(new Relay(NO_OUTLET, (element) => run.add(element)), Infinity);
    this.#runs.push(run);
    yield* run.flush();
  }

  *#drainPending(sink: ElementSink, countMax: number): Steps {
    const { indexes, ends } = intoBuckets(this.#orders, this.#pending, this.#direction);
    const compare = (a: number, b: number): number => this.#direction * this.#compare(a, b);
    for (const [start, end] of sortShortBuckets(indexes, ends, compare)) {
      // Slices first, so that the step for the whole bucket is short.
      for (let at = start; at < end; at += SLICE_ELEMENTS) {
        mergeSort(indexes.subarray(at, Math.min(end, at + SLICE_ELEMENTS)), compare);
        yield;
      }
      if (end - start > SLICE_ELEMENTS) mergeSort(indexes.subarray(start, end), compare);
    }
    const count = Math.min(countMax, indexes.length);
    for (let at = 0; at < count; at++) {
      if (at % MERGED_PER_STEP === 0) yield;
      sink.add(this.#show(indexes[at]!));
      if (sink.isFull) yield* sink.flush();
    }
    this.#pending = 0;
    this.#length = 0;
  }

  #show(index: number): JobElement {
    const bounds = this.#bounds;
    const nameEnd = bounds[2 * index + 1]!;
    countWork(1);
    this.#shown.order = this.#orders[index]!;
    this.#shown.score = this.#scores[index]!;
    return this.#shown
      .setName(this.#bytes, bounds[2 * index]!, nameEnd)
      .setValue(this.#bytes, nameEnd, bounds[2 * index + 2]!);
  }

  #compare(a: number, b: number): number {
    const orders = this.#orders;
    if (orders[a] !== orders[b]) return orders[a]! < orders[b]! ? -1 : 1;
    return this.#compareStrings(2 * a, 2 * b) || this.#compareStrings(2 * a + 1, 2 * b + 1);
  }

  /** Compares the names or values that begin at two bounds. */
  #compareStrings(a: number, b: number): number {
    const bounds = this.#bounds;
    const aBytes = bounds[a + 1]! - bounds[a]!;
    const bBytes = bounds[b + 1]! - bounds[b]!;
    const common = Math.min(aBytes, bBytes);
    return (
      compareBytes(this.#bytes, bounds[a]!, this.#bytes, bounds[b]!, common) || aBytes - bBytes
    );
  }

  /** Passes the elements on in order: all, or the first `countMax`. */
  *drain(sink: ElementSink, countMax = Infinity): Steps {
    if (this.#runs.length === 0) return yield* this.#drainPending(sink, countMax);
    yield* this.flush();
    for (let groups = this.#groups(); groups.length > 1; groups = this.#groups()) {
      this.#runs = [];
      for (const group of groups) {
        const longer = new ElementQueue(this.#job);
        yield* this.#merge(group, longer, Infinity);
        this.#runs.push(longer);
      }
    }
    yield* this.#merge(this.#runs, sink, countMax);
  }

  /** Divides the runs into groups that can be merged at once. */
  #groups(): ElementQueue[][] {
    const bytesMax = this.#job.parts.account.portionBytes * MERGED_SHARE;
    const groups: ElementQueue[][] = [[]];
    let bytes = 0;
    for (const run of this.#runs) {
      const { length } = groups.at(-1)!;
      bytes += run.longestBlockBytes;
      if (length === RUNS_MAX || (length > 1 && bytes > bytesMax)) {
        groups.push([]);
        bytes = run.longestBlockBytes;
      }
      groups.at(-1)!.push(run);
    }
    return groups;
  }

  *#merge(runs: readonly ElementQueue[], sink: ElementSink, countMax: number): Steps {
    const heads: ElementQueue[] = [];
    for (const run of runs) if (yield* run.nextBlock()) heads.push(run);
    const heap = new RunHeap(heads, this.#direction);
    for (let count = 1; count <= countMax && heap.size > 0; count++) {
      const { first } = heap;
      sink.add(first.current);
      if (sink.isFull) yield* sink.flush();
      heap.advance(first.next() || (yield* first.nextBlock()));
      if (count % MERGED_PER_STEP === 0) yield;
    }
  }
}

/**
 * Sorts indexes [0, count) into as many buckets, each for an equal range of orders. Hashes, and most scores, leave little to
 * compare after that. Bucket i ends at ends[i].
 */
function intoBuckets(orders: readonly number[], count: number, direction: 1 | -1) {
  let least = Infinity;
  let most = -Infinity;
  for (let index = 0; index < count; index++) {
    least = Math.min(least, direction * orders[index]!);
    most = Math.max(most, direction * orders[index]!);
  }
  // Without a finite range all come into bucket 0.
  const scale = (count - 1) / (most - least);
  const bucketOf = (index: number): number => ((direction * orders[index]! - least) * scale) | 0;
  const ends = new Uint32Array(count + 1);
  for (let index = 0; index < count; index++) ends[bucketOf(index) + 1]!++;
  for (let bucket = 1; bucket <= count; bucket++) ends[bucket]! += ends[bucket - 1]!;
  const indexes = new Uint32Array(count);
  for (let index = 0; index < count; index++) indexes[ends[bucketOf(index)]!++] = index;
  return { indexes, ends };
}

/** Returns the other buckets. */
function sortShortBuckets(
  indexes: Uint32Array,
  ends: Uint32Array,
  compare: (a: number, b: number) => number,
) {
  const long: [start: number, end: number][] = [];
  for (let bucket = 0, start = 0; start < indexes.length; start = ends[bucket++]!) {
    const end = ends[bucket]!;
    if (end - start > SHORT_BUCKET_MAX) {
      long.push([start, end]);
      continue;
    }
    for (let next = start + 1; next < end; next++) {
      const index = indexes[next]!;
      let at = next;
      for (; at > start && compare(indexes[at - 1]!, index) > 0; at--)
        indexes[at] = indexes[at - 1]!;
      indexes[at] = index;
    }
  }
  return long;
}

/** Runs by their current elements. */
class RunHeap {
  readonly #runs: readonly ElementQueue[];
  readonly #direction: 1 | -1;
  /** Indexes of runs. */
  readonly #heap: number[];
  /** By run: the order of its current element, times the direction. */
  readonly #orders: Float64Array;
  size: number;

  constructor(runs: readonly ElementQueue[], direction: 1 | -1) {
    this.#runs = runs;
    this.#direction = direction;
    this.#orders = Float64Array.from(runs, (run) => direction * run.current.order);
    this.#heap = runs.map((_, index) => index).sort((a, b) => this.#compare(a, b));
    this.size = runs.length;
  }

  get first(): ElementQueue {
    return this.#runs[this.#heap[0]!]!;
  }

  /** Called after the first run has gone on to its next element, or has ended. */
  advance(hasMore: boolean): void {
    const heap = this.#heap;
    const run = hasMore ? heap[0]! : heap[--this.size]!;
    this.#orders[run] = this.#direction * this.#runs[run]!.current.order;
    let at = 0;
    for (let below = 1; below < this.size; below = 2 * at + 1) {
      if (below + 1 < this.size && this.#compare(heap[below + 1]!, heap[below]!) < 0) below++;
      if (this.#compare(run, heap[below]!) < 0) break;
      heap[at] = heap[below]!;
      at = below;
    }
    heap[at] = run;
  }

  #compare(a: number, b: number): number {
    const difference = this.#orders[a]! - this.#orders[b]!;
    if (difference) return difference;
    return this.#direction * this.#runs[a]!.current.compare(this.#runs[b]!.current) || a - b;
  }
}
