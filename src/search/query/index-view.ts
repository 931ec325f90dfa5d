/**
 * An index as one query sees it. A query is steps (jobs/job.ts), and touches the store only in the functions that it yields. Each
 * of these may run again after an interrupt, and other clients may write between two of them.
 *
 * The view hides documents that are dead, have expired, or belong to slots that the query does not cover. It notes those that change.
 * A hash with expired fields counts as changed, and its terms come from the hash itself.
 */
import { newSpareList } from "../../base/memory/slab-pool.ts";
import { hasSlot, type SlotRange } from "../../base/slots/slot-ranges.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { FILLED } from "../../store/types/trees/index-root.ts";
import { DocumentSet, SetBuilder } from "../caches/document-set.ts";
import { IndexCaches } from "../caches/index-caches.ts";
import type { Postings, TermEntry } from "../caches/term-cache.ts";
import {
  DocumentEntry,
  type DocumentHead,
  ifFitting,
  readIndexed,
  type TermList,
  tagsIn,
} from "../index/document-entry.ts";
import {
  type DocumentSink,
  FREQUENCY_MAX,
  nameInSlot,
  type PostingBatch,
} from "../index/index-trees.ts";
import type { SearchIndex } from "../index/search-index.ts";
import {
  DEAD,
  EMPTIED,
  exactRange,
  FREE,
  fieldOfTerm,
  isLong,
  longTermsOf,
  numberRange,
  TermKind,
  type TermRange,
} from "../index/terms.ts";
import { stopWordsOf, wordsOf } from "../text/words.ts";
import { ChangedDocuments } from "./changed-documents.ts";
import { OBJECT_BYTES, type QueryMemory } from "./query-memory.ts";

/** Items of a tree that one step reads. */
export const STEP_ITEMS = 128;
/** The reading of so many documents costs about as much as one step of a scan. */
const READS_PER_STEP = 8;
/** Words of a bitmap that one step handles. */
export const STEP_WORDS = 1024;
const BATCH_DOCUMENTS = 4096;
/** Room for the work of one step. All queries share it. */
export const BATCH = {
  documents: new Int32Array(BATCH_DOCUMENTS),
  numbers: new Float64Array(BATCH_DOCUMENTS),
};
/** A query holds the postings that it has read for their next use, up to so many bytes in all. */
const HELD_BYTES_MAX = 32 * 1024;

/** The page faults of a new buffer cost as much as the scores in it (`bench search`). So one buffer passes from query to query. */
const SPARE_BYTES = 1 << 20;
const spares = newSpareList();
let isSpareLent = false;

type PostingVisitor = DocumentSink | ((batch: PostingBatch) => void);

export interface ViewParts {
  readonly index: SearchIndex;
  readonly memory: QueryMemory;
  readonly hiddenSlots: readonly SlotRange[];
  readonly store: {
    readonly nowMs: number;
    readonly keyspace: { noteExpired(latest: number): void };
  };
}

export class IndexView {
  readonly index: SearchIndex;
  readonly memory: QueryMemory;
  /** The documents that have been written or have expired since the view was made, or have expired fields. */
  readonly changed: ChangedDocuments;
  readonly caches: IndexCaches;
  /** The numbers that had been given out when the view was made. */
  readonly all: DocumentSet;
  /** Whether the postings had all fields of all documents then. */
  readonly isFilled: boolean;
  readonly #parts: ViewParts;
  readonly #startMs: number;
  readonly #quietUntilMs: number;
  readonly #hasGaps: boolean;
  readonly #held = new Map<string, Postings>();
  /** Each document that has expired up to this time, or has a field that has, is hidden or changed. */
  #followedMs: number;
  /** Where followClock() continues if one step was not enough. */
  readonly #expiryScans = new Map<TermKind, string>();
  #heldBytes = 0;
  #changedBytes = 0;
  #borrowed: Buffer | undefined = undefined;

  /** REQUIRES: a unit is open. The caller closes the view. */
  constructor(parts: ViewParts) {
    const { root, definition } = parts.index.open();
    this.#parts = parts;
    this.index = parts.index;
    this.memory = parts.memory;
    this.caches = IndexCaches.of(this.index);
    this.all = new DocumentSet(root.numbersGiven);
    this.isFilled = !definition.skipsScan && root.fillCursor === FILLED;
    this.#hasGaps = root.count < root.numbersGiven;
    this.#startMs = parts.store.nowMs;
    this.#quietUntilMs = this.caches.quietUntilMs;
    this.#followedMs =
      this.#quietUntilMs < 0 ? -1 : Math.max(this.#startMs, this.#quietUntilMs - 1);
    this.changed = new ChangedDocuments(root.numbersGiven);
    this.index.followers.add(this.changed);
  }

