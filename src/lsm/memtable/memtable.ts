/**
 * The memtable: an index over the records in the arenas of the resident segments, and over images (images.ts).
 *
 * One hash table (position-index.ts) serves all resident segments, so a lookup costs one probe however many segments
 * hold data that is not yet, or no longer only, in memory.
 *
 * A position whose region is gone, or that lies before `floor` (a deletion of all keys) or before the floor of its slot (a deletion
 * of slots), is stale: lookups pass over it, inserts reuse it, and `sweep` removes it long before positions wrap. A floor goes with
 * its segment: everything before it is no longer resident either. A dirty image counts as lying where its last patch does.
 *
 * Per segment there is, for flushes and scans (MemorySegment):
 *   offsets   u32 per record: its arena offset | OFFSET_COUNT_UNKNOWN
 *   next      u32 per record: the chain of keys first written to this segment, by (slot, top 6 bits of hash)
 *
 * All changes since `begin()` can be undone. Hot: no object per key, so the collector has nothing to walk.
 */

import { assert } from "../../base/assert.ts";
import { copyBytes, copyFewBytes, equalBytes, equalWords } from "../../base/bytes/bytes.ts";
import {
  alignRecord,
  expiryAt,
  flagsAt,
  hashAt,
  keyBytesAt,
  keyStartAt,
  RecordFlag,
  RecordType,
  recordBytes,
  recordBytesAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
  valueBytesAt,
  valueStartAt,
} from "../../base/record/record.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { KeyQuery, RecordView } from "../keys/order-key.ts";
import { markDead, OFFSET_COUNT_UNKNOWN, unmarkDead } from "./flush-source.ts";
import { type ImageIndex, Images } from "./images.ts";
import { type MemorySegment, Region, segmentRecordsMax } from "./memory-segment.ts";
import { type IndexedRecords, PositionIndex } from "./position-index.ts";
import {
  IMAGE_DEAD,
  IMAGE_ORDINAL,
  IMAGE_ORIGIN,
  IMAGE_PATCH,
  IMAGE_PLACES,
  IMAGE_PREFIX_BYTES,
  IMAGE_ROOM,
  IMAGE_ROOM_MASK,
  PLACE_BYTES,
  PLACE_COUNT,
  PLACE_SHIFT,
} from "./region.ts";
import { SlotFloors } from "./slot-floors.ts";

const CHAIN_HASH_SHIFT = 26;
const CHAIN_SLOT_SHIFT = 6;
/** `next` of a record that is in no chain. Links are ordinal + 1, 0 ends a chain. */
const NOT_CHAINED = 0xffffffff;
const UNDO_INITIAL = 64;
/** An undo log with more entries goes with the segment of the unit that needed it. */
const UNDO_KEPT = 1 << 16;
/** Buckets that are swept for each record, so that few are stale. */
const SWEPT_PER_RECORD = 8;
/** A unit sweeps a deferred bucket for every 16 of its bytes, so that a segment of a few long units does its share. */
const SWEPT_BYTES_SHIFT = 4;
/** All buckets are swept while a quarter of the positions are given out: no stale one is ever taken for a new one. */
const SWEEPS_PER_TURN = 4;
/** Keys that one call of warm() takes. */
export const WARMED_MAX = 64;
/** In the cache lines after a record's first: a key and a value of 80 bytes together end there. */
const SECOND_LINE_WORD = 16;
const THIRD_LINE_WORD = 24;
const PAGE_TYPES = (1 << RecordType.PACKED) | (1 << RecordType.CHUNK);
const WARMED_BYTES_MAX = 768;
/** Clean images fill a table at its largest up to this share. The rest is for stale buckets. */
const LOAD_WITH_CLEAN = 0.68;
const SEGMENT_PLACES = PLACE_COUNT - IMAGE_PLACES;
/** All buckets are swept while so many places of images are taken. */
const SWEEP_IMAGE_PLACES = IMAGE_PLACES / 16;
/** An image gets room for a quarter more, and for some elements at least, if the active segment has written its base. */
const ROOM_SHIFT = 2;
const ROOM_BYTES_MIN = 48;

