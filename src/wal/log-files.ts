/**
 * The files of the log's segments: which are deleted when.
 *
 *     deleted | kept for other nodes | newest durable frame … | unsynced
 *
 * A file goes when its records are all in tables and the next file's first frame is durable, so that index, chain and
 * clock go on from there whatever a crash takes; a cluster and a backup keep more, each within its own budget. A
 * descriptor that a running sync or read may use stays open until that ends.
 */

import type { FileSystem } from "../base/disk/file-system.ts";
import { removeIfPresent } from "../base/disk/whole-files.ts";
import { DiskFullError } from "../base/errors.ts";
import type { EpochRuns } from "./epoch-runs.ts";
import { moveMark } from "./log-marks.ts";
import { LogSyncs } from "./log-syncs.ts";
import type { Segment } from "./segment.ts";

/** What is kept of deletable files for other nodes. */
export interface Retention {
  /** Frames from this index on … */
  readonly from: number;
  /** … and from this one, for their receipts … */
  readonly receiptsFrom?: number;
  /** … unless the files that would be deleted otherwise take more than this. */
  readonly bytesMax: number;
  /** … or are more than so many. Each stays open. */
  readonly filesMax?: number | undefined;
}

/** Absent and slow nodes, the backup, and a node that gets a checkpoint. */
export type LogKeeper = "nodes" | "backup" | "copy";

export class KeptLog {
  /** Read whenever a file could go; undefined if nothing is kept. */
  retention: Retention | undefined = undefined;
  /** A second budget, by the free space of the disk. */
  roomBytes = Number.POSITIVE_INFINITY;
  /** The limit of open files, unless the retention has its own. */
  filesMax = Number.POSITIVE_INFINITY;
  /** Bytes of the files that stay for this keeper, and for no later one. */
  bytes = 0;
  /** Number of the files that this keeper needs. */
  fileCount = 0;
}

/** After a long outage a backup lets go of thousands of files. Deleting them in one turn would stall clients. */
const BACKUP_DELETIONS_MAX = 16;

export class LogFiles {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  readonly #epochs: EpochRuns;
  /** Segments whose files exist, oldest first. */
  readonly segments: Segment[];
  /** Segments whose files are removed but still open. */
  readonly #deleted: Segment[] = [];
  /** Number of the first segment whose records are not all in tables. */
  #deletableBefore = 0;
  /** Earlier frames are of no use to other nodes, since one of them is damaged. */
  #firstUseful = 0;
  readonly kept: Readonly<Record<LogKeeper, KeptLog>> = {
    nodes: new KeptLog(),
    backup: new KeptLog(),
    copy: new KeptLog(),
  };
  #markedIndex = 0;
  #committedIndex = 0;
  readonly syncs: LogSyncs;
  /** Told when files have been deleted: the first frame that is left, and whether one to be kept has gone. */
  onDeleted: ((firstIndex: number, wasToBeKept: boolean) => void) | undefined = undefined;

  constructor(
    fileSystem: FileSystem,
    directory: string,
    segments: readonly Segment[],
    epochs: EpochRuns,
  ) {
    this.#fileSystem = fileSystem;
    this.#directory = directory;
    this.segments = [...segments];
    this.#epochs = epochs;
    this.syncs = new LogSyncs(fileSystem, directory, this.segments);
  }

