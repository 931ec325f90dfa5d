/**
 * Writes changes of collections as a PATCH record (base/record/patch.ts), and keeps the results as dirty images (lsm/memtable/images.ts).
 *
 *     begin() ─► addPacked(), addRoot(), addPage(), addValue() … ─► end(): one record of the log; then the images
 *
 * An add may decline, and the caller then writes the whole record. That is so for
 *
 *   - a record that is not in memory: replicas would have to read it from their disks
 *   - a record in the open frame: it can change where it lies, and logs nothing more. So a record is put there once its patches in
 *     that frame are about as long as itself
 *   - a unit that has changed many records already, so long units need no more memory and no more undo than whole records
 *   - a slot that is being sent to another replica set
 *
 * Nothing changes before end() has room in the log. The key stays selected, but any of its parts may be.
 *
 * Hot: allocates nothing.
 */

import { assert, INVARIANTS } from "../../base/assert.ts";
import { copyBytes, copyFewBytes, equalBytes } from "../../base/bytes/bytes.ts";
import { writeVarint } from "../../base/bytes/varint.ts";
import { StoreFault } from "../../base/errors.ts";
import {
  type ApplyEntry,
  ENTRY_HEAD_BYTES_MAX,
  guardOf,
  KEY_TARGET,
  OPERATIONS_BYTES_MAX,
  Operations,
  PAGE_ENTRY,
  PATCH_KEY_BYTES_MAX,
  PatchEntries,
  PatchOp,
  partOfTarget,
  targetOfPart,
} from "../../base/record/patch.ts";
import {
  alignRecord,
  CHUNK_BYTES,
  EARLIEST_EXPIRY_OFFSET,
  expiryAt,
  keyBytesAt,
  keyStartAt,
  RECORD_HEADER_BYTES,
  RecordType,
  slotAt,
  typeAt,
  VERSION_BYTES,
  valueBytesAt,
  valueStartAt,
} from "../../base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../base/slots/database.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import { type KeyQuery, RecordView } from "../../lsm/keys/order-key.ts";
import { Region } from "../../lsm/memtable/memory-segment.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import {
  IMAGE_PATCH,
  IMAGE_PREFIX_BYTES,
  IMAGE_REPEATS_SHIFT,
  IMAGE_ROOM,
  IMAGE_ROOM_MASK,
} from "../../lsm/memtable/region.ts";
import type { Log } from "../../wal/log.ts";
import type { RecordChanges } from "./record-changes.ts";

/** Returned by an add that declines. */
export const NOT_PATCHED = -1;
/** For addPage(): more than one word may have changed. */
export const ANY_WORD = -1;

const ENTRIES_MAX = 64;
const PATCH_BYTES_MAX = PATCH_KEY_BYTES_MAX + 2 * OPERATIONS_BYTES_MAX;
/** A unit makes no more images once it has made so many bytes of them. */
const UNIT_IMAGE_BYTES_MAX = 128 * 1024;
/** The undo of a changed word keeps the prefix and the header of its image, too. */
const IMAGE_HEAD_BYTES = IMAGE_PREFIX_BYTES + RECORD_HEADER_BYTES;
/** A record is written whole after one patch in a frame for so many of its bytes, and some more. */
const BYTES_PER_REPEAT = 32;
const REPEATS_FREE = 2;
const NO_REGION = new Region(new SharedArrayBuffer(0), true);

export interface PatchParts {
  readonly log: Log;
  readonly memtable: Memtable;
  readonly applyEntry: ApplyEntry;
}

/** A page that begins at bytes[0], and has noted its changes. */
export interface ChangedPage {
  readonly bytes: Uint8Array;
  readonly length: number;
  readonly operations: Operations;
}

/** A value that begins at bytes[0]. Its first `fieldBytes` are fields that change one by one, and the rest changes in one place. */
export interface ChangedValue {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly fieldBytes: number;
}

