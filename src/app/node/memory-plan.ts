/**
 * Derives from maxmemory the limits of one value and one unit, and the sizes that log and caches have while work needs little.
 * They shrink when it needs more (memory-keeper.ts).
 */

import { RUNTIME_BYTES } from "../../base/memory/memory-account.ts";
import type { Config } from "../../config/config.ts";
import { LOADED_BYTES_MIN } from "../../config/memory-limit.ts";
import { DEFAULT_TUNING, type LsmTuning } from "../../lsm/tuning.ts";

export interface MemoryPlan {
  readonly segmentBytes: number;
  readonly segmentPoolBytes: number;
  readonly unitBytesMax: number;
  readonly valueBytesMax: number;
  /** The size of the objects that a backup sends. */
  readonly backupPieceBytes: number;
  readonly tuning: Partial<LsmTuning>;
}

const MIB = 1024 * 1024;
const SEGMENT_BYTES_MIN = 4 * MIB;
const SEGMENT_BYTES_MAX = 64 * MIB;
/** The pool has at least this many segments, so that one fills while others are flushed. */
const SEGMENTS_WANTED = 8;
const SEGMENT_SHARE = 0.16;
const SEGMENT_POOL_MAX = 4096 * MIB;
const CACHE_SHARE = 0.08;
const TABLE_MEMORY_SHARE = 0.2;
const SKETCH_SHARE = 1 / 16;
/** The event loop passes over all of it once a minute. */
const SKETCH_BYTES_MAX = 128 * MIB;
/** Tables are synced in longer steps if no client waits for the log's syncs, which queue behind them. */
const LONG_SYNC_STEP_BYTES = 8 * MIB;
const LEVEL_BASE_BYTES_MIN = 256 * MIB;
const UNIT_SHARE = 0.25;
/** Offsets in an arena have 31 bits. */
const UNIT_BYTES_MAX = 1024 * MIB;
const VALUE_SHARE = 0.125;
/**
 * A value lies in a single table. Table offsets end at 4 GiB, and the table must also have room for the next version of the
 * value.
 */
const VALUE_BYTES_MAX = 1024 * MIB;
const BACKUP_PIECE_SHARE = 1 / 128;
const BACKUP_PIECE_BYTES_MAX = 8 * MIB;
/** A piece of the log and one of a table, each as it is read, compressed, encrypted and sent. */
const BACKUP_PIECE_COPIES = 8;
const BACKUP_WORKER_BYTES = 16 * MIB;

/** `openTablesMax`: the number of table files that each of the two threads may have open. */
export function divideMemory(
  config: Config,
  openTablesMax = DEFAULT_TUNING.openTablesMax,
): MemoryPlan {
  const budget = config.memoryBytes;
  const poolShare = config.get("engine-segment-pool-percent") / 100 || SEGMENT_SHARE;
  const segmentPoolBytes = Math.min(SEGMENT_POOL_MAX, budget * poolShare);
  const segmentBytes =
    config.get("engine-segment-bytes") ||
    Math.max(SEGMENT_BYTES_MIN, Math.min(SEGMENT_BYTES_MAX, segmentPoolBytes / SEGMENTS_WANTED));
  const pieceBytes = Math.min(BACKUP_PIECE_BYTES_MAX, Math.max(MIB, budget * BACKUP_PIECE_SHARE));
  const backupPieceBytes = 2 ** Math.floor(Math.log2(pieceBytes));
  const backupBytes =
    config.get("backup-to") === ""
      ? 0
      : Math.min(budget / 2, BACKUP_WORKER_BYTES + BACKUP_PIECE_COPIES * backupPieceBytes);
  return {
    segmentBytes: 2 ** Math.floor(Math.log2(segmentBytes)),
    segmentPoolBytes,
    unitBytesMax: Math.min(UNIT_BYTES_MAX, Math.floor(budget * UNIT_SHARE)),
    valueBytesMax: Math.min(VALUE_BYTES_MAX, Math.floor(budget * VALUE_SHARE)),
    backupPieceBytes,
    tuning: { ...engineTuning(config, budget - backupBytes), openTablesMax },
  };
}

/** Returns the memory that a process needs under load. Its segments keep their size, and it has a few with their indexes. */
export function leastBytesOf(segmentBytes: number): number {
  return LOADED_BYTES_MIN + SEGMENTS_WANTED * Math.max(0, segmentBytes - SEGMENT_BYTES_MIN);
}

/** Memory that records the use of keys, if there is an eviction policy. */
export function sketchBytesOf(config: Config): number {
  return Math.min(SKETCH_BYTES_MAX, 2 ** Math.floor(Math.log2(config.memoryBytes * SKETCH_SHARE)));
}

/**
 * A merge of level 0 rewrites the base level. So the small flushes of a small log need a small one. A second level pays only from
 * twice that size on, since each rest merges it away again (`bench large`).
 */
function levelSizesOf(config: Config, budget: number): Partial<LsmTuning> {
  const ownBytes = config.get("engine-level-base-bytes");
  const bytes = Math.max(LEVEL_BASE_BYTES_MIN, 2 * (budget - RUNTIME_BYTES));
  return {
    levelBaseBytes: ownBytes || Math.min(DEFAULT_TUNING.levelBaseBytes, bytes),
    onlyLevelBytes: ownBytes || Math.min(DEFAULT_TUNING.levelBaseBytes, 2 * bytes),
  };
}

/** Direct reads would keep a page cache empty that could hold most of the tables. */
function directBytesMinOf(config: Config): number {
  const bytes = { auto: 2 * config.machineBytes, yes: 0, no: Number.POSITIVE_INFINITY };
  return bytes[config.get("engine-direct-reads")];
}

function engineTuning(config: Config, budget: number): Partial<LsmTuning> {
  const cacheShare = config.get("engine-block-cache-percent") / 100 || CACHE_SHARE;
  const hasOwnLevels =
    config.get("engine-level0-trigger") !== DEFAULT_TUNING.level0Trigger ||
    config.get("engine-level-base-bytes") !== 0 ||
    config.get("engine-bloom-bits") < DEFAULT_TUNING.filterBitsPerKey;
  return {
    tableMemoryBytes: Math.floor(budget * TABLE_MEMORY_SHARE),
    cacheBytes: Math.floor(budget * cacheShare),
    blockBytes: config.get("engine-block-bytes"),
    filterBitsPerKey: config.get("engine-bloom-bits"),
    unsyncedBytesMax: config.get("appendfsync") === "always" ? undefined : LONG_SYNC_STEP_BYTES,
    level0Trigger: config.get("engine-level0-trigger"),
    ...levelSizesOf(config, budget),
    burstBytes: hasOwnLevels ? 0 : DEFAULT_TUNING.burstBytes,
    targetTableBytes: config.get("engine-table-bytes") || DEFAULT_TUNING.targetTableBytes,
    compactionBytesPerSecond: config.get("engine-compaction-rate"),
    slowReadMicros: config.get("engine-slow-read-micros"),
    directBytesMin: directBytesMinOf(config),
  };
}
