/**
 * Storage jobs in virtual time: production's job runner, one step after the other while events go on in between, as
 * the Worker would do them. What its reads and syncs take delays its next step, not the event loop.
 */

import type { FileSystem } from "../../src/base/disk/file-system.ts";
import { ExecutorPool } from "../../src/lsm/worker/executor-pool.ts";
import { InlineExecutor, type StorageExecutor } from "../../src/lsm/worker/storage-executor.ts";
import type { StorageJob, StorageResult } from "../../src/lsm/worker/storage-job.ts";
import type { DiskHost } from "./disk.ts";
import type { Life } from "./process.ts";
import type { SimEvent } from "./scheduler.ts";

export class SimExecutor implements StorageExecutor, DiskHost {
  readonly #life: Life;
  readonly #inner: InlineExecutor;
  readonly #stepMicros: number;
  #isStepping = false;
  #spent = 0;
  /** The calls of the last step, as one, until their time has passed. */
  #call: object | undefined = undefined;

  /** `stepMicros`: what a step of a job computes, on average. */
  constructor(life: Life, stepMicros: number) {
    this.#life = life;
    this.#stepMicros = stepMicros;
    const fileSystem: FileSystem = life.process.disk.mount(this);
    this.#inner = new InlineExecutor(fileSystem, { stepwise: true });
  }

  get isAlive(): boolean {
    return this.#life.isAlive;
  }

  spend(micros: number): void {
    this.#spent += micros;
  }

  after(delayMicros: number, what: string, action: () => void): SimEvent {
    return this.#life.after(delayMicros, what, action);
  }

  crash(kind: "kill" | "power"): void {
    this.#life.crash(kind);
  }

  run(job: StorageJob): Promise<StorageResult> {
    const result = this.#inner.run(job);
    this.#plan();
    return result;
  }

  diskCalls(): unknown[] {
    return [this.#call];
  }

  close(): Promise<void> {
    return this.#inner.close();
  }

  #plan(): void {
    if (this.#isStepping) return;
    this.#isStepping = true;
    const delay = this.#spent + this.#life.random.exponential(this.#stepMicros);
    if (this.#spent > 0) this.#call = {};
    this.#spent = 0;
    this.#life.after(delay, "storage step", () => {
      this.#isStepping = false;
      this.#call = undefined;
      if (this.#inner.step()) this.#plan();
    });
  }
}

/** Production's pool over simulated threads. */
export function simulatedPool(life: Life, stepMicros: number, workers: number): ExecutorPool {
  return new ExecutorPool({
    first: new SimExecutor(life, stepMicros),
    memoryBytes: 0,
    countFor: () => workers,
    start: () => Promise.resolve(new SimExecutor(life, stepMicros)),
    onStartFailed: (error) => life.exit(error),
  });
}
