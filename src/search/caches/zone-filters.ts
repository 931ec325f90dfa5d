/**
 * A Bloom filter of the words and stems in each full zone (index/index-trees.ts), so that a rare word seeks only in its own zones.
 * A write only adds to a filter, which is harmless if the write is taken back. While memory is plentiful, a filter also gets
 * the postings of its rare words.
 */
import type { DerivedCache } from "../../base/memory/derived-memory.ts";
import { type DocumentSink, type PostingRun, ZONE_SHIFT } from "../index/index-trees.ts";
import type { SearchIndex } from "../index/search-index.ts";
import { RARE_WORDS_BYTES_MAX, RareWords } from "./rare-words.ts";

/** A zone gets its filter after so many seeks that found nothing. */
const VAIN_SEEKS_MIN = 16;
/** A filter is made with this size, and then folded until it has about so many bits a term. */
const WORDS_MAX = 1 << 16;
const WORDS_MIN = 64;
const BITS_PER_TERM = 16;
const STEP_ITEMS = 512;
const FNV_BASIS = 0x811c9dc5 | 0;
const FNV_PRIME = 0x01000193;

export function hashOfTerm(term: string): number {
  let hash = FNV_BASIS;
  for (let at = 0; at < term.length; at++) hash = Math.imul(hash ^ term.charCodeAt(at), FNV_PRIME);
  return hash ^ (hash >>> 15);
}

/** Three bits of one word. */
function bitsOf(hash: number): number {
  const mixed = Math.imul(hash, 0x9e3779b1);
  return (1 << (mixed >>> 27)) | (1 << (mixed >>> 22)) | (1 << (mixed >>> 17));
}

class ZoneFilter implements DerivedCache {
  usedMs = 0;
  words = new Int32Array(WORDS_MAX);
  rareWords: RareWords | undefined = undefined;
  termCount = 0;
  isReady = false;
  /** Where the scan that fills it continues. */
  next: string | undefined = undefined;
  readonly discard: () => void;

  constructor(discard: () => void) {
    this.discard = discard;
  }

  has(hash: number): boolean {
    return (~this.words[hash & (this.words.length - 1)]! & bitsOf(hash)) === 0;
  }

  get bytes(): number {
    return this.words.byteLength + (this.rareWords?.bytes ?? 0);
  }

  /** Returns true if the term is surely new. */
  add(hash: number): boolean {
    if (this.has(hash)) return false;
    this.termCount++;
    this.words[hash & (this.words.length - 1)]! |= bitsOf(hash);
    return true;
  }

  /** A term that is new here has no earlier run. */
  readonly addRun = (term: string, run: PostingRun): void => {
    const hash = hashOfTerm(term);
    if (this.add(hash) && run.isLast) this.rareWords?.add(term, hash, run);
  };

  /** Whether a new filter would be much better. */
  get isCrowded(): boolean {
    return (
      this.words.length < WORDS_MAX && this.termCount * BITS_PER_TERM > 3 * 32 * this.words.length
    );
  }

  finish(): void {
    let length = WORDS_MIN;
    while (length < WORDS_MAX && 32 * length < this.termCount * BITS_PER_TERM) length *= 2;
    const folded = new Int32Array(length);
    for (let at = 0; at < WORDS_MAX; at++) folded[at & (length - 1)]! |= this.words[at]!;
    this.words = folded;
    this.rareWords?.finish();
    this.isReady = true;
  }
}

export class ZoneFilters {
  readonly #index: SearchIndex;
  readonly #filters = new Map<number, ZoneFilter>();
  readonly #vainSeeks = new Map<number, number>();
  readonly #wanted = new Set<number>();

  constructor(index: SearchIndex) {
    this.#index = index;
  }

  /** Adds the term's documents in the zone. Returns false instead if that takes a seek. */
  read(zone: number, term: string, hash: number, into: DocumentSink): boolean {
    const filter = this.#filters.get(zone);
    if (filter === undefined || !filter.isReady) return false;
    filter.usedMs = this.#index.cacheHost.memory.nowMs;
    return (
      !filter.has(hash) || filter.rareWords?.read(term, hash, zone << ZONE_SHIFT, into) === true
    );
  }

  noteVainSeek(zone: number): void {
    if (zone >= this.#index.root.numbersGiven >>> ZONE_SHIFT || this.#filters.get(zone)?.isReady)
      return;
    const count = ((this.#vainSeeks.get(zone) ?? 0) + 1) % VAIN_SEEKS_MIN;
    this.#vainSeeks.set(zone, count);
    if (count > 0) return;
    this.#wanted.add(zone);
    this.#index.cacheHost.fillLater(this.#fillSome);
  }

  notePosting(term: string, document: number): void {
    const filter = this.#filters.get(document >>> ZONE_SHIFT);
    if (filter === undefined) return;
    const hash = hashOfTerm(term);
    if (!filter.add(hash)) filter.rareWords?.forget(term, hash);
    if (filter.isCrowded) this.#index.cacheHost.memory.discard(filter);
  }

  readonly #fillSome = (): boolean => {
    const [zone] = this.#wanted;
    const filter =
      zone === undefined ? undefined : (this.#filters.get(zone) ?? this.#addFilter(zone));
    if (filter === undefined) return false;
    filter.next = this.#index
      .open()
      .postings.visitWords(zone!, filter.next, STEP_ITEMS, filter.addRun);
    if (filter.next !== undefined) return true;
    filter.finish();
    this.#index.cacheHost.memory.take(filter, filter.bytes);
    this.#wanted.delete(zone!);
    return true;
  };

  #addFilter(zone: number): ZoneFilter | undefined {
    const { memory } = this.#index.cacheHost;
    if (!memory.makeRoom(WORDS_MAX * Int32Array.BYTES_PER_ELEMENT)) return undefined;
    const filter = new ZoneFilter(() => this.#filters.delete(zone));
    if (2 * (memory.usedBytes + filter.bytes + RARE_WORDS_BYTES_MAX) <= memory.capacityBytes)
      filter.rareWords = new RareWords();
    memory.take(filter, filter.bytes);
    this.#filters.set(zone, filter);
    return filter;
  }
}
