/**
 * The tables of one directory: point reads, scans, flushes of frozen memtables, compaction behind them.
 *
 *   find, iterator ──► Version (version.ts) ──► TableReader … BlockCache
 *   flush ──► StorageExecutor: tables of level 0, count deltas ──► edit (table-store.ts) ──► new Version
 *   after each edit: pick (compaction-picker.ts) ──► StorageExecutor ──► edit ──► …   (compactor.ts)
 *
 * Everything here runs on the event loop and never waits for the disk but in open(); jobs run in the executor.
 * Reads are synchronous and see one version per turn.
 */

import { assert } from "../base/assert.ts";
import type { CorruptionError } from "../base/errors.ts";
import { SPACE_COUNT, STORED_SLOT_COUNT } from "../base/slots/database.ts";
import type { Space } from "./compaction/compaction-pick.ts";
import { Compactor, type ReclaimGoal } from "./compaction/compactor.ts";
import { FarParts } from "./compaction/far-parts.ts";
import type { FullOutcome } from "./compaction/full-compaction.ts";
import { MergeDebt } from "./compaction/merge-debt.ts";
import { ITERATOR_LOOKUPS, WriteBurst } from "./compaction/write-burst.ts";
import { Corruption } from "./corruption.ts";
import type { NameSearch, RecordIterator } from "./keys/iterator.ts";
import type { KeyQuery, RecordView } from "./keys/order-key.ts";
import type { LsmOptions } from "./lsm-options.ts";
import { type ExpirySummary, summarizeExpiry } from "./manifest/expiry-summary.ts";
import { joined } from "./manifest/level-pieces.ts";
import { RangeDeletionSet } from "./manifest/range-deletion-set.ts";
import { covers, deletionEdit, hidesAll, uncovered } from "./manifest/range-deletions.ts";
import {
  committedSequenceOf,
  countsOf,
  LEVEL_COUNT,
  type RangeDeletion,
  storedCounts,
  type TableMeta,
  type VersionEdit,
  type VersionState,
} from "./manifest/version-edit.ts";
import { bytesOfSources, type FlushSource, logBytesOf } from "./memtable/flush-source.ts";
import { Recount } from "./recount.ts";
import type { BlockCache } from "./table/block-cache.ts";
import type { ReadPace } from "./table/read-pace.ts";
import { TableLayout } from "./table/table-layout.ts";
import type { TableMemory } from "./table/table-memory.ts";
import { FindStatus } from "./table/table-reader.ts";
import type { OutputOptions } from "./table/table-writer.ts";
import { TableRefetcher } from "./table-refetch.ts";
import { TableSweeps } from "./table-sweeps.ts";
import { completeTuning, type LsmTuning } from "./tuning.ts";
import { BlockLoads, type BlockWait } from "./versions/block-loads.ts";
import { TableStore } from "./versions/table-store.ts";
import { VisibleIterator } from "./versions/visible-iterator.ts";
import { runIfRoom } from "./worker/disk-room.ts";
import { newProgress, type StorageResult } from "./worker/storage-job.ts";

/** Each commit of a deletion compares all that the manifest lacks with each other. */
const DEFERRED_DELETIONS_MAX = 512;

/** Table ids that a job may use beyond what its bytes suggest: they may have been compressed to a hundredth. */
const SPARE_TABLE_IDS = 4096;
const PARALLEL_READS = 256;

export interface LevelInfo {
  readonly tables: number;
  readonly bytes: number;
  readonly records: number;
}

export interface LsmInfo {
  readonly levels: readonly LevelInfo[];
  /** Bytes of all tables before compression. */
  readonly plainBytes: number;
  readonly isCompacting: boolean;
  readonly runningCompactions: number;
  readonly pendingCompactionBytes: number;
  readonly flushBytesWritten: number;
  readonly compactionBytesRead: number;
  readonly compactionBytesWritten: number;
  readonly flushCount: number;
  readonly compactionCount: number;
  readonly level0Depth: number;
  readonly rangeDeletions: number;
  /** Filters and indexes of open tables. */
  readonly tableMemoryBytes: number;
  readonly cache: {
    readonly hits: number;
    readonly misses: number;
    readonly evictions: number;
    readonly slabBytes: number;
  };
}

