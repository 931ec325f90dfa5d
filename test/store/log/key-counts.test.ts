import { expect, test } from "bun:test";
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
