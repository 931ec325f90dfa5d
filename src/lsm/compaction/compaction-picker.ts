/**
 * What to compact next: a pure function of the tables and the tuning.
 *
 * Levels are leveled with a dynamic base: the last level that holds data is the measure, each level above it is
 * aimed at a multiplier-th of the one below, and level 0 goes straight to the base level, the first whose aim
 * reaches levelBaseBytes / multiplier. So the last level holds about 90 % of the data whatever its size.
 *
 * In this order:
 *   1. level 0, one group of overlapping tables (flushes cut at fixed slots, so a group is a part of the key
 *      space), when it is as deep as the trigger and no less than 1 / LEVEL0_RATIO of what it must rewrite, or
 *      when it is as deep as the limit;
 *   2. a level above its aim: the table that rewrites the least below it per byte of its own;
 *   3. tables of which range deletions hide a good part, or anything once they rest; a last level's tables that still
 *      hold tombstones;
 *   4. a table of which newer ones have replaced or deleted much (dead-picker.ts).
 *
 * Among 1 and 2, the level goes first that is largest beside the one below it. So under a long load all levels keep the same ratio,
 * which rewrites the least. If level 0 always went first, the base level would grow without bound, and each merge with it.
 *
 * A table weighs what it has replaced in older ones if that is more than its own bytes, so deletions return space early.
 * Levels and jobs are measured before compression, dead shares and room on the disk after it.
 */

import { levelSum, piecesOf } from "../manifest/level-pieces.ts";
import {
  firstTableFrom,
  LEVEL_COUNT,
  overlaps,
  type TableMeta,
  totalBytes,
} from "../manifest/version-edit.ts";
import { plainBytes, totalPlainBytes } from "../versions/plain-bytes.ts";
import {
  type CompactionPick,
  inputsOf,
  type PickerInput,
  type PickReason,
} from "./compaction-pick.ts";
import { pickDead, rewrite } from "./dead-picker.ts";
import {
  baseLevel,
  lastLevel,
  level0Depth,
  levelBytes,
  levelTargets,
  mergeSizes,
  spanned,
} from "./level-shape.ts";

/** A merge is worth its price when it rewrites at most this many times what it brings down. */
const LEVEL0_RATIO = 4;
/**
 * Share of hidden records from which a table does not wait for range deletions to rest. Slots that move away are deleted
 * one after the other, and a table holds many.
 */
const HIDDEN_SHARE = 0.25;
/**
 * Tables' worth of bytes that one job takes of a level, and that a table may span of the level below: some seconds, which
 * is what writers and a store that closes may have to wait for.
 */
const JOB_TABLES = 16;
/** The most that a merge of level 0 takes. Partitions keep most far smaller, but not if few slots have all keys. */
const LEVEL0_JOB_TABLES = 64;
const LOWER_SHARE_MAX = 0.75;

export function pick(input: PickerInput): CompactionPick | undefined {
  const base = baseLevel(input.levels, input.tuning);
  const level0 = pickLevel0(input, base);
  const ratioMin = level0 === undefined ? 0 : level0Ratio(input, level0);
  const job =
    pickBySize(input, base, ratioMin) ?? level0 ?? pickGarbage(input, base) ?? pickDead(input);
  return job && bounded(input, job);
}

/**
 * Returns the job, or the first step towards a merge of level 0 that is too large. That step takes only the oldest tables. If too
 * much is below them, they go into the empty level above it. Level 1 has no such level, and is made smaller first.
 */
function bounded(input: PickerInput, job: CompactionPick): CompactionPick | undefined {
  const { level, reason } = job;
  const bytesMax = LEVEL0_JOB_TABLES * input.tuning.targetTableBytes;
  if (level > 0 || job.outputLevel === 0 || totalPlainBytes(inputsOf(job)) <= bytesMax) return job;
  const isAbove = totalPlainBytes(job.lower) > bytesMax * LOWER_SHARE_MAX;
  const outputLevel = isAbove ? job.outputLevel - 1 : job.outputLevel;
  if (outputLevel === 0) return pickDown(input, 1, (table) => job.lower.includes(table));
  let leftBytes = bytesMax - (isAbove ? 0 : totalPlainBytes(job.lower));
  const upper: TableMeta[] = [];
  for (const table of job.upper.toReversed()) {
    leftBytes -= plainBytes(table);
    if (leftBytes < 0 && upper.length > 0) break;
    upper.unshift(table);
  }
  const lower = spanned(input.levels[outputLevel]!, upper);
  return compaction(input, { reason, level, outputLevel, upper, lower });
}

