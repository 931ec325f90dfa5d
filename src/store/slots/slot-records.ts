/**
 * Records of slots that move from one replica set to another. They have the layout of the log (base/record/record.ts), one after
 * the other, so that both sides read them in place.
 *
 *     keys     the newest record of each key, the parts of a large value before the record that shows it
 *     log      what frames hold of these slots, in order, deletions of slots included
 */
import { copyBytes, copyFewBytes } from "../../base/bytes/bytes.ts";
import {
  keyBytesAt,
  keyStartAt,
  RECORD_EXPIRY_BYTES,
  RECORD_HEADER_BYTES,
  RecordFlag,
  RecordType,
  recordBytes,
  recordBytesAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
} from "../../base/record/record.ts";
import { findMalformed } from "../../base/record/record-form.ts";
import { hasSlot, type SlotRange } from "../../base/slots/slot-ranges.ts";
import type { RecordView } from "../../lsm/keys/order-key.ts";
import { FRAME_HEADER_BYTES, readUint64 } from "../../wal/frame.ts";

const FRAME_LENGTH_OFFSET = 4;
const FRAME_INDEX_OFFSET = 32;
const TWO_32 = 0x1_0000_0000;
const RUN_BYTES_INITIAL = 256;

/** Records one after the other, in memory that grows and is used again. Hot: `bench move-rate` shows the cost of each record. */
export class RecordBuffer {
  #buffer = recordBytesOf(new Uint8Array(RUN_BYTES_INITIAL));
  /** May be lowered, to the end of a record. */
  length = 0;

  /** Appends the record that a view shows, with `valueBytesMax` of its value at most. */
  add(view: RecordView, valueBytesMax = Number.POSITIVE_INFINITY): void {
    const { keyStart, keyEnd, subKeyStart, subKeyEnd, valueStart, expiry } = view;
    const keyBytes = keyEnd - keyStart;
    const subKeyBytes = subKeyEnd - subKeyStart;
    const valueBytes = Math.min(view.valueEnd - valueStart, valueBytesMax);
    const flags = expiry === 0 ? 0 : RecordFlag.EXPIRES;
    let at = this.#extend(recordBytes(flags, keyBytes, subKeyBytes, valueBytes));
    const { bytes, words } = this.#buffer;
    // The padding is zero.
    words[(this.length >>> 2) - 2] = words[(this.length >>> 2) - 1] = 0;
    const word = at >>> 2;
    words[word] = view.type | (flags << 8) | (view.slot << 16);
    words[word + 1] = view.hash;
    words[word + 2] = valueBytes;
    words[word + 3] = keyBytes | (subKeyBytes << 16);
    at += RECORD_HEADER_BYTES;
    if (flags !== 0) {
      words[word + 4] = expiry % TWO_32;
      words[word + 5] = Math.floor(expiry / TWO_32);
      at += RECORD_EXPIRY_BYTES;
    }
    copyFewBytes(view.bytes, keyStart, keyEnd, bytes, at);
    copyFewBytes(view.bytes, subKeyStart, subKeyEnd, bytes, at + keyBytes);
    copyBytes(view.bytes, valueStart, valueStart + valueBytes, bytes, at + keyBytes + subKeyBytes);
  }

