/**
 * Changes records of the open frame in place. That frame is not sealed yet, and all its units become visible together.
 *
 * A record keeps its type, its flags and its length: counts depend on them, and other threads read the headers of the open frame.
 * A change returns false if it cannot be made. The caller then writes a patch or a new record.
 *
 * Hot: allocates nothing.
 */
import { assert } from "../../base/assert.ts";
import { copyBytes, putWord } from "../../base/bytes/bytes.ts";
import { countWork } from "../../base/progress.ts";
import { partNumberOf, partVersionOf } from "../../base/record/part-groups.ts";
import { KEY_TARGET, PatchEntries, partOfTarget } from "../../base/record/patch.ts";
import {
  alignRecord,
  CHUNK_SUB_KEY_BYTES,
  expiryAt,
  keyBytesAt,
  keyStartAt,
  RecordFlag,
  RecordType,
  recordBytesAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
  valueBytesAt,
  valueStartAt,
} from "../../base/record/record.ts";
import { isWellFormed } from "../../base/record/record-form.ts";
import { spaceOfSlot } from "../../base/slots/database.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import { FRAME_HEADER_BYTES } from "../../wal/frame.ts";
import type { Log } from "../../wal/log.ts";
import type { OpenUnit, UnitParts } from "./open-unit.ts";
import type { RecordChanges } from "./record-changes.ts";
import { isRangeOf } from "./record-writer.ts";

export interface WrittenRecord {
  readonly key: Buffer;
  /** Undefined for the key's own record. */
  readonly part: { readonly version: number; readonly number: number } | undefined;
}

/** Returns the numbers of the parts that a record of the log changes. Undefined stands for the key's own record. */
const partNumbersAt = (
  words: Int32Array,
  bytes: Uint8Array,
  offset: number,
): (number | undefined)[] => {
  const type = typeAt(words, offset);
  const valueStart = valueStartAt(words, offset);
  if (type === RecordType.CHUNK) return [partNumberOf(bytes, valueStart - CHUNK_SUB_KEY_BYTES)];
  if (type !== RecordType.PATCH) return [undefined];
  const numbers = [];
  const entries = new PatchEntries();
  entries.open(bytes, valueStart, valueStart + valueBytesAt(words, offset));
  while (entries.next())
    numbers.push(entries.target === KEY_TARGET ? undefined : partOfTarget(entries.target));
  return numbers;
};

export class OpenFrame {
  readonly #log: Log;
  readonly #memtable: Memtable;
  readonly #unit: OpenUnit;
  readonly #changes: RecordChanges;

  constructor(parts: Pick<UnitParts, "log" | "memtable">, unit: OpenUnit) {
    this.#log = parts.log;
    this.#memtable = parts.memtable;
    this.#unit = unit;
    this.#changes = unit.changes;
  }

  has(position: number): boolean {
    return this.#openOffset(position) !== 0;
  }

  /** Lists the records of the wanted keys that the frame has written or patched so far, some of them several times. */
  *recordsOf(space: number, isWanted: (key: Buffer) => boolean): Generator<WrittenRecord> {
    const { words, bytes, end } = this.#log.active;
    const start = this.#log.openFrameStart + FRAME_HEADER_BYTES;
    for (let offset = start; offset < end; offset += recordBytesAt(words, offset)) {
      countWork(1);
      if (typeAt(words, offset) === RecordType.RECEIPT) continue;
      const keyEnd = keyStartAt(words, offset) + keyBytesAt(words, offset);
      const key = Buffer.from(bytes.subarray(keyStartAt(words, offset), keyEnd));
      if (spaceOfSlot(slotAt(words, offset)) !== space || !isWanted(key)) continue;
      for (const number of partNumbersAt(words, bytes, offset)) {
        const part =
          number === undefined ? undefined : { version: partVersionOf(bytes, keyEnd), number };
        yield { key, part };
      }
    }
  }

  /** Where the log has the last change of the record at `position`, which may be 0. Equal results mean equal values, but in the open frame. */
  stampOf(position: number): number {
    return position === 0 ? 0 : this.#memtable.loggedAt(position) || position;
  }

  /** Gives the record at `position` the value[start, end). `hasRoom`: zeros may follow the value, which knows its own length. */
  // biome-ignore lint/complexity/useMaxParams: as Records.append().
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
    this.#unit.beginWrites();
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
    this.#unit.tag = this.#log.openIndex;
    if (type === RecordType.CHUNK) this.#memtable.partsStamp++;
    return true;
  }

  /** As changePage(), for a part whose record has a page of `oldLength` and room for page[0, length). */
  changePart(position: number, page: Uint8Array, length: number, oldLength: number): boolean {
    const offset = this.#openOffset(position);
    if (offset === 0) return false;
    const { words, bytes } = this.#log.active;
    const changedBytes = Math.max(length, oldLength);
    if (changedBytes > valueBytesAt(words, offset)) return false;
    const start = valueStartAt(words, offset);
    this.#unit.beginWrites();
    if (offset < this.#log.unitStart && !this.#changes.save(bytes, start, changedBytes))
      return false;
    copyBytes(page, 0, length, bytes, start);
    if (length < oldLength) bytes.fill(0, start + length, start + oldLength);
    this.#memtable.partsStamp++;
    this.#unit.tag = this.#log.openIndex;
    return true;
  }

  /** As changePage(), for the four bytes at offset `at` of a CHUNK's value. */
  changeWord(position: number, at: number, word: number): boolean {
    const offset = this.#openOffset(position);
    if (offset === 0) return false;
    const { words, bytes } = this.#log.active;
    assert(at >= 0 && at + 4 <= valueBytesAt(words, offset), "a word is outside its page");
    const start = valueStartAt(words, offset) + at;
    this.#unit.beginWrites();
    if (offset < this.#log.unitStart && !this.#changes.save(bytes, start, 4)) return false;
    putWord(bytes, start, word);
    this.#memtable.partsStamp++;
    this.#unit.tag = this.#log.openIndex;
    return true;
  }

  /**
   * Returns the offset in `openView` of the selected key's root at `position`, if that lies in the open frame and may get
   * `wordCount` words by putOpenWord(); else 0. Records.noteWrite() follows them.
   */
  openRoot(position: number, expiry: number, wordCount: number): number {
    const offset = this.#openOffset(position);
    if (offset === 0) return 0;
    const { words } = this.#log.active;
    if (typeAt(words, offset) !== RecordType.PAGED || expiryAt(words, offset) !== expiry) return 0;
    this.#unit.beginWrites();
    this.#unit.tag = this.#log.openIndex;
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

  /** Offset of the record at `position` if that lies in the open frame, or 0. */
  #openOffset(position: number): number {
    const log = this.#log;
    const steps = (position - this.#memtable.active.base) | 0;
    return steps >= log.openFrameStart >>> 3 && steps < log.active.end >>> 3 ? steps << 3 : 0;
  }
}
