/**
 * Work that the store does without being asked, driven by the clock:
 *
 *   - removes expired keys (expiry-rounds.ts)
 *   - evicts keys (eviction.ts)
 *   - slows writers down while merges are behind
 *   - refuses writes while the disk is nearly full
 *   - frees space while little is written (tidying.ts)
 *
 * A replica does only the part that needs no frame of its own. The writer removes expired keys for it, and writes a
 * frame with the time now and then while keys are going to expire.
 */

import type { Timer } from "../../base/clock.ts";
import { CorruptionError } from "../../base/errors.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import type { StoreParts } from "../store-parts.ts";
import type { Values } from "../types/strings/values.ts";
import { SUSPENDED } from "../units/interrupt.ts";
import { DATA_FULL, type EvictingStore, Eviction } from "./eviction.ts";
import { ExpiryRounds } from "./expiry-rounds.ts";
import { KeyRemover, type RemovingStore } from "./key-remover.ts";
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
const DISK_CHECK_MS = 1000;
/** The disk is short of space if less than this many times `minFreeDiskBytes` is free. */
const SHORT_FACTOR = 2;
/** Bytes that writers may write per millisecond at a write pressure of 0.5. More pressure allows less. */
const THROTTLED_BYTES_PER_MS = 128 * 1024;
const THROTTLE_MS_MAX = 50;
/** Factor of the pressure for large values, and the longest wait after each of their slices. */
const LARGE_PRESSURE = 4;
const LARGE_WAIT_MS_MAX = 50;
const SWEEP_INTERVAL_MS = 100;

/** What housekeeping asks of the store. */
interface KeptStore extends RemovingStore, EvictingStore {
  /** Undefined if this node is the writer. */
  readonly replica: unknown;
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
  readonly eviction: Eviction;
  readonly #diskTimer: Timer;
  readonly #sweepTimer: Timer;
  readonly #removals = new Set<Promise<void>>();
  #isClosing = false;
  readonly #tidying: Tidying;
  #isDiskShort = false;
  /** Free space on the disk at the last check, with the log that a backup would give up. */
  freeBytes = 0;
  /** The error reply for writes that add data; undefined if they are accepted. Set whenever one of the next two is. */
  refusal: string | undefined = undefined;
  /** The error reply for all other writes but deletions: pops, removals of elements, new expiries. */
  changeRefusal: string | undefined = undefined;
  /** The error reply for commands that only delete; undefined if they are accepted. */
  deletionRefusal: string | undefined = undefined;
  /** Writers wait for this while merges are behind; undefined if they need not wait. */
  throttled: Promise<void> | undefined = undefined;
  /** Bytes written to the log at the last throttle(), and bytes of large values since then, which logRoom() slows. */
  #writtenBytes = 0;
  #largeBytes = 0;
  /** Bytes that have been written, and for which writers have not waited yet. */
  #owedBytes = 0;

  constructor(parts: StoreParts, store: KeptStore, values: Values) {
    this.#parts = parts;
    this.#store = store;
    this.#values = values;
    this.#tidying = new Tidying(parts);
    const remover = new KeyRemover(parts, store, () => this.mayExpire);
    this.#remover = remover;
    this.eviction = new Eviction(parts, store, remover, () => this.mayWrite);
    this.#expiry = new ExpiryRounds(parts, store, remover);
    const { clock } = parts.options;
    this.#sweepTimer = clock.every(SWEEP_INTERVAL_MS, () =>
      this.#report(this.#expiry.sweepMemory()),
    );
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
    const space = this.#tidying.look(this.#isDiskShort);
    const diskBytes = this.freeBytes - this.#parts.options.minFreeDiskBytes();
    lsm.maintain(space, Math.min(diskBytes, this.eviction.calmBytes));
    segments.retry();
    this.eviction.tick();
    this.#evictIfDue();
    if (this.#store.replica !== undefined) return;
    this.#report(this.#expiry.sweepTables());
    if (pipeline.hold.isTaken) return;
    const { isNearLimit } = this.eviction;
    // Rounds of eviction do this work for a busy cache.
    if (!isNearLimit || space !== "busy") this.#tidying.tidy(space, !isNearLimit);
    if (!this.mayWrite) return;
    segments.endWide();
    this.#store.indexes.maintain();
    for (const chunks of this.#parts.replay.orphans.take()) void this.#values.hideStaged(chunks);
    if (pipeline.isTimeStill && this.#haveSomeTime(log.clockMs)) {
      if (log.hasRoomForFrame || segments.roll()) pipeline.tellTime();
    }
  }

  /** Whether there are records that expire after `clockMs`. */
  #haveSomeTime(clockMs: number): boolean {
    const { lsm, segments } = this.#parts;
    const isInMemory = segments.unflushed.some(({ memory }) => memory.latestExpiry > clockMs);
    return isInMemory || lsm.expiring(clockMs).leftMs > 0;
  }

