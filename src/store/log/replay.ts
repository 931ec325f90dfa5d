/** Indexes and counts the records of whole frames: at recovery, and in a replica. */

import { assert } from "../../base/assert.ts";
import type { HashSeed } from "../../base/record/order-hash.ts";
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
} from "../../base/record/record.ts";
import { firstSlotOf, SYSTEM_DATABASE } from "../../base/slots/database.ts";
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
import { type DatabaseSpaces, SPACES_KEY } from "./database-spaces.ts";
import { FEEDS_KEY, type FeedSources } from "./feed-sources.ts";
import type { KeyCounts } from "./key-counts.ts";
import { OrphanedChunks } from "./orphaned-chunks.ts";
import { PatchReplay, type PatchReplayParts, type RecordRun } from "./patch-replay.ts";
import { applyRangeDeletion } from "./range-deletion.ts";
import { decodeSlotMoves, type SlotMoves } from "./slot-moves.ts";
import type { UnreadBase } from "./unread-base.ts";
import { UnsweptKeys } from "./unswept-keys.ts";

/** Records that are indexed in one step: some milliseconds. */
export const SLICE_RECORDS = 16_384;
/** Copying so many bytes for an edit takes as long as indexing a record. */
const COPIED_BYTES_PER_RECORD = 512;
const LOADED_FRAMES_MAX = 1024;
const NO_DELETIONS: readonly number[] = [];

const SYSTEM_SLOT = firstSlotOf(SYSTEM_DATABASE);

/** The records of one frame. */
export interface ReplayedFrame extends RecordRun {
  readonly segment: Segment;
  readonly fields: FrameFields;
}

export interface ReplayParts extends PatchReplayParts {
  readonly lsm: Lsm;
  readonly memtable: Memtable;
  readonly counts: KeyCounts;
  readonly seed: HashSeed;
  readonly slotMoves: SlotMoves;
  readonly spaces: DatabaseSpaces;
  readonly feedSources: FeedSources;
}

export class Replay {
  readonly #parts: ReplayParts;
  readonly #flushedSequence: number;
  #tablesMayHoldKeys: boolean;
  readonly #query = emptyQuery();
  records = 0;
  /** Chunks of large values that were never completed. */
  readonly orphans = new OrphanedChunks();
  readonly unswept = new UnsweptKeys();
  /** Called with the key of each record, which is borrowed; undefined if no key is guarded. */
  onKey: ((key: KeyQuery) => void) | undefined = undefined;
  #deletions: number[] = [];
  readonly #patches: PatchReplay;
  /** Records of the unfinished frame that are indexed, and their bytes. */
  #doneRecords = 0;
  #doneBytes = 0;
  #loading: Promise<void> | undefined = undefined;

