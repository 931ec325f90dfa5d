/**
 * The store of a node in a cluster. It opens as a replica, and changes its role like this:
 *
 *   replica ── appendEpochStart, committed, lead() ──► writer ── stepDown(commit) ──► replica, of a store opened anew
 *
 * Records that a writer has indexed cannot be taken out of the memtable and the counts again. If some of them are not
 * committed, stepDown() opens the directory again in this process and indexes only the committed part of the log. The log
 * itself keeps all frames; the next writer decides which of them go (ReplicaLog.truncateAfter). The Worker stays.
 * After a handover everything is committed, and the store stays open.
 *
 * install() opens the directory again with a checkpoint in place of log and tables; renew() in place of the tables alone.
 */
import { assert } from "../base/assert.ts";
import { sleep } from "../base/clock.ts";
import type { TableRefetcher } from "../lsm/table-refetch.ts";
import type { StorageExecutor } from "../lsm/worker/storage-executor.ts";
import type { EpochRun } from "../wal/epoch-runs.ts";
import type { Log } from "../wal/log.ts";
import { markSynced } from "../wal/log-marks.ts";
import { advanceCheckpoint, type Checkpoint, captureCheckpoint } from "./directory/checkpoint.ts";
import {
  type CheckpointStaging,
  canContinueStaged,
  discardStaged,
  finishInstallation,
} from "./directory/checkpoint-staging.ts";
import { INSTALLATION } from "./directory/layout.ts";
import type { ReplicaLog } from "./log/replica-log.ts";
import type { Replicator } from "./log/replicator.ts";
import { type OpenedStore, type OpeningOptions, openStore } from "./open-store.ts";
import type { Store } from "./store.ts";
import type { ReplicationStart } from "./store-options.ts";

/** Room for the files that a store writes when it opens. */
const OPENING_BYTES = 16 * 1024;
/** With more free space at the last look, frames are appended without a new one. */
const AMPLE_BYTES = 64 * 1024 * 1024;
const ROOM_LOOK_MS = 50;
const ROOM_LOOKS_MAX = 200;

export interface ReplicatedStoreOptions extends OpeningOptions {
  readonly replication: ReplicationStart;
  /** Gets the reports of every store that is opened on this directory. */
  readonly replicator: Replicator;
  /** Opens each of these stores; the product's openStore() by default. Tests keep the parts that it returns. */
  readonly openStore?: typeof openStore;
}

/** The state of the log. */
export interface LogFacts {
  readonly runs: readonly EpochRun[];
  readonly last: number;
  readonly commit: number;
  readonly firstRetained: number;
}

export class ReplicatedStore {
  readonly #options: ReplicatedStoreOptions;
  #opened: OpenedStore;

  private constructor(options: ReplicatedStoreOptions, opened: OpenedStore) {
    this.#options = options;
    this.#opened = opened;
  }

  static async open(options: ReplicatedStoreOptions): Promise<ReplicatedStore> {
    const { fileSystem, directory } = options;
    const isInstalling = fileSystem.exists(`${directory}/${INSTALLATION}`);
    finishInstallation(fileSystem, directory);
    fileSystem.makeDirectory(directory);
    const isFull = fileSystem.freeBytes(directory) <= options.minFreeDiskBytes() / 2;
    if (isFull || !canContinueStaged(fileSystem, directory)) discardStaged(fileSystem, directory);
    if (isInstalling) await untilRoom(options);
    const replicated = await openReplica(options, options.replication.commitIndex);
    return new ReplicatedStore(options, replicated);
  }

  /** The current store. stepDown() and install() may replace it. */
  get store(): Store {
    return this.#opened.store;
  }

  /** The log of the current store. */
  get log(): Log {
    return this.#opened.parts.log;
  }

  /** Refetches the tables of the current store. */
  get refetcher(): TableRefetcher {
    return this.#opened.parts.lsm.refetcher;
  }

  /** REQUIRES: not the writer. */
  get replica(): ReplicaLog {
    const { replica } = this.store;
    assert(replica !== undefined, "the primary takes no frames of others");
    return replica;
  }

  /** True if the last flush found no room. */
  get isDiskFull(): boolean {
    return this.#opened.parts.segments.isDiskFull;
  }

  /** Returns true if the disk has room for `bytes` of frames, and for a start after them. */
  hasRoomFor(bytes: number): boolean {
    const { fileSystem, directory } = this.#options;
    if (this.store.housekeeping.disk.unusedBytes >= bytes + AMPLE_BYTES) return true;
    return fileSystem.freeBytes(directory) >= bytes + OPENING_BYTES;
  }

  get facts(): LogFacts {
    const { log } = this;
    return {
      runs: log.epochRuns,
      last: log.openIndex - 1,
      commit: this.store.committed,
      firstRetained: log.firstIndex,
    };
  }

