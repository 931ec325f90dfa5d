/**
 * Finds the candidates that have a term of a range, in the cheapest way:
 *
 *     one term     its postings, which may be cached; or a lookup for each of few candidates
 *     numbers      the postings of a narrow range; else the field's column
 *     all others   the postings, unless the test of each candidate is cheaper
 *
 * The result says nothing about documents that change meanwhile.
 */
import type { Steps } from "../../store/jobs/job.ts";
import { DocumentSet, SetBuilder } from "../caches/document-set.ts";
import { type ReadNumbers, STEP_READS } from "../caches/read-column.ts";
import type { IndexField } from "../index/catalog.ts";
import {
  decodeNumber,
  fieldOfTerm,
  isExact,
  isInRange,
  type TermRange,
  valueOfTerm,
} from "../index/terms.ts";
import { BATCH, type IndexView, STEP_ITEMS, STEP_WORDS } from "./index-view.ts";

/** The test of one document costs about as much as so many items of a scan, and an item as much as so many values of a column. */
const ITEMS_PER_TEST = 16;
const VALUES_PER_ITEM = 16;
/** A step through the postings of a term costs about as much as so many lookups. */
const LOOKUPS_PER_STEP = 32;
/** A range is wide if so many of a sample are in it. */
const SAMPLE_COUNT = 64;
const WIDE_SAMPLES_MIN = 2;
/** A scan of more steps has the column filled for later queries. */
const NARROW_STEPS_MAX = 2;

/** The steps return undefined if the caller should test each candidate. */
export function withRange(
  view: IndexView,
  range: TermRange,
  set: DocumentSet,
): Steps<DocumentSet | undefined> {
  if (isExact(range)) return withTerm(view, range.first, set);
  const field = view.index.definition.fields[fieldOfTerm(range.first)]!;
  const hasColumn =
    field.type === "NUMERIC" &&
    !field.flags.includes("NOINDEX") &&
    !view.caches.arrayFields.has(field);
  return hasColumn
    ? new NumberFilter(view, field, range).narrow(set)
    : byScan(view, range, set, set.count * ITEMS_PER_TEST);
}

function* withTerm(view: IndexView, term: string, set: DocumentSet): Steps<DocumentSet> {
  const postings = yield* view.postingsOf(term, set.count / LOOKUPS_PER_STEP);
  if (postings !== undefined) return set.and(postings.documents);
  const found = new SetBuilder(set.end);
  for (let place = 0; place < set.count; place += STEP_READS)
    yield () => {
      const index = view.open();
      for (const document of BATCH.documents.subarray(
        0,
        set.read(place, BATCH.documents, STEP_READS),
      ))
        if (index.postings.get(term, document) > 0) found.add(document);
    };
  return found.build();
}

function* byScan(
  view: IndexView,
  range: TermRange,
  set: DocumentSet,
  itemsMax: number,
): Steps<DocumentSet | undefined> {
  const found = new SetBuilder(set.end);
  return (yield* view.scan(range, found, itemsMax / STEP_ITEMS))
    ? set.and(found.build())
    : undefined;
}

/** Returns the closest number above or below; NaN if there is none. */
function neighbourOf(number: number, direction: 1 | -1): number {
  if (number === 0) return direction * Number.MIN_VALUE;
  const double = Float64Array.of(number);
  new BigInt64Array(double.buffer)[0]! += BigInt(direction * Math.sign(number));
  return double[0]!;
}

class NumberFilter {
  readonly #view: IndexView;
  readonly #field: IndexField;
  readonly #range: TermRange;
  readonly #column: ReadNumbers;
  /** Both are in the range. */
  readonly #least: number;
  readonly #most: number;

  constructor(view: IndexView, field: IndexField, range: TermRange) {
    const boundOf = (term: string, inwards: 1 | -1): number => {
      const number = decodeNumber(valueOfTerm(term));
      return isInRange(range, term) ? number : neighbourOf(number, inwards);
    };
    this.#view = view;
    this.#field = field;
    this.#range = range;
    this.#column = view.caches.postedNumbers(field);
    this.#least = boundOf(range.first, 1);
    this.#most = boundOf(range.last, -1);
  }

  *narrow(set: DocumentSet): Steps<DocumentSet | undefined> {
    const view = this.#view;
    const scan = (itemsMax: number) => byScan(view, this.#range, set, itemsMax);
    let found: DocumentSet | undefined;
    if (!this.#column.isWarm) {
      found = yield* scan(Math.min(set.count * ITEMS_PER_TEST, NARROW_STEPS_MAX * STEP_ITEMS));
      if (found === undefined && set.count > STEP_READS) {
        this.#column.fillAllLater();
        found = yield* scan(set.count * ITEMS_PER_TEST);
      }
    } else if (set.count > STEP_ITEMS && !this.#isWide)
      found = yield* scan(set.count / VALUES_PER_ITEM);
    found ??= yield* set.list === undefined ? this.#narrowBitmap(set) : this.#narrowList(set);
    return found ?? (yield* scan(set.count * ITEMS_PER_TEST));
  }

  get #isWide(): boolean {
    const { end } = this.#view.all;
    let count = 0;
    for (
      let document = 0;
      document < end && count < WIDE_SAMPLES_MIN;
      document += (end / SAMPLE_COUNT) | 1
    ) {
      const number = this.#column.known.get(document) ?? Number.NaN;
      if (this.#holds(number)) count++;
    }
    return count === WIDE_SAMPLES_MIN;
  }

  #holds(number: number): boolean {
    return number >= this.#least && number <= this.#most;
  }

  /** Returns undefined if a document has several numbers, as the next one does. */
  *#narrowList(set: DocumentSet): Steps<DocumentSet | undefined> {
    const { documents, numbers } = BATCH;
    const found: number[] = [];
    let place = 0;
    const testSome = (): void => {
      const count = this.#column.getSome(documents, set.read(place, documents), numbers);
      for (let at = 0; at < count; at++) if (this.#holds(numbers[at]!)) found.push(documents[at]!);
      place += count;
    };
    while (place < set.count) {
      yield testSome;
      if (this.#view.caches.arrayFields.has(this.#field)) return undefined;
    }
    return new DocumentSet(set.end, found);
  }

  *#narrowBitmap(set: DocumentSet): Steps<DocumentSet | undefined> {
    const words = set.copyWords();
    let at = 0;
    const testSome = (): void => {
      const end = Math.min(words.length, at + STEP_WORDS);
      at = this.#column.known.keepWithin(words, at, end, this.#least, this.#most);
      if (at === end) return;
      for (let bit = 0; bit < 32; bit++)
        if ((words[at]! & (1 << bit)) !== 0 && !this.#holds(this.#column.get(32 * at + bit)))
          words[at]! &= ~(1 << bit);
      at++;
    };
    while (at < words.length) {
      yield testSome;
      if (this.#view.caches.arrayFields.has(this.#field)) return undefined;
    }
    return new DocumentSet(set.end, undefined, words);
  }
}
