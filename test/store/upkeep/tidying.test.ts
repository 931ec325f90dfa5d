/** Space that a store gives back by itself. */
import { expect, test } from "bun:test";
import type { Store } from "../../../src/store/store.ts";
import { Tidying } from "../../../src/store/upkeep/tidying.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";
import { StoreFixture } from "../store-support.ts";

const MIB = 1024 * 1024;
const VALUES = 300;
const VALUE_BYTES = 50_000;

const clock = new SimulatedClock(1_700_000_000_000, true);

async function open(fileSystem = new MemoryFileSystem(), minFreeBytes = 0): Promise<Store> {
  const { store } = await openStore({
    ...memoryStoreOptions(fileSystem),
    clock,
    minFreeDiskBytes: () => minFreeBytes,
    segmentBytes: 4 * MIB,
    segmentPoolBytes: 64 * MIB,
  });
  return store;
}

async function eachKey(store: Store, count: number, action: () => void): Promise<void> {
  for (let i = 0; i < count; i++) {
    const key = Buffer.from(`key-${i}`);
    await store.runUnit(() => {
      store.select(key, 0, key.length);
      action();
    });
  }
}

/** Lets some seconds pass in which nothing is written; the merges of that time. */
async function rest(store: Store): Promise<number> {
  const { lsm, segments } = partsOf(store);
  const before = lsm.info.compactionCount;
  for (let second = 0; second < 10; second++) {
    clock.advance(1000);
    store.housekeeping.maintain();
    for (let turn = 0; turn < 10; turn++) await store.nextTurn();
    while (segments.isBusy) await store.nextTurn();
    await lsm.waitIdle();
  }
  return lsm.info.compactionCount - before;
}

function tableBytes(store: Store): number {
  return partsOf(store).lsm.info.levels.reduce((sum, level) => sum + level.bytes, 0);
}

const value = Buffer.alloc(VALUE_BYTES, "v");

test("the estimate of keys is exact once a second has brought no unresolved write, though known keys are written", async () => {
  const fileSystem = new MemoryFileSystem();
  let store = await open(fileSystem);
  const write = (count: number) => eachKey(store, count, () => store.strings.put(value, 0, 1, 0));
  await write(50);
  while (partsOf(store).log.hasOpenRecords) await store.nextTurn();
  partsOf(store).segments.flushAll();
  await rest(store);
  await store.close();
  store = await open(fileSystem);
  await write(54);
  expect(store.databases.approximateSizes()[0]).toBeGreaterThan(54);
  for (let second = 0; second < 2; second++) {
    await write(1);
    store.housekeeping.maintain();
    for (let turn = 0; turn < 10; turn++) await store.nextTurn();
  }
  expect(store.databases.approximateSizes()[0]).toBe(54);
  await store.close();
});

test("the estimate of keys counts each of a few new keys once, among many records of another database", async () => {
  const store = await open();
  const put = () => store.strings.put(value, 0, 1, 0);
  await eachKey(store, 1, put);
  while (partsOf(store).log.hasOpenRecords) await store.nextTurn();
  partsOf(store).segments.flushAll();
  await rest(store);
  const other = Buffer.from("other");
  await store.runUnit(() =>
    store.inDatabase(1, () => {
      store.select(other, 0, other.length);
      for (let i = 0; i < 10_000; i++) put();
    }),
  );
  for (let count = 2; count < 8; count++) {
    await eachKey(store, count, put);
    expect(partsOf(store).counts.unresolved).toBeGreaterThan(0);
    expect(store.databases.approximateSizes().slice(0, 2)).toEqual([count, 1]);
  }
  await store.close();
});

for (const [how, change] of [
  ["deleted", (store: Store) => store.remove()],
  ["overwritten with short ones", (store: Store) => store.strings.put(value, 0, 1, 0)],
  ["given an expiry that has passed", (store: Store) => store.find() && store.setExpiry(1)],
] as const) {
  test(`large values that are ${how} give their space back, and then the store rests`, async () => {
    const fileSystem = new MemoryFileSystem();
    let store = await open(fileSystem);
    await eachKey(store, VALUES, () => store.strings.put(value, 0, VALUE_BYTES, 0));
    await rest(store);
    expect(tableBytes(store)).toBeGreaterThan(VALUES * VALUE_BYTES);
    await eachKey(store, VALUES - 10, () => change(store));
    // What is to be done is known after a restart, too.
    await store.close();
    store = await open(fileSystem);
    await rest(store);
    expect(tableBytes(store)).toBeLessThan(20 * VALUE_BYTES);
    expect(await rest(store)).toBe(0);
    await store.close();
  });
}

test("deletions that are flushed along with as many new bytes give space back, too", async () => {
  const store = await open();
  await eachKey(store, VALUES, () => store.strings.put(value, 0, VALUE_BYTES, 0));
  await rest(store);
  await eachKey(store, VALUES, () => store.remove());
  await eachKey(store, VALUES, () => store.strings.put(value, 0, VALUE_BYTES, 0));
  await rest(store);
  expect(tableBytes(store)).toBeLessThan(1.2 * VALUES * VALUE_BYTES);
  expect(await rest(store)).toBe(0);
  await store.close();
});

test("a store whose disk is nearly full takes writes again when half of its values are deleted", async () => {
  const fileSystem = new MemoryFileSystem();
  const store = await open(fileSystem, 5 * MIB);
  const { housekeeping } = store;
  await eachKey(store, VALUES, () => store.strings.put(value, 0, VALUE_BYTES, 0));
  await rest(store);
  // A merge of everything would find no room.
  fileSystem.capacityBytes = fileSystem.usedBytes + 4 * MIB;
  housekeeping.checkDisk();
  expect([housekeeping.refusal, housekeeping.deletionRefusal]).toEqual([
    expect.stringContaining("nearly full"),
    undefined,
  ]);
  await eachKey(store, VALUES / 2, () => store.remove());
  await rest(store);
  expect(housekeeping.refusal).toBeUndefined();
  expect(tableBytes(store)).toBeLessThan(0.6 * VALUES * VALUE_BYTES);
  await store.close();
});

test("a store at rest merges everything beside a few writes, until there are many", async () => {
  const fixture = await StoreFixture.open();
  const { lsm } = partsOf(fixture.store);
  const levels = lsm.info.levels.map((level, index) => ({ ...level, bytes: index * 10 ** 8 }));
  Object.defineProperty(lsm, "info", { value: { ...lsm.info, levels } });
  const asked: (() => boolean)[] = [];
  lsm.compactAll = (goesOn = () => true) => {
    asked.push(goesOn);
    return Promise.resolve();
  };
  const put = () =>
    fixture.run((store) => {
      store.select(value, 0, 1);
      store.strings.put(value, 0, 1, 0);
    });
  const tidying = new Tidying(partsOf(fixture.store));
  for (let second = 0; second < 2; second++) {
    await put();
    tidying.tidy(tidying.look(false));
  }
  const [goesOn] = asked;
  await put();
  expect(goesOn!()).toBe(true);
  for (let count = 0; count < 100; count++) await put();
  expect(goesOn!()).toBe(false);
  expect(tidying.look(false)).toBe("busy");
  expect(goesOn!()).toBe(false);
  await fixture.close();
});