export class Memtable implements ImageIndex, IndexedRecords {
  readonly images: Images;
  readonly #segmentBytes: number;
  readonly #index: PositionIndex;
  readonly regions: (Region | undefined)[] = new Array(PLACE_COUNT).fill(undefined);
  /** The resident ones, oldest first. */
  readonly #segments: MemorySegment[] = [];
  /** Places that segments have skipped, or have taken beyond those of an ordinary one. */
  #extraPlaces = 0;
  #floor = 0;
  #hasFloor = false;
  readonly #slotFloors = new SlotFloors();
  /** True while a deletion may still be undone: hidden records keep their entries. */
  #mayUnhide = false;
  /** For each insert of the open unit: index hash, position, and the key's position before. */
  #undo = new Int32Array(UNDO_INITIAL * 3);
  #undoCount = 0;
  #unitFirstRecord = 0;
  #unitUnknownCounts = 0;
  #unitExpiring = 0;
  #unitImageBytes = 0;
  #active: MemorySegment | undefined = undefined;
  readonly #warmPositions = new Int32Array(WARMED_MAX);
  /** Keeps the reads of warm() from being optimised away. */
  warmed = 0;
  /** Grows when a record with a sub-key comes or changes, and when any records go. Pages that are kept elsewhere are stale then. */
  partsStamp = 0;
  /** False if all records so far have been of the first key space. */
  hasOtherSpaces = false;

  /** Both are powers of two. */
  constructor(segmentBytes: number, bucketCountMax: number) {
    assert((segmentBytes & (segmentBytes - 1)) === 0, "segment size is not a power of two");
    this.#segmentBytes = segmentBytes;
    this.#index = new PositionIndex(this, bucketCountMax);
    this.images = new Images(this, segmentBytes);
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
    if (this.#undo.length > UNDO_KEPT * 3) this.#undo = new Int32Array(UNDO_INITIAL * 3);
    this.begin();
  }

  /** Forgets a segment: its keys are found in tables from now on. REQUIRES: no open unit. */
  retire(segment: MemorySegment): void {
    assert(this.segmentAt(segment.base) === segment, "the retired segment is not resident");
    this.partsStamp++;
    // Positions are compared within half of their range: a floor must not outlive what it hides.
    const isThere = (floor: number) => this.segmentAt(floor) === segment;
    if (this.#hasFloor && isThere(this.#floor)) this.#hasFloor = false;
    this.#slotFloors.drop(isThere);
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
    this.#mayUnhide = true;
    this.#hideImages();
    const floor = this.#floor;
    const hasFloor = this.#hasFloor;
    this.#floor = position;
    this.#hasFloor = true;
    return () => {
      this.#floor = floor;
      this.#hasFloor = hasFloor;
    };
  }

  /** The same for the records of slots [startSlot, endSlot). */
  hideSlotsBefore(startSlot: number, endSlot: number, position: number): () => void {
    this.#mayUnhide = true;
    this.#hideImages();
    return this.#slotFloors.raise(startSlot, endSlot, position);
  }

  /** No floor hides a clean image. So they go now, and the dirty ones with their segments. An undo need not bring them back. */
  #hideImages(): void {
    this.images.dropClean();
    for (const { images } of this.#segments) for (const arena of images) arena.hasHidden = true;
  }

  /** Starts a unit: what is inserted from here on can be undone by undo(). */
  begin(): void {
    this.#undoCount = 0;
    this.#mayUnhide = false;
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

  /** Position of the newest record of (key, sub-key), or 0. Hot. */
  find(query: KeyQuery, indexHash: number): number {
    return this.#index.find(query, indexHash);
  }

  /**
   * Reads the buckets and records that lookups of these hashes will need. The loads do not depend on each other, so
   * the processor waits for all of them about as long as for one. Each hash is XORed with `salt`. Returns true if one of the
   * records is PAGED.
   */
  warm(hashes: Int32Array, count: number, salt: number): boolean {
    const positions = this.#warmPositions;
    this.#index.guess(hashes, count, salt, positions);
    let touched = 0;
    let types = 0;
    for (let i = 0; i < count; i++) {
      const position = positions[i]!;
      const region = this.regions[position >>> PLACE_SHIFT];
      if (region === undefined || position === 0) {
        positions[i] = 0;
        continue;
      }
      const word = region.offsetOf(position) >>> 2;
      const { words } = region;
      types |= 1 << words[word]!;
      touched ^= words[word + SECOND_LINE_WORD]! ^ words[word + THIRD_LINE_WORD]!;
    }
    this.warmed = (types & PAGE_TYPES) === 0 ? touched : touched ^ this.#warmPages(count);
    return (types & (1 << RecordType.PAGED)) !== 0;
  }

  /** Reads the further lines of the records that warm() has met. A change of a page copies all of it. */
  #warmPages(count: number): number {
    let touched = 0;
    for (let i = 0; i < count; i++) {
      const position = this.#warmPositions[i]!;
      if (position === 0) continue;
      const region = this.regionAt(position);
      const { words } = region;
      const offset = region.offsetOf(position);
      const end = (offset + Math.min(WARMED_BYTES_MAX, recordBytesAt(words, offset))) >> 2;
      for (let word = end - 1; word > (offset >> 2) + THIRD_LINE_WORD; word -= SECOND_LINE_WORD)
        touched ^= words[word]!;
    }
    return touched;
  }

  /** The position that the last warm() has met for its hash number `index`; 0 if none. It may be that of another key. */
  warmedAt(index: number): number {
    return this.#warmPositions[index]!;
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
    const region = this.regionAt(position);
    if (!region.hasImages) return position;
    if (region.segment === undefined) return 0;
    return region.words[(region.offsetOf(position) >>> 2) + IMAGE_PATCH]!;
  }

  /** Where the log has the whole value that the record at `position` comes from, and so its expiry; 0 if a table has. */
  originOf(position: number): number {
    if (position === 0) return 0;
    const region = this.regionAt(position);
    if (!region.hasImages) return position;
    if (region.segment === undefined) return 0;
    return region.words[(region.offsetOf(position) >>> 2) + IMAGE_ORIGIN]!;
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
    const ordinal = active.add();
    active.offsets[ordinal] = offset;
    const previous = this.#replace(query, indexHash, active.positionOf(offset));
    const isPart = query.subKeyStart !== query.subKeyEnd;
    if (isPart) this.partsStamp++;
    if (isPart || this.isActive(previous)) active.next[ordinal] = NOT_CHAINED;
    else this.#chain(ordinal, query.slot, query.hash);
    return previous;
  }

  /** Whether the active segment has written the record at `position`, which may be 0. */
  isActive(position: number): boolean {
    return position !== 0 && this.segmentAt(position) === this.#active;
  }

  #chain(ordinal: number, slot: number, hash: number): void {
    const active = this.#active!;
    const chain = (slot << CHAIN_SLOT_SHIFT) | (hash >>> CHAIN_HASH_SHIFT);
    active.next[ordinal] = active.chains[chain]!;
    active.chains[chain] = ordinal + 1;
  }

  /** Makes `position` that of the query. Returns the one that it had, or 0. */
  #replace(query: KeyQuery, indexHash: number, position: number): number {
    if (query.slot >= SLOT_COUNT) {
      this.hasOtherSpaces = true;
      this.#active!.widenChains();
    }
    const previous = this.#index.put(query, indexHash, position);
    if (previous !== 0) this.#markReplaced(previous);
    this.#remember(indexHash, position, previous);
    return previous;
  }

