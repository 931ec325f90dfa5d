/**
 * One search in a vector set, in steps between which the set does not change.
 *
 *     measure the unlisted elements ─► scan the nearest list ─► measure the candidates that their bounds do not exclude ─► …
 *
 * A step changes the search only after the read that the change needs, so it can run again after an interrupt.
 */
import { distancesFrom } from "../../base/vectors/quantization.ts";
import type { QuantizedVector } from "../../base/vectors/set-shape.ts";
import { BOUND_DEVIATIONS, Estimator } from "../vectors/codes.ts";
import { linked } from "../vectors/field-parts.ts";
import { IdHeap } from "../vectors/id-heap.ts";
import { NearestLists } from "../vectors/nearest-lists.ts";
import type { AttributeFilter } from "./attribute-filter.ts";
import { type SetIndex, withSetErrors } from "./set-index.ts";

/** Candidates wait for better ones, which may exclude them, until there are so many. */
const CANDIDATES_MAX = 1024;
/** Two standard deviations of the error that folding gives a distance. */
const FOLDING_ERROR = 1 / 32;

export interface SetQuery {
  readonly vector: QuantizedVector;
  /** The most hits that are wanted. */
  readonly count: number;
  /** The number of codes to see; undefined to measure each element. */
  readonly codeCount: number | undefined;
  /** The greatest distance of a hit. */
  readonly radius?: number | undefined;
  readonly filter?: AttributeFilter | undefined;
  /** The search ends when the filter has refused so many candidates of the lists. */
  readonly refusalsMax?: number;
  /** Whether the estimate of a code counts as the distance. No listed element is read then. */
  readonly isRough?: boolean;
  isAllowed?(number: number): boolean;
}

export class SetSearch {
  /** The nearest elements so far. Keys are negated distances, so the top is the farthest. */
  readonly best = new IdHeap();
  readonly #query: SetQuery;
  readonly #distanceTo: (element: Uint8Array) => number;
  readonly #candidates = new IdHeap();
  readonly #slack: number;
  #distanceMax: number;
  #nextUnlisted: number;
  #walk: { readonly nearest: NearestLists; readonly estimator: Estimator } | undefined = undefined;
  /** The list that is being scanned, and its next page; 0 before its first one. */
  #list: number | undefined = undefined;
  #page = 0;
  #hasLists: boolean;
  #seenCount = 0;
  #refusalsLeft: number;

  constructor({ set, isFolded }: SetIndex, query: SetQuery) {
    this.#query = query;
    this.#distanceTo = distancesFrom(set.shape, query.vector);
    this.#distanceMax = query.radius ?? Number.POSITIVE_INFINITY;
    this.#slack = isFolded ? FOLDING_ERROR : 0;
    this.#nextUnlisted = query.codeCount === undefined ? 0 : set.root.listedCount;
    this.#hasLists = this.#nextUnlisted > 0;
    this.#refusalsLeft = query.refusalsMax ?? Number.POSITIVE_INFINITY;
  }

  /** Returns true if the search has ended. */
  step(index: SetIndex): boolean {
    return withSetErrors(() => {
      while (!index.parts.isStepOver) if (!this.#advance(index)) return true;
      return false;
    });
  }

  /** Returns false if nothing is left to do. */
  #advance(index: SetIndex): boolean {
    const { count, codeCount = 0, radius } = this.#query;
    if (this.#nextUnlisted < index.set.count) {
      if (this.#query.isAllowed?.(this.#nextUnlisted) !== false)
        this.#measure(index, this.#nextUnlisted);
      this.#nextUnlisted++;
      return true;
    }
    if (this.#refusalsLeft <= 0) return false;
    const candidates = this.#candidates;
    if (candidates.topKey > this.#distanceMax + this.#slack) candidates.clear();
    const isInList = this.#list !== undefined;
    const lacksHits = this.best.size < count && radius === undefined;
    const needsCodes = this.#hasLists && (isInList || lacksHits || this.#seenCount < codeCount);
    const waitingMax = needsCodes && (isInList || !lacksHits) ? CANDIDATES_MAX : 0;
    if (candidates.size > waitingMax) {
      if (!this.#measure(index, candidates.topId)) this.#refusalsLeft--;
      candidates.pop();
    } else if (needsCodes) this.#scanList(index);
    else return false;
    return true;
  }

  #scanList(index: SetIndex): void {
    const { cache, lengthMax } = index.lists;
    const { vector, isRough, count } = this.#query;
    if (this.#walk === undefined) {
      const point = index.pointOf(vector);
      const estimator = new Estimator(point, {
        metric: "COSINE",
        deviations: isRough ? 0 : BOUND_DEVIATIONS,
      });
      this.#walk = { nearest: new NearestLists(cache, point, "COSINE"), estimator };
    }
    const { nearest, estimator } = this.#walk;
    this.#list ??= nearest.next(cache);
    this.#hasLists = this.#list !== undefined;
    if (this.#list === undefined) return;
    const head = linked(cache.head(this.#list));
    estimator.aim(head.at);
    let scannedCount = 0;
    for (
      let page = cache.page(this.#page) ?? cache.lastPage(head);
      page !== undefined;
      page = cache.pageBefore(page)
    ) {
      estimator.scan(page, this.#distanceMax + this.#slack, this.#offer);
      this.#page = page.previous;
      scannedCount += page.count;
      // Equal vectors make a list that cannot be split. It must not use up the share of other lists.
      if (page.end <= lengthMax || isRough) this.#seenCount += page.count;
      if (scannedCount > 2 * lengthMax) break;
    }
    if (isRough && this.best.size === count) this.#page = 0;
    if (this.#page === 0) this.#list = undefined;
  }

  readonly #offer = (bound: number, number: number): void => {
    if (this.#query.isAllowed?.(number) === false) return;
    if (!this.#query.isRough) this.#candidates.push(bound, number);
    else if (bound < this.#distanceMax) this.#keep(bound, number);
  };

  /** Returns false if the filter refuses the element. */
  #measure(index: SetIndex, number: number): boolean {
    const { filter } = this.#query;
    const start = index.set.startOf(number);
    index.parts.countRead(start.length);
    const distance = this.#distanceTo(start);
    if (distance > this.#distanceMax) return true;
    if (filter !== undefined) {
      const { attributes } = index.set.element(number);
      const isMatch = filter.matches(attributes.toString("latin1"));
      index.parts.countRead(start.length + attributes.length + filter.work);
      if (!isMatch) return false;
    }
    this.#keep(distance, number);
    return true;
  }

  #keep(distance: number, number: number): void {
    const { best } = this;
    best.push(-distance, number);
    if (best.size > this.#query.count) best.pop();
    if (best.size === this.#query.count) this.#distanceMax = -best.topKey;
  }
}
