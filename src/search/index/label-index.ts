/**
 * Finds time series by their labels: one hidden search index for all databases, in which each label is a tag.
 *
 *     a root with labels is appended ─► note() ─► settle(), in the same unit
 *
 * The index has each series with labels, and may also have keys that are gone. So no other write pays for it, and a query tests each
 * candidate. A sweep removes stale entries: those that queries have met, and those that a walk round the index finds. The walk
 * takes two steps for each new entry, so the index stays within about twice the series that exist. It takes more for each stale one.
 * Each sweep also probes one entry, far from the last, so the walk soon reaches series that have gone together.
 *
 * A unit with many series only lists them as unread. They are candidates of every query until the sweep has read them.
 */

import type { DerivedCache } from "../../base/memory/derived-memory.ts";
import { SERIES_FORMAT } from "../../base/record/formats.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import {
  databaseOfQualified,
  keyOfQualified,
  qualifiedKey,
  spaceOfSlot,
} from "../../base/slots/database.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import { FindStatus } from "../../lsm/table/table-reader.ts";
import type { Records } from "../../store/records/records.ts";
import type { Store } from "../../store/store.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { contentOf } from "../../store/types/collections/root.ts";
import { hasLabels, SeriesRoot } from "../../store/types/series/series-root.ts";
import { COLD_READ } from "../../store/units/interrupt.ts";
import type { IndexDefinition } from "./catalog.ts";
import { digestOf } from "./document-entry.ts";
import { bytesOf, DocumentReader, SHORT_BYTES_MAX } from "./document-reader.ts";
import { mayWriteIndexes } from "./index-sweeps.ts";
import { nameInSlot } from "./index-trees.ts";
import { selectSystemKey } from "./part-file.ts";
import { type IndexParts, SearchIndex, SWEEP_SHARE, termsOfHead } from "./search-index.ts";
import { TermKind, termOf, UNREAD } from "./terms.ts";

export const LABELS_KEY = Buffer.from("labels");
const DEFINITION: IndexDefinition = {
  name: "labels",
  created: 0,
  isJson: false,
  prefixes: [""],
  score: 1,
  skipsScan: true,
  source: [],
  fields: [
    { type: "TAG", separator: "", number: 0, identifier: "", name: "", flags: ["CASESENSITIVE"] },
  ],
};
const SETTLED_MAX = 4;
const STALE_MAX = 4096;
const UNIT_STEPS = 256;
/** So the walk continues while more than an eighth of the entries are stale. */
const STEPS_PER_STALE = 8;
/** The golden ratio spreads any number of probes evenly. */
const PROBE_STRIDE = (Math.sqrt(5) - 1) / 2;
/** A probe passes over so many free numbers. */
const PROBE_TRIES_MAX = 32;

export function tagOfLabel(space: number, name: string, value: string): string {
  return `${String.fromCharCode(space)}${name}=${value}`;
}

export function isLabelledSeries(record: RecordView): boolean {
  return contentOf(record) === PageContent.SERIES && hasLabels(record.bytes, record.valueStart);
}

/** A cache of the series that are alive (labels/known-series.ts). Its discard() unsets LabelIndex.cache. */
export interface SeriesCache extends DerivedCache {
  /** Called after a write of the selected key, with its order hash. */
  noteWrite(hash: number): void;
}

/** Shows a stored series with labels as a document with one field. */
class LabelReader extends DocumentReader {
  readonly #records: Records;
  readonly #found = new RecordView();
  readonly #root = new SeriesRoot();
  space = 0;

  constructor(records: Records, store: Store) {
    super(records, store);
    this.#records = records;
  }

  override find(key: string): boolean {
    const records = this.#records;
    const found = this.#found;
    records.space = this.space;
    records.select(Buffer.from(key, "latin1"), 0, key.length);
    this.slot = records.slot;
    return records.find(found) && isLabelledSeries(found);
  }

  override open(): boolean {
    this.#root.load(this.#found.bytes, this.#found.valueStart, this.#found.valueEnd);
    return true;
  }

  override read(): string[] {
    return this.#root.labels.map(([name, value]) => tagOfLabel(this.space, name, value));
  }
}

/** Unless it says otherwise, a method works within the open unit, and selects another key space. */
export class LabelIndex {
  cache: SeriesCache | undefined = undefined;
  readonly #onWatching: () => void;
  readonly #store: Store;
  readonly #parts: IndexParts & { readonly reader: LabelReader };
  /** Null until the store has been asked. */
  #cached: SearchIndex | undefined | null = null;
  /** Qualified by the space. */
  readonly notedKeys = new Set<string>();
  readonly #stale = new Set<number>();
  /** The next document of the walk, and the steps that are due. */
  #walked = 0;
  #dueSteps = 0;
  /** Covers the slots that were deleted since the last sweep. */
  #deleted: { start: number; end: number } | undefined = undefined;
  #isSweeping = false;
  /** The place of the last probe, as a share of all numbers. */
  #probed = 0;
  #isProbeDue = false;
  readonly #peeked = new RecordView();
  readonly #keyBytes = Buffer.alloc(SHORT_BYTES_MAX);

