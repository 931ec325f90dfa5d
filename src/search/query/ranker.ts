/**
 * Finds the first matches of an order, and reads little of the others.
 *
 *     scores, distances, numbers   are compared as numbers. Only the contenders need their keys, which break ties
 *     many matches by a number     the postings of the field are walked from one end, until enough of them match
 *     texts                        the best chunks of the column come first, and a chunk that cannot beat them is passed over
 *
 * A match has the value of the moment at which it was ranked.
 */
import type { Steps } from "../../store/jobs/job.ts";
import { CHUNK_SHIFT } from "../caches/columns.ts";
import { type DocumentSet, SetBuilder } from "../caches/document-set.ts";
import { numberOfSortValue, type ReadTexts, SORT_PREFIX_BYTES } from "../caches/index-caches.ts";
import { STEP_READS } from "../caches/read-column.ts";
import type { IndexField } from "../index/catalog.ts";
import { LONG_SORT_VALUE, NO_SORT_VALUE, sortValueOf } from "../index/document-entry.ts";
import { BestRows, compareValues, type RowOrder } from "./best-rows.ts";
import type { VectorClause } from "./conditions.ts";
import { CONTENDER_BYTES, Contenders } from "./contenders.ts";
import { BATCH, type IndexView, STEP_ITEMS } from "./index-view.ts";
import type { Matcher } from "./matcher.ts";
import { OBJECT_BYTES } from "./query-memory.ts";

/** Ranking one match costs about as much as so many postings of a walk: with its column in memory, and without. */
const POSTINGS_PER_WARM_MATCH = 1 / 16;
const POSTINGS_PER_COLD_MATCH = 4;
/** A walk is of no use unless it leaves out most matches. */
const MATCHES_PER_WANTED_MIN = 4;
const LEADING_CHUNKS_MAX = 64;

export interface SortOrder {
  readonly by: IndexField | VectorClause | "score";
  readonly isDescending: boolean;
  /** Ties go by the numbers of the documents, as in Redis, and only then by key. Not for an order by text. */
  readonly breaksTiesByNumber?: true | undefined;
}

export interface Ranked {
  readonly key: string;
  readonly score: number;
  readonly sortValue: string;
  /** The number of the document, if that breaks ties. */
  readonly tie?: number | undefined;
}

export interface Match extends Ranked {
  readonly document: number;
}

interface Ranking {
  /** The number of first matches that are left out. It is at most the offset. */
  readonly skipped: number;
  readonly matches: readonly Match[];
}

export interface RankerParts {
  readonly view: IndexView;
  readonly matcher: Matcher;
  readonly matches: DocumentSet;
  /** By place among the matches; undefined if all have the score of the index. */
  readonly scores: Float64Array | undefined;
}

export function scoreOf({ view, matches, scores }: RankerParts, document: number): number {
  return scores === undefined ? view.index.definition.score : scores[matches.placeOf(document)]!;
}

/** For use within a step. REQUIRES: the number is not free. */
export function currentSortValue(
  { view, matcher }: RankerParts,
  document: number,
  order: SortOrder | undefined,
): string {
  const by = order?.by;
  if (by === undefined || by === "score") return NO_SORT_VALUE;
  if ("alias" in by) return sortValueOf(matcher.distanceOf(by, document));
  const head = view.open().headOf(document)!;
  const value = head.sortValues[by.number] ?? LONG_SORT_VALUE;
  return value === LONG_SORT_VALUE || view.hasExpiredFields(head)
    ? sortValueOf(view.index.valuesAt(head.key, by)[0], by)
    : value;
}

function compareSortValues(one: string, other: string, sign: number): number {
  return (
    Number(one === NO_SORT_VALUE) - Number(other === NO_SORT_VALUE) ||
    sign * compareValues(one, other)
  );
}

function compareTied(one: Ranked, other: Ranked): number {
  return (one.tie ?? 0) - (other.tie ?? 0) || compareValues(one.key, other.key);
}