/** A record that the patch changes. */
class Entry {
  target = 0;
  position = 0;
  /** The record is at `offset` of the region, and its value at `start`. */
  region = NO_REGION;
  offset = 0;
  start = 0;
  baseLength = 0;
  /** The patches that it has had in the open frame. */
  repeats = 0;
  /** The new value. */
  bytes: Uint8Array = NO_REGION.bytes;
  length = 0;
  wordAt = ANY_WORD;
  isInPlace = false;
}

/** The methods of Records that patches use. They are about the selected key. */
export interface PatchedRecords {
  readonly query: KeyQuery;
  readonly parts: { selectKey(): void; select(version: number, number: number): void };
  slot: number;
  readonly keyHash: number;
  readonly indexHash: number;
  findPosition(): number;
  readonly frame: { has(position: number): boolean };
  beginWrites(): void;
  layPatch(bytes: Uint8Array, length: number, changesKey: boolean): number;
  noteWrite(isUse: boolean): void;
}

export class Patches {
  readonly #records: PatchedRecords;
  readonly #memtable: Memtable;
  readonly #changes: RecordChanges;
  readonly #applyEntry: ApplyEntry;
  readonly #entries = Array.from({ length: ENTRIES_MAX }, () => new Entry());
  #count = 0;
  /** The PATCH record is bytes[0, #length) of this, from the first entry on. Its value begins at #valueStart. */
  readonly #record = new Region(new SharedArrayBuffer(PATCH_BYTES_MAX + 8), false);
  #length = 0;
  #valueStart = 0;
  #version = 0;
  #hasKey = false;
  /** Whether the active segment has no record of the key itself yet. */
  #isFirst = false;
  readonly #differences = new Operations();
  readonly #base = new RecordView();
  /** 1 for each slot that gets no patches. */
  readonly #isWhole = new Uint8Array(STORED_SLOT_COUNT);

  constructor(records: PatchedRecords, parts: PatchParts, changes: RecordChanges) {
    this.#records = records;
    this.#memtable = parts.memtable;
    this.#applyEntry = parts.applyEntry;
    this.#changes = changes;
  }

  /** From now on these slots get no patches, and all others may. */
  keepWhole(slots: readonly SlotRange[]): void {
    this.#isWhole.fill(0);
    for (const { start, end } of slots) this.#isWhole.fill(1, start, end + 1);
  }

  /** Returns true if `slot` may get patches. */
  isAllowedIn(slot: number): boolean {
    return this.#isWhole[slot] === 0;
  }

  /** Begins a patch of the selected key. `version` is that of its parts; 0 if the patch changes none. */
  begin(version: number): void {
    this.#version = version;
    this.#count = 0;
    this.#hasKey = this.#isFirst = false;
  }

  /**
   * Adds the changes of a small collection whose page was copied from the record at `position`, and that expires at `expiry`.
   * Returns the number of the entry, or NOT_PATCHED. Borrows the bytes until end(). The other adds do likewise.
   */
  addPacked(position: number, expiry: number, page: ChangedPage): number {
    const entry = this.#open(position, KEY_TARGET, RecordType.PACKED, expiry);
    return entry === undefined ? NOT_PATCHED : this.#addPage(entry, page, ANY_WORD);
  }

  /** Adds the difference between the PACKED record at `position`, which is no page, and `length` bytes of a value. */
  addPackedValue(position: number, expiry: number, value: ChangedValue, length: number): number {
    const entry = this.#open(position, KEY_TARGET, RecordType.PACKED, expiry);
    return entry === undefined ? NOT_PATCHED : this.#addValue(entry, value, length);
  }

  /** Adds the changes of the page `number`. `wordAt` is the offset of the only word that has changed, or ANY_WORD. */
  addPage(position: number, number: number, page: ChangedPage, wordAt: number): number {
    const entry = this.#open(position, targetOfPart(number), RecordType.CHUNK, 0);
    return entry === undefined ? NOT_PATCHED : this.#addPage(entry, page, wordAt);
  }

  /** Adds the difference between the root at `position` and `length` bytes of another. */
  addRoot(position: number, expiry: number, root: ChangedValue, length: number): number {
    const entry = this.#open(position, KEY_TARGET, RecordType.PAGED, expiry);
    if (entry === undefined || !isRootPatchable(entry, root.view)) return NOT_PATCHED;
    return this.#addValue(entry, root, length);
  }

