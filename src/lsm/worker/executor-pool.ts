/**
 * Spreads storage jobs over several executors, each a thread. The first one runs flushes and all jobs that read. The others run
 * one merge each, and start when a merge needs them. While they are all busy, the first one takes a merge, too.
 */
import type { StorageExecutor } from "./storage-executor.ts";
import type { StorageJob, StorageResult } from "./storage-job.ts";

export interface ExecutorPoolOptions {
  readonly first: StorageExecutor;
  /** The budget of the process at the start. */
  readonly memoryBytes: number;
  /** Returns the number of executors that a budget allows, with the first. */
  countFor(memoryBytes: number): number;
  start(memoryBytes: number): Promise<StorageExecutor>;
  /** Called if start() has failed. The pool then does with the executors that it has. */
  onStartFailed(error: Error): void;
}

export class ExecutorPool implements StorageExecutor {
  mergesMax: number;
  readonly #options: ExecutorPoolOptions;
  readonly #idle: StorageExecutor[] = [];
  readonly #busy = new Set<StorageExecutor>();
  /** Merges on other executors than the first. */
  readonly #merges = new Set<Promise<unknown>>();
  #retired: Promise<unknown> = Promise.resolve();
  #memoryBytes: number;
  /** Searches for victims that run. They keep the files of all tables, so merges wait for them (job-runner.ts). */
  #searchCount = 0;

  constructor(options: ExecutorPoolOptions) {
    this.#options = options;
    this.#memoryBytes = options.memoryBytes;
    this.mergesMax = options.countFor(options.memoryBytes);
  }

  run(job: StorageJob): Promise<StorageResult> {
    const { first } = this.#options;
    if (job.kind === "victims") {
      this.#searchCount++;
      return first.run(job).finally(() => this.#searchCount--);
    }
    // A merge keeps no table open and caches no block, so only the first executor has anything to forget.
    const isApart = job.kind === "compact" && job.mayRunApart && this.#searchCount === 0;
    if (!isApart || this.#merges.size + 1 >= this.mergesMax) return first.run(job);
    const merge = this.#runApart(job).finally(() => {
      this.#merges.delete(merge);
      this.#retireSurplus();
    });
    this.#merges.add(merge);
    return merge;
  }

  diskCalls(): unknown[] {
    return [this.#options.first, ...this.#busy].flatMap((each) => each.diskCalls?.() ?? []);
  }

  touch(bytes: Uint8Array): void {
    this.#options.first.touch?.(bytes);
  }

  limitMemory(memoryBytes: number): void {
    this.#memoryBytes = memoryBytes;
    this.mergesMax = this.#options.countFor(memoryBytes);
    this.#options.first.limitMemory?.(memoryBytes);
    this.#retireSurplus();
  }

  async close(): Promise<void> {
    this.mergesMax = 1;
    this.#retireSurplus();
    await Promise.allSettled(this.#merges);
    await Promise.all([this.#retired, this.#options.first.close()]);
  }

  async #runApart(job: StorageJob): Promise<StorageResult> {
    const executor = this.#idle.pop() ?? (await this.#start());
    if (executor === undefined) return await this.#options.first.run(job);
    executor.limitMemory?.(this.#memoryBytes);
    this.#busy.add(executor);
    try {
      return await executor.run(job);
    } finally {
      this.#busy.delete(executor);
      this.#idle.push(executor);
    }
  }

  #start(): Promise<StorageExecutor | undefined> {
    return this.#options.start(this.#memoryBytes).catch((error: Error) => {
      this.mergesMax = Math.min(this.mergesMax, this.#merges.size + this.#idle.length);
      this.#options.onStartFailed(error);
      return undefined;
    });
  }

  #retireSurplus(): void {
    const keptCount = Math.max(0, this.mergesMax - 1 - this.#merges.size);
    for (const executor of this.#idle.splice(keptCount))
      this.#retired = this.#retired.then(() => executor.close());
  }
}
