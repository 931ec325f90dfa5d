/**
 * A store whose tables have only sizes, under writers that never rest. The picker, the burst, the debt and both paces are the real
 * ones. Each Worker is a budget of time, and keys are spread evenly.
 */

import { SLOT_COUNT } from "../../../src/base/slots/slot.ts";
import type { CompactionPick, PickerInput } from "../../../src/lsm/compaction/compaction-pick.ts";
import { cutsOf, pick } from "../../../src/lsm/compaction/compaction-picker.ts";
import { MergeDebt } from "../../../src/lsm/compaction/merge-debt.ts";
import { RunningJobs } from "../../../src/lsm/compaction/running-jobs.ts";
import { WriteBurst } from "../../../src/lsm/compaction/write-burst.ts";
import { positionOf } from "../../../src/lsm/keys/order-key.ts";
import { LEVEL_COUNT, type TableMeta, totalBytes } from "../../../src/lsm/manifest/version-edit.ts";
import { completeTuning, type LsmTuning } from "../../../src/lsm/tuning.ts";
import { rateDuringFlush } from "../../../src/store/log/flush-pace.ts";
import { MergePace } from "../../../src/store/upkeep/merge-pace.ts";

export const MIB = 2 ** 20;
export const GIB = 2 ** 30;
const POSITIONS = positionOf(SLOT_COUNT, 0);
const STEP_MS = 50;
const RECORD_BYTES = 1024;

export interface SizedOptions {
  readonly poolBytes: number;
  readonly flushBytes: number;
  readonly tuning?: Partial<LsmTuning>;
  /** The sizes of the last levels at the start, and the number of flushes in level 0. */
  readonly levelBytes?: readonly number[];
  readonly flushCount?: number;
  /** The size of all keys, if they are overwritten at random. */
  readonly keyBytes?: number;
  /** One by default. */
  readonly workers?: number;
  /** Cores that writers and Workers share. By default each has its own. */
  readonly cores?: number;
}

interface Merge {
  readonly job: CompactionPick;
  readonly bytes: number;
  readonly progress: Float32Array;
  doneBytes: number;
}

export class SizedStore {
  /** Bytes a second of writers that are not slowed, and of a Worker that does nothing else. */
  readonly speeds = { write: 200 * MIB, flush: 150 * MIB, merge: 120 * MIB };
  readonly levels: (readonly TableMeta[])[] = Array.from({ length: LEVEL_COUNT }, () => []);
  readonly damaged = new Set<TableMeta>();
  readonly debt: MergeDebt;
  readonly pace = new MergePace();
  /** Bytes that were written in each second. */
  readonly rates: number[] = [];
  readonly most = { pressure: 0, depth: 0, pendingBytes: 0, mergeBytes: 0 };
  /** Time in which the first Worker had no job. */
  idleMs = 0;
  readonly #running = new RunningJobs();
  readonly #options: SizedOptions;
  readonly #tuning: LsmTuning;
  readonly #burst: WriteBurst;
  #nextId = 1;
  #unflushedBytes = 0;
  #flush: { doneBytes: number; elapsedMs: number; readonly mergeShare: number } | undefined;
  /** By Worker. The first one also flushes. */
  readonly #merges: (Merge | undefined)[];

  constructor(options: SizedOptions) {
    this.#options = options;
    this.#merges = new Array(options.workers ?? 1).fill(undefined);
    this.#tuning = completeTuning(options.tuning);
    this.#burst = new WriteBurst(this.#tuning);
    options.levelBytes?.forEach((bytes, at, all) => {
      this.levels[LEVEL_COUNT - all.length + at] = this.#write(
        [0, POSITIONS],
        [bytes / POSITIONS],
        [],
      );
    });
    for (let count = 0; count < (options.flushCount ?? 0); count++) this.#addFlush();
    this.debt = new MergeDebt(this.#tuning, this.#burst, this.levels[0]!);
    this.#schedule();
    this.pace.look(this.debt, 0, 0);
  }

  get pickerInput(): PickerInput {
    return {
      levels: this.levels,
      tuning: this.#burst.pickerTuning,
      hiddenRecords: () => 0,
      deadBytes: () => 0,
      replacedBytes: () => 0,
      isBlocked: (table) => this.damaged.has(table),
      areDeletionsResting: false,
      space: "busy",
    };
  }

