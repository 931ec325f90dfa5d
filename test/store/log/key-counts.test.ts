import { expect, test } from "bun:test";
import type { StorageExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { AHEAD_MARKS } from "../../../src/store/log/key-counting.ts";
import type { Store } from "../../../src/store/store.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";

function put(store: Store, from: number, to: number): Promise<void> {
  return store.runUnit(() => {
    for (let i = from; i < to; i++) {
      const key = Buffer.from(`key-${i}`);
      store.select(key, 0, key.length);
      store.strings.put(key, 0, key.length, 0);
    }
  });
}

async function flush(store: Store): Promise<void> {
  const { segments } = partsOf(store);
  store.pipeline.endTurn();
  expect(segments.roll()).toBe(true);
  await segments.flush();
}

test("marks that size() settles while the storage thread resolves them count once", async () => {
  const { store } = await openStore(memoryStoreOptions());
  const { counts, lsm, segments } = partsOf(store);
  const sizes: number[] = [];
  const measure = () => store.runUnit(() => sizes.push(store.keyspace.size()));
  await put(store, 0, 100);
  await flush(store);
  await put(store, 100, 150);
  expect(counts.unresolved).toBe(50);
  // The job is done at once; its result arrives after this turn, and size() does not wait for it.
  const resolved = segments.countKeys();
  const measured = measure();
  expect(sizes).toEqual([150]);
  await Promise.all([resolved, measured]);
  await measure();
  expect(sizes).toEqual([150, 150]);
  await flush(store);
  expect(lsm.baseCounts.reduce((sum, count) => sum + count)).toBe(150);
  await store.close();
});

test("a large pool has its marks counted while they are written, even beside a slow survey", async () => {
  const options = memoryStoreOptions();
  const surveyed = Promise.withResolvers<void>();
  const executor: StorageExecutor = {
    run: async (job) => {
      if (job.kind === "resolve" && job.withReplaced) await surveyed.promise;
      return await options.executor.run(job);
    },
    close: () => options.executor.close(),
  };
  const sizes = { segmentBytes: 8 << 20, segmentPoolBytes: 256 << 20 };
  const { store } = await openStore({ ...options, ...sizes, executor });
  const { counts, lsm, segments } = partsOf(store);
  await put(store, 0, 100);
  await flush(store);
  const survey = segments.replacedBytes();
  let marksMax = 0;
  for (let from = 0; from < 200_000; from += 2000) {
    await put(store, from, from + 2000);
    await store.nextTurn();
    marksMax = Math.max(marksMax, counts.unresolved);
  }
  expect(marksMax).toBeWithin(AHEAD_MARKS / 2, 1.25 * AHEAD_MARKS);
  expect((await segments.countKeys()).reduce((sum, count) => sum + count)).toBe(200_000);
  surveyed.resolve();
  await survey;
  await flush(store);
  expect(lsm.baseCounts.reduce((sum, count) => sum + count)).toBe(200_000);
  await store.close();
});

test("a count adds no keys that were all deleted while it ran", async () => {
  const options = memoryStoreOptions();
  const executor: StorageExecutor = {
    run: async (job) => {
      const result = await options.executor.run(job);
      if (job.kind === "resolve") await store.runUnit(() => store.keyspace.removeAll());
      return result;
    },
    close: () => options.executor.close(),
  };
  const { store } = await openStore({ ...options, executor });
  const { counts, segments } = partsOf(store);
  await put(store, 0, 100);
  await flush(store);
  await put(store, 100, 150);
  await segments.countKeys();
  expect([counts.total, counts.unresolved]).toEqual([0, 0]);
  await store.close();
});
