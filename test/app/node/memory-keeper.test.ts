import { expect, test } from "bun:test";
import { type KeeperParts, MemoryKeeper } from "../../../src/app/node/memory-keeper.ts";
import { divideMemory } from "../../../src/app/node/memory-plan.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { Config } from "../../../src/config/config.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { memoryStoreOptions } from "../../store/memory-store.ts";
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