  /** Adds the difference between the part `number` and `length` bytes of a value. */
  addValue(position: number, number: number, value: ChangedValue, length: number): number {
    const entry = this.#open(position, targetOfPart(number), RecordType.CHUNK, 0);
    return entry === undefined ? NOT_PATCHED : this.#addValue(entry, value, length);
  }

  /** As addValue(), for a part that keeps its length and differs only in the word at `wordAt`. */
  addWord(position: number, number: number, value: ChangedValue, wordAt: number): number {
    const entry = this.#open(position, targetOfPart(number), RecordType.CHUNK, 0);
    if (entry === undefined) return NOT_PATCHED;
    const old = entry.region.view.getInt32(entry.start + wordAt, true);
    this.#differences.begin();
    this.#differences.addWord(wordAt, value.view.getInt32(wordAt, true), old);
    entry.bytes = value.bytes;
    entry.length = entry.baseLength;
    entry.wordAt = wordAt;
    return this.#add(entry, this.#differences, 0);
  }

  /** Returns the next entry, for the record at `position`; undefined if that may not be patched. */
  #open(position: number, target: number, type: number, expiry: number): Entry | undefined {
    const records = this.#records;
    if (position === 0 || this.#count === ENTRIES_MAX) return undefined;
    const region = this.#memtable.regionAt(position);
    const { words } = region;
    const offset = region.offsetOf(position);
    if (typeAt(words, offset) !== type || expiryAt(words, offset) !== expiry) return undefined;
    if (this.#isWhole[slotAt(words, offset)] === 1) return undefined;
    const entry = this.#entries[this.#count]!;
    entry.baseLength = valueBytesAt(words, offset);
    entry.repeats = 0;
    if (region.hasImages && region.segment !== undefined) {
      const word = offset >>> 2;
      if (records.frame.has(words[word + IMAGE_PATCH]!))
        entry.repeats = words[word + IMAGE_ROOM]! >>> IMAGE_REPEATS_SHIFT;
      if ((entry.repeats - REPEATS_FREE) * BYTES_PER_REPEAT > entry.baseLength) return undefined;
    } else if (!this.#mayBegin(position, keyBytesAt(words, offset), entry.baseLength))
      return undefined;
    entry.target = target;
    entry.position = position;
    entry.region = region;
    entry.offset = offset;
    entry.start = valueStartAt(words, offset);
    return entry;
  }

  /** Whether a record that is no dirty image may become one. */
  #mayBegin(position: number, keyBytes: number, valueBytes: number): boolean {
    if (keyBytes > PATCH_KEY_BYTES_MAX || valueBytes > CHUNK_BYTES) return false;
    return !this.#records.frame.has(position);
  }

  #addPage(entry: Entry, page: ChangedPage, wordAt: number): number {
    entry.bytes = page.bytes;
    entry.length = page.length;
    entry.wordAt = wordAt;
    return this.#add(entry, page.operations, PAGE_ENTRY);
  }

  #addValue(entry: Entry, value: ChangedValue, length: number): number {
    if (length > CHUNK_BYTES) return NOT_PATCHED;
    findDifferences(entry, value, length, this.#differences);
    entry.bytes = value.bytes;
    entry.length = length;
    entry.wordAt = ANY_WORD;
    return this.#add(entry, this.#differences, 0);
  }

