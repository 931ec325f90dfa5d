import { expect, test } from "bun:test";
import { workerCount } from "../../../src/app/node/storage-workers.ts";
import { ExecutorPool } from "../../../src/lsm/worker/executor-pool.ts";
import {
  EMPTY_RESULT,
  type StorageJob,
  type StorageResult,
} from "../../../src/lsm/worker/storage-job.ts";

const GIB = 2 ** 30;
const MERGE = { kind: "compact", mayRunApart: true } as StorageJob;
const turn = () => new Promise(setImmediate);

class HeldExecutor {
  readonly kinds: string[] = [];
  readonly outcome = Promise.withResolvers<StorageResult>();
  isClosed = false;

  run({ kind }: StorageJob): Promise<StorageResult> {
    this.kinds.push(kind);
    return this.outcome.promise;
  }

  close(): Promise<void> {
    this.isClosed = true;
    return Promise.resolve();
  }
}

/** A pool of three, of which `startable` can run. */
function open(startable = 3) {
  const threads = [new HeldExecutor()];
  const failures: Error[] = [];
  const pool = new ExecutorPool({
    first: threads[0]!,
    memoryBytes: 2 * GIB,
    countFor: (bytes) => workerCount(8, bytes, 4096),
    start: () => {
      if (threads.length === startable) return Promise.reject(new Error("no thread"));
      threads.push(new HeldExecutor());
      return Promise.resolve(threads.at(-1)!);
    },
    onStartFailed: (error) => failures.push(error),
  });
  const placesOf = async (...jobs: object[]) => {
    for (const job of jobs) void pool.run(job as StorageJob);
    await turn();
    return threads.map(({ kinds }) => kinds.join());
  };
  return { pool, threads, failures, placesOf };
}

test.each([
  [16, GIB / 2, 4096, 1],
  [1.5, 64 * GIB, 4096, 1],
  [0.5, 64 * GIB, 4096, 1],
  [16, 64 * GIB, 200, 1],
  [2, 4 * GIB, 4096, 2],
  [16, 4 * GIB, 4096, 5],
  [64, 64 * GIB, 4096, 8],
])("%p cores, %p bytes and %p files allow %p Workers", (cores, bytes, files, count) => {
  expect(workerCount(cores, bytes, files)).toBe(count);
});

test("merges share the executor of flushes only when the others are busy", async () => {
  const places = await open().placesOf(MERGE, MERGE, { kind: "flush" }, MERGE);
  expect(places).toEqual(["flush,compact", "compact", "compact"]);
});

test("a merge stays with the first executor if it may not run apart, or victims are sought", async () => {
  const places = await open().placesOf({ kind: "compact" }, { kind: "victims" }, MERGE);
  expect(places).toEqual(["compact,victims,compact"]);
});

test("a lower budget closes executors when their merges end, and close() all others", async () => {
  const { pool, threads, placesOf } = open();
  const closed = () => threads.map(({ isClosed }) => isClosed);
  await placesOf(MERGE, MERGE);
  pool.limitMemory(GIB);
  threads[1]!.outcome.resolve(EMPTY_RESULT);
  await turn();
  expect(closed()).toEqual([false, true, false]);
  threads[2]!.outcome.resolve(EMPTY_RESULT);
  await pool.close();
  expect(closed()).toEqual([true, true, true]);
});

test("a pool that cannot start an executor does without it", async () => {
  const { pool, failures, placesOf } = open(1);
  await placesOf(MERGE);
  expect(await placesOf(MERGE)).toEqual(["compact,compact"]);
  expect([failures.length, pool.mergesMax]).toEqual([1, 1]);
});

test("the death of an executor fails its merge", async () => {
  const { pool, threads } = open();
  const merge = pool.run(MERGE);
  await turn();
  threads[1]!.outcome.reject(new Error("storage worker ended"));
  await expect(merge).rejects.toThrow("storage worker ended");
});