/** The size of a group of level 0 beside the tables below it. Depth beyond the limit counts too, since it slows reads. */
function level0Ratio(input: PickerInput, { upper, lower }: CompactionPick): number {
  const overdue = Math.max(1, level0Depth(upper) / input.tuning.level0DepthMax);
  return (weight(input, upper) / totalPlainBytes(lower)) * overdue ** 2;
}

function replacedBytes(input: PickerInput, tables: readonly TableMeta[]): number {
  let sum = 0;
  for (const table of tables) sum += input.replacedBytes(table);
  return sum;
}

function replacedByEach(input: PickerInput, level: number): readonly number[] {
  const tables = input.levels[level]!;
  return input.replacedByEach?.(tables) ?? tables.map(input.replacedBytes);
}

/** The bytes of tables, or what they have replaced if that is more. */
function weight(input: PickerInput, tables: readonly TableMeta[]): number {
  return Math.max(totalPlainBytes(tables), replacedBytes(input, tables));
}

/** A level as groups of tables that overlap directly or through others, in position order. Below level 0 each is one. */
function overlapGroups(tables: readonly TableMeta[]): TableMeta[][] {
  const sorted = [...tables].sort((a, b) => a.minPosition - b.minPosition);
  const groups: TableMeta[][] = [];
  let end = -1;
  for (const table of sorted) {
    if (table.minPosition > end) groups.push([]);
    groups.at(-1)!.push(table);
    end = Math.max(end, table.maxPosition);
  }
  return groups;
}

function pickLevel0(input: PickerInput, base: number): CompactionPick | undefined {
  const { levels, tuning } = input;
  let best: { group: TableMeta[]; lower: TableMeta[]; depth: number } | undefined;
  for (const group of overlapGroups(levels[0]!)) {
    const depth = level0Depth(group);
    if (depth < Math.min(tuning.level0Trigger, tuning.level0DepthMax)) continue;
    if (best !== undefined && depth <= best.depth) continue;
    const lower = spanned(levels[base]!, group);
    if ([...group, ...lower].some(input.isBlocked)) continue;
    const isDue =
      depth >= tuning.level0Trigger &&
      weight(input, group) * LEVEL0_RATIO >= totalPlainBytes(lower);
    if (isDue || depth >= tuning.level0DepthMax) best = { group, lower, depth };
  }
  if (best === undefined) return undefined;
  const newestFirst = [...best.group].sort((a, b) => b.maxSequence - a.maxSequence);
  return compaction(input, {
    reason: "level0",
    level: 0,
    outputLevel: base,
    upper: newestFirst,
    lower: best.lower,
  });
}

/**
 * Returns the next job for an overdue group of level 0 that a damaged table holds up. REQUIRES: only damage blocks tables.
 *
 *   the table is below the group:   the group goes into the empty level above it, which becomes the base level
 *   the table is within the group:  the older tables go down, and then the damaged one moves, which reads nothing
 */