  #add(entry: Entry, operations: Operations, kind: number): number {
    const { region, start, target } = entry;
    const { bytes } = this.#record;
    if (!operations.isComplete || operations.length >= entry.length) return NOT_PATCHED;
    if (this.#count === 0) this.#beginRecord(entry);
    if (this.#length + ENTRY_HEAD_BYTES_MAX + operations.length > PATCH_BYTES_MAX)
      return NOT_PATCHED;
    this.#records.beginWrites();
    entry.isInPlace = this.#memtable.imageWriter.hasRoomAt(entry.position, entry.length);
    if (!(entry.isInPlace ? this.#saveImage(entry) : this.#mayCopy(entry))) return NOT_PATCHED;
    const guard = guardOf(region.bytes, start, start + entry.baseLength) | kind;
    let at = writeVarint(bytes, this.#length, target);
    bytes[at] = guard;
    bytes[at + 1] = guard >>> 8;
    at = writeVarint(bytes, at + 2, operations.length);
    copyFewBytes(operations.bytes, 0, operations.length, bytes, at);
    this.#length = at + operations.length;
    if (target === KEY_TARGET) {
      this.#hasKey = true;
      this.#isFirst = region.segment !== this.#memtable.active;
    }
    return this.#count++;
  }

  /** Writes the record up to its value. Slot and key are those of the entry's record. */
  #beginRecord({ region, offset }: Entry): void {
    const { words, view } = this.#record;
    const source = region.words;
    const version = this.#version;
    const slot = slotAt(source, offset);
    const keyBytes = keyBytesAt(source, offset);
    const subKeyBytes = version === 0 ? 0 : VERSION_BYTES;
    words[0] = RecordType.PATCH | (slot << 16);
    words[1] = this.#records.keyHash;
    words[3] = keyBytes | (subKeyBytes << 16);
    const first = keyStartAt(source, offset) >>> 2;
    for (let i = 0; i * 4 < keyBytes; i++) words[RECORD_HEADER_BYTES / 4 + i] = source[first + i]!;
    const keyEnd = RECORD_HEADER_BYTES + keyBytes;
    view.setUint16(keyEnd, (version / 2 ** 32) | 0);
    view.setInt32(keyEnd + 2, version | 0);
    this.#length = this.#valueStart = keyEnd + subKeyBytes;
    this.#records.slot = slot;
  }

  /** Keeps what end() will overwrite, for abortUnit(). Returns false if the unit has kept too much. */
  #saveImage({ region, offset, start, baseLength, wordAt }: Entry): boolean {
    const from = offset - IMAGE_PREFIX_BYTES;
    if (wordAt === ANY_WORD)
      return this.#changes.save(region.bytes, from, start + baseLength - from);
    return (
      this.#changes.save(region.bytes, from, IMAGE_HEAD_BYTES) &&
      this.#changes.save(region.bytes, start + wordAt, 4)
    );
  }

  #mayCopy({ position, target }: Entry): boolean {
    if (this.#memtable.unitImageBytes >= UNIT_IMAGE_BYTES_MAX) return false;
    this.#select(target);
    return this.#records.findPosition() === position;
  }

  #select(target: number): void {
    const { parts } = this.#records;
    if (target === KEY_TARGET) parts.selectKey();
    else parts.select(this.#version, partOfTarget(target));
  }

  /** Writes the record, if anything was added. Throws as Records.append(). REQUIRES: the key, or a part of it, is selected. */
  end(): void {
    if (this.#count === 0) return;
    if (INVARIANTS) this.#verify();
    const records = this.#records;
    const { words, view, bytes } = this.#record;
    const length = this.#length;
    words[2] = length - this.#valueStart;
    view.setInt32(length, 0);
    view.setInt32(length + 4, 0);
    const offset = records.layPatch(bytes, alignRecord(length), this.#hasKey);
    for (let i = 0; i < this.#count; i++) {
      const entry = this.#entries[i]!;
      // Between two images the unit can still be taken back.
      if (!entry.isInPlace) this.#select(entry.target);
      try {
        this.#writeImage(entry, offset);
        if (i === this.#count - 1) this.#memtable.insertPatch(offset, this.#isFirst);
      } catch (error) {
        throw StoreFault.of(error);
      }
    }
    this.#count = 0;
    if (this.#hasKey) records.noteWrite(true);
  }

  /** The position that the record of an entry has after end(). */
  positionOf(entry: number): number {
    return this.#entries[entry]!.position;
  }

  #writeImage(entry: Entry, patchOffset: number): void {
    if (!entry.isInPlace) this.#addImage(entry);
    const { region, offset, start, bytes, length, wordAt } = entry;
    if (wordAt === ANY_WORD) copyBytes(bytes, 0, length, region.bytes, start);
    else copyFewBytes(bytes, wordAt, wordAt + 4, region.bytes, start + wordAt);
    const word = (offset >>> 2) + IMAGE_ROOM;
    const room = region.words[word]! & IMAGE_ROOM_MASK;
    region.words[word] = room | ((entry.repeats + 1) << IMAGE_REPEATS_SHIFT);
    this.#memtable.imageWriter.stamp(entry.position, length, patchOffset);
  }

  /** Makes the entry that of a new image, which has no value yet. REQUIRES: its record is selected. */
  #addImage(entry: Entry): void {
    const memtable = this.#memtable;
    const { query } = this.#records;
    memtable.view(entry.position, this.#base);
    entry.position = memtable.imageWriter.addDirty(
      query,
      this.#records.indexHash,
      this.#base,
      entry.length,
      entry.position,
    );
    entry.region = memtable.regionAt(entry.position);
    entry.offset = entry.region.offsetOf(entry.position);
    entry.start = valueStartAt(entry.region.words, entry.offset);
    entry.wordAt = ANY_WORD;
  }

  /** Asserts that a replay gives the bytes that the writer keeps. */
  #verify(): void {
    const reader = new PatchEntries();
    reader.open(this.#record.bytes, this.#valueStart, this.#length);
    for (let i = 0; reader.next(); i++) {
      const { position, bytes, length } = this.#entries[i]!;
      this.#memtable.view(position, this.#base);
      const isSame =
        this.#applyEntry(reader, this.#base, replayed) === length &&
        equalBytes(replayed, 0, bytes, 0, length);
      assert(isSame, "a patch does not repeat its change");
    }
  }
}

/** Whether a root has the version of its base, and neither has fields that expire: sweeps of expiry read whole records only. */
const isRootPatchable = ({ region, start }: Entry, root: DataView): boolean => {
  const base = region.view;
  const version = VERSION_BYTES;
  const earliest = EARLIEST_EXPIRY_OFFSET;
  const differs =
    (base.getInt32(start + version) ^ root.getInt32(version)) |
    (base.getInt16(start + version + 4) ^ root.getInt16(version + 4));
  const expires =
    base.getInt32(start + earliest) |
    base.getInt16(start + earliest + 4) |
    root.getInt32(earliest) |
    root.getInt16(earliest + 4);
  return (differs | expires) === 0;
};

const replayed = Buffer.alloc(INVARIANTS ? CHUNK_BYTES : 0);

/** Makes `operations` those that turn the base of an entry into `length` bytes of `value`. */
const findDifferences = (
  { region, start, baseLength: beforeLength }: Entry,
  { bytes, view, fieldBytes }: ChangedValue,
  length: number,
  operations: Operations,
): void => {
  const before = region.view;
  const common = Math.min(length, beforeLength);
  const fieldsEnd = Math.min(fieldBytes, common) & ~3;
  operations.begin();
  for (let at = 0; at < fieldsEnd; at += 4) {
    const word = view.getInt32(at, true);
    const old = before.getInt32(start + at, true);
    if (word !== old) operations.addWord(at, word, old);
  }
  let same = fieldsEnd;
  while (same + 4 <= common && view.getInt32(same, true) === before.getInt32(start + same, true))
    same += 4;
  while (same < common && bytes[same] === before.getUint8(start + same)) same++;
  if (same === length && same === beforeLength) return;
  let end = length;
  let beforeEnd = start + beforeLength;
  for (let left = common - same; left >= 4; left -= 4, end -= 4, beforeEnd -= 4)
    if (view.getInt32(end - 4, true) !== before.getInt32(beforeEnd - 4, true)) break;
  if (!operations.add(PatchOp.SPLICE, end - same)) return;
  operations.addNumber(same);
  operations.addNumber(beforeEnd - start - same);
  operations.addNumber(end - same);
  operations.addBytes(bytes, same, end);
};
