/** Keys and values of a few bytes: segments fill with records before they fill with bytes. */
import { expect, test } from "bun:test";
import type { Store } from "../../../src/store/store.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";
import { sizeOf } from "../store-support.ts";

const KIB = 1024;

async function open(segmentBytes: number, segments: number, fileSystem = new MemoryFileSystem()) {
  const sizes = { segmentBytes, segmentPoolBytes: segments * segmentBytes };
  const { store } = await openStore({ ...memoryStoreOptions(fileSystem), ...sizes });
  return store;
}

function put(store: Store, from: number, to: number): Promise<void> {
  return store.runUnit(() => {
    for (let index = from; index < to; index++) {
      const key = Buffer.from(`k${index}`);
      store.select(key, 0, key.length);
      store.strings.put(key, 0, 0, 0);
    }
  });
}

for (const segments of [3, 4, 8, 16]) {
  test(`30,000 small keys go through ${segments} segments`, async () => {
    const store = await open(64 * KIB, segments);
    for (let index = 0; index < 30_000; index++) await put(store, index, index + 1);
    expect(await sizeOf(store)).toBe(30_000);
    await store.close();
  });
}

test("one unit may have more records than a segment of such records takes, and than there are buckets", async () => {
  const store = await open(64 * KIB, 3);
  await put(store, 0, 2500);
  await put(store, 2500, 5000);
  expect(await sizeOf(store)).toBe(5000);
  await store.close();
});

test("a log whose segments have more records than those of this process is read, and flushed", async () => {
  const fileSystem = new MemoryFileSystem();
  const first = await open(256 * KIB, 4, fileSystem);
  for (let index = 0; index < 2600; index++) await put(first, index, index + 1);
  await first.close();
  const second = await open(16 * KIB, 4, fileSystem);
  expect(await sizeOf(second)).toBe(2600);
  const { pipeline, segments } = partsOf(second);
  pipeline.endTurn();
  expect(segments.roll()).toBe(true);
  await segments.flush();
  expect(await sizeOf(second)).toBe(2600);
  await second.close();
});
