/**
 * An edit: the entry of a patch (patch.ts) for a string, a chunk of one, a long page, or a new expiry. Its cost follows the bytes that change,
 * since it is applied within the value.
 *
 *     edit     EDIT, length, tail, range …
 *     range    offset, size, bytes
 *
 * The value gets `length` bytes. The last `tail` bytes of the base move to its end, and zeros fill the gap that this opens. Then
 * the ranges overwrite it. The numbers are varints. An edit is the only operation of its entry.
 *
 * Hot: allocates nothing.
 */
import { compareLongBytes, copyFewBytes } from "../bytes/bytes.ts";
import { readVarint, varintEnd, writeVarint } from "../bytes/varint.ts";
import { guardOf, type PatchEntries, PatchOp } from "./patch.ts";
import { CHUNK_BYTES } from "./record.ts";

/** The length of an entry has two bytes. */
export const EDIT_BYTES_MAX = 16_000;
const RANGE_HEAD_BYTES_MAX = 6;
/** Equal bytes are skipped by native comparisons of these lengths. */
const COMPARED_BYTES = [2048, 256];

interface Value {
  readonly bytes: Uint8Array;
  readonly valueStart: number;
  readonly valueEnd: number;
}

export type EncodedEdit = Pick<PatchEntries, "bytes" | "start" | "end">;

export const isEdit = ({ bytes, start, end }: EncodedEdit): boolean =>
  start < end && bytes[start] === PatchOp.EDIT;

/** Returns the length that an edit gives its base; −1 if it is malformed, or made for another base. */
export const editedLength = (entry: PatchEntries, base: Value): number => {
  const { bytes, start, end } = entry;
  const baseLength = base.valueEnd - base.valueStart;
  if (baseLength > CHUNK_BYTES) return -1;
  if (entry.guard !== guardOf(base.bytes, base.valueStart, base.valueEnd)) return -1;
  const length = readVarint(bytes, start + 1);
  let at = varintEnd(bytes, start + 1);
  if (!(length <= CHUNK_BYTES && readVarint(bytes, at) <= Math.min(length, baseLength))) return -1;
  for (at = varintEnd(bytes, at); at < end;) {
    const sizeAt = varintEnd(bytes, at);
    const size = readVarint(bytes, sizeAt);
    if (!(readVarint(bytes, at) + size <= length)) return -1;
    at = varintEnd(bytes, sizeAt) + size;
  }
  return at === end ? length : -1;
};

/** Edits the `baseLength` bytes at value[valueStart]. REQUIRES: the edit has an editedLength(), and the value has room for that. */
export const applyEdit = (
  { bytes, start, end }: EncodedEdit,
  value: Uint8Array,
  valueStart: number,
  baseLength: number,
): void => {
  let at = varintEnd(bytes, start + 1);
  const tail = readVarint(bytes, at);
  const oldTailAt = valueStart + baseLength - tail;
  const tailAt = valueStart + readVarint(bytes, start + 1) - tail;
  if (tail > 0) value.copyWithin(tailAt, oldTailAt, oldTailAt + tail);
  if (tailAt > oldTailAt) value.fill(0, oldTailAt, tailAt);
  for (at = varintEnd(bytes, at); at < end;) {
    const offset = readVarint(bytes, at);
    const sizeAt = varintEnd(bytes, at);
    const from = varintEnd(bytes, sizeAt);
    at = from + readVarint(bytes, sizeAt);
    copyFewBytes(bytes, from, at, value, valueStart + offset);
  }
};

/** Returns how many of `size` bytes are equal before the first difference. */
const countEqual = (a: Uint8Array, aAt: number, b: Uint8Array, bAt: number, size: number) => {
  let count = 0;
  for (const step of COMPARED_BYTES)
    while (count + step <= size && compareLongBytes(a, aAt + count, b, bAt + count, step) === 0)
      count += step;
  while (count < size && a[aAt + count] === b[bAt + count]) count++;
  return count;
};

