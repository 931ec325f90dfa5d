/**
 * Sorts any number of elements in short steps. Some thousands at a time are sorted into a run, which is a queue. The runs are
 * then merged, with one block of each in memory. Equal elements keep their order.
 */
import { mergeSort } from "../../base/merge-sort.ts";
import { type ElementSink, JobElement } from "./element.ts";
import { ElementQueue } from "./element-queue.ts";
import type { Job, Steps } from "./job.ts";

/** A run is sorted in one step: some milliseconds. */
const RUN_ELEMENTS_MAX = 8192;
const RUN_BYTES_MAX = 1 << 20;
const MERGED_PER_STEP = 1024;
/** So many runs are merged at once. More are merged into longer runs first. */
const RUNS_MAX = 512;

export class ElementSorter implements ElementSink {
  readonly #job: Job;
  readonly #direction: 1 | -1;
  #runs: ElementQueue[] = [];
  /** Elements that are in no run yet. */
  #bytes: Buffer = Buffer.alloc(0);
  #length = 0;
  #pending = 0;
  readonly #offsets: number[] = [];
  readonly #orders: number[] = [];
  readonly #one = new JobElement();
  readonly #other = new JobElement();

  constructor(job: Job, isDescending = false) {
    this.#job = job;
    this.#direction = isDescending ? -1 : 1;
  }

  get isFull(): boolean {
    return this.#pending >= RUN_ELEMENTS_MAX || this.#length >= RUN_BYTES_MAX;
  }

  add(element: JobElement): void {
    const needed = this.#length + element.encodedBytesMax;
    if (needed > this.#bytes.length) this.#bytes = this.#job.grow(this.#bytes, needed);
    this.#offsets[this.#pending] = this.#length;
    this.#orders[this.#pending++] = element.order;
    this.#length = element.encode(this.#bytes, this.#length);
  }

  *flush(): Steps {
    const run = this.#sortRun();
    this.#runs.push(run);
    yield* run.flush();
  }

  #sortRun(): ElementQueue {
    const indexes = new Uint32Array(this.#pending);
    for (let index = 0; index < indexes.length; index++) indexes[index] = index;
    mergeSort(indexes, (a, b) => this.#direction * this.#compare(a, b));
    const run = new ElementQueue(this.#job);
    for (let at = 0; at < indexes.length; at++) {
      this.#one.decode(this.#bytes, this.#offsets[indexes[at]!]!);
      run.add(this.#one);
    }
    this.#pending = 0;
    this.#length = 0;
    return run;
  }

  #compare(a: number, b: number): number {
    const orders = this.#orders;
    if (orders[a] !== orders[b]) return orders[a]! < orders[b]! ? -1 : 1;
    this.#one.decode(this.#bytes, this.#offsets[a]!);
    this.#other.decode(this.#bytes, this.#offsets[b]!);
    return this.#one.compare(this.#other);
  }

  /** Passes the elements on in order: all, or the first `countMax`. */
  *drain(sink: ElementSink, countMax = Infinity): Steps {
    yield* this.flush();
    while (this.#runs.length > RUNS_MAX) {
      const runs = this.#runs;
      this.#runs = [];
      for (let first = 0; first < runs.length; first += RUNS_MAX) {
        const longer = new ElementQueue(this.#job);
        yield* this.#merge(runs.slice(first, first + RUNS_MAX), longer, Infinity);
        this.#runs.push(longer);
      }
    }
    yield* this.#merge(this.#runs, sink, countMax);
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

/** Runs by their current elements. */
class RunHeap {
  readonly #runs: readonly ElementQueue[];
  readonly #direction: 1 | -1;
  /** Indexes of runs. */
  readonly #heap: number[];
  size: number;

  constructor(runs: readonly ElementQueue[], direction: 1 | -1) {
    this.#runs = runs;
    this.#direction = direction;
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
    return this.#direction * this.#runs[a]!.current.compare(this.#runs[b]!.current) || a - b;
  }
}
