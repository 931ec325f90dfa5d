/**
 * The memtable's hash table, from index hashes to positions (region.ts). It uses linear probing.
 *
 *   bucket = [ index hash i32 | position i32 ]       position 0: empty
 *
 * A crowded table is rehashed into a new one, a run of buckets at a time. A cursor divides the hashes by their home in the old table,
 * so a lookup still probes only one table:
 *
 *   old   [ released . . . | in use          ]
 *                          ^ cursor
 *   new   [ in use | untouched ][ in use | untouched ] …       once for each time that the old table fits
 *
 * Both tables are passed in order. So the new one takes its pages gradually, and the old one gives its pages back.
 *
 * Stale entries are passed over by lookups, reused by inserts, and removed by the sweep. A rehash stands for one pass of the sweep.
 *
 * Hot. A bucket is named by the index of its first word.
 */

import { assert } from "../../base/assert.ts";
import { pagesOf, releasePages, touchPages } from "../../base/memory/memory-pages.ts";
import type { KeyQuery } from "../keys/order-key.ts";

/** A small table stays in the processor's cache. */
const BUCKETS_INITIAL = 1 << 15;
const GROWTH_FACTOR = 4;
/** Share of the buckets in use at which a table grows, and at which the largest table drops its stale entries. */
const LOAD_GROWTH = 0.5;
const LOAD_MAX = 0.8;
/** If more buckets than this are in use after a rehash, the largest table was too small. */
const LOAD_REHASHED_MAX = 0.75;
/** Buckets that are rehashed for each new entry. The old table's load rises by the inverse until the rehash ends. */
const REHASHED_PER_ENTRY = 32;
/** Buckets that are swept or rehashed together: the processor fetches a run ahead, while a few would be a cache miss each time. */
const RUN_BUCKETS = 1024;
/** Pages are taken and released each time the cursor has passed so many words. */
const PAGING_WORDS = 1 << 15;
/** Buckets that are swept for each record, so that few are stale. */
export const SWEPT_PER_RECORD = 8;
/** Share of a pass by which the sweep may lag. */
const SWEEP_LAG_MAX = 0.5;
/** Buckets that one step of shrink() passes, and the highest load that it begins a smaller table with. */
const SHRINK_STEP_BUCKETS = 1 << 16;
const LOAD_SHRUNK_MAX = 0.65;

/** The records that positions point to. */
export interface IndexedRecords {
  /** Whether the record is visible, and has the query's key and sub-key. */
  matches(position: number, query: KeyQuery): boolean;
  /** Whether the record will never be visible again. */
  isStale(position: number): boolean;
}

export class PositionIndex {
  readonly #records: IndexedRecords;
  #bucketCountMax: number;
  #table: Int32Array;
  /** The table that is being rehashed. It serves the hashes whose home is at or after the cursor. */
  #old: Int32Array | undefined = undefined;
  /** The next bucket to rehash, or without a rehash the next one to sweep. */
  #cursor = 0;
  #entryCount = 0;
  /** With more entries than this, each new one contributes to a rehash. */
  #entryCountMax = 0;
  #rehashDue = 0;
  #sweepDue = 0;
  /** How often the sweep has reached the last bucket. Changes only in sweep(). */
  sweepEnds = 0;

  /** `bucketCountMax` is a power of two. The table exceeds it only if the entries that are not stale need that. */
  constructor(records: IndexedRecords, bucketCountMax: number) {
    assert((bucketCountMax & (bucketCountMax - 1)) === 0, "bucket count is not a power of two");
    this.#records = records;
    this.#bucketCountMax = bucketCountMax;
    this.#table = new Int32Array(2 * Math.min(BUCKETS_INITIAL, bucketCountMax));
    this.#setEntryCountMax();
  }

  get bucketCount(): number {
    return this.#table.length >>> 1;
  }

  get bucketCountMax(): number {
    return this.#bucketCountMax;
  }

