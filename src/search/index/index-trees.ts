/**
 * The trees of an index (trees/item-tree.ts). Numbers are big-endian.
 *
 *   tree               key of an item                              value
 *   names              slot (2), shortened key                     number of the document (4)
 *   heads, term lists  number of the document (4), piece (2)       a piece of its text; only the last one is not full
 *   postings           zone (2), term, bound (4)                   a run: for each document the low half of its number (2), frequency (1)
 *   lengths            number of the document / 64 (4), 0 (2)      the length of each of these documents, a float (4)
 *
 * The pieces of head 0 from FAILURE_PIECE on hold the last document that was left out, as JSON. No head is long enough to reach them.
 *
 * A bucket is 65,536 numbers in a row. A run has ascending documents of one bucket: those up to its bound that are above the bound of
 * the run before. A term begins with one run for the whole bucket, and a full run is split.
 *
 * A text has many words, and each would change a page anywhere in a large tree. So words are sorted
 * by zone first, which is 8,192 numbers in a row: new documents change only the pages of the last zone, and a query seeks once
 * in each zone. All other terms are in zone 0.
 *
 * No position outlives a call. A scan returns the key at which it continues, so the trees may change in between.
 */

import { copyBytes } from "../../base/bytes/bytes.ts";
import type { ItemPage } from "../../store/types/trees/item-page.ts";
import { ItemTree } from "../../store/types/trees/item-tree.ts";
import { TreeKey } from "../../store/types/trees/tree-key.ts";
import type { TreePages } from "../../store/types/trees/tree-pages.ts";
import { noteWork, Work } from "../shared/long-turns.ts";
import {
  isInRange,
  isOfText,
  NUMBER_BYTES,
  numberAt,
  numberRange,
  shortened,
  TermKind,
  type TermRange,
} from "./terms.ts";

const KEY_BYTES_MAX = 512;
const PIECE_BYTES = 500;
export const ZONE_SHIFT = 13;
const ZONE_BYTES = 2;
const BUCKET_MASK = 0xffff;
const BOUND_BYTES = 4;
const POSTING_BYTES = 3;
const FREQUENCY_OFFSET = 2;
/** These two are tuning, not format. A text changes a leaf for each word, and each change copies it (`bench search`). */
const RUN_BYTES_MAX = 64 * POSTING_BYTES;
const POSTING_LEAF_BYTES = 512;
const WALKED_ITEMS = 128;
const LENGTHS_OF_ITEM = 64;
const LENGTH_BYTES = 4;
export const FAILURE_PIECE = 0x8000;
export const FREQUENCY_MAX = 255;
export const DOCUMENTS_MAX = 2 ** (16 + ZONE_SHIFT);

class IndexKey extends TreeKey {
  constructor() {
    super(Buffer.alloc(KEY_BYTES_MAX));
  }

  ofText(text: string, at = 0): this {
    for (let i = 0; i < text.length; i++) this.bytes[at + i] = text.charCodeAt(i);
    this.length = at + text.length;
    return this;
  }

  ofPiece(document: number, piece: number): this {
    this.view.setUint32(0, document);
    this.view.setUint16(4, piece);
    this.length = 6;
    return this;
  }

  /** Below all runs of a kind of terms. */
  ofKind(zone: number, kind: TermKind): this {
    this.view.setUint16(0, zone);
    return this.ofText(kind, ZONE_BYTES);
  }

  ofRun(zone: number, term: string, bound: number): this {
    this.view.setUint16(0, zone);
    this.view.setUint32(this.ofText(term, ZONE_BYTES).length, bound);
    this.length += BOUND_BYTES;
    return this;
  }

  ofPosting(term: string, document: number): this {
    return this.ofRun(isOfText(term) ? document >>> ZONE_SHIFT : 0, term, document);
  }

  /** Replaces the low half of a run's bound. */
  withBound(low: number): void {
    this.view.setUint16(this.length - 2, low);
  }
}

const key = new IndexKey();
const lastKey = new IndexKey();
const movedRun = Buffer.alloc(RUN_BYTES_MAX);

