/**
 * Writes range deletions, and follows each until its frame is committed and durable. Only then may it free tables.
 */
import { assert } from "../../base/assert.ts";
import {
  alignRecord,
  RANGE_VALUE_BYTES,
  RECORD_HEADER_BYTES,
  RecordType,
} from "../../base/record/record.ts";
import { isSlotRange } from "../../base/record/record-form.ts";
import type { Lsm } from "../../lsm/lsm.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import type { Log } from "../../wal/log.ts";
import type { CommitPipeline } from "../log/commit-pipeline.ts";
import type { KeyCounts } from "../log/key-counts.ts";
import type { RangeDeletionParts } from "../log/range-deletion.ts";
import { applyRangeDeletion } from "../log/range-deletion.ts";
import { faultOf, type OpenUnit, type UnitParts } from "./open-unit.ts";

type DeletionParts = UnitParts & RangeDeletionParts;

export class SlotDeletions {
  readonly #log: Log;
  readonly #lsm: Lsm;
  readonly #memtable: Memtable;
  readonly #pipeline: CommitPipeline;
  readonly #counts: KeyCounts;
  readonly #unit: OpenUnit;
  /** Frame index of the newest range deletion: "absent" may depend on it. */
  #newestIndex = 0;
  /** Range deletions whose frames are not committed and durable: sequence and frame index, oldest first. */
  readonly #uncommitted: { sequence: number; index: number }[] = [];

  constructor(parts: DeletionParts, unit: OpenUnit) {
    this.#log = parts.log;
    this.#lsm = parts.lsm;
    this.#memtable = parts.memtable;
    this.#pipeline = parts.pipeline;
    this.#counts = parts.counts;
    this.#unit = unit;
  }

  /** Called when memory has no record of a key: the reply may depend on a deletion. Hot. */
  tagAbsence(): void {
    if (this.#newestIndex > this.#pipeline.committed) this.#unit.tagAtLeast(this.#newestIndex);
  }

  /** Deletes the keys of slots [startSlot, endSlot). */
  append(startSlot: number, endSlot: number): void {
    assert(Number.isInteger(startSlot) && Number.isInteger(endSlot), "a slot is not whole");
    assert(isSlotRange(startSlot, endSlot), "a deletion of impossible slots");
    try {
      this.#lay(startSlot, endSlot);
    } catch (error) {
      throw faultOf(error);
    }
  }

  #lay(startSlot: number, endSlot: number): void {
    const bytes = alignRecord(RECORD_HEADER_BYTES + RANGE_VALUE_BYTES);
    const offset = this.#unit.reserve(bytes);
    this.#unit.noteDeletion();
    const sequence = this.#log.nextSequence - 1;
    const { words } = this.#log.active;
    const word = offset >>> 2;
    words.fill(0, word, word + (bytes >>> 2));
    words[word] = RecordType.RANGE_DELETION;
    words[word + 2] = RANGE_VALUE_BYTES;
    words[word + 4] = startSlot | (endSlot << 16);
    this.#memtable.insertUnindexed(offset);
    const parts = { memtable: this.#memtable, counts: this.#counts, lsm: this.#lsm };
    const record = { offset, sequence, startSlot, endSlot };
    this.#unit.addUndo(applyRangeDeletion(parts, record));
    const deletion = { sequence, index: this.#log.openIndex };
    const before = this.#newestIndex;
    this.#newestIndex = deletion.index;
    this.#uncommitted.push(deletion);
    this.#unit.addUndo(() => {
      this.#newestIndex = before;
      this.#uncommitted.pop();
    });
  }

  /** Called after a range deletion of another node has been applied. */
  noteApplied(deletion: { sequence: number; index: number }): void {
    this.#newestIndex = deletion.index;
    this.#uncommitted.push(deletion);
  }

  /**
   * Called after the commit index has grown. Range deletions that are committed then free their tables. Their frames must be
   * durable, too: a deletion that outlives its log would hide later records with the same sequences.
   */
  onCommitted(): void {
    const deletions = this.#uncommitted;
    if (deletions.length === 0) return;
    const committed = Math.min(this.#pipeline.committed, this.#log.durableIndex);
    const done: number[] = [];
    while (deletions.length > 0) {
      const { sequence, index } = deletions[0]!;
      const isFlushed = sequence < this.#lsm.flushedSequence;
      if (!isFlushed && index > committed) {
        // Space comes back only then, and nothing else may ever ask for it.
        if (index <= this.#pipeline.committed) this.#pipeline.requestSync();
        break;
      }
      deletions.shift();
      // A flush has made it durable along with the tables.
      if (!isFlushed) done.push(sequence);
    }
    this.#lsm.commitRangeDeletions(done);
  }
}
