/**
 * Work that the store does without being asked, driven by the clock:
 *
 *   - removes expired keys (expiry-rounds.ts)
 *   - evicts keys (eviction.ts)
 *   - slows writers down while flushes, merges or eviction are behind (throttle.ts)
 *   - takes back disk space that is held for others (disk-space.ts), then refuses writes while the disk is nearly full
 *   - frees space while little is written (tidying.ts)
 *   - watches the disk (disk-health.ts), and verifies all tables now and then (scrub.ts)
 *
 * A replica does only the part that needs no frame of its own. The writer removes expired keys for it, and writes a
 * frame with the time now and then while keys are going to expire.
 */

import type { Timer } from "../../base/clock.ts";
import { CorruptionError, DiskError } from "../../base/errors.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import { FORMAT_MAX } from "../../wal/frame.ts";
import { resumeSweep } from "../keyspace/value-types.ts";
import type { StoreParts } from "../store-parts.ts";
import type { Values } from "../types/strings/values.ts";
import { SUSPENDED } from "../units/interrupt.ts";
import { DiskHealth } from "./disk-health.ts";
import { DiskSpace } from "./disk-space.ts";
import { DATA_FULL, type EvictingStore, Eviction } from "./eviction.ts";
import { ExpiryRounds } from "./expiry-rounds.ts";
import { raiseWithFrame } from "./format-raise.ts";
import { KeyRemover, type RemovingStore } from "./key-remover.ts";
import { ManualCompaction } from "./manual-compaction.ts";
import { Scrub } from "./scrub.ts";
import { Throttle } from "./throttle.ts";
import { Tidying } from "./tidying.ts";

/** Free disk space that deletions need. Their records go to the log, and merges then free far more. */
const DELETION_ROOM_BYTES = 1024 * 1024;
/** Free disk space that pops and other changes need. They rewrite pages and values, and would take the room of deletions. */
const CHANGE_ROOM_BYTES = 8 * DELETION_ROOM_BYTES;
const DISK_FULL =
  "MISCONF Writes are refused: the disk is nearly full (min-free-disk). Delete keys or free some space; reads go on.";
const NO_TABLE_ROOM =
  "MISCONF Writes are refused: the disk has no room for the next table. Delete keys or free some space; reads go on.";
const NO_RECORD_ROOM =
  "MISCONF Writes are refused: the disk has no room for another record. Free some space; reads go on.";
const NO_LOG_ROOM =
  "MISCONF Writes are refused: the disk has no room for another file. Free some inodes or space; reads go on.";
const DISK_CHECK_MS = 1000;
/** The disk is short of space if less than this many times `minFreeDiskBytes` is free. */
const SHORT_FACTOR = 2;
const SWEEP_INTERVAL_MS = 100;
/** Keys whose work runAside() has put off: how many may wait, and how many are taken up in a second. */
const RETRIES_MAX = 1024;
const RESUMED_KEYS_MAX = 128;

/** What housekeeping asks of the store. */
interface KeptStore extends RemovingStore, EvictingStore {
  /** Undefined if this node is the writer. */
  readonly replica: { continueFlush(): void } | undefined;
  readonly isSuspended: boolean;
  keepsExpired: boolean;
  readonly selectedSlot: number;
  readonly indexes: { maintain(): void };
}

export class Housekeeping {
  /** True while an action of runAside() runs. */
  isAside = false;
  readonly #parts: StoreParts;
  readonly #store: KeptStore;
  readonly #values: Values;
  readonly #remover: KeyRemover;
  readonly #expiry: ExpiryRounds;
  readonly disk: DiskSpace;
  readonly health: DiskHealth;
  readonly scrub: Scrub;
  readonly eviction: Eviction;
  readonly #diskTimer: Timer;
  readonly #sweepTimer: Timer;
  readonly #removals = new Set<Promise<void>>();
  readonly #retries: (() => void)[] = [];
  #isClosing = false;
  readonly #tidying: Tidying;
  #isDiskShort = false;
  #hasRecordRoom = true;
  /** Free space on the disk at the last check, with the space that is held for others. */
  freeBytes = 0;
  /** The error reply for writes that add data; undefined if they are accepted. Set whenever one of the next two is. */
  refusal: string | undefined = undefined;
  /** The error reply for all other writes but deletions: pops, removals of elements, new expiries. */
  changeRefusal: string | undefined = undefined;
  /** The error reply for commands that only delete; undefined if they are accepted. */
  deletionRefusal: string | undefined = undefined;
  readonly throttle: Throttle;
  readonly compaction: ManualCompaction;

