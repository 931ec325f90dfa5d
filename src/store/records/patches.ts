/**
 * Writes changes of collections as a PATCH record (base/patch.ts), and keeps the results as dirty images (lsm/memtable/images.ts).
 *
 *     begin() ─► addPage() / addValue() … ─► end(): one record of the log; then the images
 *
 * An add may decline, and the caller then writes the whole record. That is so for
 *
 *   - a record that is not in memory: replicas would have to read it from their disks
 *   - a record in the open frame: it can change where it lies
 *   - a unit that has changed many records already, so long units need no more memory and no more undo than whole records
 *   - a slot that is being sent to another replica set, and a cluster with an older node
 *
 * Nothing changes before end() has room in the log. The key stays selected, but any of its parts may be.
 *
 * Hot: allocates nothing.
 */
import { assert, INVARIANTS } from "../../base/assert.ts";
import { copyBytes, copyFewBytes, equalBytes, uint48At } from "../../base/bytes.ts";
import { STORED_SLOT_COUNT } from "../../base/database.ts";
import { DiskFullError, StoreFault } from "../../base/errors.ts";
import { PATCH_FORMAT } from "../../base/formats.ts";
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
} from "../../base/patch.ts";
import {
  CHUNK_BYTES,
  earliestFieldExpiry,
  expiryAt,
  keyBytesAt,
  RecordType,
  slotAt,
  typeAt,
  VERSION_BYTES,
  valueBytesAt,
  valueStartAt,
} from "../../base/record.ts";
import type { SlotRange } from "../../base/slot-ranges.ts";
import { writeVarint } from "../../base/varint.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import { IMAGE_PREFIX_BYTES, type Region } from "../../lsm/memtable/region.ts";
import type { Log } from "../../wal/log.ts";
import type { RecordChanges } from "./record-changes.ts";
import type { Records } from "./records.ts";

/** Returned by an add that declines. */
export const NOT_PATCHED = -1;
/** For addPage(): more than one word may have changed. */
export const ANY_WORD = -1;

const ENTRIES_MAX = 64;
const PATCH_BYTES_MAX = 2 * OPERATIONS_BYTES_MAX;
/** A unit makes no more images once it has made so many bytes of them. */
const UNIT_IMAGE_BYTES_MAX = 128 * 1024;
/** The undo of a changed word keeps the prefix and the header of its image, too. */
const IMAGE_HEAD_BYTES = IMAGE_PREFIX_BYTES + 16;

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
  position = 0;
  target = 0;
  bytes: Uint8Array = new Uint8Array(0);
  length = 0;
  wordAt = ANY_WORD;
  isInPlace = false;
}

export class Patches {
  readonly #records: Records;
  readonly #log: Log;
  readonly #memtable: Memtable;
  readonly #changes: RecordChanges;
  readonly #applyEntry: ApplyEntry;
  readonly #entries = Array.from({ length: ENTRIES_MAX }, () => new Entry());
  #count = 0;
  /** The value of the record. */
  readonly #value = Buffer.alloc(PATCH_BYTES_MAX);
  #length = 0;
  #version = 0;
  #hasParts = false;
  #hasKey = false;
  /** Whether the active segment has no record of the key itself yet. */
  #isFirst = false;
  readonly #differences = new Operations();
  readonly #base = new RecordView();
  /** The last frame for which the format could not be raised. */
  #refusedIndex = 0;
  /** 1 for each slot that gets no patches. */
  readonly #isWhole = new Uint8Array(STORED_SLOT_COUNT);

  constructor(records: Records, parts: PatchParts, changes: RecordChanges) {
    this.#records = records;
    this.#log = parts.log;
    this.#memtable = parts.memtable;
    this.#applyEntry = parts.applyEntry;
    this.#changes = changes;
  }

  /** From now on these slots get no patches, and all others may. */
  keepWhole(slots: readonly SlotRange[]): void {
    this.#isWhole.fill(0);
    for (const { start, end } of slots) this.#isWhole.fill(1, start, end + 1);
  }