  constructor(parts: ReplayParts) {
    this.#parts = parts;
    this.#patches = new PatchReplay(parts);
    this.#patches.onKey = (key, { type, bytes, valueStart }) => {
      this.orphans.noteKey(key, type, bytes, valueStart);
      this.unswept.note(key, type, bytes, valueStart);
      this.onKey?.(key);
    };
    this.#flushedSequence = parts.lsm.flushedSequence;
    this.#tablesMayHoldKeys = parts.lsm.info.levels.some((level) => level.tables > 0);
  }

  /** The work so far, in records. */
  get work(): number {
    return this.records + this.#parts.memtable.copiedBytes / COPIED_BYTES_PER_RECORD;
  }

  /** The base at which the replay has ended for good; undefined if there is none. */
  get unreadBase(): UnreadBase | undefined {
    return this.#patches.unreadBase;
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

  /**
   * Indexes the records of a frame, from where the last call has stopped. With `isSliced` it stops after SLICE_RECORDS, or when the
   * disk is slow, and then returns false. So it does at an unread base. REQUIRES: recovery or verifyFrames() has found the records well formed.
   */
  advance(frame: ReplayedFrame, isSliced: boolean): boolean {
    const { start, end, fields } = frame;
    if (this.isInTables(fields)) return true;
    for (let isFirst = true; this.#doneRecords < fields.recordCount; isFirst = false) {
      if (isSliced && (!isFirst || this.#patches.isSlow)) return false;
      this.#slice(frame);
      if (this.#patches.unreadBase !== undefined) return false;
    }
    assert(start + this.#doneBytes === end, "a frame's records fill it");
    this.#doneRecords = this.#doneBytes = 0;
    return true;
  }

  /** If advance() has stopped for the disk, loads what the next patches need. `frames` begin with the unfinished one. */
  load(frames: readonly RecordRun[], first: number): Promise<void> | undefined {
    if (!this.#patches.isSlow) return undefined;
    const runs = frames.slice(first, first + LOADED_FRAMES_MAX);
    runs[0] = { ...runs[0]!, start: runs[0]!.start + this.#doneBytes };
    this.#loading = Promise.all([this.#loading, this.#patches.load(runs)]).then(() => undefined);
    return this.#loading;
  }

  /** Resolves when nothing is being loaded. */
  async settle(): Promise<void> {
    await this.#loading?.catch(() => undefined);
    if (this.unreadBase !== undefined) await this.unreadBase.probing?.catch(() => undefined);
  }

  /** Indexes a whole frame at the start of a node by itself. Returns a promise if that waits for the disk. */
  frame(frame: ReplayedFrame): Promise<void> | undefined {
    while (!this.advance(frame, true)) {
      const loading = this.load([frame], 0);
      if (loading !== undefined) return loading.then(() => this.frame(frame));
    }
    return undefined;
  }

  #slice({ segment, start, fields }: ReplayedFrame): void {
    const { memtable, counts, lsm } = this.#parts;
    // Recovery flushes when the log has more segments than there are arenas.
    if (lsm.flushedSequence > this.#flushedSequence) this.#tablesMayHoldKeys = true;
    memtable.begin();
    let offset = start + this.#doneBytes;
    let done = this.#doneRecords;
    const last = Math.min(fields.recordCount, done + SLICE_RECORDS);
    const copiedBytesMax = memtable.copiedBytes + SLICE_RECORDS * COPIED_BYTES_PER_RECORD;
    const wasSlow = this.#patches.isSlow;
    do {
      this.#record(segment, offset, fields.firstSequence + done, fields.index);
      offset += recordBytesAt(segment.words, offset);
    } while (
      ++done < last &&
      this.#patches.isSlow === wasSlow &&
      this.#patches.unreadBase === undefined &&
      memtable.copiedBytes < copiedBytesMax
    );
    counts.endUnit();
    memtable.sweepForUnit();
    this.records += done - this.#doneRecords;
    this.#doneRecords = done;
    this.#doneBytes = offset - start;
  }

  #record(segment: Segment, offset: number, sequence: number, frameIndex: number): void {
    const { memtable, counts, lsm } = this.#parts;
    const words = segment.words;
    const type = typeAt(words, offset);
    if (type === RecordType.PATCH) {
      this.#patches.apply(segment, offset, sequence);
      return;
    }
    if (type === RecordType.RECEIPT) {
      memtable.insertPatch(offset, false);
      return;
    }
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
    this.unswept.note(query, type, segment.bytes, query.subKeyEnd);
    this.orphans.noteKey(query, type, segment.bytes, query.subKeyEnd);
    if (query.slot >= SYSTEM_SLOT)
      this.#noteSystemKey(query, valueBytesAt(words, offset), frameIndex);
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

  #noteSystemKey(query: KeyQuery, valueBytes: number, frameIndex: number): void {
    const value = () => Buffer.from(query.bytes.subarray(query.keyEnd, query.keyEnd + valueBytes));
    if (SPACES_KEY.isKeyOf(query)) this.#parts.spaces.set(value(), frameIndex);
    else if (FEEDS_KEY.isKeyOf(query)) this.#parts.feedSources.read(value());
  }

  #noteSlotMoves(segment: Segment, valueStart: number, offset: number): void {
    const valueEnd = valueStart + valueBytesAt(segment.words, offset);
    const value = segment.bytes.subarray(valueStart, valueEnd);
    this.#parts.slotMoves.set(decodeSlotMoves(value, segmentFileName(segment.number)));
  }
}
