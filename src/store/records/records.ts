/**
 * Finds the newest record of a (key, sub-key) in memory or tables, and appends new records to the open frame.
 *
 *   select(key) [→ selectPart(sub-key)] → find() / append(type, value)      between beginUnit and endUnit/abortUnit
 *
 * A record that is found in a table may become a clean image. Changes of collections go through `patches` where they can.
 *
 * Expiry and the meaning of values are left to store.ts. `tag` is the highest frame index that the units of a batch have
 * written or read.
 *
 * A record is checked before anything changes (base/record/record-form.ts). A key that is too long is a Refusal, and any other malformed
 * record an AssertionError. abortUnit() takes the unit back after either, and after an error of `onWrite`. An error while log,
 * memtable and counts are being changed is a StoreFault.
 *
 * Hot: select, find and append run once per command, on offsets, without allocation.
 */

import { assert, INVARIANTS } from "../../base/assert.ts";
import { copyBytes, copyFewBytes, putWord } from "../../base/bytes/bytes.ts";
import { DiskFullError, StoreFault } from "../../base/errors.ts";
import { type HashSeed, orderHash } from "../../base/record/order-hash.ts";
import { groupOffsetAt } from "../../base/record/part-groups.ts";
import {
  alignRecord,
  CHUNK_BYTES,
  EXPIRY_MAX,
  earliestFieldExpiry,
  expiryAt,
  KEY_BYTES_MAX,
  keyBytesAt,
  keyStartAt,
  RANGE_VALUE_BYTES,
  RECORD_EXPIRY_BYTES,
  RECORD_HEADER_BYTES,
  RecordFlag,
  RecordType,
  recordBytesAt,
  subKeyBytesAt,
  typeAt,
  valueBytesAt,
  valueStartAt,
} from "../../base/record/record.ts";
import { isSlotRange, isWellFormed, isWellFormedValue } from "../../base/record/record-form.ts";
import { Refusal } from "../../base/reply-errors.ts";
import {
  hashInSpace,
  STORED_SLOT_COUNT,
  SYSTEM_DATABASE,
  storedSlotOf,
} from "../../base/slots/database.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import {
  emptyQuery,
  indexHashOf,
  isLiveType,
  type KeyQuery,
  prefixOf,
  type RecordView,
} from "../../lsm/keys/order-key.ts";
import type { Lsm } from "../../lsm/lsm.ts";
import { type Memtable, WARMED_MAX } from "../../lsm/memtable/memtable.ts";
import { FindStatus } from "../../lsm/table/table-reader.ts";
import { COLLECTIONS_FORMAT } from "../../wal/frame.ts";
import type { Log } from "../../wal/log.ts";
import type { CommitPipeline } from "../log/commit-pipeline.ts";
import type { KeyCounts } from "../log/key-counts.ts";
import { applyRangeDeletion } from "../log/range-deletion.ts";
import type { WideUnits } from "../log/wide-units.ts";
import { COLD_READ, Interrupt, SEGMENT_FULL } from "../units/interrupt.ts";
import type { KeyBatch } from "./key-batch.ts";
import { KeyParts } from "./key-parts.ts";
import type { KeyUses } from "./key-uses.ts";
import { Patches, type PatchParts } from "./patches.ts";
import { RecordChanges } from "./record-changes.ts";
import type { WrittenKeys } from "./written-keys.ts";

const TWO_32 = 0x1_0000_0000;
const NO_BYTES = Buffer.alloc(0);
const NO_SLOT = -1;
/** A page that is written whole after another change within its frame gets so much more room: a quarter, and some elements at least. */
const ROOM_SHIFT = 2;
const ROOM_BYTES_MIN = 128;
const LONG_KEY = new Refusal(`ERR key is too long: a key has at most ${KEY_BYTES_MAX} bytes`);

export interface RecordsParts extends PatchParts {
  readonly log: Log;
  readonly lsm: Lsm;
  readonly memtable: Memtable;
  readonly pipeline: CommitPipeline;
  readonly counts: KeyCounts;
  readonly seed: HashSeed;
  readonly slotHash: SlotHash;
  readonly wideUnits: WideUnits;
}

/** Whether [start, end) is a range of `bytes`. */
const isRangeOf = (bytes: Uint8Array, start: number, end: number): boolean =>
  (start | 0) === start && (end | 0) === end && start >= 0 && start <= end && end <= bytes.length;

/** Returns what to throw for an error in the store's core. */
const faultOf = (error: unknown): Error =>
  error instanceof Interrupt || error instanceof Refusal ? error : StoreFault.of(error);

