/**
 * Implements the log of a member with a store.
 *
 *   following   frames of other nodes are appended to the log, and enter memtable and tables when they are committed
 *   leading     the store makes frames; replies wait for commit()
 *
 * To follow again, a store that has led is opened anew. The same happens when a checkpoint replaces the data. `store`
 * returns another object then.
 */

import { assert } from "../../base/assert.ts";
import { type Clock, sleep } from "../../base/clock.ts";
import { takeCopy } from "../../base/memory/loans.ts";
import { RECEIPT_FORMAT } from "../../base/record/formats.ts";
import type { Checkpoint } from "../../store/directory/checkpoint.ts";
import type { UnreadBase } from "../../store/log/unread-base.ts";
import { ReplicatedStore, type ReplicatedStoreOptions } from "../../store/replicated-store.ts";
import type { Store } from "../../store/store.ts";
import type { LogKeeper, Retention } from "../../wal/log-files.ts";
import type {
  InstallableCheckpoint,
  LogEvents,
  LogStanding,
  RenewingCheckpoint,
  ReplicatedLog,
  WholeFrames,
} from "./replicated-log.ts";

/** A copy keeps so many files of log, or its own size if that is more. Each stays open, and a start reads them. */
const COPY_FILES = 256;
/** Any member may be the next writer, and be asked for receipts: after a floor of up to 10 s, and a doubt of up to 30 s. */
const RECEIPTS_KEPT_MS = 40_000;
const ROOM_LOOK_MS = 100;

export type StoreLogOptions = Omit<ReplicatedStoreOptions, "replicator">;

interface Listener {
  events: LogEvents | undefined;
}

export class StoreLog implements ReplicatedLog {
  readonly #replicated: ReplicatedStore;
  readonly #clock: Clock;
  readonly #replication: StoreLogOptions["replication"];
  /** As of the last retain(): the limit follows maxmemory. */
  #retainBytesMax: number;
  #receiptsFrom = Number.POSITIVE_INFINITY;
  readonly #onFatal: (error: Error) => void;
  /** True with appendfsync always: members sync frames before they acknowledge them. */
  readonly #isSynced: boolean;
  readonly #listener: Listener;
  #retainFrom = 0;
  /** The checkpoint that a node is fetching. */
  #copy: { readonly last: number; onLost(): void } | undefined = undefined;
  #copyBytes = 0;
  /** The first frame that is kept since slots move to another replica set. */
  #heldFrom = Number.POSITIVE_INFINITY;
  #isLetGo = false;
  /** True while frames wait for room on the disk. */
  #lacksRoom = false;
  /** True from abandonIfFull() until the data is replaced. */
  #isAbandoned = false;
  /** True while renew() or reopen() runs: the files and arenas of the closed log must not be used. */
  #isRenewing = false;

  private constructor(replicated: ReplicatedStore, listener: Listener, options: StoreLogOptions) {
    this.#replicated = replicated;
    this.#listener = listener;
    this.#clock = options.clock;
    this.#replication = options.replication;
    this.#retainBytesMax = options.replication.retainBytesMax;
    this.#isSynced = options.syncPolicy === "always";
    this.#onFatal = (error) => options.onFatal(error);
  }

  static async open(options: StoreLogOptions): Promise<StoreLog> {
    const listener: Listener = { events: undefined };
    const replicator = {
      onWritten: (index: number) => listener.events?.onWritten(index),
      onDurable: (index: number) => listener.events?.onDurable(index),
    };
    const replicated = await ReplicatedStore.open({ ...options, replicator });
    const log = new StoreLog(replicated, listener, options);
    log.#adoptStore();
    return log;
  }

  get store(): Store {
    return this.#replicated.store;
  }

  get refetcher(): ReplicatedStore["refetcher"] {
    return this.#replicated.refetcher;
  }

  /** The latest format that the log's records may have. */
  get format(): number {
    return this.#replicated.log.format;
  }

  get standing(): LogStanding {
    return this.#replicated.facts;
  }

  get unreadBase(): UnreadBase | undefined {
    const { replica, pipeline } = this.store;
    return pipeline.isStopped || this.store.isSuspended ? undefined : replica?.unreadBase;
  }

  bind(events: LogEvents): void {
    this.#listener.events = events;
  }