/** Encodes one edit at a time. */
export class ByteEdit {
  readonly bytes = Buffer.alloc(EDIT_BYTES_MAX);
  readonly start = 0;
  end = 0;
  /** The length of the new value. */
  length = 0;
  /** No byte of the base outside [changedFrom, changedTo) is overwritten. */
  changedFrom = 0;
  changedTo = 0;
  /** The bytes at the start of the base that keep their places. */
  #keptBytes = 0;

  begin(base: Value, length: number, tail: number): void {
    const baseLength = base.valueEnd - base.valueStart;
    this.bytes[0] = PatchOp.EDIT;
    this.end = writeVarint(this.bytes, writeVarint(this.bytes, 1, length), tail);
    this.length = length;
    this.changedFrom = this.#keptBytes = Math.min(length, baseLength) - tail;
    this.changedTo = this.#keptBytes < baseLength ? baseLength : 0;
  }

  /** Adds the ranges that put source[start, end) at `offset`. Returns false if the edit would exceed half of the value. */
  overwrite(base: Value, offset: number, source: Uint8Array, start: number, end: number): boolean {
    const comparedBytes = Math.min(end - start, this.#keptBytes - offset);
    const baseAt = base.valueStart + offset;
    return this.#addDifferences(base.bytes, baseAt, comparedBytes, offset, source, start, end);
  }

  /** As overwrite(). The first `comparedBytes` would otherwise be those from bytes[baseAt] on. */
  // biome-ignore lint/complexity/useMaxParams: hot.
  #addDifferences(
    bytes: Uint8Array,
    baseAt: number,
    comparedBytes: number,
    offset: number,
    source: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    const toBase = baseAt - start;
    const comparedEnd = start + comparedBytes;
    for (let from = start; ;) {
      from += countEqual(source, from, bytes, from + toBase, comparedEnd - from);
      if (from === end) return true;
      let to = from < comparedEnd ? from + 1 : end;
      // A few equal bytes cost less than another range.
      for (let at = to; at < comparedEnd && at < to + RANGE_HEAD_BYTES_MAX; at++)
        if (source[at] !== bytes[at + toBase]) to = at + 1;
      if (!this.#addRange(offset + from - start, source, from, to)) return false;
      from = to;
    }
  }

  /** Makes this the edit that turns the base into `value`. Returns as overwrite(). */
  replace(base: Value, value: Uint8Array): boolean {
    const { bytes, valueStart, valueEnd } = base;
    const { length } = value;
    const tailMax = length === valueEnd - valueStart ? 0 : Math.min(length, valueEnd - valueStart);
    let tail = 0;
    while (tail < tailMax && value[length - 1 - tail] === bytes[valueEnd - 1 - tail]) tail++;
    this.begin(base, length, tail);
    return this.overwrite(base, 0, value, 0, length - tail);
  }

  /** As replace(), for a value whose last `tail` bytes resemble those of the base. */
  replaceWithTail(base: Value, value: Uint8Array, tail: number): boolean {
    const { length } = value;
    const at = length - tail;
    this.begin(base, length, tail);
    return (
      this.overwrite(base, 0, value, 0, at) &&
      this.#addDifferences(base.bytes, base.valueEnd - tail, tail, at, value, at, length)
    );
  }

  #addRange(offset: number, source: Uint8Array, start: number, end: number): boolean {
    const size = end - start;
    const bytesMax = Math.min(EDIT_BYTES_MAX, this.length >>> 1);
    if (this.end + RANGE_HEAD_BYTES_MAX + size > bytesMax) return false;
    const at = writeVarint(this.bytes, writeVarint(this.bytes, this.end, offset), size);
    copyFewBytes(source, start, end, this.bytes, at);
    this.end = at + size;
    this.changedFrom = Math.min(this.changedFrom, offset);
    this.changedTo = Math.max(this.changedTo, Math.min(offset + size, this.#keptBytes));
    return true;
  }
}
