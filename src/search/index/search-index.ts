/**
 * One index, and the changes of its documents. Each document has a number, which is used again later:
 *
 *     free ── settle() ──► live ── its key is gone ──► dead ── release() ──► free
 *                           ▲                           │
 *                           └──── its key is back ──────┘
 *
 * A deletion writes one posting, so a full disk can still delete. index-sweeps.ts releases dead documents.
 *
 * All methods work within the open unit. The trees may be read after open(), until another key is selected.
 */

import { counted } from "../../base/progress.ts";
import { RecordType } from "../../base/record/record.ts";
import { CommandError, Refusal } from "../../base/reply-errors.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import type { SlotMoves } from "../../store/log/slot-moves.ts";
import type { Records } from "../../store/records/records.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { contentOf } from "../../store/types/collections/root.ts";
import { IndexRoot } from "../../store/types/trees/index-root.ts";
import { TreePages } from "../../store/types/trees/tree-pages.ts";
import type { CacheHost } from "../shared/cache-host.ts";
import { VectorField } from "../vectors/vector-field.ts";
import type { IndexDefinition, IndexField } from "./catalog.ts";
import {
  DocumentEntry,
  type DocumentHead,
  decodeHead,
  decodeTerms,
  digestOf,
  encodeHead,
  encodeTerms,
  haveSameHeavyValues,
  ifFitting,
  isHeavy,
  orMisfit,
  readIndexed,
  SURE_TERMS_MAX,
  splitTerms,
  startOfLastTerms,
  TERMS_MAX,
  type TermList,
  valuesOf,
} from "./document-entry.ts";
import { passesFilter } from "./document-filter.ts";
import type { DocumentReader } from "./document-reader.ts";
import {
  DOCUMENTS_MAX,
  FAILURE_PIECE,
  IndexTrees,
  type LengthTree,
  type NameTree,
  nameInSlot,
  type PostingTree,
} from "./index-trees.ts";
import { PartFile, removeSystemKey, selectSystemKey } from "./part-file.ts";
import {
  DEAD,
  EMPTIED,
  encodeNumber,
  exactRange,
  FREE,
  numberRange,
  TermKind,
  termOf,
  UNREAD,
} from "./terms.ts";

/** With more dead documents, each new one releases one. So writers cannot outrun the sweep. */
const DEAD_MAX = 1024;
/** A step of the sweep removes so many terms. More than these are written in order, so that no page is written twice. */
const FEW_TERMS_MAX = 1024;
/** A unit does no more work of a sweep once it has written this share of a segment. */
export const SWEEP_SHARE = 1 / 16;
/** Each term may change a page of its own. A document whose pages might not fit a unit is left out, so that its write succeeds. */
const UNIT_BYTES_PER_TERM = 1024;
/** A unit that has written this share of its limit leaves documents beyond SURE_TERMS_MAX to the sweep: its other writes need the room. */
const LONG_DOCUMENTS_SHARE = 1 / 8;
/** The copies of one index take up to 700 KiB. */
const OPENED_MAX = 64;
const FAILURE_TEXT_BYTES_MAX = 1024;
const BEYOND_UNIT = new CommandError(
  "The document has too many different terms for one write: split it, or raise maxmemory",
);
const FULL = new Refusal(
  `ERR an index has at most ${DOCUMENTS_MAX} documents in one replica set: delete some`,
);
const DAMAGED = new Refusal("ERR a search index is damaged: drop it, and create it again");

/** The keys of an importing slot that may be read. The pages of such a key need not agree with each other. */
export type ReadArrivals = "none" | "packed" | "all";

export interface IndexParts {
  readonly cacheHost: CacheHost;
  readonly records: Records;
  /** The indexes that have copies of pages, the oldest first. */
  readonly opened: Set<SearchIndex>;
  readonly reader: DocumentReader;
  readonly moves: SlotMoves;
  readonly limits: { readonly unitBytesMax: number };
}

/** The caches of an index. They are told of each write, also of one that is taken back later. */
export interface IndexWatcher {
  noteDocument(document: number): void;
  notePosting(term: string, document: number): void;
}

/** A document that was left out. */
export interface IndexFailure {
  readonly key: string;
  readonly reason: string;
}

