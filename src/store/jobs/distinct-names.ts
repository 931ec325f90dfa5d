/**
 * Makes one element of all that have the same name. Some thousands keep the order in which they came, and a hash table finds their
 * names. More are sorted by the hash of the name with its bits reversed: equal names then follow each other, and so do the names of
 * each hashed page.
 */
import { orderHash } from "../../base/record/order-hash.ts";
import { reverseBits } from "../types/collections/hashed-pages.ts";
import { NO_BYTES } from "../types/collections/page.ts";
import { type ElementSink, type JobElement, KeptElement, Relay } from "./element.ts";
import { ElementSorter } from "./element-sorter.ts";
import type { Job, Steps } from "./job.ts";

const PLACES_MIN = 64;
const NO_PLACES = new Uint16Array(0);

/** Returns the score of a name that has come again. May throw. */
export type ScoreMerge = (before: number, next: number) => number;

export class DistinctNames implements ElementSink {
  readonly #merge: ScoreMerge | undefined;
  /** Its names are distinct until it has runs. Scores of later runs have to wait, since a sum depends on its order. */
  protected readonly sorter: ElementSorter;
  /** Open addressing, at most half full. A place holds an index of the sorter's pending elements plus 1. */
  #places = NO_PLACES;
  /** Seed of the names' hash, for the root. Clients must not know which names share a page. */
  readonly seed: number;

  /** Without `merge`, no name may come twice. */
  constructor(job: Job, merge: ScoreMerge | undefined) {
    const { salt, secret } = job.parts.records;
    this.#merge = merge;
    this.sorter = new ElementSorter(job);
    this.seed = orderHash(NO_BYTES, 0, 0, salt(), secret) | 0;
  }

  get isFull(): boolean {
    return this.sorter.isFull;
  }

  add(element: JobElement): void {
    const { pending } = this.sorter;
    if (!this.#mergesAtOnce) {
      pending.add(element);
      return;
    }
    element.order = this.#orderOf(element);
    if (2 * pending.count >= this.#places.length) this.#addPlaces();
    const at = this.#placeOf(element);
    const known = this.#places[at]! - 1;
    if (known >= 0) pending.setScore(known, this.#merge!(pending.scoreAt(known), element.score));
    else {
      pending.add(element);
      this.#places[at] = pending.count;
    }
  }

  get #mergesAtOnce(): boolean {
    return this.#merge !== undefined && !this.sorter.hasRuns;
  }

  #orderOf({ bytes, from, to }: JobElement): number {
    return reverseBits(orderHash(bytes, from, to, this.seed, ~this.seed));
  }

  /** Called before the sorter sorts. A small intersection never needs the hashes. */
  protected hashPending(): void {
    if (this.#mergesAtOnce) return;
    const { pending } = this.sorter;
    for (let index = 0; index < pending.count; index++)
      pending.setOrder(index, this.#orderOf(pending.show(index)));
  }

  /** Returns the place of the element's name, or the free one for it. */
  #placeOf(element: JobElement): number {
    const { pending } = this.sorter;
    const places = this.#places;
    const mask = places.length - 1;
    for (let at = element.order & mask; ; at = (at + 1) & mask) {
      const index = places[at]! - 1;
      if (index < 0) return at;
      if (
        pending.orderAt(index) === element.order &&
        pending.show(index).compareNames(element) === 0
      )
        return at;
    }
  }

  #addPlaces(): void {
    const { pending } = this.sorter;
    const places = new Uint16Array(Math.max(PLACES_MIN, 8 * this.#places.length));
    const mask = places.length - 1;
    for (let index = 0; index < pending.count; index++) {
      let at = pending.orderAt(index) & mask;
      while (places[at] !== 0) at = (at + 1) & mask;
      places[at] = index + 1;
    }
    this.#places = places;
  }

  flush(): Steps {
    this.#places = NO_PLACES;
    this.hashPending();
    return this.sorter.flush();
  }

  /** Passes on one element for each name. */
  *drain(sink: ElementSink): Steps {
    const merge = this.#merge;
    if (!this.sorter.hasRuns) return yield* this.sorter.drainUnsorted(sink);
    this.hashPending();
    if (merge === undefined) return yield* this.sorter.drain(sink);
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
    yield* this.sorter.drain(new Relay(sink, add));
    sink.add(last!);
  }
}
