/**
 * Values by key, whatever their length.
 *
 * A value of at most CHUNK_BYTES is one VALUE record. A longer one is a CHUNKED record (length, version) and one
 * CHUNK record per CHUNK_BYTES, so that changing a bit edits a chunk, not the value (base/record/record.ts). A chunk
 * that is absent, or shorter than its place, stands for zeros. A value longer than SYNC_BYTES_MAX is staged by
 * a job over several turns, before the unit that makes it visible runs. So a value of 100 MB stalls no other client.
 */

import { assert } from "../../../base/assert.ts";
import { copyBytes, uint48At } from "../../../base/bytes/bytes.ts";
import {
  CHUNK_BYTES,
  CHUNKED_VALUE_BYTES,
  LOST_CHUNK_BYTES,
  RecordType,
} from "../../../base/record/record.ts";
import { Refusal } from "../../../base/reply-errors.ts";
import { namedVersion } from "../../../lsm/keys/chunk-filter.ts";
import { isLiveType, RecordView } from "../../../lsm/keys/order-key.ts";
import type { UnnamedValue } from "../../log/orphaned-chunks.ts";
import { WHOLE_BYTES_MAX } from "../../records/edits.ts";
import { refuseLongKey } from "../../records/long-keys.ts";
import type { Records } from "../../records/records.ts";
import { type FurtherKeys, type KeyGuard, KeyGuards } from "../../units/key-guards.ts";

/** Longer values are read and written by jobs. */
export const SYNC_BYTES_MAX = 1 << 20;
/** Unused chunks that one unit empties. With the longest key they fit a segment of any size. */
const EMPTIED_PER_UNIT = 8;
const NO_BYTES = Buffer.alloc(0);
const ONE_ZERO = Buffer.alloc(1);
const LOST_CHUNK = new Refusal(
  "ERR data on the disk is damaged: a change of this key was lost. Delete the key, or restore it from a copy",
);
const TWO_32 = 0x1_0000_0000;

/** Bytes [from, to) of a value. */
export interface ByteRange {
  readonly from: number;
  readonly to: number;
}

export interface ValueEffects {
  /** Makes the store report writes to `guards` for as long as there are any. */
  hookWrites(): void;
  /** Selects the key and runs `action` in a later turn, as a unit of its own, if this node may write the key then. Otherwise `retry` is called later. */
  runAside(space: number, key: Buffer, action: () => void, retry: () => void): Promise<void>;
}

const spare = Buffer.allocUnsafeSlow(CHUNK_BYTES);
const chunkedValue = Buffer.alloc(CHUNKED_VALUE_BYTES);

/** Returns the value of a CHUNKED record, which is valid until the next call. */
export function chunkedValueOf(length: number, version: number): Buffer {
  writeUint48(chunkedValue, 0, length);
  writeUint48(chunkedValue, 6, version);
  return chunkedValue;
}

export class Values {
  readonly #records: Records;
  readonly #effects: ValueEffects;
  readonly #chunk = Buffer.alloc(CHUNK_BYTES);
  readonly #zeros = new RecordView();
  /** Large values that are being read or written. */
  readonly guards: KeyGuards;

  constructor(records: Records, effects: ValueEffects) {
    this.#records = records;
    this.guards = new KeyGuards(records.slotHash);
    this.#effects = effects;
  }

  /** Bytes of the value whose record `found` shows. */
  length(found: RecordView): number {
    if (found.type !== RecordType.CHUNKED) return found.valueEnd - found.valueStart;
    return uint48At(found.bytes, found.valueStart);
  }

  /** Writes value[start, end) as the selected key's value. */
  put(value: Uint8Array, start: number, end: number, expiry: number): void {
    if (end - start <= CHUNK_BYTES) {
      this.#records.append(RecordType.VALUE, 0, value, start, end, expiry);
      return;
    }
    const version = this.#records.nextSequence;
    for (let at = start, index = 0; at < end; at += CHUNK_BYTES, index++) {
      this.#appendChunk(version, index, value, at, Math.min(end, at + CHUNK_BYTES));
    }
    this.#nameChunks(version, end - start, expiry);
  }

