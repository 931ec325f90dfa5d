/** All that queries derive from one index, and the notes that its writes leave there. An index without queries has none of it. */
import type { IndexField } from "../index/catalog.ts";
import {
  type DocumentHead,
  LONG_SORT_VALUE,
  NO_SORT_VALUE,
  peakFrequencyOf,
  sortValueOf,
} from "../index/document-entry.ts";
import type { IndexWatcher, SearchIndex } from "../index/search-index.ts";
import { decodeNumber, EMPTIED, exactRange, TermKind, valueOfTerm } from "../index/terms.ts";
import { type Column, NumberColumn, TextColumn } from "./columns.ts";
import { ReadColumn, ReadNumbers } from "./read-column.ts";
import { TermCache } from "./term-cache.ts";

const HIDING_KINDS: readonly string[] = [
  TermKind.EXPIRY,
  TermKind.FIELD_EXPIRY,
  TermKind.UNREAD,
  TermKind.EMPTIED,
];
/** A column of sort values has so many bytes of a long one. */
export const SORT_PREFIX_BYTES = 65;

export type ReadTexts = ReadColumn<string, TextColumn>;

/** The values of a field as its documents have them (query/row-fields.ts). */
export interface ValueColumns {
  readonly numbers: NumberColumn;
  readonly texts: TextColumn;
}

/** Returns NaN for a missing value. */
export function numberOfSortValue(value: string): number {
  return value === NO_SORT_VALUE ? Number.NaN : decodeNumber(value.slice(1));
}

export class IndexCaches implements IndexWatcher {
  readonly terms: TermCache;
  readonly keys: ReadTexts;
  readonly lengths: ReadNumbers;
  /** The fields in which some document was seen with several numbers. */
  readonly arrayFields = new Set<IndexField>();
  readonly #index: SearchIndex;
  readonly #columns: Pick<Column<unknown>, "forget">[] = [];
  /** These four are by field. */
  readonly #sortNumbers: ReadNumbers[] = [];
  readonly #sortTexts: ReadTexts[] = [];
  readonly #postedNumbers: ReadNumbers[] = [];
  readonly #values: ValueColumns[] = [];
  #peakFrequencies: ReadNumbers | undefined = undefined;
  #quietUntilMs: number | undefined = undefined;

  static of(index: SearchIndex): IndexCaches {
    index.watcher ??= new IndexCaches(index);
    return index.watcher as IndexCaches;
  }

  private constructor(index: SearchIndex) {
    this.#index = index;
    this.terms = new TermCache(index);
    this.keys = this.#addTexts((document) => index.headOf(document)?.key ?? "");
    this.lengths = this.#addNumbers((document) => index.lengths.get(document));
  }

  noteDocument(document: number): void {
    for (const column of this.#columns) column.forget(document);
  }

  notePosting(term: string, document: number): void {
    this.terms.notePosting(term, document);
    if (this.#quietUntilMs !== undefined && HIDING_KINDS.includes(term[0]!))
      this.#quietUntilMs = undefined;
  }

  /** Before this time nothing has expired. It is −1 if a slot is emptied or a document unread. For use within a step. */
  get quietUntilMs(): number {
    if (this.#quietUntilMs !== undefined) return this.#quietUntilMs;
    const index = this.#index.open();
    const isSettled = index.postings.first(exactRange(EMPTIED)) === undefined && !index.hasUnread;
    const untilMs = isSettled
      ? Math.min(index.firstExpiry("expiry"), index.firstExpiry("fieldExpiry"))
      : -1;
    if (index.cacheHost.mayFill) this.#quietUntilMs = untilMs;
    return untilMs;
  }

  /** The frequency of each document's most frequent word, with the weights of its fields. */
  get peakFrequencies(): ReadNumbers {
    this.#peakFrequencies ??= this.#addNumbers((document) =>
      peakFrequencyOf(this.#index.termsOf(document), this.#index.definition),
    );
    return this.#peakFrequencies;
  }

  /** The sort values of a NUMERIC field; NaN for none. */
  sortNumbers(field: IndexField): ReadNumbers {
    this.#sortNumbers[field.number] ??= this.#addNumbers((document) =>
      numberOfSortValue(this.#sortValueOf(document, field)),
    );
    return this.#sortNumbers[field.number]!;
  }

  /** The sort values of another field, up to SORT_PREFIX_BYTES. */
  sortTexts(field: IndexField): ReadTexts {
    this.#sortTexts[field.number] ??= this.#addTexts((document) =>
      this.#sortValueOf(document, field).slice(0, SORT_PREFIX_BYTES),
    );
    return this.#sortTexts[field.number]!;
  }

  /** The number in each document's term of a NUMERIC field: NaN for none. Of no use for one of the arrayFields. */
  postedNumbers(field: IndexField): ReadNumbers {
    this.#postedNumbers[field.number] ??= this.#addNumbers((document) =>
      this.#postedNumberOf(document, field),
    );
    return this.#postedNumbers[field.number]!;
  }

  values({ number }: IndexField): ValueColumns {
    if (this.#values[number] === undefined) {
      const { cacheHost } = this.#index;
      this.#values[number] = {
        numbers: new NumberColumn(cacheHost),
        texts: new TextColumn(cacheHost),
      };
      this.#columns.push(...Object.values(this.#values[number]));
    }
    return this.#values[number];
  }

  #addNumbers(read: (document: number) => number): ReadNumbers {
    const column = new ReadNumbers(this.#index, read);
    this.#columns.push(column.known);
    return column;
  }

  #addTexts(read: (document: number) => string): ReadTexts {
    const column = new ReadColumn(this.#index, new TextColumn(this.#index.cacheHost), read);
    this.#columns.push(column.known);
    return column;
  }

  /** Remembers the key, too: that saves a second pass over the heads. */
  #headOf(document: number): DocumentHead | undefined {
    const head = this.#index.headOf(document);
    this.keys.known.put(document, head?.key ?? "");
    return head;
  }

  #sortValueOf(document: number, field: IndexField): string {
    const head = this.#headOf(document);
    if (head === undefined || head.digest === "") return NO_SORT_VALUE;
    const value = head.sortValues[field.number] ?? LONG_SORT_VALUE;
    if (value !== LONG_SORT_VALUE) return value;
    return this.#index.isDead(document)
      ? NO_SORT_VALUE
      : sortValueOf(this.#index.valuesAt(head.key, field)[0], field);
  }

  #postedNumberOf(document: number, field: IndexField): number {
    const index = this.#index;
    if (!index.definition.isJson)
      return numberOfSortValue(this.#headOf(document)?.sortValues[field.number] ?? NO_SORT_VALUE);
    const terms = [...index.termsOf(document, field.number).keys()].filter(
      (term) => term[0] === TermKind.NUMBER,
    );
    if (terms.length > 1) this.arrayFields.add(field);
    return terms.length === 0 ? Number.NaN : decodeNumber(valueOfTerm(terms[0]!));
  }
}
