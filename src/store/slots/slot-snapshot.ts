/**
 * Reads the keys of slots for another replica set while commands go on. Each piece has some keys, in the order of
 * positions. A large value takes as many pieces as it needs.
 *
 * The pieces do not show one moment. If a key is written while they are read, they may have the old value or the new one.
 * The receiver then reads the log from the frame that was committed when the reading began, and gets the new value there.
 *
 * A piece may contain writes that are not committed. It names the frame that must be committed before it may leave.
 */

import {
  CHUNK_BYTES,
  CHUNKED_VALUE_BYTES,
  RecordType,
  VERSION_BYTES,
} from "../../base/record/record.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import { isInParts, isLiveType, positionOf, RecordView } from "../../lsm/keys/order-key.ts";
import type { KeyScan } from "../keyspace/scan.ts";
import type { ScannedKey } from "../keyspace/scanned-key.ts";
import type { Records } from "../records/records.ts";
import { decodeRoot, partCount, partNumberAt, type Root } from "../types/collections/root.ts";
import type { KeyGuard, KeyGuards } from "../units/key-guards.ts";
import { RecordBuffer } from "./slot-records.ts";

/** Bounds of one page of keys. A page is read again from its start after each block that it has had to wait for. */
const PAGE_KEYS_MIN = 16;
const PAGE_KEYS_MAX = 512;
const PAGE_BYTES = 128 * 1024;
/** The lookup of a part that is not there counts as so many bytes of a piece. */
const MISSING_BYTES = 64;

/** The facts that a receiver needs to index the documents of a piece. */
export interface PieceSearch {
  /** The stamp that its catalog must have reached. Queries would miss documents that come before their index. */
  readonly stamp: number;
  /** No collection with its root in this piece has changed while its pages were read. */
  readonly hasWholePages: boolean;
}

export interface SnapshotPiece {
  readonly records: Buffer;
  /** The frame that must be committed before the piece may leave. */
  readonly index: number;
  /** Undefined without search indexes. */
  readonly search: PieceSearch | undefined;
  /** The position of the next piece; undefined after the last one. */
  readonly next: { readonly slot: number; readonly cursor: number } | undefined;
}

export interface SnapshotParts {
  readonly records: Records;
  readonly scan: KeyScan;
  readonly values: { readonly guards: KeyGuards };
  readonly store: {
    /** Undefined: this node is the writer. */
    readonly replica: unknown;
    readonly isSuspended: boolean;
    /** While it watches, the guards learn of writes. */
    readonly indexes: { readonly isWatching: boolean; readonly stamp: number };
    runUnit(action: () => void): Promise<void>;
    prefetch(keys: readonly Buffer[]): Promise<void>;
  };
}

/** A large value of which some chunks have been read. */
interface LargeValue {
  readonly key: Buffer;
  /** Its CHUNKED record, as it was when it was met. */
  readonly shown: RecordBuffer;
  readonly version: number;
  /** Of a collection; undefined: the value is a string. */
  readonly root: Root | undefined;
  readonly chunkCount: number;
  /** Undefined without search indexes. */
  readonly guard: KeyGuard | undefined;
  nextChunk: number;
}

export class SlotSnapshot {
  readonly #parts: SnapshotParts;
  /** Slots that have not been read completely, ascending. */
  readonly #slots: number[] = [];
  #cursor: number;
  /** The end of the current page, and its large values that are still to be read. */
  #pageEnd: number;
  /** Keys after the end of a piece are scanned in vain, so pages follow the number of keys that were used. */
  #pageKeys = PAGE_KEYS_MIN;
  readonly #large: LargeValue[] = [];
  readonly #view = new RecordView();
  /** The records of the piece that is being read, and the frame that they depend on. */
  readonly #piece = new RecordBuffer();
  #index = 0;
  #stamp = 0;
  #hasWholePages = true;
  #isClosed = false;
  /** The records that the scan has copied for the current page. */
  readonly #copies = new RecordBuffer();

  /** `from` is the position at which an earlier snapshot stopped. */
  constructor(
    parts: SnapshotParts,
    slots: readonly SlotRange[],
    from: { readonly slot: number; readonly cursor: number } | undefined,
  ) {
    this.#parts = parts;
    const first = from?.slot ?? 0;
    for (const { start, end } of slots)
      for (let slot = Math.max(start, first); slot <= end; slot++) this.#slots.push(slot);
    const slot = this.#slots[0] ?? 0;
    this.#cursor = Math.max(from?.cursor ?? 0, positionOf(slot, 0));
    this.#pageEnd = this.#cursor;
  }

