/**
 * Finds the newest record of a (key, sub-key) in memory or tables, and appends new records to the open frame.
 *
 *   select(key) [→ selectPart(sub-key)] → find() / append(type, value)      within a unit (open-unit.ts)
 *
 * A record that is found in a table may become a clean image. Changes of collections go through `patches` where they can,
 * and those of strings and expiries through `edits`.
 *
 * The data types use only this class. Expiry and the meaning of values are left to them and to store.ts.
 *
 * Hot: select, find and append run once per command, on offsets, without allocation.
 */

import { assert } from "../../base/assert.ts";
import { bufferOf, copyBytes } from "../../base/bytes/bytes.ts";
import { DiskFullError } from "../../base/errors.ts";
import { countBytes, countWork } from "../../base/progress.ts";
import type { HashSeed } from "../../base/record/order-hash.ts";
import { groupOffsetAt } from "../../base/record/part-groups.ts";
import { CHUNK_BYTES, RecordFlag, RecordType } from "../../base/record/record.ts";
import type { Refusal } from "../../base/reply-errors.ts";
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
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import { FindStatus } from "../../lsm/table/table-reader.ts";
import type { Log } from "../../wal/log.ts";
import type { CommitPipeline } from "../log/commit-pipeline.ts";
import { COLD_READ, UnitWork } from "../units/interrupt.ts";
import { Edits } from "./edits.ts";
import { KeyHashes } from "./key-hashes.ts";
import { KeyParts } from "./key-parts.ts";
import type { KeyUses } from "./key-uses.ts";
import { OpenFrame } from "./open-frame.ts";
import { faultOf, OpenUnit, type UnitParts } from "./open-unit.ts";
import { type ChangedValue, NOT_PATCHED, Patches, type PatchParts } from "./patches.ts";
import { RecordWriter } from "./record-writer.ts";
import { SlotDeletions } from "./slot-deletions.ts";
import type { WrittenKeys } from "./written-keys.ts";

const NO_BYTES = Buffer.alloc(0);
const NO_SLOT = -1;
const NO_WORK = new UnitWork();
/** A lookup in the tables may wait for the disk. */
const TABLE_LOOKUP_WORK = 32;
/** A page that is written whole after another change within its frame gets so much more room: a quarter, and some elements at least. */
const ROOM_SHIFT = 2;
const ROOM_BYTES_MIN = 128;

export interface RecordsParts extends PatchParts, UnitParts {
  readonly lsm: Lsm;
  readonly seed: HashSeed;
  readonly slotHash: SlotHash;
}

/** Records that lookups find in place of the store's. */
export interface RecordOverlay {
  find(space: number, query: KeyQuery): RecordView | undefined;
}

export class Records {
  readonly parts = new KeyParts(this);
  readonly patches: Patches;
  readonly edits: Edits;
  readonly unit: OpenUnit;
  readonly frame: OpenFrame;
  readonly hashes: KeyHashes;
  readonly deletions: SlotDeletions;
  readonly #writer: RecordWriter;
  /** False while a unit runs again after a wait: cold-reads.ts counts its blocks to see whether it gets on. */
  mayCache = true;
  /** True within a command that writes. */
  isWriteCommand = false;
  /** True if the command will replace a string that it reads, as a rule. A job only reads its sources. */
  replacesStrings = false;
  /** A deletion is being written, or has been interrupted. It may use the last room on the disk. */
  isFreeing = false;
  /** See Databases.guardOthers(). */
  refusalOfOtherSpaces: (() => Refusal | undefined) | undefined = undefined;
  readonly #log: Log;
  readonly #lsm: Lsm;
  readonly #memtable: Memtable;
  readonly #pipeline: CommitPipeline;
  readonly slotHash: SlotHash;
  /** A number that clients cannot know. It never changes for a directory. */
  readonly secret: number;
  #indexHash = 0;
  /** The distance of the selection from its key's position (base/record/part-groups.ts). */
  #groupOffset = 0;
  /** The key space of the keys that are selected (base/slots/database.ts). After a change, select() comes before any other call. */
  space = 0;
  /** The selected key. */
  readonly query: KeyQuery = emptyQuery();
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
  /** Called with each root that append() has written: that of a new value, a copy or an arrival. */
  onRoot: ((bytes: Uint8Array, start: number) => void) | undefined = undefined;
  /** Returns a number for the seed of a new collection. */
  salt = (): number => this.nextSequence;
  /** Returns what the open unit keeps between its runs. */
  work = (): UnitWork => NO_WORK;
  /** Thrown by the next lookup of the unit. */
  refusal: Refusal | undefined = undefined;
  #overlay: RecordOverlay | undefined = undefined;

  constructor(parts: RecordsParts) {
    this.#log = parts.log;
    this.#lsm = parts.lsm;
    this.#memtable = parts.memtable;
    this.#pipeline = parts.pipeline;
    this.slotHash = parts.slotHash;
    this.secret = parts.seed.high;
    this.unit = new OpenUnit(parts);
    this.frame = new OpenFrame(parts, this.unit);
    this.hashes = new KeyHashes(parts.seed, parts.memtable.warmer);
    this.deletions = new SlotDeletions(parts, this.unit);
    this.#writer = new RecordWriter(parts, this.unit, this);
    this.patches = new Patches(this, parts, this.unit.changes);
    this.edits = new Edits(this, parts);
    this.tablesMayHoldKeys = parts.lsm.info.levels.some((level) => level.tables > 0);
  }

  get hasWrites(): boolean {
    return this.unit.hasWrites;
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
    return this.unit.hasWrites ? this.#log.unitBytes : 0;
  }

