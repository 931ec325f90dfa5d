/**
 * Reads the keys of slots for another replica set while commands go on. Each piece has some keys, in the order of
 * positions. A large value takes as many pieces as it needs.
 *
 * The pieces do not show one moment. If a key is written while they are read, they may have the old value or the new one.
 * The receiver then reads the log from the frame that was committed when the reading began, and gets the new value there.
 *
 * A piece may contain writes that are not committed. It names the frame that must be committed before it may leave.
 */

import { CHUNK_BYTES, CHUNKED_VALUE_BYTES, RecordType, VERSION_BYTES } from "../../base/record.ts";
import type { SlotRange } from "../../base/slot-ranges.ts";
import { isInParts, isLiveType, positionOf, RecordView } from "../../lsm/keys/order-key.ts";
import { decodeRoot, partCount, partNumberAt, type Root } from "../collections/root.ts";
import type { KeyScan, ScannedKey } from "../keyspace/scan.ts";
import type { Records } from "../records/records.ts";
import { encodeRecord } from "./slot-records.ts";

/** Number of keys that are looked up in one turn. */
const PAGE_KEYS = 128;
/** Expired keys are moved, too. The receiver removes them. */
const EVER = 0;
/** The lookup of a part that is not there counts as so many bytes of a piece. */
const MISSING_BYTES = 64;

export interface SnapshotPiece {
  readonly records: Buffer;
  /** The frame that must be committed before the piece may leave. */
  readonly index: number;
  /** The position of the next piece; undefined after the last one. */
  readonly next: { readonly slot: number; readonly cursor: number } | undefined;
}

export interface SnapshotParts {
  readonly records: Records;
  readonly scan: KeyScan;
  readonly store: {
    /** Undefined: this node is the writer. */
    readonly replica: unknown;
    readonly isSuspended: boolean;
    runUnit(action: () => void): Promise<void>;
    prefetch(keys: readonly Buffer[]): Promise<void>;
  };
}

/** A large value of which some chunks have been read. */
interface LargeValue {
  readonly key: Buffer;
  /** Its CHUNKED record, as it was when it was met. */
  readonly shown: Buffer;
  readonly version: number;
  /** Of a collection; undefined: the value is a string. */
  readonly root: Root | undefined;
  readonly chunkCount: number;
  nextChunk: number;
}

export class SlotSnapshot {
  readonly #parts: SnapshotParts;
  /** Slots that have not been read completely, ascending. */
  readonly #slots: number[] = [];
  #cursor: number;
  /** The end of the current page, and its large values that are still to be read. */
  #pageEnd: number;
  readonly #large: LargeValue[] = [];
  readonly #view = new RecordView();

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
    const pieces: Buffer[] = [];
    let size = 0;
    let index = 0;
    const take = (records: readonly Buffer[], tag: number): void => {
      for (const record of records) size += record.length;
      pieces.push(...records);
      index = Math.max(index, tag);
    };
    let isFull = false;
    while (!isFull && size < bytesMax && this.#slots.length > 0) {
      if (this.#large.length > 0) isFull = await this.#readChunks(bytesMax - size, take);
      else await this.#readPage(bytesMax - size, take);
      if (this.#large.length === 0) this.#goOn();
    }
    const [slot] = this.#slots;
    const next = slot === undefined ? undefined : { slot, cursor: this.#cursor };
    return { records: Buffer.concat(pieces), index, next };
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

  async #readPage(
    bytesMax: number,
    take: (records: readonly Buffer[], tag: number) => void,
  ): Promise<void> {
    const { records, scan, store } = this.#parts;
    const slotEnd = positionOf(this.#slots[0]! + 1, 0);
    let keys: ScannedKey[] = [];
    let tag = 0;
    let end = 0;
    await store.runUnit(() => {
      const page = scan.page(this.#cursor, PAGE_KEYS, EVER, true, slotEnd);
      keys = page.keys.filter(({ position }) => position < slotEnd);
      end = page.next === 0 ? slotEnd : Math.min(page.next, slotEnd);
    });
    await store.prefetch(keys.map(({ key }) => key));
    let found: Buffer[] = [];
    await store.runUnit(() => {
      found = [];
      this.#large.length = 0;
      this.#pageEnd = this.#readKeys(keys, bytesMax, found) ?? end;
      records.tagNewest();
      tag = records.tag;
    });
    take(found, tag);
  }

  /** Stops after `bytesMax`, but never between keys of one position. Returns the position of the first key not read. */
  #readKeys(keys: readonly ScannedKey[], bytesMax: number, found: Buffer[]): number | undefined {
    let size = 0;
    let last = -1;
    for (const { key, position } of keys) {
      if (size >= bytesMax && position !== last) return position;
      last = position;
      size += this.#readKey(key, found);
    }
    return undefined;
  }

  /** Returns the size of the record, or about that of a large value, whose chunks are read later. */
  #readKey(key: Buffer, found: Buffer[]): number {
    const { records } = this.#parts;
    const view = this.#view;
    records.select(key, 0, key.length);
    if (!records.find(view) || !isLiveType(view.type)) return 0;
    const record = encodeRecord(
      view,
      view.type === RecordType.CHUNKED ? CHUNKED_VALUE_BYTES : Number.POSITIVE_INFINITY,
    );
    if (!isInParts(view.type)) {
      found.push(record);
      return record.length;
    }
    const value = Buffer.from(view.bytes.subarray(view.valueStart, view.valueEnd));
    const root = view.type === RecordType.PAGED ? decodeRoot(value, 0) : undefined;
    const chunkCount =
      root === undefined
        ? Math.ceil(value.readUIntLE(0, VERSION_BYTES) / CHUNK_BYTES)
        : partCount(root);
    this.#large.push({
      key,
      shown: record,
      version: value.readUIntLE(VERSION_BYTES, VERSION_BYTES),
      ...{ root, chunkCount, nextChunk: 0 },
    });
    return chunkCount * CHUNK_BYTES;
  }

  /** Reads chunks of the first large value. The record of the key follows the last chunk. Returns whether the piece is full. */
  async #readChunks(
    bytesMax: number,
    take: (records: readonly Buffer[], tag: number) => void,
  ): Promise<boolean> {
    const { records, store } = this.#parts;
    const large = this.#large[0]!;
    const found: Buffer[] = [];
    let size = 0;
    let tag = 0;
    // A run that is interrupted keeps what it has read: the pieces need not show one moment.
    await store.runUnit(() => {
      records.select(large.key, 0, large.key.length);
      for (; large.nextChunk < large.chunkCount && size < bytesMax; large.nextChunk++) {
        const { root, version, nextChunk } = large;
        const part = records.parts.find(version, root ? partNumberAt(root, nextChunk) : nextChunk);
        if (part !== undefined) found.push(encodeRecord(part, Number.POSITIVE_INFINITY));
        // The key may have been deleted, and millions of its pages be gone.
        size += part === undefined ? MISSING_BYTES : found.at(-1)!.length;
      }
      records.tagNewest();
      tag = records.tag;
    });
    if (large.nextChunk === large.chunkCount) {
      found.push(large.shown);
      this.#large.shift();
    }
    take(found, tag);
    return size >= bytesMax;
  }
}
