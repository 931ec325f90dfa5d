/**
 * One query for the nearest vectors, in steps. Writes, sweeps and other searches may run between two steps.
 *
 *     exact   measures each allowed document
 *     lists   scans the nearest lists until it has seen enough allowed codes, and measures the candidates: the documents that
 *             their lower bound does not exclude. So a narrow filter scans more lists, and all distances are exact
 *
 * Neither reads a vector that its int8 row excludes.
 *
 * An interrupt would end a generator. So the plan is a generator that reads no part itself: it yields tasks, which are called until
 * they return true. A task changes the search only after the read that the change needs, so it can be called again after an interrupt.
 */

import { copyOf } from "../../base/bytes/bytes.ts";
import { BOUND_DEVIATIONS, Estimator, type LoadedCodes } from "./codes.ts";
import { Distances } from "./distances.ts";
import type { FieldParts } from "./field-parts.ts";
import { IdHeap } from "./id-heap.ts";
import { Int8Bounds, type Int8Vectors } from "./int8-vectors.ts";
import { BATCH_ROWS_MAX } from "./kernels.ts";
import type { ListCache } from "./list-cache.ts";
import { NearestLists } from "./nearest-lists.ts";
import { pointOf } from "./points.ts";
import type { StoredVectors } from "./stored-vectors.ts";
import type { VectorLists } from "./vector-lists.ts";
import type { VectorSpec } from "./vector-spec.ts";

export interface VectorQuery {
  readonly query: Uint8Array;
  /** The most hits that are wanted. */
  readonly count: number;
  /** The greatest distance of a hit. */
  readonly radius?: number | undefined;
  readonly efRuntime?: number | undefined;
  /** A bit for each document that may be a hit. The search borrows it. */
  readonly allowed: Uint32Array;
  readonly allowedCount: number;
}

export interface VectorHit {
  readonly document: number;
  readonly distance: number;
}

export interface FieldData {
  readonly spec: VectorSpec;
  readonly parts: FieldParts;
  readonly vectors: StoredVectors;
  readonly int8Vectors: Int8Vectors;
  /** Undefined if the field is always scanned. */
  readonly lists: VectorLists | undefined;
}

/** Measuring so many vectors costs about as much as scanning a list. */
const VECTORS_PER_LIST = 4;
/** A search of n documents sees the codes of this × √n full lists. `bench vectors` shows the recall. */
const EFFORT = 0.28;
/** Beyond so many documents, a search that still finds hits continues. The factor that this may take is bounded. */
const LARGE_COUNT = 100_000;
const LARGE_FACTOR_MAX = 6;
/** Such a search sees so many times the codes that it had seen at its latest hit. */
const PATIENCE = 5;
const CODES_PER_HIT = 16;
const DEFAULT_EF = 10;
const CANDIDATES_MAX = 8192;
/** An exact scan measures sooner: that gives it a distance which excludes nearly all further int8 rows. */
const BOUNDED_CANDIDATES_MAX = 256;
/** A filter counts as none if all that it excludes is below this share of the wanted codes. */
const IGNORED_SHARE = 1 / 16;
const HITS_PER_STEP = 4096;
const HIT_BYTES = 96;
const CANDIDATE_BYTES = 24;
/** The int8 rows of a batch have to stay in the processor's cache. */
const BATCH_BYTES = 256 * 1024;

/** The documents that an exact scan bounds at once. Valid within one call. */
const batch = {
  documents: new Int32Array(BATCH_ROWS_MAX),
  rows: new Int32Array(BATCH_ROWS_MAX),
  bounds: new Float64Array(BATCH_ROWS_MAX),
};

/** Returns false if it needs another step. */
type Task = () => boolean;
type Plan<Result = void> = Generator<Task, Result>;

function* resultOf<Result>(read: () => Result): Plan<Result> {
  let result: Result;
  yield () => {
    result = read();
    return true;
  };
  return result!;
}