function keyText(page: ItemPage, index: number): string {
  return page.bytes.toString("latin1", page.keyAt(index), page.valueAt(index));
}

function termAt(page: ItemPage, index: number): string {
  return page.bytes.toString(
    "latin1",
    page.keyAt(index) + ZONE_BYTES,
    page.valueAt(index) - BOUND_BYTES,
  );
}

/** Without a key, the result is below all names of the slot. */
export function nameInSlot(slot: number, documentKey = ""): string {
  return String.fromCharCode(slot >>> 8, slot & 0xff) + shortened(documentKey);
}

/** Some documents of a scan. */
export interface DocumentBatch {
  readonly documents: number[];
  /** Where the scan continues; undefined at its end. */
  next: string | undefined;
}

export interface PostingBatch extends DocumentBatch {
  readonly frequencies: number[];
}

export interface DocumentSink {
  add(document: number, frequency: number): void;
}

/** It is valid until the tree is used again. */
export interface PostingRun {
  readonly view: DataView;
  readonly start: number;
  readonly end: number;
  /** Whether no run of the term can follow in its bucket. */
  readonly isLast: boolean;
}

class IndexTree {
  readonly items: ItemTree;

  constructor(pages: TreePages, leafBytes?: number) {
    this.items = new ItemTree(pages, false, leafBytes);
  }
}

export class NameTree extends IndexTree {
  get(name: string): number | undefined {
    return this.items.find(key.ofText(name)) ? this.#document : undefined;
  }

  get #document(): number {
    const { page, index } = this.items;
    return page.view.getUint32(page.valueAt(index));
  }

  /** REQUIRES: the name is new. */
  add(name: string, document: number): void {
    const { items } = this;
    items.find(key.ofText(name));
    items.insert(key, 0, 4);
    const page = items.change();
    page.view.setUint32(page.valueAt(items.index), document);
  }

  remove(name: string): void {
    if (this.items.find(key.ofText(name))) this.items.remove();
  }

  /** Returns up to `count` documents with names in [from, end). */
  scan(from: string, end: string, count: number): DocumentBatch {
    const { items } = this;
    const documents: number[] = [];
    lastKey.ofText(end);
    for (let has = items.seek(key.ofText(from)); has; has = items.next()) {
      if (items.page.compare(lastKey, items.index) <= 0) break;
      if (documents.length === count) return { documents, next: keyText(items.page, items.index) };
      documents.push(this.#document);
    }
    return { documents, next: undefined };
  }
}

/** A text for each document. */
export class TextTree extends IndexTree {
  /** Returns "" if there is none. */
  get(document: number, firstPiece = 0): string {
    let text = "";
    for (let piece = 0; text.length === piece * PIECE_BYTES; piece++) {
      if (!this.items.find(key.ofPiece(document, firstPiece + piece))) break;
      const { page, index } = this.items;
      text += page.bytes.toString("latin1", page.valueAt(index), page.valueEnd(index));
    }
    return text;
  }

  /** Replaces the text `before`. */
  put(document: number, text: string, before: string, firstPiece = 0): void {
    for (let at = 0; at < Math.max(text.length, before.length); at += PIECE_BYTES) {
      const piece = text.slice(at, at + PIECE_BYTES);
      if (piece !== before.slice(at, at + PIECE_BYTES))
        this.#putPiece(key.ofPiece(document, firstPiece + at / PIECE_BYTES), piece);
    }
  }

  #putPiece(place: TreeKey, piece: string): void {
    const { items } = this;
    const exists = items.find(place);
    if (piece === "") {
      items.remove();
      return;
    }
    if (exists) items.change().resize(items.index, 0, piece.length);
    else items.insert(place, 0, piece.length);
    const page = items.change();
    page.bytes.write(piece, page.valueAt(items.index), "latin1");
    if (exists) items.settle();
  }
}

/** Repeats the lengths of the heads, densely: a score needs that of each match. */
export class LengthTree extends IndexTree {
  get(document: number): number {
    return this.#find(document) ? this.items.page.view.getFloat32(this.#offsetOf(document)) : 0;
  }

