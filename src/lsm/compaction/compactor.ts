/**
 * Keeps the levels in shape: runs the merges and moves that the picker chooses after every change.
 *
 * A lane runs one job after the other until none is due. While merges are behind, there are as many lanes as the
 * executor can advance, if the disk has ample room for all their jobs.
 */

import { assert } from "../../base/assert.ts";
import { CorruptionError } from "../../base/errors.ts";
import { STORED_SLOT_COUNT } from "../../base/slots/database.ts";
import { slotOfPosition } from "../keys/order-key.ts";
import { levelSelection } from "../manifest/level-pieces.ts";
import type { RangeDeletionSet } from "../manifest/range-deletion-set.ts";
import { cleanAfterMerge, mayHide } from "../manifest/range-deletions.ts";
import {
  LEVEL_COUNT,
  level0Runs,
  overlaps,
  type RangeDeletion,
  type TableMeta,
  totalBytes,
  type VersionEdit,
  type VersionState,
} from "../manifest/version-edit.ts";
import type { Compression } from "../table/table-format.ts";
import type { TableLayout } from "../table/table-layout.ts";
import type { OutputOptions } from "../table/table-writer.ts";
import { tableIdOf } from "../table/table-writer.ts";
import type { LsmTuning } from "../tuning.ts";
import { totalPlainBytes } from "../versions/plain-bytes.ts";
import type { TableStore } from "../versions/table-store.ts";
import { DiskRoom, type DiskRoomOptions, runIfRoom } from "../worker/disk-room.ts";
import type { StorageResult, TableRefetch } from "../worker/storage-job.ts";
import { Candidates } from "./candidates.ts";
import { type CompactionPick, inputsOf, type PickerInput, type Space } from "./compaction-pick.ts";
import {
  cutsOf,
  pick,
  pickDetour,
  pickOutdated,
  pickReclaimed,
  pickWhole,
  type ReclaimLimits,
} from "./compaction-picker.ts";
import { DeadBytes } from "./dead-bytes.ts";
import { pickDead, rewrite } from "./dead-picker.ts";
import type { FarParts } from "./far-parts.ts";
import { FullCompaction, type FullOutcome } from "./full-compaction.ts";
import { spanned, withoutStuck } from "./level-shape.ts";
import type { MergeDebt } from "./merge-debt.ts";
import { RunningJobs } from "./running-jobs.ts";
import type { WriteBurst } from "./write-burst.ts";

/** Calls of maintain(), each about a second after the one before, without another range deletion until they rest. */
const RESTING_ROUNDS = 10;
/** Calls of maintain() for which a full compaction waits for room. The files of its last job take a moment to go. */
const ROOM_ROUNDS = 10;
/**
 * For tables that are written anew to give space back: all copies of a replica set have the same ones to do at about the same
 * time. A second for one of them is no long wait for what comes next, or for a store that closes.
 */
const GARBAGE_BYTES_PER_SECOND = 32 * 2 ** 20;

/**
 * Multiples of the spare bytes that a job leaves free if it can wait. The rewrite of one table may use the room of any merge. A larger
 * job never has writes refused. Jobs beside others, and rewrites that make tables larger, do not even make the disk short.
 */
const SPARE_FACTOR = { table: 1, merge: 2, ample: 5 };
/** A rewrite with this much more output than input has made its table larger, as after compression was turned off. */
const GROWTH_MIN = 1.02;

/** Share of the lanes that COMPACT uses. */
const FULL_LANES = 1 / 2;

/** A store with fewer tables' worth of bytes needs no second thread. */
const APART_TABLES_MIN = 4;
/** Tables' worth of room for the flush that runs beside merges. */
const FLUSH_TABLES = 16;

const EVERY_SLOT = new Uint8Array(STORED_SLOT_COUNT).fill(1);

const ALWAYS = (): boolean => true;

