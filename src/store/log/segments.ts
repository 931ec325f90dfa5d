/**
 * The life of a segment in memory.
 *
 *   active → frozen → flushing → flushed → retired
 *
 * The active segment takes records. A frozen segment is full. A flushed segment stays as a cache of recent writes until
 * its arena is needed.
 *
 * Segments form groups. A group is flushed as a whole once all its frames are committed, and only the newest record of
 * each key is written. A group therefore grows longer while the same keys are written again and again.
 *
 * The dirty images of a segment count towards its size, and are flushed with it (lsm/memtable/images.ts).
 *
 * A wide segment holds a frame that is longer than a segment (wide-units.ts). It ends its group and retires right after its
 * flush. A writer has one at a time.
 *
 * A heavy segment has the images of a long unit (MemorySegment.isHeavy). It leaves memory in the same way. While two are unflushed,
 * no further segment begins.
 */

import type { Clock } from "../../base/clock.ts";
import { releasePages } from "../../base/memory/memory-pages.ts";
import { STORED_SLOT_COUNT } from "../../base/slots/database.ts";
import type { Lsm } from "../../lsm/lsm.ts";
import type { FlushSource } from "../../lsm/memtable/flush-source.ts";
import { MemorySegment } from "../../lsm/memtable/memory-segment.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import type { Log } from "../../wal/log.ts";
import type { Arena, ArenaPool, Segment } from "../../wal/segment.ts";
import type { CommitPipeline } from "./commit-pipeline.ts";
import { rateDuringFlush } from "./flush-pace.ts";
import { KeyCounting } from "./key-counting.ts";
import type { KeyCounts } from "./key-counts.ts";
import { flushSourceOf, type Resident } from "./resident.ts";

export interface SegmentsParts {
  readonly clock: Clock;
  /** Deletes log files whose records are all in tables. */
  deleteLogsBefore(segment: Segment): void;
  readonly counts: KeyCounts;
  readonly lsm: Lsm;
  readonly memtable: Memtable;
  readonly pool: ArenaPool;
  /** Size of the wide arena for this node's own units. */
  wideBytes(): number;
  onFatal(error: Error): void;
  /** Called before a wide arena is taken: caches have to make room. */
  onWide(bytes: number): void;
  /** Called after the pool has grown to `segmentCount` arenas. */
  onExtended(segmentCount: number): void;
  /**
   * Called after a flush: arenas may be free, and counts have settled. `hadRoom` is false if the disk had no room for the
   * tables; writes are then refused until a flush succeeds.
   */
  onFlushed(hadRoom: boolean): void;
}

/** One is flushed while the next is written. */
const HEAVY_SEGMENTS_MAX = 2;
/** Segments flushed at once. */
const FLUSH_SEGMENTS_MAX = 8;
/** Arenas that a group leaves free besides those that fill during its flush: the active one, and one to be safe. */
const GROUP_SPARE = 2;
/** One arena in this many is kept for small writes while large values arrive faster than they are flushed. */
const RESERVE_DIVISOR = 4;
/** With more images than a segment's size divided by this, the rest of its arena is released. */
const RELEASE_DIVISOR = 8;
/** After a flush that found no room, every fifth call of retry() tries again: about every five seconds. */
const RETRY_CALLS = 5;
/** A recovered segment with less free room than this takes no more records. */
const RESUME_ROOM_BYTES = 64 * 1024;
/** The flushes of a smaller pool keep the marks few by themselves (key-counting.ts). */
const COUNT_AHEAD_POOL_BYTES = 192 * 1024 * 1024;
/** One call of resize() releases the arenas of at most so many bytes, or one. */
const RESIZE_BYTES_MAX = 64 * 1024 * 1024;

