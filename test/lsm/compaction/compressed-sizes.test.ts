/** Compressed tables: the work of a merge, and the room that it needs, go by their size before compression. */
import { expect, test } from "bun:test";
import { NAMES_FORMAT } from "../../../src/base/record/formats.ts";
import { RecordType } from "../../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../../src/base/slots/database.ts";
import type { Compression } from "../../../src/lsm/table/table-format.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder } from "../../support/arena.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openLsm } from "../lsm-support.ts";

const MIB = 1 << 20;
const VALUE = "v".repeat(8000);
const FLUSH_KEYS = 64;

async function fill(targetTableBytes: number, flushCount: number) {
  const fileSystem = new MemoryFileSystem();
  const executor = new InlineExecutor(fileSystem);
  const run = executor.run.bind(executor);
  /** Bytes of the values that each merge has read. */
  const merges: number[] = [];
  executor.run = (job) => {
    if (job.kind === "compact")
      merges.push(job.runs.flat().reduce((sum, each) => sum + each.recordCount * VALUE.length, 0));
    return run(job);
  };
  let setting: Compression = "lz4";
  const { lsm } = openLsm({
    fileSystem,
    executor,
    compression: () => setting,
    tuning: { targetTableBytes, levelBaseBytes: 48 * targetTableBytes, partitions: 1 },
  });
  lsm.layout.follow(NAMES_FORMAT);
  for (let flush = 0; flush < flushCount; flush++) {
    const arena = new ArenaBuilder(lsm.flushedSequence);
    for (let at = 0; at < FLUSH_KEYS; at++)
      arena.add({ type: RecordType.VALUE, key: `${flush}-${at}`, value: VALUE, mark: true });
    await lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
    await lsm.waitIdle();
  }
  const change = (compression: Compression) => {
    setting = compression;
    return lsm.waitIdle();
  };
  return { lsm, fileSystem, merges, change };
}

test("merges do not grow with data that compresses well", async () => {
  const { merges } = await fill(MIB / 16, 24);
  expect(Math.max(...merges)).toBeWithin(MIB, 4 * MIB);
});

test("a table stays compressed if the disk has no room for its plain form", async () => {
  const { fileSystem, merges, change } = await fill(4 * MIB, 4);
  fileSystem.capacityBytes = fileSystem.usedBytes + 2 * MIB;
  merges.length = 0;
  await change("none");
  expect(merges).toEqual([]);
});

test("compression that is turned on again frees a disk that plain tables have filled", async () => {
  const { lsm, fileSystem, change } = await fill(MIB / 2, 4);
  await change("none");
  expect(lsm.bytes).toBeGreaterThan(MIB);
  fileSystem.capacityBytes = fileSystem.usedBytes + 2 * MIB;
  await change("lz4");
  expect(lsm.bytes).toBeLessThan(MIB / 4);
});

test("a merge that unpacks its tables waits for room for their plain form", async () => {
  const { lsm, fileSystem, merges, change } = await fill(4 * MIB, 5);
  fileSystem.capacityBytes = fileSystem.usedBytes + 2 * MIB;
  merges.length = 0;
  await change("none");
  await lsm.compactAll();
  expect([merges, lsm.lacksRoom]).toEqual([[], true]);
});