  /** Begins a patch of the selected key, whose parts have this version. */
  begin(version: number): void {
    this.#version = version;
    this.#count = this.#length = 0;
    this.#hasParts = this.#hasKey = this.#isFirst = false;
  }

  /** Whether the record at `position` may be patched to one of this type, expiry and value. */
  mayChange(position: number, type: number, expiry: number, value: Uint8Array): boolean {
    if (position === 0) return false;
    const region = this.#memtable.regionAt(position);
    const { words, bytes } = region;
    const offset = region.offsetOf(position);
    if (typeAt(words, offset) !== type || expiryAt(words, offset) !== expiry) return false;
    if (type !== RecordType.PAGED) return true;
    // Sweeps of expiry read whole records only.
    const start = valueStartAt(words, offset);
    if (earliestFieldExpiry(type, bytes, start) + earliestFieldExpiry(type, value, 0) !== 0)
      return false;
    return uint48At(bytes, start + VERSION_BYTES) === uint48At(value, VERSION_BYTES);
  }

  /**
   * Adds the changes of a page that was copied from the record at `position`. `wordAt` is the offset of the only word that has
   * changed, or ANY_WORD. Returns the number of the entry, or NOT_PATCHED. Borrows the bytes until end().
   */
  addPage(position: number, target: number, page: ChangedPage, wordAt: number): number {
    if (!page.operations.isComplete || !this.#mayPatch(position)) return NOT_PATCHED;
    const entry = this.#entries[this.#count]!;
    entry.bytes = page.bytes;
    entry.length = page.length;
    entry.wordAt = wordAt;
    return this.#add(position, target, page.operations, PAGE_ENTRY);
  }

  /** As addPage(), for the difference between the record at `position` and `length` bytes of a value. */
  addValue(position: number, target: number, value: ChangedValue, length: number): number {
    if (length > CHUNK_BYTES || !this.#mayPatch(position)) return NOT_PATCHED;
    const region = this.#memtable.regionAt(position);
    const operations = this.#differences;
    findDifferences(region, region.offsetOf(position), value, length, operations);
    if (!operations.isComplete) return NOT_PATCHED;
    const entry = this.#entries[this.#count]!;
    entry.bytes = value.bytes;
    entry.length = length;
    entry.wordAt = ANY_WORD;
    return this.#add(position, target, operations, 0);
  }

  #mayPatch(position: number): boolean {
    if (position === 0 || this.#count === ENTRIES_MAX) return false;
    if (this.#records.isInOpenFrame(position)) return false;
    const region = this.#memtable.regionAt(position);
    const { words } = region;
    const offset = region.offsetOf(position);
    if (keyBytesAt(words, offset) > PATCH_KEY_BYTES_MAX) return false;
    if (valueBytesAt(words, offset) > CHUNK_BYTES) return false;
    const slot = slotAt(words, offset);
    if (this.#isWhole[slot] === 1) return false;
    this.#records.slot = slot;
    return this.#log.format >= PATCH_FORMAT || this.#raiseFormat();
  }

  /** Asks once a frame, since the answer looks at all nodes. */
  #raiseFormat(): boolean {
    if (this.#refusedIndex === this.#log.openIndex) return false;
    try {
      if (this.#records.useFormat(PATCH_FORMAT, true)) return true;
    } catch (error) {
      // The whole record may still fit.
      if (!(error instanceof DiskFullError)) throw error;
    }
    this.#refusedIndex = this.#log.openIndex;
    return false;
  }

  #add(position: number, target: number, operations: Operations, kind: number): number {
    const memtable = this.#memtable;
    const entry = this.#entries[this.#count]!;
    const value = this.#value;
    if (operations.length >= entry.length) return NOT_PATCHED;
    if (this.#length + ENTRY_HEAD_BYTES_MAX + operations.length > value.length) return NOT_PATCHED;
    const region = memtable.regionAt(position);
    const offset = region.offsetOf(position);
    const start = valueStartAt(region.words, offset);
    const end = start + valueBytesAt(region.words, offset);
    this.#records.beginWrites();
    entry.position = position;
    entry.target = target;
    entry.isInPlace = memtable.hasRoomAt(position, entry.length);
    if (!(entry.isInPlace ? this.#saveImage(entry, region, offset) : this.#mayCopy(entry)))
      return NOT_PATCHED;
    const guard = guardOf(region.bytes, start, end) | kind;
    let at = writeVarint(value, this.#length, target);
    value[at] = guard;
    value[at + 1] = guard >>> 8;
    at = writeVarint(value, at + 2, operations.length);
    copyFewBytes(operations.bytes, 0, operations.length, value, at);
    this.#length = at + operations.length;
    if (target === KEY_TARGET) {
      this.#hasKey = true;
      this.#isFirst = !memtable.isActive(position);
    } else this.#hasParts = true;
    return this.#count++;
  }

  /** Keeps what end() will overwrite, for abortUnit(). Returns false if the unit has kept too much. */
  #saveImage({ wordAt }: Entry, { bytes, words }: Region, offset: number): boolean {
    const from = offset - IMAGE_PREFIX_BYTES;
    const start = valueStartAt(words, offset);
    if (wordAt === ANY_WORD)
      return this.#changes.save(bytes, from, start + valueBytesAt(words, offset) - from);
    return (
      this.#changes.save(bytes, from, IMAGE_HEAD_BYTES) &&
      this.#changes.save(bytes, start + wordAt, 4)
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
    const version = this.#hasParts ? this.#version : 0;
    const offset = records.layPatch(version, this.#value, this.#length, this.#hasKey);
    try {
      for (let i = 0; i < this.#count; i++) this.#writeImage(this.#entries[i]!, offset);
      this.#memtable.insertPatch(offset, this.#isFirst);
    } catch (error) {
      throw StoreFault.of(error);
    }
    this.#count = 0;
    if (!this.#hasKey) return;
    records.parts.selectKey();
    records.noteWrite(true);
  }

  /** The position that the record of an entry has after end(). */
  positionOf(entry: number): number {
    return this.#entries[entry]!.position;
  }

  #writeImage(entry: Entry, patchOffset: number): void {
    const memtable = this.#memtable;
    const { bytes, length, wordAt, isInPlace } = entry;
    if (!isInPlace) {
      const records = this.#records;
      this.#select(entry.target);
      memtable.view(entry.position, this.#base);
      entry.position = memtable.addImage(records.query, records.indexHash, this.#base, length);
    }
    const region = memtable.regionAt(entry.position);
    const start = valueStartAt(region.words, region.offsetOf(entry.position));
    if (!isInPlace || wordAt === ANY_WORD) copyBytes(bytes, 0, length, region.bytes, start);
    else copyFewBytes(bytes, wordAt, wordAt + 4, region.bytes, start + wordAt);
    memtable.stamp(entry.position, length, patchOffset);
  }

  /** Asserts that a replay gives the bytes that the writer keeps. */
  #verify(): void {
    const reader = new PatchEntries();
    reader.open(this.#value, 0, this.#length);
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

const replayed = Buffer.alloc(INVARIANTS ? CHUNK_BYTES : 0);

/** Makes `operations` those that turn the value of the record at `offset` into `length` bytes of `value`. */
const findDifferences = (
  { words, view: before }: Region,
  offset: number,
  { bytes, view, fieldBytes }: ChangedValue,
  length: number,
  operations: Operations,
): void => {
  const start = valueStartAt(words, offset);
  const beforeLength = valueBytesAt(words, offset);
  const common = Math.min(length, beforeLength);
  const fieldsEnd = Math.min(fieldBytes, common) & ~3;
  operations.begin();
  for (let at = 0; at < fieldsEnd; at += 4) {
    const word = view.getInt32(at, true);
    if (word !== before.getInt32(start + at, true)) operations.addWord(at, word);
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
