/**
 * Sorts any number of elements in short steps. Some thousands at a time are sorted into a run, which is a queue. The runs are
 * then merged, with one block of each in memory; a single one needs no queue. Equal elements keep their order.
 */

import { mergeSort } from "../../base/bytes/merge-sort.ts";
import { type ElementSink, type JobElement, Relay } from "./element.ts";
import { ElementQueue } from "./element-queue.ts";
import { ElementTable } from "./element-table.ts";
import { type Job, NO_OUTLET, type Steps } from "./job.ts";

const RUN_ELEMENTS_MAX = 8192;
const RUN_BYTES_MAX = 1 << 20;
const SLICE_ELEMENTS = 2048;
/** A bucket is sorted by insertion if at most so many of its elements are wanted. */
const SHORT_BUCKET_MAX = 64;
const MERGED_PER_STEP = 1024;
/** So many runs are merged at once. More are merged into longer runs first. */
const RUNS_MAX = 512;
/** Share of the budget for the blocks of these runs: a block holds a whole element. */
const MERGED_SHARE = 0.5;

/** Orders elements of equal `order` by a text, before their bytes decide. */
export interface TextOrder {
  textOf(element: JobElement): string;
  compare(one: string, other: string): number;
}

export class ElementSorter implements ElementSink {
  readonly #job: Job;
  readonly #direction: 1 | -1;
  readonly #textOrder: TextOrder | undefined;
  #runs: ElementQueue[] = [];
  /** Elements that are in no run yet. */
  readonly pending: ElementTable;

  constructor(job: Job, isDescending = false, textOrder?: TextOrder) {
    this.#textOrder = textOrder;
    this.#job = job;
    this.pending = new ElementTable(job);
    this.#direction = isDescending ? -1 : 1;
  }

  get isFull(): boolean {
    return this.pending.count >= RUN_ELEMENTS_MAX || this.pending.byteLength >= RUN_BYTES_MAX;
  }

  get hasRuns(): boolean {
    return this.#runs.length > 0;
  }

  add(element: JobElement): void {
    this.pending.add(element);
  }

  *flush(): Steps {
    const run = new ElementQueue(this.#job);
    yield* this.#drainPending(new Relay(NO_OUTLET, (element) => run.add(element)), Infinity);
    this.#runs.push(run);
    yield* run.flush();
  }

  *#drainPending(sink: ElementSink, countMax: number): Steps {
    const { pending } = this;
    const { indexes, ends } = intoBuckets(pending, this.#direction);
    const compare =
      this.#textOrder === undefined
        ? (a: number, b: number): number => this.#direction * pending.compare(a, b)
        : this.#compareTexts(this.#textOrder);
    const count = Math.min(countMax, indexes.length) | 0;
    for (const [start, end] of sortShortBuckets(indexes, ends, count, compare)) {
      // Slices first, so that the step for the whole bucket is short.
      for (let at = start; at < end; at += SLICE_ELEMENTS) {
        mergeSort(indexes.subarray(at, Math.min(end, at + SLICE_ELEMENTS)), compare);
        yield;
      }
      if (end - start > SLICE_ELEMENTS) mergeSort(indexes.subarray(start, end), compare);
    }
    yield* this.#passPending(sink, count, indexes);
  }

  #compareTexts({ textOf, compare }: TextOrder): CompareIndexes {
    const { pending } = this;
    const texts = Array.from({ length: pending.count }, (_, index) => textOf(pending.show(index)));
    return (a, b) => {
      const order = pending.orderAt(a) - pending.orderAt(b) || compare(texts[a]!, texts[b]!);
      return this.#direction * (order || pending.compare(a, b));
    };
  }