export function pickDetour(input: PickerInput): CompactionPick | undefined {
  const { levels, tuning, isBlocked } = input;
  const base = baseLevel(levels, tuning);
  for (const group of overlapGroups(levels[0]!)) {
    if (level0Depth(group) < tuning.level0DepthMax) continue;
    if (![...group, ...spanned(levels[base]!, group)].some(isBlocked)) continue;
    group.sort((a, b) => b.maxSequence - a.maxSequence);
    const isMove = isBlocked(group.at(-1)!);
    const upper = group.slice(isMove ? -1 : group.findLastIndex(isBlocked) + 1);
    const below = spanned(levels[base]!, upper);
    const isAbove = isMove ? below.length > 0 : below.some(isBlocked);
    if (isAbove && base === 1) continue;
    const place = isAbove
      ? { outputLevel: base - 1, lower: [] }
      : { outputLevel: base, lower: below };
    const plan = { reason: "level0", level: 0, upper, ...place } as const;
    return isMove ? { kind: "move", ...plan, newer: [] } : bounded(input, compaction(input, plan));
  }
  return undefined;
}

/** Considers only levels that are more than `ratioMin` times as large as the next. */
function pickBySize(
  input: PickerInput,
  base: number,
  ratioMin: number,
): CompactionPick | undefined {
  const { levels, tuning } = input;
  const targets = levelTargets(levels, tuning);
  const due: { level: number; ratio: number }[] = [];
  for (let level = base; level < LEVEL_COUNT - 1; level++) {
    const replaced = replacedByEach(input, level).reduce((sum, each) => sum + each, 0);
    const bytes = Math.max(levelBytes(levels[level]!), replaced);
    const ratio = bytes / Math.max(1, levelBytes(levels[level + 1]!));
    if (bytes > targets[level]! && ratio > ratioMin) due.push({ level, ratio });
  }
  // A damaged table may block one level, and the others continue.
  for (const { level } of due.sort((a, b) => b.ratio - a.ratio)) {
    const picked = pickCheapest(input, level, "size");
    if (picked !== undefined) return picked;
  }
  return undefined;
}

/** The table of a level whose merge rewrites the least per byte that it brings down. */
function pickCheapest(
  input: PickerInput,
  level: number,
  reason: PickReason,
): CompactionPick | undefined {
  const below = input.levels[level + 1]!;
  let best: { upper: TableMeta; lower: TableMeta[]; price: number } | undefined;
  const replaced = replacedByEach(input, level);
  let index = 0;
  for (const piece of piecesOf(input.levels[level]!)) {
    const { upperBytes, lowerBytes } = mergeSizes(piece, below);
    for (let at = 0; at < piece.length; at++) {
      const price = lowerBytes[at]! / Math.max(1, upperBytes[at]!, replaced[index++]!);
      if (best !== undefined && price >= best.price) continue;
      const upper = piece[at]!;
      const lower = spanned(below, [upper]);
      if (![upper, ...lower].some(input.isBlocked)) best = { upper, lower, price };
    }
  }
  if (best === undefined) return undefined;
  return compaction(input, {
    reason,
    level,
    outputLevel: level + 1,
    upper: [best.upper],
    lower: best.lower,
  });
}

function pickGarbage(input: PickerInput, base: number): CompactionPick | undefined {
  const { levels } = input;
  const last = lastLevel(levels);
  const candidatesOf = (level: number) =>
    input.candidates?.withGarbage(levels[level]!, level === last) ?? levels[level]!;
  for (let level = 0; level < LEVEL_COUNT; level++) {
    for (const table of candidatesOf(level)) {
      const hidden = input.hiddenRecords(table);
      const isHidden =
        hidden > 0 && (input.areDeletionsResting || hidden >= table.recordCount * HIDDEN_SHARE);
      const isStale = level > 0 && level === last && table.tombstoneCount > 0;
      if ((!isHidden && !isStale) || input.isBlocked(table)) continue;
      const reason = isHidden ? "range deletion" : "tombstones";
      const picked = level === 0 ? pickGroup(input, table, base) : rewrite(level, table, reason);
      if (![...picked.upper, ...picked.lower].some(input.isBlocked)) return picked;
    }
  }
  return undefined;
}

export interface ReclaimLimits {
  /** The least dead share of a table that is written anew. */
  readonly deadShare: number;
  /** Share of all tables that a merge of several may take. */
  readonly jobShareMax: number;
}

/**
 * The job that frees the table with the most dead bytes, if they are enough. Where it can, that job is the table's
 * next merge between levels, which would otherwise write the table again.
 */
