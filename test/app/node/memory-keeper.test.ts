import { expect, mock, spyOn, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type KeeperParts, MemoryKeeper } from "../../../src/app/node/memory-keeper.ts";
import { divideMemory } from "../../../src/app/node/memory-plan.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { MemoryGuard } from "../../../src/base/memory/memory-guard.ts";
import { newSpareList } from "../../../src/base/memory/slab-pool.ts";
import { SwappedMemory } from "../../../src/base/memory/swapped-memory.ts";
import { Refusal } from "../../../src/base/reply-errors.ts";
import { Config } from "../../../src/config/config.ts";
import { baseLevel } from "../../../src/lsm/compaction/level-shape.ts";
import { Lsm } from "../../../src/lsm/lsm.ts";
import type { TableMemory } from "../../../src/lsm/table/table-memory.ts";
import { DEFAULT_TUNING } from "../../../src/lsm/tuning.ts";
import { Spiller } from "../../../src/server/session/spiller.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { memoryStoreOptions } from "../../store/memory-store.ts";
import { memorySpill } from "../../support/memory-spill.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const MIB = 1 << 20;
const keyOf = (index: number) => Buffer.from(`key:${index}`);

test("MemoryKeeper has the log give way to a large request, loses no record, and lets the log grow again", async () => {
  const config = Config.load({ argv: ["--maxmemory", "256mb"], environment: {} });
  const [plan, account, clock] = [
    divideMemory(config),
    new MemoryAccount(256 * MIB),
    new SimulatedClock(0),
  ];
  const { store } = await openStore({
    ...memoryStoreOptions(),
    ...plan,
    account,
    syncPolicy: "always",
  });
  const residentBytes = () => 150 * MIB + store.statistics.memory.segments;
  const processMemory = { residentBytes, collect: () => undefined, collectYoung: () => undefined };
  const keeper = new MemoryKeeper(
    { config, plan, account, clock, processMemory } as unknown as KeeperParts,
    store,
  );
  const look = async (count: number) => {
    for (let i = 0; i < count; i++) {
      keeper.wake();
      clock.advance(10);
      await store.nextTurn();
    }
  };
  const withKey = (index: number, action: () => void) =>
    store.runUnit(() => {
      store.select(keyOf(index), 0, keyOf(index).length);
      action();
    });
  for (let index = 0; index < 1200; index++)
    await withKey(index, () => store.strings.put(Buffer.alloc(30_000, index), 0, 30_000, 0));
  await look(2);
  expect(residentBytes()).toBeGreaterThan(180 * MIB);

  const holder = { kind: "client", heldBytes: 0 } as const;
  let residentAtGrant = Infinity;
  void account.take(holder, 60 * MIB, () => {
    residentAtGrant = residentBytes();
  });
  await look(50);
  expect(residentAtGrant).toBeLessThanOrEqual(170 * MIB);
  for (let index = 0; index < 1200; index += 7)
    await withKey(index, () =>
      expect(store.find() && store.strings.copy().equals(Buffer.alloc(30_000, index))).toBe(true),
    );

  account.give(holder, 60 * MIB);
  await look(100);
  expect(store.caches.segments.arenas.count).toBe(10);
  keeper.stop();
  await store.close();
});

