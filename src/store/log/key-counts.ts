/**
 * Exact counts of live keys, per slot and in all.
 *
 *   count(slot) = tables' count + changes known from unflushed segments + what marked records turn out to be
 *
 * A blind write of a key that memory does not know leaves a mark on its record instead of reading a table: a
 * flush, or a resolution asked for by DBSIZE, finds out whether the key existed (lsm/memtable/flush-source.ts).
 */

import { slotAt, typeAt } from "../../base/record/record.ts";
import {
  endSlotOf,
  firstSlotOf,
  SPACE_COUNT,
  STORED_SLOT_COUNT,
  spaceOfSlot,
} from "../../base/slots/database.ts";
import { isLiveType } from "../../lsm/keys/order-key.ts";
import { OFFSET_COUNT_UNKNOWN } from "../../lsm/memtable/flush-source.ts";
import type { MemorySegment } from "../../lsm/memtable/memory-segment.ts";
import { eachSample } from "../../lsm/memtable/memory-segment.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import type { SlotMoves } from "./slot-moves.ts";

interface MarkState {
  readonly segment: MemorySegment;
  readonly unknownCounts: number;
  readonly resolvedRecords: number;
}

/** Up to so many marks of a segment are counted one by one. A sample would miss a single mark, or count it several times. */
const COUNTED_MARKS_MAX = 2048;

const NOTHING_TO_UNDO = (): void => undefined;

export class KeyCounts {
  readonly #memtable: Memtable;
  /** Live keys per slot, in tables and unflushed segments together, without unresolved marks. */
  readonly #known = new Float64Array(STORED_SLOT_COUNT);
  /** Changes of the open unit, to be undone: slot << 2 | delta + 1. */
  readonly #unit: number[] = [];
  /** Segments whose records are not in tables, oldest first. */
  unflushed: () => readonly MemorySegment[] = () => [];
  /** Sum of the known counts. */
  total = 0;
  /** Grows with every range deletion, which makes the result of a running resolution void. */
  generation = 0;

  constructor(memtable: Memtable) {
    this.#memtable = memtable;
  }

  /** Live keys of a slot, without unresolved marks. */
  known(slot: number): number {
    return this.#known[slot]!;
  }

  /** Sum of the known counts of a space's slots whose keys can be seen, or of other counts by slot. */
  visible(space: number, moves: SlotMoves, keys: Float64Array = this.#known): number {
    const end = endSlotOf(space);
    const { isIdle } = moves;
    let total = 0;
    for (let slot = firstSlotOf(space); slot < end; slot++)
      if (isIdle || !moves.isImporting(slot)) total += keys[slot]!;
    return total;
  }

  /** A copy of the known counts. */
  get bySlot(): Float64Array<ArrayBuffer> {
    return this.#known.slice();
  }

  /** Number of records with an unresolved mark. */
  get unresolved(): number {
    let count = 0;
    for (const segment of this.unflushed()) count += segment.unknownCounts;
    return count;
  }

  /** Unresolved marks by key space. If several spaces are in use, this extrapolates from a sample of a segment with many marks. */
  estimateUnresolved(): Float64Array {
    const memtable = this.#memtable;
    const marks = new Float64Array(SPACE_COUNT);
    if (!memtable.hasOtherSpaces) return marks.fill(this.unresolved, 0, 1);
    for (const segment of this.unflushed()) {
      const { arena, offsets, recordCount, resolvedRecords, unknownCounts } = segment;
      if (unknownCounts === 0) continue;
      const visit = (ordinal: number, weight: number): void => {
        const offset = offsets[ordinal]! & ~OFFSET_COUNT_UNKNOWN;
        if (offset === offsets[ordinal] || !memtable.isVisible(segment.positionOf(offset))) return;
        const { words } = arena!;
        marks[spaceOfSlot(slotAt(words, offset))]! += isLiveType(typeAt(words, offset))
          ? weight
          : -weight;
      };
      if (unknownCounts > COUNTED_MARKS_MAX) eachSample(resolvedRecords, recordCount, visit);
      else
        for (let ordinal = resolvedRecords; ordinal < recordCount; ordinal++)
          if ((offsets[ordinal]! & OFFSET_COUNT_UNKNOWN) !== 0) visit(ordinal, 1);
    }
    return marks;
  }

  /** Called at the start with the counts of the tables. */
  load(base: Float64Array): void {
    for (let slot = 0; slot < STORED_SLOT_COUNT; slot++) this.#settle(slot, base[slot]!);
  }