  /** Appends the whole records in [start, end) of another run. */
  addFrom(other: RecordBuffer, start: number, end: number): void {
    const at = this.#extend(end - start);
    copyBytes(other.#buffer.bytes, start, end, this.#buffer.bytes, at);
  }

  /** Returns a copy of all records. */
  copy(): Buffer {
    return alignedCopy(this.#buffer.bytes.subarray(0, this.length));
  }

  /** Makes the run longer, and returns where the new bytes begin. */
  #extend(bytes: number): number {
    const start = this.length;
    this.length += bytes;
    if (this.length > this.#buffer.bytes.length) {
      const grown = recordBytesOf(new Uint8Array(this.length * 2));
      copyBytes(this.#buffer.bytes, 0, start, grown.bytes, 0);
      this.#buffer = grown;
    }
    return start;
  }
}

/** Bytes as records are read: aligned, and as words. Copies what is not aligned. */
export interface RecordBytes {
  readonly bytes: Buffer;
  readonly words: Int32Array;
}

export function recordBytesOf(source: Uint8Array): RecordBytes {
  const isAligned = source.byteOffset % 8 === 0;
  const bytes = isAligned
    ? Buffer.from(source.buffer, source.byteOffset, source.length)
    : alignedCopy(source);
  return { bytes, words: new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2) };
}

function alignedCopy(source: Uint8Array): Buffer {
  const copy = Buffer.from(new ArrayBuffer(source.length));
  copy.set(source);
  return copy;
}

/** Whether the bytes are well-formed records of these slots. Data of another node is checked before it is used. */
export function areRecords({ bytes, words }: RecordBytes, slots: readonly SlotRange[]): boolean {
  if (findMalformed(bytes, 0, bytes.length, undefined) !== undefined) return false;
  for (let offset = 0; offset < bytes.length; offset += recordBytesAt(words, offset))
    if (!isOf(words, bytes, offset, slots) || typeAt(words, offset) === RecordType.PATCH)
      return false;
  return true;
}

/** Calls `visit` with the offset of each record. REQUIRES: areRecords(). */
export function eachRecord({ bytes, words }: RecordBytes, visit: (offset: number) => void): void {
  for (let offset = 0; offset < bytes.length; offset += recordBytesAt(words, offset)) visit(offset);
}

/** Slots [start, end) of the RANGE_DELETION at `offset`. */
export function deletedRange({ bytes, words }: RecordBytes, offset: number): [number, number] {
  const at = keyStartAt(words, offset) + keyBytesAt(words, offset) + subKeyBytesAt(words, offset);
  return [bytes.readUInt16LE(at), bytes.readUInt16LE(at + 2)];
}

/** Returns the length of the frame at `offset`, which is not checked. */
export function frameBytesAt(words: Int32Array, offset: number): number {
  return words[(offset + FRAME_LENGTH_OFFSET) >>> 2]!;
}

/** The records of some slots in a run of frames. */
export interface FilteredFrames {
  readonly records: Buffer;
  /** The last frame that is included completely, and the number of included records of the next one. */
  readonly index: number;
  readonly skip: number;
  /** Where the record after these begins in that frame; 0 if that is not known. */
  readonly offset: number;
}

/**
 * Returns the records of `slots` in `frames`, whole frames that begin after frame `place.index`. Skips the first
 * `place.skip` records of these slots, at once if `place.offset` is known. Returns at most `bytesMax`, but at least one record.
 * Returns undefined if one of them is a patch, which the other set has no base for.
 */
export function filterFrames(
  frames: Uint8Array,
  place: { readonly index: number; readonly skip: number; readonly offset?: number },
  slots: readonly SlotRange[],
  bytesMax: number,
): FilteredFrames | undefined {
  const source = recordBytesOf(frames);
  const { bytes, words } = source;
  const taken: Buffer[] = [];
  let size = 0;
  let { index, skip, offset: known = 0 } = place;
  let seen = known === 0 ? 0 : skip;
  for (let at = 0; at < bytes.length;) {
    const end = at + frameBytesAt(words, at);
    for (let offset = at + Math.max(FRAME_HEADER_BYTES, known); offset < end;) {
      const next = offset + recordBytesAt(words, offset);
      if (isOf(words, bytes, offset, slots) && ++seen > skip) {
        if (typeAt(words, offset) === RecordType.PATCH) return undefined;
        if (size > 0 && size + next - offset > bytesMax)
          return { records: Buffer.concat(taken), index, skip: seen - 1, offset: offset - at };
        taken.push(bytes.subarray(offset, next));
        size += next - offset;
      }
      offset = next;
    }
    index = readUint64(words, at + FRAME_INDEX_OFFSET);
    skip = seen = known = 0;
    at = end;
  }
  return { records: Buffer.concat(taken), index, skip: 0, offset: 0 };
}

/** Returns the frames after the first `count` of them. */
export function framesAfter(frames: Buffer, count: number): Buffer {
  let at = 0;
  for (let passed = 0; passed < count; passed++)
    at += frames.readUInt32LE(at + FRAME_LENGTH_OFFSET);
  return frames.subarray(at);
}

function isOf(
  words: Int32Array,
  bytes: Buffer,
  offset: number,
  slots: readonly SlotRange[],
): boolean {
  const type = typeAt(words, offset);
  if (type === RecordType.SLOT_MOVES || type === RecordType.RECEIPT) return false;
  if (type !== RecordType.RANGE_DELETION) {
    return hasSlot(slots, slotAt(words, offset));
  }
  const [start, end] = deletedRange({ bytes, words }, offset);
  return slots.some((range) => range.start < end && start <= range.end);
}
