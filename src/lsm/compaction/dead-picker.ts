/**
 * Which table to write anew since newer ones have replaced much of it. The merges that keep levels in shape are due by the
 * bytes that are written; deletions of large values are few bytes that free many.
 *
 * A table is due when what comes back is worth the rewriting. While writers are busy it must also be more than what lies above
 * the table: else the next merge of both does that at the same price. Where the disk is short, whatever frees space is due.
 */

import { overlaps, type TableMeta } from "../manifest/version-edit.ts";
import type { CompactionPick, PickerInput, Space } from "./compaction-pick.ts";
import { spanned } from "./level-shape.ts";

/** Share of a table that must have been replaced. */
const DEAD_SHARE: Readonly<Record<Space, number>> = { busy: 0.25, resting: 0.1, short: 0.01 };
/** How much more than the newer tables have themselves they must have replaced. */
const GAIN = 2;

export function pickDead(input: PickerInput): CompactionPick | undefined {
  const { levels, space } = input;
  let best: CompactionPick | undefined;
  let bestShare = DEAD_SHARE[space];
  levels.forEach((tables, level) => {
    for (const table of input.candidates?.withDead(tables, DEAD_SHARE[space]) ?? tables) {
      const dead = input.deadBytes(table);
      if (dead > 0 && dead >= bestShare * table.bytes) {
        const newer = tablesAbove(levels, level, table);
        const isGain = space !== "busy" || dead >= GAIN * bytesWithin(newer, table);
        if (isGain && ![table, ...newer].some(input.isBlocked)) {
          best = { ...rewrite(level, table, "dead records"), newer };
          bestShare = dead / table.bytes;
        }
      }
    }
  });
  return best;
}

/** The newer tables that overlap a table of `level`, newest first. */
function tablesAbove(levels: PickerInput["levels"], level: number, table: TableMeta): TableMeta[] {
  // In level 0 newer tables come first.
  const flushed = level === 0 ? levels[0]!.slice(0, levels[0]!.indexOf(table)) : levels[0]!;
  const above = flushed.filter((other) => overlaps(other, table));
  for (let upper = 1; upper < level; upper++) above.push(...spanned(levels[upper]!, [table]));
  return above;
}

/** A table written anew in its own level. */
export function rewrite(
  level: number,
  table: TableMeta,
  reason: CompactionPick["reason"],
): CompactionPick {
  const sameLevel = { level, outputLevel: level, upper: [table], lower: [] };
  return { kind: "compact", reason, ...sameLevel, newer: [] };
}

/** About how many bytes of `tables` lie between the first and the last position of `table`. */
function bytesWithin(tables: readonly TableMeta[], table: TableMeta): number {
  let sum = 0;
  for (const { bytes, minPosition, maxPosition } of tables) {
    const shared =
      Math.min(maxPosition, table.maxPosition) - Math.max(minPosition, table.minPosition) + 1;
    sum += (bytes * shared) / (maxPosition - minPosition + 1);
  }
  return sum;
}