  appendFrames(frames: Uint8Array, isPaced = false): void | Promise<void> {
    if (this.#isAbandoned) return;
    const bytes = Buffer.from(frames.buffer, frames.byteOffset, frames.length);
    const taken = this.#appendIfRoom(bytes);
    // The rest is appended after this event, when the borrowed bytes are no longer valid: copy it.
    if (taken < bytes.length) return this.#appendRest(takeCopy(bytes.subarray(taken)));
    if (isPaced) return this.store.housekeeping.throttle.chargeReceived(taken);
  }

  appendEpochStart(epoch: number): void | Promise<void> {
    if (this.#isAbandoned) return;
    const { replica } = this.#replicated;
    if (replica.appendEpochStart(epoch, this.#clock.wallMs())) return;
    return replica.arenaFreed().then(() => {
      if (!this.#isLetGo) return this.appendEpochStart(epoch);
    });
  }

  async truncateAfter(last: number): Promise<void> {
    await this.#replicated.replica.truncateAfter(last);
  }

  commit(index: number): void | Promise<void> {
    if (this.#isAbandoned) return;
    const { store } = this;
    if (store.replica !== undefined) {
      store.replica.commit(index);
      return store.replica.indexing;
    }
    this.#replicated.log.commitIndex = index;
    store.pipeline.commit(index);
  }

  lead(): boolean {
    return this.#replicated.lead();
  }

  async follow(commit: number, last: number): Promise<void> {
    // A node that only claimed the role has made no data that readers could have seen, so its store need not be opened
    // again.
    if (this.store.replica === undefined) {
      const { firstRetained } = this.standing;
      await this.#replicated.stepDown(commit);
      this.#adoptStore();
      // A store that opens on a short disk deletes log.
      const first = this.standing.firstRetained;
      if (first > firstRetained) this.#listener.events?.onDeleted(first);
    }
    if (last < this.standing.last) await this.truncateAfter(last);
    // Frames that the other members have committed may not be synced here yet.
    if (this.#isSynced) this.store.pipeline.requestSync();
    else this.#listener.events?.onDurable(last);
  }

  /** True while frames or a flush wait for room on the disk. */
  get isFull(): boolean {
    return this.#replicated.isDiskFull || this.#lacksRoom;
  }

  abandonIfFull(): boolean {
    if (!this.isFull) return false;
    this.#isAbandoned = true;
    this.#replicated.letGo();
    return true;
  }

  async install(checkpoint: InstallableCheckpoint): Promise<LogStanding> {
    await this.#replicated.install(checkpoint);
    this.#isAbandoned = false;
    this.#lacksRoom = false;
    this.#adoptStore();
    const { standing } = this;
    assert(standing.commit === standing.last, "a checkpoint whose log is not committed");
    return standing;
  }

  renew(checkpoint: RenewingCheckpoint, commit: number): Promise<boolean> {
    return this.#replaceStore(() => this.#replicated.renew(checkpoint, commit));
  }

  reopen(commit: number, givenUpPaths: readonly string[]): Promise<void> {
    return this.#replaceStore(() => this.#replicated.reopen(commit, givenUpPaths));
  }

  async #replaceStore<T>(replace: () => Promise<T>): Promise<T> {
    this.#isRenewing = true;
    const result = await replace();
    this.#isRenewing = false;
    this.#adoptStore();
    const { firstRetained, last } = this.standing;
    this.#listener.events?.onDeleted(firstRetained);
    // Recovery has synced all frames.
    this.#listener.events?.onDurable(last);
    return result;
  }

  /** Returns true once checkpoint() would give one for renew() whose frame is at `index` or later. Call it until then. */
  advanceCheckpoint(index: number): boolean {
    return this.#replicated.advanceCheckpoint(index);
  }

  /**
   * Makes a checkpoint from which another node can begin, and keeps the log after it for that node. Returns undefined if
   * none can be made now. `onLost` is called if the disk has no more room for its tables or for that log.
   */
  async checkpoint(onLost: () => void): Promise<Checkpoint | undefined> {
    this.keepFor(this.#replicated.log.firstIndex);
    const checkpoint = await this.#replicated.checkpoint();
    this.#copyBytes = checkpoint?.bytes ?? 0;
    this.keepFor(checkpoint?.last);
    if (checkpoint === undefined) return undefined;
    this.#copy = { last: checkpoint.last, onLost };
    const { disk } = this.store.housekeeping;
    disk.hold("copy", {
      get tables() {
        return checkpoint.heldTables();
      },
      onShortOfRoom: onLost,
    });
    // The room now has the budget of this copy.
    disk.look();
    return checkpoint;
  }

  /** Keeps frames from `first` on for a node that needs no more tables, as far as the disk has room. Undefined ends it. */
  keepFor(first: number | undefined): void {
    this.#copy = undefined;
    this.store.housekeeping.disk.hold("copy", undefined);
    const { segmentBytes } = this.#replicated.log.active.arena;
    const bytesMax = this.#retainBytesMax + Math.max(this.#copyBytes, COPY_FILES * segmentBytes);
    this.#keep("copy", first === undefined ? undefined : { from: first, bytesMax });
  }

  get copyRoomBytes(): number {
    return this.store.housekeeping.disk.copyRoomBytes;
  }

  get writtenBytes(): number {
    return this.#replicated.log.writtenBytes;
  }

  get copiedBytes(): number {
    return this.store.statistics.copiedBytes;
  }

  /** Bytes of log and tables on the disk. */
  get storedBytes(): number {
    const { log, tables } = this.store.statistics;
    return tables.levels.reduce((sum, { bytes }) => sum + bytes, log.bytes);
  }

  /** Estimates the size of the frames after `index`. */
  bytesAfter(index: number): number {
    return this.store.archive.bytesAfter(index);
  }

  closeFrame(): void {
    this.store.pipeline.endTurn();
  }

  sync(): void {
    this.store.pipeline.requestSync();
  }

  /** Resolves when all frames are on stable storage, whatever appendfsync says. REQUIRES: no frame is added meanwhile. */
  async synced(): Promise<void> {
    const { pipeline } = this.store;
    await pipeline.settle();
    pipeline.requestSync();
    await pipeline.settle();
  }

  readFrames(
    first: number,
    last: number,
    bytesMax: number,
  ): WholeFrames | undefined | Promise<WholeFrames | undefined> {
    if (this.#isRenewing) return undefined;
    const frames = this.#replicated.log.readFrames(first, last, bytesMax);
    return frames instanceof Promise ? this.store.housekeeping.health.watch(frames) : frames;
  }

  retain(first: number): void {
    const { retainBytesMax } = this.#replication;
    const receiptsFrom = this.#firstRecentIndex();
    const isSame = first === this.#retainFrom && receiptsFrom === this.#receiptsFrom;
    if (isSame && retainBytesMax === this.#retainBytesMax) return;
    this.#receiptsFrom = receiptsFrom;
    this.#retainBytesMax = retainBytesMax;
    this.#retainFrom = first;
    // With other policies members do not sync, or it is not known whether they have. Frames may call only synced data
    // durable.
    if (this.#isSynced) this.#replicated.log.durableEverywhere = first - 1;
    this.#retain();
  }

  /** Returns the first frame of the files whose receipts a forwarder may still ask for; infinite if the log has no receipts. */
  #firstRecentIndex(): number {
    const { clockMs, format, segments } = this.#replicated.log;
    if (format < RECEIPT_FORMAT) return Number.POSITIVE_INFINITY;
    const sinceMs = Math.max(this.#clock.wallMs(), clockMs) - RECEIPTS_KEPT_MS;
    return segments.findLast(({ start }) => start.clockMs <= sinceMs)?.firstIndex ?? 0;
  }

  /** Keeps frames from `first` on, within the budget, since slots move to another replica set. Infinity ends it. */
  holdFor(first: number): void {
    if (first === this.#heldFrom) return;
    this.#heldFrom = first;
    this.#retain();
  }

  /**
   * Ends all waits for memory, which could last as long as the disk is full. REQUIRES: the member has stopped and asks for
   * nothing that relies on these operations.
   */
  letGo(): void {
    this.#isLetGo = true;
    this.#replicated.letGo();
  }

  /** Syncs and closes the store. REQUIRES: nothing runs on the store. */
  close(): Promise<void> {
    return this.#replicated.close();
  }

  #retain(): void {
    const from = Math.min(this.#retainFrom, this.#heldFrom);
    this.#keep("nodes", { from, receiptsFrom: this.#receiptsFrom, bytesMax: this.#retainBytesMax });
  }

  #keep(keeper: LogKeeper, retention: Retention | undefined): void {
    if (this.#isRenewing) return;
    try {
      this.#replicated.log.retain(retention, keeper);
    } catch (error) {
      this.#onFatal(error as Error);
    }
  }

  /** Returns the number of bytes taken. */
  #appendIfRoom(bytes: Buffer): number {
    this.#lacksRoom = !this.#replicated.hasRoomFor(bytes.length);
    return this.#lacksRoom ? 0 : this.#replicated.replica.appendFrames(bytes);
  }

  async #appendRest(bytes: Buffer): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      if (this.#lacksRoom) await sleep(this.#clock, ROOM_LOOK_MS);
      else await this.#replicated.replica.arenaFreed();
      if (this.#isLetGo || this.#isAbandoned) return;
      at += this.#appendIfRoom(bytes.subarray(at));
    }
  }

  /** Sets up a store that has just been opened. */
  #adoptStore(): void {
    const { log } = this.#replicated;
    this.#retainFrom = 0;
    this.#copy = undefined;
    this.#heldFrom = Number.POSITIVE_INFINITY;
    log.durableEverywhere = 0;
    log.onDeleted = (first) => {
      this.#listener.events?.onDeleted(first);
      if (this.#copy !== undefined && first > this.#copy.last + 1) this.#copy.onLost();
    };
  }
}
