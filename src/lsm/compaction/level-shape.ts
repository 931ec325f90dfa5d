/** Measures of the levels: their aims, the depth of level 0, and the work that merges have before them. Pure functions. */
import { joined, levelSum, piecesOf } from "../manifest/level-pieces.ts";
import {
  firstPieceFrom,
  firstTableFrom,
  LEVEL_COUNT,
  spanOf,
  type TableMeta,
} from "../manifest/version-edit.ts";
import { plainBytes, totalPlainBytes } from "../versions/plain-bytes.ts";
import type { PickerTuning } from "./compaction-pick.ts";

type Levels = readonly (readonly TableMeta[])[];

const sums = levelSum(plainBytes);

/** The bytes of a level before compression. */
export function levelBytes(tables: readonly TableMeta[]): number {
  return sums.of(tables);
}

/** Returns the pieces of a run that may have tables within a span. */
function piecesWithin(run: readonly TableMeta[], minPosition: number, maxPosition: number): Levels {
  const pieces = piecesOf(run);
  return pieces.slice(firstPieceFrom(pieces, minPosition), firstPieceFrom(pieces, maxPosition) + 1);
}

/** For each table of a piece: its bytes, and those of the tables that it spans in the pieces `below`. */
interface MergeSizes {
  readonly below: Levels;
  readonly upperBytes: readonly number[];
  readonly lowerBytes: readonly number[];
}

const knownSizes = new WeakMap<readonly TableMeta[], MergeSizes>();

export function mergeSizes(piece: readonly TableMeta[], run: readonly TableMeta[]): MergeSizes {
  const below = piecesWithin(run, piece[0]!.minPosition, piece.at(-1)!.maxPosition);
  const known = knownSizes.get(piece);
  if (known?.below.length === below.length && below.every((each, at) => each === known.below[at]))
    return known;
  const lower = joined(below);
  // Both levels are in order, so one pass finds the tables below each.
  let first = 0;
  const lowerBytes = piece.map(({ minPosition, maxPosition }) => {
    while (first < lower.length && lower[first]!.maxPosition < minPosition) first++;
    let bytes = 0;
    for (let at = first; at < lower.length && lower[at]!.minPosition <= maxPosition; at++)
      bytes += plainBytes(lower[at]!);
    return bytes;
  });
  const sizes = { below, upperBytes: piece.map(plainBytes), lowerBytes };
  knownSizes.set(piece, sizes);
  return sizes;
}

/** The lowest level that holds tables; 0 when none below level 0 does. */
export function lastLevel(levels: Levels): number {
  for (let level = LEVEL_COUNT - 1; level > 0; level--) if (levels[level]!.length > 0) return level;
  return 0;
}

/** Bytes that each level is aimed at; 0 above the base level, Infinity in the last one. */
export function levelTargets(levels: Levels, tuning: PickerTuning): number[] {
  const targets = new Array<number>(LEVEL_COUNT).fill(0);
  let largest = 0;
  for (let level = 1; level < LEVEL_COUNT; level++) {
    largest = Math.max(largest, levelBytes(levels[level]!));
  }
  let target = largest;
  targets[LEVEL_COUNT - 1] = Number.POSITIVE_INFINITY;
  if (largest <= tuning.onlyLevelBytes) return targets;
  for (let level = LEVEL_COUNT - 2; level > 0 && target > tuning.levelBaseBytes; level--) {
    target /= tuning.levelMultiplier;
    targets[level] = target;
  }
  return targets;
}

/** The level that level 0 is merged into: never below a level that holds tables. */
export function baseLevel(levels: Levels, tuning: PickerTuning): number {
  const targets = levelTargets(levels, tuning);
  for (let level = 1; level < LEVEL_COUNT; level++) {
    if (targets[level]! > 0 || levels[level]!.length > 0) return level;
  }
  return LEVEL_COUNT - 1;
}

/** The largest number of tables of level 0 that share a position. */
export function level0Depth(tables: readonly TableMeta[]): number {
  const starts = new Float64Array(tables.map((table) => table.minPosition)).sort();
  const ends = new Float64Array(tables.map((table) => table.maxPosition)).sort();
  let depth = 0;
  let ended = 0;
  // The deepest point of a set of intervals is the start of one of them.
  for (let at = 0; at < starts.length; at++) {
    while (ends[ended]! < starts[at]!) ended++;
    depth = Math.max(depth, at + 1 - ended);
  }
  return depth;
}

/**
 * The tables of a run that lie between the first and the last position of `upper`: outputs bridge its gaps. Found by
 * bisection: this is asked for every table of a level, on the event loop.
 */
export function spanned(run: readonly TableMeta[], upper: readonly TableMeta[]): TableMeta[] {
  const { minPosition: start, maxPosition: end } = spanOf(upper);
  const first = firstTableFrom(run, start);
  let last = first;
  while (last < run.length && run[last]!.minPosition <= end) last++;
  return run.slice(first, last);
}

/** Returns the levels without the tables below level 0 that damage keeps from going down. Slower writes would not help those. */
export function withoutStuck(levels: Levels, isDamaged: (table: TableMeta) => boolean): Levels {
  return levels.map((tables, level) => {
    if (level === 0 || level === LEVEL_COUNT - 1) return tables;
    const damaged = [...tables.filter(isDamaged), ...levels[level + 1]!.filter(isDamaged)];
    const stuck = new Set(damaged.flatMap((table) => spanned(tables, [table])));
    return stuck.size === 0 ? tables : tables.filter((table) => !stuck.has(table));
  });
}

/** Bytes that a merge reads for each byte that it brings from a level of `bytes` into one of `belowBytes`. */
function priceOf(bytes: number, belowBytes: number, tuning: PickerTuning): number {
  return 1 + Math.min(tuning.levelMultiplier, belowBytes / Math.max(1, bytes));
}

/** Bytes that merges must read until every level meets its aim. The excess of a level counts towards the next one. */
export function pendingBytes(levels: Levels, tuning: PickerTuning): number {
  const targets = levelTargets(levels, tuning);
  const base = baseLevel(levels, tuning);
  let pending = 0;
  let excess = 0;
  if (level0Depth(levels[0]!) >= tuning.level0Trigger) {
    excess = levelBytes(levels[0]!);
    pending = excess + totalPlainBytes(spanned(levels[base]!, levels[0]!));
  }
  for (let level = base; level < LEVEL_COUNT - 1; level++) {
    const bytes = levelBytes(levels[level]!) + excess;
    excess = Math.max(0, bytes - targets[level]!);
    pending += excess * priceOf(bytes, levelBytes(levels[level + 1]!), tuning);
  }
  return Math.round(pending);
}

/** Bytes that merges read to bring one byte from level 0 into the last level, at the present sizes of the levels. */
export function amplification(levels: Levels, tuning: PickerTuning): number {
  let sum = 0;
  let bytes = levelBytes(levels[0]!);
  for (let level = baseLevel(levels, tuning); level < LEVEL_COUNT; level++) {
    const belowBytes = levelBytes(levels[level]!);
    sum += priceOf(bytes, belowBytes, tuning);
    // A level that is smaller than the one above it is about to get those bytes.
    bytes = Math.max(bytes, belowBytes);
  }
  return sum;
}
