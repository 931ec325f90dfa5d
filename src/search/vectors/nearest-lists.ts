/**
 * The lists of a field, by the distance of their centres from a point. The directory has a code for each centre. A centre itself
 * is read only when its lower bound says that it may be the next.
 */
import { BOUND_DEVIATIONS, Estimator } from "./codes.ts";
import { linked, PartNumber } from "./field-parts.ts";
import { IdHeap } from "./id-heap.ts";
import type { ListCache } from "./list-cache.ts";
import { distanceAt, type Point } from "./points.ts";
import type { VectorSpec } from "./vector-spec.ts";

/** Bounds one call of next() where codes tell centres apart badly. */
const CENTRE_READS_MAX = 512;

export class NearestLists {
  readonly #pages: ListCache;
  readonly #point: Point;
  readonly #metric: VectorSpec["metric"];
  readonly #byBound = new IdHeap();
  readonly #byDistance = new IdHeap();

  /** REQUIRES: the field has a directory. */
  constructor(pages: ListCache, point: Point, metric: VectorSpec["metric"]) {
    this.#pages = pages;
    this.#point = point;
    this.#metric = metric;
    const estimator = new Estimator(point, { metric, deviations: BOUND_DEVIATIONS });
    const head = linked(pages.head(PartNumber.DIRECTORY));
    const take = (bound: number, list: number) => this.#byBound.push(bound, list);
    estimator.aim(head.at);
    for (let page = pages.lastPage(head); page !== undefined; page = pages.pageBefore(page))
      estimator.scan(page, Number.POSITIVE_INFINITY, take);
  }

  /** Returns the next list, which may be gone if units have passed; undefined after the last. An interrupt loses none. */
  next(pages = this.#pages): number | undefined {
    const byBound = this.#byBound;
    const byDistance = this.#byDistance;
    const sizeMax = byDistance.size + CENTRE_READS_MAX;
    while (byBound.topKey < byDistance.topKey && byDistance.size < sizeMax) {
      const head = pages.head(byBound.topId);
      const list = byBound.pop();
      if (head !== undefined) byDistance.push(distanceAt(this.#metric, this.#point, head.at), list);
    }
    return byDistance.size === 0 ? undefined : byDistance.pop();
  }

  /** Returns up to `count` further lists that are not `excluded`. */
  take(count: number, excluded: readonly number[]): number[] {
    const lists = [];
    while (lists.length < count) {
      const list = this.next();
      if (list === undefined) break;
      if (!excluded.includes(list)) lists.push(list);
    }
    return lists;
  }
}