/** Returns the terms that a live document has beside those of its list. */
export function termsOfHead({ slot, expiry, fieldExpiry, digest }: DocumentHead): string[] {
  const terms = [];
  if (expiry !== 0) terms.push(termOf(TermKind.EXPIRY, 0, encodeNumber(expiry)));
  if (fieldExpiry !== 0) terms.push(termOf(TermKind.FIELD_EXPIRY, 0, encodeNumber(fieldExpiry)));
  if (digest === "") terms.push(termOf(TermKind.UNREAD, 0, encodeNumber(slot)));
  return terms;
}

function inOrder(terms: TermList): TermList {
  return new Map(counted([...terms.keys()].sort()).map((term) => [term, terms.get(term)!]));
}

export class SearchIndex {
  readonly definition: IndexDefinition;
  readonly reader: DocumentReader;
  readonly cacheHost: CacheHost;
  readonly root = new IndexRoot();
  /** By field. */
  readonly vectors = new Map<number, VectorField>();
  /** Each query that is under way collects the documents that change. */
  readonly followers = new Set<{ add(document: number): void }>();
  /** The sweeps have no work here before this time. */
  sweepDueMs = 0;
  watcher: IndexWatcher | undefined = undefined;
  readonly #records: Records;
  readonly #moves: SlotMoves;
  readonly #limits: IndexParts["limits"];
  readonly #key: Buffer;
  readonly #opened: Set<SearchIndex>;
  #openTrees: IndexTrees | undefined = undefined;
  #isLoaded = false;

  constructor(
    definition: IndexDefinition,
    { records, reader, moves, limits, cacheHost, opened }: IndexParts,
    key = Buffer.from(`index:${definition.name}`, "latin1"),
  ) {
    this.definition = definition;
    this.reader = reader;
    this.cacheHost = cacheHost;
    this.#records = records;
    this.#moves = moves;
    this.#limits = limits;
    this.#key = key;
    this.#opened = opened;
    for (const field of definition.fields)
      if (field.type === "VECTOR")
        this.vectors.set(
          field.number,
          new VectorField(field.vector, this.#fileOf(field.number), cacheHost),
        );
  }

  get #trees(): IndexTrees {
    return this.#openTrees ?? this.#makeTrees();
  }

