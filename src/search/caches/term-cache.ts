/**
 * The documents of single terms. Those of a frequent term stay in memory. A write notes its document there, and the next query looks
 * that posting up again.
 *
 * Postings that are not kept get no notes. They are still right for each document that has not changed since a query has asked for them.
 */
import type { DerivedCache } from "../../base/memory/derived-memory.ts";
import { type DocumentSink, ZONE_SHIFT } from "../index/index-trees.ts";
import type { SearchIndex } from "../index/search-index.ts";
import { exactRange, isOfText } from "../index/terms.ts";
import { DocumentSet, SetBuilder } from "./document-set.ts";
import { hashOfTerm, ZoneFilters } from "./zone-filters.ts";

const STEP_ITEMS = 64;
const STEP_SEEKS = 64;
const STEP_POSTINGS = 4096;
const KEPT_POSTINGS_MIN = 128;
/** With more notes, the term is read again. */
const NOTES_MAX = 256;
/** The objects of a kept term, and its notes. */
const KEPT_BYTES = 1024 + 8 * NOTES_MAX;
const NO_FREQUENCIES = new Uint8Array(0);

/** Includes dead documents. It never changes. */
export interface Postings {
  readonly documents: DocumentSet;
  /** By place. Only words and stems have them. */
  readonly frequencies: Uint8Array;
}

/** Reads the postings of a term from the tree, in steps. */
class TermScan implements DocumentSink {
  readonly #term: string;
  readonly #isText: boolean;
  readonly #end: number;
  readonly #documents: SetBuilder;
  #frequencies = NO_FREQUENCIES;
  #count = 0;
  #last = -1;
  #zone = 0;
  #next: string | undefined = undefined;

  constructor(term: string, end: number) {
    this.#term = term;
    this.#isText = isOfText(term);
    this.#end = end;
    this.#documents = new SetBuilder(end);
  }

  get bytes(): number {
    return this.#documents.bytes + this.#frequencies.length;
  }