  /** Runs until `bytes` more are written, or for `seconds`. */
  run(bytes: number, seconds = 500_000): this {
    const { debt, most, rates } = this;
    for (let left = bytes, end = rates.length + seconds; left > 0 && rates.length < end;) {
      let written = 0;
      for (let ms = 0; ms < 1000; ms += STEP_MS) written += this.#step();
      left -= written;
      rates.push(written);
      this.#burst.look(Number.POSITIVE_INFINITY, this.levels);
      this.pace.look(debt, 1, written);
      most.pressure = Math.max(most.pressure, debt.pressure);
      most.depth = Math.max(most.depth, debt.level0Depth);
      most.pendingBytes = Math.max(most.pendingBytes, debt.pendingBytes);
    }
    return this;
  }

  /** The lowest rate of a second, as a share of the mean of the 30 seconds before it. */
  get lowestShare(): number {
    let lowest = 1;
    let sum = 0;
    this.rates.forEach((rate, at) => {
      if (at > 0) lowest = Math.min(lowest, (rate * Math.min(at, 30)) / sum);
      sum += rate - (at < 30 ? 0 : this.rates[at - 30]!);
    });
    return lowest;
  }

  /** Returns the bytes that writers have written. */
  #step(): number {
    const { poolBytes, flushBytes } = this.#options;
    const freeBytes = poolBytes - this.#unflushedBytes;
    const flush = this.#flush;
    const bytesPerMs = Math.min(
      this.speeds.write / 1000,
      this.pace.bytesPerSecond / 1000,
      rateDuringFlush(
        freeBytes,
        poolBytes,
        flush?.elapsedMs ?? 0,
        (flush?.doneBytes ?? 0) / flushBytes,
      ),
    );
    const { cores = Number.POSITIVE_INFINITY } = this.#options;
    const busyCount = this.#merges.filter((merge, at) => merge ?? (at === 0 && flush)).length;
    const coreBytes = Math.max(1, (this.speeds.write * STEP_MS) / 1000);
    const bytes = Math.min(freeBytes, bytesPerMs * STEP_MS, (coreBytes * cores) / (busyCount + 1));
    const workerMs = STEP_MS * Math.min(1, (cores - bytes / coreBytes) / Math.max(1, busyCount));
    this.#unflushedBytes += bytes;
    if (this.#unflushedBytes >= flushBytes)
      this.#flush ??= { doneBytes: 0, elapsedMs: 0, mergeShare: this.debt.mergeShare };
    this.#advanceMerge(0, workerMs - this.#advanceFlush(workerMs));
    for (let at = 1; at < this.#merges.length; at++) this.#advanceMerge(at, workerMs);
    return bytes;
  }

  /** Returns the milliseconds of this step that the flush takes. */
  #advanceFlush(workerMs: number): number {
    const flush = this.#flush;
    if (flush === undefined) return 0;
    const { speeds } = this;
    const share = this.#merges[0] === undefined ? 0 : flush.mergeShare;
    const ms = workerMs / (1 + (share * speeds.flush) / speeds.merge);
    flush.elapsedMs += STEP_MS;
    flush.doneBytes += (speeds.flush * ms) / 1000;
    const { flushBytes } = this.#options;
    if (flush.doneBytes < flushBytes) return ms;
    this.#flush = undefined;
    this.#unflushedBytes -= flushBytes;
    this.debt.noteFlush(flushBytes, this.#addFlush());
    this.#schedule();
    return ms;
  }

  #addFlush(): number {
    const { flushBytes, keyBytes } = this.#options;
    const bytes =
      keyBytes === undefined ? flushBytes : -keyBytes * Math.expm1(-flushBytes / keyBytes);
    const count = this.#burst.flushPartitions(flushBytes);
    const edges = Array.from({ length: count + 1 }, (_, at) => (at * POSITIONS) / count);
    const tables = this.#write(edges, new Array(count).fill(bytes / POSITIONS), edges);
    this.levels[0] = [...tables, ...this.levels[0]!];
    this.#burst.noteFlush(tables, keyBytes === undefined ? 0 : bytes);
    return bytes;
  }

