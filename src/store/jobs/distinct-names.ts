/**
 * Makes one element of all that have the same name. A few keep the order in which they came. Many are sorted by the hash of the
 * name with its bits reversed: equal names then follow each other, and so do the names of each hashed page.
 */

import { orderHash } from "../../base/record/order-hash.ts";
import { reverseBits } from "../types/collections/hashed-pages.ts";
import { type ElementSink, type JobElement, KeptElement, Relay } from "./element.ts";
import { ElementQueue } from "./element-queue.ts";
import { ElementSorter } from "./element-sorter.ts";
import type { Job, Steps } from "./job.ts";

/** Returns the score of a name that has come again. May throw. */
export type ScoreMerge = (before: number, next: number) => number;

/** Whether a queue is short enough to be written element by element in one step. Such a queue has never been full. */
export const areFew = ({
  count,
  byteLength,
}: Pick<ElementQueue, "count" | "byteLength">): boolean => count <= 1024 && byteLength <= 64 * 1024;

export class DistinctNames implements ElementSink {
  readonly #job: Job;
  readonly #merge: ScoreMerge | undefined;
  /** The first elements. */
  readonly #few: ElementQueue;
  /** Undefined while there are few. */
  #sorter: ElementSorter | undefined = undefined;
  /** Seed of the names' hash, for the root. Clients must not know which names share a page. */
  readonly seed: number;

  /** Without `merge`, no name may come twice. */
  constructor(job: Job, merge: ScoreMerge | undefined) {
    const { salt, secret } = job.parts.records;
    this.#job = job;
    this.#merge = merge;
    this.#few = new ElementQueue(job);
    this.seed = orderHash(this.#few.current.bytes, 0, 0, salt(), secret) | 0;
  }

  get isFull(): boolean {
    return this.#sorter?.isFull === true;
  }

  /** Whether drain() passes the elements on by their hashes. */
  get areSorted(): boolean {
    return this.#sorter !== undefined;
  }

  add(element: JobElement): void {
    if (this.#sorter !== undefined) {
      this.#sorter.add(this.orderByHash(element));
      return;
    }
    this.#few.add(element);
    if (areFew(this.#few)) return;
    this.#sorter = new ElementSorter(this.#job);
    this.#few.visit((each) => this.add(each));
  }

  protected orderByHash(element: JobElement): JobElement {
    const { bytes, from, to } = element;
    element.order = reverseBits(orderHash(bytes, from, to, this.seed, ~this.seed));
    return element;
  }

  flush(): Steps {
    return this.#sorter!.flush();
  }

  /** Passes on one element for each name. */
  *drain(sink: ElementSink): Steps {
    const merge = this.#merge;
    if (merge === undefined) return yield* (this.#sorter ?? this.#few).drain(sink);
    if (this.#sorter === undefined) {
      this.#drainFew(sink, merge);
      return;
    }
    const kept = new KeptElement();
    let last: JobElement | undefined;
    const add = (element: JobElement): void => {
      if (last?.order === element.order && last.compareNames(element) === 0) {
        last.score = merge(last.score, element.score);
        return;
      }
      if (last !== undefined) sink.add(last);
      last = kept.keep(element);
    };
    yield* this.#sorter.drain(new Relay(sink, add));
    sink.add(last!);
  }

  #drainFew(sink: ElementSink, merge: ScoreMerge): void {
    const { seed } = this;
    const distinct: JobElement[] = [];
    // Open addressing, at most half full. A place holds an index of `distinct` plus 1.
    const places = new Uint16Array(2 << (32 - Math.clz32(this.#few.count)));
    const mask = places.length - 1;
    this.#few.visit((element) => {
      let at = orderHash(element.bytes, element.from, element.to, seed, ~seed) & mask;
      for (; places[at] !== 0; at = (at + 1) & mask) {
        const known = distinct[places[at]! - 1]!;
        if (known.compareNames(element) !== 0) continue;
        known.score = merge(known.score, element.score);
        return;
      }
      places[at] = distinct.push(element.clone());
    });
    for (const element of distinct) sink.add(element);
  }
}
