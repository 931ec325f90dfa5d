/**
 * Writes a change of a string or a long page, or a new expiry of any key, as a PATCH record with one edit (base/record/byte-edit.ts).
 * The writer then applies that record as a replica does.
 *
 * A unit copies a record once at most, unless that outgrows its image. It saves the bytes that it overwrites in an image of an
 * earlier unit. Its own images need no undo.
 *
 * A method returns false if it declines, and the caller then writes the whole record. docs/internals/images.md lists the cases.
 *
 * A record that a unit keeps changing is written whole after some edits, and so counts more than once. If the unit is too large for
 * that reason, it runs again, and writes values of that length whole from their first change (UnitWork.widenWhole()).
 *
 * Hot: allocates nothing.
 */

import { assert } from "../../base/assert.ts";
import { copyFewBytes } from "../../base/bytes/bytes.ts";
import { writeVarint } from "../../base/bytes/varint.ts";
import { StoreFault } from "../../base/errors.ts";
import { ByteEdit, EDIT_BYTES_MAX } from "../../base/record/byte-edit.ts";
import { partNumberOf } from "../../base/record/part-groups.ts";
import { guardOf, KEY_TARGET, PATCH_KEY_BYTES_MAX, targetOfPart } from "../../base/record/patch.ts";
import {
  alignRecord,
  CHUNK_BYTES,
  EXPIRY_MAX,
  earliestFieldExpiry,
  keyStartAt,
  RecordFlag,
  RecordType,
  VERSION_BYTES,
} from "../../base/record/record.ts";
import { copyView, RecordView } from "../../lsm/keys/order-key.ts";
import { ImageEditor } from "../../lsm/memtable/image-editor.ts";
import { Region } from "../../lsm/memtable/memory-segment.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import {
  IMAGE_PREFIX_BYTES,
  IMAGE_REPEATS_SHIFT,
  IMAGE_ROOM,
  IMAGE_ROOM_MASK,
} from "../../lsm/memtable/region.ts";
import { RECORD_INDEX_BYTES, type WideUnits } from "../log/wide-units.ts";
import type { UnitWork } from "../units/interrupt.ts";
import type { OpenUnit, UnitParts } from "./open-unit.ts";
import type { PatchedRecords, Patches } from "./patches.ts";

/** A value of up to this length is written whole: its image and its patch together would save little. */
export const WHOLE_BYTES_MAX = 256;
/** The same for a value that only a table has, since each replica then reads its disk. */
const COLD_WHOLE_BYTES_MAX = 4096;
/** A patch counts about so much towards the limit of its unit. */
const BYTES_PER_REPEAT = 128;
/** Header, expiry, version, head of the entry, and padding. */
const OVERHEAD_BYTES_MAX = 64;

interface EditedRecords extends PatchedRecords {
  readonly patches: Patches;
  readonly unit: OpenUnit;
  readonly unitBytes: number;
  find(view: RecordView): boolean;
  work(): Pick<UnitWork, "overcountedBytes" | "wholeBytes">;
}

