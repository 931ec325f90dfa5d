/** The zeros that the log writes ahead of its frames with `appendfsync always`. */
import { expect, test } from "bun:test";
import type { FileSystem } from "../../../src/base/disk/file-system.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { checkDirectory } from "../../../src/store/check/check-directory.ts";
import type { Store } from "../../../src/store/store.ts";
import { CrashStates, seededRandom } from "../../support/crash-states.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { type DiskImage, TracedFileSystem } from "../../support/traced-file-system.ts";
import { memoryStoreOptions } from "../memory-store.ts";

const traced = (image: DiskImage = new Map()) => new TracedFileSystem(image, () => undefined);

function open(fileSystem: FileSystem, syncPolicy: "always" | "no" = "always") {
  const executor = new InlineExecutor(fileSystem);
  return openStore({ ...memoryStoreOptions(), fileSystem, executor, syncPolicy });
}

/** Resolves when the write would be answered. */
async function put(store: Store, name: string, valueBytes = 10): Promise<void> {
  const key = Buffer.from(name);
  await store.runUnit(() => {
    store.select(key, 0, key.length);
    store.strings.put(Buffer.alloc(valueBytes, name), 0, valueBytes, 0);
  });
  const { pipeline } = partsOf(store);
  pipeline.sync();
  await pipeline.settle();
}

function zerosOf(store: Store): number {
  const { file, writtenEnd } = partsOf(store).log.active;
  return file.size() - writtenEnd;
}

test("short writes make the log's file longer only once in many syncs", async () => {
  const { store } = await open(traced());
  const sizes = new Set<number>();
  for (let i = 0; i < 300; i++) {
    await put(store, `key ${i}`);
    sizes.add(partsOf(store).log.active.file.size());
  }
  expect(sizes.size).toBe(2);
  await store.close();
});

test.each([
  ["long writes", "always", 30_000],
  ["writes that wait for no sync", "no", 10],
] as const)("%s get no zeros", async (_, policy, valueBytes) => {
  const { store } = await open(traced(), policy);
  await put(store, "key", valueBytes);
  expect(zerosOf(store)).toBe(0);
  await store.close();
});

test("a closed store leaves no zeros", async () => {
  const fileSystem = traced();
  const { store } = await open(fileSystem);
  await put(store, "key");
  expect(zerosOf(store)).toBeGreaterThan(0);
  const { file, writtenEnd } = partsOf(store).log.active;
  await store.close();
  expect(fileSystem.image().get(file.path)!.length).toBe(writtenEnd);
});

test("recovery and the check of a directory do not report the zeros of a killed process", async () => {
  const fileSystem = traced();
  const { store } = await open(fileSystem);
  await put(store, "key");
  const killed = traced(fileSystem.image());
  const report = checkDirectory({ fileSystem: killed, directory: "/data", onProgress: () => {} });
  expect([report.damage, report.notes]).toEqual([[], []]);
  const again = await open(killed);
  expect(again.recovery).toMatchObject({ records: 1, cutBytes: 0 });
  await Promise.all([store.close(), again.store.close()]);
});

test("zeros in a synced file hide no answered write of the next file after a power failure", async () => {
  const fileSystem = traced();
  const { store } = await open(fileSystem);
  await put(store, "first");
  expect(partsOf(store).segments.roll()).toBe(true);
  await put(store, "second");
  const disk = new CrashStates(fileSystem);
  for (const { change } of fileSystem.trace) disk.add(change);
  for (const { name, image } of disk.states(seededRandom(1))) {
    const again = await open(traced(image));
    const records = partsOf(again.store).log.nextSequence - 1;
    expect({ name, records }).toEqual({ name, records: 2 });
    await again.store.close();
  }
  await store.close();
});

test("a disk without room for zeros still takes the frames that fit", async () => {
  const fileSystem = new MemoryFileSystem();
  const { store } = await open(fileSystem);
  fileSystem.capacityBytes = fileSystem.usedBytes + 1000;
  await put(store, "key");
  expect(zerosOf(store)).toBe(0);
  expect(store.committed).toBe(partsOf(store).log.writtenIndex);
  await store.close();
});