/** Returns the number of codes to see, given the usual number and the number at the latest hit. */
export function extendedCount(
  usualCount: number,
  seenAtHit: number,
  documentCount: number,
): number {
  const factorMax = Math.min(LARGE_FACTOR_MAX, documentCount / LARGE_COUNT);
  return Math.max(usualCount, Math.min(factorMax * usualCount, PATIENCE * seenAtHit));
}

export class VectorSearch {
  /** By distance, then by document. Complete once step() has returned true. */
  readonly hits: VectorHit[] = [];
  readonly #field: FieldData;
  readonly #query: VectorQuery;
  readonly #distances: Distances;
  readonly #bounds: Int8Bounds;
  /** Signed, so that the compiler keeps each word an integer. */
  readonly #allowed: Int32Array;
  readonly #plan: Plan;
  #task: IteratorResult<Task>;
  /** The nearest documents so far. Keys are negated distances, so the top is the farthest. */
  readonly #best = new IdHeap();
  readonly #bestDocuments = new Set<number>();
  /** No hit is farther than this. */
  #distanceMax: number;
  /** Pages of vectors by lower bound, each as its first document. */
  readonly #candidates = new IdHeap();
  /** The number of allowed codes that have been scanned. */
  #seenCount = 0;
  #seenAtHit = 0;
  #isFiltered = true;

  constructor(field: FieldData, query: VectorQuery) {
    this.#field = field;
    this.#query = { ...query, query: copyOf(query.query) };
    this.#distances = new Distances(field.spec, this.#query.query);
    this.#bounds = new Int8Bounds(field.spec, this.#query.query);
    const { buffer, byteOffset, length } = query.allowed;
    this.#allowed = new Int32Array(buffer, byteOffset, length);
    this.#distanceMax = query.radius ?? Number.POSITIVE_INFINITY;
    this.#plan = this.#run();
    this.#task = this.#plan.next();
  }

  /** The memory that the search uses now. Its owner charges it to the query. */
  get heldBytes(): number {
    return this.#bestDocuments.size * HIT_BYTES + this.#candidates.size * CANDIDATE_BYTES;
  }