  beginBatch(): void {
    this.unit.tag = 0;
    this.hashes.forget();
    const { images } = this.#memtable;
    if (images.isDue) images.trim();
  }

  /** These four are those of `unit`. */
  beginWrites(): void {
    this.unit.beginWrites();
  }

  addUndo(undo: () => void): void {
    this.unit.addUndo(undo);
  }

  tagAtLeast(index: number): void {
    this.unit.tagAtLeast(index);
  }

  tagNewest(): void {
    this.unit.tagNewest();
  }

  /** Makes bytes[start, end) the key that find and append mean. Borrows the bytes. */
  select(bytes: Uint8Array, start: number, end: number): void {
    const query = this.query;
    const hash = hashInSpace(this.space, this.hashes.hashOf(bytes, start, end));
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
    return bufferOf(bytes, keyStart, keyEnd);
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

  /** A query for a key of its own, which the selection does not change. */
  queryOf(key: Buffer): KeyQuery {
    const query = emptyQuery();
    query.bytes = key;
    query.keyEnd = key.length;
    query.hash = hashInSpace(this.space, this.hashes.compute(key, 0, key.length));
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

  /** REQUIRES: no record of the overlay is written while it is set. */
  setOverlay(overlay: RecordOverlay | undefined): void {
    // Collections cache their pages.
    if (overlay !== this.#overlay) this.#memtable.partsStamp++;
    this.#overlay = overlay;
  }

  #refuse(refusal: Refusal): never {
    this.refusal = undefined;
    throw refusal;
  }

  #findOverlaid(view: RecordView): boolean {
    const record = this.#overlay!.find(this.space, this.query);
    if (record === undefined) return false;
    Object.assign(view, record);
    this.foundPosition = 0;
    return true;
  }

  /** Whether the selection has a record, a tombstone included; `view` then shows the newest. */
  find(view: RecordView): boolean {
    if (this.refusal !== undefined) this.#refuse(this.refusal);
    if (this.#overlay !== undefined && this.#findOverlaid(view)) return true;
    const position = this.#memtable.find(this.query, this.#indexHash);
    this.foundPosition = position;
    if (position !== 0) {
      const { newestIndex } = this.#log;
      if (this.unit.tag < newestIndex && this.#pipeline.committed < newestIndex)
        this.unit.tagRecord(position);
      this.#memtable.view(position, view);
      countBytes(view.valueEnd - view.keyStart);
      return true;
    }
    countBytes(this.query.keyEnd - this.query.keyStart);
    this.deletions.tagAbsence();
    if (!this.tablesMayHoldKeys) return this.#findNearKey(view);
    this.#needSlot();
    countWork(TABLE_LOOKUP_WORK);
    const status = this.#lsm.find(this.query, view);
    if (status === FindStatus.COLD) throw COLD_READ;
    if (status !== FindStatus.FOUND) return this.#findNearKey(view);
    countBytes(view.valueEnd - view.valueStart);
    if (this.mayCache && this.unit.isClean) this.#cache(view);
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
    if (this.replacesStrings && view.type === RecordType.VALUE) return;
    const position = this.#memtable.imageWriter.addClean(this.query, this.#indexHash, view);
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
    if (type === RecordType.PAGED) this.onRoot?.(value, start);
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
    const isGrowing = hasRoom && this.frame.has(this.frame.stampOf(position));
    const room = isGrowing ? Math.max(ROOM_BYTES_MIN, length >>> ROOM_SHIFT) : 0;
    this.#write(type, 0, page, start, end, expiry, Math.min(room, CHUNK_BYTES - length));
    return this.#memtable.active.positionOf(offset);
  }

  /** Changes the selected key's root at `position`: in place if it is in the open frame, else by a patch if it can. Throws as append(). */
  changeRoot(
    position: number,
    root: ChangedValue,
    length: number,
    expiry: number,
    hasRoom: boolean,
  ): void {
    const { patches } = this;
    const type = RecordType.PAGED;
    if (this.changePage(position, type, root.bytes, 0, length, expiry, hasRoom)) return;
    patches.begin(0);
    if (patches.addRoot(position, expiry, root, length) !== NOT_PATCHED) patches.end();
    else this.appendPage(position, type, root.bytes, 0, length, expiry, hasRoom);
  }

  /** Changes whenever a part of any key is written or taken back, or leaves memory. */
  get partsStamp(): number {
    return this.#memtable.partsStamp;
  }

  /** As OpenFrame.changePage(), and reports the write of a key. A CHUNK need not be selected. */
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
    if (!this.frame.changePage(position, type, value, start, end, expiry, hasRoom)) return false;
    if (type !== RecordType.CHUNK) this.noteWrite(false);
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
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    const allFlags = this.#writer.check(type, flags, value, start, end, expiry);
    this.#needSlot();
    assert(query.slot < STORED_SLOT_COUNT, "a key is in no key space");
    if (subKeyBytes === 0 && isLiveType(type)) this.#checkSpace();
    try {
      this.#writer.lay(type, allFlags, value, start, end, expiry, room);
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
      const offset = this.unit.reserve(length);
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

  /** Announces records of a format above WRITTEN_FORMAT. Throws a Refusal while a node of the cluster would not read them. */
  raiseFormat(format: number): void {
    try {
      this.#log.raiseFormat(format);
    } catch (error) {
      // A full disk has changed nothing. Any other failed write or sync is final.
      throw error instanceof DiskFullError ? error : faultOf(error);
    }
  }
}
