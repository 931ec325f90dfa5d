/**
 * Runs a query on one index:  match ─► score ─► keep the best ─► read their documents.
 *
 * A row is read in one step, together with the test that its document still matches. A changed document is ranked again by the
 * values of that moment. If too few ranked documents are left for the page, the query runs again and ranks spare ones, too. Their
 * number grows with each run, so writers cannot keep a query from ending.
 */
import type { Steps } from "../../store/jobs/job.ts";
import { FILLED } from "../../store/types/streams/index-root.ts";
import type { IndexField } from "../index/catalog.ts";
import {
  type DocumentHead,
  LONG_SORT_VALUE,
  NO_SORT_VALUE,
  sortValueOf,
} from "../index/document-entry.ts";
import type { SearchIndex } from "../index/search-index.ts";
import { decodeNumber, numberRange, TermKind } from "../index/terms.ts";
import { BestRows, compareValues, type RowOrder, SortedRows } from "./best-rows.ts";
import type { ParsedQuery, VectorClause } from "./conditions.ts";
import type { DocumentSet } from "./document-set.ts";
import { IndexView, STEP_ITEMS, type ViewParts } from "./index-view.ts";
import { Matcher } from "./matcher.ts";
import { OBJECT_BYTES, type QueryMemory } from "./query-memory.ts";
import { type RowField, type RowLoads, readRowFields } from "./row-fields.ts";
import { scoredWords, scoresOf } from "./scores.ts";

/** A denser sample saves too little. */
const STRIDE_MIN = 4;
const STEP_SCORES = 4096;
const STEP_ROWS = 8;
const SPARES_MIN = 32;
const SPARES_FACTOR = 8;
const HIGHEST_FIRST: RowOrder<number> = {
  compare: (one, other) => other - one,
  bytesOf: () => Float64Array.BYTES_PER_ELEMENT,
};

export interface SortOrder {
  readonly by: IndexField | VectorClause | "score";
  readonly isDescending: boolean;
}

export interface RowSelection extends RowLoads {
  readonly query: ParsedQuery;
  /** Without an order, rows come by the numbers of their documents. */
  readonly order: SortOrder | undefined;
  readonly offset: number;
  readonly count: number;
  readonly needsScores: boolean;
}

interface Ranked {
  readonly key: string;
  readonly score: number;
  readonly sortValue: string;
}

/** Replica sets send it to each other as JSON. */
export interface FoundRow extends Ranked {
  /** For each clause of the query, as a sort value. */
  readonly distances: readonly string[];
  readonly fields: readonly RowField[];
}

interface Match extends Ranked {
  readonly document: number;
}

/** A row, with its rank at the moment when it was read. */
interface RankedRow extends Ranked {
  readonly row: FoundRow;
}

interface PageWindow {
  readonly offset: number;
  readonly count: number;
}

/** Missing values come last, and ties go by key. */
function rankOrder({ by, isDescending }: SortOrder): RowOrder<Ranked> {
  const sign = isDescending ? -1 : 1;
  const byValue = ({ sortValue: one }: Ranked, { sortValue: other }: Ranked): number =>
    Number(one === NO_SORT_VALUE) - Number(other === NO_SORT_VALUE) ||
    sign * compareValues(one, other);
  return {
    compare: (one, other) =>
      (by === "score" ? other.score - one.score : byValue(one, other)) ||
      compareValues(one.key, other.key),
    bytesOf: ({ key, sortValue }) => 2 * OBJECT_BYTES + key.length + sortValue.length,
  };
}

export function bytesOfRow({ key, fields }: FoundRow): number {
  let bytes = 2 * OBJECT_BYTES + key.length;
  for (const field of fields) {
    bytes += OBJECT_BYTES;
    for (const part of field) if (typeof part === "string") bytes += part.length;
  }
  return bytes;
}