export interface CompactorOptions extends DiskRoomOptions {
  readonly tables: TableStore;
  readonly deletions: RangeDeletionSet;
  /** See lsm/corruption.ts. */
  readonly corruption: {
    readonly rebuildableIds: readonly number[];
    readonly blocksMerges: boolean;
    isBlocked(tableId: number): boolean;
    block(tableId: number): void;
  };
  readonly farParts: FarParts;
  readonly burst: WriteBurst;
  readonly debt: MergeDebt;
  readonly tuning: LsmTuning;
  readonly layout: TableLayout;
  outputOptions(level: number, inputBytes: number, cuts: readonly number[]): OutputOptions;
  /** Whether the table is to be rewritten with today's settings. Asked often. REQUIRES: false for the tables that this writes. */
  isOutdated?(table: TableMeta, level: number): boolean;
  onError(error: Error): void;
}

export interface ReclaimGoal extends ReclaimLimits {
  /** Bytes of all tables that are few enough. */
  readonly bytes: number;
}

interface Mending {
  readonly tableId: number;
  readonly content: TableRefetch;
  /** The latest pick for it. */
  job: CompactionPick | undefined;
  done(): void;
}

export interface CompactorCounters {
  readonly isCompacting: boolean;
  readonly runningCompactions: number;
  readonly pendingCompactionBytes: number;
  readonly compactionBytesRead: number;
  readonly compactionBytesWritten: number;
  readonly compactionCount: number;
  readonly level0Depth: number;
}

