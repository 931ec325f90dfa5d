/** Work on tables that must not hold up the event loop, or a client's count. */
import { expect, spyOn, test } from "bun:test";
import { RecordType } from "../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import type { FlushSource } from "../../src/lsm/memtable/flush-source.ts";
import type { LsmTuning } from "../../src/lsm/tuning.ts";
import { DROPPED_TABLES_MAX } from "../../src/lsm/versions/table-store.ts";
import { SortedSources } from "../../src/lsm/worker/flush-sort.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder } from "../support/arena.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { openLsm } from "./lsm-support.ts";

const MIB = 1 << 20;
const NO_DELTAS = new Float64Array(STORED_SLOT_COUNT);

function sourceOf(sequence: number, firstKey: number, count: number, valueBytes = 1): FlushSource {
  const arena = new ArenaBuilder(sequence, count * 8 * Math.ceil(6 + valueBytes / 8));
  const value = new Uint8Array(valueBytes);
  for (let key = firstKey; key < firstKey + count; key++)
    arena.add({ type: RecordType.VALUE, key: `k${key}`, value, mark: true });
  return arena.source();
}

function open(tuning: Partial<LsmTuning> = {}, stepwise = false) {
  const fileSystem = new MemoryFileSystem();
  const executor = new InlineExecutor(fileSystem, { stepwise });
  const turns = { count: 0 };
  const nextTurn = async () => void turns.count++;
  return { ...openLsm({ fileSystem, executor, tuning, nextTurn }), fileSystem, executor, turns };
}

test("a count reads blocks for a few keys, and the column for many", async () => {
  const { lsm } = open();
  const keys = 60_000;
  await lsm.flush([sourceOf(0, 0, keys)], NO_DELTAS);
  const countNew = async (oldCount: number) => {
    lsm.countBytesRead = 0;
    const [deltas] = await lsm.resolveCounts([sourceOf(keys, keys - oldCount, oldCount + 300)]);
    return deltas!.reduce((sum, delta) => sum + delta);
  };
  expect(await countNew(4)).toBe(300);
  expect(lsm.countBytesRead).toBeWithin(1, 2 * keys);
  expect(await countNew(5000)).toBe(300);
  expect(lsm.countBytesRead).toBeWithin(5 * keys, 6 * keys);
  await lsm.close();
});

test("a count overtakes a flush, and many counts do not starve it", async () => {
  const { lsm, executor } = open({}, true);
  const ended: string[] = [];
  const jobs = [lsm.flush([sourceOf(0, 0, 10)], NO_DELTAS).then(() => ended.push("flush"))];
  for (let i = 0; i < 20; i++)
    jobs.push(lsm.resolveCounts([sourceOf(10, 10, 1)]).then(() => ended.push("count")));
  while (executor.step()) await new Promise(setImmediate);
  await Promise.all(jobs);
  expect(ended.indexOf("flush")).toBeWithin(5, 20);
  await lsm.close();
});

test("a large sort takes many steps, and keeps the newest version first", () => {
  const source = sourceOf(0, 0, 20_000);
  const steps = SortedSources.inSteps(
    Array.from({ length: 28 }, (_, at) => ({ ...source, firstSequence: at * 20_000 })),
  );
  let step = steps.next();
  let stepCount = 0;
  for (; step.done !== true; step = steps.next()) stepCount++;
  const sorted = step.value;
  let disorders = 0;
  for (let i = 1; i < sorted.count; i++) {
    const isOrdered =
      i % 28 === 0
        ? sorted.prefix(i) >= sorted.prefix(i - 1)
        : sorted.sequence(i) === sorted.sequence(i - 1) - 20_000;
    if (!isOrdered) disorders++;
  }
  expect([sorted.count, disorders]).toEqual([560_000, 0]);
  expect(stepCount).toBeGreaterThan(6);
});

test("many tables are opened and removed over several turns", async () => {
  const { lsm, fileSystem, turns, errors } = open({ targetTableBytes: MIB / 8 });
  await lsm.flush([sourceOf(0, 0, 1200, 30_000)], NO_DELTAS);
  expect(turns.count).toBe(2);
  await lsm.waitIdle();
  const countFiles = () => fileSystem.list("/lsm").filter((name) => name.endsWith(".table")).length;
  const fileCounts = [countFiles()];
  spyOn(fileSystem, "syncDirectoryAsync").mockImplementation(async () => {
    fileCounts.push(countFiles());
    await new Promise(setImmediate);
  });
  lsm.addRangeDeletion(1200, 0, SLOT_COUNT);
  lsm.commitRangeDeletions([1200]);
  await lsm.waitIdle();
  const removed = fileCounts.slice(1).map((count, at) => fileCounts[at]! - count);
  expect([Math.max(...removed), fileCounts.at(-1), errors]).toEqual([DROPPED_TABLES_MAX, 0, []]);
  await lsm.close();
});