/** Missing values come last. */
export function rankOrder({ by, isDescending }: SortOrder): RowOrder<Ranked> {
  const sign = isDescending ? -1 : 1;
  return {
    compare: (one, other) =>
      (by === "score"
        ? other.score - one.score
        : compareSortValues(one.sortValue, other.sortValue, sign)) || compareTied(one, other),
    bytesOf: ({ key, sortValue }) => 2 * OBJECT_BYTES + key.length + sortValue.length,
  };
}

/** Ranks the first `wanted` matches. Those before `offset` are not needed. */
export function rank(
  parts: RankerParts,
  order: SortOrder,
  offset: number,
  wanted: number,
): Steps<Ranking> {
  const { by } = order;
  if (by === "score" || "alias" in by || by.type === "NUMERIC")
    return new NumberRanker(parts, order, offset, wanted).run();
  return new TextRanker(parts, order, parts.view.caches.sortTexts(by), wanted).run();
}

interface NumberedMatch extends Match {
  /** Ascends in the order. NaN stands for a missing value. */
  readonly rank: number;
}

const BY_RANK: RowOrder<NumberedMatch> = {
  compare: (one, other) =>
    one.rank - other.rank ||
    Number(Number.isNaN(one.rank)) - Number(Number.isNaN(other.rank)) ||
    compareTied(one, other),
  bytesOf: ({ key }) => 2 * OBJECT_BYTES + key.length,
};

class NumberRanker {
  readonly #parts: RankerParts;
  readonly #order: SortOrder;
  readonly #field: IndexField | undefined;
  readonly #sign: number;
  readonly #offset: number;
  readonly #wanted: number;

  constructor(parts: RankerParts, order: SortOrder, offset: number, wanted: number) {
    const { by, isDescending } = order;
    this.#parts = parts;
    this.#order = order;
    this.#field = by === "score" || "alias" in by ? undefined : by;
    this.#sign = isDescending ? -1 : 1;
    this.#offset = offset;
    this.#wanted = Math.min(wanted, parts.matches.count);
  }

