/**
 * The bits of a large filter or sketch (bloom-record.ts). Changed parts wait here, so that all bits of an item become one PATCH record.
 *
 *     set(), replace() … ─► saveWithKey(): the patch, then the records that it has declined
 *
 * Hot: has(), set() and the patch allocate nothing.
 */
import { copyBytes, equalBytes } from "../../../base/bytes/bytes.ts";
import { RecordType } from "../../../base/record/record.ts";
import { Refusal } from "../../../base/reply-errors.ts";
import { RecordView } from "../../../lsm/keys/order-key.ts";
import { ANY_WORD, type ChangedValue, NOT_PATCHED } from "../../records/patches.ts";
import type { Records } from "../../records/records.ts";
import { EMPTY_PART, PART_BYTES } from "./bloom-record.ts";

const PART_BITS = 8 * PART_BYTES;
const CHANGED_MAX = 32;
const DAMAGED = new Refusal(
  "ERR a part of this filter is damaged: delete the key, or restore it from a backup",
);

class ChangedPart {
  readonly bytes = Buffer.alloc(PART_BYTES);
  readonly view = new DataView(this.bytes.buffer, this.bytes.byteOffset);
  readonly fieldBytes = PART_BYTES;
  number = 0;
  /** Position of its record in the memtable, or 0. */
  position = 0;
  /** Offset of the only word that has changed, or ANY_WORD. */
  wordAt = ANY_WORD;
  isWritten = false;
}

export class BitParts {
  readonly #records: Records;
  readonly #changed = Array.from({ length: CHANGED_MAX }, () => new ChangedPart());
  #changedCount = 0;
  readonly #found = new RecordView();
  /** Whether each part has a record, so that a missing one is lost. */
  #isComplete = false;
  version = 0;
  /** Parts that have a record, or will have one after the patch. */
  count = 0;

  constructor(records: Records) {
    this.#records = records;
  }

  /** Shows parts of the selected key. */
  open(version: number, count: number, countMax: number): void {
    this.#isComplete = count === countMax;
    this.version = version;
    this.count = count;
    this.#changedCount = 0;
  }

  #find(number: number): RecordView | undefined {
    const part = this.#found;
    this.#records.parts.select(this.version, number);
    const isFound = this.#records.find(part);
    // A patch that cannot be applied leaves an empty part. Zeros in its place would deny items that were added.
    if (isFound ? part.valueEnd - part.valueStart !== PART_BYTES : this.#isComplete) throw DAMAGED;
    return isFound ? part : undefined;
  }

  /** REQUIRES: no change waits. The same holds for read() and write(). */
  has(bit: number): boolean {
    const number = (bit / PART_BITS) | 0;
    const at = (bit - number * PART_BITS) | 0;
    const part = this.#find(number);
    return part !== undefined && (part.bytes[part.valueStart + (at >> 3)]! & (1 << (at & 7))) !== 0;
  }

