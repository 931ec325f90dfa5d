/**
 * What the memtable keeps per resident segment, beside the arena: its records in order, the chains that scans follow,
 * and what its records change in the counts (memtable.ts).
 */

import { BitSet } from "../../base/memory/bit-set.ts";
import { releasePages } from "../../base/memory/memory-pages.ts";
import { lookAtPassing } from "../../base/memory/passing-buffer.ts";
import { hashAt, isOfLogOnly, slotAt, typeAt } from "../../base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../base/slots/database.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { deadSetBytes, OFFSET_COUNT_UNKNOWN } from "./flush-source.ts";
import { IMAGE_PATCH } from "./region.ts";

/** Chains in the order of positions: slot << 6 | top 6 bits of the hash. */
export const SLOT_CHAINS = 64;
export const CHAIN_COUNT = STORED_SLOT_COUNT * SLOT_CHAINS;
const CHAIN_HASH_SHIFT = 26;
const CHAIN_SLOT_SHIFT = 6;
/** `next` of a record that is in no chain. Links are ordinal + 1, 0 ends a chain. */
const NOT_CHAINED = 0xffffffff;
/**
 * Mean record size that a segment's arrays and the buckets are sized for: a segment of smaller records closes early, and
 * the keys of all segments fill two thirds of the buckets.
 */
const RECORD_BYTES_EXPECTED_MIN = 96;
/** Short units leave a segment with fewer images than this share of its size and these bytes. */
const HEAVY_SHARE = 1.25;
const HEAVY_SLACK_BYTES = 512 * 1024;
/** The memory keeper looks after so many bytes of an undo. */
const LOOK_BYTES = 2 << 20;

/** Memory that positions point into (region.ts). One class serves segments and images, so that a lookup meets one shape. */
export class Region {
  readonly shared: SharedArrayBuffer;
  readonly bytes: Buffer;
  readonly words: Int32Array;
  readonly view: DataView;
  readonly hasImages: boolean;
  base = 0;
  /** The segment whose records or patches have made the content; undefined if that only repeats tables. */
  segment: MemorySegment | undefined = undefined;
  /** The following are of images only: used bytes, their number, and the bytes of those that were replaced. */
  end = 0;
  count = 0;
  replacedBytes = 0;
  /** The size of the earlier arenas of its segment. */
  bytesBefore = 0;
  /** A range deletion has come since the first of them. */
  hasHidden = false;

  constructor(shared: SharedArrayBuffer, hasImages: boolean) {
    this.shared = shared;
    this.bytes = Buffer.from(shared);
    this.words = new Int32Array(shared);
    this.view = new DataView(shared);
    this.hasImages = hasImages;
  }

  offsetOf(position: number): number {
    return (position - this.base) << 3;
  }

  positionOf(offset: number): number {
    return (this.base + (offset >>> 3)) | 0;
  }

  /** Where the log has the last change of the record at `position`; 0 for a clean image. Hot. */
  loggedAt(position: number): number {
    if (!this.hasImages) return position;
    if (this.segment === undefined) return 0;
    return this.words[(this.offsetOf(position) >>> 2) + IMAGE_PATCH]!;
  }
}

/** By place (region.ts). */
export type Regions = readonly (Region | undefined)[];

/** Records behind which a segment takes no more units. One unit may have more than that. */
export function segmentRecordsMax(segmentBytes: number): number {
  return Math.floor(segmentBytes / RECORD_BYTES_EXPECTED_MIN);
}

const SAMPLES_MAX = 2048;
const GOLDEN_RATIO = 0.618_033_988_75;

/**
 * Visits a sample of the ordinals [start, end), or all if they are few. `weight` is the number that one stands for. The steps are
 * uneven, since clients often write in a fixed rhythm.
 */
export function eachSample(
  start: number,
  end: number,
  visit: (ordinal: number, weight: number) => void,
): void {
  const stride = Math.ceil((end - start) / SAMPLES_MAX);
  for (let from = start, step = 0; from < end; from += stride, step++) {
    const weight = Math.min(stride, end - from);
    visit(from + Math.floor(((step * GOLDEN_RATIO) % 1) * weight), weight);
  }
}

/** The arena of a segment, as the log provides it. */
export interface SegmentArena {
  readonly number: number;
  readonly shared: SharedArrayBuffer;
  readonly bytes: Buffer;
  readonly words: Int32Array;
}

