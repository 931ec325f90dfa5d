/** Indexes and counts the records of whole frames: at recovery, and in a replica. */
import { assert } from "../../base/assert.ts";
import type { HashSeed } from "../../base/order-hash.ts";
import {
  earliestFieldExpiry,
  expiryAt,
  hashAt,
  keyBytesAt,
  keyStartAt,
  RecordType,
  recordBytesAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
  valueBytesAt,
} from "../../base/record.ts";
import {
  emptyQuery,
  indexHashOf,
  isLiveType,
  type KeyQuery,
  prefixOf,
} from "../../lsm/keys/order-key.ts";
import type { Lsm } from "../../lsm/lsm.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import type { FrameFields } from "../../wal/frame.ts";
import { type Segment, segmentFileName } from "../../wal/segment.ts";
import { type DatabaseSpaces, isSpacesKey } from "./database-spaces.ts";
import type { KeyCounts } from "./key-counts.ts";
import { OrphanedChunks } from "./orphaned-chunks.ts";
import { applyRangeDeletion } from "./range-deletion.ts";
import { decodeSlotMoves, type SlotMoves } from "./slot-moves.ts";

/** Records that are indexed in one step: some milliseconds. */
export const SLICE_RECORDS = 16_384;
const NO_DELETIONS: readonly number[] = [];

export interface ReplayParts {
  readonly lsm: Lsm;
  readonly memtable: Memtable;
  readonly counts: KeyCounts;
  readonly seed: HashSeed;
  readonly slotMoves: SlotMoves;
  readonly spaces: DatabaseSpaces;
}

export class Replay {
  readonly #parts: ReplayParts;
  readonly #flushedSequence: number;
  #tablesMayHoldKeys: boolean;
  readonly #query = emptyQuery();
  records = 0;
  /** Chunks of large values that were never completed. */
  readonly orphans = new OrphanedChunks();
  /** Called with the key of each record, which is borrowed; undefined if no key is guarded. */
  onKey: ((key: KeyQuery) => void) | undefined = undefined;
  #deletions: number[] = [];

  constructor(parts: ReplayParts) {
    this.#parts = parts;
    this.#flushedSequence = parts.lsm.flushedSequence;
    this.#tablesMayHoldKeys = parts.lsm.info.levels.some((level) => level.tables > 0);
  }

  /** Returns the sequences of range deletions since the last call. The caller commits them when their frames are durable. */
  takeDeletions(): readonly number[] {
    if (this.#deletions.length === 0) return NO_DELETIONS;
    const deletions = this.#deletions;
    this.#deletions = [];
    return deletions;
  }

  /** Whether tables had the frame at the start. A flush takes whole segments, so they have all of its records or none. */
  isInTables(fields: FrameFields): boolean {
    return fields.firstSequence < this.#flushedSequence;
  }

  /** Indexes the records arena[start, end) of one frame. REQUIRES: recovery or verifyFrames() has found them well formed. */
  frame(segment: Segment, start: number, end: number, fields: FrameFields): void {
    if (this.isInTables(fields)) return;
    let offset = start;
    for (let first = 0; first < fields.recordCount; first += SLICE_RECORDS)
      offset = this.slice(segment, offset, first, fields);
    assert(offset === end, "a frame's records fill it");
  }

  /** As frame(), for up to SLICE_RECORDS records from number `first` on, which begins at `start`. Returns where they end. */
  slice(segment: Segment, start: number, first: number, fields: FrameFields): number {
    const { memtable, counts, lsm } = this.#parts;
    // Recovery flushes when the log has more segments than there are arenas.
    if (lsm.flushedSequence > this.#flushedSequence) this.#tablesMayHoldKeys = true;
    if (memtable.isCrowded) memtable.grow();
    memtable.begin();
    let offset = start;
    const last = Math.min(fields.recordCount, first + SLICE_RECORDS);
    for (let i = first; i < last; i++) {
      this.#record(segment, offset, fields.firstSequence + i, fields.index);
      offset += recordBytesAt(segment.words, offset);
      if (memtable.isCrowded) memtable.grow();
    }
    counts.endUnit();
    memtable.sweepForUnit();
    this.records += last - first;
    return offset;
  }

  #record(segment: Segment, offset: number, sequence: number, frameIndex: number): void {
    const { memtable, counts, lsm } = this.#parts;
    const words = segment.words;
    const type = typeAt(words, offset);
    const keyStart = keyStartAt(words, offset);
    if (type === RecordType.RANGE_DELETION) {
      memtable.insertUnindexed(offset);
      const valueStart = keyStart + keyBytesAt(words, offset);
      const startSlot = segment.bytes.readUInt16LE(valueStart);
      const endSlot = segment.bytes.readUInt16LE(valueStart + 2);
      const deletion = { offset, sequence, startSlot, endSlot };
      applyRangeDeletion({ memtable, counts, lsm }, deletion);
      this.#deletions.push(sequence);
      this.orphans.noteDeletion(startSlot, endSlot);
      return;
    }
    const query = this.#query;
    const keyEnd = keyStart + keyBytesAt(words, offset);
    query.bytes = segment.bytes;
    query.keyStart = keyStart;
    query.keyEnd = keyEnd;
    query.subBytes = segment.bytes;
    query.subKeyStart = keyEnd;
    query.subKeyEnd = keyEnd + subKeyBytesAt(words, offset);
    query.slot = slotAt(words, offset);
    query.hash = hashAt(words, offset);
    query.prefix = prefixOf(query.slot, query.hash);
    const isPart = query.subKeyStart !== query.subKeyEnd;
    const previous = memtable.insert(query, isPart ? indexHashOf(query) : query.hash, offset);
    const expiry = expiryAt(words, offset);
    if (expiry !== 0) memtable.active.noteExpiry(expiry);
    memtable.active.noteDue(earliestFieldExpiry(type, segment.bytes, query.subKeyEnd));
    if (type === RecordType.SLOT_MOVES) this.#noteSlotMoves(segment, query.subKeyEnd, offset);
    if (type === RecordType.CHUNK) this.orphans.noteChunk(query, valueBytesAt(words, offset));
    if (isPart) return;
    this.orphans.noteKey(query, type, query.subKeyEnd);
    if (isSpacesKey(query)) {
      const value = segment.bytes.subarray(keyEnd, keyEnd + valueBytesAt(words, offset));
      this.#parts.spaces.set(value, frameIndex);
    }
    this.onKey?.(query);
    const live = isLiveType(type) ? 1 : 0;
    if (previous !== 0) {
      const delta = live - (isLiveType(memtable.typeAt(previous)) ? 1 : 0);
      if (delta !== 0) counts.add(query.slot, delta);
    } else if (this.#tablesMayHoldKeys) {
      memtable.markUnknown();
    } else if (live === 1) {
      counts.add(query.slot, 1);
    }
  }

  #noteSlotMoves(segment: Segment, valueStart: number, offset: number): void {
    const valueEnd = valueStart + valueBytesAt(segment.words, offset);
    const value = segment.bytes.subarray(valueStart, valueEnd);
    this.#parts.slotMoves.set(decodeSlotMoves(value, segmentFileName(segment.number)));
  }
}
