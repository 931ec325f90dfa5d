/**
 * Advances storage jobs a step at a time. Short jobs (flush, forget) run one after the other, each before the next step
 * of a long one. Long ones are merges, and jobs that only read tables (surveys, sweeps): they take turns.
 * A count of keys gets most steps, even beside a flush, since a client may wait for it.
 *
 * While merges are behind, a flush leaves the running merge a share of the steps. Flushes in a row would starve it otherwise.
 */

import type { FileSystem } from "../../base/disk/file-system.ts";
import { runCompaction } from "./compaction-job.ts";
import { runFlush, runResolve } from "./flush-job.ts";
import { runRecount } from "./recount-job.ts";
import { runHoles, runRange } from "./refetch-jobs.ts";
import {
  EMPTY_RESULT,
  type ForgetJob,
  type JobSteps,
  type StorageJob,
  type StorageResult,
} from "./storage-job.ts";
import { runSweep } from "./sweep-job.ts";
import { TablePool } from "./table-pool.ts";
import { runVerify } from "./verify-job.ts";
import { runVictims } from "./victim-job.ts";

export interface JobOutcome {
  resolve(result: StorageResult): void;
  reject(error: Error): void;
}

interface Task {
  readonly kind: StorageJob["kind"];
  readonly steps: JobSteps;
  readonly outcome: JobOutcome;
  /** 0: no limit. */
  readonly bytesPerSecond: number;
  /** See FlushJob. */
  readonly mergeShare: number;
}

/** Steps of a count for each step of another job. */
const COUNT_STEPS = 12;

export class JobRunner {
  /** How long the long job should rest after its last step to keep to its rate, in milliseconds. */
  restMs = 0;
  readonly #pool: TablePool;
  readonly #keyCounts: Task[] = [];
  #countStepsLeft = COUNT_STEPS;
  readonly #short: Task[] = [];
  readonly #long: Task[] = [];
  readonly #counting: Task[] = [];
  #isCountingNext = false;
  /** Bytes that the running merge may advance before the next step of a flush. */
  #mergeCreditBytes = 0;

  constructor(fileSystem: FileSystem) {
    this.#pool = new TablePool(fileSystem);
  }

  add(job: StorageJob, outcome: JobOutcome): void {
    const isLong = job.kind === "compact";
    const bytesPerSecond = "bytesPerSecond" in job ? job.bytesPerSecond : 0;
    const mergeShare = job.kind === "flush" ? (job.mergeShare ?? 0) : 0;
    const task = {
      kind: job.kind,
      steps: start(job, this.#pool),
      outcome,
      bytesPerSecond,
      mergeShare,
    };
    if (job.kind === "resolve" && !job.withReplaced) this.#keyCounts.push(task);
    else if (job.kind === "flush" || job.kind === "forget") this.#short.push(task);
    else (isLong ? this.#long : this.#counting).push(task);
  }

  /** Does the next step; false when there is nothing to do. */
  step(): boolean {
    this.restMs = 0;
    const hasShort = this.#short.length > 0;
    const queue = this.#countOr(hasShort ? this.#nextBesideShort() : this.#nextLong());
    const task = queue[0];
    if (task === undefined) return false;
    try {
      const step = task.steps.next();
      if (step.done === true) {
        queue.shift();
        task.outcome.resolve(step.value);
      } else if (hasShort) {
        this.#mergeCreditBytes += queue === this.#long ? -step.value : step.value * task.mergeShare;
      } else if (task.bytesPerSecond > 0 && (queue === this.#long || this.#hasOneJob)) {
        this.restMs = (step.value * 1000) / task.bytesPerSecond;
      }
    } catch (error) {
      queue.shift();
      task.outcome.reject(error as Error);
    }
    return true;
  }

  /** True without any job, too. */
  get isOnlyVerifying(): boolean {
    const queues = [this.#keyCounts, this.#short, this.#long, this.#counting];
    return queues.flat().every(({ kind }) => kind === "verify");
  }

  get #hasOneJob(): boolean {
    return this.#keyCounts.length + this.#long.length + this.#counting.length === 1;
  }

  #nextBesideShort(): Task[] {
    // A merge that keeps to a rate would have the flush rest too.
    const mayMerge = this.#long[0]?.bytesPerSecond === 0 && !this.#seeksVictims;
    if (!mayMerge) this.#mergeCreditBytes = 0;
    return this.#mergeCreditBytes > 0 ? this.#long : this.#short;
  }

  /** A search for victims keeps the files of all tables, so each merge beside it would take more of a disk that is short. */
  get #seeksVictims(): boolean {
    return this.#counting.some(({ kind }) => kind === "victims");
  }

  #nextLong(): Task[] {
    if (this.#counting.length === 0) return this.#long;
    if (this.#seeksVictims) return this.#counting;
    // Merges that keep to a rate would have counts rest too.
    const isAlone = this.#long.length === 0 || this.#long[0]!.bytesPerSecond > 0;
    this.#isCountingNext = isAlone || !this.#isCountingNext;
    return this.#isCountingNext ? this.#counting : this.#long;
  }

  #countOr(others: Task[]): Task[] {
    // A merge that keeps to a rate would have the count rest too.
    const isAlone = others.length === 0 || (others === this.#long && others[0]!.bytesPerSecond > 0);
    if (this.#keyCounts.length > 0 && (isAlone || this.#countStepsLeft-- > 0))
      return this.#keyCounts;
    this.#countStepsLeft = COUNT_STEPS;
    return others;
  }

  /** What jobs may take, about: files of tables, and memory for filters and indexes. */
  limit(openTablesMax: number, tableMemoryBytes: number): void {
    this.#pool.files.filesMax = openTablesMax;
    this.#pool.memory.bytesMax = tableMemoryBytes;
  }

  close(): void {
    this.#pool.close();
  }
}

function start(job: StorageJob, pool: TablePool): JobSteps {
  switch (job.kind) {
    case "flush":
      return runFlush(job, pool);
    case "resolve":
      return runResolve(job, pool);
    case "compact":
      return runCompaction(job, pool);
    case "sweep":
      return runSweep(job, pool);
    case "victims":
      return runVictims(job, pool);
    case "verify":
      return runVerify(job, pool);
    case "recount":
      return runRecount(job, pool);
    case "holes":
      return runHoles(job, pool);
    case "range":
      return runRange(job, pool);
    case "forget":
      return runForget(job, pool);
  }
}

// biome-ignore lint/correctness/useYield: a job of one step.
function* runForget(job: ForgetJob, pool: TablePool): JobSteps {
  if (job.tableIds === "all") pool.forgetAll();
  else for (const id of job.tableIds) pool.forget(id);
  return EMPTY_RESULT;
}
