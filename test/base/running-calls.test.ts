/** Calls of the disk that still run, in this thread and in a storage Worker. */
import { expect, test } from "bun:test";
import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { makeUntil } from "../../scripts/start/waiting.ts";
import { RunningCalls } from "../../src/base/disk/running-calls.ts";
import type { TableMeta } from "../../src/lsm/manifest/version-edit.ts";
import { tablePath } from "../../src/lsm/table/table-writer.ts";
import { WorkerExecutor } from "../../src/lsm/worker/storage-executor.ts";

test("RunningCalls shows one call while it runs, and another one for a call that overlaps it", async () => {
  const calls = new RunningCalls();
  const [first, second] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  void calls.watch(first.promise);
  const seen = calls.look();
  void calls.watch(second.promise);
  expect(calls.look()).toBe(seen);
  first.resolve();
  await first.promise;
  expect([seen, undefined]).not.toContain(calls.look());
  second.reject(new Error("EIO"));
  await second.promise.catch(() => undefined);
  expect(calls.look()).toBeUndefined();
});

test("WorkerExecutor shows the call that blocks its thread", async () => {
  const directory = mkdtempSync(`${tmpdir()}/dkv-calls-`);
  // The open of a pipe waits for its other end.
  const pipe = tablePath(directory, 1);
  Bun.spawnSync(["mkfifo", pipe]);
  const executor = await WorkerExecutor.start(1 << 28, 8);
  const table = { id: 1, bytes: 100 } as TableMeta;
  const job = executor
    .run({ kind: "verify", directory, table, isSuspect: false, start: 0, end: 100 })
    .catch(() => undefined);
  let last: unknown;
  await makeUntil(60_000)("the same call at two looks", () => {
    const before = last;
    [last] = executor.diskCalls();
    return Promise.resolve(last !== undefined && last === before);
  });
  const otherEnd = openSync(pipe, "r+");
  await job;
  await executor.close();
  closeSync(otherEnd);
  rmSync(directory, { recursive: true });
  expect(executor.diskCalls()).toEqual([undefined]);
});
