/**
 * Makes frames of turns, and committed writes of frames.
 *
 *   records of a turn → closeFrame → write → (sync) → committed advances → gated replies leave
 *
 * `committed` is the index of the newest frame that the replicator has committed (replicator.ts). A sync covers all frames
 * written before it started (group commit). With `always` a second one may start beside it (wal/log-syncs.ts). A failed write or
 * sync is fatal: no write is acknowledged after it.
 *
 * Clients that got their replies from one sync write again at once. If the next sync had already begun for other clients,
 * two groups would take turns, and each would wait for two syncs. So the next sync waits a moment, until as many records
 * have arrived as the last one committed. One or two clients do not wait: each gets a sync of its own.
 *
 * On the ring that wait is a sleep. And if all clients wait for the sync anyway, the event loop runs it itself: handing it
 * to another thread and back takes two wake-ups.
 *
 *   committed <= log.writtenIndex < log.openIndex
 */
import { assert } from "../../base/assert.ts";
import type { Clock, Timer } from "../../base/clock.ts";
import type { Log } from "../../wal/log.ts";
import { LogTime } from "../../wal/log-time.ts";
import { Hold } from "../units/hold.ts";
import { type Replicator, StandaloneReplicator } from "./replicator.ts";

export type SyncPolicy = "always" | "everysec" | "no";

const SYNC_INTERVAL_MS = 1000;
const STILL_MS = 500;
/** A sync stops waiting for more records after this many turns without a new one … */
const QUIET_TURNS_MAX = 20;
/** … or after the duration of this many syncs. */
const GATHER_SYNCS_MAX = 2;
/** A sync waits for no fewer records. */
const GATHER_RECORDS_MIN = 3;
/** A turn of the ring sleeps, and counts as this many. */
const RING_TURN_WEIGHT = 10;
/** After a slower sync, the next one runs on another thread. */
const BLOCKING_SYNC_MS_MAX = 2;

export interface CommitEffects {
  readonly clock: Clock;
  /** Called after `committed`, or the log's durable index, has advanced. */
  onCommitted(): void;
  /** Called when a write or sync of the log has failed. Must end the process. */
  onFatal(error: Error): void;
}

/** A closed frame of this node's log. */
export interface PendingFrame {
  readonly index: number;
  readonly segment: number;
  /** Offset of its end in the segment. */
  readonly end: number;
  /** Sequence of the record after its last. */
  readonly nextSequence: number;
}

export class CommitPipeline {
  readonly #log: Log;
  readonly #effects: CommitEffects;
  #policy: SyncPolicy;
  #replicator: Replicator = new StandaloneReplicator((index) => this.commit(index));
  #isReplicated = false;
  #isTurnScheduled = false;
  /** The running syncs, oldest first, and the index that the newest one covers. */
  readonly #syncs: Promise<void>[] = [];
  #syncingIndex = 0;
  #failed = false;
  #hasDiskFailed = false;
  readonly #ticker: Timer;
  /** Closed frames that are not committed, oldest first. */
  readonly #pending: PendingFrame[] = [];
  #committedSegment: number;
  #committedEnd: number;
  /** Sequence that the next record had when the newest committed frame was closed. */
  #committedSequence: number;
  /** The same for the newest written frame. The next sync starts when it reaches #gatherSequence. */
  #writtenSequence: number;
  #gatherSequence = 0;
  /** #writtenSequence at the last turn, and the number of turns since it last grew. */
  #gatheredSequence = 0;
  #quietTurns = 0;
  #isGathering = false;
  /** Turns.sendCount after the replies of the last sync; −1 if clients were answered during that sync. */
  #sendCount = -1;
  /** The log's next sequence at the last tick. */
  #tickSequence = 0;
  /** Index of the newest committed frame. */
  committed: number;
  /** True on a replica: another node makes the frames. */
  isReceiving = false;
  /** While it is taken, the open frame has only the holder's records and stays open. */
  readonly hold = new Hold();
  /** Milliseconds on the monotonic clock at which the last sync ended, and how long it took. */
  lastSyncMs = 0;
  lastSyncDurationMs = 0;
  onSynced: ((durationMs: number) => void) | undefined = undefined;

  /** The clock for new frames and for expiry. */
  readonly time: LogTime;