export class Compactor {
  readonly #options: CompactorOptions;
  readonly #room: DiskRoom;
  readonly #dead = new DeadBytes();
  readonly #candidates = new Candidates({
    hiddenRecords: (table) => this.#hiddenRecords(table, this.#options.tables.state.rangeDeletions),
    deadBytes: (table) => this.#deadBytes(table),
    replacedBytes: (table) => this.#dead.replacedBy(table),
    hiddenCondition: () => this.#options.tables.state.rangeDeletions,
    deadCondition: () => this.#options.farParts.deadCount,
  });
  /** By level. */
  readonly #outdated = Array.from({ length: LEVEL_COUNT }, (_, level) =>
    levelSelection((table: TableMeta) => this.#options.isOutdated!(table, level)),
  );
  #levels: VersionState["levels"] | undefined = undefined;
  #space: Space = "busy";
  #reclaiming: (ReclaimGoal & { readonly done: () => void }) | undefined = undefined;
  #refetcher: Mending | undefined = undefined;
  readonly #lanes = new Set<Promise<void>>();
  readonly #running = new RunningJobs();
  /** The outputs of merges whose edit is being written. */
  readonly #installing = new Map<CompactionPick, readonly TableMeta[]>();
  #full: FullCompaction | undefined = undefined;
  /** Output over input of the last job that could have waited. It says nothing about another compression. */
  #growth: { readonly factor: number; readonly compression: Compression } | undefined = undefined;
  /** Whether merging everything goes on, asked before each job; undefined: nobody wants it. */
  #goesOn: (() => boolean) | undefined = undefined;
  /** The newest range deletion that maintain() has seen, and for how many calls there has been no newer one. */
  #newestDeletion = 0;
  #restingRounds = 0;
  #roundsWithoutJob = 0;
  #closing = false;
  #failure: Error | undefined = undefined;
  #bytesRead = 0;
  #bytesWritten = 0;
  #count = 0;

  constructor(options: CompactorOptions) {
    this.#options = options;
    this.#room = new DiskRoom(options);
  }

  get counters(): CompactorCounters {
    return {
      isCompacting: this.#lanes.size > 0,
      runningCompactions: this.#running.count,
      pendingCompactionBytes: this.#options.debt.pendingBytes,
      compactionBytesRead: this.#bytesRead,
      compactionBytesWritten: this.#bytesWritten,
      compactionCount: this.#count,
      level0Depth: this.#options.debt.level0Depth,
    };
  }

  /** Whether a merge is due that the disk has no room for. */
  get lacksRoom(): boolean {
    return this.#room.isLacking;
  }

  /** The clock, or the room on the disk, has changed; `space`: what space is worth from now on. */
  maintain(space: Space): void {
    this.#space = space;
    this.#room.maintain();
    this.#roundsWithoutJob++;
    const newest = newestOf(this.#options.tables.state);
    this.#restingRounds = newest > this.#newestDeletion ? 0 : this.#restingRounds + 1;
    this.#newestDeletion = Math.max(newest, this.#newestDeletion);
    this.schedule();
  }

  /** The tables, or the clock, have changed: starts what is due if a lane is free. */
  schedule(): void {
    const { levels } = this.#options.tables.state;
    this.#readReplaced(levels);
    const { corruption, debt } = this.#options;
    debt.update(
      corruption.blocksMerges ? withoutStuck(levels, ({ id }) => corruption.isBlocked(id)) : levels,
    );
    if (this.#lanes.size >= this.#lanesMax || this.#closing || this.#failure !== undefined) return;
    if (!this.#options.tuning.isMerging) return;
    if (this.#next() === undefined && this.#retirable(this.#options.tables.state).length === 0)
      return;
    const lane = this.#loop().finally(() => {
      this.#lanes.delete(lane);
      // What became due after the loop's last look.
      this.#again();
    });
    this.#lanes.add(lane);
  }

  get #lanesMax(): number {
    const { debt, executor, tuning } = this.#options;
    if (this.#isSavingRoom || tuning.compactionBytesPerSecond > 0) return 1;
    const mergesMax = executor.mergesMax ?? 1;
    return Math.max(
      debt.lanesOf(mergesMax),
      this.#full === undefined ? 1 : Math.ceil(mergesMax * FULL_LANES),
    );
  }

  get #isSavingRoom(): boolean {
    return this.#reclaiming !== undefined || this.#space === "short";
  }

  /** Resolves when nothing is due; rejects when a job has failed. */
  async idle(): Promise<void> {
    this.schedule();
    while (this.#lanes.size > 0) await Promise.all(this.#lanes);
    if (this.#failure !== undefined) throw this.#failure;
  }

  /**
   * Merges everything into one level, job by job while `goesOn` says so; what is due anyway is done too. Who asked for
   * all of it without a condition still gets it.
   */
  async compactAll(goesOn = ALWAYS): Promise<void> {
    if (this.#goesOn !== ALWAYS) this.#goesOn = goesOn;
    await this.idle();
    await this.#options.tables.settled();
  }

  /** Rewrites all present tables into the last level, whenever no other job is due. One call at a time. */
  compactFully(): Promise<FullOutcome> {
    assert(this.#full === undefined, "one full compaction at a time");
    if (this.#closing) return Promise.resolve("interrupted");
    const { levels, flushedSequence } = this.#options.tables.state;
    const full = new FullCompaction(levels.flat(), flushedSequence);
    for (const [job, outputs] of this.#installing) full.noteMerge(job, outputs);
    this.#full = full;
    this.#growth = undefined;
    this.#roundsWithoutJob = 0;
    this.schedule();
    return full.outcome.promise;
  }

  get fullProgress(): number {
    return this.#full?.progress(this.#options.tables.state.levels) ?? 0;
  }

  #endFull(outcome: FullOutcome): void {
    this.#full?.outcome.resolve(outcome);
    this.#full = undefined;
  }

  /** Writes the tables with the most dead bytes anew, before all other merges, until the goal is met or none is left. */
  async reclaim(goal: ReclaimGoal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#reclaiming = { ...goal, done: resolve };
    await Promise.race([promise, this.idle()]);
    this.#reclaiming = undefined;
  }

  #pickReclaimed(): CompactionPick | undefined {
    const goal = this.#reclaiming;
    if (goal === undefined) return undefined;
    const input = this.#pickerInput();
    const isMet = this.#options.tables.version.bytes <= goal.bytes;
    const picked = isMet ? undefined : pickReclaimed(input, goal);
    if (picked === undefined) goal.done();
    return picked;
  }

  /** Writes a corrupt table again, before all other merges (lsm/table-refetch.ts). Resolves after one try. One call at a time. */
  async refetch(tableId: number, content: TableRefetch): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#refetcher = { tableId, content, job: undefined, done: resolve };
    this.schedule();
    if (this.#lanes.size > 0) await promise;
    else this.#endRefetch();
  }

  #endRefetch(): void {
    this.#refetcher?.done();
    this.#refetcher = undefined;
  }

  #nextRefetch(): CompactionPick | undefined {
    if (this.#refetcher === undefined) return undefined;
    const job = this.#rewriteOf(this.#refetcher.tableId);
    if (job === undefined || !this.#mayAfford(job)) this.#endRefetch();
    else this.#refetcher.job = job;
    return this.#refetcher?.job;
  }

  /** Waits for what runs; starts nothing more. */
  async close(): Promise<void> {
    this.#closing = true;
    this.#endFull("interrupted");
    while (this.#lanes.size > 0) await Promise.all(this.#lanes);
    this.#endRefetch();
  }

  #readReplaced(levels: VersionState["levels"]): void {
    if (this.#levels === levels) return;
    this.#levels = levels;
    const { version } = this.#options.tables;
    const changed = this.#dead.update(levels, (table) => version.reader(table).properties.replaced);
    this.#candidates.forget(levels, changed);
  }

  #again(): void {
    if (!this.#closing && this.#failure === undefined && this.#next() !== undefined)
      this.schedule();
  }

  /** Jobs that write no table need room for the manifest. Without this, each start on a full disk would end at such a job. */
  get #mayEdit(): boolean {
    return !this.#options.tables.isManifestKept || this.#room.hasRoomForRest(0);
  }

  /** What is due and has room. */
  #next(): CompactionPick | undefined {
    if (this.#full?.leftBytes(this.#options.tables.state.levels) === 0) this.#endFull("ok");
    if (this.#running.count > 0) return this.#nextBeside();
    return (
      this.#nextRefetch() ??
      this.#nextCorrupt() ??
      this.#nextNeeded() ??
      this.#nextOfFull() ??
      this.#nextOutdated()
    );
  }

  /** A rewrite rebuilds filter, fingerprints and names. If another part is damaged, it fails and blocks the table. */
  #nextCorrupt(): CompactionPick | undefined {
    for (const id of this.#options.corruption.rebuildableIds) {
      const job = this.#rewriteOf(id);
      if (job !== undefined) return this.#mayAfford(job) ? job : undefined;
    }
    return undefined;
  }

  /** Returns undefined if the table is gone. */
  #rewriteOf(tableId: number): CompactionPick | undefined {
    for (const [level, run] of this.#options.tables.state.levels.entries()) {
      const table = run.find(({ id }) => id === tableId);
      if (table !== undefined) return rewrite(level, table, "outdated");
    }
    return undefined;
  }

  #pickDetour(): CompactionPick | undefined {
    return this.#options.corruption.blocksMerges ? pickDetour(this.#pickerInput()) : undefined;
  }

  #nextBeside(): CompactionPick | undefined {
    // A detour or a refetch starts when no other job runs.
    if (this.#refetcher !== undefined && !this.#running.has(this.#refetcher.job)) return undefined;
    if (this.#running.count >= this.#lanesMax || this.#pickDetour() !== undefined) return undefined;
    const job = this.#running.pickBeside(
      this.#pickerInput(),
      (input) => pick(input) ?? this.#full?.jobs(input, false).next().value,
    );
    return job !== undefined && this.#hasAmpleRoom(this.#outputBytes(job)) ? job : undefined;
  }

  #hasAmpleRoom(moreBytes: number): boolean {
    const flushBytes = FLUSH_TABLES * this.#options.tuning.targetTableBytes;
    return this.#room.fits(this.#running.inputBytes + flushBytes + moreBytes, SPARE_FACTOR.ample);
  }

  #nextOfFull(): CompactionPick | undefined {
    if (this.#full === undefined) return undefined;
    const jobs = [...this.#full.jobs(this.#pickerInput(), true)];
    const job = jobs.find((each) => this.#mayAfford(each));
    if (job !== undefined) return job;
    if (jobs.length === 0) this.#endFull("damage");
    else if (this.#roundsWithoutJob >= ROOM_ROUNDS) this.#endFull("no-room");
    return undefined;
  }

  #nextOutdated(): CompactionPick | undefined {
    const { isOutdated, layout, tables } = this.#options;
    if (isOutdated === undefined) return undefined;
    // In level 0 the answer also depends on the load.
    const levels = tables.state.levels.map((all, level) =>
      level === 0 ? all : this.#outdated[level]!.of(all, layout.settings),
    );
    const job = pickOutdated({ ...this.#pickerInput(), levels }, isOutdated);
    return job !== undefined && this.#mayAfford(job) ? job : undefined;
  }

  /** Whether the disk has room for a job that can wait. */
  #mayAfford(job: CompactionPick): boolean {
    const inputBytes = totalBytes(inputsOf(job));
    const growth = this.#growth?.compression === this.#compression ? this.#growth.factor : 1;
    const bytes = Math.max(this.#outputBytes(job), inputBytes * growth);
    if (bytes >= inputBytes * GROWTH_MIN) return this.#hasAmpleRoom(bytes);
    return this.#room.fits(bytes, SPARE_FACTOR[job.level === job.outputLevel ? "table" : "merge"]);
  }

  get #compression(): Compression {
    return this.#options.layout.compressionOf(LEVEL_COUNT - 1);
  }

  /** Returns about how much the job writes if it drops nothing. */
  #outputBytes(job: CompactionPick): number {
    const isUnpacking =
      job.kind === "compact" && this.#options.layout.compressionOf(job.outputLevel) === "none";
    return isUnpacking ? totalPlainBytes(inputsOf(job)) : totalBytes(inputsOf(job));
  }

  #nextNeeded(): CompactionPick | undefined {
    const due = this.#pickDetour() ?? this.#pickReclaimed() ?? this.#due();
    if (due?.kind !== "compact") {
      this.#room.noteNone();
      return this.#mayEdit ? due : undefined;
    }
    const isDead = due.reason === "dead records";
    if (!isDead && this.#room.hasRoom(this.#outputBytes(due))) return due;
    // What is left of one table may find room, and the next merge has more then.
    const dead = isDead ? due : pickDead({ ...this.#pickerInput(), space: "short" });
    if (dead === undefined) return undefined;
    const table = dead.upper[0]!;
    const restBytes =
      (table.bytes - this.#deadBytes(table)) * (this.#outputBytes(dead) / table.bytes);
    return this.#room.hasRoomForRest(restBytes) ? dead : undefined;
  }

  #deadBytes(table: TableMeta): number {
    let sum = this.#dead.of(table);
    for (const [, , bytes] of this.#options.farParts.deadIn(table)) sum += bytes;
    return Math.min(table.bytes, sum);
  }

  /** Whether the table holds nothing but dead far parts. It need not be read then. */
  #isAllDead(table: TableMeta): boolean {
    const dead = this.#options.farParts.deadIn(table);
    return dead.reduce((sum, [, records]) => sum + records, 0) === table.recordCount;
  }

  async #removeAllDead(): Promise<void> {
    await this.#options.tables.apply(() => {
      const removed = this.#options.tables.version.levels
        .flatMap((level) => level.withFarParts)
        .filter((table) => this.#isAllDead(table))
        .map(({ id }) => id);
      return removed.length === 0 ? undefined : { added: [], removed };
    });
  }

  #due(): CompactionPick | undefined {
    if (this.#goesOn?.() === false) this.#goesOn = undefined;
    const input = this.#pickerInput();
    const due = pick(input);
    if (due !== undefined || this.#goesOn === undefined) return due;
    const whole = pickWhole(input);
    if (whole === undefined) this.#goesOn = undefined;
    return whole;
  }

  async #loop(): Promise<void> {
    try {
      // Lets whoever made the change finish its turn.
      await Promise.resolve();
      while (!this.#closing && this.#failure === undefined) {
        await this.#retire();
        const next = this.#next();
        if (next === undefined) return;
        this.#running.add(next);
        const job = this.#run(next).catch((error: Error) => this.#putAside(next, error));
        if (this.#lanes.size < this.#lanesMax) this.schedule();
        await job;
        this.#running.delete(next);
        if (next === this.#refetcher?.job) this.#endRefetch();
      }
    } catch (error) {
      if (this.#failure !== undefined) return;
      this.#failure = error as Error;
      this.#options.onError(error as Error);
    }
  }

  #run(next: CompactionPick): Promise<void> {
    if ([...next.upper, ...next.lower].some((table) => this.#isAllDead(table)))
      return this.#removeAllDead();
    return next.kind === "move" ? this.#move(next) : this.#compact(next);
  }

  /** A damaged table takes part in nothing until it reads well: what it has can still be read, but for a block. */
  #putAside(failed: CompactionPick, error: Error): void {
    if (!(error instanceof CorruptionError) || this.#options.tables.failure !== undefined)
      throw error;
    // A refetch also reads the tables below its own.
    if (failed === this.#refetcher?.job) {
      this.#options.onDamage?.(error);
      return;
    }
    const tables = [...failed.upper, ...failed.lower, ...failed.newer];
    const id = tableIdOf(error.path.split("/").at(-1)!);
    assert(
      tables.some((table) => table.id === id),
      "a merge is stopped by damage of its own tables",
    );
    this.#options.corruption.block(id!);
    this.#options.onDamage?.(error);
  }

  #pickerInput(): PickerInput {
    const { tables, burst } = this.#options;
    const { levels, rangeDeletions } = tables.state;
    const expansion = tables.version.plainBytes / Math.max(1, tables.version.bytes);
    return {
      levels,
      tuning: burst.pickerTuning,
      hiddenRecords: (table) => this.#hiddenRecords(table, rangeDeletions),
      deadBytes: (table) => this.#deadBytes(table),
      replacedBytes: (table) => this.#dead.replacedBy(table) * expansion,
      candidates: this.#candidates,
      replacedByEach: (level) =>
        this.#candidates.replacedByEach(level).map((bytes) => bytes * expansion),
      // A merge of everything frees the rest, too.
      space: this.#goesOn !== undefined && this.#space === "resting" ? "busy" : this.#space,
      isBlocked: (table) => this.#options.corruption.isBlocked(table.id),
      areDeletionsResting: this.#goesOn !== undefined || this.#areDeletionsResting,
    };
  }

  get #areDeletionsResting(): boolean {
    const isNewer = newestOf(this.#options.tables.state) > this.#newestDeletion;
    return !isNewer && this.#restingRounds >= RESTING_ROUNDS;
  }

  /** Records in slots of which a range deletion may hide some; what one hides exactly only a merge knows. */
  #hiddenRecords(table: TableMeta, deletions: readonly RangeDeletion[]): number {
    let hidden = 0;
    for (const deletion of deletions) {
      if (!mayHide(deletion, table)) continue;
      const { slotRecordCounts } = this.#options.tables.version.reader(table).properties;
      const firstSlot = slotOfPosition(table.minPosition);
      for (let slot = deletion.startSlot; slot < deletion.endSlot; slot++) {
        hidden += slotRecordCounts[slot - firstSlot] ?? 0;
      }
    }
    return hidden;
  }

  /** Committed range deletions that hide nothing any more and never will. */
  #retirable(state: VersionState): number[] {
    return state.rangeDeletions
      .filter(
        (deletion) =>
          // Older records may still come from memory until then.
          deletion.sequence < state.flushedSequence &&
          state.levels.every((tables) =>
            this.#candidates
              .withGarbage(tables, false)
              .every((table) => this.#hiddenRecords(table, [deletion]) === 0),
          ),
      )
      .map((deletion) => deletion.sequence);
  }

  async #retire(): Promise<void> {
    if (this.#retirable(this.#options.tables.state).length === 0 || !this.#mayEdit) return;
    await this.#options.tables.apply((state) => {
      const retired = this.#retirable(state);
      return retired.length === 0 ? undefined : { added: [], removed: [], retired };
    });
  }

  async #move(chosen: CompactionPick): Promise<void> {
    const removed = chosen.upper.map((table) => table.id);
    await this.#options.tables.apply((state) =>
      holdsAll(state, chosen.level, chosen.upper)
        ? { added: chosen.upper.map((table) => ({ level: chosen.outputLevel, table })), removed }
        : undefined,
    );
  }

  async #compact(chosen: CompactionPick): Promise<void> {
    const { tables, deletions, farParts, tuning, debt } = this.#options;
    const { state } = tables;
    const inputs = [...chosen.upper, ...chosen.lower];
    const { outputLevel } = chosen;
    const cuts = cutsOf(inputs, state.levels[outputLevel + 1] ?? [], tuning.targetTableBytes);
    const options = this.#options.outputOptions(outputLevel, totalPlainBytes(inputs), cuts);
    const output = { ...options, partitions: 1 };
    const compression = this.#compression;
    const below = tablesBelow(state, outputLevel, inputs);
    const refetch = chosen === this.#refetcher?.job ? this.#refetcher.content : undefined;
    const release = tables.retain([...inputs, ...(refetch === undefined ? chosen.newer : below)]);
    const progress = debt.beginMerge(chosen);
    try {
      const result = await runIfRoom(this.#options, {
        kind: "compact",
        runs: runsOf(chosen),
        newer: level0Runs(chosen.newer),
        replaced: this.#dead.inherited(inputs),
        below,
        refetch,
        rangeDeletions: state.rangeDeletions,
        deadOwners: inputs.flatMap((table) => farParts.deadIn(table).map(([owner]) => owner)),
        cleanSequence: cleanAfterMerge(state.rangeDeletions, deletions.pending[0], inputs),
        // The order of level 0 is that of sequences.
        keepSequences: outputLevel === 0 ? EVERY_SLOT : deletions.coveredSlots(),
        output,
        bytesPerSecond: this.#paceOf(chosen),
        mayRunApart:
          tables.version.plainBytes >= APART_TABLES_MIN * tuning.targetTableBytes &&
          !this.#isSavingRoom &&
          this.#hasAmpleRoom(0),
        progress,
      });
      if (result === undefined) {
        this.#room.noteFull();
        return;
      }
      if (refetch === undefined && (chosen.reason === "outdated" || chosen.reason === "whole"))
        this.#growth = { factor: result.bytesWritten / result.bytesRead, compression };
      this.#roundsWithoutJob = 0;
      this.#count++;
      this.#bytesRead += result.bytesRead;
      this.#bytesWritten += result.bytesWritten;
      this.#dead.noteMerge(
        inputs,
        result.tables,
        chosen.reason === "dead records" || chosen.reason === "reclaimed",
      );
      this.#installing.set(chosen, result.tables);
      this.#full?.noteMerge(chosen, result.tables);
      const applied = await tables.apply((current) => compactionEdit(current, chosen, result));
      if (!applied) {
        // A range deletion took an input away meanwhile.
        tables.discard(result.tables);
      }
    } finally {
      this.#installing.delete(chosen);
      debt.endMerge(progress);
      release();
    }
  }

  /** Bytes a second; 0: no limit. */
  #paceOf({ level, outputLevel }: CompactionPick): number {
    const { compactionBytesPerSecond: limit } = this.#options.tuning;
    const isUrgent = this.#goesOn !== undefined || this.#full !== undefined || this.#isSavingRoom;
    if (isUrgent || level !== outputLevel) return limit;
    return limit === 0 ? GARBAGE_BYTES_PER_SECOND : Math.min(limit, GARBAGE_BYTES_PER_SECOND);
  }
}

