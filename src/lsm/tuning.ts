/** The tuning of an Lsm: every number has a default and bounds. */
import { assert } from "../base/assert.ts";
import type { Compression } from "./table/table-format.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

export interface LsmTuning {
  readonly blockBytes: number;
  readonly filterBitsPerKey: number;
  readonly compression: Compression;
  /** See TableOptions. */
  readonly unsyncedBytesMax: number | undefined;
  /** Files of tables that are open at a time, but for those that are being read. */
  readonly openTablesMax: number;
  /** Filters and indexes in memory (table-memory.ts). */
  readonly tableMemoryBytes: number;
  /** Blocks cached in memory. */
  readonly cacheBytes: number;
  /** Overlapping flushes in level 0 that are worth merging … */
  readonly level0Trigger: number;
  /** … and that are merged at any price. */
  readonly level0DepthMax: number;
  /** Depth of level 0 from which writers are slowed, and at which the pressure is full. */
  readonly level0SlowDepth: number;
  readonly level0FullDepth: number;
  /** Bytes that level 0 gathers during a burst of writes (write-burst.ts); 0: there are no bursts. */
  readonly burstBytes: number;
  /** Bytes of pending merges from which writers are slowed, and at which the pressure is full. */
  readonly pendingSlowBytes: number;
  readonly pendingFullBytes: number;
  /** A base level that grows beyond this gets a level above it. */
  readonly levelBaseBytes: number;
  /** A last level of up to this size is the base level, even if it exceeds `levelBaseBytes`. */
  readonly onlyLevelBytes: number;
  readonly levelMultiplier: number;
  readonly targetTableBytes: number;
  /** Parts of the key space that level 0 is merged in: a power of two. */
  readonly partitions: number;
  /** Input of merges a second; 0: no limit. */
  readonly compactionBytesPerSecond: number;
  /** Expired keys that one job reports. */
  readonly expiredPerJob: number;
  readonly manifestBytes: number;
  /** A synchronous read that takes longer is slow (read-pace.ts). */
  readonly slowReadMicros: number;
  /** With more bytes of tables, lookups pass the page cache while it has few of their blocks. With 0 they always do. */
  readonly directBytesMin: number;
  /** False for a store that is only read: its tables stay as they are. */
  readonly isMerging: boolean;
  /** For tests: every block that is not cached is cold. */
  readonly forceAsync: boolean;
}

export const DEFAULT_TUNING: LsmTuning = {
  blockBytes: 4 * KIB,
  filterBitsPerKey: 10,
  compression: "none",
  unsyncedBytesMax: undefined,
  openTablesMax: 256,
  tableMemoryBytes: 1024 * MIB,
  cacheBytes: 64 * MIB,
  level0Trigger: 4,
  level0DepthMax: 12,
  level0SlowDepth: 16,
  level0FullDepth: 32,
  burstBytes: 1024 * MIB,
  pendingSlowBytes: 8 * 1024 * MIB,
  pendingFullBytes: 32 * 1024 * MIB,
  levelBaseBytes: 1536 * MIB,
  onlyLevelBytes: 0,
  levelMultiplier: 10,
  targetTableBytes: 32 * MIB,
  partitions: 4,
  compactionBytesPerSecond: 0,
  expiredPerJob: 16_384,
  manifestBytes: 4 * MIB,
  slowReadMicros: 1000,
  directBytesMin: Number.POSITIVE_INFINITY,
  isMerging: true,
  forceAsync: false,
};

type NumberName = {
  [K in keyof LsmTuning]: LsmTuning[K] extends number ? K : never;
}[keyof LsmTuning];

/** Inclusive bounds. */
export const TUNING_BOUNDS: Readonly<Record<NumberName, readonly [number, number]>> = {
  blockBytes: [256, 32 * KIB],
  filterBitsPerKey: [0, 20],
  openTablesMax: [1, 2 ** 24],
  tableMemoryBytes: [0, 2 ** 40],
  cacheBytes: [0, 2 ** 40],
  level0Trigger: [1, 64],
  level0DepthMax: [1, 256],
  level0SlowDepth: [1, 512],
  level0FullDepth: [2, 1024],
  burstBytes: [0, 2 ** 40],
  pendingSlowBytes: [KIB, 2 ** 50],
  pendingFullBytes: [2 * KIB, 2 ** 50],
  levelBaseBytes: [KIB, 2 ** 45],
  onlyLevelBytes: [0, 2 ** 45],
  levelMultiplier: [2, 100],
  targetTableBytes: [KIB, 1024 * MIB],
  partitions: [1, 64],
  compactionBytesPerSecond: [0, 2 ** 40],
  expiredPerJob: [1, 1_000_000],
  manifestBytes: [KIB, 1024 * MIB],
  directBytesMin: [0, Number.POSITIVE_INFINITY],
  slowReadMicros: [1, 1e9],
};

export function completeTuning(tuning: Partial<LsmTuning> | undefined): LsmTuning {
  const complete = { ...DEFAULT_TUNING, ...tuning };
  for (const name of Object.keys(TUNING_BOUNDS) as NumberName[]) {
    const [min, max] = TUNING_BOUNDS[name];
    const value = complete[name];
    assert(value >= min && value <= max, "a tuning value is outside its bounds");
  }
  assert(complete.level0SlowDepth < complete.level0FullDepth, "slow depth is below full depth");
  assert(complete.pendingSlowBytes < complete.pendingFullBytes, "slow bytes are below full bytes");
  assert(1024 % complete.partitions === 0, "partitions is a power of two");
  return complete;
}
