/** What the pickers of compactions are given, and what they return. */

import type { TableMeta } from "../manifest/version-edit.ts";
import type { Candidates } from "./candidates.ts";

export type PickReason =
  | "level0"
  | "size"
  | "range deletion"
  | "tombstones"
  | "dead records"
  | "reclaimed"
  | "outdated"
  | "whole";

export interface PickerTuning {
  /** Overlapping flushes in level 0 that are worth merging. */
  readonly level0Trigger: number;
  /** Overlapping flushes in level 0 that are merged at any price. */
  readonly level0DepthMax: number;
  readonly levelBaseBytes: number;
  readonly onlyLevelBytes: number;
  readonly levelMultiplier: number;
  readonly targetTableBytes: number;
}

/**
 * What space is worth: writers are busy, which merges must keep up with; nothing has been written for a while; or the disk is
 * nearly full.
 */
export type Space = "busy" | "resting" | "short";

export interface PickerInput {
  readonly levels: readonly (readonly TableMeta[])[];
  readonly tuning: PickerTuning;
  /** Records in the table that committed range deletions hide. */
  hiddenRecords(table: TableMeta): number;
  /** No range deletion has come for a while: a table is not written anew for each of many. */
  readonly areDeletionsResting: boolean;
  /** Bytes of the table that newer ones have replaced or deleted, about. */
  deadBytes(table: TableMeta): number;
  /** Bytes of older tables that this one has replaced or deleted, about, before compression. */
  replacedBytes(table: TableMeta): number;
  /** These two give the same answers for a whole level at once. Without them every table is asked. */
  readonly candidates?: Pick<Candidates, "withGarbage" | "withDead">;
  replacedByEach?(level: readonly TableMeta[]): readonly number[];
  readonly space: Space;
  /** The table takes part in nothing: it is damaged, or another job is in its way. */
  isBlocked(table: TableMeta): boolean;
}

export interface CompactionPick {
  readonly kind: "compact" | "move";
  readonly reason: PickReason;
  readonly level: number;
  readonly outputLevel: number;
  /** Tables of `level`. */
  readonly upper: readonly TableMeta[];
  /** Tables of `outputLevel` that overlap them; empty when both levels are one. */
  readonly lower: readonly TableMeta[];
  /** Tables above that take no part: what they have replaced is dropped, and they stay as they are. */
  readonly newer: readonly TableMeta[];
}

export const inputsOf = ({ upper, lower }: CompactionPick): TableMeta[] => [...upper, ...lower];
