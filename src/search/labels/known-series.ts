/**
 * The entries of the index of labels whose series a query has found alive: their keys, slots and expiry times, in columns.
 *
 * The index itself learns of no deletion. So while this cache exists, each write looks for the hash of its key in a small table. An entry
 * is forgotten unless the key is still a series with labels and the same expiry. A series without a place in the table is not cached.
 *
 * Hot: noteWrite() runs for each written key.
 */
import type { DerivedCache } from "../../base/memory/derived-memory.ts";
import type { RecordView } from "../../lsm/keys/order-key.ts";
import { NumberColumn, TextColumn } from "../caches/columns.ts";
import type { LabelIndex, SeriesCache } from "../index/label-index.ts";
import type { SearchIndex } from "../index/search-index.ts";
import type { Candidate } from "./label-filter.ts";

/** A bucket is one cache line: eight pairs of a hash and a document + 1. */
const BUCKET_WORDS = 16;
/** The average for a new table. It is replaced at twice as many. */
const BUCKET_DOCUMENTS = 3;

export class KnownSeries implements SeriesCache, DerivedCache {
  usedMs = 0;
  readonly #labels: LabelIndex;
  readonly #index: SearchIndex;
  readonly #bucketCount: number;
  readonly #table: Int32Array;
  readonly #keys: TextColumn;
  readonly #slots: NumberColumn;
  readonly #expiries: NumberColumn;

  /** Returns undefined if there is no memory for it. REQUIRES: `index` is that of `labels`, and is open. */
  static of(labels: LabelIndex, index: SearchIndex): KnownSeries | undefined {
    const { memory } = index.cacheHost;
    const bucketCount = Math.ceil(index.root.numbersGiven / BUCKET_DOCUMENTS);
    const bytes = bucketCount * BUCKET_WORDS * Int32Array.BYTES_PER_ELEMENT;
    if (labels.cache instanceof KnownSeries && 2 * labels.cache.#bucketCount >= bucketCount) {
      labels.cache.usedMs = memory.nowMs;
      return labels.cache;
    }
    labels.dropCache();
    if (!memory.makeRoom(bytes)) return undefined;
    const known = new KnownSeries(labels, index, bucketCount);
    memory.take(known, bytes);
    labels.useCache(known);
    return known;
  }

  private constructor(labels: LabelIndex, index: SearchIndex, bucketCount: number) {
    this.#labels = labels;
    this.#index = index;
    this.#bucketCount = bucketCount;
    this.#table = new Int32Array(bucketCount * BUCKET_WORDS);
    this.#keys = new TextColumn(index.cacheHost);
    this.#slots = new NumberColumn(index.cacheHost);
    this.#expiries = new NumberColumn(index.cacheHost);
    index.watcher = {
      noteDocument: (document) => this.#forget(document),
      notePosting: () => undefined,
    };
  }

  /** It knows and takes nothing afterwards. */
  discard(): void {
    this.#labels.cache = undefined;
    this.#index.watcher = undefined;
    for (const column of [this.#keys, this.#slots, this.#expiries]) column.clear();
  }

  /** Returns undefined unless the series is known to be alive at `nowMs`, in a slot that is served. */
  keyOf(document: number, nowMs: number, isServed: (slot: number) => boolean): string | undefined {
    const slot = this.#slots.get(document);
    const expiry = this.#expiries.get(document);
    if (slot === undefined || expiry === undefined || !isServed(slot)) return undefined;
    return expiry === 0 || expiry > nowMs ? this.#keys.get(document) : undefined;
  }

  /** Remembers a root that has just been read. REQUIRES: the candidate is still the document's, and the postings have its labels. */
  put({ document, key, slot }: Candidate, { hash, expiry }: RecordView): void {
    if (this.#labels.cache !== this) return;
    const table = this.#table;
    this.usedMs = this.#index.cacheHost.memory.nowMs;
    this.#forget(document);
    for (let at = this.#bucketOf(hash), end = at + BUCKET_WORDS; at < end; at += 2) {
      if (table[at + 1] !== 0 && this.#keys.has(table[at + 1]! - 1)) continue;
      table[at] = hash;
      table[at + 1] = document + 1;
      this.#keys.put(document, key);
      this.#slots.put(document, slot);
      this.#expiries.put(document, expiry);
      return;
    }
  }

  noteWrite(hash: number): void {
    const table = this.#table;
    for (let at = this.#bucketOf(hash), end = at + BUCKET_WORDS; at < end; at += 2) {
      const document = table[at + 1]! - 1;
      if (table[at] !== (hash | 0) || document < 0) continue;
      if (this.#labels.writtenExpiry() === this.#expiries.get(document)) continue;
      this.#forget(document);
      table[at + 1] = 0;
    }
  }

  #bucketOf(hash: number): number {
    return ((hash >>> 1) % this.#bucketCount) * BUCKET_WORDS;
  }

  #forget(document: number): void {
    this.#keys.forget(document);
    this.#slots.forget(document);
    this.#expiries.forget(document);
  }
}
