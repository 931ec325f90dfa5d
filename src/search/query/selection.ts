/**
 * Runs a query on one index:  match ─► score ─► keep the best ─► read their documents.
 *
 * A row is read in one step, together with the test that its document still matches. A changed document is ranked again by the
 * values of that moment. If too few ranked documents are left for the page, the query runs again and ranks spare ones, too. Their
 * number grows with each run, so writers cannot keep a query from ending.
 */

import type { Steps } from "../../store/jobs/job.ts";
import type { DocumentSet } from "../caches/document-set.ts";
import { NO_SORT_VALUE, sortValueOf } from "../index/document-entry.ts";
import { BestRows, SortedRows } from "./best-rows.ts";
import type { ParsedQuery } from "./conditions.ts";
import { BATCH, IndexView, type ViewParts } from "./index-view.ts";
import { Matcher } from "./matcher.ts";
import { OBJECT_BYTES, type QueryMemory } from "./query-memory.ts";
import {
  currentSortValue,
  type Match,
  type Ranked,
  type RankerParts,
  rank,
  rankOrder,
  type SortOrder,
  scoreOf,
} from "./ranker.ts";
import {
  BATCH_ROWS,
  type EncodedHash,
  type RowField,
  RowFieldReader,
  type RowLoads,
  type ValueBatch,
} from "./row-fields.ts";
import type { ScoreFormula } from "./scorers.ts";
import { scoresOf } from "./scores.ts";

/** A step ends after so many rows, or so many bytes. A changed document may need a long test, and so ends it, too. */
const STEP_ROWS = 16;
const STEP_BYTES = 32 * 1024;
const SPARES_MIN = 32;
const SPARES_FACTOR = 8;
const NONE: readonly never[] = [];

export interface RowSelection extends RowLoads {
  readonly query: ParsedQuery;
  /** Without an order, rows come by the numbers of their documents. */
  readonly order: SortOrder | undefined;
  readonly offset: number;
  readonly count: number;
  readonly needsScores: boolean;
  readonly scorer: ScoreFormula;
}

/** Replica sets send it to each other as JSON. */
export interface FoundRow extends Ranked {
  /** For each clause of the query, as a sort value. */
  readonly distances: readonly string[];
  readonly fields: readonly RowField[];
  readonly encoded?: EncodedHash | undefined;
}

/** A row, with its rank at the moment when it was read. */
interface RankedRow extends Ranked {
  readonly row: FoundRow;
}

interface PageWindow {
  readonly offset: number;
  readonly count: number;
}

export function bytesOfRow({ key, fields, encoded }: FoundRow): number {
  let bytes = 2 * OBJECT_BYTES + key.length + (encoded?.bulks.length ?? 0);
  if (fields.length === 0) return bytes;
  for (const field of fields) {
    bytes += OBJECT_BYTES;
    for (const part of field) if (typeof part === "string") bytes += part.length;
  }
  return bytes;
}

/** Returns the first `count` rows of an order. */
export function* bestOf<Row extends FoundRow>(
  rows: Iterable<Row>,
  count: number,
  order: SortOrder,
  memory: QueryMemory,
): Steps<Row[]> {
  const best = new BestRows<Row>(count, rankOrder(order), memory);
  for (const row of rows) {
    best.add(row);
    yield;
  }
  return yield* best.sorted();
}

export type TakeBatch = (batch: ValueBatch) => void;

/**
 * Passes the selected rows to `take`, in order. Returns the number of all matches. If the selection has neither an order nor a count,
 * `takeBatch` gets the rows whose values are cached.
 */