  constructor(parts: StoreParts, store: KeptStore, values: Values) {
    this.#parts = parts;
    this.#store = store;
    this.#values = values;
    this.disk = new DiskSpace(parts);
    this.health = new DiskHealth(parts, () => (this.refusal ?? DATA_FULL) !== DATA_FULL);
    this.scrub = new Scrub(parts);
    this.#tidying = new Tidying(parts);
    const remover = new KeyRemover(parts, store, () => this.mayExpire);
    this.#remover = remover;
    this.compaction = new ManualCompaction(parts);
    this.eviction = new Eviction(parts, store, remover, () => this.mayWrite);
    this.#expiry = new ExpiryRounds(parts, store, remover);
    this.throttle = new Throttle(parts, {
      takesWrites: () => this.#isWriter && this.refusal === undefined,
      isReplica: () => store.replica !== undefined,
      evictionPressure: () => this.eviction.pressure,
    });
    const { clock } = parts.options;
    this.#sweepTimer = clock.every(SWEEP_INTERVAL_MS, () => {
      this.health.look();
      this.#report(this.#expiry.sweepMemory());
    });
    this.#diskTimer = clock.every(DISK_CHECK_MS, () => this.checkDisk());
    this.checkDisk();
  }

  /** Starts no more work. Resolves when the current work has ended. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#diskTimer.cancel();
    this.#sweepTimer.cancel();
    await Promise.allSettled(this.#removals);
  }

  /** Called once a second. */
  maintain(): void {
    const { lsm, log, segments, pipeline } = this.#parts;
    const wanted = this.#tidying.look(this.#isDiskShort);
    // During a copy, a merge takes space and frees none.
    const space = this.disk.isCopying && this.refusal === undefined ? "busy" : wanted;
    const diskBytes = this.disk.unusedBytes - this.#parts.options.minFreeDiskBytes();
    lsm.maintain(space, Math.min(diskBytes, this.eviction.calmBytes));
    this.scrub.tick();
    this.throttle.look();
    segments.retry();
    this.compaction.tick(this.mayWrite);
    this.eviction.tick();
    this.#evictIfDue();
    const { replica } = this.#store;
    if (replica === undefined) this.#report(this.#expiry.sweepTables());
    else lsm.sweeps.restart();
    if (pipeline.hold.isTaken || this.#isClosing) return;
    replica?.continueFlush();
    const isFlushAwaited = lsm.refetcher.takeFlushRequest() || lsm.recount.awaitsFlush;
    if (isFlushAwaited && (replica !== undefined || this.mayWrite)) segments.flushAll();
    const { isNearLimit } = this.eviction;
    // Rounds of eviction do this work for a busy cache.
    if (!isNearLimit || space !== "busy") this.#tidying.tidy(space, !isNearLimit);
    if (!this.mayWrite) return;
    segments.endWide();
    this.#store.indexes.maintain();
    this.#resumeWork();
    if (pipeline.isTimeStill && this.#haveSomeTime(log.clockMs)) this.tellTime();
  }

  /** Raises the log to the latest format, with a frame. Returns false if that is not possible now. REQUIRES: no unit is open. */
  finalize(): boolean {
    const parts = this.#parts;
    return this.mayWrite && !parts.pipeline.hold.isTaken && raiseWithFrame(parts, FORMAT_MAX);
  }

  /** The format that a version has to read to open the directory. It is ahead of the log's if a raise was interrupted. */
  get directoryFormat(): number {
    return this.#parts.identity.format;
  }

  /** Writes a frame without records, if that is possible now. */
  tellTime(): void {
    const { log, pipeline, segments } = this.#parts;
    if (!this.mayWrite || pipeline.hold.isTaken || log.hasOpenRecords) return;
    if (log.hasRoomForFrame || segments.roll()) pipeline.tellTime();
  }

  /** Continues the work on keys that a restart, a failover, a move or a full disk has interrupted. */
  #resumeWork(): void {
    const { orphans, unswept } = this.#parts.replay;
    for (const chunks of orphans.take()) void this.#values.hideStaged(chunks);
    for (const retry of this.#retries.splice(0, RESUMED_KEYS_MAX)) retry();
    const resume = (): void => {
      if (this.#store.findAny()) resumeSweep(this.#store);
    };
    for (const { space, key } of unswept.take(RESUMED_KEYS_MAX)) {
      const run = (): void => void this.runAside(space, key, resume, run);
      run();
    }
  }

  #putOff(retry: (() => void) | undefined): void {
    // A replica leaves the work to its writer.
    if (retry === undefined || this.#store.replica !== undefined) return;
    if (this.#retries.length < RETRIES_MAX) this.#retries.push(retry);
  }

  /** Whether there are records that expire after `clockMs`. */
  #haveSomeTime(clockMs: number): boolean {
    const { lsm, segments } = this.#parts;
    const isInMemory = segments.unflushed.some(({ memory }) => memory.latestExpiry > clockMs);
    return isInMemory || lsm.expiring(clockMs).leftMs.some((ms) => ms > 0);
  }

  /** Writers wait for this while they are slowed; undefined if they need not wait. */
  get throttled(): Promise<void> | undefined {
    return this.throttle.commands.wait;
  }

  onCommitted(): void {
    // Deletions go on, and may fill the disk before the next check by the clock.
    if (this.refusal !== undefined || this.eviction.isFull || this.#areMergesStuck)
      this.checkDisk();
    else this.disk.onCommitted();
    this.#evictIfDue();
    this.throttle.onCommitted();
  }

  get #areMergesStuck(): boolean {
    const { lsm } = this.#parts;
    return lsm.lacksRoom && lsm.writePressure >= 1;
  }

  #evictIfDue(): void {
    if (this.#isClosing || !this.eviction.isDue) return;
    const round = this.eviction.run().then(() => this.checkLimits());
    this.#report(round);
  }

  /** Called after the size of the data or the settings of eviction have changed. */
  checkLimits(): void {
    if (this.#store.isSuspended) return;
    this.checkDisk();
    this.#evictIfDue();
  }

  /**
   * Delays a large value after `bytes` of it have gone to the log. Large values leave some arenas to small writes, which
   * would otherwise wait for a flush, and they keep to the rate of the merges. Resolves in a later turn.
   */
  async logRoom(bytes = 0): Promise<void> {
    const { segments } = this.#parts;
    const wait = this.throttle.chargeSlice(bytes);
    await this.#store.nextTurn();
    while (segments.isShort && !this.#store.isSuspended) await segments.arenaFreed();
    if (wait !== undefined) await wait;
  }

  get #isWriter(): boolean {
    return this.#store.replica === undefined && !this.#store.isSuspended && !this.#isClosing;
  }

  /** Whether the store may write without a client now, for example to remove an expired key. */
  get mayWrite(): boolean {
    // Removing expired keys frees space, so a refusal of writes alone does not stop it.
    return this.#isWriter && this.#hasRecordRoom && !this.#parts.segments.isDiskFull;
  }

  /** Whether expired keys may be removed now. */
  get mayExpire(): boolean {
    return this.mayWrite && !this.#store.keepsExpired && !this.#parts.feedSources.areSome;
  }

  async #runOn(space: number, key: Buffer, action: () => void, retry?: () => void): Promise<void> {
    const removal = this.#store.runUnit(() => {
      this.#store.space = space;
      this.#store.select(key, 0, key.length);
      // Keys of a moving slot stay as they are.
      const { slotMoves } = this.#parts;
      const slot = this.#store.selectedSlot;
      if (slotMoves.isMoving(slot)) this.#putOff(retry);
      else if (!slotMoves.hasLeft(slot)) this.#hide(action);
    });
    this.#removals.add(removal);
    await removal.finally(() => this.#removals.delete(removal));
  }

  #hide(action: () => void): void {
    const { keepsExpired } = this.#store;
    this.isAside = this.#store.keepsExpired = true;
    try {
      action();
    } finally {
      this.isAside = false;
      this.#store.keepsExpired = keepsExpired;
    }
  }

  /**
   * Runs `action` outside of any command, if this node may write. It changes how the key is stored, and nothing that a client can
   * see. Its writes break no WATCH and invalidate no client's cache, so it must not remove a key that has expired.
   * If the key may not be written now, `retry` is called in a later second.
   */
  runAside(space: number, key: Buffer, action: () => void, retry?: () => void): Promise<void> {
    const run = () =>
      this.mayWrite ? this.#runOn(space, key, action, retry) : this.#putOff(retry);
    // The caller may be in the middle of a batch.
    const done = this.#store
      .nextTurn(WorkGroup.UPKEEP)
      .then(run)
      .catch((error) => this.#remover.contain(error, space, key));
    this.#report(done);
    return done.catch(() => undefined);
  }

  #report(work: Promise<void>): void {
    work.catch((error: Error) => {
      if (error === SUSPENDED) return;
      // Damaged data stays as it is, so that it can be restored.
      if (error instanceof CorruptionError) this.#parts.lsm.noteDamage(error);
      else this.#parts.options.onFatal(error);
    });
  }

  /** Returns the bytes of tables that `max-data` and the disk would have room for after FLUSHALL. */
  measureRoom(): { readonly limitBytes: number; readonly diskBytes: number } {
    this.checkDisk();
    const { dataBytes, fullBytes } = this.eviction;
    const diskBytes = dataBytes + this.freeBytes - this.#parts.options.minFreeDiskBytes();
    return { limitBytes: fullBytes, diskBytes };
  }

  /** Decides from the free disk space and the settings whether writes are refused. */
  checkDisk(): void {
    const { lsm, options, segments } = this.#parts;
    try {
      this.disk.look();
    } catch (error) {
      // Giving way writes and removes files.
      if (!(error instanceof DiskError)) throw error;
      options.onFatal(error);
    }
    const { freeBytes, hasGivenWay } = this.disk;
    // Without this, writers would wait forever for a flush that has no room, or level 0 would grow without bound.
    const isStuck = segments.isDiskFull || (this.#areMergesStuck && !hasGivenWay);
    const minFreeBytes = options.minFreeDiskBytes();
    this.freeBytes = freeBytes;
    this.eviction.configure(freeBytes - minFreeBytes);
    // Evictions need room for their records, too.
    const isFull =
      freeBytes < minFreeBytes && !(this.eviction.canEvict && freeBytes >= DELETION_ROOM_BYTES);
    this.#isDiskShort = isStuck || lsm.lacksRoom || freeBytes < SHORT_FACTOR * minFreeBytes;
    const refusal = isStuck ? NO_TABLE_ROOM : isFull ? DISK_FULL : undefined;
    this.#setRefusals(refusal, isStuck);
  }

  /** `refusal` is the error for a disk that is short of room for tables. */
  #setRefusals(refusal: string | undefined, isStuck: boolean): void {
    const { log, options, segments } = this.#parts;
    const { room } = log;
    const { freeBytes } = this;
    const isNearEnd = refusal !== undefined && freeBytes < DELETION_ROOM_BYTES;
    const noRoom = isNearEnd ? NO_RECORD_ROOM : room.isLacking ? NO_LOG_ROOM : undefined;
    this.#hasRecordRoom = noRoom === undefined;
    // A replica set keeps its reserves for elections.
    const hasReserve = room.reserveBytes > 0 && options.replication === undefined;
    this.deletionRefusal = hasReserve && segments.refused !== "deletions" ? undefined : noRoom;
    this.changeRefusal = noRoom ?? (isStuck || freeBytes < CHANGE_ROOM_BYTES ? refusal : undefined);
    this.refusal = noRoom ?? refusal ?? (this.eviction.isFull ? DATA_FULL : undefined);
  }
}