  /** Makes the chunks of `version`, already written, the selected key's value. */
  #nameChunks(version: number, length: number, expiry: number, isInPlace = false): void {
    const { keyStart, keyEnd } = this.#records.query;
    refuseLongKey(keyEnd - keyStart, length);
    const value = chunkedValueOf(length, version);
    this.#records.parts.selectKey();
    if (isInPlace) this.#records.put(RecordType.CHUNKED, value, value.length, expiry);
    else this.#records.append(RecordType.CHUNKED, 0, value, 0, value.length, expiry);
  }

  /** Copies bytes [from, to) of the selected key's value, whose record `found` shows, to target at `at`. */
  read(found: RecordView, range: ByteRange, target: Buffer, at: number): void {
    const { from, to } = range;
    if (found.type === RecordType.VALUE) {
      copyBytes(found.bytes, found.valueStart + from, found.valueStart + to, target, at);
      return;
    }
    const version = uint48At(found.bytes, found.valueStart + 6);
    for (let position = from; position < to;) {
      const index = Math.floor(position / CHUNK_BYTES);
      const start = position - index * CHUNK_BYTES;
      const end = Math.min(CHUNK_BYTES, to - index * CHUNK_BYTES);
      this.#readChunk({ version, index }, { from: start, to: end }, target, at + position - from);
      position += end - start;
    }
    this.#records.parts.selectKey();
  }

  /**
   * As read(), but returns the bytes where they are stored, valid until the next lookup or write. Only a range with a gap
   * is copied. REQUIRES: the range is within one chunk.
   */
  borrow(found: RecordView, { from, to }: ByteRange): Uint8Array {
    if (found.type === RecordType.VALUE)
      return found.bytes.subarray(found.valueStart + from, found.valueStart + to);
    const version = uint48At(found.bytes, found.valueStart + 6);
    const part = this.#findChunk(version, Math.floor(from / CHUNK_BYTES));
    this.#records.parts.selectKey();
    const length = to - from;
    if (part === undefined) return spare.subarray(0, length).fill(0);
    const start = part.valueStart + (from % CHUNK_BYTES);
    const stored = part.bytes.subarray(start, Math.min(start + length, part.valueEnd));
    if (stored.length === length) return stored;
    spare.set(stored);
    return spare.subarray(0, length).fill(0, stored.length);
  }

  /**
   * Overwrites the selected key's value from `offset` on with source[start, end), filling a gap with zeros; keeps
   * its expiry. `found` shows its record, undefined when the key does not exist. Returns the new length.
   */
  patch(
    found: RecordView | undefined,
    offset: number,
    source: Uint8Array,
    start: number,
    end: number,
  ): number {
    const oldLength = found === undefined ? 0 : this.length(found);
    const expiry = found === undefined ? 0 : found.expiry;
    const length = Math.max(oldLength, offset + end - start);
    const isSmall = found === undefined || found.type === RecordType.VALUE;
    if (isSmall && length <= CHUNK_BYTES) {
      this.#overwrite(found, length, offset, source, start, end);
      return length;
    }
    const version = isSmall
      ? this.#records.nextSequence
      : uint48At(found.bytes, found.valueStart + 6);
    if (isSmall && oldLength > 0) {
      this.#appendChunk(version, 0, found!.bytes, found!.valueStart, found!.valueEnd);
    }
    const stop = offset + end - start;
    for (let position = offset; position < stop;) {
      const index = Math.floor(position / CHUNK_BYTES);
      const from = position - index * CHUNK_BYTES;
      const to = Math.min(CHUNK_BYTES, stop - index * CHUNK_BYTES);
      const at = start + position - offset;
      const chunk = this.#findChunk(version, index);
      const chunkLength = this.#lengthOfChunk(chunk, to, (index + 1) * CHUNK_BYTES <= oldLength);
      this.#overwrite(chunk, chunkLength, from, source, at, at + to - from);
      position += to - from;
    }
    // A long unit then has the root once, however often it changes the value.
    this.#nameChunks(version, length, expiry, !isSmall && this.#records.unitBytes > CHUNK_BYTES);
    return length;
  }

  /** Changes the expiry of the selected key; 0 removes it. `found` shows its record. */
  setExpiry(found: RecordView, expiry: number): void {
    if (!this.#records.edits.setExpiry(found, expiry)) this.#rewrite(found, expiry);
  }

  #rewrite({ type, bytes, valueStart, valueEnd }: RecordView, expiry: number): void {
    this.#records.append(type, 0, bytes, valueStart, valueEnd, expiry);
  }

  /**
   * Hides staged chunks that no record will name, by writing the record of the key again. The record of a large value hides
   * only older chunks. If the staged ones are newer, they are emptied, some at a time.
   */
  async hideStaged({ space, key, version, count }: UnnamedValue): Promise<void> {
    const found = new RecordView();
    let index = 0;
    let isExposed = false;
    const hide = (): void => {
      const exists = this.#records.find(found) && isLiveType(found.type);
      if (exists && namedVersion(found) >= version) return;
      isExposed = exists && found.type === RecordType.CHUNKED;
      if (isExposed) this.#emptyChunks(version, index, Math.min(count, index + EMPTIED_PER_UNIT));
      else if (exists) this.#rewrite(found, found.expiry);
      else this.#records.append(RecordType.TOMBSTONE, 0, NO_BYTES, 0, 0, 0);
    };
    do {
      isExposed = false;
      await this.#effects.runAside(
        space,
        key,
        hide,
        () => void this.hideStaged({ space, key, version, count }),
      );
      index += EMPTIED_PER_UNIT;
    } while (isExposed && index < count);
  }

  #emptyChunks(version: number, start: number, end: number): void {
    for (let index = start; index < end; index++) this.#appendChunk(version, index, NO_BYTES, 0, 0);
    this.#records.parts.selectKey();
  }

  /** Begins to watch keys for writes. */
  beginGuard(
    keys: readonly Buffer[],
    space = this.#records.space,
    further?: FurtherKeys,
  ): KeyGuard {
    this.#effects.hookWrites();
    return this.guards.begin(keys, space, further);
  }

  /** Returns the length for a chunk that is written up to `to`. Each growth may copy it. Zeros after the value's end are never read. */
  #lengthOfChunk(chunk: RecordView | undefined, to: number, isInner: boolean): number {
    const old = chunk === undefined ? 0 : chunk.valueEnd - chunk.valueStart;
    if (to <= old || this.#records.unitBytes <= CHUNK_BYTES) return Math.max(old, to);
    if (isInner && to > WHOLE_BYTES_MAX && this.#records.edits.allowImage(CHUNK_BYTES))
      return CHUNK_BYTES;
    return old > 0 ? Math.min(CHUNK_BYTES, 2 * to) : to;
  }

  /** As Edits.overwrite(), for the selected key or chunk, which need not exist. Writes the whole record if it must. */
  // biome-ignore lint/complexity/useMaxParams: as Records.append().
  #overwrite(
    found: RecordView | undefined,
    length: number,
    offset: number,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    const records = this.#records;
    const type = records.query.subKeyEnd === 0 ? RecordType.VALUE : RecordType.CHUNK;
    const base = found ?? this.#beginZeros(type, length - (end - start));
    if (base !== undefined && records.edits.overwrite(base, length, offset, source, start, end))
      return;
    const value = this.#chunk;
    const expiry = base?.expiry ?? 0;
    const old = base === undefined ? 0 : base.valueEnd - base.valueStart;
    if (base !== undefined) copyBytes(base.bytes, base.valueStart, base.valueEnd, value, 0);
    value.fill(0, old, length);
    copyBytes(source, start, end, value, offset);
    // A transaction then has the record once, however often it changes it.
    if (records.hasWrites && length === old && length > 0) records.put(type, value, length, expiry);
    else records.append(type, 0, value, 0, length, expiry);
  }

  /** Writes a base for an edit of the selection, if that keeps many zeros out of the log. */
  #beginZeros(type: number, zeroCount: number): RecordView | undefined {
    const records = this.#records;
    if (zeroCount <= WHOLE_BYTES_MAX || !records.edits.allowImage(zeroCount)) return undefined;
    records.append(type, 0, ONE_ZERO, 0, 1, 0);
    records.find(this.#zeros);
    return this.#zeros;
  }

  /** Selects a chunk, and returns it as KeyParts.find() does. */
  #findChunk(version: number, index: number): RecordView | undefined {
    const chunk = this.#records.parts.find(version, index);
    if (chunk !== undefined && chunk.valueEnd - chunk.valueStart === LOST_CHUNK_BYTES)
      throw LOST_CHUNK;
    return chunk;
  }

  #readChunk(
    chunk: { version: number; index: number },
    range: ByteRange,
    target: Buffer,
    at: number,
  ): void {
    const { from, to } = range;
    const part = this.#findChunk(chunk.version, chunk.index);
    let stored = 0;
    if (part !== undefined) {
      const { bytes, valueStart, valueEnd } = part;
      stored = Math.max(0, Math.min(to, valueEnd - valueStart) - from);
      if (stored > 0) copyBytes(bytes, valueStart + from, valueStart + from + stored, target, at);
    }
    target.fill(0, at + stored, at + to - from);
  }

  #appendChunk(
    version: number,
    index: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    assert(index < TWO_32, "a chunk number has 32 bits");
    this.#records.parts.write(version, index, bytes, start, end);
  }
}

const writeUint48 = (target: Buffer, at: number, value: number): void => {
  target.writeUIntLE(value, at, 6);
};
