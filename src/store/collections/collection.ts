/**
 * A collection as commands change it. A small one is one page in the key's record. A large one has a root there, and pages in
 * records of their own.
 *
 *     open() ─► read ─┬─ keep() ─► other keys may be looked up
 *                     └─ edit() ─► change ─► save(): new records, or a tombstone when it is empty
 *
 * Nothing reaches the log before save(). So a command that finds out late that it cannot run ends without a trace.
 */
import { assert } from "../../base/assert.ts";
import { orderHash } from "../../base/order-hash.ts";
import { CHUNK_SUB_KEY_BYTES, RecordType, VERSION_BYTES } from "../../base/record.ts";
import { RecordView } from "../../lsm/order-key.ts";
import { CommandError, OLD_NODES } from "../interrupt.ts";
import type { Records } from "../records.ts";
import { NO_ROOM, PAGE_BYTES_MAX, Page, type PageContent } from "./page.ts";
import { type PartRecords, Parts } from "./parts.ts";
import {
  decodeRoot,
  encodeRoot,
  newRoot,
  partCount,
  partNumberAt,
  ROOT_CONTENT_OFFSET,
  type Root,
} from "./root.ts";

export const WRONG_TYPE = new CommandError(
  "WRONGTYPE Operation against a key holding the wrong kind of value",
);
const LONG_NAME = new CommandError(
  "ERR fields and members of a large collection have at most 8192 bytes",
);
const NAME_BYTES_MAX = 8192;
const NO_BYTES = Buffer.alloc(0);
/** Above this a collection gets pages of its own, and below that it is one page again. Tuning, not format. */
export const PACKED_BYTES_MAX = 4096;
const PACKED_BYTES_AGAIN = 1024;
/** An insert writes behind the columns before it knows that they have to grow. */
const SCRATCH_BYTES = PAGE_BYTES_MAX + 1024;

export interface CollectionParts {
  readonly records: Records;
  /** The newest record of the selected key after find() was true. */
  readonly found: RecordView;
  /** Whether the selected key exists, whatever it holds. */
  find(): boolean;
  /** False while a node of the cluster would not understand their records. */
  mayBegin(): boolean;
}

/** Parts of the selected key in the store. */
class StoredParts implements PartRecords {
  readonly #records: Records;
  readonly #select: () => void;
  readonly #view = new RecordView();
  readonly #subKey = Buffer.alloc(CHUNK_SUB_KEY_BYTES);

  /** `select` makes the collection's key the selected one. */
  constructor(records: Records, select: () => void) {
    this.#records = records;
    this.#select = select;
  }

  #selectPart(version: number, number: number): void {
    this.#select();
    this.#subKey.writeUIntBE(version, 0, VERSION_BYTES);
    this.#subKey.writeUInt32BE(number, VERSION_BYTES);
    this.#records.selectPart(this.#subKey, 0, CHUNK_SUB_KEY_BYTES);
  }

  read(version: number, number: number) {
    this.#selectPart(version, number);
    const view = this.#view;
    if (!this.#records.find(view) || view.type !== RecordType.CHUNK) return undefined;
    return { bytes: view.bytes, start: view.valueStart, end: view.valueEnd };
  }

  write(version: number, number: number, bytes: Uint8Array, start: number, end: number): void {
    this.#selectPart(version, number);
    this.#records.append(RecordType.CHUNK, 0, bytes, start, end, 0);
  }

  writePage(version: number, number: number, page: Page): void {
    this.#selectPart(version, number);
    this.#records.putPage(RecordType.CHUNK, page.bytes, 0, page.length, 0, true);
  }
}

/** Writes the large collection of the selected key to another key, which is selected then. */
export const copyParts = (
  records: Records,
  root: Root,
  target: {
    readonly bytes: Uint8Array;
    readonly start: number;
    readonly end: number;
    readonly space: number;
  },
  expiry: number,
): void => {
  const { bytes, keyStart, keyEnd } = records.query;
  const key = Buffer.from(bytes.subarray(keyStart, keyEnd));
  const { space } = records;
  const selectTarget = () => {
    records.space = target.space;
    records.select(target.bytes, target.start, target.end);
  };
  const from = new StoredParts(records, () => {
    records.space = space;
    records.select(key, 0, key.length);
  });
  const to = new StoredParts(records, selectTarget);
  const version = records.nextSequence;
  for (let index = 0; index < partCount(root); index++) {
    const number = partNumberAt(root, index);
    const part = from.read(root.version, number);
    if (part === undefined) continue;
    const copy = Buffer.from(part.bytes.subarray(part.start, part.end));
    to.write(version, number, copy, 0, copy.length);
  }
  const value = encodeRoot({ ...root, version, origin: 0 });
  selectTarget();
  records.append(RecordType.PAGED, 0, value, 0, value.length, expiry);
};