export function pickReclaimed(
  input: PickerInput,
  limits: ReclaimLimits,
): CompactionPick | undefined {
  const dead = pickDead({ ...input, space: "short" });
  if (dead === undefined) return undefined;
  const table = dead.upper[0]!;
  const share = deadShare(input, [table]);
  if (share < limits.deadShare) return undefined;
  const base = baseLevel(input.levels, input.tuning);
  // A round takes many jobs. Meanwhile level 0 must not grow until it slows reads and writers.
  const isOverdue = level0Depth(input.levels[0]!) >= input.tuning.level0DepthMax;
  const overdue = isOverdue ? pickLevel0(input, base) : undefined;
  if (overdue !== undefined && mayReclaim(input, overdue, limits)) return overdue;
  const deep = pickDeep(input, dead.level, table);
  const isWorth = deep !== undefined && deadShare(input, inputsOf(deep)) >= share / 2;
  if (isWorth && mayReclaim(input, deep, limits)) return deep;
  const [above] = dead.newer;
  if (dead.level > base || above === undefined) return dead;
  const group = pickGroup(input, above, base);
  return mayReclaim(input, group, limits) ? { ...group, reason: "level0" } : dead;
}

function deadShare(input: PickerInput, tables: readonly TableMeta[]): number {
  return tables.reduce((sum, table) => sum + input.deadBytes(table), 0) / totalBytes(tables);
}

const fileBytes = levelSum((table: TableMeta) => table.bytes);

function mayReclaim(input: PickerInput, job: CompactionPick, limits: ReclaimLimits): boolean {
  const tables = inputsOf(job);
  const allBytes = input.levels.reduce((sum, level) => sum + fileBytes.of(level), 0);
  const isSmall = totalBytes(tables) <= allBytes * limits.jobShareMax;
  return isSmall && ![...tables, ...job.newer].some(input.isBlocked);
}

/** The merge between two levels below level 0 that takes `table`, and drops what the levels above both have replaced. */
function pickDeep(
  { levels }: PickerInput,
  tableLevel: number,
  table: TableMeta,
): CompactionPick | undefined {
  const level = tableLevel < lastLevel(levels) ? tableLevel : tableLevel - 1;
  if (level < 1) return undefined;
  const upper = spanned(levels[level]!, [table]);
  if (upper.length === 0) return undefined;
  const lower = spanned(levels[level + 1]!, upper);
  const tables = [...upper, ...lower];
  const newer = levels
    .slice(0, level)
    .flatMap((run, at) => (at === 0 ? run : spanned(run, tables)))
    .filter((other) => tables.some((each) => overlaps(other, each)));
  return {
    kind: "compact",
    reason: "reclaimed",
    level,
    outputLevel: level + 1,
    upper,
    lower,
    newer,
  };
}

/** The group of level 0 that a table belongs to. */
function pickGroup(input: PickerInput, table: TableMeta, base: number): CompactionPick {
  const group = overlapGroups(input.levels[0]!).find((tables) => tables.includes(table))!;
  return {
    kind: "compact",
    reason: "range deletion",
    level: 0,
    outputLevel: base,
    upper: group.sort((a, b) => b.maxSequence - a.maxSequence),
    lower: spanned(input.levels[base]!, group),
    newer: [],
  };
}

/**
 * Positions at which tables that take the place of `tables` are cut, above a level that holds `below`: a small one that
 * spans much of it would have to be merged with all of that at once.
 */
export function cutsOf(
  tables: readonly TableMeta[],
  below: readonly TableMeta[],
  targetTableBytes: number,
): number[] {
  const cuts: number[] = [];
  let bytes = 0;
  for (const table of spanned(below, tables)) {
    if (bytes > 0 && bytes + plainBytes(table) > JOB_TABLES * targetTableBytes) {
      cuts.push(table.minPosition);
      bytes = 0;
    }
    bytes += plainBytes(table);
  }
  return cuts;
}

