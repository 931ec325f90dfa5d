/** A cache without `max-data`, on a small disk in memory. */
import { expect, spyOn, test } from "bun:test";
import { isCheckpoint } from "../../../src/store/directory/checkpoint.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";
import { MovableClock, sizeOf } from "../store-support.ts";

const MIB = 1024 * 1024;
const KEYS = 800;
const VALUE = Buffer.alloc(16 * 1024, "v");

test("a full disk refuses no write of a cache, and the cache stays nearly full", async () => {
  const files = new MemoryFileSystem();
  files.capacityBytes = 12 * MIB;
  const clock = new MovableClock();
  const { store } = await openStore({
    ...memoryStoreOptions(files),
    clock,
    tuning: { targetTableBytes: MIB / 2 },
    minFreeDiskBytes: () => 4 * MIB,
    eviction: () => ({
      policy: "allkeys-random",
      limitBytes: () => 0,
      samples: 5,
      logFactor: 10,
      decayMinutes: 1,
      sketchBytes: 1024,
    }),
  });
  const { housekeeping } = store;
  clock.every(100, () => housekeeping.maintain());
  for (let index = 0; index < KEYS; index++) {
    await housekeeping.throttled;
    expect(housekeeping.refusal).toBeUndefined();
    const key = Buffer.from(`key-${index}`);
    await store.runUnit(() => {
      store.select(key, 0, key.length);
      store.strings.put(VALUE, 0, VALUE.length, 0);
    });
    await store.nextTurn();
  }
  expect((await sizeOf(store)) * VALUE.length).toBeWithin(4 * MIB, 8 * MIB);
  clock.cancelTimers();
  await store.close();
});

test("spill files lower the limit of a cache only once they take more than is free", async () => {
  const files = new MemoryFileSystem();
  let spilledBytes = 0;
  files.freeBytes = () => 12 * MIB - spilledBytes;
  const { store } = await openStore({
    ...memoryStoreOptions(files),
    spilledBytes: () => spilledBytes,
    eviction: () => ({ policy: "allkeys-random", limitBytes: () => 0 }),
  });
  const limits = [0, 6, 10].map((mib) => {
    spilledBytes = mib * MIB;
    store.housekeeping.checkDisk();
    return Math.round(store.housekeeping.eviction.limitBytes / MIB);
  });
  expect(limits).toEqual([12, 12, 4]);
  await store.close();
});

test("caches on one disk each count on a part of its free space", async () => {
  const files = new MemoryFileSystem();
  files.freeBytes = () => 12 * MIB;
  const { store } = await openStore({
    ...memoryStoreOptions(files),
    eviction: () => ({ policy: "allkeys-random", limitBytes: () => 0, diskSharers: 4 }),
  });
  store.housekeeping.checkDisk();
  expect(Math.round(store.housekeeping.eviction.limitBytes / MIB)).toBe(3);
  await store.close();
});

test.each(["before", "during"])(
  "a deferred deletion %s an eviction costs no live key, and no checkpoint",
  async (when) => {
    let limitBytes = 0;
    const { store } = await openStore({
      ...memoryStoreOptions(new MemoryFileSystem()),
      clock: new MovableClock(),
      eviction: () => ({
        policy: "allkeys-random",
        limitBytes: () => limitBytes,
        samples: 5,
        sketchBytes: 1024,
      }),
    });
    const { lsm, segments } = partsOf(store);
    const settle = async (write) => {
      await store.runUnit(write);
      await store.nextTurn();
      await lsm.waitIdle();
    };
    const fill = async (count) => {
      for (let index = 0; index < count; index++) {
        const key = Buffer.from(`key-${index}`);
        await settle(() => {
          store.select(key, 0, key.length);
          store.strings.put(VALUE, 0, VALUE.length, 0);
        });
      }
    };
    await fill(100);
    while (segments.unflushed.some(({ memory }) => memory.recordCount > 0)) {
      segments.flushAll();
      await Promise.all([segments.flush(), store.nextTurn()]);
    }
    lsm.deferDeletions(60);
    const replaceKeys = async () => {
      await settle(() => store.keyspace.removeAll());
      await fill(10);
    };
    if (when === "before") await replaceKeys();
    else
      spyOn(lsm.sweeps, "victims").mockImplementationOnce(async (query) => {
        await replaceKeys();
        return await lsm.sweeps.victims({ ...query, share: 1, bytesWanted: limitBytes });
      });
    limitBytes = lsm.bytes;
    store.housekeeping.eviction.configure(100 * MIB);
    expect(store.housekeeping.eviction.isDue).toBe(true);
    await store.housekeeping.eviction.run();
    expect(lsm.bytes).toBeLessThan(limitBytes / 5);
    expect(await sizeOf(store)).toBe(10);

    await settle(() => store.keyspace.removeAll());
    const snapshot = lsm.snapshot();
    expect(isCheckpoint(snapshot.state)).toBe(true);
    snapshot.release();
    await store.close();
  },
);