  put(document: number, length: number): void {
    const { items } = this;
    if (this.get(document) === Math.fround(length)) return;
    if (!this.#find(document)) {
      items.insert(key, 0, LENGTHS_OF_ITEM * LENGTH_BYTES);
      const page = items.change();
      page.bytes.fill(0, page.valueAt(items.index), page.valueEnd(items.index));
    }
    items.change().view.setFloat32(this.#offsetOf(document), length);
  }

  #find(document: number): boolean {
    return this.items.find(key.ofPiece(Math.floor(document / LENGTHS_OF_ITEM), 0));
  }

  #offsetOf(document: number): number {
    return this.items.page.valueAt(this.items.index) + (document % LENGTHS_OF_ITEM) * LENGTH_BYTES;
  }
}

export class PostingTree extends IndexTree {
  readonly #onChange: (term: string, document: number) => void;

  constructor(pages: TreePages, onChange: (term: string, document: number) => void) {
    super(pages, POSTING_LEAF_BYTES);
    this.#onChange = onChange;
  }

  /** Returns 0 if the document does not have the term. */
  get(term: string, document: number): number {
    const at = this.#find(term, document);
    return at < 0 ? 0 : this.items.page.bytes[at + FREQUENCY_OFFSET]!;
  }

  /** Goes to the run that a document belongs in. Returns false if there is none. `key` is then that of the bucket's last run. */
  #findRun(term: string, document: number): boolean {
    const { items } = this;
    noteWork(Work.POSTING);
    let has = items.seek(key.ofPosting(term, document));
    key.withBound(BUCKET_MASK);
    // The keys of a term that begins with this one may come in between.
    for (; has && items.page.compare(key, items.index) >= 0; has = items.next())
      if (items.page.keyBytes(items.index) === key.length) return true;
    return false;
  }

  /** Returns the offset in the current run at which a document is, or would be inserted. */
  #placeOf(document: number): number {
    const { page, index } = this.items;
    const start = page.valueAt(index);
    let at = page.valueEnd(index);
    while (at > start && page.view.getUint16(at - POSTING_BYTES) >= (document & BUCKET_MASK))
      at -= POSTING_BYTES;
    return at;
  }

  #isAt(at: number, document: number): boolean {
    const { page, index } = this.items;
    return at < page.valueEnd(index) && page.view.getUint16(at) === (document & BUCKET_MASK);
  }

  /** Goes to the run of a posting. Returns its offset in the page, or −1. */
  #find(term: string, document: number): number {
    if (!this.#findRun(term, document)) return -1;
    const at = this.#placeOf(document);
    return this.#isAt(at, document) ? at : -1;
  }

  put(term: string, document: number, frequency = 1): void {
    const { items } = this;
    this.#onChange(term, document);
    if (!this.#findRun(term, document)) {
      const page = this.#addRun(POSTING_BYTES);
      writePosting(page, page.valueAt(items.index), document, frequency);
      return;
    }
    const page = items.change();
    const start = page.valueAt(items.index);
    const end = page.valueEnd(items.index);
    const at = this.#placeOf(document);
    if (!this.#isAt(at, document)) {
      page.resize(items.index, 0, end + POSTING_BYTES - start);
      if (at < end) page.bytes.copyWithin(at + POSTING_BYTES, at, end);
    }
    writePosting(page, at, document, frequency);
    if (page.valueEnd(items.index) - start <= RUN_BYTES_MAX) items.settle();
    // Ascending numbers leave full runs behind.
    else this.#splitRun(at === end ? RUN_BYTES_MAX : RUN_BYTES_MAX / 2);
  }

  /** Inserts a run at `key`, and returns its page. */
  #addRun(bytes: number): ItemPage {
    this.items.find(key);
    this.items.insert(key, 0, bytes);
    return this.items.change();
  }

  /** Moves the first `bytes` of the current run into a new one. */
  #splitRun(bytes: number): void {
    const { items } = this;
    const start = items.page.valueAt(items.index);
    copyBytes(items.page.bytes, start, start + bytes, movedRun, 0);
    this.#cut(start, bytes);
    key.withBound(movedRun.readUInt16BE(bytes - POSTING_BYTES));
    const page = this.#addRun(bytes);
    copyBytes(movedRun, 0, bytes, page.bytes, page.valueAt(items.index));
  }

  remove(term: string, document: number): void {
    this.#onChange(term, document);
    const at = this.#find(term, document);
    if (at >= 0) this.#cut(at, POSTING_BYTES);
  }

  /** Removes bytes of the current run. */
  #cut(at: number, bytes: number): void {
    const { items } = this;
    const page = items.change();
    const end = page.valueEnd(items.index);
    const keptBytes = end - bytes - page.valueAt(items.index);
    page.bytes.copyWithin(at, at + bytes, end);
    if (keptBytes === 0) items.remove();
    else page.resize(items.index, 0, keptBytes);
  }

  /** Returns a document with the least term of a range that is not of words. */
  first(range: TermRange): number | undefined {
    return this.scan(range, undefined, 1).documents[0];
  }

  /**
   * Reads up to `itemCount` items of the range: from its start, or from the `next` of an earlier batch. With `into`, the documents go
   * there instead of into the batch.
   */
  scan(
    range: TermRange,
    from: string | undefined,
    itemCount: number,
    into?: DocumentSink,
  ): PostingBatch {
    const documents: number[] = [];
    const frequencies: number[] = [];
    const add = (document: number, frequency: number): void => {
      documents.push(document);
      frequencies.push(frequency);
    };
    let next = this.scanZone(range, from ?? 0, itemCount, into ?? { add });
    const zone = key.view.getUint16(0);
    if (next === undefined && isOfText(range.first) && zone < this.#lastZone)
      next = key.ofRun(zone + 1, range.first, 0).bytes.toString("latin1", 0, key.length);
    return { documents, frequencies, next };
  }

  /** As scan(), within one zone. `from` is its number, or an earlier result. Returns undefined at the end of the zone. */
  scanZone(
    range: TermRange,
    from: number | string,
    itemCount: number,
    into: DocumentSink,
  ): string | undefined {
    const { items } = this;
    let has = items.seek(
      typeof from === "number" ? key.ofRun(from, range.first, 0) : key.ofText(from),
    );
    const zone = key.view.getUint16(0);
    lastKey.ofRun(zone, range.last, DOCUMENTS_MAX);
    // Between two keys of one length, each key of that length is in the range, and its term need not be read.
    const sureBytes =
      range.accepts === undefined && range.first.length === range.last.length ? lastKey.length : 0;
    for (let left = itemCount; has; has = items.next()) {
      const { page } = items;
      const end = page.lowerBound(lastKey, items.index);
      for (let { index } = items; index < end; index++) {
        if (page.keyBytes(index) === sureBytes || isInRange(range, termAt(page, index)))
          addDocuments(into, page, index);
        // Not the key of the next run: a split puts some of its documents before that.
        if (--left === 0) return `${keyText(page, index)}\0`;
      }
      if (end < page.count) break;
      items.index = end - 1;
    }
    return undefined;
  }

  /** Visits the runs of the words and stems of a zone. Takes and returns where it continues, as scanZone() does. */
  visitWords(
    zone: number,
    from: string | undefined,
    itemCount: number,
    visit: (term: string, run: PostingRun) => void,
  ): string | undefined {
    const { items } = this;
    let has = items.seek(from === undefined ? key.ofKind(zone, TermKind.STEM) : key.ofText(from));
    for (let left = itemCount; has;) {
      const { page, index } = items;
      const term = termAt(page, index);
      if (page.view.getUint16(page.keyAt(index)) !== zone || term[0]! > TermKind.WORD) break;
      if (isOfText(term)) visit(term, runAt(page, index));
      if (--left === 0) return `${keyText(page, index)}\0`;
      has = isOfText(term) ? items.next() : items.seek(key.ofKind(zone, TermKind.WORD));
    }
    return undefined;
  }

  /**
   * Visits some postings of a field's numbers in their order, a few maybe twice. Returns where it continues; undefined at the end, or if
   * `visit` has returned false.
   */
  walkNumbers(
    field: number,
    isDescending: boolean,
    from: string | undefined,
    visit: (document: number, value: number) => boolean,
  ): string | undefined {
    const { items } = this;
    const { first, last } = numberRange(TermKind.NUMBER, field, -Infinity, Infinity);
    (isDescending ? lastKey : key).ofRun(0, first, 0);
    (isDescending ? key : lastKey).ofRun(0, last, DOCUMENTS_MAX);
    items.find(from === undefined ? key : key.ofText(from));
    if (!isDescending) items.index--;
    for (let left = WALKED_ITEMS; isDescending ? items.previous() : items.next();) {
      const { page, index } = items;
      if (page.compare(lastKey, index) > 0 === isDescending || !visitNumbers(page, index, visit))
        break;
      if (--left === 0) return keyText(page, index) + (isDescending ? "" : "\0");
    }
    return undefined;
  }

  get #lastZone(): number {
    if (!this.items.last()) return 0;
    const { page, index } = this.items;
    return page.view.getUint16(page.keyAt(index));
  }

  /** Counts all postings, for a check. */
  count(): number {
    const { items } = this;
    let bytes = 0;
    for (let has = items.first(); has; has = items.next())
      bytes += items.page.valueEnd(items.index) - items.page.valueAt(items.index);
    return bytes / POSTING_BYTES;
  }
}

