/** Merging everything into one level, seen in the jobs that the executor gets. */

import { expect, test } from "bun:test";
import { RecordType } from "../../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../../src/base/slots/database.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import type { StorageJob, StorageResult } from "../../../src/lsm/worker/storage-job.ts";
import { ArenaBuilder } from "../../support/arena.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openLsm } from "../lsm-support.ts";

const TABLE_BYTES = 2048;
const KEYS = 2000;
const FLUSH_KEYS = 200;

/** Notes how many bytes each merge reads. */
class NotingExecutor extends InlineExecutor {
  readonly merged: number[] = [];

  override run(job: StorageJob): Promise<StorageResult> {
    if (job.kind === "compact") {
      this.merged.push(job.runs.flat().reduce((sum, table) => sum + table.bytes, 0));
    }
    return super.run(job);
  }
}

/** A store whose levels are as ordinary merges leave them, and how one writes to it. */
async function open() {
  const fileSystem = new MemoryFileSystem();
  const executor = new NotingExecutor(fileSystem);
  const { lsm, errors } = openLsm({
    fileSystem,
    executor,
    tuning: {
      blockBytes: 256,
      targetTableBytes: TABLE_BYTES,
      levelBaseBytes: 8 * TABLE_BYTES,
      level0Trigger: 2,
    },
  });
  const flush = async (count: number): Promise<void> => {
    const sequence = lsm.flushedSequence;
    const arena = new ArenaBuilder(sequence);
    for (let i = 0; i < count; i++) {
      const key = `key-${((sequence + i) * 7) % KEYS}`;
      arena.add({ type: RecordType.VALUE, key, value: "v".repeat(20), mark: true });
    }
    await lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
    await lsm.waitIdle();
  };
  while (lsm.flushedSequence < 2 * KEYS) await flush(FLUSH_KEYS);
  executor.merged.length = 0;
  const above = (): number =>
    lsm.info.levels.slice(0, -1).reduce((sum, level) => sum + level.tables, 0);
  return { lsm, executor, errors, above, flush };
}

test("everything is merged into one level by jobs that are small beside it", async () => {
  const { lsm, executor, errors, above } = await open();
  const total = lsm.info.levels.reduce((sum, level) => sum + level.bytes, 0);
  await lsm.compactAll();
  expect(above()).toBe(0);
  expect(lsm.info.levels.at(-1)!.records).toBe(KEYS);
  expect(Math.max(...executor.merged)).toBeLessThan(total / 4);
  expect(errors).toEqual([]);
  await lsm.close();
});

test("a small flush over all that a store has is merged by small jobs, too", async () => {
  const { lsm, executor, above, flush } = await open();
  await lsm.compactAll();
  const total = lsm.info.levels.at(-1)!.bytes;
  executor.merged.length = 0;
  await flush(20);
  await lsm.compactAll();
  expect(above()).toBe(0);
  expect(lsm.info.levels.at(-1)!.records).toBe(KEYS);
  expect(Math.max(...executor.merged)).toBeLessThan(total / 3);
  await lsm.close();
});

test("merging everything ends with the job in progress when it is not to go on", async () => {
  const { lsm, executor, above } = await open();
  await lsm.compactAll(() => executor.merged.length < 2);
  expect(executor.merged.length).toBe(2);
  expect(above()).toBeGreaterThan(0);
  // Nor does it begin again by itself.
  lsm.maintain();
  await lsm.waitIdle();
  expect(executor.merged.length).toBe(2);
  await lsm.compactAll();
  expect(above()).toBe(0);
  await lsm.close();
});

test("merging everything ends with the job in progress when the store closes", async () => {
  const { lsm, executor, above } = await open();
  const merging = lsm.compactAll();
  while (executor.merged.length === 0) await Promise.resolve();
  await lsm.close();
  await merging;
  expect(executor.merged.length).toBe(1);
  expect(above()).toBeGreaterThan(0);
});