  constructor(store: Store, parts: IndexParts, onWatching: () => void) {
    this.#onWatching = onWatching;
    this.#store = store;
    this.#parts = { ...parts, reader: new LabelReader(parts.records, store), opened: new Set() };
  }

  /** Discards all that is cached. Needs no unit. */
  readonly reset = (): void => {
    this.#cached = null;
    this.dropCache();
  };

  useCache(cache: SeriesCache): void {
    this.cache = cache;
    this.#onWatching();
  }

  dropCache(): void {
    if (this.cache !== undefined) this.#parts.cacheHost.memory.discard(this.cache);
  }

  /** Returns the expiry of the key that has just been written; −1 unless it is seen to be a series with labels. It keeps the selection. */
  writtenExpiry(): number {
    const { records } = this.#parts;
    const root = this.#peeked;
    if (records.query.subKeyEnd !== 0 || records.peek(root) !== FindStatus.FOUND) return -1;
    return isLabelledSeries(root) ? root.expiry : -1;
  }

  /** Returns undefined while no series has labels. */
  open(): SearchIndex | undefined {
    if (this.#cached === null) {
      const { records } = this.#parts;
      const found = new RecordView();
      selectSystemKey(records, LABELS_KEY);
      const exists = records.find(found) && contentOf(found) !== 0;
      this.#cached = exists ? new SearchIndex(DEFINITION, this.#parts, LABELS_KEY) : undefined;
    }
    return this.#cached?.open();
  }

  /** Tells whether queries find the series at the key. An `outdated` entry is right after the next note(), and a `damaged` one is not. */
  entryOf(space: number, key: string): "right" | "outdated" | "damaged" {
    const { reader } = this.#parts;
    reader.space = space;
    if (!(reader.find(key) && reader.open())) return "right";
    const index = this.open();
    const document = index?.names.get(nameInSlot(reader.slot, key));
    if (index === undefined || document === undefined || index.isDead(document)) return "outdated";
    const head = index.headOf(document);
    if (head?.key !== key) return "damaged";
    const terms =
      head.digest === ""
        ? termsOfHead(head)
        : reader.read().map((tag) => termOf(TermKind.TAG, 0, tag));
    const lacked = terms.filter((term) => index.postings.get(term, document) === 0);
    if (lacked.length === 0) return "right";
    const listed = index.termsOf(document);
    const isSettled = head.digest === digestOf([reader.read()], DEFINITION.fields);
    return head.digest === "" || isSettled || lacked.some((term) => listed.has(term))
      ? "damaged"
      : "outdated";
  }

