/**
 * A collection as commands change it. A small one is one page in the key's record. A large one has a root there, and pages in
 * records of their own.
 *
 *     open() ─► read ─┬─ keep() ─► other keys may be looked up
 *                     └─ edit() ─► change ─► save(): a patch, new records, or a tombstone when it is empty
 *
 * Nothing reaches the log before save(). So a command that finds out late that it cannot run ends without a trace.
 * Only a removal from thousands of pages saves by itself, so a command checks everything before one.
 *
 * Hot: open and save allocate nothing, unless the collection changes its form.
 */

import { bufferOf } from "../../../base/bytes/bytes.ts";
import { freeBuffer } from "../../../base/memory/slab-pool.ts";
import { countWork } from "../../../base/progress.ts";
import { orderHash } from "../../../base/record/order-hash.ts";
import { RecordType } from "../../../base/record/record.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import type { RecordView } from "../../../lsm/keys/order-key.ts";
import { optionalParts, refuseMoreParts, SHORT_KEY_BYTES_MAX } from "../../records/long-keys.ts";
import { NOT_PATCHED } from "../../records/patches.ts";
import type { Records } from "../../records/records.ts";
import { noteLongHash } from "./long-hashes.ts";
import { LongStrings, STRINGS_BASE } from "./long-strings.ts";
import { ORDERED_BASE } from "./ordered-pages.ts";
import { NO_BYTES, PAGE_BYTES_MAX, Page, PageContent, type PagePlace } from "./page.ts";
import { type PartRecords, Parts, type PartValue } from "./parts.ts";
import {
  COUNT_WORDS_MAX,
  contentOf,
  LOST_CONTENT,
  newRoot,
  partCount,
  putCounts,
  ROOT_CONTENT_OFFSET,
  type Root,
  readRoot,
  rootBytes,
  WRITTEN_ROOT,
  writeRoot,
} from "./root.ts";

export const WRONG_TYPE = new CommandError(
  "WRONGTYPE Operation against a key holding the wrong kind of value",
);
const LOST_KEY = new CommandError(
  "ERR data on the disk is damaged: a change of this key was lost. Delete the key, or restore it from a copy",
);

/** The error for a command that expects another type than the record has. */
export const wrongTypeOf = (record: RecordView): CommandError =>
  contentOf(record) === LOST_CONTENT ? LOST_KEY : WRONG_TYPE;

/** Above this a collection gets pages of its own, and below that it is one page again. Tuning, not format. */
export const PACKED_BYTES_MAX = 4096;
const PACKED_BYTES_AGAIN = 1024;
/** A page may be so long if it is written at once, or keeps the order of a `listpack`. */
export const LONG_PACKED_BYTES_MAX = 8192;
/** A long unit lets a page that was stored long grow so far. Dividing it would log all its elements. */
const EDITED_BYTES_MAX = LONG_PACKED_BYTES_MAX + PACKED_BYTES_MAX;
/** So many elements without long strings make a reply of at most 3 MB. */
const SHORT_COUNT_MAX = 2048;
const SAMPLED_PARTS = 16;

/** How large a collection may be before OBJECT ENCODING names the other encoding: Redis's directives. */
export interface EncodingLimits {
  hashEntries: number;
  hashBytes: number;
  sortedSetEntries: number;
  sortedSetBytes: number;
  setIntegers: number;
}

export interface CollectionParts {
  readonly limits: EncodingLimits;
  readonly records: Records;
  /** The newest record of the selected key after find() was true. */
  readonly found: RecordView;
  /** Whether the selected key exists, whatever it holds. */
  find(): boolean;
  /** The time of the open unit. */
  expiryMs(): number;
  /** Called before a command hides fields that have expired, the last one at `expiry`. */
  noteExpired(expiry: number): void;
  /** Announces a key event of the selected key. */
  announce(event: "hexpired" | "del", fields?: readonly string[]): void;
  /** Whether such an event has to name its fields. */
  wantsFields?(): boolean;
  /** Has sweep() called for the selected key in later turns, until it returns false. */
  startSweep(version: number): void;
}

/** The parts of a collection's key. Selects that key again, since a command may have opened others. */
class StoredParts implements PartRecords {
  readonly #records: Records;
  readonly #key: KeyRecord;
  readonly #value: PartValue = { bytes: NO_BYTES, start: 0, end: 0, position: 0 };

  constructor(records: Records, key: KeyRecord) {
    this.#records = records;
    this.#key = key;
  }