/** What the memtable keeps per resident segment. Reused with its arena. */
export class MemorySegment {
  offsetsShared = new SharedArrayBuffer(0);
  offsets = new Uint32Array(this.offsetsShared);
  next = new Uint32Array(0);
  /** Records that a later one of this group has overwritten: a flush of the whole group passes over them (flush-source.ts). */
  deadShared = new SharedArrayBuffer(0);
  dead = new Uint8Array(this.deadShared);
  deadCount = 0;
  /** Its patches and receipts. */
  patchCount = 0;
  /** The arenas of its dirty images (images.ts), and their bytes up to the end of the last image. */
  readonly images: Region[] = [];
  imageBytes = 0;
  /** Its share of Memtable.copiedBytes. */
  copiedBytes = 0;
  /** Segments of one group are flushed together. */
  group = 0;
  /** Covers the first key space until widenChains(). */
  chains = new Uint32Array(SLOT_COUNT * SLOT_CHAINS);
  /** A bit for each chain that may have a live key, the lowest first. A scan that finds none clears it. */
  readonly usedChains = new BitSet(CHAIN_COUNT);
  arena: SegmentArena | undefined = undefined;
  /** The position of the arena's first byte (region.ts). */
  base = 0;
  recordCount = 0;
  firstSequence = 0;
  /** Exact change of the live keys per slot by this segment's records, but for records with a count mark. */
  readonly knownDeltas: Float64Array;
  /** Records with a count mark. */
  unknownCounts = 0;
  /** Records before this ordinal have had their marks resolved into knownDeltas. */
  resolvedRecords = 0;
  /** Records that carry an expiry. */
  expiringCount = 0;
  /** The latest expiry of a record, units that were taken back included; 0 without any. */
  latestExpiry = 0;
  /** No record that is still to be removed expires before this (store/upkeep/expiry-sweep.ts). */
  dueMs = Number.POSITIVE_INFINITY;
  /** It holds a deletion of all keys, or of some slots: 1 for each of them. */
  hasRangeDeletion = false;
  readonly deletedSlots: Uint8Array;
  readonly #segmentBytes: number;
  readonly #recordsMax: number;

  constructor(segmentBytes: number, slotCount: number) {
    this.#segmentBytes = segmentBytes;
    this.#recordsMax = segmentRecordsMax(segmentBytes);
    this.#resize(this.#recordsMax);
    this.knownDeltas = new Float64Array(slotCount);
    this.deletedSlots = new Uint8Array(slotCount);
  }

  attach(arena: SegmentArena, firstSequence: number, group: number): void {
    const deadBytes = deadSetBytes(arena.bytes.length);
    if (this.dead.length === deadBytes) this.dead.fill(0);
    else this.#replaceDead(deadBytes);
    this.arena = arena;
    this.group = group;
    this.deadCount = 0;
    this.patchCount = 0;
    this.copiedBytes = 0;
    this.recordCount = 0;
    this.firstSequence = firstSequence;
    this.unknownCounts = 0;
    this.resolvedRecords = 0;
    this.expiringCount = 0;
    this.latestExpiry = 0;
    this.dueMs = Number.POSITIVE_INFINITY;
    if (this.hasRangeDeletion) this.deletedSlots.fill(0);
    this.hasRangeDeletion = false;
    this.chains.fill(0);
    this.usedChains.clear();
    this.knownDeltas.fill(0);
  }

  /** Gives back what a unit of many records has added. REQUIRES: no thread reads the segment any more. */
  detach(): void {
    this.arena = undefined;
    if (this.offsets.length === this.#recordsMax) return;
    const { offsetsShared, next } = this;
    this.#resize(this.#recordsMax);
    releasePages(new Uint8Array(offsetsShared));
    releasePages(new Uint8Array(next.buffer));
  }

  #replaceDead(bytes: number): void {
    releasePages(this.dead);
    this.deadShared = new SharedArrayBuffer(bytes);
    this.dead = new Uint8Array(this.deadShared);
  }

  /** The position of the record at `offset` of the arena. */
  positionOf(offset: number): number {
    return (this.base + (offset >>> 3)) | 0;
  }

  /** Makes room for the chains of all key spaces. */
  widenChains(): void {
    if (this.chains.length === CHAIN_COUNT) return;
    const chains = new Uint32Array(CHAIN_COUNT);
    chains.set(this.chains);
    this.chains = chains;
  }

  /** The first link of a chain; 0 if it is empty. */
  headOf(chain: number): number {
    return chain < this.chains.length ? this.chains[chain]! : 0;
  }

