/**
 * Opens a data directory to read all of it once, in little memory, and without a change to any of its files.
 *
 * The store is a replica that takes every frame of its log for committed, so it writes no record. If the log is longer than a few
 * segments, recovery writes tables of it into a scratch directory.
 */

import type { Clock } from "../base/clock.ts";
import type { FileSystem } from "../base/disk/file-system.ts";
import { OverlayFileSystem } from "../base/disk/overlay-file-system.ts";
import { MemoryAccount } from "../base/memory/memory-account.ts";
import { TUNING_BOUNDS } from "../lsm/tuning.ts";
import { InlineExecutor } from "../lsm/worker/storage-executor.ts";
import { readIdentity, slotHashOf } from "./directory/identity.ts";
import { logSizes } from "./log/recovery.ts";
import { type OpeningOptions, openStore } from "./open-store.ts";
import { abandon } from "./replicated-store.ts";
import type { Store } from "./store.ts";

const MIB = 1024 * 1024;
const SEGMENT_BYTES_MIN = 4 * MIB;
const SEGMENT_BYTES_MAX = 64 * MIB;
const SEGMENT_COUNT = 3;
const CACHE_BYTES = 4 * MIB;
const TABLE_MEMORY_BYTES = 16 * MIB;
const OPEN_TABLES_MAX = 128;
/** The runtime with its heap, and the two caches. Measured. */
const FIXED_BYTES = 96 * MIB;

export interface ReadOnlyOptions extends Pick<OpeningOptions, "openIndexes"> {
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly directory: string;
  /** An empty directory for temporary files. */
  readonly scratch: string;
  /** See RecoveryEffects. */
  readonly marksFrom: number;
  onRecovering(): void;
}

export interface ReadOnlyStore {
  readonly store: Store;
  /** The epoch and the index of the log's last frame. */
  readonly epoch: number;
  readonly lastIndex: number;
  /** The memory that a process needs to read this store. */
  readonly memoryBytes: number;
  /** Throws the first damage or fault that the store has found by itself. */
  check(): void;
  close(): Promise<void>;
}

/** The memory that a process needs to read a directory whose log has such segments. The fourth is for their index. */
export function readOnlyMemoryBytes(segmentBytes: number): number {
  return FIXED_BYTES + (SEGMENT_COUNT + 1) * segmentBytes;
}

/** The size that most files of the log fit in. The others get wide arenas. */
function segmentBytesOf(fileSystem: FileSystem, directory: string): number {
  const sizes = logSizes(fileSystem, `${directory}/wal`).sort((a, b) => a - b);
  const median = Math.max(SEGMENT_BYTES_MIN, sizes[sizes.length >> 1] ?? 0);
  return Math.min(SEGMENT_BYTES_MAX, 2 ** Math.ceil(Math.log2(median)));
}

/** The options of a small store without clients and merges, for an existing directory. */
export function toolStoreOptions(fileSystem: FileSystem, directory: string, clock: Clock) {
  const segmentBytes = segmentBytesOf(fileSystem, directory);
  return {
    fileSystem,
    directory,
    clock,
    executor: new InlineExecutor(fileSystem),
    random: new Uint8Array(0),
    slotHash: slotHashOf(readIdentity(fileSystem, directory)),
    syncPolicy: "no",
    segmentBytes,
    segmentPoolBytes: SEGMENT_COUNT * segmentBytes,
    tuning: {
      isMerging: false,
      cacheBytes: CACHE_BYTES,
      tableMemoryBytes: TABLE_MEMORY_BYTES,
      openTablesMax: OPEN_TABLES_MAX,
      slowReadMicros: TUNING_BOUNDS.slowReadMicros[1],
    },
    minFreeDiskBytes: () => 0,
    account: new MemoryAccount(8 * segmentBytes),
    valueBytesMax: 0,
    onCommitted: () => undefined,
  } as const;
}

/** Throws CorruptionError, DiskError or StartupError. */
export async function openReadOnly(options: ReadOnlyOptions): Promise<ReadOnlyStore> {
  const { clock, directory, marksFrom } = options;
  const fileSystem = new OverlayFileSystem(options.fileSystem, options.scratch);
  const common = toolStoreOptions(fileSystem, directory, clock);
  let failure: Error | undefined;
  const fail = (error: Error): void => {
    failure ??= error;
  };
  const { store, parts } = await openStore({
    ...common,
    marksFrom,
    replication: { commitIndex: Number.MAX_SAFE_INTEGER, retainBytesMax: 0 },
    openIndexes: options.openIndexes,
    onFatal: fail,
    onDamage: fail,
    onRecovering: options.onRecovering,
  });
  return {
    store,
    epoch: parts.log.epoch,
    lastIndex: parts.log.openIndex - 1,
    memoryBytes: readOnlyMemoryBytes(common.segmentBytes),
    check() {
      if (failure !== undefined) throw failure;
    },
    close: () => abandon(store),
  };
}