  /** See Store.lead(). REQUIRES: its log holds all committed frames, and the start of its own epoch. */
  lead(): boolean {
    return this.store.lead();
  }

  /**
   * Makes this node a replica. Frames after `commitIndex` stay in the log but are not visible; the open frame is dropped.
   * REQUIRES: no unit runs on the store until this resolves.
   */
  async stepDown(commitIndex: number): Promise<Store> {
    if (!this.store.follow()) await this.reopen(commitIndex);
    return this.store;
  }

  /** Opens the directory again, as a replica that shows frames up to `commitIndex`. See ReplicationStart. REQUIRES: as stepDown(). */
  async reopen(commitIndex: number, givenUpPaths: readonly string[] = []): Promise<void> {
    const { log, segments } = this.#opened.parts;
    const { arenas } = segments;
    await abandon(this.store);
    arenas.reclaim();
    const replication = {
      ...this.#options.replication,
      durableIndex: log.durableIndex,
      givenUpPaths,
    };
    this.#opened = await openReplica({ ...this.#options, arenas, replication }, commitIndex);
  }

  /** Replaces all data by a complete checkpoint. REQUIRES: no unit runs on the store until this resolves. */
  async install(checkpoint: Pick<CheckpointStaging, "install">): Promise<Store> {
    const { arenas } = this.#opened.parts.segments;
    await abandon(this.store);
    checkpoint.install();
    await untilRoom(this.#options);
    arenas.reclaim();
    this.#opened = await openReplica({ ...this.#options, arenas }, 0);
    return this.store;
  }

  /**
   * Replaces the tables by those of a checkpoint, and keeps every frame from the checkpoint's on. Returns false if the data has
   * stayed as it was. REQUIRES: as install(); a replica that has committed that frame, and all up to `commitIndex`.
   */
  async renew(
    checkpoint: Pick<CheckpointStaging, "install" | "keepLog">,
    commitIndex: number,
  ): Promise<boolean> {
    const { log, segments } = this.#opened.parts;
    const { arenas } = segments;
    await abandon(this.store);
    const isRenewed = checkpoint.keepLog(log.segments, commitIndex);
    if (isRenewed) checkpoint.install();
    else discardStaged(this.#options.fileSystem, this.#options.directory);
    await untilRoom(this.#options);
    arenas.reclaim();
    const replication = { ...this.#options.replication, durableIndex: log.durableIndex };
    this.#opened = await openReplica({ ...this.#options, arenas, replication }, commitIndex);
    return isRenewed;
  }

  /** See advanceCheckpoint(). */
  advanceCheckpoint(index: number): boolean {
    return this.store.housekeeping.mayWrite && advanceCheckpoint(this.#opened.parts, index);
  }

  /** Returns undefined if there can be none now. REQUIRES: release() is called before the store is replaced. */
  checkpoint(): Promise<Checkpoint | undefined> {
    const { store, parts } = this.#opened;
    return captureCheckpoint(parts, store.replica === undefined);
  }

  /** Gives up everything that waits for an arena. */
  letGo(): void {
    this.#opened.parts.segments.letGo();
  }

  async close(): Promise<void> {
    const { fileSystem, directory } = this.#options;
    const { pipeline } = this.store;
    await this.store.close();
    // The files of an abandoned store may have been replaced.
    if (!pipeline.isStopped) markSynced(fileSystem, `${directory}/wal`, pipeline.settledIndex);
    await this.#options.executor.close();
  }
}

/** Waits a while for the blocks of removed files, which another thread frees. */
async function untilRoom({ fileSystem, directory, clock }: ReplicatedStoreOptions): Promise<void> {
  for (let looks = 0; looks < ROOM_LOOKS_MAX; looks++) {
    if (fileSystem.freeBytes(directory) >= OPENING_BYTES) return;
    await sleep(clock, ROOM_LOOK_MS);
  }
}

/** Closes the files but no frame: another store takes over the directory. */
export async function abandon(store: Store): Promise<void> {
  await store.housekeeping.close();
  await store.pipeline.abandon();
  await store.close();
}

/** An executor that survives the close of its store. It forgets all tables then: the next store may reuse their ids. */
function borrowed(executor: StorageExecutor): StorageExecutor {
  return {
    get mergesMax() {
      return executor.mergesMax;
    },
    run: (job) => executor.run(job),
    diskCalls: () => executor.diskCalls?.() ?? [],
    close: async () => {
      await executor.run({ kind: "forget", tableIds: "all" });
    },
  };
}

async function openReplica(
  options: ReplicatedStoreOptions,
  commitIndex: number,
): Promise<OpenedStore> {
  const opened = await (options.openStore ?? openStore)({
    ...options,
    executor: borrowed(options.executor),
    replication: { givenUpPaths: [], ...options.replication, commitIndex },
  });
  opened.store.pipeline.replicator = options.replicator;
  return opened;
}