  read(version: number, number: number) {
    this.#key.borrow();
    const view = this.#records.parts.find(version, number);
    if (view === undefined) return undefined;
    const value = this.#value;
    value.bytes = view.bytes;
    value.start = view.valueStart;
    value.end = view.valueEnd;
    value.position = this.#records.foundPosition;
    return value;
  }

  write(version: number, number: number, bytes: Uint8Array, start: number, end: number): void {
    this.#key.borrow();
    this.#records.parts.write(version, number, bytes, start, end);
  }

  writePage(
    version: number,
    number: number,
    page: Page,
    position: number,
    oldLength: number,
  ): number {
    if (this.#records.frame.changePart(position, page.bytes, page.length, oldLength))
      return position;
    this.#key.borrow();
    return this.#records.parts.putPageAt(version, number, page.bytes, page.length, position);
  }

  writeWord(position: number, at: number, word: number): boolean {
    return this.#records.frame.changeWord(position, at, word);
  }

  patchPage(number: number, page: Page, position: number, wordAt: number): number {
    this.#key.borrow();
    return this.#records.patches.addPage(position, number, page, wordAt);
  }

  mayPatch(position: number): boolean {
    return position !== 0 && !this.#records.frame.has(position);
  }

  endPatch(): void {
    this.#records.patches.end();
  }

  patchedAt(entry: number): number {
    return this.#records.patches.positionOf(entry);
  }

  optionalCount(wanted: number): number {
    return optionalParts(wanted, this.#key.length, this.#records.unitBytesMax);
  }

  get stamp(): number {
    return this.#records.partsStamp;
  }
}

/** The record of a collection's key. */
class KeyRecord {
  readonly #store: CollectionParts;
  readonly #records: Records;
  #bytes: Uint8Array = NO_BYTES;
  #start = 0;
  #end = 0;
  /** Where the record was found. That holds while the log's next sequence is `#sequence`. */
  #position = 0;
  #sequence = 0;
  /** OpenFrame.stampOf() that position, as of beginChange(). */
  #stamp = 0;
  readonly #stored = new Page();
  exists = false;
  expiry = 0;
  /** The earliest expiry of a field that the stored root has. */
  earliestExpiry = 0;
  /** The parts that the stored root has; counted only if the key is long. */
  partCount = 0;

  constructor(store: CollectionParts) {
    this.#store = store;
    this.#records = store.records;
  }

  get length(): number {
    return this.#end - this.#start;
  }

  /** Looks the selected key up, and borrows it. */
  find(): void {
    const records = this.#records;
    const { query } = records;
    this.#bytes = query.bytes;
    this.#start = query.keyStart;
    this.#end = query.keyEnd;
    this.#sequence = records.nextSequence;
    this.exists = this.#store.find();
    this.#position = records.foundPosition;
  }

  /** Called when the page of the record that find() has met is copied. Returns false if its changes cannot be a patch. */
  beginChange(): boolean {
    const records = this.#records;
    this.#stamp = records.frame.stampOf(this.#position);
    return this.#position !== 0 && !records.frame.has(this.#position);
  }

  noteLongHash(): void {
    noteLongHash(this.#records, this.#position, this.#bytes, this.#start, this.#end);
  }

  /** Selects the key, unless it or one of its parts is selected: that saves working out its hash and its slot. */
  borrow(): void {
    const { bytes, keyStart, keyEnd } = this.#records.query;
    if (bytes !== this.#bytes || keyStart !== this.#start || keyEnd !== this.#end)
      this.#records.select(this.#bytes, this.#start, this.#end);
  }

  select(): void {
    this.borrow();
    this.#records.parts.selectKey();
  }

  /** Selects the key, and returns the position of its record. */
  #locate(): number {
    const records = this.#records;
    this.select();
    return records.nextSequence === this.#sequence ? this.#position : records.findPosition();
  }

  /** Writes a small collection: in place if its record lies in the open frame, else as a patch if it can. */
  putPacked(page: Page): void {
    const records = this.#records;
    const { patches } = records;
    const { expiry } = this;
    const { bytes, length } = page;
    const position = this.#locate();
    const type = RecordType.PACKED;
    if (records.changePage(position, type, bytes, 0, length, expiry, true)) return;
    patches.begin(0);
    // Another object may have written the key since this one copied its page.
    const isPatched =
      records.frame.stampOf(position) === this.#stamp &&
      patches.addPacked(position, expiry, page) !== NOT_PATCHED;
    if (isPatched) patches.end();
    else if (length <= PACKED_BYTES_MAX || !this.#editPage(page))
      records.appendPage(position, type, bytes, 0, length, expiry, true);
  }

  #editPage(page: Page): boolean {
    const { edits } = this.#records;
    const base = edits.findPage(page.content, this.expiry);
    if (base === undefined) return false;
    const stored = this.#stored;
    stored.open(base.bytes, base.valueStart);
    // A record of the open frame may have zeros after its page.
    const hasZeros = stored.length < base.valueEnd - base.valueStart;
    const tail = hasZeros ? 0 : page.endWithBodiesOf(stored);
    return edits.replacePage(page.bytes.subarray(0, page.length), tail);
  }

  /** Whether the open unit is long, and an earlier frame has stored the key as a long page. Selects the key. */
  isEdited(content: PageContent): boolean {
    const records = this.#records;
    this.select();
    const base = records.edits.findPage(content, this.expiry);
    if (base === undefined || records.frame.has(records.foundPosition)) return false;
    return base.valueEnd - base.valueStart > PACKED_BYTES_MAX;
  }

  /** As putPacked(), but adds to the patch that the caller has begun and will end. */
  putRoot(root: Root): void {
    const due = root.earliestExpiry;
    // Sweeps may have read the record, and come back only at the time that it had then.
    if (due !== 0 && (this.earliestExpiry === 0 || due < this.earliestExpiry))
      this.appendRoot(root);
    else this.#changeRoot(root);
    this.earliestExpiry = due;
  }

  #changeRoot(root: Root): void {
    const records = this.#records;
    const { patches } = records;
    const { expiry } = this;
    const position = this.#locate();
    const start = records.frame.openRoot(position, expiry, COUNT_WORDS_MAX);
    if (start !== 0 && putCounts(root, records.frame, start)) {
      records.noteWrite(false);
      return;
    }
    const bytes = writeRoot(root);
    const length = rootBytes(root.content);
    const type = RecordType.PAGED;
    if (records.changePage(position, type, bytes, 0, length, expiry, false)) return;
    if (patches.addRoot(position, expiry, WRITTEN_ROOT, length) === NOT_PATCHED)
      records.appendPage(position, type, bytes, 0, length, expiry, false);
  }

  appendRoot(root: Root): void {
    this.select();
    this.#records.append(
      RecordType.PAGED,
      0,
      writeRoot(root),
      0,
      rootBytes(root.content),
      this.expiry,
    );
  }

  /** A seed for the hash of names. Clients must not know which names share a page. */
  newSeed(): number {
    const { salt, secret } = this.#records;
    return orderHash(this.#bytes, this.#start, this.#end, salt() | 0, secret);
  }
}

export abstract class Collection {
  protected readonly store: CollectionParts;
  readonly #content: PageContent;
  readonly #key: KeyRecord;
  /** A small collection. It lies in `#scratch` once it is changed or kept. */
  protected readonly page = new Page();
  #scratch = NO_BYTES;
  #shownCopy: Buffer | undefined = undefined;
  readonly #place: PagePlace = { page: this.page, index: 0 };
  /** The root of a large collection; undefined: it is small. */
  protected root: Root | undefined = undefined;
  readonly #storedRoot = newRoot(PageContent.LIST, 0, 0);
  protected readonly pages: Parts;
  protected readonly strings: LongStrings;
  /** Elements that have expired, and are still stored. */
  expiredCount = 0;
  /** Whether the key exists. One that does not is an empty collection. */
  exists = false;
  /** The shown element, or its name, is bytes[from, to) until the next call. */
  bytes: Uint8Array = NO_BYTES;
  from = 0;
  to = 0;

  constructor(store: CollectionParts, content: PageContent) {
    const key = new KeyRecord(store);
    this.store = store;
    this.#content = content;
    this.#key = key;
    this.pages = new Parts(new StoredParts(store.records, key));
    this.strings = new LongStrings(this.pages);
  }

  /** Called for the objects of a command's first two keys. An intersection looks its members up in the second. */
  keepMorePages(): void {
    this.pages.keepMore();
  }

  get count(): number {
    return this.root === undefined ? this.page.count : this.root.count - this.expiredCount;
  }

  get encoding(): number {
    return this.root === undefined ? this.page.encoding : this.root.encoding;
  }

  /** Whether `count` of the elements are sure to make a short reply, and the pages hold neither references nor expiries. */
  isShort(count: number): boolean {
    const { root } = this;
    return (
      root === undefined ||
      (count <= SHORT_COUNT_MAX && root.earliestExpiry === 0 && root.strings.given === 0)
    );
  }

  /** The page with the element at `index`, and its place there. The next elements follow it. */
  abstract locate(index: number): PagePlace;

  /** Bytes that the strings of such a page have in front of an element. */
  get prefixBytes(): number {
    return 0;
  }

  /** Bytes of the parts of a large collection. The root knows those of the hashed pages; the others are sampled. */
  estimatePageBytes(): number {
    if (this.root === undefined) return 0;
    const { hashed, ordered, strings } = this.root;
    return (
      hashed.bytes +
      this.#sample(ORDERED_BASE, ordered.given) +
      this.#sample(STRINGS_BASE, strings.given)
    );
  }

  #sample(base: number, count: number): number {
    const samples = Math.min(count, SAMPLED_PARTS);
    let bytes = 0;
    for (let i = 0; i < samples; i++)
      bytes +=
        (this.pages.readBytes(base + 1 + Math.floor((i * count) / samples)).length * count) /
        samples;
    return Math.round(bytes);
  }

  protected placeAt(page: Page, index: number): PagePlace {
    this.#place.page = page;
    this.#place.index = index;
    return this.#place;
  }

  protected addEncoding(flags: number): void {
    if (this.root === undefined) this.page.addEncoding(flags);
    else this.root.encoding |= flags;
  }

  /** Shows the string at offset `at` of a page, and returns the offset behind it. */
  protected showString(page: Page, at: number): number {
    const end = page.readString(at);
    this.bytes = page.bytes;
    this.from = page.from;
    this.to = end;
    this.#shownCopy = undefined;
    if (page.isReference) {
      this.bytes = this.#shownCopy = this.strings.read(page.bytes, at);
      this.from = 0;
      this.to = this.bytes.length;
    }
    return end;
  }

  /** Returns the string of the last showString() in memory that belongs to the caller. It is not shown afterwards. */
  takeShown(): Buffer {
    const { bytes, from, to } = this;
    const copy = this.#shownCopy;
    this.bytes = NO_BYTES;
    this.#shownCopy = undefined;
    return bytes === copy ? copy : bufferOf(bytes, from, to);
  }

  /** Frees that string if it is a long one. Otherwise it would survive young collections (`bench memory --only queue`). */
  dropShown(): void {
    if (this.bytes === this.#shownCopy) freeBuffer(this.takeShown());
  }

  /** Shows the selected key until the next lookup or write. Throws WRONG_TYPE. Borrows the key. */
  open(): void {
    this.#find();
    if (!this.exists) {
      this.#clear(0);
      return;
    }
    const { type, bytes, valueStart, expiry } = this.store.found;
    this.#key.expiry = expiry;
    if (type === RecordType.PACKED && bytes[valueStart] === this.#content) {
      this.root = undefined;
      this.page.open(bytes, valueStart);
      return;
    }
    if (type !== RecordType.PAGED || bytes[valueStart + ROOT_CONTENT_OFFSET] !== this.#content)
      throw wrongTypeOf(this.store.found);
    this.#openRoot(readRoot(bytes, valueStart, this.#storedRoot));
    if (this.count > 0) return;
    // All its elements have expired.
    this.exists = false;
    this.#clear(0);
  }

  #openRoot(root: Root): void {
    this.root = root;
    this.#key.earliestExpiry = root.earliestExpiry;
    if (this.#key.length > SHORT_KEY_BYTES_MAX) this.#key.partCount = partCount(root);
    this.pages.open(root.version);
    this.strings.open(root.strings);
    this.openLarge(root);
  }

  /** Begins an empty collection for the selected key, whatever it holds. Borrows the key. */
  replace(expiry: number): void {
    this.#find();
    this.#clear(expiry);
  }

  /** Returns the empty page after replace(), for a caller that writes the elements itself. */
  beginPage(encoding: number): Page {
    this.page.encoding = encoding;
    return this.page;
  }

  #find(): void {
    this.#key.find();
    this.exists = this.#key.exists;
    this.expiredCount = 0;
  }

  #clear(expiry: number): void {
    this.#key.expiry = expiry;
    this.root = undefined;
    this.page.begin(this.#content, this.#memory(), 0);
  }

  #memory(): Buffer {
    if (this.#scratch === NO_BYTES) this.#scratch = Buffer.alloc(PAGE_BYTES_MAX);
    return this.#scratch;
  }

  /** Copies the page: it stays as it is while other keys are looked up and written. */
  keep(): void {
    this.edit();
  }

  /** Before the first change. */
  protected edit(): void {
    countWork(1);
    if (this.root !== undefined || this.page.bytes === this.#scratch) return;
    if (this.page.length > PACKED_BYTES_MAX && this.#content === PageContent.HASH)
      this.#key.noteLongHash();
    this.page.moveTo(this.#memory(), 0);
    this.page.noteChanges(this.#key.beginChange());
  }

  /** Before a body of `size` bytes is written: a small collection becomes a large one if it would outgrow `bytesMax`. */
  protected makeRoom(size: number, bytesMax = PACKED_BYTES_MAX): void {
    if (this.root !== undefined) return;
    this.edit();
    const length = this.page.length + size;
    if (length <= bytesMax) return;
    const mayStay = size <= PACKED_BYTES_MAX && length <= EDITED_BYTES_MAX;
    if (mayStay && this.#key.isEdited(this.#content)) return;
    this.page.compact();
    if (this.page.length + size > bytesMax) this.becomeLarge();
  }

  protected becomeLarge(): void {
    this.edit();
    this.expiredCount = 0;
    this.#openRoot(newRoot(this.#content, this.page.encoding, this.#key.newSeed()));
    this.fillLarge(this.page);
  }

  /** The root of a large collection has been read, or made. */
  protected abstract openLarge(root: Root): void;
  /** Adds the elements of a page to the large collection, which is empty. */
  protected abstract fillLarge(page: Page): void;
  /** Bytes of the elements of a large collection, about. */
  protected abstract get largeBytes(): number;

  /** Writes what has changed. The key is selected again then. */
  save(): void {
    const key = this.#key;
    const { root, page } = this;
    this.exists = this.count > 0;
    if (!this.exists) {
      key.select();
      if (key.exists) this.store.records.append(RecordType.TOMBSTONE, 0, NO_BYTES, 0, 0, 0);
      key.exists = false;
      return;
    }
    key.exists = true;
    if (
      root !== undefined &&
      (root.earliestExpiry !== 0 || this.largeBytes >= PACKED_BYTES_AGAIN)
    ) {
      if (key.length > SHORT_KEY_BYTES_MAX)
        refuseMoreParts(key.length, key.partCount, partCount(root));
      this.#saveLarge(root);
      if (this.needsSweep) this.store.startSweep(root.version);
      return;
    }
    if (root === undefined) this.edit();
    else this.becomeSmall();
    if (page.isSparse) page.compact();
    page.seal();
    key.putPacked(page);
    page.operations.isComplete = false;
  }

  /** Bounds the copies of pages that a long removal holds. The collection may be small afterwards. */
  saveIfMany(): void {
    if (this.root !== undefined && this.pages.hasManyChanges) this.save();
  }

  #saveLarge(root: Root): void {
    const key = this.#key;
    const { records } = this.store;
    records.patches.begin(root.version);
    if (root.version !== 0) {
      key.putRoot(root);
      this.pages.save(root.version);
      key.select();
      return;
    }
    // The new version hides older pages of the key. Its first root follows its pages, as that of a large value does.
    root.version = records.nextSequence;
    this.pages.save(root.version);
    key.appendRoot(root);
  }

  /** Whether the changes since open() have left work for sweep(). */
  protected get needsSweep(): boolean {
    return this.strings.hasPiecesToEmpty;
  }

  /** Gives some space of a large collection back, and saves that. Returns false if there was nothing to do. */
  sweep(): boolean {
    if (!this.strings.sweep()) return false;
    this.store.records.patches.begin(this.version);
    this.pages.save(this.version);
    return true;
  }

  /** The version of the parts; 0 for a small collection. */
  get version(): number {
    return this.root?.version ?? 0;
  }

  protected becomeSmall(): void {
    const { page, encoding } = this;
    const elements = this.elements();
    this.#clear(this.#key.expiry);
    page.encoding = encoding;
    for (const { body, hash } of elements)
      page.bytes.set(body, page.insert(page.count, body.length, hash));
  }

  /** All elements of a large collection, as the bodies of a small one, in order. */
  protected abstract elements(): { readonly body: Buffer; readonly hash: number }[];
}