export abstract class Collection {
  readonly #parts: CollectionParts;
  readonly #content: PageContent;
  /** A small collection. */
  protected readonly page = new Page();
  /** Where a page without unused bytes is made; takes the place of `page` then. */
  #scratch: Buffer | undefined = undefined;
  #spare: Buffer | undefined = undefined;
  #isOwn = false;
  #exists = false;
  #expiry = 0;
  #keyBytes: Uint8Array = NO_BYTES;
  #keyStart = 0;
  #keyEnd = 0;
  /** Of a large collection; undefined: it is small. */
  protected root: Root | undefined = undefined;
  protected readonly pages: Parts;
  /** What was shown last lies here. */
  bytes: Uint8Array = NO_BYTES;

  constructor(parts: CollectionParts, content: PageContent) {
    this.#parts = parts;
    this.#content = content;
    this.pages = new Parts(new StoredParts(parts.records, () => this.#selectKey()));
  }

  /** Whether the key exists. One that does not is an empty collection. */
  get exists(): boolean {
    return this.#exists;
  }

  get count(): number {
    return this.root?.count ?? this.page.count;
  }

  get encoding(): number {
    return this.root?.encoding ?? this.page.encoding;
  }

  protected addEncoding(flags: number): void {
    if (this.root === undefined) this.page.encoding |= flags;
    else this.root.encoding |= flags;
  }

  /** Shows the selected key until the next lookup or write. Throws WRONG_TYPE. Borrows the key. */
  open(): void {
    this.#noteKey();
    this.#isOwn = false;
    this.#expiry = 0;
    if (!this.#exists) {
      this.#clear();
      return;
    }
    const { type, bytes, valueStart, expiry } = this.#parts.found;
    const isLarge = type === RecordType.PAGED;
    const content = isLarge ? bytes[valueStart + ROOT_CONTENT_OFFSET] : bytes[valueStart];
    if ((type !== RecordType.PACKED && !isLarge) || content !== this.#content) throw WRONG_TYPE;
    this.#expiry = expiry;
    this.root = isLarge ? decodeRoot(bytes, valueStart) : undefined;
    if (this.root === undefined) this.page.open(bytes, valueStart);
    else {
      this.pages.open(this.root.version);
      this.openLarge(this.root);
    }
  }

  /** Begins an empty collection for the selected key, whatever it holds. Borrows the key. */
  replace(expiry: number): void {
    this.#noteKey();
    this.#expiry = expiry;
    this.#clear();
  }

  #noteKey(): void {
    const { query } = this.#parts.records;
    this.#keyBytes = query.bytes;
    this.#keyStart = query.keyStart;
    this.#keyEnd = query.keyEnd;
    this.#exists = this.#parts.find();
  }

  #selectKey(): void {
    this.#parts.records.select(this.#keyBytes, this.#keyStart, this.#keyEnd);
  }

  #clear(): void {
    this.#scratch ??= Buffer.alloc(SCRATCH_BYTES);
    this.root = undefined;
    this.page.begin(this.#content, this.#scratch, 0);
    this.#isOwn = true;
  }

  /** Copies the page: it stays as it is while other keys are looked up and written. */
  keep(): void {
    this.edit();
  }

  /** Before the first change. */
  protected edit(): void {
    if (this.#isOwn || this.root !== undefined) return;
    this.#scratch ??= Buffer.alloc(SCRATCH_BYTES);
    this.page.moveTo(this.#scratch, 0);
    this.#isOwn = true;
  }

  /** As Page.insert(), with room made where bytes are unused. REQUIRES: makeRoom(). */
  protected insert(index: number, size: number, hash: number): number {
    const { page } = this;
    const at = page.insert(index, size, hash);
    if (at !== NO_ROOM) return at;
    this.#compact();
    const next = page.insert(index, size, hash);
    assert(next !== NO_ROOM, "a small collection has room");
    return next;
  }

  /** As Page.rewrite(), likewise. */
  protected rewrite(index: number, size: number): number {
    const { page } = this;
    const at = page.rewrite(index, size);
    if (at !== NO_ROOM) return at;
    this.#compact();
    const next = page.rewrite(index, size);
    assert(next !== NO_ROOM, "a small collection has room");
    return next;
  }

  #compact(): void {
    assert(this.#isOwn, "a page is compacted in memory of its own");
    const target = this.#spare ?? Buffer.alloc(SCRATCH_BYTES);
    this.#spare = this.#scratch;
    this.#scratch = target;
    this.page.rebuildIn(target);
  }

  /** Before a body of `size` bytes is written: a small collection becomes a large one if it would outgrow its page. */
  protected makeRoom(size: number): void {
    this.edit();
    if (this.root !== undefined || this.page.length + size <= PACKED_BYTES_MAX) return;
    if (this.page.isSparse) this.#compact();
    if (this.page.length + size <= PACKED_BYTES_MAX) return;
    const { records } = this.#parts;
    // Clients must not know which names share a page.
    const seed = orderHash(
      this.#keyBytes,
      this.#keyStart,
      this.#keyEnd,
      records.nextSequence,
      records.secret,
    );
    this.pages.open(0);
    const small = new Page();
    const copy = Buffer.alloc(this.page.length);
    this.page.moveTo(copy, 0);
    this.page.seal();
    small.open(copy, 0);
    this.root = newRoot(this.#content, small.encoding, seed);
    this.openLarge(this.root);
    this.fillLarge(small);
  }

  /** Names lie in pages as they are. */
  protected refuseLongName(length: number): void {
    if (this.root !== undefined && length > NAME_BYTES_MAX) throw LONG_NAME;
  }

  /** The root of a large collection has been read, or made. */
  protected abstract openLarge(root: Root): void;
  /** Adds the elements of a page to the large collection, which is empty. */
  protected abstract fillLarge(page: Page): void;
  /** Bytes of the elements of a large collection, about. */
  protected abstract get largeBytes(): number;

  /** Writes what has changed. The key is selected again then. */
  save(): void {
    const { records } = this.#parts;
    if (this.count === 0) {
      this.#selectKey();
      if (this.#exists) records.append(RecordType.TOMBSTONE, 0, NO_BYTES, 0, 0, 0);
      this.#exists = false;
      return;
    }
    if (!this.#exists && !this.#parts.mayBegin()) throw OLD_NODES;
    if (this.root !== undefined && this.largeBytes < PACKED_BYTES_AGAIN) this.#becomeSmall();
    this.#exists = true;
    if (this.root !== undefined) {
      this.#saveLarge(this.root);
      return;
    }
    const { page } = this;
    if (page.isSparse) this.#compact();
    page.seal();
    this.#selectKey();
    records.putPage(RecordType.PACKED, page.bytes, 0, page.length, this.#expiry, true);
  }

  #saveLarge(root: Root): void {
    const { records } = this.#parts;
    // Older pages of the key are hidden by it.
    if (root.version === 0) root.version = records.nextSequence;
    const { nextSequence } = records;
    this.pages.save(root.version);
    const value = encodeRoot(root);
    this.#selectKey();
    // Recovery takes pages that no root follows for those of a collection that never got there.
    if (records.nextSequence !== nextSequence)
      records.append(RecordType.PAGED, 0, value, 0, value.length, this.#expiry);
    else records.putPage(RecordType.PAGED, value, 0, value.length, this.#expiry, false);
  }

  #becomeSmall(): void {
    const { encoding } = this.root!;
    const elements = this.elements();
    this.#clear();
    this.page.encoding = encoding;
    for (const { body, hash } of elements) {
      const at = this.insert(this.page.count, body.length, hash);
      this.page.bytes.set(body, at);
    }
  }

  /** All elements of a large collection, as the bodies of a small one, in order. */
  protected abstract elements(): { readonly body: Buffer; readonly hash: number }[];
}
