/**
 * The writes of the open unit, which end or are taken back together, and the frame that its replies wait for.
 *
 *     begin() ─► [beginWrites() ─► reserve() …] ─► end() or abort()
 *
 * An error while log, memtable and counts are being changed is a StoreFault.
 *
 * Hot: allocates nothing.
 */
import { assert, INVARIANTS } from "../../base/assert.ts";
import { StoreFault } from "../../base/errors.ts";
import { countBytes } from "../../base/progress.ts";
import { Refusal } from "../../base/reply-errors.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import { FRAME_HEADER_BYTES } from "../../wal/frame.ts";
import type { Log } from "../../wal/log.ts";
import type { CommitPipeline } from "../log/commit-pipeline.ts";
import type { KeyCounts } from "../log/key-counts.ts";
import type { WideUnits } from "../log/wide-units.ts";
import { FRAME_SHARED, Interrupt, SEGMENT_FULL } from "../units/interrupt.ts";
import { RecordChanges } from "./record-changes.ts";

export interface UnitParts {
  readonly log: Log;
  readonly memtable: Memtable;
  readonly pipeline: CommitPipeline;
  readonly counts: KeyCounts;
  readonly wideUnits: WideUnits;
}

/** Returns what to throw for an error in the store's core. */
export const faultOf = (error: unknown): Error =>
  error instanceof Interrupt || error instanceof Refusal ? error : StoreFault.of(error);

export class OpenUnit {
  readonly #log: Log;
  readonly #memtable: Memtable;
  readonly #pipeline: CommitPipeline;
  readonly #counts: KeyCounts;
  readonly #wideUnits: WideUnits;
  readonly #undo: (() => void)[] = [];
  readonly changes = new RecordChanges();
  #hasWrites = false;
  #hasDeleted = false;
  /** True between two slices of a held unit. */
  #isAside = false;
  /** `tag` when the open unit began. */
  #unitTag = 0;
  /** Highest frame index that the current batch's replies depend on; 0: none. */
  tag = 0;

  constructor(parts: UnitParts) {
    this.#log = parts.log;
    this.#memtable = parts.memtable;
    this.#pipeline = parts.pipeline;
    this.#counts = parts.counts;
    this.#wideUnits = parts.wideUnits;
  }

  get hasWrites(): boolean {
    return this.#hasWrites;
  }

  /** Whether the open unit has deleted all keys of some slots. */
  get hasDeleted(): boolean {
    return this.#hasWrites && this.#hasDeleted;
  }

  /** The sequence of the unit's first record. */
  get firstSequence(): number {
    return this.#log.nextSequence - (this.#hasWrites ? this.#log.unitRecords : 0);
  }

  /** Throws FRAME_SHARED if the open frame has a record of an earlier unit, which this one may have changed in place. */
  requireFrameStart(): void {
    const { active, unitBytes, openFrameStart } = this.#log;
    const start = active.end - (this.#hasWrites ? unitBytes : 0);
    // A stopped pipeline closes no frame, so the unit would run again forever.
    if (start > openFrameStart + FRAME_HEADER_BYTES && !this.#pipeline.isStopped)
      throw FRAME_SHARED;
  }

  /** Whether this unit has written the record of the log at `position`. */
  hasLogged(position: number): boolean {
    if (!this.#hasWrites || !this.#memtable.isActive(position)) return false;
    return this.#memtable.regionAt(position).offsetOf(position) >= this.#log.unitStart;
  }

  noteDeletion(): void {
    this.#hasDeleted = true;
  }

  /** Returns true if neither this unit nor a held one has writes that may be taken back. */
  get isClean(): boolean {
    return !this.#hasWrites && !this.#isAside;
  }

  begin(): void {
    this.#hasWrites = false;
    this.#unitTag = this.tag;
  }

  /** Before the unit's first write: abort() goes back to here. */
  beginWrites(): void {
    if (this.#hasWrites) return;
    if (INVARIANTS) assert(!this.#isAside, "a write beside a held unit");
    const memtable = this.#memtable;
    // What one unit writes is bounded in bytes alone.
    if (memtable.active.isFull(this.#log.active.end)) throw SEGMENT_FULL;
    this.#hasWrites = true;
    this.#hasDeleted = false;
    this.changes.clear();
    this.#log.beginUnit();
    memtable.begin();
  }

  /** Returns the offset of `bytes` in the active segment. Throws an Interrupt if the unit has to move to another one. */
  reserve(bytes: number): number {
    const log = this.#log;
    countBytes(bytes);
    this.beginWrites();
    let offset = log.reserve(bytes);
    if (offset < 0) offset = this.#wideUnits.reserve(bytes);
    this.tag = log.openIndex;
    return offset;
  }

  /** Adds a step to abort(). REQUIRES: the open unit has written. */
  addUndo(undo: () => void): void {
    this.#undo.push(undo);
  }

  end(): void {
    if (!this.#hasWrites) return;
    this.#hasWrites = false;
    try {
      // Setting the length is a call into the runtime.
      if (this.#undo.length > 0) this.#undo.length = 0;
      this.#counts.endUnit();
      this.#memtable.sweepForUnit();
      this.#pipeline.schedule();
    } catch (error) {
      throw faultOf(error);
    }
  }

  /** Hides a held unit from the units that run between its slices, which must not write. Returns what brings it back. */
  setAside(): () => void {
    const hasWrites = this.#hasWrites;
    this.#hasWrites = false;
    this.#isAside = true;
    this.tag = this.#unitTag;
    return () => {
      this.#hasWrites = hasWrites;
      // The unit may be taken back within another client's batch, whose tag has to stay.
      this.#unitTag = this.tag;
      this.#isAside = false;
    };
  }

  /** Takes back everything since begin(). */
  abort(): void {
    // The next run looks all its pages up again: cold-reads.ts counts its blocks to see whether it gets on.
    this.#memtable.partsStamp++;
    if (!this.#hasWrites) return;
    // Records that are taken back are in no frame, so no reply may wait for them.
    this.tag = this.#unitTag;
    this.#hasWrites = false;
    try {
      while (this.#undo.length > 0) this.#undo.pop()!();
      this.changes.undo();
      this.#memtable.undo();
      this.#log.rollback();
      this.#counts.undoUnit();
    } catch (error) {
      throw faultOf(error);
    }
  }

  /** Makes the batch's replies wait for frame `index`. */
  tagAtLeast(index: number): void {
    // The open frame of a held unit may never be closed, and commands beside it see none of its data.
    if (index > this.tag && !this.#isAside) this.tag = index;
  }

  /** Makes the replies of the batch wait for all records written so far. For replies that depend on more than their keys. */
  tagNewest(): void {
    // On a replica all visible records are committed.
    if (this.#pipeline.isReceiving) return;
    this.tagAtLeast(this.#log.newestIndex);
  }

  /** Notes that the batch's replies depend on the record at `position`, unless it is committed. */
  tagRecord(position: number): void {
    const logged = this.#memtable.loggedAt(position);
    if (logged === 0) return;
    const region = this.#memtable.regionAt(logged);
    const { number } = region.segment!.arena!;
    const offset = region.offsetOf(logged);
    if (this.#pipeline.isCommitted(number, offset)) return;
    const log = this.#log;
    const isOpen = number === log.active.number && offset >= log.openFrameStart;
    this.tagAtLeast(isOpen ? log.openIndex : log.openIndex - 1);
  }
}