  *#passPending(sink: ElementSink, count: number, indexes?: Uint32Array): Steps {
    for (let at = 0; at < count;) {
      if (count > MERGED_PER_STEP) yield;
      at = this.#passSome(sink, at, Math.min(count, at + MERGED_PER_STEP), indexes);
      if (sink.isFull) yield* sink.flush();
    }
    this.pending.clear();
  }

  /** Returns how far it has come before the sink was full. */
  #passSome(sink: ElementSink, start: number, end: number, indexes?: Uint32Array): number {
    let at = start;
    do sink.add(this.pending.show(indexes === undefined ? at : indexes[at]!));
    while (++at < end && !sink.isFull);
    return at;
  }

  /** Passes the elements on as they came. REQUIRES: there are no runs. */
  *drainUnsorted(sink: ElementSink): Steps {
    yield* this.#passPending(sink, this.pending.count);
    this.pending.discard();
  }

  /** Passes the elements on in order: all, or the first `countMax`. */
  *drain(sink: ElementSink, countMax = Infinity): Steps {
    yield* this.hasRuns ? this.flush() : this.#drainPending(sink, countMax);
    this.pending.discard();
    if (!this.hasRuns) return;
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
    const heap = new RunHeap(heads, this.#direction, this.#textOrder);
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
 * Sorts the indexes of the elements into as many buckets, each for an equal range of orders. Hashes, and most scores, leave little to
 * compare after that. Bucket i ends at ends[i].
 */
function intoBuckets(elements: ElementTable, direction: 1 | -1) {
  const { count } = elements;
  let least = Infinity;
  let most = -Infinity;
  for (let index = 0; index < count; index++) {
    least = Math.min(least, direction * elements.orderAt(index));
    most = Math.max(most, direction * elements.orderAt(index));
  }
  // Without a finite range all come into bucket 0.
  const scale = (count - 1) / (most - least);
  const bucketOf = (index: number): number =>
    ((direction * elements.orderAt(index) - least) * scale) | 0;
  const ends = new Uint32Array(count + 1);
  for (let index = 0; index < count; index++) ends[bucketOf(index) + 1]!++;
  for (let bucket = 1; bucket <= count; bucket++) ends[bucket]! += ends[bucket - 1]!;
  const indexes = new Uint32Array(count);
  for (let index = 0; index < count; index++) indexes[ends[bucketOf(index)]!++] = index;
  return { indexes, ends };
}

type CompareIndexes = (a: number, b: number) => number;

/** Sorts as much as the first `count` elements need. Returns the long buckets, which the caller has to sort. */
function sortShortBuckets(
  indexes: Uint32Array,
  ends: Uint32Array,
  count: number,
  compare: CompareIndexes,
) {
  const long: [start: number, end: number][] = [];
  for (let bucket = 0, start = 0; start < count; start = ends[bucket++]!) {
    const end = ends[bucket]!;
    if (Math.min(end, count) - start > SHORT_BUCKET_MAX) long.push([start, end]);
    else
      for (let next = start + 1; next < end; next++)
        insertSorted(indexes, start, Math.min(next, count), indexes[next]!, compare);
  }
  return long;
}

/** Inserts `index` into the sorted indexes[start, end), after equal ones. Overwrites indexes[end]. */
function insertSorted(
  indexes: Uint32Array,
  start: number,
  end: number,
  index: number,
  compare: CompareIndexes,
): void {
  let low = start;
  // Most elements belong at the end.
  for (let high = end, middle = end - 1; low < high; middle = (low + high) >>> 1) {
    if (compare(indexes[middle]!, index) > 0) high = middle;
    else low = middle + 1;
  }
  for (let at = end; at > low; at--) indexes[at] = indexes[at - 1]!;
  indexes[low] = index;
}

/** Runs by their current elements. */
class RunHeap {
  readonly #runs: readonly ElementQueue[];
  readonly #direction: 1 | -1;
  /** Indexes of runs. */
  readonly #heap: number[];
  /** By run: the order of its current element, times the direction. */
  readonly #orders: Float64Array;
  readonly #textOrder: TextOrder | undefined;
  /** By run: the text of its current element. */
  readonly #texts: string[];
  size: number;

  constructor(runs: readonly ElementQueue[], direction: 1 | -1, textOrder: TextOrder | undefined) {
    this.#textOrder = textOrder;
    this.#texts = textOrder === undefined ? [] : runs.map((run) => textOrder.textOf(run.current));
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
    if (hasMore && this.#textOrder !== undefined)
      this.#texts[run] = this.#textOrder.textOf(this.#runs[run]!.current);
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
    const byText = this.#textOrder?.compare(this.#texts[a]!, this.#texts[b]!);
    if (byText) return this.#direction * byText;
    return this.#direction * this.#runs[a]!.current.compare(this.#runs[b]!.current) || a - b;
  }
}
