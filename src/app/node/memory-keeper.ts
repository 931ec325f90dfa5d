/**
 * Keeps the process within maxmemory. The account knows only the bytes that work has taken, so the keeper measures the whole:
 * that includes the runtime, its Workers, Lua, the buffers of replication, and garbage.
 *
 *     0 ─────────────── calm ──────────────── high ──────── full ──── maxmemory
 *       caches and the         they keep        they give way    no overdraft grows until they have
 *       log get their shares   their size
 *
 * The order of giving way: garbage, block cache and images, segments of the log, the filters of tables, and last compiled code. A wide
 * segment that finds no room beside its request is swapped to a file until the request is gone.
 */

import type { Timer } from "../../base/clock.ts";
import { AMPLE_BYTES, MemoryGuard } from "../../base/memory/memory-guard.ts";
import { watchPassing } from "../../base/memory/passing-buffer.ts";
import { freeSpares } from "../../base/memory/slab-pool.ts";
import { RestingTimers } from "../../base/process/resting-timers.ts";
import { unitBytesMaxOf } from "../../cluster/member/frame-shipper.ts";
import { LOADED_BYTES_MIN } from "../../config/memory-limit.ts";
import type { Store } from "../../store/store.ts";
import {
  ownImageBytes,
  SEGMENTS_MIN,
  type StoreCaches,
  segmentCountOf,
} from "../../store/upkeep/store-caches.ts";
import type { Arena } from "../../wal/segment.ts";
import { CacheSize } from "./cache-size.ts";
import { divideMemory, leastBytesOf, type MemoryPlan } from "./memory-plan.ts";
import type { NodeParts } from "./node-parts.ts";

const MIB = 1 << 20;
/** Sockets can bring a megabyte in half a millisecond. */
const INTERVAL_MS = 10;
/** The room above `high`, for what one turn and one storage job allocate: a share of maxmemory, and at least some bytes. */
const MARGIN_SHARE = 0.15;
const MARGIN_BYTES_MIN = 44 * MIB;
/** The distances of `calm`, of the mark from which the log gives way, and of `full` from maxmemory, in margins. */
const CALM_MARGINS = 1.3;
const LOG_MARGINS = 0.75;
const FULL_MARGINS = 0.6;
/** Looks after giving way before anything grows again, and between two steps of growth. */
const CALM_LOOKS = 50;
const GROWTH_LOOKS = 5;
/** Looks for which clients wait for a wide frame whose flush has not begun. Without a quorum it never begins. */
const WIDE_LOOKS_MAX = 200;
/** The distance from maxmemory, in margins, within which code gives way more often. */
const NEAR_MARGINS = 0.35;
/** The time between two releases of machine code, and the same near maxmemory. What is in use returns by some hundred page faults. */
const CODE_KEPT_MS = 2000;
const CODE_KEPT_MS_MIN = 20;
/** The time for which compiled code stays near maxmemory. After a drop, commands are slower for a second or two. */
const COMPILED_KEPT_MS = 20_000;
/** The same beside long work or thousands of sessions, if only the bytes count that are surely still to come. */
const COMPILED_KEPT_MS_MIN = 2000;
/** Code of this age goes as soon as the log has given all. Much of it is of earlier loads, and compiling needs room itself. */
const COMPILED_OLD_MS = 120_000;
/** A change of the process within a tenth of a second that counts as a sign of work. The garbage of an idle node reaches the least. */
const WORK_BYTES_MIN = 256 * 1024;
const WORK_ROOM_SHARE = 1 / 128;
/** The file is written within one turn. A process with longer wide segments has room for them. */
const SWAPPED_BYTES_MAX = 160 * MIB;
/** A session grows by so much when it begins to wait. Thousands can do so between two looks. */
const WAITING_SESSION_BYTES = 3 * 1024;
/** After a change of maxmemory, each cache frees so much at a look. */
const FOLLOW_BYTES = 8 * MIB;
/** Tables give way after so many exhausted looks in a row, since the allocator returns garbage only after 100 ms. They keep a share. */
const EXHAUSTED_LOOKS = 10;
const TABLES_KEPT_SHARE = 1 / 4;

