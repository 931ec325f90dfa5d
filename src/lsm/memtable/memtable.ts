/**
 * The memtable: an index over the records in the arenas of the resident segments, and over images (images.ts).
 *
 * One hash table (position-index.ts) serves all resident segments, so a lookup costs one probe however many segments
 * hold data that is not yet, or no longer only, in memory.
 * Positions of retired segments and deleted slots stay in it until they are swept (visibility.ts).
 *
 * Per segment there is, for flushes and scans (MemorySegment):
 *   offsets   u32 per record: its arena offset | OFFSET_COUNT_UNKNOWN
 *   next      u32 per record: the chain of keys first written to this segment, by (slot, top 6 bits of hash)
 *
 * All changes since `begin()` can be undone. Hot: no object per key, so the collector has nothing to walk.
 */

import { assert } from "../../base/assert.ts";
import {
  expiryAt,
  flagsAt,
  hashAt,
  keyBytesAt,
  keyStartAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
  valueBytesAt,
} from "../../base/record/record.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { KeyQuery, RecordView } from "../keys/order-key.ts";
import { OFFSET_COUNT_UNKNOWN } from "./flush-source.ts";
import { ImageWriter } from "./image-writer.ts";
import { type ImageIndex, Images } from "./images.ts";
import { type MemorySegment, Region, segmentRecordsMax } from "./memory-segment.ts";
import { PositionIndex, SWEPT_PER_RECORD } from "./position-index.ts";
import { IMAGE_ORIGIN, IMAGE_PLACES, PLACE_BYTES, PLACE_COUNT, PLACE_SHIFT } from "./region.ts";
import { Replacements } from "./replacements.ts";
import { Visibility } from "./visibility.ts";
import { Warmer } from "./warmer.ts";

/** A unit sweeps a deferred bucket for every 16 of its bytes, so that a segment of a few long units does its share. */
const SWEPT_BYTES_SHIFT = 4;
/** All buckets are swept while a quarter of the positions are given out: no stale one is ever taken for a new one. */
const SWEEPS_PER_TURN = 4;
/** Clean images fill a table at its largest up to this share. The rest is for stale buckets. */
const LOAD_WITH_CLEAN = 0.68;
const SEGMENT_PLACES = PLACE_COUNT - IMAGE_PLACES;
/** All buckets are swept while so many places of images are taken. */
const SWEEP_IMAGE_PLACES = IMAGE_PLACES / 16;

export class Memtable implements ImageIndex {
  readonly images: Images;
  readonly imageWriter: ImageWriter;
  readonly warmer: Warmer;
  readonly #visibility: Visibility;
  readonly #replacements: Replacements;
  readonly #segmentBytes: number;
  readonly #index: PositionIndex;
  readonly regions: (Region | undefined)[] = new Array(PLACE_COUNT).fill(undefined);
  /** The resident ones, oldest first. */
  readonly #segments: MemorySegment[] = [];
  /** Places that segments have skipped, or have taken beyond those of an ordinary one. */
  #extraPlaces = 0;
  #unitFirstRecord = 0;
  #unitUnknownCounts = 0;
  #unitExpiring = 0;
  #unitImageBytes = 0;
  #active: MemorySegment | undefined = undefined;
  /** Grows when a record with a sub-key comes or changes, and when any records go. Pages that are kept elsewhere are stale then. */
  partsStamp = 0;
  /** Bytes that edits have copied so far. A flush writes them, though the log lacks them. */
  copiedBytes = 0;
  /** False if all records so far have been of the first key space. */
  hasOtherSpaces = false;