  #markReplaced(position: number): void {
    const region = this.regionAt(position);
    const older = region.segment;
    if (older === undefined) return;
    const offset = region.offsetOf(position);
    const isInGroup = older.group === this.#active!.group;
    if (region.hasImages) {
      const word = (offset >>> 2) + IMAGE_ROOM;
      region.replacedBytes += IMAGE_PREFIX_BYTES + (region.words[word]! & IMAGE_ROOM_MASK);
      if (isInGroup) region.words[word]! |= IMAGE_DEAD;
    } else if (isInGroup) {
      markDead(older.dead, offset);
      older.deadCount++;
    }
  }

  /**
   * Copies a record that a table has for the query to a clean image, if that is worth it. Returns its position, or 0.
   * REQUIRES: the memtable has no record of the query; no open unit has written.
   */
  cache(query: KeyQuery, indexHash: number, record: RecordView): number {
    const { bytes, valueStart, valueEnd, flags } = record;
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    const size = recordBytes(flags, keyBytes, subKeyBytes, valueEnd - valueStart);
    if (!this.images.isWanted(indexHash, size)) return 0;
    if (this.#index.isFull) return 0;
    const position = this.images.addClean(size);
    if (position === 0) return 0;
    const region = this.regionAt(position);
    const valueAt = layRecord(region, position, query, record);
    copyBytes(bytes, valueStart, valueEnd, region.bytes, valueAt);
    this.#index.add(indexHash, position);
    this.#index.sweep(SWEPT_PER_RECORD, size);
    return position;
  }

  /** Whether the record at `position` is an image that may get a value of `valueBytes` where it lies. Hot. */
  hasRoomAt(position: number, valueBytes: number): boolean {
    const region = this.regionAt(position);
    if (!region.hasImages || region.segment !== this.#active) return false;
    const offset = region.offsetOf(position);
    const room = region.words[(offset >>> 2) + IMAGE_ROOM]!;
    return (
      (room & IMAGE_DEAD) === 0 &&
      valueStartAt(region.words, offset) + valueBytes <= offset + (room & IMAGE_ROOM_MASK)
    );
  }

  /**
   * Makes a dirty image the newest record of the query, with the type and expiry of `base`, and room for `valueBytes`.
   * `basePosition` is that of the record which it replaces, or 0. Returns its position. The caller writes the value, and calls stamp().
   */
  addImage(
    query: KeyQuery,
    indexHash: number,
    base: RecordView,
    valueBytes: number,
    basePosition: number,
  ): number {
    const isGrowing = this.isActive(basePosition);
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    const spareBytes = isGrowing
      ? alignRecord(Math.max(ROOM_BYTES_MIN, valueBytes >>> ROOM_SHIFT))
      : 0;
    const room = recordBytes(base.flags, keyBytes, subKeyBytes, valueBytes) + spareBytes;
    const position = this.images.addDirty(this.#active!, room);
    const region = this.regionAt(position);
    const word = region.offsetOf(position) >>> 2;
    layRecord(region, position, query, base);
    region.words[word + IMAGE_ROOM] = room;
    region.words[word + IMAGE_ORIGIN] = this.originOf(this.#replace(query, indexHash, position));
    return position;
  }

  /** Notes that the image at `position` has `valueBytes` now, by the PATCH record that comes next, at `offset` of the active segment. */
  stamp(position: number, valueBytes: number, offset: number): void {
    const active = this.#active!;
    const region = this.regionAt(position);
    const { words } = region;
    const word = region.offsetOf(position) >>> 2;
    words[word + IMAGE_PATCH] = active.positionOf(offset);
    words[word + IMAGE_ORDINAL] = active.recordCount;
    words[word + 2] = valueBytes;
    if (words[word + 3]! >>> 16 !== 0) this.partsStamp++;
  }

  /** Counts the PATCH record at `offset` of the active segment. If it `isFirst` there to change its key's own record, scans meet it. */
  insertPatch(offset: number, isFirst: boolean): void {
    const active = this.#active!;
    this.insertUnindexed(offset);
    active.patchCount++;
    if (!isFirst) return;
    const { words } = active.arena!;
    this.#chain(active.recordCount - 1, slotAt(words, offset), hashAt(words, offset));
  }

  /** Marks the record inserted last: only tables know whether its key existed before. */
  markUnknown(): void {
    const active = this.#active!;
    active.offsets[active.recordCount - 1]! |= OFFSET_COUNT_UNKNOWN;
    active.unknownCounts++;
  }

  /** Counts a record that no key finds (a range deletion), so that ordinals and sequences stay in step. */
  insertUnindexed(offset: number): void {
    const active = this.#active!;
    const ordinal = active.add();
    active.offsets[ordinal] = offset;
    active.next[ordinal] = NOT_CHAINED;
  }

  /** Takes back every insert() since begin(). */
  undo(): void {
    this.partsStamp++;
    const undo = this.#undo;
    for (let entry = this.#undoCount - 1; entry >= 0; entry--) {
      const previous = undo[entry * 3 + 2]!;
      if (previous !== 0) this.#revive(previous);
      this.#index.restore(undo[entry * 3]!, undo[entry * 3 + 1]!, previous);
    }
    const active = this.#active!;
    const words = active.arena!.words;
    for (let ordinal = active.recordCount - 1; ordinal >= this.#unitFirstRecord; ordinal--) {
      const offset = active.offsets[ordinal]! & ~OFFSET_COUNT_UNKNOWN;
      if (typeAt(words, offset) === RecordType.PATCH) active.patchCount--;
      const next = active.next[ordinal]!;
      if (next === NOT_CHAINED) continue;
      const hash = hashAt(words, offset);
      active.chains[(slotAt(words, offset) << CHAIN_SLOT_SHIFT) | (hash >>> CHAIN_HASH_SHIFT)] =
        next;
    }
    this.images.cutBack(active, this.#unitImageBytes);
    active.recordCount = this.#unitFirstRecord;
    active.unknownCounts = this.#unitUnknownCounts;
    active.expiringCount = this.#unitExpiring;
    this.#undoCount = 0;
  }

  /**
   * Calls `visit(offset)` with the first record of each key of one chain of `segment`, newest first: at most a few
   * thousand even when all keys share a slot.
   */
  eachInChain(segment: MemorySegment, chain: number, visit: (offset: number) => void): void {
    let link = segment.headOf(chain);
    while (link !== 0) {
      visit(segment.offsets[link - 1]! & ~OFFSET_COUNT_UNKNOWN);
      link = segment.next[link - 1]!;
    }
  }

  /** Removes stale buckets, as many as the unit that has ended may have made. */
  sweepForUnit(): void {
    this.#mayUnhide = false;
    const count = this.#undoCount;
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

  isStale(position: number): boolean {
    if (this.regions[position >>> PLACE_SHIFT] === undefined) return true;
    if (!this.#hasFloor && this.#slotFloors.isEmpty) return false;
    return !this.#mayUnhide && this.#isHidden(position);
  }

  /** Whether the region of `position` is resident, and no deletion hides its record. */
  isVisible(position: number): boolean {
    if (this.regions[position >>> PLACE_SHIFT] === undefined) return false;
    return (!this.#hasFloor && this.#slotFloors.isEmpty) || !this.#isHidden(position);
  }

  #isHidden(position: number): boolean {
    const logged = this.loggedAt(position);
    if (logged === 0) return false;
    if (this.#hasFloor && ((logged - this.#floor) | 0) < 0) return true;
    if (this.#slotFloors.isEmpty) return false;
    const region = this.regionAt(position);
    return this.#slotFloors.hides(slotAt(region.words, region.offsetOf(position)), logged);
  }

  /** The record at `position` may have been marked as overwritten by the unit that is taken back. */
  #revive(position: number): void {
    const region = this.regions[position >>> PLACE_SHIFT];
    const segment = region?.segment;
    if (segment === undefined || segment.group !== this.#active!.group) return;
    const offset = region!.offsetOf(position);
    if (region!.hasImages) region!.words[(offset >>> 2) + IMAGE_ROOM]! &= ~IMAGE_DEAD;
    else if (unmarkDead(segment.dead, offset)) segment.deadCount--;
  }

  matches(position: number, query: KeyQuery): boolean {
    if (!this.isVisible(position)) return false;
    const region = this.regionAt(position);
    const offset = region.offsetOf(position);
    const words = region.words;
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    if (words[(offset >>> 2) + 3] !== (keyBytes | (subKeyBytes << 16))) return false;
    const keyStart = keyStartAt(words, offset);
    if (!equalWords(words, keyStart, query.bytes, query.keyStart, keyBytes)) return false;
    return (
      subKeyBytes === 0 ||
      equalBytes(region.bytes, keyStart + keyBytes, query.subBytes, query.subKeyStart, subKeyBytes)
    );
  }

  #remember(indexHash: number, position: number, previous: number): void {
    const entry = this.#undoCount++ * 3;
    if (entry === this.#undo.length) {
      const grown = new Int32Array(this.#undo.length * 2);
      grown.set(this.#undo);
      this.#undo = grown;
    }
    this.#undo[entry] = indexHash;
    this.#undo[entry + 1] = position;
    this.#undo[entry + 2] = previous;
  }
}

/** Writes a record of the query like `model` at `position`, up to its value. Returns the offset of that. */
const layRecord = (
  region: Region,
  position: number,
  query: KeyQuery,
  model: RecordView,
): number => {
  const { words, bytes } = region;
  const offset = region.offsetOf(position);
  const word = offset >>> 2;
  const keyBytes = query.keyEnd - query.keyStart;
  const subKeyBytes = query.subKeyEnd - query.subKeyStart;
  words[word] = model.type | (model.flags << 8) | (query.slot << 16);
  words[word + 1] = query.hash;
  words[word + 2] = model.valueEnd - model.valueStart;
  words[word + 3] = keyBytes | (subKeyBytes << 16);
  if ((model.flags & RecordFlag.EXPIRES) !== 0) {
    words[word + 4] = model.expiry | 0;
    words[word + 5] = (model.expiry / 2 ** 32) | 0;
  }
  const keyAt = keyStartAt(words, offset);
  copyFewBytes(query.bytes, query.keyStart, query.keyEnd, bytes, keyAt);
  copyFewBytes(query.subBytes, query.subKeyStart, query.subKeyEnd, bytes, keyAt + keyBytes);
  return keyAt + keyBytes + subKeyBytes;
};