export class Edits {
  readonly #records: EditedRecords;
  readonly #memtable: Memtable;
  readonly #wideUnits: WideUnits;
  readonly #editor: ImageEditor;
  readonly #edit = new ByteEdit();
  readonly #record = new Region(
    new SharedArrayBuffer(OVERHEAD_BYTES_MAX + PATCH_KEY_BYTES_MAX + EDIT_BYTES_MAX),
    false,
  );
  /** The newest record of the selection, and its position; 0 if only a table has it. */
  readonly #base = new RecordView();
  #position = 0;
  /** The edits of the same length that the open unit has made in that record. */
  #repeats = 0;

  constructor(records: EditedRecords, parts: UnitParts) {
    this.#records = records;
    this.#memtable = parts.memtable;
    this.#wideUnits = parts.wideUnits;
    this.#editor = new ImageEditor(parts.memtable);
  }

  /** Returns true if an edit of the selection may make a new image of `length` bytes. */
  allowImage(length: number): boolean {
    if (length <= this.#records.work().wholeBytes) return false;
    return this.#wideUnits.hasRoomForImage && this.#allow();
  }

  /** Returns true if key and slot allow edits of the selection. */
  #allow(): boolean {
    const { query, patches, slot } = this.#records;
    return query.keyEnd - query.keyStart <= PATCH_KEY_BYTES_MAX && patches.isAllowedIn(slot);
  }

  /**
   * Extends the selection's value to `length` bytes with zeros, and puts source[start, end) at `offset`. `found` shows its record.
   * Throws as Records.append(). The other methods do likewise.
   */
  // biome-ignore lint/complexity/useMaxParams: as Records.append().
  overwrite(
    found: RecordView,
    length: number,
    offset: number,
    source: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    if (!this.#open(found, length)) return false;
    if (this.#isBusy(length) || end - start === CHUNK_BYTES) return this.#end(false);
    this.#edit.begin(this.#base, length, 0);
    return this.#end(this.#edit.overwrite(this.#base, offset, source, start, end));
  }

  /** Gives the selection a value that resembles its present one. */
  replace(found: RecordView, value: Uint8Array): boolean {
    if (!this.#open(found, value.length)) return false;
    return this.#end(!this.#isBusy(value.length) && this.#edit.replace(this.#base, value));
  }

  /** Returns the selected key's record if it is a page of `content` that expires at `expiry`. Only a long unit gains by editing one. */
  findPage(content: number, expiry: number): RecordView | undefined {
    const base = this.#base;
    if (this.#records.unitBytes <= CHUNK_BYTES || !this.#records.find(base)) return undefined;
    const isSameKind = base.type === RecordType.PACKED && base.bytes[base.valueStart] === content;
    return isSameKind && base.expiry === expiry ? base : undefined;
  }

  /** Replaces the record of findPage() with a page that resembles it. The last `tail` bytes have moved together. */
  replacePage(page: Uint8Array, tail: number): boolean {
    const base = this.#base;
    if (!this.#open(base, page.length)) return false;
    // A whole page changes in place also when its length changes.
    if (this.#isBusy(base.valueEnd - base.valueStart)) return this.#end(false);
    const edit = this.#edit;
    return this.#end(
      tail === 0 ? edit.replace(base, page) : edit.replaceWithTail(base, page, tail),
    );
  }

  /** Writes the edit if it `isEncoded`. Returns false if the caller has to write the whole record. */
  #end(isEncoded: boolean): boolean {
    if (isEncoded && this.#write(0, 0)) return true;
    if (this.#repeats > 0) this.#noteOvercounted();
    return false;
  }

  #noteOvercounted(): void {
    const work = this.#records.work();
    const { valueStart, valueEnd } = this.#base;
    work.overcountedBytes = Math.max(work.overcountedBytes, valueEnd - valueStart);
  }

  /** Changes the expiry of the selected key; 0 removes it. */
  setExpiry(found: RecordView, expiry: number): boolean {
    const { type, bytes, valueStart, valueEnd } = found;
    assert(Number.isInteger(expiry) && expiry >= 0 && expiry <= EXPIRY_MAX, "an impossible expiry");
    if (expiry !== 0 && found.expiry !== 0 && this.#replaceOwnExpiry(expiry)) return true;
    // Sweeps read the expiry of fields from whole records.
    if (earliestFieldExpiry(type, bytes, valueStart) !== 0) return false;
    if (!this.#open(found, valueEnd - valueStart)) return false;
    const base = this.#base;
    this.#edit.begin(base, base.valueEnd - base.valueStart, 0);
    return this.#write(expiry === 0 ? RecordFlag.PERSISTS : RecordFlag.EXPIRES, expiry);
  }

  /**
   * Overwrites an expiry that a long unit has logged itself. Returns false if there is none. An image of an earlier unit needs no
   * undo here: its header was saved when it got that expiry.
   */
  #replaceOwnExpiry(expiry: number): boolean {
    const records = this.#records;
    if (records.unitBytes <= CHUNK_BYTES) return false;
    const position = records.findPosition();
    const origin = this.#memtable.originOf(position);
    if (origin === 0 || !records.unit.hasLogged(origin)) return false;
    this.#putExpiry(origin, expiry);
    this.#putExpiry(position, expiry);
    this.#memtable.active.noteDue(expiry);
    records.noteWrite(true);
    return true;
  }

  #putExpiry(position: number, expiry: number): void {
    const region = this.#memtable.regionAt(position);
    const word = region.offsetOf(position) >>> 2;
    region.words[word + 4] = expiry | 0;
    region.words[word + 5] = (expiry / 2 ** 32) | 0;
  }

  #open(found: RecordView, length: number): boolean {
    if (length <= WHOLE_BYTES_MAX || length > CHUNK_BYTES) return false;
    this.#repeats = 0;
    this.#position = this.#records.findPosition();
    if (this.#position !== 0) {
      this.#memtable.view(this.#position, this.#base);
      return true;
    }
    copyView(found, this.#base);
    return length > COLD_WHOLE_BYTES_MAX || this.#records.unitBytes > CHUNK_BYTES;
  }

  /** Whether the unit does better with a whole record, which it can change in place as often as it likes. */
  #isBusy(length: number): boolean {
    const position = this.#position;
    if (length !== this.#base.valueEnd - this.#base.valueStart) return false;
    if (length <= this.#records.work().wholeBytes) return true;
    if (position === 0) return false;
    const { unit } = this.#records;
    const region = this.#memtable.regionAt(position);
    if (!unit.hasLogged(region.loggedAt(position))) return false;
    if (!region.hasImages) return true;
    const room = region.words[(region.offsetOf(position) >>> 2) + IMAGE_ROOM]!;
    this.#repeats = room >>> IMAGE_REPEATS_SHIFT;
    return this.#repeats * BYTES_PER_REPEAT > length;
  }

  /** `flags` and `expiry` are those of the PATCH record. */
  #write(flags: number, expiry: number): boolean {
    const records = this.#records;
    const memtable = this.#memtable;
    const editor = this.#editor;
    const edit = this.#edit;
    if (!this.#allow()) return false;
    records.beginWrites();
    editor.open(this.#base, this.#position, edit.length, flags);
    const isInPlace = editor.fits && this.#saveImage();
    if (!isInPlace && !this.#wideUnits.hasRoomForImage) return false;
    const isKey = records.query.subKeyEnd === 0;
    const isFirst = isKey && !memtable.isActive(this.#position);
    const recordBytes = this.#encode(flags, expiry);
    // With a long key, the edits alone can count more than the value.
    if (this.#repeats * (recordBytes + RECORD_INDEX_BYTES) > edit.length + recordBytes)
      this.#noteOvercounted();
    const offset = records.layPatch(this.#record.bytes, recordBytes, isKey);
    try {
      if (!isInPlace) editor.copy(records.query, records.indexHash);
      this.#countRepeat(editor.apply(edit, offset, expiry));
      memtable.insertPatch(offset, isFirst);
    } catch (error) {
      throw StoreFault.of(error);
    }
    if (isKey) records.noteWrite(true);
    return true;
  }

  /** Keeps what the edit will overwrite, for abortUnit(). Returns false if the unit has kept too much. */
  #saveImage(): boolean {
    if (this.#memtable.isImageOfUnit(this.#position)) return true;
    const { changes } = this.#records.unit;
    const { bytes, keyStart, valueStart } = this.#base;
    const { changedFrom, changedTo } = this.#edit;
    const start =
      this.#memtable.regionAt(this.#position).offsetOf(this.#position) - IMAGE_PREFIX_BYTES;
    if (!changes.save(bytes, start, keyStart - start)) return false;
    return (
      changedTo <= changedFrom ||
      changes.save(bytes, valueStart + changedFrom, changedTo - changedFrom)
    );
  }

  #countRepeat(image: number): void {
    const region = this.#memtable.regionAt(image);
    const word = (region.offsetOf(image) >>> 2) + IMAGE_ROOM;
    const repeats = this.#repeats + Math.ceil(this.#edit.end / BYTES_PER_REPEAT);
    region.words[word] = (region.words[word]! & IMAGE_ROOM_MASK) | (repeats << IMAGE_REPEATS_SHIFT);
  }

  /** Writes the PATCH record to #record, and returns its length. */
  #encode(flags: number, expiry: number): number {
    const { query, slot, keyHash } = this.#records;
    const { subBytes, subKeyStart } = query;
    const { bytes, words, view } = this.#record;
    const base = this.#base;
    const edit = this.#edit;
    const isKey = query.subKeyEnd === 0;
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = isKey ? 0 : VERSION_BYTES;
    words[0] = RecordType.PATCH | (flags << 8) | (slot << 16);
    words[1] = keyHash;
    words[3] = keyBytes | (subKeyBytes << 16);
    words[4] = expiry | 0;
    words[5] = (expiry / 2 ** 32) | 0;
    const keyAt = keyStartAt(words, 0);
    const valueAt = keyAt + keyBytes + subKeyBytes;
    copyFewBytes(query.bytes, query.keyStart, query.keyEnd, bytes, keyAt);
    copyFewBytes(subBytes, subKeyStart, subKeyStart + subKeyBytes, bytes, keyAt + keyBytes);
    const target = isKey ? KEY_TARGET : targetOfPart(partNumberOf(subBytes, subKeyStart));
    const guardAt = writeVarint(bytes, valueAt, target);
    view.setUint16(guardAt, guardOf(base.bytes, base.valueStart, base.valueEnd), true);
    const editAt = writeVarint(bytes, guardAt + 2, edit.end);
    const end = editAt + edit.end;
    copyFewBytes(edit.bytes, 0, edit.end, bytes, editAt);
    words[2] = end - valueAt;
    view.setInt32(end, 0);
    view.setInt32(end + 4, 0);
    return alignRecord(end);
  }
}