  /**
   * Returns the root of a series with labels, until the next lookup; undefined if the key has none. It caches no record, and
   * counts as no use of the key. REQUIRES: the reply waits for all writes so far.
   */
  peekRoot(key: string, slot: number): RecordView | undefined {
    const { records } = this.#parts;
    const root = this.#peeked;
    records.space = spaceOfSlot(slot);
    records.select(bytesOf(key, this.#keyBytes), 0, key.length);
    records.slot = slot;
    const status = records.peek(root);
    if (status === FindStatus.COLD) throw COLD_READ;
    if (status !== FindStatus.FOUND || !isLabelledSeries(root)) return undefined;
    return root.expiry === 0 || root.expiry > this.#store.expiryMs ? root : undefined;
  }

  /** Called after the selected key has got a root with labels. It keeps the selection. */
  note(): void {
    this.notedKeys.add(qualifiedKey(this.#store.space, this.#store.selectedKey));
  }

  /** Called with a document whose series is gone. */
  noteStale(document: number): void {
    if (this.#stale.size < STALE_MAX) this.#stale.add(document);
    else this.#dueSteps++;
  }

  /** Called after the deletion of the slots [start, end). */
  noteDeletion(start: number, end: number): void {
    this.dropCache();
    const before = this.#deleted ?? { start, end };
    this.#deleted = { start: Math.min(start, before.start), end: Math.max(end, before.end) };
  }

  settle(): void {
    if (this.notedKeys.size === 0) return;
    const index = this.open() ?? this.#create();
    const { reader } = this.#parts;
    for (const name of this.notedKeys) {
      const key = keyOfQualified(name);
      const { count } = index.root;
      reader.space = databaseOfQualified(name);
      if (this.notedKeys.size <= SETTLED_MAX && !this.#isUnitFull) index.settle(key);
      else if (reader.find(key)) index.putUnread(key);
      if (index.root.count > count) this.#dueSteps += 2;
    }
  }

  #create(): SearchIndex {
    const index = new SearchIndex(DEFINITION, this.#parts, LABELS_KEY);
    index.create();
    this.#replaceBy(index);
    return index;
  }

  #replaceBy(index: SearchIndex | undefined): void {
    this.dropCache();
    this.#parts.opened.clear();
    this.#parts.records.addUndo(this.reset);
    this.#cached = index;
  }

  get #isUnitFull(): boolean {
    const { unitBytes, unitBytesMax } = this.#parts.records;
    return unitBytes > unitBytesMax * SWEEP_SHARE;
  }

  /** Does the work that is due, and one probe. Needs no unit. Rejects only with an error that ends the process. */
  async sweep(): Promise<void> {
    const store = this.#store;
    if (this.#isSweeping || this.#cached === undefined || store.log.format < SERIES_FORMAT) return;
    this.#isSweeping = true;
    this.#isProbeDue = true;
    this.#probed = (this.#probed + PROBE_STRIDE) % 1;
    try {
      for (let hasMore = true; hasMore;) {
        await store.housekeeping.throttled;
        await store.nextTurn(WorkGroup.UPKEEP);
        await store.runUnit(() => {
          hasMore = mayWriteIndexes(store) && this.#sweepSome();
        });
      }
    } catch (error) {
      // A damaged series must not stop the sweep for good.
      this.#stale.clear();
      this.#walked++;
      store.boundary.refusalOf(error, { work: "labels" });
    } finally {
      this.#isSweeping = false;
    }
  }

  /** Returns true if there is more to do. */
  #sweepSome(): boolean {
    const index = this.open();
    if (index === undefined) return false;
    this.#lookAtDeleted(index);
    for (let steps = 0; index.root.count > 0; steps++) {
      if (!this.#step(index) && !this.#probe(index)) return false;
      if (steps === UNIT_STEPS || this.#isUnitFull || this.#store.shouldYield()) return true;
    }
    index.drop();
    this.#replaceBy(undefined);
    return false;
  }

  /** A whole round is due if the deleted slots had series. */
  #lookAtDeleted({ names }: SearchIndex): void {
    if (this.#deleted === undefined) return;
    const { start, end } = this.#deleted;
    if (names.scan(nameInSlot(start), nameInSlot(end), 1).documents.length > 0)
      this.#dueSteps = Infinity;
    this.#deleted = undefined;
  }

  /** Tests one entry. If that is stale, the walk continues there, and the result is true. */
  #probe(index: SearchIndex): boolean {
    if (!this.#isProbeDue) return false;
    const { numbersGiven } = index.open().root;
    let document = Math.floor(this.#probed * numbersGiven);
    for (let tries = 0; tries < PROBE_TRIES_MAX && index.headOf(document) === undefined; tries++) {
      this.#probed = (this.#probed + PROBE_STRIDE) % 1;
      document = Math.floor(this.#probed * numbersGiven);
    }
    const isStale = this.#settleDocument(index, document);
    this.#isProbeDue = false;
    if (!isStale) return false;
    this.#walked = document;
    this.#dueSteps = STEPS_PER_STALE;
    return true;
  }

  /** Does one piece of each kind of work. Returns false if there was none. */
  #step(index: SearchIndex): boolean {
    const { root, postings } = index.open();
    const unread = postings.first(UNREAD);
    const [stale] = this.#stale;
    const walked = this.#dueSteps > 0 ? this.#walked % root.numbersGiven : undefined;
    const documents = [unread, stale, walked].filter((each) => each !== undefined);
    const gone = documents.filter((document) => this.#settleDocument(index, document));
    if (root.deadCount > 0) index.release();
    this.#advance(root.numbersGiven, stale, walked);
    if (gone.includes(walked!)) this.#dueSteps += STEPS_PER_STALE;
    return documents.length + root.deadCount > 0;
  }

  #advance(numberCount: number, stale: number | undefined, walked: number | undefined): void {
    const dueSteps = Math.min(this.#dueSteps, numberCount);
    // A wait for the disk takes the removals of the earlier steps back.
    if (this.#parts.records.hasWrites)
      this.#parts.records.addUndo(() => {
        if (stale !== undefined) this.#stale.add(stale);
        this.#walked = walked ?? this.#walked;
        this.#dueSteps = dueSteps;
      });
    this.#stale.delete(stale!);
    if (walked === undefined) return;
    this.#walked = walked + 1;
    this.#dueSteps = dueSteps - 1;
  }

  /** Returns true if the entry was stale. */
  #settleDocument(index: SearchIndex, document: number): boolean {
    const head = index.open().headOf(document);
    if (head === undefined) return false;
    const { count } = index.root;
    this.#parts.reader.space = spaceOfSlot(head.slot);
    index.settle(head.key);
    return index.root.count < count;
  }
}