/** Returns the first `count` rows of an order. */
export function* bestOf<Row extends FoundRow>(
  rows: readonly Row[],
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

/** Passes the selected rows to `take`, in order. Returns the number of all matches. */
export function* selectRows(
  parts: ViewParts,
  selection: RowSelection,
  take: (row: FoundRow) => void,
): Steps<number> {
  const { memory } = parts;
  const { usedBytes } = memory;
  for (let spares = 0; ; spares = Math.max(SPARES_MIN, spares * SPARES_FACTOR)) {
    let view: IndexView | undefined;
    try {
      yield () => {
        view = new IndexView(parts);
      };
      const total = yield* new Selector(view!, selection, spares).run(take);
      if (total !== undefined) return total;
    } finally {
      view?.close();
    }
    memory.use(usedBytes - memory.usedBytes);
  }
}

class Selector {
  readonly #view: IndexView;
  readonly #selection: RowSelection;
  readonly #matcher: Matcher;
  /** By the place of a document among the matches; undefined if no word counts. */
  #scores: Float64Array | undefined = undefined;
  readonly #spares: number;
  #matchCount = 0;
  /** The number of matches that were gone when their row was due. */
  #lostCount = 0;

  constructor(view: IndexView, selection: RowSelection, spares: number) {
    this.#view = view;
    this.#selection = selection;
    this.#spares = spares;
    this.#matcher = new Matcher(view, selection.query, spares);
  }

  /** Returns undefined, and passes no row, if it needs more spares. */
  *run(take: (row: FoundRow) => void): Steps<number | undefined> {
    const { query, order, offset, count, needsScores } = this.#selection;
    const set = yield* this.#matcher.findAll();
    this.#matchCount = set.count();
    if (count === 0 || offset >= this.#total) return this.#total;
    const words = needsScores || order?.by === "score" ? scoredWords(query.condition) : [];
    if (words.length > 0)
      this.#scores = yield* scoresOf(this.#view, words, this.#listOf(set, this.#matchCount));
    if (order === undefined) return yield* this.#passUnranked(set, take);

    const rows = yield* this.#sortedRows(set, order);
    if (rows === undefined) return undefined;
    let passedCount = 0;
    for (const row of rows) {
      this.#view.memory.use(-bytesOfRow(row));
      take(row);
      if (++passedCount % STEP_ROWS === 0) yield;
    }
    return this.#total;
  }

  get #total(): number {
    return Math.min(
      this.#matchCount - this.#lostCount,
      this.#selection.query.nearest?.count ?? Infinity,
    );
  }

  *#passUnranked(set: DocumentSet, take: (row: FoundRow) => void): Steps<number> {
    let left = this.#selection.count;
    for (const match of this.#unranked(set)) {
      const read = yield* this.#view.access(() => this.#rowOf(match, undefined));
      if (read === undefined) this.#lostCount++;
      else take(read.row);
      if (read !== undefined && --left === 0) break;
    }
    return this.#total;
  }

  *#sortedRows(set: DocumentSet, order: SortOrder): Steps<FoundRow[] | undefined> {
    const {
      query: { nearest },
      offset,
    } = this.#selection;
    const count = Math.min(this.#selection.count, this.#total - offset);
    if (
      nearest === undefined ||
      this.#spares === 0 ||
      (order.by === nearest && !order.isDescending)
    )
      return yield* this.#page(set, order, { offset, count });
    // A spare hit may only replace a lost one, whatever its place in the order.
    const byDistance = { by: nearest, isDescending: false };
    const hits = yield* this.#page(set, byDistance, { offset: 0, count: nearest.count });
    return hits && (yield* bestOf(hits, offset + count, order, this.#view.memory)).slice(offset);
  }

  /** Returns undefined if a document that was not ranked may belong on the page. */
  *#page(
    set: DocumentSet,
    order: SortOrder,
    { offset, count }: PageWindow,
  ): Steps<FoundRow[] | undefined> {
    const wanted = offset + count + this.#spares;
    const matches = yield* this.#best(set, order, wanted);
    const { compare } = rankOrder(order);
    const page = new SortedRows<RankedRow>(
      count,
      { compare, bytesOf: ({ row }) => bytesOfRow(row) },
      this.#view.memory,
    );
    // A key that is deleted and written again may have two numbers.
    const keys = new Set<string>();
    let isFinal = false;
    for (let at = offset; at < matches.length && !isFinal; at++) {
      const match = matches[at]!;
      const read = yield* this.#view.access(() => this.#rowOf(match, order));
      if (read === undefined || keys.has(read.key)) this.#lostCount++;
      else {
        keys.add(read.key);
        page.add(read);
      }
      isFinal = page.last !== undefined && compare(page.last, match) <= 0;
    }
    const hasUnranked = matches.length === wanted && wanted < this.#matchCount;
    const lacksHits = page.last === undefined && this.#matcher.hasFartherHits;
    if (!isFinal && (hasUnranked || lacksHits)) return undefined;
    return page.rows.map(({ row }) => row);
  }

  #listOf(set: DocumentSet, count: number): Uint32Array {
    this.#view.memory.use(count * Uint32Array.BYTES_PER_ELEMENT);
    const documents = new Uint32Array(count);
    for (let at = 0; at < count; at++)
      documents[at] = set.next(at === 0 ? 0 : documents[at - 1]! + 1);
    return documents;
  }

  #scoreAt(place: number): number {
    return (this.#scores?.[place] ?? 1) * this.#view.index.definition.score;
  }

  *#unranked(set: DocumentSet): Generator<Match> {
    for (
      let place = 0, document = set.next(0);
      document >= 0;
      place++, document = set.next(document + 1)
    )
      if (place >= this.#selection.offset)
        yield { document, key: "", score: this.#scoreAt(place), sortValue: NO_SORT_VALUE };
  }

  /**
   * As #ranked(), but a sort by a number reads few heads. The last wanted row of a sample is a bound, and the postings tell which
   * documents are within it (`bench search`).
   */
  *#best(set: DocumentSet, order: SortOrder, wanted: number): Steps<Match[]> {
    const total = this.#matchCount;
    if (order.by === "score" && wanted * STRIDE_MIN < total) {
      const top = yield* this.#ranked(set, order, wanted, yield* this.#leastOfBest(total, wanted));
      // Otherwise some of them no longer match.
      if (top.length === wanted) return top;
    }
    const stride = Math.floor(Math.sqrt(total / wanted));
    const field =
      stride < STRIDE_MIN || this.#scores !== undefined
        ? undefined
        : yield* this.#view.access((index) => postedNumberOf(index, order));
    if (field === undefined) return yield* this.#ranked(set, order, wanted);
    const some = this.#view.takeSet();
    for (let place = 0, document = set.next(0); document >= 0; document = set.next(document + 1))
      if (place++ % stride === 0) some.add(document);
    const bound = (yield* this.#ranked(some, order, wanted))[wanted - 1];
    if (bound === undefined || bound.sortValue === NO_SORT_VALUE)
      return yield* this.#ranked(set, order, wanted);
    const number = decodeNumber(bound.sortValue.slice(1));
    const [least, most] = order.isDescending ? [number, Infinity] : [-Infinity, number];
    some.copy(set);
    yield* this.#matcher.narrowByScan([numberRange(TermKind.NUMBER, field, least, most)], some);
    const rows = yield* this.#ranked(some, order, wanted);
    // Documents of the sample may have changed meanwhile.
    const isWithin = rows.length === wanted && rankOrder(order).compare(rows.at(-1)!, bound) <= 0;
    return isWithin ? rows : yield* this.#ranked(set, order, wanted);
  }

  /** Returns the least of the `wanted` highest scores. The heads of documents below it need not be read. */
  *#leastOfBest(total: number, wanted: number): Steps<number> {
    const best = new BestRows(wanted, HIGHEST_FIRST, this.#view.memory);
    for (let place = 0; place < total; ) {
      for (const end = Math.min(total, place + STEP_SCORES); place < end; place++)
        best.add(this.#scoreAt(place));
      yield;
    }
    return best.last!;
  }

  *#ranked(set: DocumentSet, order: SortOrder, wanted: number, scoreMin = 0): Steps<Match[]> {
    const best = new BestRows<Match>(wanted, rankOrder(order), this.#view.memory);
    let document = set.next(0);
    let place = 0;
    // After an interrupt the step continues with the same document.
    const rankSome = (): void => {
      for (const end = place + STEP_ITEMS; document >= 0 && place < end; place++) {
        const score = this.#scoreAt(place);
        const isBeaten = order.by === "score" && score < (best.last?.score ?? scoreMin);
        const head =
          isBeaten || !this.#matcher.isStillMatch(document)
            ? undefined
            : this.#view.index.open().headOf(document);
        if (head !== undefined)
          best.add({
            document,
            key: head.key,
            score,
            sortValue: this.#sortValueOf(document, head, order),
          });
        document = set.next(document + 1);
      }
    };
    while (document >= 0) yield rankSome;
    return yield* best.sorted();
  }

  #sortValueOf(document: number, head: DocumentHead, order: SortOrder | undefined): string {
    const by = order?.by;
    if (by === undefined || by === "score") return NO_SORT_VALUE;
    if ("alias" in by) return sortValueOf(this.#matcher.distanceOf(by, document));
    const value = head.sortValues[by.number] ?? LONG_SORT_VALUE;
    return value === LONG_SORT_VALUE || this.#view.hasExpiredFields(head)
      ? sortValueOf(this.#view.valuesAt(head.key, by)[0], by)
      : value;
  }

  /** `rankedBy` is the order that has given the match its sort value. */
  #rowOf(match: Match, rankedBy: SortOrder | undefined): RankedRow | undefined {
    const view = this.#view;
    const { document, score } = match;
    const { query, order, loads, loadsAll } = this.#selection;
    const head = view.headOf(document);
    if (head === undefined || !this.#matcher.isStillMatch(document)) return undefined;
    const { key } = head;
    const rank = view.changed.has(document)
      ? this.#sortValueOf(document, head, rankedBy)
      : match.sortValue;
    const sortValue = order === rankedBy ? rank : this.#sortValueOf(document, head, order);
    const distances = query.clauses.map((clause) =>
      sortValueOf(this.#matcher.distanceOf(clause, document)),
    );
    const needsDocument = loadsAll || loads.length > 0;
    if (needsDocument && !view.openDocument(key)) return undefined;
    const fields = needsDocument ? readRowFields(view.index, this.#selection, view.memory) : [];
    return { key, score, sortValue: rank, row: { key, score, sortValue, distances, fields } };
  }
}

/** Returns the field of the order if it is NUMERIC, and the postings have all its values. */
function postedNumberOf({ definition, root }: SearchIndex, { by }: SortOrder): number | undefined {
  if (by === "score" || "alias" in by || by.type !== "NUMERIC") return undefined;
  const isFilled = !definition.skipsScan && root.fillCursor === FILLED;
  return isFilled && !by.flags.includes("NOINDEX") ? by.number : undefined;
}
