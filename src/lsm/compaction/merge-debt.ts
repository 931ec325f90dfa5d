/**
 * How far merges are behind, and how much they have done. A running merge counts as it advances, so that neither figure waits
 * for its end.
 */
import type { TableMeta, VersionState } from "../manifest/version-edit.ts";
import type { LsmTuning } from "../tuning.ts";
import { totalPlainBytes } from "../versions/plain-bytes.ts";
import { type JobProgress, newProgress } from "../worker/storage-job.ts";
import type { CompactionPick } from "./compaction-pick.ts";
import { amplification, level0Depth, pendingBytes } from "./level-shape.ts";
import type { WriteBurst } from "./write-burst.ts";

/** A bulk load may leave so many more overlapping flushes in level 0: one deep merge costs less than several flat ones. */
const BULK_DEPTH_MAX = 24;
/** Level 0 gets so much deeper than a burst aims at: the last partition grows while the others are merged. */
const BURST_DEPTH = 1.5;
/** The limits for pending bytes hold up to this amplification. Beyond it they grow, as the debt of a single flush does. */
const AMPLIFICATION_PLAIN = 3;
/** Bytes that a merge advances for each byte of a flush, once level 0 is overdue. Under high pressure both advance alike. */
const MERGE_SHARE_MIN = 0.25;
/** Share of the lanes that is used while merges keep up. The rest of cores and disk is left to clients. */
const CALM_LANES = 1 / 4;
/** Weight of the earlier flushes beside a new one. */
const FLUSHES_KEPT = 0.75;

export class MergeDebt {
  /** Set while an empty store is filled and no client reads. */
  isBulkLoading = false;
  level0Depth: number;
  readonly #tuning: LsmTuning;
  readonly #burst: WriteBurst;
  /** The depth of level 0 that slows no writer. It shrinks with the depth once a bulk load or a burst has ended. */
  #bulkDepth: number;
  /** The same for the pending bytes. */
  #bulkBytes = 0;
  #pendingBytes = 0;
  #amplification = 1;
  /** Input of each running merge between two levels, and of all that have ended. */
  readonly #runningBytes = new Map<JobProgress, number>();
  #endedBytes = 0;
  /** Input and output of the recent flushes. */
  #logBytes = 1;
  #flushedBytes = 1;

  constructor(tuning: LsmTuning, burst: WriteBurst, level0: readonly TableMeta[]) {
    this.#tuning = tuning;
    this.#burst = burst;
    this.level0Depth = level0Depth(level0);
    // The last process may have ended within a burst.
    this.#bulkDepth = this.level0Depth > tuning.level0SlowDepth ? this.level0Depth : 0;
  }

  /** Called after the tables or the burst have changed. */
  update(levels: VersionState["levels"]): void {
    const { depth, pickerTuning, plannedBytes } = this.#burst;
    this.level0Depth = level0Depth(levels[0]!);
    const allowed = Math.max(this.isBulkLoading ? BULK_DEPTH_MAX : 0, BURST_DEPTH * depth);
    this.#bulkDepth = Math.min(Math.max(allowed, this.#bulkDepth), this.level0Depth);
    // Many gigabytes in level 0 count as they come, or the debt would jump when they are due.
    const { level0Trigger } = plannedBytes > 0 ? this.#tuning : pickerTuning;
    this.#pendingBytes = pendingBytes(levels, { ...pickerTuning, level0Trigger });
    this.#bulkBytes = Math.min(Math.max(plannedBytes, this.#bulkBytes), this.#pendingBytes);
    this.#amplification = amplification(levels, pickerTuning);
  }

  noteFlush(logBytes: number, tableBytes: number): void {
    this.#logBytes = this.#logBytes * FLUSHES_KEPT + logBytes;
    this.#flushedBytes = this.#flushedBytes * FLUSHES_KEPT + tableBytes;
  }

  /** Returns the number that the merge writes its progress to. */
  beginMerge({ level, outputLevel, upper, lower }: CompactionPick): JobProgress {
    const progress = newProgress();
    // A table that is rewritten in its level pays no debt, and keeps to a low rate.
    if (level !== outputLevel)
      this.#runningBytes.set(progress, totalPlainBytes(upper) + totalPlainBytes(lower));
    return progress;
  }

  endMerge(progress: JobProgress): void {
    this.#endedBytes += Math.round((this.#runningBytes.get(progress) ?? 0) * progress[0]!);
    this.#runningBytes.delete(progress);
  }

  get #advancedBytes(): number {
    let sum = 0;
    for (const [progress, bytes] of this.#runningBytes) sum += Math.round(bytes * progress[0]!);
    return sum;
  }

  get isMerging(): boolean {
    return this.#runningBytes.size > 0;
  }

  /** Bytes that merges between levels have read since the start. */
  get mergedBytes(): number {
    return this.#endedBytes + this.#advancedBytes;
  }

  /** Bytes that merges must read until every level meets its aim. */
  get pendingBytes(): number {
    return Math.max(0, this.#pendingBytes - this.#advancedBytes);
  }

  /** Bytes that merges will read for each byte of the log. */
  get bytesPerLogByte(): number {
    return (this.#amplification * this.#flushedBytes) / this.#logBytes;
  }

  /** 0 while merges keep up, 1 at the limit of level 0 or of the pending bytes, and more beyond it. */
  get pressure(): number {
    const { level0SlowDepth, level0FullDepth, pendingSlowBytes, pendingFullBytes } = this.#tuning;
    const depth = this.level0Depth - this.#bulkDepth;
    const bytes =
      (this.pendingBytes - this.#bulkBytes) /
      Math.max(1, this.#amplification / AMPLIFICATION_PLAIN);
    return Math.max(
      0,
      (depth - level0SlowDepth) /
        Math.max(level0FullDepth - level0SlowDepth, BURST_DEPTH * this.#burst.depth),
      (bytes - pendingSlowBytes) / (pendingFullBytes - pendingSlowBytes),
    );
  }

  /** Bytes that the running merge may advance for each byte of a flush. */
  get mergeShare(): number {
    return this.#isBehind ? Math.min(1, MERGE_SHARE_MIN + this.pressure / 2) : 0;
  }

  /** Returns how many merges should run, of those that could. */
  lanesOf(mergesMax: number): number {
    return this.#isBehind ? mergesMax : Math.ceil(mergesMax * CALM_LANES);
  }

  /** Whether level 0 is overdue, or there is pressure. */
  get #isBehind(): boolean {
    return this.level0Depth > this.#burst.pickerTuning.level0DepthMax || this.pressure > 0;
  }
}