export class Lsm {
  readonly #options: LsmOptions;
  readonly #tuning: LsmTuning;
  readonly #tables: TableStore;
  readonly #deletions = new RangeDeletionSet();
  readonly #compactor: Compactor;
  readonly #burst: WriteBurst;
  readonly #loads = new BlockLoads();
  readonly #flushProgress = newProgress();
  readonly layout: TableLayout;
  readonly debt: MergeDebt;
  readonly sweeps: TableSweeps;
  readonly corruption: Corruption;
  readonly refetcher: TableRefetcher;
  readonly recount: Recount;
  readonly farParts: FarParts;
  #surveying: Promise<void> | undefined = undefined;
  /** Positions at which all new tables are cut, so that each merge takes a small part of the data. */
  fixedCuts: readonly number[] = [];
  /** About how many bytes of tables resolveCounts() has read. */
  countBytesRead = 0;
  #baseCounts: Float64Array;
  /** Range deletions that the next edit makes durable, ascending by sequence. */
  #committing: RangeDeletion[] = [];
  #areDeletionsLeft = false;
  /** The calls of maintain() until deferDeletions() ends. */
  #deferredSeconds = 0;
  #flushing = false;
  #flushCount = 0;
  #flushBytesWritten = 0;
  #isResting = false;
  #closing = false;