  set(bit: number): void {
    const number = (bit / PART_BITS) | 0;
    const at = (bit - number * PART_BITS) | 0;
    const mask = 1 << (at & 7);
    if (this.#changedCount === CHANGED_MAX) this.flush();
    for (let index = 0; index < this.#changedCount; index++) {
      const earlier = this.#changed[index]!;
      if (earlier.number !== number) continue;
      earlier.bytes[at >> 3]! |= mask;
      earlier.wordAt = ANY_WORD;
      return;
    }
    const found = this.#find(number);
    if (found !== undefined && (found.bytes[found.valueStart + (at >> 3)]! & mask) !== 0) return;
    const part = this.#changed[this.#changedCount++]!;
    if (found === undefined) {
      part.bytes.fill(0);
      this.count++;
    } else copyBytes(found.bytes, found.valueStart, found.valueEnd, part.bytes, 0);
    part.number = number;
    part.position = found === undefined ? 0 : this.#records.foundPosition;
    part.wordAt = (at >> 3) & ~3;
    part.bytes[at >> 3]! |= mask;
  }

  /** Fills `target` with a part. */
  copy(number: number, target: Uint8Array): void {
    const part = this.#find(number);
    if (part === undefined) target.fill(0);
    else copyBytes(part.bytes, part.valueStart, part.valueEnd, target, 0);
  }

  /** REQUIRES: no other change of this part waits. */
  replace(number: number, bytes: Uint8Array): void {
    if (this.#changedCount === CHANGED_MAX) this.flush();
    const found = this.#find(number);
    if (equalBytes(found?.bytes ?? EMPTY_PART, found?.valueStart ?? 0, bytes, 0, PART_BYTES))
      return;
    if (found === undefined) this.count++;
    const part = this.#changed[this.#changedCount++]!;
    part.bytes.set(bytes);
    part.number = number;
    part.position = found === undefined ? 0 : this.#records.foundPosition;
    part.wordAt = ANY_WORD;
  }

  /** Writes the changed parts and the key's record at `position`: in place if a record lies in the open frame, else as a patch if it can. */
  saveWithKey(
    isPacked: boolean,
    position: number,
    expiry: number,
    value: ChangedValue,
    length: number,
  ): void {
    const records = this.#records;
    this.#beginPatch();
    const entry = isPacked
      ? records.patches.addPackedValue(position, expiry, value, length)
      : records.patches.addRoot(position, expiry, value, length);
    this.#endPatch();
    records.selectKey();
    if (entry !== NOT_PATCHED) return;
    const type = isPacked ? RecordType.PACKED : RecordType.PAGED;
    if (!records.changePage(position, type, value.bytes, 0, length, expiry, false))
      records.append(type, 0, value.bytes, 0, length, expiry);
  }

  flush(): void {
    if (this.#changedCount === 0) return;
    this.#beginPatch();
    this.#endPatch();
  }

  #beginPatch(): void {
    const { patches } = this.#records;
    patches.begin(this.version);
    for (let index = 0; index < this.#changedCount; index++) {
      const part = this.#changed[index]!;
      part.isWritten = this.#changeInPlace(part) || this.#addToPatch(part) !== NOT_PATCHED;
    }
  }

  #changeInPlace({ position, wordAt, bytes, view }: ChangedPart): boolean {
    if (wordAt === ANY_WORD)
      return this.#records.changePage(position, RecordType.CHUNK, bytes, 0, PART_BYTES, 0, false);
    return this.#records.frame.changeWord(position, wordAt, view.getInt32(wordAt, true));
  }

  #addToPatch(part: ChangedPart): number {
    const { patches } = this.#records;
    if (part.wordAt === ANY_WORD)
      return patches.addValue(part.position, part.number, part, PART_BYTES);
    return patches.addWord(part.position, part.number, part, part.wordAt);
  }

  #endPatch(): void {
    const { patches, parts } = this.#records;
    patches.end();
    for (let index = 0; index < this.#changedCount; index++) {
      const { isWritten, number, bytes } = this.#changed[index]!;
      if (!isWritten) parts.write(this.version, number, bytes, 0, PART_BYTES);
    }
    this.#changedCount = 0;
  }

  /** Fills `target` with the bytes from `offset` on. */
  read(offset: number, target: Uint8Array): void {
    target.fill(0);
    eachPart(offset, target.length, (number, at, from, to) => {
      const part = this.#find(number);
      if (part === undefined) return;
      const start = part.valueStart + at;
      copyBytes(part.bytes, start, start + to - from, target, from);
    });
  }

  /** Replaces the bytes from `offset` on. */
  write(offset: number, source: Uint8Array): void {
    const { bytes } = this.#changed[0]!;
    eachPart(offset, source.length, (number, at, from, to) => {
      const part = this.#find(number);
      if (part === undefined) bytes.fill(0);
      else copyBytes(part.bytes, part.valueStart, part.valueEnd, bytes, 0);
      copyBytes(source, from, to, bytes, at);
      if (part === undefined && EMPTY_PART.equals(bytes)) return;
      if (part === undefined) this.count++;
      this.#records.parts.write(this.version, number, bytes, 0, PART_BYTES);
    });
  }
}

/** Divides `length` bytes from `offset` on: bytes [from, to) of them begin at byte `at` of the part `number`. */
export const eachPart = (
  offset: number,
  length: number,
  visit: (number: number, at: number, from: number, to: number) => void,
): void => {
  for (let from = 0, to = 0; from < length; from = to) {
    const at = (offset + from) % PART_BYTES;
    to = Math.min(length, from + PART_BYTES - at);
    visit((offset + from - at) / PART_BYTES, at, from, to);
  }
};