  /** Both are powers of two. */
  constructor(segmentBytes: number, bucketCountMax: number) {
    assert((segmentBytes & (segmentBytes - 1)) === 0, "segment size is not a power of two");
    this.#segmentBytes = segmentBytes;
    this.#visibility = new Visibility(this.regions);
    this.#index = new PositionIndex(this.#visibility, bucketCountMax);
    this.#replacements = new Replacements(this.regions, this.#index);
    this.warmer = new Warmer(this.regions, this.#index);
    this.images = new Images(this, segmentBytes);
    this.imageWriter = new ImageWriter(this, this.images, this.#index);
  }

  get active(): MemorySegment {
    return this.#active!;
  }

  get memoryBytes(): number {
    return this.#index.memoryBytes;
  }

  get sweepEnds(): number {
    return this.#index.sweepEnds;
  }

  get cleanCountMax(): number {
    let count =
      this.#index.bucketCountMax * LOAD_WITH_CLEAN - segmentRecordsMax(this.#segmentBytes);
    for (const segment of this.#segments)
      if (segment !== this.#active) count -= segment.indexedCount;
    return count;
  }

  onPlaceTaken(): void {
    this.#index.deferSweep(1 / SWEEP_IMAGE_PLACES);
  }

  onDropped(): void {
    this.partsStamp++;
  }

  /** More segments are resident than the table was limited for. A power of two. */
  allow(bucketCountMax: number): void {
    this.#index.allow(bucketCountMax);
  }

  /** See PositionIndex.shrink(). REQUIRES: no unit is open during a step. */
  shrinkIndex(bucketCountMax: number): Generator<void> {
    return this.#index.shrink(bucketCountMax);
  }

  /** Makes room for about `keys` keys, before recovery inserts the first. */
  reserve(keys: number): void {
    this.#index.reserve(keys);
  }

  /** Makes `segment` the one that insert() writes to. */
  activate(segment: MemorySegment): void {
    const { number, shared } = segment.arena!;
    const ordinarySpan = Math.ceil(this.#segmentBytes / PLACE_BYTES);
    const span = Math.max(ordinarySpan, Math.ceil(shared.byteLength / PLACE_BYTES));
    const next = (number * ordinarySpan + this.#extraPlaces) % SEGMENT_PLACES;
    const skipped = next + span > SEGMENT_PLACES ? SEGMENT_PLACES - next : 0;
    const first = IMAGE_PLACES + ((next + skipped) % SEGMENT_PLACES);
    this.#extraPlaces += skipped + span - ordinarySpan;
    const turns = (skipped + span) / SEGMENT_PLACES;
    this.#index.deferSweep(SWEEPS_PER_TURN * turns);
    this.#index.sweep(0, 0);
    const region = new Region(shared, false);
    region.base = segment.base = first << PLACE_SHIFT;
    region.segment = segment;
    for (let place = first; place < first + span; place++) {
      assert(this.regions[place] === undefined, "two resident segments share a position range");
      this.regions[place] = region;
    }
    this.#segments.push(segment);
    this.#active = segment;
    this.#replacements.trim();
    this.begin();
  }

  /** Forgets a segment: its keys are found in tables from now on. REQUIRES: no open unit. */
  retire(segment: MemorySegment): void {
    assert(this.segmentAt(segment.base) === segment, "the retired segment is not resident");
    this.partsStamp++;
    this.#visibility.dropFloorsIn(segment);
    let place = segment.base >>> PLACE_SHIFT;
    while (this.regions[place]?.segment === segment) this.regions[place++] = undefined;
    this.#segments.splice(this.#segments.indexOf(segment), 1);
    this.images.retire(segment);
  }

  /** Gives back the memory of all images. REQUIRES: nothing is looked up any more. */
  releaseImages(): void {
    for (const segment of this.#segments) this.images.cutBack(segment, 0);
    this.images.shrinkTo(0);
  }

  /** Whether slots [startSlot, endSlot) hold all records. */
  isWithin(startSlot: number, endSlot: number): boolean {
    return startSlot === 0 && endSlot >= SLOT_COUNT && !this.hasOtherSpaces;
  }

  /** Hides everything written before `position`: all keys were deleted. Returns what undoes it. */
  hideBefore(position: number): () => void {
    this.#hideImages();
    return this.#visibility.hideBefore(position);
  }

  /** The same for the records of slots [startSlot, endSlot). */
  hideSlotsBefore(startSlot: number, endSlot: number, position: number): () => void {
    this.#hideImages();
    return this.#visibility.hideSlotsBefore(startSlot, endSlot, position);
  }

  /** No floor hides a clean image. So they go now, and the dirty ones with their segments. An undo need not bring them back. */
  #hideImages(): void {
    this.images.dropClean();
    for (const { images } of this.#segments) for (const arena of images) arena.hasHidden = true;
  }

  /** Starts a unit: what is inserted from here on can be undone by undo(). */
  begin(): void {
    this.#replacements.begin();
    this.#visibility.settle();
    const active = this.#active!;
    this.#unitFirstRecord = active.recordCount;
    this.#unitUnknownCounts = active.unknownCounts;
    this.#unitExpiring = active.expiringCount;
    this.#unitImageBytes = active.imageBytes;
  }

  /** Bytes of the images that the open unit has made. */
  get unitImageBytes(): number {
    return this.#active!.imageBytes - this.#unitImageBytes;
  }

  /** Whether the open unit has made the image at `position`. REQUIRES: that belongs to the active segment. */
  isImageOfUnit(position: number): boolean {
    const region = this.regionAt(position);
    return region.bytesBefore + region.offsetOf(position) > this.#unitImageBytes;
  }

  /** Position of the newest record of (key, sub-key), or 0. Hot. */
  find(query: KeyQuery, indexHash: number): number {
    return this.#index.find(query, indexHash);
  }

  /** Whether the region of `position` is resident, and no deletion hides its record. */
  isVisible(position: number): boolean {
    return this.#visibility.isVisible(position);
  }

  /** The memory of a position that find() has returned. */
  regionAt(position: number): Region {
    return this.regions[position >>> PLACE_SHIFT]!;
  }

  /** The segment that has written the record at `position`; undefined for a clean image. */
  segmentAt(position: number): MemorySegment | undefined {
    return this.regionAt(position).segment;
  }

  /** Where the log has the last change of the record at `position`; 0 for a clean image. Hot. */
  loggedAt(position: number): number {
    return this.regionAt(position).loggedAt(position);
  }

  /** Where the log has the expiry of the record at `position`, in a whole record or in a patch; 0 if a table has. */
  originOf(position: number): number {
    if (position === 0) return 0;
    const region = this.regionAt(position);
    if (!region.hasImages) return position;
    if (region.segment === undefined) return 0;
    const origin = region.words[(region.offsetOf(position) >>> 2) + IMAGE_ORIGIN]!;
    // A new image must not inherit a position of a retired segment: a later segment gets that position.
    return this.regions[origin >>> PLACE_SHIFT] === undefined ? 0 : origin;
  }

  /** Fills `view` from the record at `position`, except for the fingerprint and the sequence. */
  view(position: number, view: RecordView): void {
    const region = this.regionAt(position);
    const offset = region.offsetOf(position);
    const words = region.words;
    const keyStart = keyStartAt(words, offset);
    const keyEnd = keyStart + keyBytesAt(words, offset);
    const subKeyEnd = keyEnd + subKeyBytesAt(words, offset);
    view.bytes = region.bytes;
    view.type = typeAt(words, offset);
    view.flags = flagsAt(words, offset);
    view.slot = slotAt(words, offset);
    view.hash = hashAt(words, offset);
    view.expiry = expiryAt(words, offset);
    view.keyStart = keyStart;
    view.keyEnd = keyEnd;
    view.subKeyStart = keyEnd;
    view.subKeyEnd = subKeyEnd;
    view.valueStart = subKeyEnd;
    view.valueEnd = subKeyEnd + valueBytesAt(words, offset);
  }

  /** Type of the record at `position`, without filling a view. */
  typeAt(position: number): number {
    const region = this.regionAt(position);
    return typeAt(region.words, region.offsetOf(position));
  }

  /**
   * Indexes the record at `offset` of the active segment, whose key and sub-key `query` holds.
   * Returns the position of the record that was the newest of this key in memory, or 0.
   */
  insert(query: KeyQuery, indexHash: number, offset: number): number {
    const active = this.#active!;
    const ordinal = active.add(offset);
    const previous = this.replace(query, indexHash, active.positionOf(offset));
    const isPart = query.subKeyStart !== query.subKeyEnd;
    if (isPart) this.partsStamp++;
    else if (this.isActive(previous)) active.markUsed(query.slot, query.hash);
    else active.chain(ordinal, query.slot, query.hash);
    return previous;
  }

  /** Whether the active segment has written the record at `position`, which may be 0. */
  isActive(position: number): boolean {
    return position !== 0 && this.segmentAt(position) === this.#active;
  }

  /** Makes `position` that of the query. Returns the one that it had, or 0. */
  replace(query: KeyQuery, indexHash: number, position: number): number {
    if (query.slot >= SLOT_COUNT) {
      this.hasOtherSpaces = true;
      this.#active!.widenChains();
    }
    return this.#replacements.put(query, indexHash, position, this.#active!.group);
  }

  /** Counts the PATCH or RECEIPT record at `offset` of the active segment. If it `isFirst` there to change its key's own record, scans meet it. */
  insertPatch(offset: number, isFirst: boolean): void {
    const active = this.#active!;
    this.insertUnindexed(offset);
    active.patchCount++;
    if (!isFirst) return;
    const { words } = active.arena!;
    active.chain(active.recordCount - 1, slotAt(words, offset), hashAt(words, offset));
  }

  /** Marks the record inserted last: only tables know whether its key existed before. */
  markUnknown(): void {
    const active = this.#active!;
    active.offsets[active.recordCount - 1]! |= OFFSET_COUNT_UNKNOWN;
    active.unknownCounts++;
  }

  /** Counts a record that no key finds (a range deletion), so that ordinals and sequences stay in step. */
  insertUnindexed(offset: number): void {
    this.#active!.add(offset);
  }

  /** Takes back every insert() since begin(). */
  undo(): void {
    this.partsStamp++;
    const active = this.#active!;
    this.#replacements.undo(active.group);
    active.cutBack(this.#unitFirstRecord);
    this.images.cutBack(active, this.#unitImageBytes);
    active.unknownCounts = this.#unitUnknownCounts;
    active.expiringCount = this.#unitExpiring;
  }

  /** Removes stale buckets, as many as the unit that has ended may have made. */
  sweepForUnit(): void {
    this.#visibility.settle();
    const count = this.#replacements.count;
    if (count <= 1) {
      this.#index.sweep(SWEPT_PER_RECORD * count, 0);
      return;
    }
    const { offsets, recordCount } = this.#active!;
    const bytes = offsets[recordCount - 1]! - offsets[this.#unitFirstRecord]!;
    this.#index.sweep(
      Math.min(SWEPT_PER_RECORD * count, this.#index.bucketCount),
      Math.max(0, bytes >> SWEPT_BYTES_SHIFT) + this.unitImageBytes,
    );
  }
}