  private constructor(options: LsmOptions) {
    this.#options = options;
    this.#tuning = completeTuning(options.tuning);
    this.#tables = new TableStore({
      fileSystem: options.fileSystem,
      directory: options.directory,
      tuning: this.#tuning,
      nowMicros: () => options.nowMicros(),
      onError: (error) => options.onError(error),
      nextTurn: () => options.nextTurn?.(),
      onInstalled: () => this.#onInstalled(),
      onUnused: (tableId) => this.#forget(tableId),
    });
    this.layout = new TableLayout(
      () => options.compression?.() ?? this.#tuning.compression,
      this.tables.map((table) => this.#tables.version.reader(table).properties),
    );
    this.#baseCounts = countsOf(this.#tables.state);
    this.#deletions.setCommitted(this.#tables.state.rangeDeletions);
    this.corruption = new Corruption(options, this.#tables);
    this.recount = new Recount(options, this.#tables, this.corruption);
    const onDamage = (error: CorruptionError) => this.noteDamage(error);
    this.sweeps = new TableSweeps(
      { ...options, onDamage },
      this.#tuning,
      this.#tables,
      this.corruption,
    );
    this.farParts = new FarParts({
      tables: this.#tables,
      seed: options.hashSeed,
      prefetch: (queries) => this.prefetch(queries),
    });
    this.#burst = new WriteBurst(this.#tuning);
    this.debt = new MergeDebt(this.#tuning, this.#burst, this.#tables.state.levels[0]!);
    this.#compactor = new Compactor({
      layout: this.layout,
      debt: this.debt,
      burst: this.#burst,
      farParts: this.farParts,
      corruption: this.corruption,
      tables: this.#tables,
      deletions: this.#deletions,
      ...options,
      onDamage,
      tuning: this.#tuning,
      // A busy store merges level 0 soon anyway.
      isOutdated: (table, level) =>
        (level > 0 || this.#isResting) && this.#isOutdated(table, level),
      outputOptions: (level, bytes, cuts) => this.#outputOptions(level, bytes, cuts),
      onError: (error) => this.#onError(error),
    });
    this.refetcher = new TableRefetcher(options, this.#tables, this.corruption, this.#compactor);
  }

  /** Reads the directory synchronously, and changes no file before begin(). Throws CorruptionError or DiskError. */
  static read(options: LsmOptions): Lsm {
    return new Lsm(options);
  }

  /** Does read() and begin(), for tables without a log. */
  static open(options: LsmOptions): Lsm {
    const lsm = new Lsm(options);
    lsm.begin();
    return lsm;
  }

  /** Removes stray files and starts merges. REQUIRES: the log is known to follow the tables. */
  begin(): void {
    this.#beginTables();
    this.#compactor.schedule();
  }

  #beginTables(): void {
    this.recount.mark();
    this.#tables.begin();
  }

  /** The error for a log that does not follow the tables, if the manifest has lost its last edit. */
  get lostEdit(): Error | undefined {
    return this.#tables.lostEdit;
  }

  get diskCalls(): TableStore["diskCalls"] {
    return this.#tables.diskCalls;
  }

  /** Everything with a lower sequence is in tables. */
  get flushedSequence(): number {
    return this.#tables.state.flushedSequence;
  }

  get committedSequence(): number {
    return committedSequenceOf(this.#tables.state);
  }

  /** Per slot the exact number of live keys as of flushedSequence. Replaced by each flush, never changed. */
  get baseCounts(): Float64Array {
    return this.#baseCounts;
  }

  /** From 0 to 1: how far merges are behind. */
  get writePressure(): number {
    return Math.min(1, this.debt.pressure);
  }

  /** Whether merges have met a damaged table, which they now leave out. */
  get hasDamage(): boolean {
    return this.corruption.blocksMerges;
  }

  /** Reports damage that work in the background has met, and has its table verified. */
  noteDamage(error: CorruptionError): void {
    this.#options.onDamage?.(error);
    this.corruption.suspect(error.path);
    this.sweeps.noteGap();
  }

  /** The share of its records that the running flush has written. */
  get flushProgress(): number {
    return this.#flushProgress[0]!;
  }

  /** While this is set, level 0 may grow deeper before writers are slowed. Reads are slower until it is merged. */
  set isBulkLoading(isLoading: boolean) {
    this.debt.isBulkLoading = isLoading;
  }

  /** Called after maxmemory has changed. All parts share the one object of tuning. */
  retune(sizes: Pick<LsmTuning, "levelBaseBytes" | "onlyLevelBytes" | "tableMemoryBytes">): void {
    Object.assign(this.#tuning, sizes);
  }

  get tableMemory(): Pick<TableMemory, "bytes" | "bytesMax" | "limit" | "restoreFilter"> {
    return this.#tables.memory;
  }

  get info(): LsmInfo {
    const { levels } = this.#tables.version;
    const cache = this.#tables.cache.counters;
    return {
      levels: levels.map(({ tables, bytes, recordCount }) => ({
        tables: tables.length,
        bytes,
        records: recordCount,
      })),
      plainBytes: this.#tables.version.plainBytes,
      ...this.#compactor.counters,
      flushBytesWritten: this.#flushBytesWritten,
      flushCount: this.#flushCount,
      rangeDeletions: this.#tables.state.rangeDeletions.length + this.#deletions.pending.length,
      tableMemoryBytes: this.#tables.memory.bytes,
      cache: {
        hits: cache.hits,
        misses: cache.misses,
        evictions: cache.evictions,
        slabBytes: cache.slabBytes,
      },
    };
  }

  get levels(): VersionState["levels"] {
    return this.#tables.state.levels;
  }

  /** All tables. */
  get tables(): readonly TableMeta[] {
    return joined(this.#tables.state.levels);
  }

  hasTable(id: number): boolean {
    return this.#tables.version.handles.has(id);
  }

  /** Records in tables that carry an expiry, for statistics. */
  expiring(nowMs: number): ExpirySummary {
    return summarizeExpiry(this.#tables.state.levels, nowMs);
  }

  /**
   * Hot. The newest record of the query's (key, sub-key): a tombstone is FOUND, a record that a range deletion
   * hides is ABSENT, COLD asks for prefetch(). When FOUND, `into` points into the block cache: valid until the
   * next read of tables.
   */
  find(query: KeyQuery, into: RecordView): FindStatus {
    this.#burst.lookupCount++;
    const status = this.#tables.version.find(query, into);
    // The newest record is hidden, so all older ones are.
    if (status === FindStatus.FOUND && into.sequence < this.#deletions.hidden[query.slot]!) {
      return FindStatus.ABSENT;
    }
    return status;
  }

  /** Whether a range deletion hides a record of this slot and sequence. */
  hides(slot: number, sequence: number): boolean {
    return sequence < this.#deletions.hidden[slot]!;
  }

  /**
   * Loads and pins what find() of these queries needs. Borrows the queries until it settles. Whatever version
   * is current then, the caller runs its command again from the start.
   */
  async prefetch(queries: readonly KeyQuery[]): Promise<void> {
    const { version } = this.#tables;
    const reads = queries.flatMap((query) =>
      version.candidates(query).map((reader) => ({ reader, query })),
    );
    // No others: of a store's thousands of tables a read concerns a few.
    const release = this.#tables.retain(reads.map(({ reader }) => reader));
    try {
      // Each read has a buffer of its own.
      for (let at = 0; at < reads.length; at += PARALLEL_READS) {
        const some = reads.slice(at, at + PARALLEL_READS);
        await Promise.all(some.map(({ reader, query }) => reader.prefetch(query)));
      }
    } finally {
      release();
    }
  }

  /** Adds the block to `wait` for which find() has just answered COLD. Returns false if the disk has enough to do without guesses. */
  loadMissed(wait: BlockWait): boolean {
    this.#loads.addMissed(this.#tables.version, wait);
    return !this.#loads.isCrowded;
  }

  /** What decides whether find() and iterators read synchronously. */
  get pace(): ReadPace {
    return this.#tables.pace;
  }

  /** The cache of blocks. It may be resized between two units. */
  get cache(): BlockCache {
    return this.#tables.cache;
  }

  /** Lets go of all blocks that prefetch() pinned. */
  unpin(): void {
    this.#tables.cache.unpinAll();
  }

  /**
   * The newest version of every (key, sub-key) in the tables, tombstones included, hidden ones not. Not positioned
   * before seek(). Valid for this turn only; any call may throw ColdReadError. `isGone`: slots of which everything is hidden.
   */
  iterator(isGone: (slot: number) => boolean = () => false, names?: NameSearch): RecordIterator {
    const { version } = this.#tables;
    const deletions = this.#deletions.inForce;
    this.#burst.lookupCount += ITERATOR_LOOKUPS;
    // A deletion of all keys hides whole tables until its frame is durable: passing over every record would take long.
    const isHidden = (table: TableMeta) => deletions.some((deletion) => hidesAll(deletion, table));
    const source = version.iterator(deletions.length === 0 ? undefined : isHidden, names);
    return new VisibleIterator(source, this.#deletions.hidden, isGone, async (cold) => {
      // Another version has other blocks: the caller starts again and finds out which.
      if (this.#tables.version !== version) return;
      const release = this.#tables.retain([{ id: cold.tableId }]);
      try {
        await cold.load();
      } finally {
        release();
      }
    });
  }

  /** The tables as the manifest names them now; their files stay until release(). REQUIRES: that is before close(). */
  snapshot(): { readonly state: VersionState; release(): void } {
    const { state } = this.#tables;
    return { state, release: this.#tables.retainAll() };
  }

  /** Keeps the file of a table that the manifest names now, until the returned function is called. */
  retain(table: { readonly id: number }): () => void {
    return this.#tables.retain([table]);
  }

  /** Hides lower sequences of slots [startSlot, endSlot) from reads at once. */
  addRangeDeletion(sequence: number, startSlot: number, endSlot: number): void {
    assert(startSlot < endSlot, "a range deletion covers a slot");
    const deletion = { sequence, startSlot, endSlot };
    // Recovery meets in the log what the manifest has, or has something newer in place of.
    if (this.#tables.state.rangeDeletions.some((committed) => covers(committed, deletion))) return;
    this.#deletions.add(deletion);
  }

  /** Undoes the last addRangeDeletion. REQUIRES: not committed. */
  removeRangeDeletion(sequence: number): void {
    this.#deletions.remove(sequence);
  }

  /**
   * Their frames are committed (ascending by sequence): makes them durable, and deletes the tables that they cover. While
   * an edit is being written, the next one gathers.
   */
  commitRangeDeletions(sequences: readonly number[]): void {
    if (sequences.length === 0) return;
    const asked = new Set(sequences);
    const committed = this.#deletions.pending.filter(({ sequence }) => asked.has(sequence));
    if (committed.length < asked.size) {
      const { rangeDeletions } = this.#tables.state;
      const isCommitted = rangeDeletions.some((other) => other.sequence >= sequences[0]!);
      assert(isCommitted, "a committed deletion was added");
    }
    if (committed.length === 0) return;
    const isAsked = this.#committing.length > 0;
    this.#committing = uncovered([...this.#committing, ...committed]);
    if (!isAsked) this.#storeDeletions();
  }

  /**
   * Keeps new deletions out of the manifest for so long, so that a flush can catch up with it. A short disk ends that.
   * An eviction does not: it stores them by a flush.
   */
  deferDeletions(seconds: number): void {
    this.#deferredSeconds = seconds;
  }

  /** Whether `bytes` may count tables that a deferred deletion has emptied. */
  get hasDeferredDeletions(): boolean {
    return this.#deferredSeconds > 0 && this.#deletions.pending.length > 0;
  }

  /** If the edit is deferred or finds no room, the log keeps the deletions until a later try or a flush. */
  #storeDeletions(): void {
    this.#areDeletionsLeft = false;
    const applied = this.#tables.apply((state) => {
      const due = this.#committing
        .splice(0)
        .filter(({ sequence }) => sequence >= state.flushedSequence);
      const change = deletionEdit(state.rangeDeletions, due);
      if (change.rangeDeletions.length === 0) return undefined;
      const edit = { added: [], removed: coveredTables(state, change.rangeDeletions), ...change };
      if (this.#deferredSeconds === 0 && this.#tables.hasRoomFor(edit)) return edit;
      this.#committing = due;
      this.#areDeletionsLeft = true;
      return undefined;
    });
    // The failure has been reported by the table store.
    applied.catch(() => undefined);
  }

  /**
   * Writes the sources (oldest first, all committed) as tables of level 0. Adds knownDeltas and what the tables
   * say about marked records to the counts. One at a time. Borrows the sources until it settles. False: there is no
   * room for the tables, and nothing has changed.
   */
  async flush(sources: readonly FlushSource[], knownDeltas: Float64Array): Promise<boolean> {
    assert(!this.#flushing, "one flush at a time");
    assert(sources.length > 0, "a flush has sources");
    const flushedSequence = this.#endOf(sources);
    // Recovery flushes a log that is longer than memory. Stray files may have the ids of the new tables.
    this.#beginTables();
    const { state } = this.#tables;
    const release = this.#tables.retainAll();
    this.#tables.noteFlush(flushedSequence);
    this.#flushing = true;
    this.#flushProgress[0] = 0;
    try {
      const output = this.#outputOptions(0, bytesOfSources(sources), this.#burst.flushCuts);
      const result = await runIfRoom(this.#options, {
        kind: "flush",
        sources,
        levels: state.levels,
        rangeDeletions: state.rangeDeletions,
        output,
        mergeShare: this.debt.mergeShare,
        keepsTombstones: this.refetcher.needsTombstones,
        progress: this.#flushProgress,
      });
      if (result === undefined) return false;
      this.#noteUnread(result, sources);
      this.recount.correct(result);
      await this.#tables.apply((current) =>
        this.#flushEdit(current, result, { knownDeltas, flushedSequence }),
      );
      this.#flushCount++;
      this.#burst.noteFlush(result.tables, result.replacedBytes);
      this.debt.noteFlush(logBytesOf(sources), result.bytesWritten);
      this.#flushBytesWritten += result.bytesWritten;
      return true;
    } catch (error) {
      this.#onError(error as Error);
      throw error;
    } finally {
      this.#flushing = false;
      release();
    }
  }

  /**
   * For each source the per-slot deltas of its marked records, as a flush would find them. Writes nothing. Takes long
   * where there are many tables; flushes go on.
   */
  async resolveCounts(sources: readonly FlushSource[]): Promise<Float64Array[]> {
    const result = await this.#resolve(sources, false);
    const { deltas, bytesRead } = result;
    this.#noteUnread(result, sources);
    this.countBytesRead += bytesRead;
    return sources.map((_, index) =>
      deltas.subarray(index * STORED_SLOT_COUNT, (index + 1) * STORED_SLOT_COUNT),
    );
  }

  /** Acts on the damage that a count of `sources` has met. */
  #noteUnread(
    { damagedIds = [], hasGuessed }: StorageResult,
    sources: readonly FlushSource[],
  ): void {
    for (const id of damagedIds) this.#tables.suspects.add(id);
    if (!hasGuessed) return;
    const { firstSequence, recordCount } = sources.at(-1)!;
    this.recount.noteGuess(firstSequence + recordCount);
  }

  /** About how many bytes of tables could go if the sources were flushed. As resolveCounts(). */
  async replacedBytes(sources: readonly FlushSource[]): Promise<number> {
    return (await this.#resolve(sources, true)).replacedBytes;
  }

  async #resolve(sources: readonly FlushSource[], withReplaced: boolean): Promise<StorageResult> {
    const { state } = this.#tables;
    const release = this.#tables.retainAll();
    try {
      return await this.#options.executor.run({
        kind: "resolve",
        directory: this.#options.directory,
        sources,
        levels: state.levels,
        // The record of one whose frame is not committed may lie before the sources' first record.
        rangeDeletions: this.#deletions.inForce,
        withReplaced,
      });
    } finally {
      release();
    }
  }

  /**
   * Starts what has become due by the clock alone, or has found no room on the disk.
   * Cheap: call it every second or so. `roomBytes`: by how much the tables may grow.
   */
  maintain(space: Space = "busy", roomBytes = 0): void {
    this.#burst.look(space === "busy" ? roomBytes : 0, this.#tables.state.levels);
    this.#isResting = space === "resting";
    const mayDefer = space !== "short" && this.#deletions.pending.length < DEFERRED_DELETIONS_MAX;
    this.#deferredSeconds = mayDefer ? Math.max(0, this.#deferredSeconds - 1) : 0;
    if (this.#areDeletionsLeft && !this.#closing) this.#storeDeletions();
    this.#compactor.maintain(space);
    this.corruption.maintain();
    if (!this.#flushing) this.recount.maintain(this.#tuning.targetTableBytes);
    this.#surveyFarParts();
  }

  #surveyFarParts(): void {
    if (this.#closing) return;
    this.#surveying ??= this.farParts
      .survey()
      ?.catch((error: Error) => this.#onError(error))
      .finally(() => {
        this.#surveying = undefined;
        this.unpin();
        this.#compactor.schedule();
      });
  }

  #isOutdated(table: TableMeta, level: number): boolean {
    if (this.#options.compression === undefined) return false;
    return this.layout.isOutdated(this.#tables.version.reader(table).properties, level);
  }

  /** Whether a merge into the last level would give a table of level 0 another layout. */
  get isLevel0Outdated(): boolean {
    return this.#tables.state.levels[0]!.some((table) => this.#isOutdated(table, LEVEL_COUNT - 1));
  }

  /** Whether a merge is due that the disk has no room for. */
  get lacksRoom(): boolean {
    return this.#compactor.lacksRoom;
  }

  /** Merges all levels into the last one with data, dropping all that can go, job by job while `goesOn` says so. */
  compactAll(goesOn?: () => boolean): Promise<void> {
    return this.#compactor.compactAll(goesOn);
  }

  /** Gives back the space of keys that were deleted or overwritten, now. One call at a time. */
  async reclaim(goal: ReclaimGoal): Promise<void> {
    await this.#surveyAgain();
    if (!this.#closing) await this.#compactor.reclaim(goal);
  }

  /** Rewrites all present tables into the last level, beside any writes. One call at a time. */
  async compactFully(): Promise<FullOutcome> {
    await this.#surveyAgain();
    return await this.#compactor.compactFully();
  }

  /** The share of compactFully() that is done; 0 while none runs. */
  get fullCompactionProgress(): number {
    return this.#compactor.fullProgress;
  }

  async #surveyAgain(): Promise<void> {
    // A survey that runs may have begun before the last flush.
    await this.#surveying;
    this.#surveyFarParts();
    await this.#surveying;
  }

  /** Bytes of all tables. */
  get bytes(): number {
    return this.#tables.version.bytes;
  }

  /** Resolves when no merge is due, and all edits and removals of files are done. */
  async waitIdle(): Promise<void> {
    if (this.#surveying !== undefined) await this.#surveying;
    // An edit that is under way may make a merge due.
    await this.#tables.settled();
    await this.#compactor.idle();
    await this.#tables.settled();
  }

  /** REQUIRES: no flush in progress. Waits for the job in progress; starts none. */
  async close(): Promise<void> {
    assert(!this.#flushing, "no flush is in progress at close");
    if (this.#closing) return;
    this.#closing = true;
    await Promise.allSettled([
      this.#compactor.close(),
      this.sweeps.running,
      this.corruption.close(),
      this.refetcher.close(),
      this.recount.close(),
      this.#surveying,
    ]);
    // The executor is told of tables that the last edits take away.
    await this.#tables.settled();
    await this.#options.executor.close();
    await this.#tables.close();
  }

  #endOf(sources: readonly FlushSource[]): number {
    let end = this.flushedSequence;
    for (const source of sources) {
      assert(source.firstSequence + source.firstRecord >= end, "sources follow what is flushed");
      end = source.firstSequence + source.recordCount;
    }
    return end;
  }

  #flushEdit(
    state: VersionState,
    result: StorageResult,
    flush: { readonly knownDeltas: Float64Array; readonly flushedSequence: number },
  ): VersionEdit {
    const counts = countsOf(state).map(
      (count, slot) => count + flush.knownDeltas[slot]! + result.deltas[slot]!,
    );
    assert(counts.every(Number.isSafeInteger), "counts are integers");
    const change = deletionEdit(state.rangeDeletions, result.rangeDeletions);
    return {
      added: result.tables.map((table) => ({ level: 0, table })),
      removed: coveredTables(state, change.rangeDeletions),
      flushedSequence: flush.flushedSequence,
      counts: storedCounts(counts),
      ...change,
    };
  }

  #onInstalled(): void {
    const { state } = this.#tables;
    this.#baseCounts = countsOf(state);
    this.#deletions.setCommitted(state.rangeDeletions);
    this.#compactor.schedule();
  }

  /** The executor may have the table open, which would keep its space. */
  #forget(tableId: number): void {
    const forgotten = this.#options.executor.run({ kind: "forget", tableIds: [tableId] });
    forgotten.catch((error: Error) => {
      // An executor that has ended has nothing open.
      if (!this.#closing) this.#onError(error);
    });
  }

  #onError(error: Error): void {
    if (this.#tables.failure === undefined) this.#options.onError(error);
  }

  #outputOptions(level: number, inputBytes: number, cuts: readonly number[]): OutputOptions {
    const { targetTableBytes, blockBytes, filterBitsPerKey } = this.#tuning;
    const partitions = this.#burst.flushPartitions(inputBytes);
    const tableIdCount =
      Math.ceil(inputBytes / targetTableBytes) * 2 + partitions + cuts.length + SPARE_TABLE_IDS;
    return {
      directory: this.#options.directory,
      firstTableId: this.#tables.reserveIds(tableIdCount),
      tableIdCount: tableIdCount - SPACE_COUNT,
      targetTableBytes,
      partitions: level === 0 ? partitions : 1,
      cuts: [...cuts, ...this.fixedCuts].sort((a, b) => a - b),
      blockBytes,
      filterBitsPerKey: level === 0 ? this.#burst.flushFilterBits : filterBitsPerKey,
      compression: this.layout.compressionOf(level),
      format: this.layout.format,
      unsyncedBytesMax: this.#tuning.unsyncedBytesMax,
      level,
      clockMs: this.#options.clockMs(),
    };
  }
}

function coveredTables(state: VersionState, deletions: readonly RangeDeletion[]): number[] {
  if (deletions.length === 0) return [];
  const tables = state.levels.flat();
  return tables
    .filter((table) => deletions.some((deletion) => hidesAll(deletion, table)))
    .map((table) => table.id);
}