  /** Returns true if the search has ended. */
  step(): boolean {
    const { parts } = this.#field;
    parts.beginStep();
    for (; !this.#task.done; this.#task = this.#plan.next())
      if (parts.isStepOver || !this.#task.value()) return false;
    return true;
  }

  *#run(): Plan {
    const { lists } = this.#field;
    if (this.#query.count === 0) return;
    if (lists === undefined || (yield* resultOf(() => this.#isExactCheaper(lists))))
      yield this.#exactScan();
    else yield* this.#searchLists(lists);
    yield () => this.#collectHits();
    this.hits.reverse();
  }

  #isExactCheaper(lists: VectorLists): boolean {
    const { count, radius, allowedCount } = this.#query;
    const listCount = lists.countLists();
    if (listCount === 0 || (radius === undefined && allowedCount <= count)) return true;
    return allowedCount <= Math.max(2 * lists.lengthMax, VECTORS_PER_LIST * listCount);
  }

  #exactScan(): Task {
    const unbounded: number[] = [];
    let word = 0;
    return () => {
      while (word < this.#allowed.length || unbounded.length > 0) {
        if (this.#field.parts.isStepOver) return false;
        if (unbounded.length > 0) {
          this.#measurePage(unbounded.at(-1)!);
          unbounded.pop();
        } else if (this.#candidates.size > BOUNDED_CANDIDATES_MAX) this.#measureCandidates();
        else word = this.#offerBatch(word, unbounded);
      }
      return this.#measureCandidates();
    };
  }

  /** Bounds the allowed documents from a word of the bitmap on, and offers their pages. Returns the next word. Reads no part. */
  #offerBatch(firstWord: number, unbounded: number[]): number {
    const { parts, int8Vectors } = this.#field;
    const { documents, rows, bounds } = batch;
    const allowed = this.#allowed;
    const wantedCount = Math.min(
      BATCH_ROWS_MAX - 32,
      Math.ceil(BATCH_BYTES / int8Vectors.rowBytes),
    );
    let word = firstWord;
    let count = 0;
    for (; word < allowed.length && count < wantedCount; word++)
      for (let bits = allowed[word]!; bits !== 0; count++) {
        const bit = 31 - Math.clz32(bits & (~bits + 1));
        bits ^= 1 << bit;
        documents[count] = 32 * word + bit;
        rows[count] = int8Vectors.rowOf(32 * word + bit);
      }
    this.#bounds.ofEach(rows, count, bounds);
    parts.countScan(count * int8Vectors.rowBytes);
    this.#offerPages(count, unbounded);
    return word;
  }

  /** Offers each page of the batch by its least bound. Pages that lack an int8 row go to a stack, so that they are read in their order. */
  #offerPages(count: number, unbounded: number[]): void {
    const { documents, bounds } = batch;
    const { slotCount } = this.#field.vectors;
    for (let index = count - 1; index >= 0;) {
      const first = documents[index]! & -slotCount;
      let least = Number.POSITIVE_INFINITY;
      for (; index >= 0 && documents[index]! >= first; index--)
        if (bounds[index]! <= this.#distanceMax) least = Math.min(least, bounds[index]!);
      if (least === Number.NEGATIVE_INFINITY) unbounded.push(first);
      else if (this.#isWithinReach(least)) this.#candidates.push(least, first);
    }
  }

  #isWithinReach(lowerBound: number): boolean {
    return lowerBound <= this.#distanceMax && lowerBound !== Number.POSITIVE_INFINITY;
  }

  /** Reads the page only if an int8 row is within reach. */
  #measurePage(first: number): void {
    const { parts, vectors, int8Vectors } = this.#field;
    let page: Uint8Array | undefined;
    let isRead = false;
    for (let document = first; document < first + vectors.slotCount; document++) {
      if (!this.#isAllowed(document)) continue;
      if (!this.#isWithinReach(this.#bounds.of(int8Vectors.rowOf(document)))) continue;
      if (!isRead) page = vectors.pageOf(first);
      isRead = true;
      if (int8Vectors.lacks(document)) int8Vectors.put(document, vectors.vectorIn(page, document));
      this.#measure(page, document);
    }
    parts.countScan(vectors.slotCount * int8Vectors.rowBytes);
  }

  *#searchLists({ cache: pages, journal, lengthMax }: VectorLists): Plan {
    const { spec, vectors } = this.#field;
    const { position } = journal;
    const point = pointOf(spec, this.#query.query);
    const estimator = new Estimator(point, { metric: spec.metric, deviations: BOUND_DEVIATIONS });
    const nearest = yield* resultOf(() => new NearestLists(pages, point, spec.metric));
    const excludedCount = (yield* resultOf(() => vectors.extent)) - this.#query.allowedCount;
    this.#isFiltered = excludedCount > IGNORED_SHARE * this.#codesWanted(lengthMax);
    // A hit can extend the search from here on, so candidates do not wait. It is a little early, to measure those that have waited.
    const promptFrom =
      this.#query.allowedCount > LARGE_COUNT
        ? this.#codesWanted(lengthMax) / PATIENCE - lengthMax
        : Number.POSITIVE_INFINITY;
    let list: number | undefined;
    const findList = () => {
      list = nearest.next();
      return true;
    };
    let sizeMax = 0;
    while (this.#seenCount < this.#codesWanted(lengthMax)) {
      yield findList;
      if (list === undefined) break;
      // Equal vectors make a list that cannot be split. It must not use up the share of other lists.
      const seenMax = this.#seenCount + lengthMax;
      yield this.#listScan(pages, list, estimator);
      this.#seenCount = Math.min(this.#seenCount, seenMax);
      // The first hits give a distance that excludes most further codes. The best candidates lower it from time to time.
      const { size } = this.#candidates;
      if (size > (this.#seenCount < promptFrom ? CANDIDATES_MAX / 2 : 0))
        yield () => this.#measureCandidates();
      else if (this.#best.size < this.#query.count || size > sizeMax) {
        yield () => this.#measureCandidates(Math.max(0, size - this.#query.count));
        sizeMax = 2 * this.#candidates.size + CODES_PER_HIT * this.#query.count;
      }
    }
    // A sweep may have moved documents out of a list before the scan came to it.
    const moved = journal.since(position);
    if (moved === undefined) yield this.#exactScan();
    for (const document of moved ?? []) this.#offer(Number.NEGATIVE_INFINITY, document);
    yield () => this.#measureCandidates();
  }

  /** Grows with the hits, so a wide range continues for as long as it finds some. */
  #codesWanted(lengthMax: number): number {
    const { allowedCount, efRuntime = DEFAULT_EF } = this.#query;
    const hitCount = this.#best.size;
    const breadth = Math.max(1, efRuntime / DEFAULT_EF, Math.sqrt(hitCount / DEFAULT_EF));
    const usualCount = EFFORT * lengthMax * Math.sqrt(breadth * allowedCount);
    return extendedCount(usualCount, this.#seenAtHit, allowedCount) + CODES_PER_HIT * hitCount;
  }

  #listScan(pages: ListCache, list: number, estimator: Estimator): Task {
    let nextPage = 0;
    return () => {
      if (this.#candidates.size > CANDIDATES_MAX && !this.#measureCandidates()) return false;
      const head = pages.head(list);
      if (head === undefined) return true;
      estimator.aim(head.at);
      const layout = nextPage === 0 ? pages.layoutOf(head) : undefined;
      if (layout !== undefined) {
        for (let index = 0; index < layout.length; index += 2)
          this.#scanCodes({ at: layout[index]!, count: layout[index + 1]! }, estimator);
        return true;
      }
      // If the next page is gone, the list now ends before it.
      for (
        let page = pages.page(nextPage) ?? pages.lastPage(head);
        page !== undefined;
        page = pages.pageBefore(page)
      ) {
        this.#scanCodes(page, estimator);
        nextPage = page.previous;
        if (this.#field.parts.isStepOver) return nextPage === 0;
      }
      return true;
    };
  }

  #scanCodes(codes: LoadedCodes, estimator: Estimator): void {
    estimator.scan(codes, this.#distanceMax, this.#offer);
    this.#seenCount += this.#isFiltered ? estimator.countIn(codes, this.#allowed) : codes.count;
  }

  readonly #offer = (bound: number, document: number): void => {
    if (this.#isAllowed(document)) this.#candidates.push(bound, document);
  };

  /** Measures the most promising candidates, until `keptCount` are left. Returns false if it needs another step. */
  #measureCandidates(keptCount = 0): boolean {
    const { parts } = this.#field;
    const candidates = this.#candidates;
    while (candidates.size > 0 && candidates.topKey <= this.#distanceMax) {
      if (candidates.size <= keptCount) return true;
      if (parts.isStepOver) return false;
      this.#measurePage(candidates.topId);
      candidates.pop();
    }
    candidates.clear();
    return true;
  }

  #measure(page: Uint8Array | undefined, document: number): void {
    const { vectors } = this.#field;
    if (!vectors.has(page, document)) return;
    const distance = this.#distances.to(page, vectors.startOf(document));
    if (distance > this.#distanceMax || this.#bestDocuments.has(document)) return;
    const best = this.#best;
    if (distance < this.#distanceMax) this.#seenAtHit = this.#seenCount;
    best.push(-distance, document);
    this.#bestDocuments.add(document);
    if (best.size > this.#query.count) this.#bestDocuments.delete(best.pop());
    if (best.size === this.#query.count) this.#distanceMax = -best.topKey;
  }

  #collectHits(): boolean {
    const best = this.#best;
    for (let left = HITS_PER_STEP; left > 0 && best.size > 0; left--) {
      const distance = -best.topKey;
      this.hits.push({ document: best.pop(), distance });
    }
    return best.size === 0;
  }

  #isAllowed(document: number): boolean {
    const allowed = this.#allowed;
    return (
      document >>> 5 < allowed.length && (allowed[document >>> 5]! & (1 << (document & 31))) !== 0
    );
  }
}