  *run(): Steps<Ranking> {
    const { view, matches } = this.#parts;
    view.memory.use(this.#wanted * CONTENDER_BYTES);
    const mayWalk =
      this.#field !== undefined && matches.count >= this.#wanted * MATCHES_PER_WANTED_MIN;
    const leading = mayWalk ? yield* this.#walk(this.#field) : undefined;
    if (leading !== undefined) {
      const ranking = yield* this.#rank(leading.set);
      // Otherwise some of them have changed meanwhile.
      if (
        ranking.skipped + ranking.matches.length === this.#wanted &&
        ranking.matches.at(-1)!.rank <= leading.bound
      )
        return ranking;
    }
    return yield* this.#rank(matches);
  }

  /** Returns some matches, which include all with a rank up to the bound. Returns undefined if ranking all is cheaper. */
  *#walk(field: IndexField): Steps<{ set: DocumentSet; bound: number } | undefined> {
    const { view, matches } = this.#parts;
    const column = view.caches.sortNumbers(field);
    let budget =
      matches.count * (column.isWarm ? POSTINGS_PER_WARM_MATCH : POSTINGS_PER_COLD_MATCH);
    const expected = (this.#wanted * view.all.count) / matches.count;
    if (expected > budget || !view.isFilled || field.flags.includes("NOINDEX")) return undefined;
    if (expected > STEP_ITEMS && !column.isWarm) column.fillAllLater();
    const found = new SetBuilder(matches.end);
    let foundCount = 0;
    let last = 0;
    let from: string | undefined;
    do {
      let some: number[];
      yield () => {
        let number = last;
        some = [];
        from = view
          .open()
          .postings.walkNumbers(field.number, this.#order.isDescending, from, (document, value) => {
            if (foundCount + some.length >= this.#wanted && value !== number) return false;
            if (matches.has(document)) some.push(document);
            number = value;
            return --budget > 0;
          });
        last = number;
      };
      for (const document of some!) found.add(document);
      foundCount += some!.length;
    } while (from !== undefined);
    if (budget <= 0 || foundCount < this.#wanted) return undefined;
    if (view.hasChanges)
      for (const document of view.changed) {
        if (matches.has(document)) found.add(document);
        yield;
      }
    return { set: found.build(), bound: this.#sign * last };
  }

  *#rank(set: DocumentSet): Steps<{ skipped: number; matches: NumberedMatch[] }> {
    const { memory } = this.#parts.view;
    const contenders = new Contenders(this.#wanted);
    let best: BestRows<NumberedMatch> | undefined;
    let place = 0;
    const rankSome = (): void => {
      place += this.#addSome(set, place, contenders);
    };
    let takenCount = 0;
    const takeSome = (): void => {
      const { documents, ranks, count } = contenders;
      const end = Math.min(count, takenCount + BATCH.documents.length);
      for (let reads = 0; takenCount < end && reads < STEP_READS; takenCount++)
        if (this.#offer(best!, documents[takenCount]!, ranks[takenCount]!)) reads++;
    };
    while (place < set.count) {
      yield rankSome;
      if (!contenders.isCrowded) continue;
      best ??= new BestRows(this.#wanted, BY_RANK, memory);
      while (takenCount < contenders.count) yield takeSome;
      contenders.count = takenCount = 0;
    }
    while (contenders.narrow(best === undefined ? this.#offset : 0)) yield;
    const { skipped } = contenders;
    best ??= new BestRows(this.#wanted - skipped, BY_RANK, memory);
    while (takenCount < contenders.count) yield takeSome;
    return { skipped, matches: yield* best.sorted() };
  }

  /** Ranks some members from `place` on: a row of unchanged ones, or one that has changed. Returns their number. */
  #addSome(set: DocumentSet, place: number, contenders: Contenders): number {
    const { view, matcher, scores } = this.#parts;
    const { documents, numbers } = BATCH;
    const { by } = this.#order;
    let count = view.readUnchanged(set, place);
    if (count === 0 && !matcher.isStillMatch(documents[0]!)) return 1;
    if (by === "score") {
      count ||= 1;
      if (scores === undefined) numbers.fill(0, 0, count);
      else numbers.set(scores.subarray(place, place + count));
    } else if (count > 0 && this.#field !== undefined)
      count = view.caches.sortNumbers(this.#field).getSome(documents, count, numbers);
    else {
      count = Math.min(count || 1, STEP_READS);
      for (let at = 0; at < count; at++)
        numbers[at] = numberOfSortValue(currentSortValue(this.#parts, documents[at]!, this.#order));
    }
    contenders.addSome(documents, numbers, count, this.#sign);
    return count;
  }

  /** Returns false if the document was turned down without a string of its key. */
  #offer(best: BestRows<NumberedMatch>, document: number, rank: number): boolean {
    const { keys } = this.#parts.view.caches;
    const { last } = best;
    const isLevel = last !== undefined && (rank >= last.rank || Number.isNaN(rank));
    if (isLevel && (rank > last.rank || this.#losesTie(document, last))) return false;
    const hasValue = this.#order.by !== "score" && !Number.isNaN(rank);
    const sortValue = hasValue ? sortValueOf(this.#sign * rank) : NO_SORT_VALUE;
    best.add({
      document,
      key: keys.get(document),
      score: scoreOf(this.#parts, document),
      sortValue,
      tie: this.#order.breaksTiesByNumber && document,
      rank,
    });
    return true;
  }

  /** Returns false if that takes a key which is not cached. */
  #losesTie(document: number, { tie, key }: Ranked): boolean {
    if (tie !== undefined) return document > tie;
    return (this.#parts.view.caches.keys.known.compare(document, key) ?? 0) > 0;
  }
}

class TextRanker {
  readonly #parts: RankerParts;
  readonly #order: SortOrder;
  readonly #sign: number;
  readonly #column: ReadTexts;
  readonly #wanted: number;
  readonly #best: BestRows<Match>;
  /** The start of the last row's value; undefined while any value may beat it. */
  #bound: string | undefined = undefined;

  constructor(parts: RankerParts, order: SortOrder, column: ReadTexts, wanted: number) {
    this.#parts = parts;
    this.#order = order;
    this.#sign = order.isDescending ? -1 : 1;
    this.#column = column;
    this.#wanted = wanted;
    this.#best = new BestRows<Match>(wanted, rankOrder(order), parts.view.memory);
  }

  *run(): Steps<Ranking> {
    const { matches } = this.#parts;
    if (matches.list !== undefined) yield* this.#rank(0, matches.count);
    else {
      const leading = yield* this.#leadingChunks();
      for (const chunk of leading) if (!this.#isBeaten(chunk)) yield* this.#rankChunk(chunk);
      for (let chunk = 0; chunk << CHUNK_SHIFT < matches.end; chunk++) {
        if (!this.#isBeaten(chunk) && !leading.includes(chunk)) yield* this.#rankChunk(chunk);
        if (chunk % STEP_ITEMS === 0) yield;
      }
    }
    return { skipped: 0, matches: yield* this.#best.sorted() };
  }

  /** Returns a value that none of the chunk comes before; undefined if that is not known. */
  #firstOf(chunk: number): string | undefined {
    if (!this.#column.isWhole(chunk)) return undefined;
    const { least, most } = this.#column.known.boundsOf(chunk);
    return this.#order.isDescending ? most : least;
  }

  #isBeaten(chunk: number): boolean {
    const first = this.#firstOf(chunk);
    return (
      first !== undefined &&
      this.#bound !== undefined &&
      compareSortValues(first, this.#bound, this.#sign) > 0
    );
  }

  *#leadingChunks(): Steps<number[]> {
    const { view, matches } = this.#parts;
    const leading = new BestRows<{ chunk: number; first: string }>(
      Math.min(this.#wanted, LEADING_CHUNKS_MAX),
      {
        compare: (one, other) => compareSortValues(one.first, other.first, this.#sign),
        bytesOf: () => 0,
      },
      view.memory,
    );
    for (let chunk = 0; chunk << CHUNK_SHIFT < matches.end; chunk++) {
      const first = this.#firstOf(chunk);
      if (first !== undefined) leading.add({ chunk, first });
      else if (this.#column.known.knownIn(chunk) > 0) this.#column.fillLater(chunk);
      if (chunk % STEP_ITEMS === 0) yield;
    }
    return (yield* leading.sorted()).map(({ chunk }) => chunk);
  }

  #rankChunk(chunk: number): Steps {
    const { matches } = this.#parts;
    return this.#rank(
      matches.placeOf(chunk << CHUNK_SHIFT),
      matches.placeOf((chunk + 1) << CHUNK_SHIFT),
    );
  }

  /** Ranks the matches at the places [from, to). */
  *#rank(from: number, to: number): Steps {
    const { documents } = BATCH;
    let place = from;
    const rankSome = (): void => {
      const count = this.#parts.matches.read(place, documents, to - place);
      for (let at = 0, reads = 0; at < count && reads < STEP_READS; at++, place++) {
        const passed =
          this.#bound === undefined
            ? 0
            : this.#column.known.passBeyond(documents, at, count - 1, this.#bound, this.#sign) - at;
        at += passed;
        place += passed;
        if (this.#isBehind(documents[at]!)) continue;
        this.#add(documents[at]!);
        reads++;
      }
    };
    while (place < to) yield rankSome;
  }

  /** Returns true if the columns show that the document comes after the last row. */
  #isBehind(document: number): boolean {
    const bound = this.#bound;
    if (bound === undefined) return false;
    const order = this.#column.known.compare(document, bound);
    if (order !== 0) return order !== undefined && this.#sign * order > 0;
    return (
      bound.length < SORT_PREFIX_BYTES &&
      (this.#parts.view.caches.keys.known.compare(document, this.#best.last!.key) ?? 0) > 0
    );
  }

  #add(document: number): void {
    const { view, matcher } = this.#parts;
    if (!matcher.isStillMatch(document)) return;
    const start = this.#column.get(document);
    if (this.#bound !== undefined && compareSortValues(start, this.#bound, this.#sign) > 0) return;
    const isWhole = start.length < SORT_PREFIX_BYTES && !view.changed.has(document);
    const sortValue = isWhole ? start : currentSortValue(this.#parts, document, this.#order);
    this.#best.add({
      document,
      key: view.caches.keys.get(document),
      score: scoreOf(this.#parts, document),
      sortValue,
    });
    this.#bound = this.#best.last?.sortValue.slice(0, SORT_PREFIX_BYTES) || undefined;
  }
}
