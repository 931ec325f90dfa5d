/**
 * A deletion of all keys, or of those of some slots, as memory sees it: everything before it is hidden, in the memtable
 * by position and in tables by sequence, and the slots' counts start again from zero.
 */
import type { Lsm } from "../../lsm/lsm.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import type { KeyCounts } from "./key-counts.ts";

export interface RangeDeletionParts {
  readonly memtable: Memtable;
  readonly counts: KeyCounts;
  readonly lsm: Lsm;
}

export interface DeletionRecord {
  /** In its segment. */
  readonly offset: number;
  readonly sequence: number;
  readonly startSlot: number;
  /** Behind the last one. */
  readonly endSlot: number;
}

/** Applies the RANGE_DELETION record at `offset` of the active segment. Returns what takes it back. */
export function applyRangeDeletion(parts: RangeDeletionParts, record: DeletionRecord): () => void {
  const { memtable, counts, lsm } = parts;
  const { offset, sequence, startSlot, endSlot } = record;
  const position = memtable.active.positionOf(offset);
  const unhide = memtable.isWithin(startSlot, endSlot)
    ? memtable.hideBefore(position)
    : memtable.hideSlotsBefore(startSlot, endSlot, position);
  lsm.addRangeDeletion(sequence, startSlot, endSlot);
  const restoreCounts = counts.clear(startSlot, endSlot);
  return () => {
    unhide();
    lsm.removeRangeDeletion(sequence);
    restoreCounts();
  };
}