  /** Changes the count of a slot for the active segment; undoUnit() takes it back. delta: −1 or 1. Hot. */
  add(slot: number, delta: number): void {
    this.#unit.push((slot << 2) | (delta + 1));
    this.#memtable.active.knownDeltas[slot]! += delta;
    this.#settle(slot, delta);
  }

  endUnit(): void {
    if (this.#unit.length > 0) this.#unit.length = 0;
  }

  undoUnit(): void {
    this.#undoAfter(0);
  }

  /** Takes back all changes of the unit except the first `count`. */
  #undoAfter(count: number): void {
    for (let i = this.#unit.length - 1; i >= count; i--) {
      const change = this.#unit[i]!;
      const delta = (change & 3) - 1;
      this.#memtable.active.knownDeltas[change >>> 2]! -= delta;
      this.#settle(change >>> 2, -delta);
    }
    this.#unit.length = count;
  }

  /**
   * Sets the counts of slots [startSlot, endSlot) to zero after their keys were deleted. Returns a function that undoes it.
   * Marks of deleted records stay; their resolution finds that they add no key.
   */
  clear(startSlot: number, endSlot: number): () => void {
    const active = this.#memtable.active;
    const known = this.#known.slice(startSlot, endSlot);
    const deltas = active.knownDeltas.slice(startSlot, endSlot);
    const deleted = active.deletedSlots.slice(startSlot, endSlot);
    const total = this.total;
    const changes = this.#unit.length;
    const hadRangeDeletion = active.hasRangeDeletion;
    const undoMarks = this.#memtable.isWithin(startSlot, endSlot)
      ? this.#forgetMarks()
      : NOTHING_TO_UNDO;
    for (let slot = startSlot; slot < endSlot; slot++) {
      active.knownDeltas[slot]! -= this.#known[slot]!;
      this.#settle(slot, -this.#known[slot]!);
    }
    active.hasRangeDeletion = true;
    active.deletedSlots.fill(1, startSlot, endSlot);
    this.generation++;
    return () => {
      this.#undoAfter(changes);
      active.knownDeltas.set(deltas, startSlot);
      active.deletedSlots.set(deleted, startSlot);
      active.hasRangeDeletion = hadRangeDeletion;
      this.#known.set(known, startSlot);
      this.total = total;
      undoMarks();
    };
  }

  /** Drops all marks. Returns a function that undoes it. */
  #forgetMarks(): () => void {
    const marks: MarkState[] = [];
    for (const segment of this.unflushed()) {
      const { unknownCounts, resolvedRecords } = segment;
      marks.push({ segment, unknownCounts, resolvedRecords });
      segment.unknownCounts = 0;
      segment.resolvedRecords = segment.recordCount;
    }
    return () => {
      for (const mark of marks) {
        mark.segment.unknownCounts = mark.unknownCounts;
        mark.segment.resolvedRecords = mark.resolvedRecords;
      }
    };
  }

  /** The marks among a segment's records [resolvedRecords, end) have been resolved to these deltas per slot. */
  resolve(segment: MemorySegment, end: number, deltas: Float64Array): void {
    for (let slot = 0; slot < STORED_SLOT_COUNT; slot++) {
      const delta = deltas[slot]!;
      if (delta === 0) continue;
      segment.knownDeltas[slot]! += delta;
      this.#settle(slot, delta);
    }
    for (let ordinal = segment.resolvedRecords; ordinal < end; ordinal++) {
      if ((segment.offsets[ordinal]! & OFFSET_COUNT_UNKNOWN) === 0) continue;
      segment.offsets[ordinal]! &= ~OFFSET_COUNT_UNKNOWN;
      segment.unknownCounts--;
    }
    segment.resolvedRecords = end;
  }

  /**
   * Called after a flush, which resolves the marks of its segments. `resolved` has the keys per slot that the tables gained
   * beyond the known changes. If a later segment has deleted the slot, its count is already zero: the keys are then
   * subtracted from the changes of that segment.
   */
  settleFlush(resolved: Float64Array): void {
    const withDeletions = this.unflushed().filter((segment) => segment.hasRangeDeletion);
    for (let slot = 0; slot < STORED_SLOT_COUNT; slot++) {
      const delta = resolved[slot]!;
      if (delta === 0) continue;
      const deleting = withDeletions.find((segment) => segment.deletedSlots[slot] === 1);
      if (deleting === undefined) this.#settle(slot, delta);
      else deleting.knownDeltas[slot]! -= delta;
    }
  }

  #settle(slot: number, delta: number): void {
    this.#known[slot]! += delta;
    this.total += delta;
  }
}