/** The sequence of the newest range deletion in force; 0 if there is none. */
function newestOf({ rangeDeletions }: VersionState): number {
  return rangeDeletions.at(-1)?.sequence ?? 0;
}

/** Runs of tables for the merge, newest first. */
function runsOf(chosen: CompactionPick): (readonly TableMeta[])[] {
  const upper = chosen.level === 0 ? level0Runs(chosen.upper) : [chosen.upper];
  return chosen.lower.length === 0 ? upper : [...upper, chosen.lower];
}

function tablesBelow(
  state: VersionState,
  outputLevel: number,
  inputs: readonly TableMeta[],
): TableMeta[] {
  const below: TableMeta[] = [];
  if (outputLevel === 0) {
    // A table written anew: those behind it are older.
    const older = state.levels[0]!.slice(state.levels[0]!.indexOf(inputs[0]!) + 1);
    below.push(...older.filter((table) => overlaps(inputs[0]!, table)));
  }
  for (let level = outputLevel + 1; level < LEVEL_COUNT; level++) {
    for (const table of spanned(state.levels[level]!, inputs)) {
      if (inputs.some((input) => overlaps(input, table))) below.push(table);
    }
  }
  return below;
}

function holdsAll(state: VersionState, level: number, tables: readonly TableMeta[]): boolean {
  const all = state.levels[level]!;
  const ids = new Set((level === 0 ? all : spanned(all, tables)).map((table) => table.id));
  return tables.every((table) => ids.has(table.id));
}

function compactionEdit(
  state: VersionState,
  chosen: CompactionPick,
  result: StorageResult,
): VersionEdit | undefined {
  if (!holdsAll(state, chosen.level, chosen.upper)) return undefined;
  if (!holdsAll(state, chosen.outputLevel, chosen.lower)) return undefined;
  return {
    added: result.tables.map((table) => ({ level: chosen.outputLevel, table })),
    removed: [...chosen.upper, ...chosen.lower].map((table) => table.id),
  };
}