  #advanceMerge(worker: number, ms: number): void {
    const merge = this.#merges[worker];
    if (merge === undefined) {
      if (worker === 0) this.idleMs += ms;
      return;
    }
    merge.doneBytes += (this.speeds.merge * ms) / 1000;
    merge.progress[0] = Math.min(1, merge.doneBytes / merge.bytes);
    if (merge.doneBytes < merge.bytes) return;
    this.#install(merge.job, this.#merged(merge.job));
    this.#merges[worker] = undefined;
    this.#running.delete(merge.job);
    this.debt.endMerge(merge.progress);
    this.#schedule();
  }

  #schedule(): void {
    this.debt.update(this.levels);
    while (this.#running.count < this.debt.lanesOf(this.#merges.length)) {
      const job = this.#running.pickBeside(this.pickerInput, pick);
      if (job === undefined) break;
      if (job.kind === "move") {
        this.#install(
          job,
          job.upper.toSorted((a, b) => a.minPosition - b.minPosition),
        );
        this.debt.update(this.levels);
        continue;
      }
      const bytes = totalBytes([...job.upper, ...job.lower]);
      this.most.mergeBytes = Math.max(this.most.mergeBytes, bytes);
      this.#running.add(job);
      this.#merges[this.#merges.lastIndexOf(undefined)] = {
        doneBytes: 0,
        bytes,
        job,
        progress: this.debt.beginMerge(job),
      };
    }
  }

  #install({ level, outputLevel, upper, lower }: CompactionPick, outputs: TableMeta[]): void {
    this.levels[level] = this.levels[level]!.filter((table) => !upper.includes(table));
    const run = this.levels[outputLevel]!;
    const start = outputs[0]!.minPosition;
    const at = run.findLastIndex((table) => table.maxPosition < start) + 1;
    this.levels[outputLevel] = run.toSpliced(at, lower.length, ...outputs);
  }

  #merged({ upper, lower, outputLevel }: CompactionPick): TableMeta[] {
    const inputs = [...upper, ...lower];
    const cuts = cutsOf(inputs, this.levels[outputLevel + 1] ?? [], this.#tuning.targetTableBytes);
    const ends = inputs.flatMap((table) => [table.minPosition, table.maxPosition + 1]);
    const edges = [...new Set([...ends, ...cuts])].sort((a, b) => a - b);
    const fullDensity = (this.#options.keyBytes ?? Number.POSITIVE_INFINITY) / POSITIONS;
    const densities = edges.slice(0, -1).map((edge) => {
      let sum = 0;
      for (const { minPosition, maxPosition, bytes } of inputs) {
        if (edge < minPosition || edge > maxPosition) continue;
        // A key that several tables hold is written once.
        sum += (bytes / (maxPosition + 1 - minPosition)) * (1 - sum / fullDensity);
      }
      return sum;
    });
    return this.#write(edges, densities, cuts);
  }

  /** Returns tables with `densities[i]` bytes at each position from `edges[i]` to the next edge. */
  #write(edges: number[], densities: number[], cuts: number[]): TableMeta[] {
    const { targetTableBytes } = this.#tuning;
    const tables: TableMeta[] = [];
    let start = edges[0]!;
    let bytes = 0;
    densities.forEach((density, index) => {
      const end = edges[index + 1]!;
      const isCut = index === densities.length - 1 || cuts.includes(end);
      for (let at = edges[index]!; at < end;) {
        const width = Math.min(end - at, Math.ceil((targetTableBytes - bytes) / density));
        at += width;
        bytes += width * density;
        if (bytes < targetTableBytes && !(at === end && isCut)) continue;
        if (bytes >= RECORD_BYTES) tables.push(this.#table(start, at, Math.round(bytes)));
        start = at;
        bytes = 0;
      }
    });
    return tables;
  }

  #table(start: number, end: number, bytes: number): TableMeta {
    const id = this.#nextId++;
    return {
      id,
      bytes,
      recordCount: Math.ceil(bytes / RECORD_BYTES),
      tombstoneCount: 0,
      minPosition: start,
      maxPosition: end - 1,
      minSequence: id,
      maxSequence: id,
      cleanSequence: 0,
      expiringCount: 0,
      expiryQuantiles: [],
    };
  }
}
