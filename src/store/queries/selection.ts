/**
 * Runs a query on one index:  match ─► score ─► keep the best ─► read their documents.
 *
 * A row is read in one step, together with the test that its document still matches.
 */
import type { Steps } from "../jobs/job.ts";
import type { IndexField } from "../search/catalog.ts";
import {
  type DocumentHead,
  LONG_SORT_VALUE,
  NO_SORT_VALUE,
  sortValueOf,
} from "../search/document-entry.ts";
import { FILLED } from "../search/index-root.ts";
import type { SearchIndex } from "../search/search-index.ts";
import { decodeNumber, numberRange, TermKind } from "../search/terms.ts";
import { BestRows, compareValues, type RowOrder } from "./best-rows.ts";
import type { ParsedQuery, VectorClause } from "./conditions.ts";
import type { DocumentSet } from "./document-set.ts";
import { IndexView, STEP_ITEMS, type ViewParts } from "./index-view.ts";
import { Matcher } from "./matcher.ts";
import { OBJECT_BYTES } from "./query-memory.ts";
import { scoredWords, scoresOf } from "./scores.ts";

/** A denser sample saves too little. */
const STRIDE_MIN = 4;
const STEP_SCORES = 4096;
const HIGHEST_FIRST: RowOrder<number> = {
  compare: (one, other) => other - one,
  bytesOf: () => Float64Array.BYTES_PER_ELEMENT,
};

/** A value that rows have. */
export interface LoadedField {
  readonly identifier: string;
  readonly name: string;
}

export interface SortOrder {
  readonly by: IndexField | VectorClause | "score";
  readonly isDescending: boolean;
}

export interface RowSelection {
  readonly query: ParsedQuery;
  /** Without an order, rows come by the numbers of their documents. */
  readonly order: SortOrder | undefined;
  readonly offset: number;
  readonly count: number;
  readonly needsScores: boolean;
  readonly loads: readonly LoadedField[];
  /** Whether rows have all fields of a hash, or the whole JSON document as `$`. */
  readonly loadsAll: boolean;
  /** Whether a path gives an array of all its matches, instead of the first. */
  readonly loadsArrays: boolean;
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
  readonly fields: readonly (readonly [string, string])[];
}

interface Match extends Ranked {
  readonly document: number;
}

/** Missing values come last, and ties go by key. */
export function rankOrder({ by, isDescending }: SortOrder): RowOrder<Ranked> {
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
  return fields.reduce(
    (sum, [name, value]) => sum + OBJECT_BYTES + name.length + value.length,
    2 * OBJECT_BYTES + key.length,
  );
}

/** Passes the selected rows to `take`, in order. Returns the number of all matches. */
export function* selectRows(
  parts: ViewParts,
  selection: RowSelection,
  take: (row: FoundRow) => void,
): Steps<number> {
  let view: IndexView | undefined;
  try {
    yield () => {
      view = new IndexView(parts);
    };
    return yield* new Selector(view!, selection).run(take);
  } finally {
    view?.close();
  }
}

class Selector {
  readonly #view: IndexView;
  readonly #selection: RowSelection;
  readonly #matcher: Matcher;
  /** By the place of a document among the matches; undefined if no word counts. */
  #scores: Float64Array | undefined = undefined;

  constructor(view: IndexView, selection: RowSelection) {
    this.#view = view;
    this.#selection = selection;
    this.#matcher = new Matcher(view, selection.query);
  }