test.each([
  ["swaps a wide segment of a full process", 250, 1000, true],
  ["swaps nothing while there is room", 100, 1000, false],
  ["leaves the rest of the disk to log and tables", 250, 150, false],
])("MemoryKeeper %s, and loses no record", async (_, residentMib, diskMib, isExpected) => {
  const argv = ["--maxmemory", "256mb", "--min-free-disk", "1mb"];
  const config = Config.load({ argv, environment: {} });
  const [plan, account] = [divideMemory(config), new MemoryAccount(256 * MIB)];
  const directory = mkdtempSync(join(tmpdir(), "dkv-keeper-"));
  const isSwapped = () => readFileSync("/proc/self/maps", "utf8").includes(directory);
  const { store } = await openStore({
    ...memoryStoreOptions(),
    ...plan,
    account,
    syncPolicy: "always",
  });
  const processMemory = {
    residentBytes: () => residentMib * MIB,
    collect: () => undefined,
    collectYoung: () => undefined,
    swap: SwappedMemory.begin,
  };
  const fileSystem = { freeBytes: () => diskMib * MIB };
  const clock = new SimulatedClock(0);
  const parts = { config, plan, account, clock, processMemory, directory, fileSystem };
  const keeper = new MemoryKeeper(parts as unknown as KeeperParts, store);
  const eachKey = (action: (value: Buffer) => void) =>
    store.runUnit(() => {
      for (let index = 0; index < 400; index++) {
        store.select(keyOf(index), 0, keyOf(index).length);
        action(Buffer.alloc(30_000, index));
      }
    });
  const refused = eachKey((value) => {
    store.strings.put(value, 0, value.length, 0);
    if (store.unitBytes > 10 * MIB) throw new Refusal("ERR enough");
  });
  await expect(refused).rejects.toThrow("enough");
  expect(isSwapped()).toBe(isExpected);
  store.caches.segments.endWide();
  while (store.caches.segments.isBusy) await store.nextTurn();
  expect(isSwapped()).toBe(false);

  using looks = spyOn(MemoryGuard.prototype, "look");
  await eachKey((value) => store.strings.put(value, 0, value.length, 0));
  expect(isSwapped()).toBe(isExpected);
  // The guard does not take swapped bytes for live memory.
  expect(looks.mock.lastCall[0] < 4 * MIB).toBe(isExpected);
  await store.nextTurn();
  expect(store.caches.segments.isWideLeaving).toBe(true);
  store.caches.segments.endWide();
  while (store.caches.segments.isWideLeaving) await store.caches.segments.arenaFreed();
  expect(isSwapped()).toBe(false);
  await eachKey((value) => expect(store.find() && store.strings.copy().equals(value)).toBe(true));
  keeper.stop();
  await store.close();
  rmSync(directory, { recursive: true });
});

test.each([
  [220, 0, 0],
  [235, 0, 1],
  [250, 0, 2],
  [220, 32, 2],
  [250, 60, 15],
])(
  "at %d of 256 MiB, with %d more to come, MemoryKeeper drops compiled code %d times in half a minute",
  async (residentMib, comingMib, expected) => {
    const config = Config.load({ argv: ["--maxmemory", "256mb"], environment: {} });
    const [plan, account, clock] = [
      divideMemory(config),
      new MemoryAccount(256 * MIB),
      new SimulatedClock(0),
    ];
    const { store } = await openStore({ ...memoryStoreOptions(), ...plan, account });
    let dropCount = 0;
    const processMemory = {
      residentBytes: () => residentMib * MIB,
      collect: () => undefined,
      collectYoung: () => undefined,
      dropCompiled: () => dropCount++,
    };
    const keeper = new MemoryKeeper({ config, plan, account, clock, processMemory }, store);
    void account.take({ kind: "client", heldBytes: 0 }, comingMib * MIB);
    for (let look = 0; look < 3000; look++) {
      keeper.wake();
      clock.advance(10);
    }
    keeper.stop();
    await store.close();
    expect(dropCount).toBe(expected);
  },
);

test.each([
  [2900, 0],
  [3600, 1],
])(
  "at %d of 4096 MiB, a wide segment causes %d full collections",
  async (residentMib, expected) => {
    const config = Config.load({ argv: ["--maxmemory", "4gb"], environment: {} });
    const account = new MemoryAccount(4096 * MIB);
    const { store } = await openStore({ ...memoryStoreOptions(), account });
    let count = 0;
    const processMemory = { residentBytes: () => residentMib * MIB, collect: () => count++ };
    const parts = {
      config,
      plan: divideMemory(config),
      account,
      clock: new SimulatedClock(0),
      processMemory,
    };
    const keeper = new MemoryKeeper(parts as unknown as KeeperParts, store);
    account.makeRoom(1024 * MIB);
    keeper.stop();
    await store.close();
    expect(count).toBe(expected);
  },
);

test("MemoryKeeper follows a lower maxmemory in steps", async () => {
  const config = Config.load({ argv: ["--maxmemory", "4gb"], environment: {} });
  const plan = divideMemory(config);
  const account = new MemoryAccount(4096 * MIB);
  const clock = new SimulatedClock(0);
  const { store } = await openStore({ ...memoryStoreOptions(), ...plan, account });
  const processMemory = {
    residentBytes: () => 650 * MIB,
    collect: () => undefined,
    collectYoung: () => undefined,
  };
  const keeper = new MemoryKeeper(
    { config, plan, account, clock, processMemory, executor: {} } as unknown as KeeperParts,
    store,
  );
  const { blocks, segments } = store.caches;
  const slots = blocks.register(1);
  while (blocks.slabBytes < 300 * MIB) blocks.commit(slots, 0, blocks.begin(500_000).length);
  config.set([["maxmemory", "1gb"]]);
  await store.nextTurn();
  expect([blocks.slabBytes / MIB, segments.arenas.count]).toEqual([292, 9]);
  for (let look = 0; look < 40; look++) clock.advance(10);
  expect([blocks.slabBytes / MIB, segments.arenas.count]).toEqual([81, 3]);
  keeper.stop();
  await store.close();
});