export function* selectRows(
  parts: ViewParts,
  selection: RowSelection,
  take: (row: FoundRow) => void,
  takeBatch?: TakeBatch,
): Steps<number> {
  const { memory } = parts;
  const { usedBytes } = memory;
  for (let spares = 0; ; spares = Math.max(SPARES_MIN, spares * SPARES_FACTOR)) {
    let view: IndexView | undefined;
    try {
      yield () => {
        view = new IndexView(parts);
      };
      const matcher = new Matcher(view!, selection.query, spares);
      const total = yield* new Selector(view!, matcher, yield* matcher.findAll(), selection).run(
        take,
        takeBatch,
      );
      if (total !== undefined) return total;
    } finally {
      view?.close();
    }
    memory.use(usedBytes - memory.usedBytes);
  }
}

class Selector implements RankerParts {
  readonly view: IndexView;
  readonly matcher: Matcher;
  readonly matches: DocumentSet;
  scores: Float64Array | undefined = undefined;
  readonly #selection: RowSelection;
  readonly #fields: RowFieldReader;
  /** The number of matches that were gone when their row was due. */
  #lostCount = 0;

  constructor(view: IndexView, matcher: Matcher, matches: DocumentSet, selection: RowSelection) {
    this.view = view;
    this.matcher = matcher;
    this.matches = matches;
    this.#selection = selection;
    this.#fields = new RowFieldReader(view, selection, Math.min(selection.count, matches.count));
  }

  /** Returns undefined, and passes no row, if it needs more spares. */
  *run(take: (row: FoundRow) => void, takeBatch?: TakeBatch): Steps<number | undefined> {
    const { query, order, offset, count, needsScores, scorer } = this.#selection;
    if (count === 0 || offset >= this.#total) return this.#total;
    if (needsScores || order?.by === "score")
      this.scores = yield* scoresOf(this.view, query.condition, scorer, this.matches);
    if (order === undefined)
      return yield* this.#passUnranked(take, count === Infinity ? takeBatch : undefined);

    const rows = yield* this.#sortedRows(order);
    if (rows === undefined) return undefined;
    let passedCount = 0;
    for (const row of rows) {
      this.view.memory.use(-bytesOfRow(row));
      take(row);
      if (++passedCount % STEP_ROWS === 0) yield;
    }
    return this.#total;
  }

  get #total(): number {
    return Math.min(
      this.matches.count - this.#lostCount,
      this.#selection.query.nearest?.count ?? Infinity,
    );
  }