  get memoryBytes(): number {
    const old = this.#old;
    const bytes = this.#table.byteLength;
    if (old === undefined) return bytes;
    return old.byteLength + (bytes - old.byteLength) * (this.#cursor / old.length);
  }

  /** Whether the largest table has no room for entries that are optional. */
  get isFull(): boolean {
    return this.#entryCount + 1 > this.#bucketCountMax * LOAD_MAX;
  }

  /** Raises the size of the largest table to a power of two. */
  allow(bucketCountMax: number): void {
    this.#bucketCountMax = Math.max(this.#bucketCountMax, bucketCountMax);
    this.#setEntryCountMax();
  }

  /** Lowers the size of the largest table to a power of two. Halves a larger table in steps, for as long as its entries fit. */
  *shrink(bucketCountMax: number): Generator<void> {
    for (let sweptCount = 0; ; yield) {
      if (this.#old !== undefined) this.#rehash(SHRINK_STEP_BUCKETS);
      else if (this.bucketCount <= bucketCountMax || sweptCount > 2 * this.bucketCount) break;
      else if (this.#entryCount > (this.bucketCount / 2) * LOAD_SHRUNK_MAX) {
        // A removal counts as a bucket, so a whole pass may take twice their number.
        this.sweep(SHRINK_STEP_BUCKETS, 0);
        sweptCount += SHRINK_STEP_BUCKETS;
      } else {
        this.#bucketCountMax = this.bucketCount >>> 1;
        this.#sweepDue >>>= 1;
        this.#beginRehash();
        sweptCount = 0;
      }
    }
    this.#bucketCountMax = Math.max(bucketCountMax, this.bucketCount);
    this.#setEntryCountMax();
  }

  /** Sizes an empty index for about `entryCount` entries. */
  reserve(entryCount: number): void {
    assert(this.#entryCount === 0, "the index is in use");
    let count = this.bucketCount;
    while (count * LOAD_GROWTH < entryCount && count < this.#bucketCountMax) count *= 2;
    if (count > this.bucketCount) this.#table = new Int32Array(2 * count);
    this.#setEntryCountMax();
  }

  /** Returns the position of the query, or 0. */
  find(query: KeyQuery, indexHash: number): number {
    const hash = indexHash | 0;
    const table = this.#tableOf(hash);
    const mask = table.length - 1;
    for (let at = (hash << 1) & mask; ; at = (at + 2) & mask) {
      const position = table[at + 1]!;
      if (position === 0) return 0;
      if (table[at] === hash && this.#records.matches(position, query)) return position;
    }
  }

  /** Makes `position` that of the query. Returns the one that it had, or 0. */
  put(query: KeyQuery, indexHash: number, position: number): number {
    const hash = indexHash | 0;
    const table = this.#tableOf(hash);
    const mask = table.length - 1;
    for (let at = (hash << 1) & mask; ; at = (at + 2) & mask) {
      const previous = table[at + 1]!;
      if (previous === 0) break;
      if (table[at] !== hash || !this.#records.matches(previous, query)) continue;
      table[at + 1] = position;
      return previous;
    }
    this.add(hash, position);
    return 0;
  }

  /** As put(), for a key that has no position. Its record need not be complete yet. */
  add(indexHash: number, position: number): void {
    if (this.#entryCount > this.#entryCountMax) this.#rehash(REHASHED_PER_ENTRY);
    const table = this.#tableOf(indexHash);
    const mask = table.length - 1;
    let at = (indexHash << 1) & mask;
    // The old table still has copies of rehashed entries, which are not counted. So its buckets are not reused.
    const canReuse = table === this.#table;
    while (table[at + 1] !== 0 && !(canReuse && this.#records.isStale(table[at + 1]!)))
      at = (at + 2) & mask;
    if (table[at + 1] === 0) this.#entryCount++;
    table[at] = indexHash;
    table[at + 1] = position;
  }

  /** Takes back the put() of `position` that has returned `previous`. */
  restore(indexHash: number, position: number, previous: number): void {
    const hash = indexHash | 0;
    const table = this.#tableOf(hash);
    const mask = table.length - 1;
    let at = (hash << 1) & mask;
    for (; table[at] !== hash || table[at + 1] !== position; at = (at + 2) & mask)
      assert(table[at + 1] !== 0, "the entry to restore is not in the index");
    if (previous === 0) this.#remove(table, at);
    else table[at + 1] = previous;
  }

  /**
   * Fills `positions` with the first position of each hash XOR `salt`, or 0. The buckets are first loaded independently, so the
   * processor waits for all of them about as long as for one.
   */
  guess(hashes: Int32Array, count: number, salt: number, positions: Int32Array): void {
    if (this.#old !== undefined) {
      this.#guessInRehash(hashes, count, salt, positions);
      return;
    }
    const table = this.#table;
    const mask = (table.length - 1) | 0;
    let touched = 0;
    for (let i = 0; i < count; i++) touched ^= table[((hashes[i]! ^ salt) << 1) & mask]!;
    // The store keeps those loads from being optimised away.
    positions[0] = touched;
    for (let i = 0; i < count; i++) positions[i] = firstPosition(table, mask, hashes[i]! ^ salt);
  }

  /** Also continues the rehash, which writes may have left unfinished. */
  #guessInRehash(hashes: Int32Array, count: number, salt: number, positions: Int32Array): void {
    this.#rehash(count);
    for (let i = 0; i < count; i++) {
      const hash = hashes[i]! ^ salt;
      const table = this.#tableOf(hash);
      positions[i] = firstPosition(table, table.length - 1, hash);
    }
  }

  /** Has later calls of sweep() look at this share of all buckets. */
  deferSweep(share: number): void {
    this.#sweepDue += Math.ceil(this.bucketCount * share);
  }

  /** Removes the stale entries of the next `count` buckets, and of a run and up to `deferredMax` more of the deferred ones. */
  sweep(count: number, deferredMax: number): void {
    this.#sweepDue += count;
    if (this.#sweepDue >= RUN_BUCKETS) this.#sweepUpTo(count + RUN_BUCKETS + deferredMax);
  }

  #sweepUpTo(countMax: number): void {
    const overdue = this.#sweepDue - Math.floor(this.bucketCount * SWEEP_LAG_MAX);
    const count = Math.max(overdue, Math.min(this.#sweepDue, countMax));
    this.#sweepDue -= count;
    if (this.#old !== undefined) {
      this.#rehash(count);
      return;
    }
    const table = this.#table;
    const records = this.#records;
    const end = table.length;
    let at = this.#cursor;
    for (let left = count | 0; left > 0; left--) {
      if (at === end) {
        at = 0;
        this.sweepEnds++;
      }
      const position = table[at + 1]!;
      if (position !== 0 && records.isStale(position)) this.#remove(table, at);
      else at += 2;
    }
    this.#cursor = at;
  }

  #tableOf(hash: number): Int32Array {
    const old = this.#old;
    return old === undefined || ((hash << 1) & (old.length - 1)) < this.#cursor ? this.#table : old;
  }

  #setEntryCountMax(): void {
    const load = this.bucketCount === this.#bucketCountMax ? LOAD_MAX : LOAD_GROWTH;
    this.#entryCountMax = this.#old === undefined ? Math.floor(this.bucketCount * load) : -1;
  }

  /** Begins a rehash, or continues it by `count` buckets. */
  #rehash(count: number): void {
    const old = this.#old ?? this.#beginRehash();
    const run = Math.min(RUN_BUCKETS, old.length >>> 1);
    for (this.#rehashDue += count; this.#rehashDue >= run; this.#rehashDue -= run) {
      if (this.#cursor % PAGING_WORDS === 0) this.#exchangePages(old);
      this.#rehashUpTo(old, this.#cursor + 2 * run);
      if (this.#cursor < old.length) continue;
      this.#endRehash(old);
      return;
    }
  }

  #beginRehash(): Int32Array {
    const old = this.#table;
    this.#old = old;
    this.#table = new Int32Array(Math.min(old.length * GROWTH_FACTOR, 2 * this.#bucketCountMax));
    this.#cursor = 0;
    this.#rehashDue = 0;
    this.#setEntryCountMax();
    return old;
  }

  /** Copies the entries whose home is in [cursor, end). They stay in the old table, since probes for others pass over them. */
  #rehashUpTo(old: Int32Array, end: number): void {
    const table = this.#table;
    const mask = table.length - 1;
    const oldMask = old.length - 1;
    const start = this.#cursor;
    for (let from = start; from < start + old.length; from += 2) {
      const position = old[(from & oldMask) + 1]!;
      if (position === 0) {
        if (from >= end) break;
        continue;
      }
      const hash = old[from & oldMask]!;
      const home = (hash << 1) & oldMask;
      if (home < start || home >= end) continue;
      if (this.#records.isStale(position)) {
        this.#entryCount--;
        continue;
      }
      let at = (hash << 1) & mask;
      while (table[at + 1] !== 0) at = (at + 2) & mask;
      table[at] = hash;
      table[at + 1] = position;
    }
    this.#cursor = end;
  }

  /** Releases the old table's pages before the cursor, and takes the new one's after it: one call costs less than their faults. */
  #exchangePages(old: Int32Array): void {
    const cursor = this.#cursor;
    // The last probe run may continue at the start of the table.
    let wrappedEnd = 0;
    while (old[wrappedEnd + 1] !== 0) wrappedEnd += 2;
    // The ranges overlap, since only whole pages count.
    releasePages(bytesOf(old, Math.max(wrappedEnd, cursor - 2 * PAGING_WORDS), cursor));
    for (let at = cursor; at < this.#table.length; at += old.length)
      touchPages(pagesOf(bytesOf(this.#table, at, at + 1.5 * PAGING_WORDS)));
  }

  #endRehash(old: Int32Array): void {
    releasePages(bytesOf(old, Math.max(0, old.length - 2 * PAGING_WORDS), old.length));
    this.#old = undefined;
    this.#cursor = this.#table.length;
    if (this.#entryCount > this.#bucketCountMax * LOAD_REHASHED_MAX) this.#bucketCountMax *= 2;
    this.#setEntryCountMax();
  }

  /** Empties a bucket and moves later ones of the probe run back over it. */
  #remove(table: Int32Array, bucket: number): void {
    const mask = table.length - 1;
    let hole = bucket;
    for (let next = (hole + 2) & mask; table[next + 1] !== 0; next = (next + 2) & mask) {
      const home = (table[next]! << 1) & mask;
      // An entry must not move before its home.
      if (((next - home) & mask) < ((next - hole) & mask)) continue;
      table[hole] = table[next]!;
      table[hole + 1] = table[next + 1]!;
      hole = next;
    }
    table[hole] = 0;
    table[hole + 1] = 0;
    this.#entryCount--;
  }
}

const firstPosition = (table: Int32Array, mask: number, hash: number): number => {
  let at = (hash << 1) & mask;
  while (table[at] !== hash && table[at + 1] !== 0) at = (at + 2) & mask;
  return table[at + 1]!;
};

const bytesOf = (table: Int32Array, startWord: number, endWord: number): Uint8Array =>
  new Uint8Array(table.buffer).subarray(4 * startWord, 4 * endWord);
