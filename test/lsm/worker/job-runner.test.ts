import { expect, test } from "bun:test";
import { RecordType } from "../../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../../src/base/slots/database.ts";
import { JobRunner } from "../../../src/lsm/worker/job-runner.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder } from "../../support/arena.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openLsm } from "../lsm-support.ts";
import { openManyTables } from "../many-tables.ts";

const KEYS = 4000;
const VALUE = "v".repeat(1000);

/** Runs a third flush beside the merge of two. Returns the pending bytes and the flush's progress after each of its steps. */
async function flushBesideMerge(level0SlowDepth: number) {
  const fileSystem = new MemoryFileSystem();
  const executor = new InlineExecutor(fileSystem, { stepwise: true });
  const { lsm, errors } = openLsm({
    fileSystem,
    executor,
    tuning: { level0Trigger: 2, level0SlowDepth },
  });
  const pending = new Set<number>();
  const progress = new Set<number>();
  for (let first = 0; first < 3 * KEYS; first += KEYS) {
    const arena = new ArenaBuilder(first, 8 << 20);
    for (let i = 0; i < KEYS; i++)
      arena.add({ type: RecordType.VALUE, key: `key-${first + i}`, value: VALUE });
    const flushed = lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
    pending.clear();
    while (lsm.flushProgress < 1 && executor.step()) {
      pending.add(lsm.info.pendingCompactionBytes);
      progress.add(lsm.flushProgress);
    }
    await flushed;
    await new Promise(setImmediate);
  }
  const { bytesPerLogByte } = lsm.debt;
  const closed = lsm.close();
  while (executor.step());
  await closed;
  expect(errors).toEqual([]);
  return { pending: [...pending], progress: [...progress], bytesPerLogByte };
}

test("a flush goes before a merge while merges keep up, and shows its progress", async () => {
  const { pending, progress, bytesPerLogByte } = await flushBesideMerge(16);
  expect(pending).toHaveLength(1);
  expect(progress.length).toBeGreaterThan(3);
  expect(bytesPerLogByte).toBeCloseTo(1, 1);
});

test("a merge advances during a flush under pressure, and the debt falls before it ends", async () => {
  const { pending } = await flushBesideMerge(1);
  expect(pending).toEqual(pending.toSorted((a, b) => b - a));
  expect(pending[0]! - pending.at(-1)!).toBeWithin(500_000, 2_000_000);
});

test("a scrub's job rests between its reads only while no other job waits, and advances beside counts", async () => {
  const fileSystem = new MemoryFileSystem();
  const directory = "/tables";
  const lsm = openManyTables(
    { fileSystem, directory, executor: new InlineExecutor(fileSystem) },
    1,
  );
  const [table] = lsm.tables;
  const range = { table, start: 0, end: table.bytes, bytesPerSecond: table.bytes };
  const runner = new JobRunner(fileSystem);
  const outcomes = [Promise.withResolvers(), Promise.withResolvers()];
  for (const outcome of outcomes)
    runner.add({ kind: "verify", directory, isSuspect: false, ...range }, outcome);
  expect(runner.isOnlyVerifying).toBe(true);
  const rests = [];
  while (runner.step()) rests.push(runner.restMs);
  await Promise.all(outcomes.map(({ promise }) => promise));
  expect(rests).toEqual([0, 0, 1000, 0]);

  const ended = [];
  const add = (job) =>
    runner.add(job, { resolve: () => ended.push(job.kind), reject: () => ended.push(job.kind) });
  add({ kind: "verify", directory, isSuspect: false, ...range });
  // Without sources each of these counts ends in its first step.
  for (let count = 0; count < 40; count++) add({ kind: "resolve" });
  expect(runner.isOnlyVerifying).toBe(false);
  while (runner.step());
  expect(ended).toContain("verify");
  expect(ended.at(-1)).toBe("resolve");
  runner.close();
  await lsm.close();
});
