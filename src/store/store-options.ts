/** What the owner of a data directory chooses for its store, and what the store reports to it. */

import type { Clock } from "../base/clock.ts";
import type { FileSystem } from "../base/disk/file-system.ts";
import type { EvictionPolicy } from "../base/eviction-policy.ts";
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import type { SlotHash } from "../base/slots/slot.ts";
import type { FullOutcome } from "../lsm/compaction/full-compaction.ts";
import type { LsmTuning } from "../lsm/tuning.ts";
import type { StorageExecutor } from "../lsm/worker/storage-executor.ts";
import type { ArenaPool } from "../wal/segment.ts";
import type { SyncPolicy } from "./log/commit-pipeline.ts";
import type { Boundary } from "./units/boundary.ts";

export interface EvictionSettings {
  readonly policy: EvictionPolicy;
  /** Returns the limit of the data, given what the disk has for it; 0 if none is set. */
  limitBytes(diskBytes: number): number;
  /** The stores on this disk. Each counts on its part of the free space. Default: 1. */
  readonly diskSharers?: number;
  readonly samples: number;
  readonly logFactor: number;
  readonly decayMinutes: number;
  /** Memory for the record of uses: a power of two. */
  readonly sketchBytes: number;
}

export interface StoreOptions {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly executor: StorageExecutor;
  /** At least 24 random bytes, used when the directory is new. */
  readonly random: Uint8Array;
  /** A new directory gets it, and any other must have it; crc32 by default. */
  readonly slotHash?: SlotHash;
  readonly syncPolicy: SyncPolicy;
  /** A power of two. */
  readonly segmentBytes: number;
  /** Memory for segments. The store keeps 3 to 128 segments, whatever their size. */
  readonly segmentPoolBytes: number;
  /** Most bytes that one unit may write, if that is more than a segment (log/wide-units.ts). */
  readonly unitBytesMax?: number;
  readonly tuning: Partial<LsmTuning>;
  /** Returns the current setting, in place of that in `tuning`. Without it, as in a restore, no table counts as outdated. */
  readonly compression?: () => LsmTuning["compression"];
  /** Free disk space below which writes are refused. */
  readonly minFreeDiskBytes: () => number;
  /** Disk space that the bytes of slow clients take for a while. */
  readonly spilledBytes?: () => number;
  /** Returns the current settings. Without it, the disk is the only limit and no key is evicted. */
  readonly eviction?: () => EvictionSettings;
  /** Memory for requests and replies too large to be copied. */
  readonly account: MemoryAccount;
  /** Longest value in bytes. */
  readonly valueBytesMax: number;
  /** Files of the log that the system lets stay open for other nodes. */
  readonly keptFilesMax?: number;
  /** Arenas of a store that has been abandoned, to be used again. */
  readonly arenas?: ArenaPool | undefined;
  /** Set by a restore that has written all files. Any other opening of its directory is refused. */
  readonly isRestoring?: boolean;
  /** See RecoveryEffects; 0 by default. */
  readonly marksFrom?: number;
  /** Set if the node is one of several: the store then opens as a replica. */
  readonly replication?: ReplicationStart;
  /** Returns the time in which the scrub reads all tables; 0 or undefined if there is no scrub. */
  scrubSeconds?(): number;
  /**
   * The node's small files by name, each with a function that writes it again if it is damaged, and returns true then.
   * Without this option the scrub leaves out the log, too.
   */
  readonly scrubbedFiles?: Readonly<Record<string, () => boolean>> | undefined;
  /** Set if the node has a backup: the store keeps files for it. */
  readonly backup?: BackupHold | undefined;
  /** Takes the unexpected errors of units. Without it they are fatal. */
  readonly boundary?: Boundary | undefined;
  /** Called when the log or the tables can no longer be trusted: the process must end. */
  onFatal(error: Error): void;
  /** Called when a flush or merge finds no room on the disk. It is tried again; until then writes may be refused. */
  onDiskFull?(error: Error): void;
  /** Called when a table is damaged. Work that needs the damaged bytes is left undone; everything else goes on. */
  onDamage?(error: Error): void;
  /** Called at most once a minute while writers are slowed, and with undefined when that has ended. */
  onSlowed?(report: SlowReport | undefined): void;
  /** Called when COMPACT starts and ends, and once a minute in between. */
  onCompact?(report: CompactReport): void;
  /** Called when Store.committed has grown: replies whose tag it has reached may leave. */
  onCommitted(): void;
  /** Called if a start has dropped `bytes` at the end of the log, from frame `index` on. */
  onLogCut?(bytes: number, index: number): void;
  /** Room that the log holds back for a full disk (wal/log-room.ts); none by default. */
  readonly logReserveBytes?: number;
  onRecovering(doneBytes: number, totalBytes: number): void;
}

/** Tables that stay on the disk for a reader, even after a merge has replaced them. */
export interface TableHold {
  readonly tables: readonly { readonly id: number; readonly bytes: number }[];
  /** Files of the log that the reader has under a second name. */
  readonly logFiles?: readonly { readonly number: number; readonly bytes: number }[];
  /** Called when those tables take space that the store needs. The reader has to release them. */
  onShortOfRoom(): void;
}

/** The claims of a backup. The store reads them whenever it could delete a file, and once a second. */
export interface BackupHold extends TableHold {
  /** Frames from this index on are kept, also across a restart … */
  readonly firstIndex: number;
  /** … unless their files take more than this beside the files that the store needs. */
  readonly logBytesMax: number;
  /** … or are more than so many open files. */
  readonly logFilesMax?: number | undefined;
}

/** "disk" and "damage" keep merges from running. "replica": the merges of a replica are behind, which slows no writer. */
export type SlowCause =
  "compaction" | "flush" | "eviction" | "disk" | "damage" | "replica" | "healing";

export interface CompactReport {
  readonly state: "started" | "running" | FullOutcome;
  readonly percent: number | undefined;
  readonly seconds: number;
  readonly tableBytes: number;
}

export interface SlowReport {
  readonly cause: SlowCause;
  readonly allowedBytesPerSecond: number;
  readonly compactedBytesPerSecond: number;
  readonly pendingBytes: number;
  readonly level0Depth: number;
}

export interface ReplicationStart {
  /** Highest frame index known to be committed, beyond what the directory itself shows. */
  readonly commitIndex: number;
  /** Highest frame index that the previous store of this directory has synced. */
  readonly durableIndex?: number;
  /**
   * Tables whose damage loses the keys that the log changes, during this start only. Any other unread base makes the store wait.
   * Undefined for a tool's store, which never waits.
   */
  readonly givenUpPaths?: readonly string[];
  /** Most bytes of log that are kept for other nodes. */
  readonly retainBytesMax: number;
}