/** A keeper of a process whose size the test sets. Each filter of a table takes 1 MiB. */
async function keptProcess(limitMib: number, filterCount = 0) {
  const config = Config.load({ argv: ["--maxmemory", `${limitMib}mb`], environment: {} });
  const plan = divideMemory(config);
  const account = new MemoryAccount(limitMib * MIB);
  const clock = new SimulatedClock(0);
  const { store, parts } = await openStore({
    ...memoryStoreOptions(),
    ...plan,
    account,
    syncPolicy: "always",
  });
  const tables = store.caches.tables as TableMemory;
  for (let count = 0; count < filterCount; count++) {
    const table = {
      ...{ canDropFilter: true, wasRead: false, filterBytes: MIB },
      dropFilter: () => MIB,
      dropIndex: () => 0,
      restoreFilter: async () => tables.addFilter(table, MIB),
    };
    tables.addFilter(table, MIB);
  }
  let otherMib = 0;
  const processMemory = {
    lentBytes: 0,
    residentBytes: () => otherMib * MIB + tables.bytes,
    collect: () => undefined,
    collectYoung: () => undefined,
    releaseCode: mock(),
  };
  const executor = { limitMemory: mock() };
  const keeper = new MemoryKeeper(
    { config, plan, account, clock, processMemory, executor } as unknown as KeeperParts,
    store,
  );
  return {
    ...{ account, config, store, parts, processMemory, executor },
    /** Looks `count` times at a process of `mib` besides the filters. Returns the number of filters. */
    async look(count: number, mib: number) {
      otherMib = mib;
      for (let look = 0; look < count; look++) {
        await store.nextTurn();
        keeper.wake();
        clock.advance(10);
      }
      return tables.bytes / MIB;
    },
    async [Symbol.asyncDispose]() {
      keeper.stop();
      await store.close();
    },
  };
}

test("tables give way only to a lack that lasts, by as much as is lacking, and get their filters back", async () => {
  await using kept = await keptProcess(256, 48);
  expect(await kept.look(30, 180)).toBe(48);
  expect(await kept.look(5, 250)).toBe(48);
  expect(await kept.look(50, 185)).toBe(44);
  expect(await kept.look(50, 250)).toBe(12);
  expect(await kept.look(300, 100)).toBe(46);
});

test("filters, levels, the memtable's index and the Worker follow a lower maxmemory", async () => {
  using retune = spyOn(Lsm.prototype, "retune");
  await using kept = await keptProcess(700, 130);
  kept.parts.memtable.reserve(10_000_000);
  expect(kept.store.statistics.memory.memtable).toBe(32 * MIB);
  kept.config.set([["maxmemory", "256mb"]]);
  expect(await kept.look(12, 20)).toBeGreaterThan(70);
  expect(await kept.look(150, 20)).toBe(51);
  expect(kept.store.statistics.memory.memtable).toBe(8 * MIB);
  expect(retune.mock.lastCall![0].levelBaseBytes).toBe(256 * MIB);
  const tuning = { ...DEFAULT_TUNING, ...retune.mock.lastCall![0] };
  const baseOf = (size) => baseLevel([[], [], [], [], [], [], [{ bytes: size * MIB }]], tuning);
  expect([500, 600, 3000].map(baseOf)).toEqual([6, 5, 4]);
  expect(kept.executor.limitMemory.mock.calls).toEqual([[256 * MIB]]);
});

test("the log gives way to the memory of a child process", async () => {
  await using kept = await keptProcess(256);
  kept.processMemory.lentBytes = 140 * MIB;
  await kept.look(20, 100);
  expect(kept.store.caches.segments.arenas.count).toBe(3);
});

test.each([
  [180, 0],
  [230, 2],
  [245, 150],
  [300, 2],
])("a process of %d MiB releases machine code %d times in three seconds", async (mib, count) => {
  await using kept = await keptProcess(256);
  await kept.look(300, mib);
  expect(kept.processMemory.releaseCode).toHaveBeenCalledTimes(count);
});