  #makeTrees(): IndexTrees {
    const [oldest] = this.#opened;
    if (this.#opened.add(this).size > OPENED_MAX) oldest!.close();
    this.#openTrees = new IndexTrees(new TreePages(this.#records, this.root), (term, document) =>
      this.watcher?.notePosting(term, document),
    );
    return this.#openTrees;
  }

  get names(): NameTree {
    return this.#trees.names;
  }

  get postings(): PostingTree {
    return this.#trees.postings;
  }

  get lengths(): LengthTree {
    return this.#trees.lengths;
  }

  #fileOf(field: number): PartFile {
    return new PartFile(this.#records, `vectors:${field}:${this.definition.name}`);
  }

  /** Writes the records of a new index. */
  create(): void {
    const { root } = this;
    root.version = this.#records.nextSequence;
    selectSystemKey(this.#records, this.#key);
    this.#records.append(RecordType.PAGED, 0, root.bytes, 0, root.encode(), 0);
    this.addFields(0);
  }

  /** Writes the records of the fields from `first` on, and begins the backfill. */
  addFields(first: number): void {
    for (const field of this.vectors.keys()) if (field >= first) this.#fileOf(field).create();
    if (this.definition.skipsScan) return;
    this.change(() => {
      this.root.fillCursor = 0;
    });
  }

  drop(): void {
    removeSystemKey(this.#records, this.#key);
    for (const field of this.vectors.keys()) this.#fileOf(field).drop();
  }

  /** Discards the copies of root and pages. */
  readonly forget = (): void => {
    this.#isLoaded = false;
    this.#openTrees?.pages.forget();
  };

  /** As forget(), and frees their memory. */
  close(): void {
    this.forget();
    this.#openTrees = undefined;
    this.#opened.delete(this);
  }

  open(): this {
    selectSystemKey(this.#records, this.#key);
    if (this.#isLoaded) return this;
    const found = new RecordView();
    if (!this.#records.find(found) || contentOf(found) !== PageContent.INDEX) throw DAMAGED;
    this.root.load(found.bytes, found.valueStart, found.valueEnd);
    for (const [at, tree] of this.#trees.all.entries()) tree.top = this.root.tops[at]!;
    this.#isLoaded = true;
    return this;
  }

  /** Opens the index for `action`, and writes what that has changed in root and trees. */
  change(action: () => void): void {
    this.#records.beginWrites();
    this.#records.addUndo(this.forget);
    this.sweepDueMs = 0;
    this.open();
    action();
    this.open().#save();
  }

  #save(): void {
    const { root } = this;
    const records = this.#records;
    if (this.#trees.pages.hasDropped) this.#trees.pages.collect(Number.POSITIVE_INFINITY);
    this.#trees.pages.flush();
    for (let at = 0; at < root.tops.length; at++) root.tops[at] = this.#trees.all[at]!.top;
    records.changeRoot(records.findPosition(), root, root.encode(), 0, false);
  }

  /** Returns undefined if the number is free. */
  headOf(document: number): DocumentHead | undefined {
    const encoded = this.#trees.heads.get(document);
    return encoded === "" ? undefined : decodeHead(encoded);
  }

  /** Returns the terms of one field, or of all. */
  termsOf(document: number, field?: number): TermList {
    const encoded = this.#trees.termLists.get(document);
    return decodeTerms(
      field === undefined ? encoded : splitTerms(encoded, (each) => each === field).chosen,
    );
  }

  /** Returns true if the key has a document. The reader then shows it. */
  openDocument(key: string): boolean {
    const { reader, definition } = this;
    return reader.find(key, definition.isJson) && reader.open(definition.isJson);
  }

  /** As openDocument(), but also returns false if the document does not pass the index's FILTER. */
  openFiltered(key: string): boolean {
    return (
      this.openDocument(key) &&
      ifFitting(() => passesFilter(this.definition, this.reader, key)) === true
    );
  }

  /** Reads a field of the document at a key. */
  valuesAt(key: string, field: IndexField): readonly unknown[] {
    const texts = this.openDocument(key)
      ? ifFitting(() => readIndexed(this.reader, [field])[0])
      : undefined;
    return valuesOf(texts ?? [], field, this.definition.isJson);
  }

  /** Returns the earliest such time of all live documents, or Infinity. */
  firstExpiry(time: "expiry" | "fieldExpiry"): number {
    const kind = time === "expiry" ? TermKind.EXPIRY : TermKind.FIELD_EXPIRY;
    const document = this.postings.first(numberRange(kind, 0, 0, Infinity));
    return document === undefined ? Infinity : this.headOf(document)![time];
  }

  isDead(document: number): boolean {
    return this.root.deadCount > 0 && this.postings.get(DEAD, document) > 0;
  }

  /** Also counts those of slots that are on their way here. */
  get hasUnread(): boolean {
    return this.postings.first(UNREAD) !== undefined;
  }

  /** Returns a document that has not been read, and whose slot is open. */
  firstUnread(): number | undefined {
    for (let slot = 0; ; slot++) {
      const document = this.postings.first(numberRange(TermKind.UNREAD, 0, slot, Infinity));
      if (document === undefined) return undefined;
      slot = this.headOf(document)!.slot;
      if (!this.#moves.isImporting(slot)) return document;
    }
  }

  /**
   * Makes the index agree with what is stored at the key. If its slot is on its way here, the document is only listed as unread,
   * unless `arrivals` includes it. REQUIRES: lookups find expired keys and fields.
   */
  settle(key: string, arrivals: ReadArrivals = "packed"): void {
    const { reader, definition } = this;
    const exists = reader.find(key, definition.isJson);
    const mayRead = arrivals === "all" || (arrivals === "packed" && !reader.hasParts);
    if (!exists) this.#leaveOut(key);
    else if (!mayRead && this.#moves.isImporting(reader.slot)) this.putUnread(key);
    else {
      const misfit = this.#putFound(key);
      if (misfit !== undefined) this.#fail(key, misfit);
    }
  }

  #fail(key: string, { reply }: CommandError): void {
    const failure: IndexFailure = {
      key: key.slice(0, FAILURE_TEXT_BYTES_MAX),
      reason: reply.slice(0, FAILURE_TEXT_BYTES_MAX),
    };
    this.#leaveOut(key);
    this.change(() => {
      this.root.failures++;
      this.#trees.heads.put(
        0,
        JSON.stringify(failure),
        this.#trees.heads.get(0, FAILURE_PIECE),
        FAILURE_PIECE,
      );
    });
  }

  lastFailure(): IndexFailure | undefined {
    const text = this.#trees.heads.get(0, FAILURE_PIECE);
    return text === "" ? undefined : JSON.parse(text);
  }

  #documentAt(key: string): number | undefined {
    return this.open().names.get(nameInSlot(this.reader.slot, key));
  }

  #leaveOut(key: string): void {
    const document = this.#documentAt(key);
    if (document !== undefined) this.markDead(document);
  }

  /** Lists the key that the reader has found. It keeps any terms that it has. */
  putUnread(key: string): void {
    const { slot } = this.reader;
    const head = { key, slot, expiry: 0, fieldExpiry: 0, length: 0, digest: "", sortValues: [] };
    this.#put(this.#documentAt(key), head, undefined);
  }

  /** Returns the reason if the document does not fit. */
  #putFound(key: string): CommandError | undefined {
    const { reader, definition } = this;
    const { slot, expiry, fieldExpiry } = reader;
    reader.open(definition.isJson);
    const texts = orMisfit(
      () => passesFilter(definition, reader, key) && readIndexed(reader, definition.fields),
    );
    if (texts === false) return void this.#leaveOut(key);
    if (texts instanceof CommandError) return texts;
    const digest = digestOf(texts, definition.fields);
    const known = this.#documentAt(key);
    const before = known === undefined || this.isDead(known) ? undefined : this.headOf(known);
    if (before?.digest === digest) {
      // The caches may have read the key while its slot was emptied.
      this.watcher?.noteDocument(known!);
      if (before.expiry !== expiry || before.fieldExpiry !== fieldExpiry)
        this.#put(known, { ...before, expiry, fieldExpiry }, undefined);
      return undefined;
    }
    const isLight = before !== undefined && haveSameHeavyValues(digest, before.digest);
    if (isLight && this.#putLight(known!, { ...before, expiry, fieldExpiry, digest }, texts))
      return undefined;
    const entry = orMisfit(() => new DocumentEntry(definition, texts));
    if (entry instanceof CommandError) return entry;
    const { length, sortValues, terms } = entry;
    const { unitBytesMax } = this.#limits;
    const isLong = terms.size > SURE_TERMS_MAX;
    if (isLong && terms.size * UNIT_BYTES_PER_TERM > unitBytesMax) return BEYOND_UNIT;
    if (isLong && this.#records.unitBytes > unitBytesMax * LONG_DOCUMENTS_SHARE)
      this.putUnread(key);
    else this.#put(known, { key, slot, expiry, fieldExpiry, length, digest, sortValues }, entry);
    return undefined;
  }

  /** Changes only the terms of light fields. Returns false, and changes nothing, if they are many or do not fit. */
  #putLight(document: number, head: DocumentHead, texts: readonly string[][]): boolean {
    const { definition } = this;
    const entry = ifFitting(() => new DocumentEntry(definition, texts, head));
    const encoded = this.#trees.termLists.get(document);
    const {
      chosen: heavy,
      others: light,
      count,
    } = splitTerms(encoded, (field) => isHeavy(definition.fields[field]!));
    if (entry === undefined || entry.terms.size > Math.min(FEW_TERMS_MAX, TERMS_MAX - count))
      return false;
    this.change(() => {
      this.#putHead(document, { ...head, sortValues: entry.sortValues });
      this.#putPostings(document, decodeTerms(light), entry.terms);
      this.#trees.termLists.put(document, heavy + encodeTerms(entry.terms), encoded);
    });
    return true;
  }

  /** Without an entry, the document keeps its terms and vectors. */
  #put(known: number | undefined, head: DocumentHead, entry: DocumentEntry | undefined): void {
    if (known === undefined && this.root.deadCount > DEAD_MAX)
      this.release(FEW_TERMS_MAX + 2 * (entry?.terms.size ?? 0));
    this.change(() => {
      const document = this.#putHead(known, head);
      if (entry !== undefined) this.#putEntry(document, entry);
    });
  }

  /** Returns the number of the document. */
  #putHead(known: number | undefined, head: DocumentHead): number {
    const { root, postings } = this;
    const document = known ?? this.#takeNumber();
    const before = known === undefined ? "" : this.#trees.heads.get(document);
    if (known === undefined) this.names.add(nameInSlot(head.slot, head.key), document);
    else if (this.isDead(document)) {
      postings.remove(DEAD, document);
      root.deadCount--;
    } else this.#count(document, decodeHead(before), -1);
    this.#count(document, head, 1);
    this.#trees.heads.put(document, encodeHead(head), before);
    return document;
  }

  #takeNumber(): number {
    const { root, postings } = this;
    if (root.count + root.deadCount === DOCUMENTS_MAX) throw FULL;
    if (root.count + root.deadCount === root.numbersGiven) return root.numbersGiven++;
    const document = postings.first(exactRange(FREE))!;
    postings.remove(FREE, document);
    return document;
  }

  /** Adds a document to the live ones, or takes it from them. */
  #count(document: number, head: DocumentHead, sign: 1 | -1): void {
    this.root.count += sign;
    this.root.lengthSum += sign * head.length;
    this.watcher?.noteDocument(document);
    for (const follower of this.followers) follower.add(document);
    for (const term of termsOfHead(head))
      if (sign === 1) this.postings.put(term, document);
      else this.postings.remove(term, document);
  }

  #putPostings(document: number, before: TermList, terms: TermList): void {
    for (const term of before.keys()) if (!terms.has(term)) this.postings.remove(term, document);
    for (const [term, frequency] of terms)
      if (before.get(term) !== frequency) this.postings.put(term, document, frequency);
  }

  #putTerms(document: number, terms: TermList): void {
    const encoded = this.#trees.termLists.get(document);
    this.#putPostings(document, decodeTerms(encoded), terms);
    this.#trees.termLists.put(document, encodeTerms(terms), encoded);
  }

  /** Selects other keys. */
  #putEntry(document: number, { terms, vectors, length }: DocumentEntry): void {
    this.#putTerms(document, terms.size > FEW_TERMS_MAX ? inOrder(terms) : terms);
    this.lengths.put(document, length);
    for (const [number, field] of this.vectors) {
      const old = field.get(document);
      const vector = vectors[number];
      if (old !== undefined && vector !== undefined && Buffer.compare(old, vector) === 0) continue;
      if (old !== undefined) field.remove(document);
      const isSweepBehind = vector !== undefined && field.add(document, vector);
      if (isSweepBehind && this.#records.unitBytes < this.#records.unitBytesMax * SWEEP_SHARE)
        field.sweep();
    }
  }

  markDead(document: number): void {
    if (this.isDead(document)) return;
    this.#records.isFreeing = true;
    this.change(() => {
      this.#count(document, this.headOf(document)!, -1);
      this.postings.put(DEAD, document);
      this.root.deadCount++;
    });
    this.#records.isFreeing = false;
  }

  /** Removes all that the index has of one dead document, or `termsMax` of its terms. REQUIRES: there is one. */
  release(termsMax = FEW_TERMS_MAX): void {
    this.change(() => {
      const document = this.postings.first(exactRange(DEAD))!;
      // Columns are filled for dead documents, too, and a range does not hide free numbers.
      this.watcher?.noteDocument(document);
      const list = this.#trees.termLists.get(document);
      const keptBytes = startOfLastTerms(list, termsMax);
      if (keptBytes > 0) {
        for (const term of decodeTerms(list.slice(keptBytes)).keys())
          this.postings.remove(term, document);
        this.#trees.termLists.put(document, list.slice(0, keptBytes), list);
        return;
      }
      const encoded = this.#trees.heads.get(document);
      const { slot, key } = decodeHead(encoded);
      this.names.remove(nameInSlot(slot, key));
      this.#trees.heads.put(document, "", encoded);
      this.postings.remove(DEAD, document);
      this.postings.put(FREE, document);
      this.root.deadCount--;
      this.#putEntry(document, new DocumentEntry(this.definition, []));
    });
  }

  /** Called after all keys of the slots [start, end) have been deleted. */
  markEmptied(start: number, end: number): void {
    if (this.open().names.scan(nameInSlot(start), nameInSlot(end), 1).documents.length === 0)
      return;
    this.change(() => {
      for (let slot = start; slot < end; slot++) this.postings.put(EMPTIED, slot);
      this.root.sweptName = "";
    });
  }

  /** Does one step of the upkeep of vectors. Returns true if there is more to do. */
  sweepVectors(): boolean {
    return this.vectors.values().some((field) => field.sweep());
  }
}