  constructor(log: Log, policy: SyncPolicy, effects: CommitEffects) {
    this.#log = log;
    this.time = new LogTime(effects.clock, log);
    this.#policy = policy;
    this.#effects = effects;
    this.committed = log.writtenIndex;
    this.#committedSegment = log.active.number;
    this.#committedEnd = log.openFrameStart;
    this.#committedSequence = log.nextSequence;
    this.#writtenSequence = log.nextSequence;
    this.#ticker = effects.clock.every(SYNC_INTERVAL_MS, () => this.#tick());
  }

  get policy(): SyncPolicy {
    return this.#policy;
  }

  set policy(policy: SyncPolicy) {
    this.#policy = policy;
    if (policy === "always") this.#startSync();
    else this.#replicator.onDurable(this.#log.writtenIndex);
  }

  /** Hands the decision what is committed to a cluster. */
  set replicator(replicator: Replicator) {
    this.#replicator = replicator;
    this.#isReplicated = true;
  }

  /**
   * Frames up to this index may go into tables.
   *
   * In a cluster the other nodes may commit a frame that this node has not synced. After a power failure the tables must not
   * be ahead of the log, or the next frame of the writer would not follow it. A node by itself can go on after its tables.
   */
  get flushableIndex(): number {
    const { committed } = this;
    const needsSync = this.#isReplicated || this.#policy === "always";
    return needsSync ? Math.min(committed, this.#log.durableIndex) : committed;
  }

  /** The oldest sync in progress. */
  get syncing(): Promise<void> | undefined {
    return this.#syncs[0];
  }

  get isSyncing(): boolean {
    return this.#syncs.length > 0;
  }

  /** Whether the record at `offset` of segment `number` lies in a committed frame. Hot. */
  isCommitted(number: number, offset: number): boolean {
    if (number !== this.#committedSegment) return number < this.#committedSegment;
    return offset < this.#committedEnd;
  }

  /** The segment of the newest committed frame, and the offset at which that ends. */
  get committedPlace(): Pick<PendingFrame, "segment" | "end"> {
    return { segment: this.#committedSegment, end: this.#committedEnd };
  }

  /** Ends the turn once all sockets that are ready now have been served. Hot: called for every write. */
  schedule(): void {
    if (this.#isTurnScheduled) return;
    this.#isTurnScheduled = true;
    this.#effects.clock.immediate(this.#onTurnEnd);
  }

  readonly #onTurnEnd = (): void => {
    this.#isTurnScheduled = false;
    this.endTurn();
  };

  /** Closes the open frame if it has records, and writes all closed frames. */
  endTurn(): void {
    if (this.#failed || this.hold.isTaken) return;
    try {
      if (this.#log.hasOpenRecords || this.#hasToTellTime) this.closeFrame();
      this.#log.write();
      this.#writtenSequence = this.#log.nextSequence;
    } catch (error) {
      this.#fail(error as Error);
      return;
    }
    this.#replicator.onWritten(this.#log.writtenIndex);
    if (this.#policy === "always") this.#gather();
    else this.#replicator.onDurable(this.#log.writtenIndex);
  }

  /** Writes frames that another node has made, and syncs them as configured. */
  writeReceived(): void {
    if (this.#failed) return;
    try {
      this.#log.write();
    } catch (error) {
      this.#fail(error as Error);
      return;
    }
    if (this.#policy === "always") this.#startSync();
    else this.#replicator.onDurable(this.#log.writtenIndex);
  }

  /** Called when a replica has opened with all frames up to `frame` indexed. */
  commitApplied(frame: PendingFrame): void {
    this.isReceiving = true;
    this.#setCommitted(frame);
    this.committed = frame.index;
  }

  /** Called when a replica has indexed all frames up to `frame`, which are committed. */
  commitReceived(frame: PendingFrame): void {
    this.commitApplied(frame);
    this.#effects.onCommitted();
  }

  /** Called when a replica becomes the writer. `frames` are those that are not committed yet. */
  beginOwn(frames: readonly PendingFrame[]): void {
    this.isReceiving = false;
    this.#pending.push(...frames);
    this.#writtenSequence = this.#log.nextSequence;
  }

  /** Waits until no sync runs, and runs `action` then. By the time the promise resolves, a flush may have requested another. */
  async settle(action?: () => void): Promise<void> {
    do await (this.syncing ?? this.#log.syncingNames);
    while (this.isSyncing || this.#log.syncingNames !== undefined);
    action?.();
  }

  /** True after a failure or abandon(): no frame is closed or written any more. */
  get isStopped(): boolean {
    return this.#failed;
  }

  /** Stops without closing the open frame. The files stay as they are. */
  async abandon(): Promise<void> {
    this.#failed = true;
    this.#ticker.cancel();
    await this.settle();
  }

  /** Closes the open frame. endTurn() or a roll writes it. */
  closeFrame(): void {
    const log = this.#log;
    assert(!this.isReceiving, "a replica that writes");
    assert(!this.hold.isTaken, "a frame is closed within a held unit");
    log.closeFrame(this.time.nowMs());
    this.#pending.push({
      index: log.openIndex - 1,
      segment: log.active.number,
      end: log.openFrameStart,
      nextSequence: log.nextSequence,
    });
  }

  /** Whether the time stands still for replicas, which take it from the log, since no frame was written for a while. */
  get isTimeStill(): boolean {
    const { hasOpenRecords, clockMs } = this.#log;
    return this.#isReplicated && !hasOpenRecords && this.time.nowMs() - clockMs >= STILL_MS;
  }

  /**
   * Called when a reply depends on the time `nowMs`. The open frame records that time, even if it gets no records.
   * REQUIRES: room for a frame.
   */
  noteShown(nowMs: number): void {
    this.time.shownMs = nowMs;
    this.schedule();
  }

  get #hasToTellTime(): boolean {
    return !this.isReceiving && this.time.shownMs > this.#log.clockMs;
  }

  /** Writes a frame without records, for its time. REQUIRES: no open records, room for a frame. */
  tellTime(): void {
    this.closeFrame();
    this.endTurn();
  }

  /** Writes the open frame and requests a sync, whatever the policy. */
  sync(): void {
    this.endTurn();
    this.#startSync();
  }

  /** For shutdown: waits for the current sync, then writes and syncs everything. */
  async finish(): Promise<void> {
    this.#ticker.cancel();
    await this.settle(() => {
      if (this.#failed) return;
      if (this.#log.hasOpenRecords) this.closeFrame();
      this.#log.write();
      this.#log.syncNow();
      this.#replicator.onDurable(this.#log.writtenIndex);
    });
  }

  /** Requests a sync of the written frames, whatever the policy. */
  requestSync(): void {
    this.#startSync();
  }

  /** Frames up to this index are on this disk for good. */
  get settledIndex(): number {
    return Math.min(this.committed, this.#log.durableIndex);
  }

  #tick(): void {
    const log = this.#log;
    // During a pause no later frame calls the last ones durable.
    if (log.nextSequence === this.#tickSequence && !this.isSyncing && !this.#failed)
      log.markSynced(this.settledIndex).catch((error: Error) => this.#fail(error));
    this.#tickSequence = log.nextSequence;
    if (this.#policy === "everysec") this.#startSync();
  }

  get #canSync(): boolean {
    if (this.#failed) return false;
    if (!this.isSyncing) return true;
    if (this.#policy !== "always") return false;
    return this.#log.writtenIndex > this.#syncingIndex && this.#log.canSync;
  }

  /** Starts a sync when as many records have arrived as the last one committed, or after a short wait. */
  #gather(): void {
    if (!this.#canSync) return;
    if (this.#writtenSequence >= this.#gatherSequence) {
      this.#startSync(this.#mayBlock);
    } else if (!this.#isGathering) {
      this.#quietTurns = 0;
      this.#gatherOneTurn();
    }
  }

  #gatherOneTurn(): void {
    const { clock } = this.#effects;
    this.#isGathering = true;
    const missing = Math.max(1, this.#gatherSequence - this.#writtenSequence);
    if (clock.turns === undefined) clock.immediate(this.#onGatherTurn);
    else clock.turns.afterInput(missing, this.#onGatherTurn);
  }

  /**
   * Whether the event loop may run the next sync: the disk is fast, no work waits, and no client was answered since the last one.
   * Never in a cluster, where the other nodes can commit while this node's disk stalls.
   */
  get #mayBlock(): boolean {
    if (this.#isReplicated || this.isSyncing || this.lastSyncDurationMs > BLOCKING_SYNC_MS_MAX)
      return false;
    const { scheduler, turns } = this.#effects.clock;
    return !scheduler.hasWaiters && turns?.sendCount === this.#sendCount;
  }

  readonly #onGatherTurn = (): void => {
    this.#isGathering = false;
    if (!this.#canSync) return;
    const weight = this.#effects.clock.turns === undefined ? 1 : RING_TURN_WEIGHT;
    const isQuiet = this.#writtenSequence === this.#gatheredSequence;
    this.#quietTurns = isQuiet ? this.#quietTurns + weight : 0;
    this.#gatheredSequence = this.#writtenSequence;
    const waitedMs = this.#effects.clock.monotonicMs() - this.lastSyncMs;
    const waitsMs = this.lastSyncDurationMs * GATHER_SYNCS_MAX;
    if (this.#quietTurns >= QUIET_TURNS_MAX || waitedMs >= waitsMs) this.#startSync(this.#mayBlock);
    else this.#gatherOneTurn();
  };

  #startSync(isBlocking = false): void {
    if (!this.#canSync) return;
    if (this.#log.durableIndex === this.#log.writtenIndex) {
      this.#replicator.onDurable(this.#log.writtenIndex);
      return;
    }
    try {
      // The cut of zeros would give back the reserve's blocks, too.
      if (this.#policy === "always" && !this.#log.room.isLacking) this.#log.active.zeroAhead();
    } catch (error) {
      this.#fail(error as Error);
      return;
    }
    const startMs = this.#effects.clock.monotonicMs();
    const { turns } = this.#effects.clock;
    if (isBlocking) turns?.flush();
    const sendCount = turns?.sendCount;
    this.#syncingIndex = this.#log.writtenIndex;
    const sync: Promise<void> = this.#log.sync(isBlocking).then(
      (index) => {
        void this.#syncs.splice(this.#syncs.indexOf(sync), 1);
        this.#onSync(index, startMs, sendCount);
      },
      (error: Error) => {
        void this.#syncs.splice(this.#syncs.indexOf(sync), 1);
        this.#fail(error);
      },
    );
    this.#syncs.push(sync);
  }

  /** Called when frames up to `index` are durable. `sendCount` is from the start of their sync. */
  #onSync(index: number, startMs: number, sendCount: number | undefined): void {
    if (this.#hasDiskFailed) return;
    const { turns } = this.#effects.clock;
    this.lastSyncMs = this.#effects.clock.monotonicMs();
    this.lastSyncDurationMs = this.lastSyncMs - startMs;
    this.onSynced?.(this.lastSyncDurationMs);
    if (this.#policy !== "always") {
      this.#effects.onCommitted();
      return;
    }
    const sequence = this.#committedSequence;
    const { committed } = this;
    const hasReaders = turns === undefined || turns.sendCount !== sendCount;
    this.#replicator.onDurable(index);
    if (this.committed === committed) this.#effects.onCommitted();
    this.#sendCount = hasReaders ? -1 : turns.sendCount;
    const answered = this.#committedSequence - sequence;
    this.#gatherSequence = answered < GATHER_RECORDS_MIN ? 0 : this.#writtenSequence + answered;
    // Otherwise the replies would wait for the ring's next pass.
    turns?.flush();
    if (this.#log.writtenIndex > index) this.#gather();
  }

  /** Called by the replicator: frames up to `index` are committed. */
  commit(index: number): void {
    if (index <= this.committed) return;
    this.committed = index;
    while (this.#pending.length > 0 && this.#pending[0]!.index <= index) {
      this.#setCommitted(this.#pending.shift()!);
    }
    this.#effects.onCommitted();
  }

  #setCommitted(frame: PendingFrame): void {
    this.#committedSegment = frame.segment;
    this.#committedEnd = frame.end;
    this.#committedSequence = frame.nextSequence;
  }

  #fail(error: Error): void {
    if (this.#hasDiskFailed) return;
    this.#failed = this.#hasDiskFailed = true;
    this.#effects.onFatal(error);
  }
}