  close(): void {
    this.index.followers.delete(this.changed);
    if (this.#borrowed === undefined) return;
    spares.push(this.#borrowed);
    this.#borrowed = undefined;
    isSpareLent = false;
  }

  /** Returns a buffer that begins with so many zeros. It is valid until close(). */
  borrow(bytes: number): ArrayBufferLike {
    if (isSpareLent || bytes > SPARE_BYTES) return new ArrayBuffer(bytes);
    isSpareLent = true;
    this.#borrowed = spares.pop() ?? Buffer.allocUnsafeSlow(SPARE_BYTES);
    return this.#borrowed.fill(0, 0, bytes).buffer;
  }

  get hasChanges(): boolean {
    return this.changed.bytes > 0;
  }

  /** Opens the index, within a step. */
  open(): SearchIndex {
    this.memory.use(this.changed.bytes - this.#changedBytes);
    this.#changedBytes = this.changed.bytes;
    return this.index.open();
  }

  /** Notes some of the documents that have expired during the query as changed. Called at the start of a step that asks isIntact(). */
  followClock(): void {
    const { nowMs } = this.#parts.store;
    if (nowMs <= this.#followedMs || this.#quietUntilMs < 0) return;
    const { postings } = this.open();
    const scans = this.#expiryScans;
    let hasMore = false;
    for (const kind of [TermKind.EXPIRY, TermKind.FIELD_EXPIRY]) {
      const range = numberRange(kind, 0, this.#followedMs + 1, nowMs);
      const { next } = postings.scan(range, scans.get(kind), STEP_ITEMS, this.changed);
      if (next === undefined) continue;
      scans.set(kind, next);
      hasMore = true;
    }
    if (hasMore) return;
    scans.clear();
    this.#followedMs = nowMs;
  }

  /** Returns true if a match is as it was found, and cannot have expired since. Its head need not be read then. */
  isIntact(document: number): boolean {
    return this.#parts.store.nowMs <= this.#followedMs && !this.changed.has(document);
  }

  /** Reads members from `place` on into the batch. Returns how many come before the first changed one. */
  readUnchanged(set: DocumentSet, place: number, most?: number): number {
    if (!this.hasChanges) return set.read(place, BATCH.documents, most);
    const count = set.read(place, BATCH.documents, most ?? STEP_ITEMS);
    let at = 0;
    while (at < count && !this.changed.has(BATCH.documents[at]!)) at++;
    return at;
  }

  /** Returns the documents that have one of some exact terms, if one step for each gets them. For use within a step. */
  peek(ranges: readonly TermRange[]): DocumentSet | undefined {
    const holders = new SetBuilder(this.all.end);
    for (const { first: term } of ranges) {
      const postings = this.#held.get(term) ?? this.#hold(this.caches.terms.open(term));
      if (postings === undefined) return undefined;
      holders.addAll(postings.documents);
    }
    return holders.build();
  }

  /** Returns undefined if it has given up after `stepsMax`. */
  *postingsOf(term: string, stepsMax = Infinity): Steps<Postings | undefined> {
    const held = this.#held.get(term);
    if (held !== undefined) return held;
    let entry!: TermEntry;
    yield () => {
      entry = this.caches.terms.open(term);
    };
    for (let step = 1; entry.postings === undefined && step < stepsMax; step++) {
      if (!entry.isKept) this.memory.admit(entry.bytes);
      yield () => entry.advance();
    }
    return this.#hold(entry);
  }

  #hold({ term, postings, bytes, isKept }: TermEntry): Postings | undefined {
    if (postings === undefined || isKept || this.#heldBytes + bytes > HELD_BYTES_MAX)
      return postings;
    this.#heldBytes += 4 * OBJECT_BYTES + bytes;
    this.#held.set(term, postings);
    return postings;
  }

  /** Runs `read` in a step in which the index is open. */
  *access<T>(read: (index: SearchIndex) => T): Steps<T> {
    let result: T;
    yield () => {
      result = read(this.open());
    };
    return result!;
  }

  /** Visits the postings of a range, or adds their documents to a set. Returns false if it has given up after `stepsMax`. */
  scan(range: TermRange, visit: PostingVisitor, stepsMax = Infinity): Steps<boolean> {
    return range.acceptsLong === undefined
      ? this.#scanTerms(range, visit, stepsMax)
      : this.#scanPattern(range, visit, stepsMax);
  }

  /** If the scan meets a shortened term, a second one finds the documents that have to be read. */
  *#scanPattern(range: TermRange, visit: PostingVisitor, stepsMax: number): Steps<boolean> {
    let hasLong = false;
    const accepts = (value: string): boolean => {
      hasLong ||= isLong(value);
      return range.accepts!(value);
    };
    if (!(yield* this.#scanTerms({ ...range, accepts }, visit, stepsMax))) return false;
    if (!hasLong) return true;
    const holders = new SetBuilder(this.all.end);
    yield* this.#scanTerms(longTermsOf(range), holders, Infinity);
    const documents = holders.build();
    if (documents.count > stepsMax * READS_PER_STEP) return false;
    this.memory.use(documents.bytes);
    for (const document of documents) {
      const frequency = yield* this.access(() => {
        const head = this.headOf(document);
        return head === undefined
          ? 0
          : this.longValuesAt(head.key, range).filter(range.acceptsLong!).length;
      });
      if (frequency === 0) continue;
      const counted = Math.min(frequency, FREQUENCY_MAX);
      if (typeof visit !== "function") visit.add(document, counted);
      else
        visit({
          documents: [document],
          frequencies: [counted],
          next: undefined,
        });
    }
    this.memory.use(-documents.bytes);
    return true;
  }

  /** Returns the words or tags in the range's field that the index has shortened. For use within a step. */
  longValuesAt(key: string, range: TermRange): string[] {
    const { definition } = this.index;
    const field = definition.fields[fieldOfTerm(range.first)]!;
    return this.index
      .valuesAt(key, field)
      .map(String)
      .flatMap((text) =>
        field.type === "TAG" ? tagsIn(text, field) : wordsOf(text, stopWordsOf(definition)),
      )
      .filter(isLong);
  }

  *#scanTerms(range: TermRange, visit: PostingVisitor, stepsMax: number): Steps<boolean> {
    let batch: PostingBatch | undefined;
    const into = typeof visit === "function" ? undefined : visit;
    const read = (): void => {
      batch = this.open().postings.scan(range, batch?.next, STEP_ITEMS, into);
    };
    for (let step = 0; step === 0 || step < stepsMax; step++) {
      yield read;
      if (typeof visit === "function") visit(batch!);
      if (batch!.next === undefined) return true;
    }
    return false;
  }

  get mayHide(): boolean {
    return (
      this.#hasGaps || this.#startMs >= this.#quietUntilMs || this.#parts.hiddenSlots.length > 0
    );
  }

  /** Returns the hidden documents. With `mayLackFree` it saves the work for numbers without a document. */
  *hidden(mayLackFree: boolean): Steps<DocumentSet> {
    const hidden = new SetBuilder(this.all.end);
    // Documents only move on in this order, so the scans miss none.
    if (this.#startMs >= this.#quietUntilMs) yield* this.#hideLapsed(hidden);
    for (const slots of this.#parts.hiddenSlots) yield* this.#hideIn(slots, hidden, () => true);
    if (this.#hasGaps)
      for (const term of mayLackFree ? [DEAD] : [DEAD, FREE])
        hidden.addAll((yield* this.postingsOf(term))!.documents);
    return hidden.build();
  }

  /** Adds the documents that have expired, or have gone with their slot. REQUIRES: `hidden` is empty. */
  *#hideLapsed(hidden: SetBuilder): Steps {
    const { store, hiddenSlots } = this.#parts;
    const { nowMs } = store;
    yield* this.scan(numberRange(TermKind.EXPIRY, 0, 0, nowMs), hidden);
    if (hidden.bytes > 0) yield () => store.keyspace.noteExpired(nowMs);
    yield* this.scan(numberRange(TermKind.FIELD_EXPIRY, 0, 0, nowMs), this.changed);
    const emptied: number[] = [];
    yield* this.scan(exactRange(EMPTIED), ({ documents }) => emptied.push(...documents));
    for (const slot of emptied)
      if (!hasSlot(hiddenSlots, slot))
        yield* this.#hideIn({ start: slot, end: slot }, hidden, (document) =>
          this.#isGone(document),
        );
  }

  *#hideIn(
    { start, end }: SlotRange,
    hidden: SetBuilder,
    isHidden: (document: number) => boolean,
  ): Steps {
    let from: string | undefined = nameInSlot(start);
    while (from !== undefined)
      yield () => {
        const { documents, next } = this.index
          .open()
          .names.scan(from!, nameInSlot(end + 1), STEP_ITEMS);
        for (const document of documents) if (isHidden(document)) hidden.add(document);
        from = next;
      };
  }

  #isGone(document: number): boolean {
    const { index } = this;
    return !index.reader.find(index.open().headOf(document)!.key, index.definition.isJson);
  }

  /** Returns undefined if the document is hidden now. For use within a step, as are all further methods. */
  headOf(document: number): DocumentHead | undefined {
    const { store, hiddenSlots } = this.#parts;
    const head = this.open().headOf(document);
    if (head === undefined || head.digest === "" || this.index.isDead(document)) return undefined;
    if (hasSlot(hiddenSlots, head.slot)) return undefined;
    if (head.expiry !== 0 && head.expiry <= store.nowMs) {
      store.keyspace.noteExpired(head.expiry);
      return undefined;
    }
    if (!this.hasExpiredFields(head)) return head;
    this.changed.add(document);
    return this.index.openFiltered(head.key) ? head : undefined;
  }

  hasExpiredFields({ fieldExpiry }: DocumentHead): boolean {
    return fieldExpiry !== 0 && fieldExpiry <= this.#parts.store.nowMs;
  }

  /** REQUIRES: headOf() has just returned `head`. */
  termsOf(document: number, head: DocumentHead): TermList {
    const { reader, definition } = this.index;
    if (!this.hasExpiredFields(head)) return this.index.termsOf(document);
    const read = () => new DocumentEntry(definition, readIndexed(reader, definition.fields)).terms;
    return ifFitting(read) ?? new Map();
  }

  isFieldExpired(document: number, field: number): boolean {
    const head = this.changed.has(document) ? this.index.open().headOf(document) : undefined;
    if (head === undefined || !this.hasExpiredFields(head)) return false;
    return this.index.valuesAt(head.key, this.index.definition.fields[field]!).length === 0;
  }
}
