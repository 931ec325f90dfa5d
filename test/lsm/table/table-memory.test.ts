/** A store whose filters and indexes do not fit their budget finds everything all the same. */

import { expect, spyOn, test } from "bun:test";
import { RecordType } from "../../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../../src/base/slots/database.ts";
import { RecordView } from "../../../src/lsm/keys/order-key.ts";
import { TableFile } from "../../../src/lsm/table/open-files.ts";
import { FindStatus } from "../../../src/lsm/table/table-reader.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder, queryOf } from "../../support/arena.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openLsm } from "../lsm-support.ts";

const KEYS = 20_000;
const PARTS = 4;

async function openFull(tableMemoryBytes: number, forceAsync: boolean) {
  const fileSystem = new MemoryFileSystem();
  const opened = openLsm({
    fileSystem,
    executor: new InlineExecutor(fileSystem),
    tuning: {
      ...{ tableMemoryBytes, forceAsync, targetTableBytes: 16 * 1024, partitions: 1 },
      ...{ blockBytes: 1024, level0Trigger: 2 },
    },
  });
  for (let part = 0; part < PARTS; part++) {
    const arena = new ArenaBuilder((part * KEYS) / PARTS, 2 ** 22);
    for (let i = part; i < KEYS; i += PARTS)
      arena.add({ type: RecordType.VALUE, key: `key-${i}`, value: `value-${i}`, mark: true });
    await opened.lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
  }
  await opened.lsm.waitIdle();
  return { ...opened, fileSystem };
}

test.each([false, true])(
  "lookups read indexes again that had to go; asynchronous: %s",
  async (isAsync) => {
    const whole = await openFull(2 ** 30, isAsync);
    const budget = whole.lsm.info.tableMemoryBytes / 8;
    const { lsm, errors, fileSystem } = await openFull(budget, isAsync);
    const view = new RecordView();
    for (let i = 0; i < KEYS; i += 37) {
      const query = queryOf(`key-${(i * 7919) % KEYS}`);
      let status = lsm.find(query, view);
      for (let waits = 0; status === FindStatus.COLD && waits < 3; waits++) {
        await lsm.prefetch([query]);
        status = lsm.find(query, view);
      }
      expect(status).toBe(FindStatus.FOUND);
      lsm.unpin();
    }
    expect(lsm.info.tableMemoryBytes).toBeLessThanOrEqual(budget);
    const all = lsm.iterator();
    let count = 0;
    if (!isAsync) for (all.seek(0); all.isValid(); all.next()) count++;
    expect(count).toBe(isAsync ? 0 : KEYS);
    expect(lsm.baseCounts.reduce((sum, keys) => sum + keys)).toBe(KEYS);
    expect(errors).toEqual([]);
    for (const each of [lsm, whole.lsm]) await each.close();
    expect(fileSystem.openFiles).toBe(0);
  },
);

/** Drops all that can go, and lifts the limit again. */
async function openWithoutFilters() {
  const opened = await openFull(2 ** 30, false);
  const memory = opened.lsm.tableMemory;
  memory.limit(0);
  memory.limit(2 ** 30);
  return { ...opened, memory };
}

test.each(["dropped", "never read"])(
  "filters that were %s return when there is room, without a merge",
  async (how) => {
    const { lsm } = how === "dropped" ? await openWithoutFilters() : await openFull(0, false);
    const memory = lsm.tableMemory;
    const readsOfMisses = async (bytesMax: number, roomBytes: number) => {
      memory.limit(bytesMax);
      for (let count = 0; count < 200; count++) await memory.restoreFilter(roomBytes);
      const before = lsm.cache.hits + lsm.cache.misses;
      for (let i = 0; i < 500; i++) lsm.find(queryOf(`absent-${i}`), new RecordView());
      return lsm.cache.hits + lsm.cache.misses - before;
    };
    expect(await readsOfMisses(2 ** 30, 0)).toBeGreaterThan(400);
    expect(await readsOfMisses(memory.bytes, 2 ** 30)).toBeGreaterThan(400);
    expect(await readsOfMisses(2 ** 30, 2 ** 30)).toBeLessThan(50);
    for (let i = 0; i < KEYS; i += 37)
      expect(lsm.find(queryOf(`key-${i}`), new RecordView())).toBe(FindStatus.FOUND);
    await lsm.close();
  },
);

test("a table that closes while its filter is read keeps no memory and no file", async () => {
  const { lsm, memory, fileSystem } = await openWithoutFilters();
  const { readAsync } = TableFile.prototype;
  using _ = spyOn(TableFile.prototype, "readAsync").mockImplementation(async function (
    this: TableFile,
    ...range
  ) {
    await lsm.close();
    return readAsync.apply(this, range);
  });
  await memory.restoreFilter(2 ** 30);
  expect([memory.bytes, fileSystem.openFiles]).toEqual([0, 0]);
});

test("a damaged filter does not return", async () => {
  const { lsm, memory } = await openWithoutFilters();
  const { bytes } = memory;
  using reads = spyOn(TableFile.prototype, "readAsync").mockImplementation(
    async (into) => into.length,
  );
  await memory.restoreFilter(2 ** 30);
  expect([reads.mock.calls.length, memory.bytes]).toEqual([1, bytes]);
  await lsm.close();
});