export class Segments {
  readonly #parts: SegmentsParts;
  /** Oldest first; the last one is active. */
  readonly #residents: Resident[] = [];
  readonly #spare: MemorySegment[] = [];
  #log: Log | undefined;
  #pipeline: CommitPipeline | undefined = undefined;
  readonly #counting: KeyCounting;
  #flushing: Promise<void> | undefined = undefined;
  #isClosing = false;
  #isDiskFull = false;
  /** True if a frozen segment is committed and waits only for a sync to be flushed. */
  #awaitsSync = false;
  #awaitedIndex = 0;
  #retryCalls = 0;
  /** The most arenas that the pool has had. */
  #countMax: number;
  /** The group of the active segment. */
  #group = 0;
  readonly #waiters: (() => void)[] = [];
  /** Units that cannot be refused, and wait until the log has room. They would use up its reserve. */
  readonly #roomWaiters: (() => void)[] = [];
  /** The commands that are refused since the log lacks room. */
  refused: "none" | "writes" | "deletions" = "none";
  #flushBeganMs = 0;
  #lastFlushMs = 0;
  #failure: Error | undefined = undefined;
  /** True while a replica indexes frames in slices. */
  isIndexing = false;
  flushCount = 0;
  /** How often a unit has waited because flushes were behind. */
  stallCount = 0;
  /** Called with each wait of a unit for an arena. */
  onStall: ((wait: Promise<void>) => void) | undefined = undefined;
  /** Does flushAll() at a replica, whose log may have frames that are not indexed yet. */
  flushReceived: (() => void) | undefined = undefined;

  constructor(parts: SegmentsParts) {
    this.#parts = parts;
    this.#countMax = parts.pool.count;
    this.#counting = new KeyCounting(parts, this, (residents) => this.#onCounted(residents));
    parts.counts.unflushed = () => this.unflushed.map((resident) => resident.memory);
  }

  /** Called after recovery. From then on only committed segments are flushed. */
  bind(log: Log, pipeline: CommitPipeline): void {
    this.#log = log;
    this.#pipeline = pipeline;
  }

  /** Segments whose records are not in tables, oldest first. */
  get unflushed(): Resident[] {
    return this.#residents.filter((resident) => resident.phase !== "flushed");
  }

  /** Whether all records of a resident segment are in tables too. */
  isFlushed(memory: MemorySegment): boolean {
    for (const resident of this.#residents) {
      if (resident.memory === memory) return resident.phase === "flushed";
    }
    return false;
  }