export class Records {
  readonly parts = new KeyParts(this);
  readonly patches: Patches;
  /** False while a unit runs again after a wait: cold-reads.ts counts its blocks to see whether it gets on. */
  mayCache = true;
  /** True within a command that writes. It will replace a string that it reads, as a rule. */
  isWriteCommand = false;
  /** A deletion is being written, or has been interrupted. It may use the last room on the disk. */
  isFreeing = false;
  /** See Databases.guardOthers(). */
  refusalOfOtherSpaces: (() => Refusal | undefined) | undefined = undefined;
  /** The keys of the last warmBatch(), their hashes, and the first one that select() has not met. */
  #warmBytes: Uint8Array = NO_BYTES;
  readonly #warmStarts = new Int32Array(WARMED_MAX);
  readonly #hashes = new Int32Array(WARMED_MAX);
  readonly #passingHashes = new Int32Array(WARMED_MAX);
  #warmNext = 0;
  #warmCount = 0;
  readonly #log: Log;
  readonly #lsm: Lsm;
  readonly #memtable: Memtable;
  readonly #pipeline: CommitPipeline;
  readonly #counts: KeyCounts;
  readonly #wideUnits: WideUnits;
  readonly slotHash: SlotHash;
  readonly #seedLow: number;
  readonly #seedHigh: number;
  readonly #undo: (() => void)[] = [];
  readonly #changes = new RecordChanges();
  #indexHash = 0;
  /** The distance of the selection from its key's position (base/record/part-groups.ts). */
  #groupOffset = 0;
  #hasWrites = false;
  #hasDeleted = false;
  /** True between two slices of a held unit. */
  #isAside = false;
  /** `tag` when the open unit began. */
  #unitTag = 0;
  /** Frame index of the newest range deletion: "absent" may depend on it. */
  #deletionIndex = 0;
  /** Range deletions whose frames are not committed and durable: sequence and frame index, oldest first. */
  readonly #uncommittedDeletions: { sequence: number; index: number }[] = [];
  /** The key space of the keys that are selected (base/slots/database.ts). After a change, select() comes before any other call. */
  space = 0;
  /** The selected key. */
  readonly query: KeyQuery = emptyQuery();
  /** Highest frame index that the current batch's replies depend on; 0: none. */
  tag = 0;
  /** Position in the memtable of the record that find() has met; 0 if memory has none. */
  foundPosition = 0;
  /** Undefined unless there is an eviction policy. */
  uses: KeyUses | undefined = undefined;
  /** False while no table exists: then memory knows every key. */
  tablesMayHoldKeys: boolean;
  /** Undefined unless an import runs. */
  writtenKeys: WrittenKeys | undefined = undefined;
  /** Called with each key that is written; undefined if nothing needs it. */
  onWrite: ((bytes: Uint8Array, start: number, end: number) => void) | undefined = undefined;