function compaction(
  input: PickerInput,
  plan: Omit<CompactionPick, "kind" | "newer">,
): CompactionPick {
  // Tombstones with nothing below them would stay for ever if they only moved.
  const isLast = plan.outputLevel >= lastLevel(input.levels);
  const { targetTableBytes } = input.tuning;
  const after = input.levels[plan.outputLevel + 1] ?? [];
  const movable =
    plan.lower.length === 0 &&
    level0Depth(plan.upper) === 1 &&
    plan.upper.every(
      (table) =>
        !(isLast && table.tombstoneCount > 0) &&
        input.hiddenRecords(table) === 0 &&
        cutsOf([table], after, targetTableBytes).length === 0,
    );
  return { kind: movable ? "move" : "compact", ...plan, newer: [] };
}

/** The rewrite of a table that was written with other settings. The last level goes first, since merges reach it last. */
export function pickOutdated(
  input: PickerInput,
  isOutdated: (table: TableMeta, level: number) => boolean,
): CompactionPick | undefined {
  for (let level = LEVEL_COUNT - 1; level >= 0; level--) {
    const table = input.levels[level]!.find(
      (each) => isOutdated(each, level) && !input.isBlocked(each),
    );
    if (table !== undefined) return rewrite(level, table, "outdated");
  }
  return undefined;
}

/** As overlapGroups(), but reads a level below level 0 only as far as its groups are taken. */
function groupsOf(levels: PickerInput["levels"], level: number): Iterable<TableMeta[]> {
  return level === 0 ? overlapGroups(levels[0]!) : levels[level]!.values().map((table) => [table]);
}

/** The smallest job that takes the first wanted table of `level` one level down. */
export function pickDown(
  input: PickerInput,
  level: number,
  isWanted: (table: TableMeta) => boolean,
): CompactionPick | undefined {
  const { levels, tuning } = input;
  const outputLevel = level === 0 ? baseLevel(levels, tuning) : level + 1;
  for (const group of groupsOf(levels, level)) {
    if (!group.some(isWanted)) continue;
    const upper = group.sort((a, b) => b.maxSequence - a.maxSequence);
    const lower = spanned(levels[outputLevel]!, upper);
    if (![...upper, ...lower].some(input.isBlocked))
      return bounded(
        input,
        compaction(input, { reason: "whole", level, outputLevel, upper, lower }),
      );
  }
  return undefined;
}

/** The next job that brings all tables into the last level, level by level; undefined when all are in one. */
export function pickWhole(input: PickerInput): CompactionPick | undefined {
  const { levels } = input;
  const last = Math.max(lastLevel(levels), baseLevel(levels, input.tuning));
  for (let level = 0; level < last; level++) {
    if (levels[level]!.length === 0) continue;
    const outputLevel = level === 0 ? baseLevel(levels, input.tuning) : level + 1;
    const bytesMax = JOB_TABLES * input.tuning.targetTableBytes;
    const upper = firstWithin(bytesMax, levels[level]!, levels[outputLevel]!);
    const lower = spanned(levels[outputLevel]!, upper);
    if ([...upper, ...lower].some(input.isBlocked)) return undefined;
    return bounded(input, compaction(input, { reason: "whole", level, outputLevel, upper, lower }));
  }
  return undefined;
}

/**
 * The first tables of a level, by position, that make up to `bytesMax` with what they span below: at least one, in level 0
 * one group.
 */
function firstWithin(
  bytesMax: number,
  tables: readonly TableMeta[],
  below: readonly TableMeta[],
): TableMeta[] {
  const groups = overlapGroups(tables);
  let next = firstTableFrom(below, groups[0]![0]!.minPosition);
  let bytes = 0;
  let end = -1;
  for (const group of groups) {
    const groupEnd = Math.max(...group.map((table) => table.maxPosition));
    bytes += totalPlainBytes(group);
    while (next < below.length && below[next]!.minPosition <= groupEnd)
      bytes += plainBytes(below[next++]!);
    if (end !== -1 && bytes > bytesMax) break;
    end = groupEnd;
  }
  return tables.filter((table) => table.maxPosition <= end);
}