/** The trees of one index, with the copies of their pages. */
export class IndexTrees {
  readonly pages: TreePages;
  readonly names: NameTree;
  readonly heads: TextTree;
  readonly termLists: TextTree;
  readonly postings: PostingTree;
  readonly lengths: LengthTree;
  /** In the order of the root's tops. */
  readonly all: readonly { top: number }[];

  constructor(pages: TreePages, onPosting: (term: string, document: number) => void) {
    this.pages = pages;
    this.names = new NameTree(pages);
    this.heads = new TextTree(pages);
    this.termLists = new TextTree(pages);
    this.postings = new PostingTree(pages, onPosting);
    this.lengths = new LengthTree(pages);
    this.all = [this.names, this.heads, this.termLists, this.postings, this.lengths].map(
      ({ items }) => items,
    );
  }
}

function writePosting(page: ItemPage, at: number, document: number, frequency: number): void {
  page.view.setUint16(at, document & BUCKET_MASK);
  page.bytes[at + FREQUENCY_OFFSET] = frequency;
}

/** Adds the documents of the run in view[start, end). `neighbour` is any number of its bucket. */
export function addRun(
  into: DocumentSink,
  view: DataView,
  start: number,
  end: number,
  neighbour: number,
): void {
  const base = neighbour & ~BUCKET_MASK;
  for (let at = start; at < end; at += POSTING_BYTES)
    into.add(base | view.getUint16(at), view.getUint8(at + FREQUENCY_OFFSET));
}

function addDocuments(into: DocumentSink, page: ItemPage, index: number): void {
  const start = page.valueAt(index);
  addRun(into, page.view, start, page.valueEnd(index), page.view.getInt32(start - BOUND_BYTES));
}

function runAt(page: ItemPage, index: number): PostingRun {
  const { view } = page;
  const start = page.valueAt(index);
  const isLast = (view.getInt32(start - BOUND_BYTES) & BUCKET_MASK) === BUCKET_MASK;
  return { view, start, end: page.valueEnd(index), isLast };
}

function visitNumbers(
  page: ItemPage,
  index: number,
  visit: (document: number, value: number) => boolean,
): boolean {
  const { view } = page;
  const start = page.valueAt(index);
  const base = view.getInt32(start - BOUND_BYTES) & ~BUCKET_MASK;
  const value = numberAt(view, start - BOUND_BYTES - NUMBER_BYTES);
  for (let at = start, end = page.valueEnd(index); at < end; at += POSTING_BYTES)
    if (!visit(base | view.getUint16(at), value)) return false;
  return true;
}
