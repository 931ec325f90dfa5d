/**
 * An index as one query sees it. A query is steps (jobs/job.ts), and touches the store only in the functions that it yields. Each
 * of these may run again after an interrupt, and other clients may write between two of them.
 *
 * The view hides documents that are dead, have expired, or belong to slots that the query does not cover. It notes those that change.
 * A hash with expired fields counts as changed, and its terms come from the hash itself.
 */
import { hasSlot, type SlotRange } from "../../base/slots/slot-ranges.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { IndexField } from "../index/catalog.ts";
import {
  DocumentEntry,
  type DocumentHead,
  ifFitting,
  readIndexed,
  type TermList,
  valuesOf,
} from "../index/document-entry.ts";
import { nameInSlot, type PostingBatch } from "../index/index-trees.ts";
import type { SearchIndex } from "../index/search-index.ts";
import {
  DEAD,
  EMPTIED,
  exactRange,
  FREE,
  numberRange,
  TermKind,
  type TermRange,
} from "../index/terms.ts";
import { DocumentSet } from "./document-set.ts";
import type { QueryMemory } from "./query-memory.ts";

/** Items of a tree that one step reads. */
export const STEP_ITEMS = 128;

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
  /** The documents that have been written since the view was made, or have expired fields. */
  readonly changed: DocumentSet;
  readonly #parts: ViewParts;
  readonly #limit: number;
  readonly #spareSets: DocumentSet[] = [];

  /** REQUIRES: a unit is open. The caller closes the view. */
  constructor(parts: ViewParts) {
    this.#parts = parts;
    this.index = parts.index;
    this.memory = parts.memory;
    this.#limit = this.index.open().root.numbersGiven;
    this.changed = this.takeSet();
    this.index.followers.add(this.changed);
  }

  close(): void {
    this.index.followers.delete(this.changed);
  }

  /** Returns an empty set. */
  takeSet(): DocumentSet {
    if (this.#spareSets.length > 0) return this.#spareSets.pop()!;
    this.memory.use(Math.ceil(this.#limit / 8));
    return new DocumentSet(this.#limit);
  }

  giveSet(set: DocumentSet): void {
    set.clear();
    this.#spareSets.push(set);
  }

  /** Runs `read` in a step in which the index is open. */
  *access<T>(read: (index: SearchIndex) => T): Steps<T> {
    let result: T;
    yield () => {
      result = read(this.index.open());
    };
    return result!;
  }

  /** Visits the postings of a range, or adds their documents to a set. Returns false if it has given up after `stepsMax`. */
  *scan(
    range: TermRange,
    visit: DocumentSet | ((batch: PostingBatch) => void),
    stepsMax = () => Infinity,
  ): Steps<boolean> {
    let batch: PostingBatch | undefined;
    const into = typeof visit === "function" ? undefined : visit;
    const read = (): void => {
      batch = this.index.open().postings.scan(range, batch?.next, STEP_ITEMS, into);
    };
    for (let step = 0; step === 0 || step < stepsMax(); step++) {
      yield read;
      if (typeof visit === "function") visit(batch!);
      if (batch!.next === undefined) return true;
    }
    return false;
  }

  /** Returns the documents that are not hidden. With `mayHaveFree` it saves the work of leaving out numbers without a document. */
  *visible(mayHaveFree: boolean): Steps<DocumentSet> {
    const { store, hiddenSlots } = this.#parts;
    const { nowMs } = store;
    const set = this.takeSet();
    let hiddenCount = 0;
    const hide = ({ documents }: { documents: readonly number[] }): void => {
      for (const document of documents) set.delete(document);
      hiddenCount += documents.length;
    };
    set.fill();
    yield* this.scan(numberRange(TermKind.EXPIRY, 0, 0, nowMs), hide);
    if (hiddenCount > 0) yield () => store.keyspace.noteExpired(nowMs);
    yield* this.scan(numberRange(TermKind.FIELD_EXPIRY, 0, 0, nowMs), this.changed);
    // Documents only move on in this order, so the scans miss none.
    const emptied: number[] = [];
    yield* this.scan(exactRange(EMPTIED), ({ documents }) => emptied.push(...documents));
    for (const slot of emptied)
      if (!hasSlot(hiddenSlots, slot))
        yield* this.#hideIn({ start: slot, end: slot }, set, (document) => this.#isGone(document));
    for (const slots of hiddenSlots) yield* this.#hideIn(slots, set, () => true);
    yield* this.scan(exactRange(DEAD), hide);
    if (!mayHaveFree) yield* this.scan(exactRange(FREE), hide);
    return set;
  }

  *#hideIn(
    { start, end }: SlotRange,
    set: DocumentSet,
    isHidden: (document: number) => boolean,
  ): Steps {
    let from: string | undefined = nameInSlot(start);
    while (from !== undefined)
      yield () => {
        const { documents, next } = this.index
          .open()
          .names.scan(from!, nameInSlot(end + 1), STEP_ITEMS);
        for (const document of documents) if (isHidden(document)) set.delete(document);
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
    const head = this.index.open().headOf(document);
    if (head === undefined || head.digest === "" || this.index.isDead(document)) return undefined;
    if (hasSlot(hiddenSlots, head.slot)) return undefined;
    if (head.expiry !== 0 && head.expiry <= store.nowMs) {
      store.keyspace.noteExpired(head.expiry);
      return undefined;
    }
    if (!this.hasExpiredFields(head)) return head;
    this.changed.add(document);
    return this.openDocument(head.key) ? head : undefined;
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
    return this.valuesAt(head.key, this.index.definition.fields[field]!).length === 0;
  }

  /** Returns true if the key has a document. The index's reader then shows it. */
  openDocument(key: string): boolean {
    const { reader, definition } = this.index;
    return reader.find(key, definition.isJson) && reader.open(definition.isJson);
  }

  valuesAt(key: string, field: IndexField): readonly unknown[] {
    const { reader, definition } = this.index;
    const texts = this.openDocument(key)
      ? ifFitting(() => readIndexed(reader, [field])[0])
      : undefined;
    return valuesOf(texts ?? [], field, definition.isJson);
  }
}