export type KeeperParts = Pick<
  NodeParts,
  | "account"
  | "clock"
  | "config"
  | "directory"
  | "fileSystem"
  | "executor"
  | "logger"
  | "plan"
  | "processMemory"
>;

export class MemoryKeeper {
  readonly #parts: KeeperParts;
  readonly #guard: MemoryGuard;
  readonly #timers: RestingTimers;
  readonly #timer: Timer;
  #plan: MemoryPlan;
  #caches!: StoreCaches;
  #cacheSize!: CacheSize;
  #residentBytes = 0;
  /** #residentBytes at the last look for signs of work. */
  #restingBytes = 0;
  #looksLeft = 0;
  /** True while the caches and the log shrink to the shares of a new maxmemory. */
  #isFollowing = false;
  /** The remaining steps that fit the memtable's index to a new maxmemory. */
  #indexSteps: Iterator<void> | undefined = undefined;
  #exhaustedLooks = 0;
  #wideLooks = 0;
  #codeReleasedMs = Number.NEGATIVE_INFINITY;
  #compiledDroppedMs = Number.NEGATIVE_INFINITY;
  /** Each wide segment gets one try. */
  #maySwap = false;
  /** See MemoryGuard. The bytes that clients hold are added to it. */
  aimBytes = Number.POSITIVE_INFINITY;
  /** Called every few milliseconds of a long turn, and with `willPause` before a full collection. */
  onBusy: ((willPause: boolean) => void) | undefined = undefined;
  /** Called before each look, with the delay of its timer. A second timer would double the wake-ups of an idle server. */
  onTimer: ((lateMs: number) => void) | undefined = undefined;

