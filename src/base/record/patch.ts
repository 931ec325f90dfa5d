/**
 * The value of a PATCH record (record.ts): what one command has changed in records of one key. It stands for these records, written
 * whole with the sequence of the patch. So it changes no type and no number of keys, and no table holds one. A patch with the flag
 * EXPIRES or PERSISTS has an edit of the key's own record, and gives that the expiry of its header, or none.
 *
 *     value    entry …
 *     entry    target     varint   0: the key's own record. Else 1 + (number of the part, its two highest bits moved to the low end)
 *              guard      u16      guardOf() the value that it changes; PAGE_ENTRY is set if that is a page
 *              length     varint   of the operations
 *              operation …
 *
 *     in any value   WORD      offset, 4 bytes
 *                    BYTE      offset, 1 byte
 *                    EDIT      see byte-edit.ts
 *     in no page     SPLICE    offset, bytes removed, size, bytes
 *     in a page      INSERT    index, highest byte of the name's hash, size, body
 *                    REWRITE   index, size, body
 *                    REMOVE    index, count
 *                    MOVE      from, to
 *                    ENCODING  flags
 *                    COMPACT
 *
 * An operation is a byte, and its numbers are varints. Those of a page do what the methods of Page do (store/types/collections/page.ts).
 * The parts of a patch have one version, which is its sub-key.
 *
 * Hot: allocates only when a buffer grows.
 */
import { copyFewBytes, putWord, wordAt } from "../bytes/bytes.ts";
import { readVarint, varintEnd, writeVarint } from "../bytes/varint.ts";

export const PatchOp = {
  WORD: 1,
  SPLICE: 2,
  INSERT: 3,
  REWRITE: 4,
  REMOVE: 5,
  MOVE: 6,
  ENCODING: 7,
  COMPACT: 8,
  BYTE: 9,
  EDIT: 10,
} as const;

/** Longer keys are always written whole. So each record that a patch makes fits an arena of images. */
export const PATCH_KEY_BYTES_MAX = 2048;
export const KEY_TARGET = 0;
export const PAGE_ENTRY = 0x8000;
/** An entry has at most this many bytes in front of its operations. */
export const ENTRY_HEAD_BYTES_MAX = 10;
/** With more operations a record is written whole. */
export const OPERATIONS_BYTES_MAX = 2048;
/** An operation has at most this many bytes in front of its own bytes. */
const OPERATION_HEAD_BYTES_MAX = 12;
const OPERATIONS_BYTES_MIN = 128;
const TARGET_BYTES_MAX = 5;
const GUARD_MIX = 0x9e3779b1 | 0;
const NO_BYTES = Buffer.alloc(0);

export const targetOfPart = (number: number): number =>
  1 + (((number << 2) | (number >>> 30)) >>> 0);

export const partOfTarget = (target: number): number =>
  (((target - 1) >>> 2) | ((target - 1) << 30)) >>> 0;

/** Returns 15 bits of the length and the first 12 bytes of a value, which has its counts there. They show a wrong base. */
export const guardOf = (bytes: Uint8Array, start: number, end: number): number => {
  let guard = end - start;
  for (let at = start; at < start + 12 && at + 4 <= end; at += 4)
    guard = Math.imul(guard ^ (guard >>> 15) ^ wordAt(bytes, at), GUARD_MIX);
  return guard >>> 17;
};

/** Applies the operations of an entry to base[start, end). Returns the length of the result in `into`; −1 if they do not fit. */
export type ApplyEntry = (
  entry: PatchEntries,
  base: { readonly bytes: Uint8Array; readonly valueStart: number; readonly valueEnd: number },
  into: Buffer,
) => number;

/** Reads the entries of a patch. */
export class PatchEntries {
  bytes: Uint8Array = NO_BYTES;
  target = 0;
  /** With PAGE_ENTRY. */
  guard = 0;
  /** The operations are bytes[start, end). */
  start = 0;
  end = 0;
  #valueEnd = 0;

  /** Goes in front of the first entry of bytes[start, end). */
  open(bytes: Uint8Array, start: number, end: number): void {
    this.bytes = bytes;
    this.end = start;
    this.#valueEnd = end;
  }

  /** Goes to the next entry. Returns false after the last one. REQUIRES: areEntries(). */
  next(): boolean {
    const { bytes } = this;
    if (this.end >= this.#valueEnd) return false;
    this.target = readVarint(bytes, this.end);
    const at = varintEnd(bytes, this.end);
    this.guard = bytes[at]! | (bytes[at + 1]! << 8);
    this.start = varintEnd(bytes, at + 2);
    this.end = this.start + readVarint(bytes, at + 2);
    return true;
  }
}

/** Whether entries fill bytes[start, end). Their operations are not looked at: wrong ones are the problem of one key. */
export const areEntries = (bytes: Uint8Array, start: number, end: number): boolean => {
  let at = start;
  while (at < end) {
    const guardAt = varintEnd(bytes, at);
    if (guardAt - at > TARGET_BYTES_MAX) return false;
    const operationsAt = varintEnd(bytes, guardAt + 2);
    if (operationsAt > end || operationsAt > guardAt + 4) return false;
    at = operationsAt + readVarint(bytes, guardAt + 2);
  }
  return at === end;
};

/** Gathers the operations on one value. */
export class Operations {
  bytes: Buffer = NO_BYTES;
  length = 0;
  /** False unless the operations since begin() are all that has changed. */
  isComplete = false;

  begin(): void {
    this.length = 0;
    this.isComplete = true;
  }

  /** Begins an operation with `size` bytes after its numbers. Returns false, and gives up, if there would be too many. */
  add(operation: number, size: number): boolean {
    const wanted = this.length + OPERATION_HEAD_BYTES_MAX + size;
    if (wanted > this.bytes.length && !this.#grow(wanted)) return false;
    this.bytes[this.length++] = operation;
    return true;
  }

  #grow(wanted: number): boolean {
    if (wanted > OPERATIONS_BYTES_MAX) {
      this.isComplete = false;
      return false;
    }
    const bytes = Math.min(OPERATIONS_BYTES_MAX, Math.max(OPERATIONS_BYTES_MIN, 2 * wanted));
    this.bytes = Buffer.concat([this.bytes], bytes);
    return true;
  }

  addByte(byte: number): void {
    this.bytes[this.length++] = byte;
  }

  addNumber(number: number): void {
    if (number < 0x80) this.bytes[this.length++] = number;
    else this.length = writeVarint(this.bytes, this.length, number);
  }

  addBytes(source: Uint8Array, start: number, end: number): void {
    copyFewBytes(source, start, end, this.bytes, this.length);
    this.length += end - start;
  }

  /** Adds the whole operation that turns the word `old` at `offset` into `word`. */
  addWord(offset: number, word: number, old: number): void {
    const changed = word ^ old;
    const byte = (31 - Math.clz32(changed | 1)) >>> 3;
    if (changed !== (changed & (0xff << (8 * byte)))) this.#addWholeWord(offset, word);
    else if (this.add(PatchOp.BYTE, 1)) {
      this.addNumber(offset + byte);
      this.addByte(word >>> (8 * byte));
    }
  }

  #addWholeWord(offset: number, word: number): void {
    if (!this.add(PatchOp.WORD, 4)) return;
    this.addNumber(offset);
    putWord(this.bytes, this.length, word);
    this.length += 4;
  }
}