  /** Starts no more flushes; resolves when none is in progress. */
  async close(): Promise<void> {
    this.#isClosing = true;
    while (this.#flushing !== undefined || this.#counting.running !== undefined)
      await (this.#flushing ?? this.#counting.running);
  }

  /**
   * Marks recovered segments as flushed if tables hold their records: the last process ended before it deleted their
   * files. `partlyApplied` is a segment of which no record may have been indexed yet.
   */
  markFlushedBefore(sequence: number, partlyApplied?: Segment): void {
    for (const resident of this.#residents) {
      const { firstSequence, recordCount } = resident.memory;
      if (resident.segment === partlyApplied && firstSequence >= sequence) continue;
      const isEmpty = recordCount === 0 && firstSequence < sequence;
      if (isEmpty || firstSequence + recordCount <= sequence) resident.phase = "flushed";
    }
  }

  /** Whether records can still be appended to this recovered segment. */
  canResume(segment: Segment): boolean {
    const last = this.#residents.at(-1);
    return (
      last?.segment === segment &&
      last.phase === "active" &&
      !last.memory.isFull(segment.end) &&
      segment.end + RESUME_ROOM_BYTES < segment.arena.segmentBytes
    );
  }

  /** Returns the segment that follows the recovered ones. Without room for it, the last one stays active if it can: that is enough for reads. */
  rollAtStart(log: Log, arena: Arena): Segment | undefined {
    const last = this.#residents.at(-1);
    if (last === undefined || last.segment !== log.segments.at(-1)) return log.roll(arena);
    const { segment, memory, phase } = last;
    const isEmpty = segment.recordCount === 0 && memory.firstSequence === log.nextSequence;
    if (segment.arena.isWide || !(phase === "active" || isEmpty)) return log.roll(arena);
    const next = log.tryRoll(arena);
    if (next !== undefined) return next;
    this.arenas.give(arena);
    last.phase = "active";
    log.resume(segment);
    return undefined;
  }

  get residents(): readonly Resident[] {
    return this.#residents;
  }

  /** Whether few arenas are free until the current flush ends. */
  get isShort(): boolean {
    if (this.#flushing === undefined || this.#isClosing) return false;
    const free = this.#freeArenas;
    return free * RESERVE_DIVISOR < free + this.unflushed.length;
  }

  /** The duration of the last flush, or of the current one if that is longer. */
  get flushMs(): number {
    const runningMs = this.isFlushing ? this.#parts.clock.monotonicMs() - this.#flushBeganMs : 0;
    return Math.max(this.#lastFlushMs, runningMs);
  }

  /** The rate of the log and of the copies for edits at which the free arenas last until the current flush ends; Infinity if enough are free. */
  get allowedBytesPerMs(): number {
    if (this.#flushing === undefined) return Number.POSITIVE_INFINITY;
    const { clock, lsm, pool } = this.#parts;
    const { count, segmentBytes } = pool;
    let freeBytes = count * segmentBytes;
    let logBytes = 0;
    let usedBytes = 0;
    for (const { phase, segment, memory } of this.#residents) {
      if (phase === "flushed") continue;
      const bytes = segment.end + memory.imageBytes;
      if (phase === "active") freeBytes = Math.max(segmentBytes, freeBytes) - bytes;
      else freeBytes -= segmentBytes;
      logBytes += segment.end + memory.copiedBytes;
      usedBytes += bytes;
    }
    // Without any room the next unit waits for an arena.
    if (freeBytes <= 0 || usedBytes === 0) return Number.POSITIVE_INFINITY;
    const elapsedMs = clock.monotonicMs() - this.#flushBeganMs;
    const hasBegun = this.#residents.some(({ phase }) => phase === "flushing");
    const progress = hasBegun ? lsm.flushProgress : 0;
    const rate = rateDuringFlush(freeBytes, count * segmentBytes, elapsedMs, progress);
    // Images fill segments, too.
    return (rate * logBytes) / usedBytes;
  }

  get #freeArenas(): number {
    return Math.max(
      0,
      this.#residents.length - this.unflushed.length - this.#parts.pool.excessCount,
    );
  }

  /** Whether the last flush, or the log, found no room on the disk. Both wait for retry(). */
  get isDiskFull(): boolean {
    return this.#isDiskFull || this.#log?.room.isLacking === true;
  }

  get isClosing(): boolean {
    return this.#isClosing;
  }

  get isFlushing(): boolean {
    return this.#flushing !== undefined;
  }

  /** The flush in progress. */
  get flushing(): Promise<void> | undefined {
    return this.#flushing;
  }

  /** Resolves when a hold ends that leaves a unit half indexed; undefined without one. A writer may yet take it back. */
  get heldUnit(): Promise<void> | undefined {
    const isWriting = this.isIndexing || this.#pipeline?.isReceiving === false;
    return isWriting ? this.#pipeline!.hold.released : undefined;
  }

  /** Whether a flush runs, or waits for a sync or for room on the disk. */
  get isBusy(): boolean {
    return this.#flushing !== undefined || this.#awaitsSync || this.#isDiskFull;
  }

  /** Whether the event loop may resolve marks of the segment now: the Worker does not read them. */
  maySettle(resident: Resident): boolean {
    return resident.phase !== "flushing" && !this.#counting.reads(resident);
  }

  /** Counts the keys of each slot exactly, as of some moment during the call. May take long; flushes go on meanwhile. */
  countKeys(): Promise<Float64Array> {
    return this.#counting.run();
  }

  /** Estimates how many bytes of tables a flush of everything would make obsolete. May take as long as countKeys(). */
  replacedBytes(): Promise<number> {
    return this.#counting.replacedBytes();
  }

  #onCounted(residents: readonly Resident[]): void {
    for (const resident of residents) if (!this.#residents.includes(resident)) this.#free(resident);
    this.#wake();
  }

  /** Makes a new or recovered segment the active one. The caller indexes its records. */
  adopt(segment: Segment, firstSequence: number): MemorySegment {
    for (const resident of this.#residents) {
      if (resident.phase === "active") resident.phase = "frozen";
    }
    this.#releaseRest(this.#residents.at(-1));
    if (this.#isGroupDone()) this.#group++;
    const memory =
      this.#spare.pop() ?? new MemorySegment(this.#parts.pool.segmentBytes, STORED_SLOT_COUNT);
    memory.attach(segment, firstSequence, this.#group);
    this.#residents.push({ segment, memory, phase: "active" });
    this.#parts.memtable.activate(memory);
    return memory;
  }

  /** Gives back the end of an arena whose segment has ended early, since its images take that memory. */
  #releaseRest(resident: Resident | undefined): void {
    if (resident === undefined) return;
    const { arena, end } = resident.segment;
    if (resident.memory.imageBytes > arena.segmentBytes / RELEASE_DIVISOR)
      releasePages(arena.bytes.subarray(end));
  }

  /** Closes the active segment and starts the next. Returns false if no arena can be freed, no file can be created, or the store is held. */
  roll(): boolean {
    if (this.heldUnit !== undefined) return false;
    const arena = this.takeArena();
    if (arena === undefined) {
      this.stallCount++;
      this.maybeFlush();
      return false;
    }
    return this.#rollInto(arena);
  }

  #rollInto(arena: Arena, isUrgent = false): boolean {
    const log = this.#log!;
    const hasImages = this.#parts.memtable.active.imageBytes > 0;
    const segment = log.tryRoll(arena, hasImages, isUrgent);
    if (segment === undefined) this.#parts.pool.give(arena);
    else this.adopt(segment, log.nextSequence);
    this.maybeFlush();
    return segment !== undefined;
  }

  /**
   * Starts the next segment for a unit, or returns what the unit must wait for before it tries again.
   *
   * A unit that deletes (`isFreeing`) gets an extra arena if the disk is full.
   */
  next(isFreeing: boolean): Promise<void> | undefined {
    if (this.roll()) return undefined;
    if (this.#log!.room.isLacking && this.heldUnit === undefined)
      return this.#nextWithoutRoom(isFreeing);
    // On a full disk no arena becomes free until something is deleted.
    const mayExtend = isFreeing && this.#isDiskFull && this.arenas.extraCount === 0;
    return mayExtend && this.#rollInto(this.extend()) ? undefined : this.#stall();
  }

  /** A deletion gets the log's reserve. Any other command runs again, and is refused then. */
  #nextWithoutRoom(isFreeing: boolean): Promise<void> | undefined {
    // After an empty segment another one would not help.
    if (isFreeing && this.#log!.active.lastIndex > 0) {
      const arena = this.takeArena() ?? (this.arenas.extraCount === 0 ? this.extend() : undefined);
      if (arena !== undefined && this.#rollInto(arena, true)) {
        this.#parts.onFlushed(false);
        return undefined;
      }
    }
    if (this.refused === "deletions")
      return new Promise((resolve) => this.#roomWaiters.push(resolve));
    this.refused = isFreeing || this.refused === "writes" ? "deletions" : "writes";
    this.#parts.onFlushed(false);
    return Promise.resolve();
  }

  #stall(): Promise<void> {
    const wait = this.arenaFreed();
    this.onStall?.(wait);
    return wait;
  }

  /** As next(), for a unit that has to begin a frame in a wide segment. */
  nextWide(): Promise<void> | undefined {
    const log = this.#log!;
    this.#pipeline!.endTurn();
    const bytes = this.#parts.wideBytes();
    const { isWide, bytes: activeBytes } = log.active.arena;
    if (isWide && log.hasRoomForFrame) {
      if (activeBytes.length >= bytes) return undefined;
      // maxmemory has been raised.
      if (this.roll()) this.#pipeline!.tellTime();
    }
    this.endWide();
    // The unit's earlier runs have filled the rest of one or two segments.
    for (const { segment } of this.#residents) segment.arena.release(segment.end);
    this.#parts.onWide(bytes);
    const isShrinking = this.#parts.pool.excessCount > 0 && this.isFlushing;
    const arena = isShrinking ? undefined : this.takeArena(bytes);
    if (arena === undefined) {
      this.stallCount++;
      return this.#stall();
    }
    return this.#rollInto(arena) ? undefined : this.#stall();
  }

  /**
   * Ends a wide segment that takes no more frames, so that it is flushed. An empty frame follows it: then replicas end theirs,
   * its file can go, and no checkpoint needs its frame. REQUIRES: this node is the writer; no unit is open.
   */
  endWide(): void {
    const log = this.#log!;
    const { arena, end } = log.active;
    // A unit that was taken back may have left its file.
    if ((arena.isWide && end > arena.segmentBytes) || arena.swap !== undefined) {
      this.#pipeline!.endTurn();
      if (this.roll()) this.#pipeline!.tellTime();
    }
    this.#retireWide();
    if (this.#parts.pool.hasWideInUse) this.maybeFlush();
  }

  /** The arena in which the open unit has gone beyond the size of a segment. */
  get growingWide(): Arena | undefined {
    const { arena, end } = this.#log!.active;
    return end > arena.segmentBytes && this.#log!.hasRoomForFrame ? arena : undefined;
  }

  /** Whether a wide frame is written, so that a flush will soon free its memory. */
  get isWideLeaving(): boolean {
    const isWritten = ({ segment }: Resident) => segment.writtenEnd > segment.arena.segmentBytes;
    return !this.#isDiskFull && this.#residents.some(isWritten);
  }

  /** Retires the wide and heavy segments that are flushed. Segments retire in order, so the earlier ones go too. */
  #retireWide(): void {
    if (this.heldUnit !== undefined) return;
    const isDone = (resident: Resident) => resident.phase === "flushed" && isOversize(resident);
    while (this.#residents.slice(0, -1).some(isDone)) this.#retire(this.#residents.shift()!);
  }

  #retireFlushed(): void {
    const residents = this.#residents;
    while (residents.length > 1 && residents[0]!.phase === "flushed")
      this.#retire(residents.shift()!);
  }

  /** Gives up the memory of all segments, in several calls: they have to be flushed first. REQUIRES: no command is running. */
  vacate(): void {
    if (this.#pipeline!.hold.isTaken || this.#isClosing) return;
    const { pool } = this.#parts;
    this.#retireFlushed();
    pool.releaseFree();
    if (!pool.hasWideInUse && this.unflushedBytes > pool.segmentBytes / 2) this.flushAll();
  }

  #takeWide(bytes: number): Arena | undefined {
    this.#retireFlushed();
    return this.#parts.pool.hasWideInUse ? undefined : this.extend(bytes);
  }

  /** Whether the images exceed the whole pool. That takes heavy segments, or the log of a node with larger ones. */
  get hasTooManyImages(): boolean {
    const { pool } = this.#parts;
    const bytes = this.#residents.reduce((sum, { memory }) => sum + memory.imageBytes, 0);
    return this.#residents.length > 1 && bytes > pool.segmentBytes * this.#countMax;
  }

  get #heavyCount(): number {
    return this.unflushed.filter(({ memory }) => memory.isHeavy).length;
  }

  /** Takes a free arena of at least `bytes`, or that of the oldest flushed segment. */
  takeArena(bytes = 0): Arena | undefined {
    if (bytes > this.#parts.pool.segmentBytes) return this.#takeWide(bytes);
    // Recovery flushes by hasTooManyImages.
    if (this.#log !== undefined && this.#heavyCount >= HEAVY_SEGMENTS_MAX) return undefined;
    while (this.hasTooManyImages && this.#residents[0]!.phase === "flushed")
      this.#retire(this.#residents.shift()!);
    const arena = this.#parts.pool.take();
    if (arena !== undefined) return arena;
    while (this.#residents[0]?.phase === "flushed") {
      const resident = this.#residents.shift()!;
      this.#retire(resident);
      // The pool keeps no arena that it was extended by, so there may still be none.
      const freed = this.#parts.pool.take();
      if (freed !== undefined) return freed;
      // The Worker still counts keys in this arena. Writers do not wait for it and get an extra arena.
      if (this.#counting.reads(resident)) return this.#parts.pool.extend();
    }
    return undefined;
  }

  /** Returns an arena beyond the configured number. For callers that cannot wait until one is free. */
  extend(bytes = 0): Arena {
    const { pool, wideBytes } = this.#parts;
    if (bytes > pool.segmentBytes) {
      this.#parts.onWide(bytes);
      // This node may become the writer while the segment is active.
      return pool.takeWide(Math.max(bytes, wideBytes()));
    }
    const arena = pool.extend();
    this.#parts.onExtended(pool.count + pool.extraCount);
    return arena;
  }

  /** Gives the pool `count` arenas. Segments beyond them are flushed, and retire in a later call. REQUIRES: no command is running. */
  resize(count: number): void {
    const { pool } = this.#parts;
    const hasGrown = count > pool.count;
    pool.resize(count);
    if (hasGrown) {
      this.#countMax = Math.max(this.#countMax, count);
      this.#parts.onExtended(count);
      this.#wake();
    }
    if (pool.excessCount <= 0 || this.#pipeline!.hold.isTaken || this.#isClosing) return;
    const residents = this.#residents;
    const keptMin = Math.max(1, residents.length - Math.ceil(RESIZE_BYTES_MAX / pool.segmentBytes));
    while (pool.excessCount > 0 && residents.length > keptMin && residents[0]!.phase === "flushed")
      this.#retire(residents.shift()!);
    this.#spare.length = 0;
    if (pool.excessCount > 0) this.maybeFlush();
  }

  /** Takes back the arena of a segment that was never adopted. */
  giveArena(segment: Segment): void {
    segment.isResident = false;
    this.#parts.pool.give(segment.arena);
    this.#wake();
  }

  #wake(): void {
    for (const resolve of this.#waiters.splice(0)) resolve();
  }

  get arenas(): ArenaPool {
    return this.#parts.pool;
  }

  /** Makes everything that waits for an arena try again now. */
  letGo(): void {
    for (const resolve of this.#roomWaiters.splice(0)) resolve();
    this.#wake();
  }

  /** Resolves when a flush has ended, so that next() or roll() can be tried again. */
  arenaFreed(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters.push(resolve);
      this.maybeFlush();
    });
  }

  /** Memory of the segments, as far as it has been written. */
  get writtenBytes(): number {
    return this.#residents.reduce(
      (sum, { segment, memory }) =>
        sum + Math.max(segment.end, memory.imageBytes, segment.arena.segmentBytes),
      0,
    );
  }

  /** Bytes of the log whose records are not in tables, and of their images. */
  get unflushedBytes(): number {
    return this.unflushed.reduce(
      (sum, { segment, memory }) => sum + segment.end + memory.imageBytes,
      0,
    );
  }

  /** Starts a flush of everything written so far, unless one runs already. */
  flushAll(): void {
    if (this.isBusy || this.#isClosing || this.#pipeline!.isStopped) return;
    if (this.#pipeline!.isReceiving) {
      this.flushReceived!();
      return;
    }
    this.#pipeline!.endTurn();
    if (this.roll()) this.report(this.flush());
  }

  /** Ends the process if `work` fails, unless the store is closing. */
  report(work: Promise<void>): void {
    work.catch((error: Error) => {
      if (!this.#isClosing) this.#parts.onFatal(error);
    });
  }

  /** Called after the commit index has grown or the log was synced: a flush may have become possible. */
  onCommitted(): void {
    const isSynced =
      this.#awaitsSync &&
      (!this.#pipeline!.isSyncing || this.#log!.durableIndex >= this.#awaitedIndex);
    if (this.#waiters.length > 0 || isSynced) this.maybeFlush();
    const { count, segmentBytes } = this.#parts.pool;
    if (this.#isClosing || count * segmentBytes < COUNT_AHEAD_POOL_BYTES) return;
    const { firstSequence, recordCount } = this.#parts.memtable.active;
    const counted = this.#counting.countAhead(firstSequence + recordCount);
    if (counted !== undefined) this.report(counted);
  }

  /**
   * Whether the group of the active segment ends with that segment. The more live records a group has, the longer its flush
   * takes: about one arena fills per segment of live records. That many arenas must still be free.
   */
  #isGroupDone(): boolean {
    let size = 0;
    let live = 0;
    for (const { memory } of this.#residents) {
      if (memory.group !== this.#group) continue;
      size++;
      live += memory.liveShare;
    }
    if (size === 0) return false;
    if (isOversize(this.#residents.at(-1)!)) return true;
    return size === FLUSH_SEGMENTS_MAX || size + live >= this.#parts.pool.count - GROUP_SPARE;
  }

  /** Flushes the oldest group if it is complete and committed. If no arena is free, flushes a part of a group. */
  maybeFlush(): void {
    if (!this.#isClosing && !this.#isDiskFull) this.#flushDue();
  }

  /** Called once a second. Tries a flush or a file again that found no room. */
  retry(): void {
    if (this.#log?.room.isLacking && !this.#isClosing) {
      this.#log.probeRoom();
      const { isLacking } = this.#log.room;
      if (this.refused !== "none") this.refused = isLacking ? "writes" : "none";
      if (isLacking) this.#wake();
      else this.letGo();
    }
    if (!this.#isDiskFull || this.#isClosing || this.#flushing !== undefined) return;
    if (++this.#retryCalls % RETRY_CALLS === 0) this.report(this.flush());
  }

  #flushDue(): void {
    const ready = this.#ready();
    const isShort = this.#parts.pool.freeCount === 0 && this.#residents[0]?.phase !== "flushed";
    const complete = ready.filter((resident) => this.#isComplete(resident, ready));
    if (complete.length > 0) this.report(this.#flush(complete));
    else if (isShort && ready.length > 0) this.report(this.#flush(ready));
  }

  /** Whether the resident's whole group is in `ready`, the oldest unflushed segments. */
  #isComplete(resident: Resident, ready: readonly Resident[]): boolean {
    const next = this.unflushed[ready.length];
    return next === undefined || next.memory.group !== resident.memory.group;
  }

  /** Flushes all segments that are frozen and committed. */
  flush(): Promise<void> {
    return this.#flush(undefined);
  }

  #flush(wanted: readonly Resident[] | undefined): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    if (this.#flushing !== undefined) return this.#flushing;
    const ready = wanted ?? this.#ready();
    if (ready.length === 0) return Promise.resolve();
    this.#flushBeganMs = this.#parts.clock.monotonicMs();
    this.#flushing = this.#run(ready).then(
      (hadRoom) => this.#finish(hadRoom),
      (error: Error) => this.#fail(error),
    );
    return this.#flushing;
  }

  /** Also rejects for callers that await the flush; otherwise they would start it again and again. */
  #fail(error: Error): never {
    this.#flushing = undefined;
    this.#failure = error;
    this.#parts.onFatal(error);
    this.#isClosing = true;
    throw error;
  }

  /** Returns false if the disk had no room for the tables. */
  async #run(ready: readonly Resident[]): Promise<boolean> {
    // No wait may come between the new tables and onFlushed(), so this one comes first.
    const prepared = this.#isClosing
      ? undefined
      : this.#log?.prepareDeletion(ready.at(-1)!.segment);
    if (prepared !== undefined) await this.#parts.lsm.diskCalls.background.watch(prepared);
    while (this.heldUnit !== undefined) await this.heldUnit;
    const deltas = new Float64Array(STORED_SLOT_COUNT);
    const sources = ready.map((resident) => {
      const source = flushSourceOf(resident);
      // A record may be overwritten by one that is not in this flush and could still be lost: then write both.
      return this.#isComplete(resident, ready) ? source : withoutDead(source);
    });
    for (const resident of ready) {
      resident.phase = "flushing";
      for (let slot = 0; slot < STORED_SLOT_COUNT; slot++) {
        deltas[slot]! += resident.memory.knownDeltas[slot]!;
      }
    }
    const before = this.#parts.lsm.baseCounts;
    const hadRoom = await this.#parts.lsm.flush(sources, deltas);
    while (this.heldUnit !== undefined) await this.heldUnit;
    for (const resident of ready) resident.phase = hadRoom ? "flushed" : "frozen";
    if (!hadRoom) return false;
    const after = this.#parts.lsm.baseCounts;
    this.#parts.counts.settleFlush(
      after.map((count, slot) => count - before[slot]! - deltas[slot]!),
    );
    const firstKept = this.#residents.find((resident) => resident.phase !== "flushed");
    if (firstKept !== undefined) this.#parts.deleteLogsBefore(firstKept.segment);
    this.flushCount++;
    return true;
  }

  #finish(hadRoom: boolean): void {
    this.#flushing = undefined;
    this.#lastFlushMs = this.#parts.clock.monotonicMs() - this.#flushBeganMs;
    this.#isDiskFull = !hadRoom;
    this.#parts.onFlushed(hadRoom);
    this.#retireWide();
    // If the disk had no room, these units wait again or are refused.
    this.#wake();
    this.maybeFlush();
  }

  #ready(): Resident[] {
    const flushable = this.#pipeline?.flushableIndex ?? Number.POSITIVE_INFINITY;
    const ready: Resident[] = [];
    this.#awaitsSync = false;
    for (const resident of this.#residents) {
      if (resident.phase === "flushed") continue;
      if (resident.phase !== "frozen") break;
      if (resident.segment.lastIndex > flushable) {
        this.#syncUpTo(resident.segment.lastIndex);
        break;
      }
      if (ready.push(resident) === FLUSH_SEGMENTS_MAX) break;
    }
    return ready;
  }

  /** Requests the sync that a committed segment still needs before its flush. With `appendfsync no` nothing else does. */
  #syncUpTo(index: number): void {
    const pipeline = this.#pipeline!;
    this.#awaitedIndex = index;
    this.#awaitsSync = index <= pipeline.committed;
    if (this.#awaitsSync) pipeline.requestSync();
  }

  #retire(resident: Resident): void {
    this.#parts.memtable.retire(resident.memory);
    resident.segment.isResident = false;
    if (!this.#counting.reads(resident)) this.#free(resident);
  }

  #free(resident: Resident): void {
    this.#parts.pool.give(resident.segment.arena);
    resident.memory.detach();
    this.#spare.push(resident.memory);
  }
}

function isOversize({ segment, memory }: Resident): boolean {
  return segment.arena.isWide || memory.isHeavy;
}

function withoutDead({ dead: _, ...source }: FlushSource): FlushSource {
  return source;
}