test("a long request closes the pool of a full process and empties its log, until the request ends", async () => {
  await using kept = await keptProcess(256);
  const { account, store } = kept;
  const withKey = (index, action) =>
    store.runUnit(() => {
      store.select(keyOf(index), 0, keyOf(index).length);
      action(Buffer.alloc(30_000, index));
    });
  for (let index = 0; index < 250; index++)
    await withKey(index, (value) => store.strings.put(value, 0, value.length, 0));
  const [long, other] = [0, 1].map(() => ({ kind: "client", heldBytes: 0 }));
  await account.take(long, 50 * MIB);
  await kept.look(5, 100);
  expect(account.roomFor(other)).toBe(16 * MIB);
  await kept.look(100, 225);
  const wait = account.take(other, 100_000);
  expect([other.heldBytes, account.isScarce]).toEqual([0, true]);
  expect(store.caches.segments.writtenBytes).toBe(4 * MIB);
  account.give(long, 50 * MIB);
  await wait;
  await kept.look(1, 225);
  expect(account.isPoolClosed).toBe(false);
  for (let index = 0; index < 250; index++)
    await withKey(index, (value) => expect(store.find() && store.strings.copy()).toEqual(value));
});

test.each([
  [0, true],
  [40, true],
  [1000, false],
])("with %d MiB to spill to, others get memory beside a long request: %p", async (mib, isOpen) => {
  await using kept = await keptProcess(256);
  const { account } = kept;
  new Spiller({
    account,
    clock: new SimulatedClock(0),
    file: memorySpill(mib * MIB),
    sessions: [],
  });
  await account.take({ kind: "client", heldBytes: 0 }, 50 * MIB);
  await kept.look(20, 225);
  expect(account.tryTake({ kind: "client", heldBytes: 0 }, 100_000)).toBe(isOpen);
});

test("thousands of sessions get room before they begin to wait", async () => {
  await using kept = await keptProcess(256);
  await kept.look(20, 205);
  expect(kept.account.isTight).toBe(false);
  using vacate = spyOn(kept.store.caches.segments, "vacate");
  kept.account.sessionCount = 9000;
  await kept.look(20, 205);
  expect([kept.account.isTight, kept.account.isPoolClosed]).toEqual([true, false]);
  expect(vacate).toHaveBeenCalled();
});

test("a full process frees its spare buffers", async () => {
  await using kept = await keptProcess(256);
  const spare = Buffer.allocUnsafeSlow(16_384);
  const spares = newSpareList();
  spares.push(spare);
  await kept.look(20, 200);
  expect(spare.length).toBe(16_384);
  await kept.look(20, 230);
  expect([spare.length, spares.length]).toEqual([0, 0]);
});

test("a wide frame that is not committed keeps other clients from memory only for a short time", async () => {
  await using kept = await keptProcess(256);
  const { account, store, parts } = kept;
  const { pipeline, log } = parts;
  Object.defineProperty(pipeline, "committed", { get: () => 0, set: () => undefined });
  await store.runUnit(() => {
    for (let index = 0; index < 200; index++) {
      store.select(keyOf(index), 0, keyOf(index).length);
      store.strings.put(Buffer.alloc(30_000), 0, 30_000, 0);
    }
  });
  store.caches.segments.endWide();
  const reader = { kind: "client", heldBytes: 0 };
  await kept.look(50, 245);
  void account.take(reader, 100_000);
  const early = [account.isPoolClosed, reader.heldBytes];
  await kept.look(300, 245);
  Object.defineProperty(pipeline, "committed", { value: log.writtenIndex, writable: true });
  expect(early).toEqual([true, 0]);
  expect([account.isPoolClosed, reader.heldBytes]).toEqual([false, 100_000]);
});

test.each([
  ["2gb", 10],
  ["256mb", 100],
])(
  "with maxmemory %s, swings of 2 MiB have the keeper look %d times a second",
  async (limit, count) => {
    const config = Config.load({ argv: ["--maxmemory", limit], environment: {} });
    const clock = new SimulatedClock(0);
    const { store } = await openStore(memoryStoreOptions());
    const residentBytes = () => (100 + 2 * (Math.floor(clock.monotonicMs() / 500) % 2)) * MIB;
    const account = new MemoryAccount(config.memoryBytes);
    const parts = {
      config,
      plan: divideMemory(config),
      account,
      clock,
      processMemory: { residentBytes },
    };
    const keeper = new MemoryKeeper(parts as unknown as KeeperParts, store);
    for (let i = 0; i < 300; i++) {
      if (i === 200) keeper.onTimer = mock();
      clock.advance(10);
    }
    expect(keeper.onTimer).toHaveBeenCalledTimes(count);
    keeper.stop();
    await store.close();
  },
);