  async markSynced(index: number): Promise<void> {
    if (index <= this.#markedIndex || this.syncs.isSyncingNames) return;
    if (!moveMark(this.#fileSystem, this.#directory, "SYNCED", this.#markedIndex, index)) return;
    this.#markedIndex = index;
    await this.syncs.syncNames();
  }

  markCommitted(index: number): void {
    if (index <= this.#committedIndex) return;
    if (moveMark(this.#fileSystem, this.#directory, "COMMITTED", this.#committedIndex, index))
      this.#committedIndex = index;
  }

  /** The records of all segments before number `number` are in tables. */
  deleteBefore(number: number, durableIndex: number): void {
    this.#deletableBefore = number;
    this.deleteOld(durableIndex);
  }

  retain(keeper: LogKeeper, retention: Retention | undefined, durableIndex: number): void {
    this.kept[keeper].retention = retention;
    this.deleteOld(durableIndex);
  }

  /** Counts the frames before `first` as deleted. Only the backup still keeps their files: it can use the sound ones. */
  giveUpBefore(first: number, durableIndex: number): void {
    this.#firstUseful = first;
    this.onDeleted?.(first, true);
    this.deleteOld(durableIndex);
  }

  /** Deletes what can go now that frames up to `durableIndex` are durable, and committed. */
  deleteOld(durableIndex: number): void {
    let deletable = 0;
    let bytes = 0;
    const { segments } = this;
    while (
      deletable + 1 < segments.length &&
      segments[deletable]!.number < this.#deletableBefore &&
      segments[deletable + 1]!.firstIndex <= durableIndex
    ) {
      bytes += segments[deletable]!.writtenEnd;
      deletable++;
    }
    if (deletable > 0) this.#keepEpochs(segments[deletable]!.firstIndex);
    while (deletable > 0 && !this.#epochs.isKeptBefore(segments[deletable]!.firstIndex))
      bytes -= segments[--deletable]!.writtenEnd;
    const { nodes, backup, copy } = this.kept;
    let count = deletable;
    for (const kept of [copy, backup, nodes]) {
      const unclaimed = this.#countUnclaimed(kept, deletable, bytes);
      kept.fileCount = deletable - unclaimed;
      kept.bytes = 0;
      while (count > unclaimed) kept.bytes += segments[--count]!.writtenEnd;
    }
    if (backup.retention !== undefined)
      while (count > BACKUP_DELETIONS_MAX) backup.bytes += segments[--count]!.writtenEnd;
    const from = nodes.retention?.from ?? Number.POSITIVE_INFINITY;
    if (count > 0) this.#delete(count, segments[count]!.firstIndex > from);
  }

  /** Returns how many of the first `deletable` files, which take `deletableBytes`, the retention lets go. */
  #countUnclaimed(kept: KeptLog, deletable: number, deletableBytes: number): number {
    const { retention, roomBytes } = kept;
    if (retention === undefined) return deletable;
    const wanted = Math.min(retention.from, retention.receiptsFrom ?? retention.from);
    const from = Math.max(wanted, kept === this.kept.backup ? 0 : this.#firstUseful);
    const { filesMax = kept.filesMax } = retention;
    const bytesMax = Math.min(retention.bytesMax, roomBytes);
    const { segments } = this;
    let count = 0;
    for (let bytes = deletableBytes; count < deletable; count++) {
      const isAllowed = bytes <= bytesMax && deletable - count <= filesMax;
      if (isAllowed && segments[count + 1]!.firstIndex > from) break;
      bytes -= segments[count]!.writtenEnd;
    }
    return count;
  }

  repairEpochs(): boolean {
    return this.#epochs.repair(this.#fileSystem, this.#directory);
  }

  /** Stores the epochs of the frames before `firstIndex` in the background. Returns undefined if they are stored. */
  prepareDeletion(firstIndex: number): Promise<void> | undefined {
    if (this.#epochs.isKeptBefore(firstIndex)) return undefined;
    return this.#epochs
      .keepBeforeAsync(this.#fileSystem, this.#directory, firstIndex, () => this.syncs.syncNames())
      .catch((error: Error) => {
        if (!(error instanceof DiskFullError)) throw error;
      });
  }

  /** Covers the files that are kept for others, too: when these have to go, the disk may take no byte. */
  #keepEpochs(firstIndex: number): void {
    try {
      this.#epochs.keepBefore(this.#fileSystem, this.#directory, firstIndex);
    } catch (error) {
      // Too much log costs space and nothing else: the next sync or flush tries again.
      if (!(error instanceof DiskFullError)) throw error;
    }
  }

  #delete(count: number, wasToBeKept: boolean): void {
    const { firstIndex } = this.segments[count]!;
    // The files that go now may return after a crash.
    this.#epochs.forgetBefore(this.segments[0]!.firstIndex);
    const doomed = this.segments.splice(0, count);
    for (const old of doomed) removeIfPresent(this.#fileSystem, old.file.path);
    this.#deleted.push(...doomed);
    this.syncs.hasRemovedNames = true;
    this.closeDeleted();
    this.onDeleted?.(firstIndex, wasToBeKept);
  }

  /**
   * Removes the files of all segments behind the first `count`, newest first and each durably before the next, so that
   * whatever a crash leaves is a log without a gap. REQUIRES: no sync is on.
   */
  removeBehind(count: number): readonly Segment[] {
    const removed = this.segments.splice(count);
    for (const segment of removed.toReversed()) {
      removeIfPresent(this.#fileSystem, segment.file.path);
      this.#fileSystem.syncDirectory(this.#directory);
      segment.closeFile();
    }
    return removed;
  }

  /** Called after each sync. Syncs stop overlapping after a deletion, so a moment without one comes. */
  closeDeleted(): void {
    if (this.#deleted.length === 0 || this.syncs.isRunning) return;
    for (const segment of this.#deleted.splice(0)) segment.closeFile();
  }

  close(): void {
    this.syncs.close();
    for (const segment of this.segments) segment.closeFile();
  }
}