  /** A step that runs again brings some documents twice. */
  add(document: number, frequency: number): void {
    if (document <= this.#last || document >= this.#end) return;
    this.#last = document;
    this.#documents.add(document);
    if (this.#isText) {
      if (this.#count === this.#frequencies.length) this.#grow();
      this.#frequencies[this.#count] = frequency;
    }
    this.#count++;
  }

  #grow(): void {
    const longer = new Uint8Array(2 * this.#count + 32);
    longer.set(this.#frequencies);
    this.#frequencies = longer;
  }

  /** Returns the postings after the last step. */
  step(index: SearchIndex, filters: ZoneFilters): Postings | undefined {
    const { postings } = index.open();
    const range = exactRange(this.#term);
    const hash = hashOfTerm(this.#term);
    const lastZone = this.#isText ? (this.#end - 1) >> ZONE_SHIFT : 0;
    const countMax = this.#count + STEP_POSTINGS;
    for (let seeks = 0; this.#zone <= lastZone; this.#zone++) {
      if (
        this.#isText &&
        this.#next === undefined &&
        filters.read(this.#zone, this.#term, hash, this)
      )
        continue;
      if (seeks++ === STEP_SEEKS || this.#count >= countMax) return undefined;
      this.#next = postings.scanZone(range, this.#next ?? this.#zone, STEP_ITEMS, this);
      if (this.#next !== undefined) return undefined;
      if (this.#isText && this.#last >> ZONE_SHIFT < this.#zone) filters.noteVainSeek(this.#zone);
    }
    return { documents: this.#documents.build(), frequencies: this.#frequencies };
  }
}

/** The frequency is 0 if the document does not have the term. */
interface Change {
  readonly document: number;
  readonly frequency: number;
}

function changedFrequencies(
  { documents, frequencies }: Postings,
  changes: readonly Change[],
): Uint8Array {
  const changed = new Uint8Array(documents.count + changes.length);
  let from = 0;
  let to = 0;
  for (const { document, frequency } of changes) {
    const place = documents.placeOf(document);
    changed.set(frequencies.subarray(from, place), to);
    to += place - from;
    from = place + Number(documents.has(document));
    if (frequency > 0) changed[to++] = frequency;
  }
  changed.set(frequencies.subarray(from, documents.count), to);
  return changed;
}

function changedDocuments(documents: DocumentSet, changes: readonly Change[]): DocumentSet {
  const added: number[] = [];
  const removed: number[] = [];
  for (const { document, frequency } of changes)
    if (documents.has(document) !== frequency > 0) (frequency > 0 ? added : removed).push(document);
  const setOf = (list: number[]) => new DocumentSet((list.at(-1) ?? -1) + 1, list);
  return documents.without(setOf(removed)).or(setOf(added));
}

/** The postings of one term, as far as they have been read. */
export class TermEntry implements DerivedCache {
  usedMs = 0;
  readonly term: string;
  isKept = false;
  readonly #cache: TermCache;
  #state: TermScan | Postings;
  readonly #notes: number[] = [];

  constructor(cache: TermCache, term: string) {
    this.#cache = cache;
    this.term = term;
    this.#state = new TermScan(term, cache.index.open().root.numbersGiven);
  }

  get bytes(): number {
    const state = this.#state;
    return state instanceof TermScan
      ? state.bytes
      : state.documents.bytes + state.frequencies.length;
  }

  /** Undefined until they have been read. */
  get postings(): Postings | undefined {
    return this.#state instanceof TermScan ? undefined : this.#state;
  }

  discard(): void {
    this.isKept = false;
    this.#cache.kept.delete(this.term);
  }

  note(document: number): void {
    if (this.#notes.push(document) === NOTES_MAX) this.#cache.index.cacheHost.memory.discard(this);
  }

  /** Does one step. If there are postings afterwards, they are current. */
  advance(): void {
    const { index, filters } = this.#cache;
    const { memory } = index.cacheHost;
    const read = this.#state instanceof TermScan ? this.#state.step(index, filters) : this.#state;
    if (read !== undefined) this.#state = this.#notes.length === 0 ? read : this.#withNotes(read);
    if (this.isKept && !memory.take(this, KEPT_BYTES + this.bytes)) memory.discard(this);
  }

  #withNotes(read: Postings): Postings {
    const { postings, cacheHost } = this.#cache.index.open();
    const changes = [...new Set(this.#notes)]
      .sort((one, other) => one - other)
      .map((document) => ({ document, frequency: postings.get(this.term, document) }));
    if (cacheHost.mayFill) this.#notes.length = 0;
    return {
      documents: changedDocuments(read.documents, changes),
      frequencies: isOfText(this.term) ? changedFrequencies(read, changes) : NO_FREQUENCIES,
    };
  }
}

export class TermCache {
  readonly index: SearchIndex;
  readonly filters: ZoneFilters;
  readonly kept = new Map<string, TermEntry>();

  constructor(index: SearchIndex) {
    this.index = index;
    this.filters = new ZoneFilters(index);
  }

  /** Returns the entry of a term after one step of it. The background continues it if no query does. */
  open(term: string): TermEntry {
    const { cacheHost } = this.index;
    const entry = this.kept.get(term) ?? new TermEntry(this, term);
    const isNew = !entry.isKept;
    entry.advance();
    const isFrequent = (entry.postings?.documents.count ?? Infinity) >= KEPT_POSTINGS_MIN;
    if (!isNew || !isFrequent || !cacheHost.mayFill) return entry;
    if (!cacheHost.memory.take(entry, KEPT_BYTES + entry.bytes)) return entry;
    entry.isKept = true;
    this.kept.set(term, entry);
    if (entry.postings === undefined)
      cacheHost.fillLater(() => {
        if (entry.isKept) entry.advance();
        return entry.isKept && entry.postings === undefined;
      });
    return entry;
  }

  notePosting(term: string, document: number): void {
    if (this.kept.size > 0) this.kept.get(term)?.note(document);
    if (isOfText(term)) this.filters.notePosting(term, document);
  }
}