  /** Returns records of about `bytesMax`. A piece may be smaller, or even empty, at the end of a page. */
  async next(bytesMax: number): Promise<SnapshotPiece> {
    const piece = this.#piece;
    piece.length = 0;
    this.#hasWholePages = true;
    let isFull = false;
    while (!isFull && piece.length < bytesMax && this.#slots.length > 0) {
      if (this.#large.length > 0) isFull = await this.#readChunks(bytesMax - piece.length);
      else await this.#readPage(bytesMax - piece.length);
      if (this.#large.length === 0) this.#goOn();
    }
    const [slot] = this.#slots;
    const next = slot === undefined ? undefined : { slot, cursor: this.#cursor };
    const search =
      this.#stamp === 0 ? undefined : { stamp: this.#stamp, hasWholePages: this.#hasWholePages };
    return { records: piece.copy(), index: this.#index, search, next };
  }

  /** Called if the reading ends before the last piece. */
  close(): void {
    this.#isClosed = true;
    for (const large of this.#large) this.#endGuard(large);
  }

  #endGuard({ guard }: LargeValue): void {
    if (guard !== undefined) this.#parts.values.guards.break(guard);
  }

  /** Called when the current page has been read. */
  #goOn(): void {
    this.#cursor = this.#pageEnd;
    const slotEnd = positionOf(this.#slots[0]! + 1, 0);
    if (this.#cursor < slotEnd) return;
    this.#slots.shift();
    if (this.#slots.length > 0) this.#cursor = positionOf(this.#slots[0]!, 0);
    this.#pageEnd = this.#cursor;
  }

  async #readPage(bytesMax: number): Promise<void> {
    const { scan, store } = this.#parts;
    const limit = positionOf(this.#slots[0]! + 1, 0);
    const bounds = { count: this.#pageKeys, bytesMax: Math.min(bytesMax, PAGE_BYTES), limit };
    let keys: ScannedKey[] = [];
    let end = 0;
    await store.runUnit(() => {
      const page = scan.pageWithCopies(this.#cursor, bounds, this.#copies);
      keys = page.keys.filter(({ position }) => position < limit);
      end = page.next === 0 ? limit : Math.min(page.next, limit);
    });
    const uncopied = keys.filter(({ copyEnd }) => copyEnd === undefined);
    if (uncopied.length > 0) await store.prefetch(uncopied.map(({ key }) => key));
    const { length } = this.#piece;
    await store.runUnit(() => {
      this.#piece.length = length;
      for (const large of this.#large.splice(0)) this.#endGuard(large);
      this.#stamp = store.indexes.isWatching ? store.indexes.stamp : 0;
      this.#pageEnd = this.#readKeys(keys, bytesMax) ?? end;
      this.#noteIndex();
    });
    const unused = keys.findIndex(({ position }) => position >= this.#pageEnd);
    const wanted = 2 * (unused < 0 ? this.#pageKeys : unused);
    this.#pageKeys = Math.min(Math.max(wanted, PAGE_KEYS_MIN), PAGE_KEYS_MAX);
  }

  #noteIndex(): void {
    const { records } = this.#parts;
    records.tagNewest();
    this.#index = Math.max(this.#index, records.unit.tag);
  }

  /** Stops after `bytesMax`, but never between keys of one position. Returns the position of the first key not read. */
  #readKeys(keys: readonly ScannedKey[], bytesMax: number): number | undefined {
    let size = 0;
    let last = -1;
    for (const scanned of keys) {
      const { position, copyStart, copyEnd } = scanned;
      if (size >= bytesMax && position !== last) return position;
      last = position;
      if (copyStart === undefined || copyEnd === undefined) {
        size += this.#readKey(scanned.key);
      } else {
        this.#piece.addFrom(this.#copies, copyStart, copyEnd);
        size += copyEnd - copyStart;
      }
    }
    return undefined;
  }

  /** Returns the size of the record, or about that of a large value, whose chunks are read later. */
  #readKey(key: Buffer): number {
    const { records } = this.#parts;
    const view = this.#view;
    records.select(key, 0, key.length);
    if (!records.find(view) || !isLiveType(view.type)) return 0;
    if (!isInParts(view.type)) {
      const { length } = this.#piece;
      this.#piece.add(view);
      return this.#piece.length - length;
    }
    const shown = new RecordBuffer();
    shown.add(view, view.type === RecordType.CHUNKED ? CHUNKED_VALUE_BYTES : undefined);
    const value = Buffer.from(view.bytes.subarray(view.valueStart, view.valueEnd));
    const root = view.type === RecordType.PAGED ? decodeRoot(value, 0) : undefined;
    const chunkCount =
      root === undefined
        ? Math.ceil(value.readUIntLE(0, VERSION_BYTES) / CHUNK_BYTES)
        : partCount(root);
    const isGuarded = root !== undefined && this.#parts.store.indexes.isWatching && !this.#isClosed;
    this.#large.push({
      key,
      guard: isGuarded ? this.#parts.values.guards.begin([key], records.space) : undefined,
      shown,
      version: value.readUIntLE(VERSION_BYTES, VERSION_BYTES),
      ...{ root, chunkCount, nextChunk: 0 },
    });
    return chunkCount * CHUNK_BYTES;
  }

  /** Reads chunks of the first large value. The record of the key follows the last chunk. Returns whether the piece is full. */
  async #readChunks(bytesMax: number): Promise<boolean> {
    const { records, store } = this.#parts;
    const large = this.#large[0]!;
    const piece = this.#piece;
    let size = 0;
    // A run that is interrupted keeps what it has read: the pieces need not show one moment.
    await store.runUnit(() => {
      records.select(large.key, 0, large.key.length);
      for (; large.nextChunk < large.chunkCount && size < bytesMax; large.nextChunk++) {
        const { root, version, nextChunk } = large;
        const part = records.parts.find(version, root ? partNumberAt(root, nextChunk) : nextChunk);
        const { length } = piece;
        if (part !== undefined) piece.add(part);
        // The key may have been deleted, and millions of its pages be gone.
        size += part === undefined ? MISSING_BYTES : piece.length - length;
      }
      this.#noteIndex();
    });
    if (large.nextChunk === large.chunkCount) {
      piece.addFrom(large.shown, 0, large.shown.length);
      if (large.root !== undefined && large.guard?.isBroken !== false) this.#hasWholePages = false;
      this.#endGuard(large);
      this.#large.shift();
    }
    return size >= bytesMax;
  }
}