  constructor(parts: RecordsParts) {
    this.#log = parts.log;
    this.#lsm = parts.lsm;
    this.#memtable = parts.memtable;
    this.#pipeline = parts.pipeline;
    this.#counts = parts.counts;
    this.#wideUnits = parts.wideUnits;
    this.slotHash = parts.slotHash;
    this.patches = new Patches(this, parts, this.#changes);
    this.#seedLow = parts.seed.low;
    this.#seedHigh = parts.seed.high;
    this.tablesMayHoldKeys = parts.lsm.info.levels.some((level) => level.tables > 0);
  }

  /** A number that clients cannot know. It never changes for a directory. */
  get secret(): number {
    return this.#seedHigh;
  }

  get hasWrites(): boolean {
    return this.#hasWrites;
  }

  /** Whether the open unit has deleted all keys of some slots. */
  get hasDeleted(): boolean {
    return this.#hasWrites && this.#hasDeleted;
  }

  /** Sequence that the next record will have. */
  get nextSequence(): number {
    return this.#log.nextSequence;
  }

  /** Bytes that one unit can write into an ordinary segment, and that the open one has written. */
  get unitBytesMax(): number {
    return this.#log.unitBytesMax;
  }

  get unitBytes(): number {
    return this.#hasWrites ? this.#log.unitBytes : 0;
  }

  /** The buffer of the last warmBatch() may hold other keys by now. */
  beginBatch(): void {
    this.tag = 0;
    this.#warmCount = 0;
    const { images } = this.#memtable;
    if (images.isDue) images.trim();
  }

  beginUnit(): void {
    this.#hasWrites = false;
    this.#unitTag = this.tag;
  }

  endUnit(): void {
    if (!this.#hasWrites) return;
    this.#hasWrites = false;
    try {
      // Setting the length is a call into the runtime.
      if (this.#undo.length > 0) this.#undo.length = 0;
      this.#counts.endUnit();
      this.#memtable.sweepForUnit();
      this.#pipeline.schedule();
    } catch (error) {
      throw faultOf(error);
    }
  }

  /** Hides a held unit from the units that run between its slices, which must not write. Returns what brings it back. */
  setAside(): () => void {
    const hasWrites = this.#hasWrites;
    this.#hasWrites = false;
    this.#isAside = true;
    this.tag = this.#unitTag;
    return () => {
      this.#hasWrites = hasWrites;
      // The unit may be taken back within another client's batch, whose tag has to stay.
      this.#unitTag = this.tag;
      this.#warmCount = 0;
      this.#isAside = false;
    };
  }

  /** Takes back everything since beginUnit(). */
  abortUnit(): void {
    // The next run looks all its pages up again: cold-reads.ts counts its blocks to see whether it gets on.
    this.#memtable.partsStamp++;
    if (!this.#hasWrites) return;
    // Records that are taken back are in no frame, so no reply may wait for them.
    this.tag = this.#unitTag;
    this.#hasWrites = false;
    try {
      while (this.#undo.length > 0) this.#undo.pop()!();
      this.#changes.undo();
      this.#memtable.undo();
      this.#log.rollback();
      this.#counts.undoUnit();
    } catch (error) {
      throw faultOf(error);
    }
  }

  /** Makes bytes[start, end) the key that find and append mean. Borrows the bytes. */
  select(bytes: Uint8Array, start: number, end: number): void {
    const query = this.query;
    const hash = hashInSpace(this.space, this.#hashOf(bytes, start, end));
    query.bytes = bytes;
    query.keyStart = start;
    query.keyEnd = end;
    query.subKeyStart = 0;
    query.subKeyEnd = 0;
    query.hash = hash;
    query.slot = NO_SLOT;
    this.#indexHash = hash;
    this.#groupOffset = 0;
  }

  copySelectedKey(): Buffer {
    const { bytes, keyStart, keyEnd } = this.query;
    return Buffer.from(bytes.subarray(keyStart, keyEnd));
  }

  /** The order hash, from warmBatch() when it has just been worked out there. */
  #hashOf(bytes: Uint8Array, start: number, end: number): number {
    const count = bytes === this.#warmBytes ? this.#warmCount : 0;
    // They ascend.
    for (let i = this.#warmNext; i < count && this.#warmStarts[i]! <= start; i++) {
      if (this.#warmStarts[i] !== start) continue;
      this.#warmNext = i + 1;
      return this.#hashes[i]! >>> 0;
    }
    return orderHash(bytes, start, end, this.#seedLow, this.#seedHigh);
  }

  /** Works out the slot of the selection: a key that memory knows can be read without. */
  #needSlot(): void {
    const query = this.query;
    if (query.slot !== NO_SLOT) return;
    query.slot = storedSlotOf(this.space, query.bytes, query.keyStart, query.keyEnd, this.slotHash);
    query.prefix = prefixOf(query.slot, query.hash);
  }

  /** Slot of the selection. */
  get slot(): number {
    this.#needSlot();
    return this.query.slot;
  }

  /** Saves working it out, for a caller that has met a record of the selected key. */
  set slot(slot: number) {
    const query = this.query;
    if (query.slot !== NO_SLOT) return;
    query.slot = slot;
    query.prefix = prefixOf(slot, query.hash);
  }

  /** The order hash of the selected key, also while a part is selected. */
  get keyHash(): number {
    return (this.query.hash - this.#groupOffset) >>> 0;
  }

  /** The hash under which the memtable has the selection. */
  get indexHash(): number {
    return this.#indexHash;
  }

  /** Position of the selection in the memtable, or 0. */
  findPosition(): number {
    return this.#memtable.find(this.query, this.#indexHash);
  }

  /** Brings what lookups of the keys will need into the processor's cache. Returns true if one may be a large collection. */
  warm({ bytes, starts, ends, count }: KeyBatch, hashes = this.#passingHashes): boolean {
    for (let i = 0; i < count; i++)
      hashes[i] = orderHash(bytes, starts[i]!, ends[i]!, this.#seedLow, this.#seedHigh);
    return this.#memtable.warm(hashes, count, hashInSpace(this.space, 0) | 0);
  }

  /** As warm(), and keeps the hashes for select(). REQUIRES: the keys ascend, and their bytes stay until beginBatch(). */
  warmBatch(keys: KeyBatch): boolean {
    this.#warmBytes = keys.bytes;
    this.#warmNext = 0;
    this.#warmCount = keys.count;
    for (let i = 0; i < keys.count; i++) this.#warmStarts[i] = keys.starts[i]!;
    return this.warm(keys, this.#hashes);
  }

  /** A query for a key of its own, which the selection does not change. */
  queryOf(key: Buffer): KeyQuery {
    const query = emptyQuery();
    query.bytes = key;
    query.keyEnd = key.length;
    query.hash = hashInSpace(
      this.space,
      orderHash(key, 0, key.length, this.#seedLow, this.#seedHigh),
    );
    query.slot = storedSlotOf(this.space, key, 0, key.length, this.slotHash);
    query.prefix = prefixOf(query.slot, query.hash);
    return query;
  }

  /** Narrows the selection to one part of the selected key. */
  selectPart(subBytes: Uint8Array, start: number, end: number): void {
    const query = this.query;
    query.subBytes = subBytes;
    query.subKeyStart = start;
    query.subKeyEnd = end;
    this.#placeAt(groupOffsetAt(subBytes, start, end));
  }

  /** Selects the key itself again. */
  selectKey(): void {
    if (this.query.subKeyEnd === 0) return;
    this.query.subKeyStart = this.query.subKeyEnd = 0;
    this.#placeAt(0);
  }

  #placeAt(groupOffset: number): void {
    const query = this.query;
    if (groupOffset !== this.#groupOffset) {
      query.hash = (query.hash + groupOffset - this.#groupOffset) >>> 0;
      if (query.slot !== NO_SLOT) query.prefix = prefixOf(query.slot, query.hash);
      this.#groupOffset = groupOffset;
    }
    this.#indexHash = query.subKeyStart === query.subKeyEnd ? query.hash : indexHashOf(query);
  }

  /** Whether the selection has a record, a tombstone included; `view` then shows the newest. */
  find(view: RecordView): boolean {
    const position = this.#memtable.find(this.query, this.#indexHash);
    this.foundPosition = position;
    if (position !== 0) {
      const { newestIndex } = this.#log;
      if (this.tag < newestIndex && this.#pipeline.committed < newestIndex) this.#gate(position);
      this.#memtable.view(position, view);
      return true;
    }
    if (this.#deletionIndex > this.#pipeline.committed) this.tagAtLeast(this.#deletionIndex);
    if (!this.tablesMayHoldKeys) return this.#findNearKey(view);
    this.#needSlot();
    const status = this.#lsm.find(this.query, view);
    if (status === FindStatus.COLD) throw COLD_READ;
    if (status !== FindStatus.FOUND) return this.#findNearKey(view);
    if (this.mayCache && !this.#hasWrites && !this.#isAside) this.#cache(view);
    return true;
  }

  /** As find(), for a guess: no reply waits for the record, and it becomes no image. */
  peek(view: RecordView): FindStatus {
    const position = this.findPosition();
    if (position !== 0) {
      this.#memtable.view(position, view);
      return FindStatus.FOUND;
    }
    this.#needSlot();
    return this.#lsm.find(this.query, view);
  }

  #cache(view: RecordView): void {
    if (this.isWriteCommand && view.type === RecordType.VALUE) return;
    const position = this.#memtable.cache(this.query, this.#indexHash, view);
    if (position === 0) return;
    this.foundPosition = position;
    this.#memtable.view(position, view);
  }

  /** Looks for a far part at the position of its key, where directories without groups have it. */
  #findNearKey(view: RecordView): boolean {
    const groupOffset = this.#groupOffset;
    if (groupOffset === 0) return false;
    this.#placeAt(0);
    const isFound = this.find(view);
    this.#placeAt(groupOffset);
    // A change has to go to the part's own position.
    this.foundPosition = 0;
    return isFound;
  }

  /** Makes the batch's replies wait for frame `index`. */
  tagAtLeast(index: number): void {
    // The open frame of a held unit may never be closed, and commands beside it see none of its data.
    if (index > this.tag && !this.#isAside) this.tag = index;
  }

  /** Makes the replies of the batch wait for all records written so far. For replies that depend on more than their keys. */
  tagNewest(): void {
    // On a replica all visible records are committed.
    if (this.#pipeline.isReceiving) return;
    this.tagAtLeast(this.#log.newestIndex);
  }

  /** Notes that the batch's replies depend on the record at `position`, unless it is committed. */
  #gate(position: number): void {
    const logged = this.#memtable.loggedAt(position);
    if (logged === 0) return;
    const region = this.#memtable.regionAt(logged);
    const { number } = region.segment!.arena!;
    const offset = region.offsetOf(logged);
    if (this.#pipeline.isCommitted(number, offset)) return;
    const log = this.#log;
    const isOpen = number === log.active.number && offset >= log.openFrameStart;
    this.tagAtLeast(isOpen ? log.openIndex : log.openIndex - 1);
  }

  /** Writes down that the selected key has expired. Throws as append(). */
  removeExpired(): void {
    this.append(RecordType.TOMBSTONE, RecordFlag.EXPIRED, NO_BYTES, 0, 0, 0);
  }

  /**
   * Writes a record of the selection with value[start, end). expiry: milliseconds since the epoch, 0 for none.
   * Throws an Interrupt when the unit has to move to another segment.
   */
  // biome-ignore lint/complexity/useMaxParams: hot, and an options object costs an allocation per write.
  append(
    type: number,
    flags: number,
    value: Uint8Array,
    start: number,
    end: number,
    expiry: number,
  ): void {
    this.#write(type, flags, value, start, end, expiry, 0);
  }

  /** Writes value[0, length) as the record of the selection, by changePage() if it can. Throws as append(). */
  put(type: number, value: Uint8Array, length: number, expiry: number): void {
    const position = this.findPosition();
    if (!this.changePage(position, type, value, 0, length, expiry, false))
      this.appendPage(position, type, value, 0, length, expiry, false);
  }

  /**
   * Writes a page as a new record of the selection, whose newest one is at `position`. Returns the new position. `hasRoom`: zeros may
   * stand behind the page, which knows its own length. Throws as append().
   */
  // biome-ignore lint/complexity/useMaxParams: as append().
  appendPage(
    position: number,
    type: number,
    page: Uint8Array,
    start: number,
    end: number,
    expiry: number,
    hasRoom: boolean,
  ): number {
    const offset = this.#log.active.end;
    const length = end - start;
    assert(length <= CHUNK_BYTES, "a page is longer than a chunk");
    const isGrowing = hasRoom && this.isInOpenFrame(this.stampOf(position));
    const room = isGrowing ? Math.max(ROOM_BYTES_MIN, length >>> ROOM_SHIFT) : 0;
    this.#write(type, 0, page, start, end, expiry, Math.min(room, CHUNK_BYTES - length));
    return this.#memtable.active.positionOf(offset);
  }

  /** Changes whenever a part of any key is written or taken back, or leaves memory. */
  get partsStamp(): number {
    return this.#memtable.partsStamp;
  }

  /** As changePage(), for the four bytes at offset `at` of a CHUNK's value. */
  changeWord(position: number, at: number, word: number): boolean {
    const offset = this.#openOffset(position);
    if (offset === 0) return false;
    const { words, bytes } = this.#log.active;
    assert(at >= 0 && at + 4 <= valueBytesAt(words, offset), "a word is outside its page");
    const start = valueStartAt(words, offset) + at;
    this.beginWrites();
    if (offset < this.#log.unitStart && !this.#changes.save(bytes, start, 4)) return false;
    putWord(bytes, start, word);
    this.#memtable.partsStamp++;
    this.tag = this.#log.openIndex;
    return true;
  }

  /**
   * Returns the offset in `openView` of the selected key's root at `position`, if that lies in the open frame and may get
   * `wordCount` words by putOpenWord(); else 0. noteWrite() follows them.
   */
  openRoot(position: number, expiry: number, wordCount: number): number {
    const offset = this.#openOffset(position);
    if (offset === 0) return 0;
    const { words } = this.#log.active;
    if (typeAt(words, offset) !== RecordType.PAGED || expiryAt(words, offset) !== expiry) return 0;
    this.beginWrites();
    this.tag = this.#log.openIndex;
    return this.#changes.hasRoomForWords(wordCount) ? valueStartAt(words, offset) : 0;
  }

  get openView(): DataView {
    return this.#memtable.regionAt(this.#memtable.active.base).view;
  }

  putOpenWord(view: DataView, at: number, word: number): void {
    if (view.getInt32(at, true) === word) return;
    if (at < this.#log.unitStart) this.#changes.save(this.#log.active.bytes, at, 4);
    view.setInt32(at, word, true);
  }

  /** As changePage(), for a part whose record has a page of `oldLength` and room for page[0, length). */
  changePart(position: number, page: Uint8Array, length: number, oldLength: number): boolean {
    const offset = this.#openOffset(position);
    if (offset === 0) return false;
    const { words, bytes } = this.#log.active;
    const changedBytes = Math.max(length, oldLength);
    if (changedBytes > valueBytesAt(words, offset)) return false;
    const start = valueStartAt(words, offset);
    this.beginWrites();
    if (offset < this.#log.unitStart && !this.#changes.save(bytes, start, changedBytes))
      return false;
    copyBytes(page, 0, length, bytes, start);
    if (length < oldLength) bytes.fill(0, start + length, start + oldLength);
    this.#memtable.partsStamp++;
    this.tag = this.#log.openIndex;
    return true;
  }

  /** Offset of the record at `position` if that lies in the open frame, or 0. */
  #openOffset(position: number): number {
    const log = this.#log;
    const steps = (position - this.#memtable.active.base) | 0;
    return steps >= log.openFrameStart >>> 3 && steps < log.active.end >>> 3 ? steps << 3 : 0;
  }

  isInOpenFrame(position: number): boolean {
    return this.#openOffset(position) !== 0;
  }

  /** Where the log has the last change of the record at `position`, which may be 0. Equal results mean equal values, but in the open frame. */
  stampOf(position: number): number {
    return position === 0 ? 0 : this.#memtable.loggedAt(position) || position;
  }

  /**
   * Changes the record at `position` in place if it lies in the open frame: that is not sealed yet, and all its units become visible
   * together. A CHUNK need not be selected. Returns false if it cannot. Its type, its flags and its length stay, since counts depend
   * on them, and other threads read the headers of the open frame.
   */
  // biome-ignore lint/complexity/useMaxParams: as append().
  changePage(
    position: number,
    type: number,
    value: Uint8Array,
    start: number,
    end: number,
    expiry: number,
    hasRoom: boolean,
  ): boolean {
    const offset = this.#openOffset(position);
    if (offset === 0) return false;
    const { words, bytes } = this.#log.active;
    const word = offset >>> 2;
    const flags = expiry === 0 ? 0 : RecordFlag.EXPIRES;
    if ((words[word]! & 0xffff) !== (type | (flags << 8))) return false;
    if (expiryAt(words, offset) !== expiry) return false;
    const keyBytes = keyBytesAt(words, offset);
    const subKeyBytes = subKeyBytesAt(words, offset);
    assert(isRangeOf(value, start, end), "a page is no range of its buffer");
    assert(isWellFormed(type, flags, keyBytes, subKeyBytes, end - start), "a page is malformed");
    const recordBytes = recordBytesAt(words, offset);
    const valueAt = keyStartAt(words, offset) + keyBytes + subKeyBytes;
    const behind = valueAt + end - start;
    const isSameLength = alignRecord(behind - offset) === recordBytes;
    if (!isSameLength && (!hasRoom || behind > offset + recordBytes)) return false;
    this.beginWrites();
    // What the unit itself has written goes with it.
    const isOwn = offset >= this.#log.unitStart;
    if (!isOwn && !this.#changes.save(bytes, offset, recordBytes)) return false;
    copyBytes(value, start, end, bytes, valueAt);
    const recordEnd = offset + recordBytes;
    let at = behind;
    // Loops are faster than fill() for so few bytes.
    for (; (at & 3) !== 0; at++) bytes[at] = 0;
    for (; at < recordEnd; at += 4) words[at >> 2] = 0;
    if (isSameLength) words[word + 2] = end - start;
    this.tag = this.#log.openIndex;
    if (type === RecordType.CHUNK) this.#memtable.partsStamp++;
    else this.noteWrite(false);
    return true;
  }

  // biome-ignore lint/complexity/useMaxParams: as append().
  #write(
    type: number,
    flags: number,
    value: Uint8Array,
    start: number,
    end: number,
    expiry: number,
    room: number,
  ): void {
    const query = this.query;
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    if (keyBytes > KEY_BYTES_MAX) throw LONG_KEY;
    assert(isRangeOf(query.bytes, query.keyStart, query.keyEnd), "a key is no range of its buffer");
    assert(isRangeOf(value, start, end), "a value is no range of its buffer");
    assert(type !== RecordType.RANGE_DELETION, "a range deletion has no key");
    assert(flags === 0 || flags === RecordFlag.EXPIRED, "a record has impossible flags");
    const allFlags = expiry === 0 ? flags : flags | RecordFlag.EXPIRES;
    assert(
      isWellFormed(type, allFlags, keyBytes, subKeyBytes, end - start),
      "a record is malformed",
    );
    assert(isWellFormedValue(type, value, start, end), "a record's value is malformed");
    if (expiry !== 0)
      assert(
        Number.isInteger(expiry) && expiry > 0 && expiry <= EXPIRY_MAX,
        "an impossible expiry",
      );
    if (subKeyBytes !== 0)
      assert(
        isRangeOf(query.subBytes, query.subKeyStart, query.subKeyEnd),
        "a sub-key is no range of its buffer",
      );
    this.#needSlot();
    assert(query.slot < STORED_SLOT_COUNT, "a key is in no key space");
    if (type >= RecordType.PACKED || this.space !== 0) this.raiseFormat(COLLECTIONS_FORMAT);
    if (subKeyBytes === 0 && isLiveType(type)) this.#checkSpace();
    try {
      this.#lay(type, allFlags, value, start, end, expiry, room);
    } catch (error) {
      throw faultOf(error);
    }
    if (subKeyBytes === 0) this.noteWrite(isLiveType(type));
  }

  /** Called after the selected key's own record has been written. */
  noteWrite(isUse: boolean): void {
    const query = this.query;
    if (this.onWrite !== undefined) this.onWrite(query.bytes, query.keyStart, query.keyEnd);
    if (this.uses !== undefined && isUse) this.uses.touch(this.keyHash);
  }

  #checkSpace(): void {
    if (this.space !== 0 && this.space !== SYSTEM_DATABASE) this.checkOtherSpaces();
  }

  /** Puts the PATCH record bytes[0, length) into the log, and returns its offset. The caller indexes it at once. Throws as append(). */
  layPatch(bytes: Uint8Array, length: number, changesKey: boolean): number {
    if (changesKey) this.#checkSpace();
    try {
      const offset = this.#reserve(length);
      copyBytes(bytes, 0, length, this.#log.active.bytes, offset);
      return offset;
    } catch (error) {
      throw faultOf(error);
    }
  }

  /** Throws a Refusal while only the first space may get keys. */
  checkOtherSpaces(): void {
    const refusal = this.refusalOfOtherSpaces?.();
    if (refusal !== undefined) throw refusal;
  }

  /**
   * Returns true if the log has `format`. If records of it are needed, raises the log first, unless a node of the cluster would not
   * read them.
   */
  useFormat(format: number, isNeeded: boolean): boolean {
    if (this.#log.format >= format) return true;
    if (!isNeeded || this.#log.refusalOfFormat(format) !== undefined) return false;
    this.raiseFormat(format);
    return true;
  }

  /** Announces records of `format`. Throws a Refusal while a node of the cluster would not read them. */
  raiseFormat(format: number): void {
    try {
      this.#log.raiseFormat(format);
    } catch (error) {
      // A full disk has changed nothing. Any other failed write or sync is final.
      throw error instanceof DiskFullError ? error : faultOf(error);
    }
  }

  /** Puts a record that #write() has checked into log, memtable and counts. */
  // biome-ignore lint/complexity/useMaxParams: as append().
  #lay(
    type: number,
    flags: number,
    value: Uint8Array,
    start: number,
    end: number,
    expiry: number,
    room: number,
  ): void {
    const query = this.query;
    const memtable = this.#memtable;
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    const valueBytes = end - start + room;
    const headerBytes = RECORD_HEADER_BYTES + (expiry === 0 ? 0 : RECORD_EXPIRY_BYTES);
    const bytes = alignRecord(headerBytes + keyBytes + subKeyBytes + valueBytes);
    const offset = this.#reserve(bytes);
    const segment = this.#log.active;
    const words = segment.words;
    const word = offset >>> 2;
    // The padding is part of the record's bytes, so it is always zero.
    words[(offset + bytes - 8) >>> 2] = 0;
    words[(offset + bytes - 4) >>> 2] = 0;
    words[word] = type | (flags << 8) | (query.slot << 16);
    words[word + 1] = query.hash;
    words[word + 2] = valueBytes;
    words[word + 3] = keyBytes | (subKeyBytes << 16);
    if (expiry !== 0) {
      words[word + 4] = expiry | 0;
      words[word + 5] = (expiry / TWO_32) | 0;
      memtable.active.noteExpiry(expiry);
    }
    if (type === RecordType.PAGED) memtable.active.noteDue(earliestFieldExpiry(type, value, start));
    const keyAt = offset + headerBytes;
    copyFewBytes(query.bytes, query.keyStart, query.keyEnd, segment.bytes, keyAt);
    if (subKeyBytes !== 0) {
      copyFewBytes(
        query.subBytes,
        query.subKeyStart,
        query.subKeyEnd,
        segment.bytes,
        keyAt + keyBytes,
      );
    }
    const valueAt = keyAt + keyBytes + subKeyBytes;
    copyBytes(value, start, end, segment.bytes, valueAt);
    if (room !== 0) segment.bytes.fill(0, valueAt + end - start, valueAt + valueBytes);
    const previous = memtable.insert(query, this.#indexHash, offset);
    if (subKeyBytes === 0) this.#count(isLiveType(type) ? 1 : 0, previous);
  }

  /** Deletes the keys of slots [startSlot, endSlot). */
  appendDeletion(startSlot: number, endSlot: number): void {
    assert(Number.isInteger(startSlot) && Number.isInteger(endSlot), "a slot is not whole");
    assert(isSlotRange(startSlot, endSlot), "a deletion of impossible slots");
    try {
      this.#layDeletion(startSlot, endSlot);
    } catch (error) {
      throw faultOf(error);
    }
  }

  #layDeletion(startSlot: number, endSlot: number): void {
    const bytes = alignRecord(RECORD_HEADER_BYTES + RANGE_VALUE_BYTES);
    const offset = this.#reserve(bytes);
    this.#hasDeleted = true;
    const sequence = this.#log.nextSequence - 1;
    const { words } = this.#log.active;
    const word = offset >>> 2;
    words.fill(0, word, word + (bytes >>> 2));
    words[word] = RecordType.RANGE_DELETION;
    words[word + 2] = RANGE_VALUE_BYTES;
    words[word + 4] = startSlot | (endSlot << 16);
    this.#memtable.insertUnindexed(offset);
    const parts = { memtable: this.#memtable, counts: this.#counts, lsm: this.#lsm };
    const record = { offset, sequence, startSlot, endSlot };
    this.#undo.push(applyRangeDeletion(parts, record));
    const deletion = { sequence, index: this.#log.openIndex };
    const before = this.#deletionIndex;
    this.#deletionIndex = deletion.index;
    this.#uncommittedDeletions.push(deletion);
    this.#undo.push(() => {
      this.#deletionIndex = before;
      this.#uncommittedDeletions.pop();
    });
  }

  /** Adds a step to abortUnit(). REQUIRES: the open unit has written. */
  addUndo(undo: () => void): void {
    this.#undo.push(undo);
  }

  /** Called after a range deletion of another node has been applied. */
  noteDeletion(deletion: { sequence: number; index: number }): void {
    this.#deletionIndex = deletion.index;
    this.#uncommittedDeletions.push(deletion);
  }

  /**
   * Called after the commit index has grown. Range deletions that are committed then free their tables. Their frames must be
   * durable, too: a deletion that outlives its log would hide later records with the same sequences.
   */
  onCommitted(): void {
    const deletions = this.#uncommittedDeletions;
    if (deletions.length === 0) return;
    const committed = Math.min(this.#pipeline.committed, this.#log.durableIndex);
    const done: number[] = [];
    while (deletions.length > 0) {
      const { sequence, index } = deletions[0]!;
      const isFlushed = sequence < this.#lsm.flushedSequence;
      if (!isFlushed && index > committed) {
        // Space comes back only then, and nothing else may ever ask for it.
        if (index <= this.#pipeline.committed) this.#pipeline.requestSync();
        break;
      }
      deletions.shift();
      // A flush has made it durable along with the tables.
      if (!isFlushed) done.push(sequence);
    }
    this.#lsm.commitRangeDeletions(done);
  }

  /** Before the unit's first write: abortUnit() goes back to here. */
  beginWrites(): void {
    if (this.#hasWrites) return;
    if (INVARIANTS) assert(!this.#isAside, "a write beside a held unit");
    const memtable = this.#memtable;
    // What one unit writes is bounded in bytes alone.
    if (memtable.active.isFull(this.#log.active.end)) throw SEGMENT_FULL;
    this.#hasWrites = true;
    this.#hasDeleted = false;
    this.#changes.clear();
    this.#log.beginUnit();
    memtable.begin();
  }

  #reserve(bytes: number): number {
    const log = this.#log;
    this.beginWrites();
    let offset = log.reserve(bytes);
    if (offset < 0) offset = this.#wideUnits.reserve(bytes);
    this.tag = log.openIndex;
    return offset;
  }

  #count(live: number, previous: number): void {
    const query = this.query;
    const isNew =
      this.writtenKeys !== undefined &&
      this.space !== SYSTEM_DATABASE &&
      this.writtenKeys.add(query.hash);
    if (previous !== 0) {
      const delta = live - (isLiveType(this.#memtable.typeAt(previous)) ? 1 : 0);
      if (delta !== 0) this.#counts.add(query.slot, delta);
    } else if (this.tablesMayHoldKeys && !isNew) {
      this.#memtable.markUnknown();
    } else if (live === 1) {
      this.#counts.add(query.slot, 1);
    }
  }
}
