/**
 * Storage jobs: what the event loop asks of the thread that writes tables. Plain data that postMessage copies;
 * arenas inside are shared memory.
 *
 *   flush     frozen memtables → tables of level 0, and the count deltas of marked records
 *   resolve   the count deltas alone, and how much a flush and merges would free
 *   compact   tables of one or two levels → tables of one level
 *   sweep     reports the keys of tables that have expired
 *   victims   reports keys to evict
 *   verify    reads a part of a table, and fails if a checksum is wrong
 *   recount   counts the keys of some slots by their records
 *   holes     finds the ranges of a corrupt table that cannot be read
 *   range     reads the records of such a range for another member
 *   forget    closes tables that no later job names
 *
 * A job changes nothing but files with ids that it was given; what becomes of them the caller decides.
 */

import type { FoundKeys } from "../keys/found-keys.ts";
import type { Ranking } from "../keys/key-rank.ts";
import type { RangeAnswer, RangeFilter, RangeQuestion, RecordRange } from "../keys/record-range.ts";
import type { RangeDeletion, TableMeta } from "../manifest/version-edit.ts";
import type { FlushSource } from "../memtable/flush-source.ts";
import type { ReplacedPart } from "../table/replaced-bytes.ts";
import type { OutputOptions } from "../table/table-writer.ts";

export interface PlainError {
  readonly name: string;
  readonly message: string;
  readonly stack: string | undefined;
  readonly path: string | undefined;
  readonly offset: number | undefined;
}

/** One number in shared memory: the share of a job that is done. The job writes it, and the event loop reads it at any time. */
export type JobProgress = Float32Array;

export function newProgress(): JobProgress {
  return new Float32Array(new SharedArrayBuffer(Float32Array.BYTES_PER_ELEMENT));
}

export interface FlushJob {
  readonly kind: "flush";
  /** Oldest first. */
  readonly sources: readonly FlushSource[];
  /** All tables, by level. */
  readonly levels: readonly (readonly TableMeta[])[];
  /** Committed ones. */
  readonly rangeDeletions: readonly RangeDeletion[];
  readonly output: OutputOptions;
  /** Bytes that a running merge advances for each byte of this flush; none if absent. */
  readonly mergeShare?: number;
  /** Writes the tombstones of keys that no table can hold, too (lsm/table-refetch.ts). */
  readonly keepsTombstones?: boolean;
  readonly progress?: JobProgress;
}

export interface ResolveJob {
  readonly kind: "resolve";
  readonly directory: string;
  readonly sources: readonly FlushSource[];
  readonly levels: readonly (readonly TableMeta[])[];
  readonly rangeDeletions: readonly RangeDeletion[];
  /** Whether `replacedBytes` is asked for, too. */
  readonly withReplaced: boolean;
}

export interface CompactionJob {
  readonly kind: "compact";
  /** Newest first; the tables of one run do not overlap and are ordered. */
  readonly runs: readonly (readonly TableMeta[])[];
  /**
   * Runs of newer tables, newest first, which stay as they are: what they have replaced in `runs` is dropped. Records outside
   * of the positions of `runs` are not read.
   */
  readonly newer: readonly (readonly TableMeta[])[];
  /** What the inputs have replaced in other tables, by position. */
  readonly replaced: readonly ReplacedPart[];
  /** Tables below the output level that overlap the inputs: what is in their reach keeps its tombstones. */
  readonly below: readonly TableMeta[];
  /** Committed ones: what they hide is dropped. */
  readonly rangeDeletions: readonly RangeDeletion[];
  /** Names of owners whose far parts are dropped (far-parts.ts). */
  readonly deadOwners?: readonly string[];
  /** Of the outputs: see TableMeta. */
  readonly cleanSequence: number;
  /** Per slot 1 where a range deletion is in force, committed or not: sequences are kept there. */
  readonly keepSequences: Uint8Array;
  readonly output: OutputOptions;
  readonly bytesPerSecond: number;
  /** Whether the job is worth a thread of its own, and the disk has room for it beside flushes. */
  readonly mayRunApart?: boolean;
  /** Set if the one input is a corrupt table. */
  readonly refetch?: TableRefetch | undefined;
  readonly progress?: JobProgress;
}

export interface SweptTable {
  readonly table: TableMeta;
  /** Whether to begin a new timetable, and so report all keys that have expired. */
  readonly isFirst: boolean;
}

export interface SweepJob {
  readonly kind: "sweep";
  readonly directory: string;
  readonly tables: readonly SweptTable[];
  readonly clockMs: number;
  /** Blocks per entry of a new timetable. */
  readonly groupBlocks: number;
  readonly keysMax: number;
}