  *run(take: (row: FoundRow) => void): Steps<number> {
    const { query, order, offset, count, needsScores } = this.#selection;
    const set = yield* this.#matcher.findAll();
    let total = set.count();
    if (count === 0 || offset >= total) return total;
    const words = needsScores || order?.by === "score" ? scoredWords(query.condition) : [];
    if (words.length > 0)
      this.#scores = yield* scoresOf(this.#view, words, this.#listOf(set, total));

    const matches =
      order === undefined
        ? this.#unranked(set)
        : (yield* this.#best(set, total, order)).slice(offset);
    let left = count;
    for (const match of matches) {
      const row = yield* this.#view.access(() => this.#rowOf(match));
      if (row === undefined) total--;
      else take(row);
      if (row !== undefined && --left === 0) break;
    }
    return total;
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
  *#best(set: DocumentSet, total: number, order: SortOrder): Steps<Match[]> {
    const wanted = this.#selection.offset + this.#selection.count;
    if (order.by === "score" && wanted * STRIDE_MIN < total) {
      const top = yield* this.#ranked(set, order, yield* this.#leastOfBest(total, wanted));
      // Otherwise some of them no longer match.
      if (top.length === wanted) return top;
    }
    const stride = Math.floor(Math.sqrt(total / wanted));
    const field =
      stride < STRIDE_MIN || this.#scores !== undefined
        ? undefined
        : yield* this.#view.access((index) => postedNumberOf(index, order));
    if (field === undefined) return yield* this.#ranked(set, order);
    const some = this.#view.takeSet();
    for (let place = 0, document = set.next(0); document >= 0; document = set.next(document + 1))
      if (place++ % stride === 0) some.add(document);
    const bound = (yield* this.#ranked(some, order))[wanted - 1];
    if (bound === undefined || bound.sortValue === NO_SORT_VALUE)
      return yield* this.#ranked(set, order);
    const number = decodeNumber(bound.sortValue.slice(1));
    const [least, most] = order.isDescending ? [number, Infinity] : [-Infinity, number];
    some.copy(set);
    yield* this.#matcher.narrowByScan([numberRange(TermKind.NUMBER, field, least, most)], some);
    const rows = yield* this.#ranked(some, order);
    // Documents of the sample may have changed meanwhile.
    const isWithin = rows.length === wanted && rankOrder(order).compare(rows.at(-1)!, bound) <= 0;
    return isWithin ? rows : yield* this.#ranked(set, order);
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

  *#ranked(set: DocumentSet, order: SortOrder, scoreMin = 0): Steps<Match[]> {
    const { offset, count } = this.#selection;
    const best = new BestRows<Match>(offset + count, rankOrder(order), this.#view.memory);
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

  #sortValueOf(document: number, head: DocumentHead, { by }: SortOrder): string {
    if (by === "score") return NO_SORT_VALUE;
    if ("alias" in by) return sortValueOf(this.#matcher.distanceOf(by, document));
    const value = head.sortValues[by.number] ?? LONG_SORT_VALUE;
    return value === LONG_SORT_VALUE || this.#view.hasExpiredFields(head)
      ? sortValueOf(this.#view.valuesAt(head.key, by)[0], by)
      : value;
  }

  #rowOf({ document, score, sortValue }: Match): FoundRow | undefined {
    const { query, loads, loadsAll } = this.#selection;
    const key = this.#view.headOf(document)?.key;
    if (key === undefined || !this.#matcher.isStillMatch(document)) return undefined;
    const distances = query.clauses.map((clause) =>
      sortValueOf(this.#matcher.distanceOf(clause, document)),
    );
    const needsDocument = loadsAll || loads.length > 0;
    if (needsDocument && !this.#view.openDocument(key)) return undefined;
    return { key, score, sortValue, distances, fields: needsDocument ? this.#readFields() : [] };
  }

  #readFields(): [string, string][] {
    const { loads, loadsAll, loadsArrays } = this.#selection;
    const { reader, definition } = this.#view.index;
    const { isJson } = definition;
    let rowBytes = 0;
    const admit = (bytes: number): void => {
      rowBytes += bytes;
      this.#view.memory.reserve(2 * rowBytes);
    };
    const fields = loadsAll && !isJson ? reader.readFields(admit) : [];
    for (const { identifier, name } of loadsAll && isJson ? [...loads, WHOLE_DOCUMENT] : loads) {
      const texts = reader.read(identifier, admit);
      if (texts.length > 0) fields.push([name, isJson ? shownJson(texts, loadsArrays) : texts[0]!]);
    }
    return fields;
  }
}

/** Returns the field of the order if it is NUMERIC, and the postings have all its values. */
function postedNumberOf({ definition, root }: SearchIndex, { by }: SortOrder): number | undefined {
  if (by === "score" || "alias" in by || by.type !== "NUMERIC") return undefined;
  const isFilled = !definition.skipsScan && root.fillCursor === FILLED;
  return isFilled && !by.flags.includes("NOINDEX") ? by.number : undefined;
}

const WHOLE_DOCUMENT: LoadedField = { identifier: "$", name: "$" };

/** As in Redis, a single string loses its quotes, and a boolean becomes 1 or 0. */
function shownJson(texts: readonly string[], isArray: boolean): string {
  if (isArray) return `[${texts.join()}]`;
  const text = texts[0]!;
  if (text === "true" || text === "false") return text === "true" ? "1" : "0";
  return text.startsWith('"') ? JSON.parse(text) : text;
}