  /** Returns the share of a step that a row has taken. */
  #shareOf(document: number, row: FoundRow | undefined): number {
    if (row === undefined || this.view.changed.has(document) || this.view.memory.isShort) return 1;
    return Math.max(1 / STEP_ROWS, bytesOfRow(row) / STEP_BYTES);
  }

  *#passUnranked(take: (row: FoundRow) => void, takeBatch: TakeBatch | undefined): Steps<number> {
    const { documents } = BATCH;
    let { offset: place, count: left } = this.#selection;
    const passSome = (): void => {
      this.view.followClock();
      const count = this.matches.read(place, documents, Math.min(left, STEP_ROWS));
      for (let at = 0, share = 0; at < count && share < 1; at++, place++) {
        const document = documents[at]!;
        const key = this.#keyOf(document);
        const row = key === undefined ? undefined : this.#rowOf(document, key, NO_SORT_VALUE);
        if (row === undefined) this.#lostCount++;
        else {
          take(row);
          left--;
        }
        share += this.#shareOf(document, row);
      }
    };
    const passBatch = (): void => {
      this.view.followClock();
      const count = this.view.readUnchanged(this.matches, place, BATCH_ROWS);
      const batch = this.view.isIntact(documents[0]!)
        ? this.#fields.cachedBatch(documents, count)
        : undefined;
      if (batch === undefined || batch.count === 0) passSome();
      else {
        takeBatch!(batch);
        place += batch.count;
      }
    };
    while (left > 0 && place < this.matches.count)
      yield takeBatch === undefined ? passSome : passBatch;
    return this.#total;
  }

  *#sortedRows(order: SortOrder): Steps<FoundRow[] | undefined> {
    const {
      query: { nearest },
      offset,
    } = this.#selection;
    const count = Math.min(this.#selection.count, this.#total - offset);
    if (
      nearest === undefined ||
      this.matcher.spareHits === 0 ||
      (order.by === nearest && !order.isDescending)
    )
      return yield* this.#page(order, { offset, count });
    // A spare hit may only replace a lost one, whatever its place in the order.
    const byDistance = { by: nearest, isDescending: false };
    const hits = yield* this.#page(byDistance, { offset: 0, count: nearest.count });
    return hits && (yield* bestOf(hits, offset + count, order, this.view.memory)).slice(offset);
  }

  /** Returns undefined if a document that was not ranked may belong on the page. */
  *#page(order: SortOrder, { offset, count }: PageWindow): Steps<FoundRow[] | undefined> {
    const wanted = offset + count + this.matcher.spareHits;
    const { skipped, matches } = yield* rank(this, order, offset, wanted);
    const { compare } = rankOrder(order);
    const page = new SortedRows<RankedRow>(
      count,
      { compare, bytesOf: ({ row }) => bytesOfRow(row) },
      this.view.memory,
    );
    // A key that is deleted and written again may have two numbers. Until a document changes, the rows come in order.
    let keys: Set<string> | undefined;
    let isFinal = false;
    let at = offset - skipped;
    const readSome = (): void => {
      this.view.followClock();
      for (let share = 0; at < matches.length && !isFinal && share < 1; at++) {
        const match = matches[at]!;
        const read = this.#rankedRowOf(match, order);
        if (this.view.hasChanges) keys ??= new Set(page.rows.map(({ key }) => key));
        if (read === undefined || keys?.has(read.key)) this.#lostCount++;
        else if (keys === undefined) page.append(read);
        else {
          keys.add(read.key);
          page.add(read);
        }
        isFinal = page.last !== undefined && (keys === undefined || compare(page.last, match) <= 0);
        share += this.#shareOf(match.document, read?.row);
      }
    };
    while (at < matches.length && !isFinal) yield readSome;
    const hasUnranked = skipped + matches.length === wanted && wanted < this.matches.count;
    const lacksHits = page.last === undefined && this.matcher.hasFartherHits;
    if (!isFinal && (hasUnranked || lacksHits)) return undefined;
    return page.rows.map(({ row }) => row);
  }

  /** Returns undefined if the document is no longer a match. */
  #keyOf(document: number, rankedKey?: string): string | undefined {
    const { view } = this;
    if (view.isIntact(document)) return rankedKey ?? view.caches.keys.get(document);
    const head = view.headOf(document);
    return head !== undefined && this.matcher.isStillMatch(document) ? head.key : undefined;
  }

  /** `rankedBy` is the order that has given the match its sort value. */
  #rankedRowOf(match: Match, rankedBy: SortOrder): RankedRow | undefined {
    const { document, score } = match;
    const { order } = this.#selection;
    const key = this.#keyOf(document, match.key);
    if (key === undefined) return undefined;
    const sortValue = this.view.changed.has(document)
      ? currentSortValue(this, document, rankedBy)
      : match.sortValue;
    const row = this.#rowOf(
      document,
      key,
      order === rankedBy ? sortValue : currentSortValue(this, document, order),
    );
    return row && { key, score, sortValue, tie: match.tie, row };
  }

  #rowOf(document: number, key: string, sortValue: string): FoundRow | undefined {
    const { view, matcher } = this;
    const { clauses } = this.#selection.query;
    const distances =
      clauses.length === 0
        ? NONE
        : clauses.map((clause) => sortValueOf(matcher.distanceOf(clause, document)));
    let fields: readonly RowField[] | undefined = this.#fields.cached(document);
    let encoded: EncodedHash | undefined;
    if (fields === undefined) {
      if (!view.index.openDocument(key)) return undefined;
      encoded = this.#fields.encode();
      fields = encoded === undefined ? this.#fields.read(document) : NONE;
    }
    const tie = this.#selection.order?.breaksTiesByNumber && document;
    return { key, score: scoreOf(this, document), sortValue, tie, distances, fields, encoded };
  }
}
