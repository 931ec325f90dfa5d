/**
 * Runs storage jobs: in a Worker (production), or in this thread (tests, the crash simulator). Both run the
 * same JobRunner: one long job (a merge or a sweep) advances in small steps, and any other job that arrives
 * goes first.
 */

import { assert } from "../../base/assert.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { BlockingCalls } from "../../base/disk/running-calls.ts";
import { pagesOf } from "../../base/memory/memory-pages.ts";
import { workerAddress } from "../../base/process/own-program.ts";
import { JobRunner } from "./job-runner.ts";
import type { StorageJob, StorageResult } from "./storage-job.ts";
import {
  reviveError,
  SentLevels,
  type WorkerRequest,
  type WorkerResponse,
} from "./storage-message.ts";

export interface StorageExecutor {
  /** Merges that can advance at the same time; one if absent. */
  readonly mergesMax?: number | undefined;
  /** Rejects with DiskError, CorruptionError or AssertionError; the job's files are removed then. */
  run(job: StorageJob): Promise<StorageResult>;
  /** Returns the call of the disk that each thread waits for, or undefined in its place (running-calls.ts). */
  diskCalls?(): unknown[];
  /** Takes the page faults of `bytes`, which will be written soon. Absent without a thread of its own. */
  touch?(bytes: Uint8Array): void;
  /** Waits for the jobs in progress. */
  /** Called when the budget of the process has changed. */
  limitMemory?(memoryBytes: number): void;
  close(): Promise<void>;
}

export interface InlineExecutorOptions {
  /** Jobs advance only when step() is called. */
  readonly stepwise?: boolean;
}

export class InlineExecutor implements StorageExecutor {
  readonly #runner: JobRunner;
  readonly #stepwise: boolean;

  constructor(fileSystem: FileSystem, options: InlineExecutorOptions = {}) {
    this.#runner = new JobRunner(fileSystem);
    this.#stepwise = options.stepwise ?? false;
  }

  run(job: StorageJob): Promise<StorageResult> {
    return new Promise((resolve, reject) => {
      this.#runner.add(job, { resolve, reject });
      if (!this.#stepwise) while (this.#runner.step());
    });
  }

  /** Does a bounded piece of the most urgent job; false when there is none. */
  step(): boolean {
    return this.#runner.step();
  }

  close(): Promise<void> {
    while (this.#runner.step());
    this.#runner.close();
    return Promise.resolve();
  }
}

interface Waiter {
  resolve(result: StorageResult): void;
  reject(error: Error): void;
}

export class WorkerExecutor implements StorageExecutor {
  readonly #worker: Worker;
  readonly #waiters = new Map<number, Waiter>();
  readonly #ready = Promise.withResolvers<void>();
  readonly #closed = Promise.withResolvers<void>();
  readonly #sent = new SentLevels();
  #nextId = 1;
  #calls: BlockingCalls | undefined = undefined;
  readonly #openTablesMax: number;
  #failure: Error | undefined = undefined;

  private constructor(openTablesMax: number) {
    this.#openTablesMax = openTablesMax;
    this.#worker = new Worker(workerAddress("lsm/worker/storage-worker.ts"));
    this.#worker.onmessage = (event: MessageEvent<WorkerResponse>) => this.#receive(event.data);
    this.#worker.onerror = (event) => this.#fail(new Error(`storage worker: ${event.message}`));
    // A storage thread that ends by itself leaves nobody to answer.
    this.#worker.addEventListener("close", () => this.#fail(new Error("storage worker ended")));
  }

  limitMemory(memoryBytes: number): void {
    this.#send({ kind: "budget", memoryBytes, openTablesMax: this.#openTablesMax });
  }

  /**
   * Resolves when the Worker is ready for jobs. `memoryBytes`: the budget of the whole process. `openTablesMax`: files of tables
   * that the Worker may have open.
   */
  static async start(memoryBytes: number, openTablesMax: number): Promise<WorkerExecutor> {
    const executor = new WorkerExecutor(openTablesMax);
    await executor.#ready.promise;
    executor.limitMemory(memoryBytes);
    return executor;
  }

  run(job: StorageJob): Promise<StorageResult> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    const id = this.#nextId++;
    const { promise, resolve, reject } = Promise.withResolvers<StorageResult>();
    this.#waiters.set(id, { resolve, reject });
    if ("levels" in job)
      this.#send({
        kind: "job",
        id,
        job: { ...job, levels: [] },
        levels: this.#sent.pack(job.levels),
      });
    else this.#send({ kind: "job", id, job });
    return promise;
  }

  diskCalls(): unknown[] {
    return [this.#calls?.look()];
  }

  touch(bytes: Uint8Array): void {
    if (this.#failure === undefined) this.#send({ kind: "touch", pages: pagesOf(bytes) });
  }

  async close(): Promise<void> {
    if (this.#failure !== undefined) return;
    this.#send({ kind: "close" });
    await this.#closed.promise;
    this.#worker.terminate();
  }

  #send(request: WorkerRequest): void {
    this.#worker.postMessage(request);
  }

  #receive(response: WorkerResponse): void {
    if (response.kind === "ready") {
      this.#calls = new BlockingCalls(response.blockingCall);
      this.#ready.resolve();
      return;
    }
    if (response.kind === "closed") {
      this.#failure = new Error("storage worker is closed");
      this.#closed.resolve();
      return;
    }
    const waiter = this.#waiters.get(response.id);
    assert(waiter !== undefined, "an answer belongs to a job");
    this.#waiters.delete(response.id);
    if (response.kind === "done") waiter.resolve(response.result);
    else waiter.reject(reviveError(response.error));
  }

  #fail(error: Error): void {
    if (this.#failure !== undefined) return;
    this.#failure = error;
    for (const waiter of this.#waiters.values()) waiter.reject(error);
    this.#waiters.clear();
    this.#ready.reject(error);
    this.#closed.resolve();
  }
}