export interface VictimSearch {
  readonly ranking: Ranking;
  /** The highest rank of a victim. If undefined, the job chooses it by `share` and `bytesWanted` (rank-sample.ts). */
  readonly rankMax: number | undefined;
  readonly share: number;
  /** The highest rank of an earlier lap. Its victims are still in the tables, and do not count for that choice. */
  readonly rankPassed?: number | undefined;
  /** Positions [from, to) are read until the victims have `bytesWanted`. */
  readonly from: number;
  readonly to: number;
  readonly bytesWanted: number;
}

export interface VictimJob {
  readonly kind: "victims";
  readonly directory: string;
  readonly levels: readonly (readonly TableMeta[])[];
  readonly rangeDeletions: readonly RangeDeletion[];
  readonly search: VictimSearch;
}

export interface Victims {
  readonly keys: FoundKeys;
  /** Their size in tables. */
  readonly bytes: number;
  /** The first position that was not read. */
  readonly next: number;
  readonly rankMax: number;
}

export interface VerifyJob {
  readonly kind: "verify";
  readonly directory: string;
  readonly table: TableMeta;
  readonly isSuspect: boolean;
  /** Holds while the thread has no other job. 0: no limit. */
  readonly bytesPerSecond: number;
  /** The bytes [start, end) of its file. */
  readonly start: number;
  readonly end: number;
}

export interface RecountJob {
  readonly kind: "recount";
  readonly directory: string;
  readonly levels: readonly (readonly TableMeta[])[];
  readonly rangeDeletions: readonly RangeDeletion[];
  readonly firstSlot: number;
  /** The job ends with the slot in which it has read this much. */
  readonly bytes: number;
  /** Shared memory. Once it is not 0, the job ends without a result. */
  readonly cancelled: Uint8Array;
}

export interface HolesJob {
  readonly kind: "holes";
  readonly directory: string;
  readonly table: TableMeta;
}

/** The blocks [firstBlock, endBlock) cannot be read. The range is all that lies between their sound neighbours. */
export interface TableHole extends RecordRange {
  readonly firstBlock: number;
  /** Infinity at the end of the table. */
  readonly endBlock: number;
}

export interface TableDamage {
  /** Ascending. */
  readonly holes: readonly TableHole[];
  readonly filter: RangeFilter;
  /** True if the table's filter is damaged or too large. `filter` then passes every position. */
  readonly lacksFilter: boolean;
}

export interface RefetchedHole extends TableHole {
  /** The records of another member, ascending. */
  readonly pieces: readonly Uint8Array[];
}

export interface TableRefetch extends TableDamage {
  readonly holes: readonly RefetchedHole[];
  /** As in the table's properties, which the file may have lost. */
  readonly slotRecordCounts: readonly number[];
}

export interface RangeJob {
  readonly kind: "range";
  readonly directory: string;
  readonly levels: readonly (readonly TableMeta[])[];
  readonly rangeDeletions: readonly RangeDeletion[];
  readonly question: RangeQuestion;
}

export interface ForgetJob {
  readonly kind: "forget";
  /** "all": other tables are about to have the same ids. */
  readonly tableIds: readonly number[] | "all";
}

export type StorageJob =
  | FlushJob
  | ResolveJob
  | CompactionJob
  | SweepJob
  | VictimJob
  | VerifyJob
  | RecountJob
  | HolesJob
  | RangeJob
  | ForgetJob;

export interface SweepResult {
  readonly keys: FoundKeys;
  /** For each table that the job has reached: the time at which it is due again. */
  readonly dueMs: readonly number[];
  readonly blocksRead: number;
  /** Set if the job has passed over damaged blocks. */
  readonly damage: PlainError | undefined;
}

/** One shape for all jobs; fields that a job does not have are empty. */
export interface StorageResult {
  /** The tables written, in position order. */
  readonly tables: readonly TableMeta[];
  /** Per slot, of marked records; length 0 when the job has none. */
  readonly deltas: Float64Array;
  /** Those found in the sources. */
  readonly rangeDeletions: readonly RangeDeletion[];
  /** Tables in which a flush or a count has met damage. */
  readonly damagedIds?: readonly number[];
  /** True if `deltas` may be wrong for that reason. */
  readonly hasGuessed?: boolean;
  /** The live keys of the slots that a recount has read, from its first one on. */
  readonly counts?: Float64Array;
  readonly victims?: Victims;
  readonly swept?: SweepResult;
  readonly damage?: TableDamage;
  readonly range?: Omit<RangeAnswer, "asOf">;
  readonly bytesRead: number;
  readonly bytesWritten: number;
  /** Input records that are in no output. */
  readonly droppedCount: number;
  /** About how many bytes of tables the records of the sources have replaced or deleted. */
  readonly replacedBytes: number;
}

export const EMPTY_RESULT: StorageResult = {
  tables: [],
  deltas: new Float64Array(0),
  rangeDeletions: [],
  bytesRead: 0,
  bytesWritten: 0,
  droppedCount: 0,
  replacedBytes: 0,
};

/** A job in progress: each step does a bounded piece of work and yields the bytes it handled. */
export type JobSteps = Generator<number, StorageResult, void>;