  /** Makes a record the head of its chain. */
  chain(ordinal: number, slot: number, hash: number): void {
    const chain = (slot << CHAIN_SLOT_SHIFT) | (hash >>> CHAIN_HASH_SHIFT);
    this.next[ordinal] = this.chains[chain]!;
    this.chains[chain] = ordinal + 1;
    this.usedChains.add(chain);
  }

  /** Called when a key that is in its chain is written again. */
  markUsed(slot: number, hash: number): void {
    const chain = (slot << CHAIN_SLOT_SHIFT) | (hash >>> CHAIN_HASH_SHIFT);
    this.usedChains.add(chain);
  }

  /**
   * Calls `visit(offset)` with the first record of each key of one chain, newest first: at most a few
   * thousand even when all keys share a slot.
   */
  eachInChain(chain: number, visit: (offset: number) => void): void {
    let link = this.headOf(chain);
    while (link !== 0) {
      visit(this.offsets[link - 1]! & ~OFFSET_COUNT_UNKNOWN);
      link = this.next[link - 1]!;
    }
  }

  /** Forgets all but the first `recordCount` records. */
  cutBack(recordCount: number): void {
    const words = this.arena!.words;
    let lookedOffset = 0;
    for (let ordinal = this.recordCount - 1; ordinal >= recordCount; ordinal--) {
      const offset = this.offsets[ordinal]! & ~OFFSET_COUNT_UNKNOWN;
      lookedOffset ||= offset;
      // If a file backs the arena, these reads bring all of it back into memory.
      if (lookedOffset - offset >= LOOK_BYTES) {
        lookedOffset = offset;
        lookAtPassing();
      }
      if (isOfLogOnly(typeAt(words, offset))) this.patchCount--;
      const next = this.next[ordinal]!;
      if (next === NOT_CHAINED) continue;
      const hash = hashAt(words, offset);
      const chain = (slotAt(words, offset) << CHAIN_SLOT_SHIFT) | (hash >>> CHAIN_HASH_SHIFT);
      this.chains[chain] = next;
      if (next === 0) this.usedChains.delete(chain);
    }
    this.recordCount = recordCount;
  }

  noteExpiry(expiry: number): void {
    this.expiringCount++;
    this.noteDue(expiry);
  }

  /** A key or a field expires at this time, unless it is 0. */
  noteDue(expiry: number): void {
    if (expiry === 0) return;
    if (expiry < this.dueMs) this.dueMs = expiry;
    if (expiry > this.latestExpiry) this.latestExpiry = expiry;
  }

  /** About how many buckets point to its records and images. */
  get indexedCount(): number {
    const wholeCount = this.recordCount - this.patchCount - this.deadCount;
    return this.images.reduce((sum, { count }) => sum + count, wholeCount);
  }

  /** About how much of it a flush would write, as a share of a segment. */
  get liveShare(): number {
    const { images, imageBytes, recordCount } = this;
    const segmentBytes = this.#segmentBytes;
    const liveBytes = images.reduce((sum, { replacedBytes }) => sum - replacedBytes, imageBytes);
    const ofRecords = 1 - (this.patchCount + this.deadCount) / Math.max(1, recordCount);
    return liveBytes / segmentBytes + ofRecords * Math.max(0, 1 - imageBytes / segmentBytes);
  }

  /** Whether it takes no more units when its log has `logBytes`. Images count towards its size. */
  isFull(logBytes: number): boolean {
    return this.recordCount >= this.#recordsMax || this.isFullOfImages(logBytes);
  }

  /** Whether its last unit has made far more images than a segment holds. */
  get isHeavy(): boolean {
    return this.imageBytes > this.#segmentBytes * HEAVY_SHARE + HEAVY_SLACK_BYTES;
  }

  isFullOfImages(logBytes: number): boolean {
    return this.imageBytes > 0 && logBytes + this.imageBytes >= this.#segmentBytes;
  }

  /** Adds the record at `offset`, in no chain, and returns its ordinal. A reader of earlier records keeps the arrays that it has. */
  add(offset: number): number {
    if (this.recordCount === this.offsets.length) this.#resize(2 * this.recordCount);
    const ordinal = this.recordCount++;
    this.offsets[ordinal] = offset;
    this.next[ordinal] = NOT_CHAINED;
    return ordinal;
  }

  #resize(records: number): void {
    const { offsets, next } = this;
    const kept = Math.min(records, offsets.length);
    this.offsetsShared = new SharedArrayBuffer(records * 4);
    this.offsets = new Uint32Array(this.offsetsShared);
    this.offsets.set(offsets.subarray(0, kept));
    this.next = new Uint32Array(records);
    this.next.set(next.subarray(0, kept));
  }
}
