/** DBSIZE reads the fingerprints of all tables, 5 bytes a key: that takes seconds for a store of 100 GB. */
import { expect, test } from "bun:test";
import { InlineExecutor, type StorageExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { PREPARING, UnitWork } from "../../../src/store/units/interrupt.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";

test("writes go on while DBSIZE is being worked out", async () => {
  const fileSystem = new MemoryFileSystem();
  const inner = new InlineExecutor(fileSystem);
  const held = Promise.withResolvers<void>();
  const executor: StorageExecutor = {
    run: async (job) => {
      if (job.kind === "resolve") await held.promise;
      return await inner.run(job);
    },
    close: () => inner.close(),
  };
  const { store } = await openStore({ ...memoryStoreOptions(fileSystem), executor });
  let next = 0;
  const write = async (count: number) => {
    for (const end = next + count; next < end; next++) {
      const key = Buffer.from(`key-${next}`);
      await store.runUnit(() => {
        store.select(key, 0, key.length);
        store.strings.put(Buffer.alloc(100), 0, 100, 0);
      });
    }
  };
  // Several times what memory holds: from the first table on, new keys are marked.
  await write(20_000);
  while (partsOf(store).counts.unresolved < 1000) await write(100);
  const sizeThen = next;
  const work = new UnitWork();
  store.beginBatch();
  store.beginUnit(work);
  expect(() => store.keyspace.size()).toThrow(PREPARING);
  store.abortUnit();
  const finished = work.finish();
  await Bun.sleep(1);
  // This would wait for ever.
  await write(20_000);
  held.resolve();
  await finished;
  store.beginUnit(work);
  expect(store.keyspace.size()).toBe(sizeThen);
  store.endUnit();
  await store.close();
});