  /**
   * Called after each commit. Delays writers so that they write no faster than the pressure allows. The rate falls to 0
   * as merges fall behind, so merges catch up before writers have to stop.
   */
  throttle(): void {
    // Deletions go on, and may fill the disk before the next check by the clock.
    if (this.refusal !== undefined || this.eviction.isFull) this.checkDisk();
    this.#evictIfDue();
    const { writtenBytes } = this.#parts.log;
    const bytes = writtenBytes - this.#writtenBytes - this.#largeBytes;
    this.#writtenBytes = writtenBytes;
    this.#largeBytes = 0;
    if (this.#pressure === 0 || bytes <= 0) return;
    this.#owedBytes += bytes;
    if (this.throttled !== undefined || this.#owedBytes <= this.#bytesPerMs) return;
    this.throttled = this.#hold().finally(() => {
      this.throttled = undefined;
    });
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

  async #hold(): Promise<void> {
    const { clock } = this.#parts.options;
    while (this.#pressure > 0 && this.#owedBytes > this.#bytesPerMs) {
      const bytesPerMs = this.#bytesPerMs;
      const waitMs = Math.min(THROTTLE_MS_MAX, this.#owedBytes / bytesPerMs);
      await new Promise<void>((resolve) => clock.after(waitMs, resolve));
      this.#owedBytes -= bytesPerMs * waitMs;
    }
    this.#owedBytes = 0;
  }

  /** The write pressure; 0 if writers are not to be slowed, whatever the tables need. */
  get #pressure(): number {
    const isOver = this.#isClosing || this.#store.isSuspended || this.refusal !== undefined;
    return isOver || this.#store.replica !== undefined
      ? 0
      : Math.max(this.#parts.lsm.writePressure, this.eviction.pressure);
  }

  /** The rate that the pressure allows. Its square covers the range from small records to large ones. */
  get #bytesPerMs(): number {
    return THROTTLED_BYTES_PER_MS * (1 / this.#pressure - 1) ** 2;
  }

  /**
   * Delays a large value after `bytes` of it have gone to the log. Large values leave some arenas to small writes, which
   * would otherwise wait for a flush, and they slow down earlier when merges are behind. Resolves in a later turn.
   */
  async logRoom(bytes = 0): Promise<void> {
    const { segments, lsm, options } = this.#parts;
    this.#largeBytes += bytes;
    await this.#store.nextTurn();
    while (segments.isShort && !this.#store.isSuspended) await segments.arenaFreed();
    const waitMs = Math.min(1, lsm.writePressure * LARGE_PRESSURE) * LARGE_WAIT_MS_MAX;
    if (waitMs > 0) await new Promise<void>((resolve) => options.clock.after(waitMs, resolve));
  }

  /** Whether the store may write without a client now, for example to remove an expired key. */
  get mayWrite(): boolean {
    const { replica, isSuspended } = this.#store;
    const isWriter = replica === undefined && !isSuspended && !this.#isClosing;
    // Removing expired keys frees space, so a refusal of writes alone does not stop it.
    return isWriter && this.deletionRefusal === undefined && !this.#parts.segments.isDiskFull;
  }

  /** Whether expired keys may be removed now. */
  get mayExpire(): boolean {
    return this.mayWrite && !this.#store.keepsExpired && !this.#parts.feedSources.areSome;
  }

  async #runOn(space: number, key: Buffer, action: () => void): Promise<void> {
    const removal = this.#store.runUnit(() => {
      this.#store.space = space;
      this.#store.select(key, 0, key.length);
      // Keys of a moving slot stay as they are.
      const { slotMoves } = this.#parts;
      const slot = this.#store.selectedSlot;
      if (!slotMoves.isMoving(slot) && !slotMoves.hasLeft(slot)) this.#hide(action);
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
   */
  runAside(space: number, key: Buffer, action: () => void): Promise<void> {
    const run = () => (this.mayWrite ? this.#runOn(space, key, action) : Promise.resolve());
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
      if (error instanceof CorruptionError) this.#parts.options.onDamage?.(error);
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
    // Without this, writers would wait forever for a merge or flush that has no room.
    const isStuck = segments.isDiskFull || (lsm.lacksRoom && lsm.writePressure >= 1);
    const unusedBytes = options.fileSystem.freeBytes(options.directory);
    const minFreeBytes = options.minFreeDiskBytes();
    const freeBytes = unusedBytes + (this.#parts.backupRoom?.look(unusedBytes, minFreeBytes) ?? 0);
    this.freeBytes = freeBytes;
    this.eviction.configure(freeBytes - minFreeBytes);
    // Evictions need room for their records, too.
    const isFull =
      freeBytes < minFreeBytes && !(this.eviction.canEvict && freeBytes >= DELETION_ROOM_BYTES);
    this.#isDiskShort = isStuck || lsm.lacksRoom || freeBytes < SHORT_FACTOR * minFreeBytes;
    const refusal = isStuck ? NO_TABLE_ROOM : isFull ? DISK_FULL : undefined;
    this.deletionRefusal =
      refusal !== undefined && freeBytes < DELETION_ROOM_BYTES ? NO_RECORD_ROOM : undefined;
    this.changeRefusal =
      this.deletionRefusal ?? (isStuck || freeBytes < CHANGE_ROOM_BYTES ? refusal : undefined);
    this.refusal =
      this.deletionRefusal ?? refusal ?? (this.eviction.isFull ? DATA_FULL : undefined);
  }
}
