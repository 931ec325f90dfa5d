/** Level 0 while the tables are written much more than they are read. */
import { expect, test } from "bun:test";
import { RecordType } from "../../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../../src/base/slots/database.ts";
import { RecordView } from "../../../src/lsm/keys/order-key.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder, queryOf } from "../../support/arena.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openLsm } from "../lsm-support.ts";

const KEYS = 40;
const FLUSHES = 50;

function open(fileSystem) {
  const tuning = { burstBytes: 3 << 20 };
  return openLsm({ fileSystem, executor: new InlineExecutor(fileSystem), tuning }).lsm;
}

/** Writes the same keys in each flush, and lets `seconds` pass after it. */
async function written({
  fileSystem = new MemoryFileSystem(),
  lookups = 0,
  seconds = 1,
  roomBytes = Infinity,
  flushes = FLUSHES,
}) {
  const lsm = open(fileSystem);
  for (let flush = 0; flush < flushes; flush++) {
    const arena = new ArenaBuilder(flush * KEYS);
    const value = `${flush}`.padEnd(1000);
    for (let key = 0; key < KEYS; key++)
      arena.add({ type: RecordType.VALUE, key: `key-${key}`, value, mark: true });
    await lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
    for (let left = lookups; left > 0; left--) expect(read(lsm)).toBe(flush);
    for (let left = seconds; left > 0; left--) lsm.maintain("busy", roomBytes);
    await lsm.waitIdle();
  }
  return lsm;
}

function read(lsm) {
  const view = new RecordView();
  lsm.find(queryOf("key-7"), view);
  return Number(Buffer.from(view.bytes.subarray(view.valueStart, view.valueEnd)).toString());
}

test("a burst makes level 0 deep without slowing writers, and a rest merges it", async () => {
  const lsm = await written({});
  expect(lsm.info.level0Depth).toBeGreaterThan(32);
  expect([lsm.writePressure, read(lsm)]).toEqual([0, FLUSHES - 1]);
  lsm.maintain("resting", Infinity);
  expect(lsm.writePressure).toBe(0);
  await lsm.waitIdle();
  expect([lsm.info.level0Depth, read(lsm)]).toEqual([0, FLUSHES - 1]);
});

test("a long burst merges level 0 on the way", async () => {
  expect((await written({ flushes: 90 })).info.level0Depth).toBeLessThan(64);
});

test.each([{ lookups: 2 * KEYS }, { roomBytes: 10 << 20 }, { seconds: 10 }])(
  "level 0 stays flat with %p",
  async (load) => {
    expect((await written(load)).info.level0Depth).toBeLessThan(5);
  },
);

test("a store that has ended within a burst takes writes at once", async () => {
  const fileSystem = new MemoryFileSystem();
  await (await written({ fileSystem })).close();
  const lsm = open(fileSystem);
  expect(lsm.info.level0Depth).toBeGreaterThan(32);
  expect(lsm.writePressure).toBe(0);
  await lsm.close();
});