  constructor(parts: KeeperParts, store: Pick<Store, "caches">) {
    this.#parts = parts;
    this.#plan = parts.plan;
    this.#guard = new MemoryGuard(parts.processMemory, this.#limitBytes);
    this.#guard.onFullDue = () => this.onBusy?.(true);
    this.#timers = new RestingTimers(parts.clock, () => this.#hasWork());
    this.adopt(store);
    this.#timer = this.#timers.every(INTERVAL_MS, (lateMs) => {
      this.onTimer?.(lateMs);
      this.#look();
    });
    parts.account.makeRoom = (bytes) => this.#makeRoom(bytes);
    watchPassing(() => this.#collect());
    // CONFIG SET runs within a unit, which may point into the caches.
    parts.config.onChange("maxmemory", () => queueMicrotask(() => this.#followLimit()));
  }

  /** Called when a client has sent something: memory may now grow fast. */
  wake(): void {
    this.#timers.wake();
  }

  /** Called for each new store. */
  adopt({ caches }: Pick<Store, "caches">): void {
    const { config, plan: firstPlan } = this.#parts;
    const plan = this.#plan;
    this.#caches = caches;
    this.#cacheSize?.stop();
    if (plan !== firstPlan) {
      const { segments } = caches;
      const { valueBytesMax, unitBytesMax: alone } = plan;
      const isAlone = !config.get("cluster-enabled");
      caches.limit({
        valueBytesMax,
        unitBytesMax: isAlone ? alone : unitBytesMaxOf(alone, segments.arenas.segmentBytes),
      });
      const { levelBaseBytes, onlyLevelBytes, tableMemoryBytes } = plan.tuning;
      caches.retune({
        levelBaseBytes: levelBaseBytes!,
        onlyLevelBytes: onlyLevelBytes!,
        tableMemoryBytes: tableMemoryBytes!,
      });
      this.#indexSteps = caches.shrinkIndex(this.#ownSegmentCount);
      this.#followPlan();
    } else this.#sizeCaches();
  }

  /** Takes a step towards the shares of the plan. Freeing gigabytes at once would stop the event loop for a second. */
  #followPlan(): void {
    const { segments, blocks, images } = this.#caches;
    const blockBytes = this.#plan.tuning.cacheBytes!;
    const imageBytes = ownImageBytes(this.#plan);
    const blockBytesMin = Math.min(blocks.slabBytes, blocks.capacityBytes) - FOLLOW_BYTES;
    const imageBytesMin = images.slabBytes - FOLLOW_BYTES;
    const { count, segmentBytes } = segments.arenas;
    const countMin = count - Math.ceil(FOLLOW_BYTES / segmentBytes);
    blocks.resize(Math.max(blockBytes, blockBytesMin));
    images.resize(Math.max(imageBytes, imageBytesMin));
    segments.resize(Math.max(this.#ownSegmentCount, countMin));
    this.#isFollowing =
      blockBytesMin > blockBytes || imageBytesMin > imageBytes || countMin > this.#ownSegmentCount;
    if (this.#isFollowing) this.wake();
    else this.#sizeCaches();
  }

  #sizeCaches(): void {
    const { config, processMemory } = this.#parts;
    this.#cacheSize = new CacheSize(this.#caches, processMemory, config.memoryBytes, this.#timers);
    if (config.get("engine-block-cache-percent") !== 0) this.#cacheSize.stop();
  }

  stop(): void {
    this.#timers.stop();
    this.#timer.cancel();
    watchPassing(undefined);
    this.#cacheSize.stop();
    this.#parts.account.makeRoom = () => undefined;
    this.#parts.account.isPoolClosed = false;
    this.#parts.account.setHeadroom(Number.POSITIVE_INFINITY, false);
  }

  get #limitBytes(): number {
    return Math.max(LOADED_BYTES_MIN, this.#parts.config.memoryBytes);
  }

  get #ownSegmentCount(): number {
    return segmentCountOf(this.#plan.segmentPoolBytes, this.#caches.segments.arenas.segmentBytes);
  }

  get #overdrawnBytes(): number {
    const { heldBytes, poolBytes } = this.#parts.account;
    return Math.max(0, heldBytes - poolBytes);
  }

  /** Returns the bytes that are free below the mark which is `margins` away from the limit. */
  #roomBelow(margins: number): number {
    const marginBytes = Math.max(MARGIN_BYTES_MIN, this.#limitBytes * MARGIN_SHARE);
    return this.#limitBytes - margins * marginBytes - this.#residentBytes;
  }

  #measure(): void {
    const { processMemory } = this.#parts;
    this.#residentBytes = processMemory.residentBytes() + (processMemory.lentBytes ?? 0);
  }

  #hasWork(): boolean {
    const { heldBytes, waitingCount } = this.#parts.account;
    const before = this.#restingBytes;
    this.#measure();
    this.#restingBytes = this.#residentBytes;
    const workBytes = Math.max(WORK_BYTES_MIN, this.#roomBelow(1) * WORK_ROOM_SHARE);
    return Math.abs(this.#residentBytes - before) > workBytes || heldBytes + waitingCount > 0;
  }

  #followLimit(): void {
    const { config, account, executor, logger } = this.#parts;
    const leastBytes = leastBytesOf(this.#caches.segments.arenas.segmentBytes);
    this.#plan = divideMemory(config);
    this.#guard.budgetBytes = this.#limitBytes;
    account.resize(config.memoryBytes);
    executor.limitMemory?.(this.#limitBytes);
    this.adopt({ caches: this.#caches });
    if (config.memoryBytes >= leastBytes) return;
    logger
      .child("server")
      .warn(
        {},
        `maxmemory is below the ${Math.ceil(leastBytes / MIB)}mb that this process needs under load: raise it, or see "Changing maxmemory" in docs/sizing.md`,
      );
  }

  #collect(): void {
    const { segments, blocks, images } = this.#caches;
    if (segments.growingWide !== undefined) this.#swap(segments.growingWide);
    this.onBusy?.(false);
    const cachedBytes = segments.writtenBytes + blocks.slabBytes + images.slabBytes;
    const swappedBytes = segments.growingWide?.swap === undefined ? 0 : segments.writtenBytes;
    // A forwarded value is in memory twice.
    this.#guard.aimBytes = this.aimBytes + 2 * this.#parts.account.heldBytes;
    this.#guard.look(cachedBytes - swappedBytes + this.#overdrawnBytes);
    this.#measure();
    // A process that is far above its limit would pay for ever, and gain nothing.
    if (this.#roomBelow(NEAR_MARGINS) < 0 && this.#roomBelow(-NEAR_MARGINS) > 0)
      this.#releaseCode(CODE_KEPT_MS_MIN);
  }

  #releaseCode(keptMs: number): void {
    const { clock, processMemory } = this.#parts;
    if (clock.monotonicMs() - this.#codeReleasedMs < keptMs) return;
    this.#codeReleasedMs = clock.monotonicMs();
    processMemory.releaseCode?.();
  }

  /** The file is made only if the disk then still has room for the log and the tables of the write. */
  #swap(arena: Arena): void {
    const { config, directory, fileSystem, processMemory } = this.#parts;
    arena.swap?.evict();
    if (arena.swap !== undefined || processMemory.swap === undefined) return;
    this.#measure();
    if (this.#roomBelow(FULL_MARGINS) > 0 || !this.#maySwap) return;
    this.#maySwap = false;
    if (fileSystem.freeBytes(directory) < config.get("min-free-disk") + 3 * arena.bytes.length)
      return;
    arena.swap = processMemory.swap(arena.bytes, directory);
  }

  #look(): void {
    const { account } = this.#parts;
    const { segments, images } = this.#caches;
    if (images.isDue) images.trim();
    if (this.#isFollowing) {
      this.#followPlan();
      return;
    }
    if (this.#indexSteps?.next().done === false) this.wake();
    this.#collect();
    // The bytes of an overdraft may not be resident yet. The margin has room for those of the pool.
    const swappedBytes = segments.growingWide?.swap?.byteLength ?? 0;
    const comingBytes = Math.max(this.#overdrawnBytes + account.lackedBytes, swappedBytes);
    const keptFreeBytes = comingBytes + account.sessionCount * WAITING_SESSION_BYTES;
    if (keptFreeBytes > this.#roomBelow(1)) this.#giveWay(keptFreeBytes);
    else if (--this.#looksLeft <= 0) this.#grow(keptFreeBytes);
    segments.resize(segments.arenas.count);
    const { count, excessCount } = segments.arenas;
    const isWideLeaving = this.#lookAtWide();
    const hasMore =
      count > SEGMENTS_MIN ||
      !this.#cacheSize.isEmpty ||
      (excessCount > 0 && segments.isFlushing) ||
      isWideLeaving;
    const headroomBytes = this.#roomBelow(FULL_MARGINS);
    const isTight = this.#looksLeft > GROWTH_LOOKS && count === SEGMENTS_MIN;
    const isPressing = (bytes: number): boolean =>
      isTight && bytes > headroomBytes && (bytes > account.portionBytes / 2 || isWideLeaving);
    // All clients would wait for a slow one that cannot be spilled. A spill asks for room for both its input and its reservation.
    account.isPoolClosed = isPressing(comingBytes) && account.canSpill(2 * account.heldBytes);
    const isPressed = isPressing(keptFreeBytes);
    if (isPressed) segments.vacate();
    account.isExhausted = !hasMore && headroomBytes < 0;
    this.#limitTables(hasMore ? 0 : -headroomBytes);
    account.setHeadroom(hasMore ? headroomBytes : Number.POSITIVE_INFINITY, isTight);
    if (!hasMore && this.#roomBelow(LOG_MARGINS) < comingBytes)
      this.#dropCompiled(comingBytes, isPressed);
  }

  /** Returns true if the memory of a wide frame will soon be free. */
  #lookAtWide(): boolean {
    const { isWideLeaving, isBusy } = this.#caches.segments;
    this.#wideLooks = isWideLeaving && !isBusy ? this.#wideLooks + 1 : 0;
    return isWideLeaving && this.#wideLooks < WIDE_LOOKS_MAX;
  }

  /** Has filters and indexes give up `lackingBytes` if that lack lasts. Without a lack they get their share, in steps if it is lower. */
  #limitTables(lackingBytes: number): void {
    const { tables } = this.#caches;
    const ownBytes = this.#plan.tuning.tableMemoryBytes!;
    this.#exhaustedLooks = lackingBytes > 0 ? this.#exhaustedLooks + 1 : 0;
    if (lackingBytes <= 0 || tables.bytesMax > ownBytes)
      tables.limit(Math.max(ownBytes, tables.bytes - FOLLOW_BYTES));
    else if (this.#exhaustedLooks % EXHAUSTED_LOOKS === 0)
      tables.limit(Math.max(ownBytes * TABLES_KEPT_SHARE, tables.bytes - lackingBytes));
  }

  #dropCompiled(comingBytes: number, isPressed: boolean): void {
    const { account, clock, processMemory } = this.#parts;
    const roomBytes = this.#roomBelow(NEAR_MARGINS);
    let keptMs = roomBytes < comingBytes ? COMPILED_KEPT_MS : COMPILED_OLD_MS;
    if (isPressed && roomBytes < Math.max(0, comingBytes - account.heldBytes))
      keptMs = COMPILED_KEPT_MS_MIN;
    if (clock.monotonicMs() - this.#compiledDroppedMs < keptMs) return;
    this.#compiledDroppedMs = clock.monotonicMs();
    this.onBusy?.(true);
    processMemory.dropCompiled?.();
  }

  #makeRoom(bytes: number): void {
    this.wake();
    this.#maySwap = bytes <= SWAPPED_BYTES_MAX;
    this.#measure();
    if (bytes <= this.#roomBelow(1)) return;
    this.#giveWay(bytes);
    this.#measure();
    // Most writes use little of their wide segment, and the guard looks while it fills.
    if (Math.min(bytes, AMPLE_BYTES) <= this.#roomBelow(FULL_MARGINS)) return;
    this.onBusy?.(true);
    this.#parts.processMemory.collect(true);
  }

  /** The log goes later than the caches: with fewer segments, flushes are small and merges hold up writers. */
  #giveWay(comingBytes: number): void {
    const { segments, images } = this.#caches;
    const { count, excessCount, segmentBytes } = segments.arenas;
    this.#looksLeft = CALM_LOOKS;
    const freedBytes = this.#cacheSize.shrink(comingBytes - this.#roomBelow(1));
    const restBytes = comingBytes - this.#roomBelow(LOG_MARGINS) - freedBytes;
    images.shrinkTo(images.capacityBytes);
    const fewer = Math.ceil(restBytes / segmentBytes) - Math.max(0, excessCount);
    if (fewer > 0) segments.resize(Math.max(SEGMENTS_MIN, count - fewer));
    if (restBytes <= 0) return;
    if (count === SEGMENTS_MIN) freeSpares();
    this.#releaseCode(CODE_KEPT_MS);
  }

  #grow(comingBytes: number): void {
    const { segments } = this.#caches;
    const { count, segmentBytes } = segments.arenas;
    this.#looksLeft = GROWTH_LOOKS;
    if (count < this.#ownSegmentCount && this.#roomBelow(1) - comingBytes > segmentBytes)
      segments.resize(count + 1);
    void this.#caches.tables.restoreFilter(this.#roomBelow(1) - comingBytes);
    if (this.#roomBelow(CALM_MARGINS) > comingBytes) this.#cacheSize.restore();
  }
}
