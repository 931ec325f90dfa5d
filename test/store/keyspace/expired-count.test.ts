/** INFO's expired_keys counts keys, not runs of a command that had to wait for the disk. */
import { expect, test } from "bun:test";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";

test("one key that expires is counted once, however often its reader has to run", async () => {
  const fileSystem = new MemoryFileSystem();
  const clock = new SimulatedClock(1_700_000_000_000, true);
  const { store } = await openStore({
    ...memoryStoreOptions(fileSystem),
    clock,
    tuning: { forceAsync: true, cacheBytes: 0, blockBytes: 256 },
  });
  const keys = Array.from({ length: 40 }, (_, i) => Buffer.from(`key-${i}`));
  await store.runUnit(() => {
    for (const key of keys) {
      store.select(key, 0, key.length);
      store.strings.put(key, 0, key.length, 0);
    }
  });
  store.pipeline.endTurn();
  partsOf(store).segments.roll();
  await partsOf(store).segments.flush();
  await store.close();
  const again = await openStore({
    ...memoryStoreOptions(fileSystem),
    clock,
    tuning: { forceAsync: true, cacheBytes: 0, blockBytes: 256 },
  });
  const reader = again.store;
  const short = Buffer.from("short");
  await reader.runUnit(() => {
    reader.select(short, 0, short.length);
    reader.strings.put(short, 0, short.length, clock.wallMs() + 10);
  });
  // Less than the interval of the sweep.
  clock.advance(50);
  // As MGET short key-0 key-1 …
  await reader.runUnit(() => {
    reader.select(short, 0, short.length);
    expect(reader.find()).toBe(false);
    for (const key of keys) {
      reader.select(key, 0, key.length);
      expect(reader.find()).toBe(true);
    }
  });
  const { expiredKeys } = reader;
  await reader.close();
  expect(expiredKeys).toBe(1);
});
