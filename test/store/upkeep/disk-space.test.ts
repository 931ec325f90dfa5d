/** The order in which the holders of a shrinking disk give way. */
import { expect, spyOn, test } from "bun:test";
import { DiskError } from "../../../src/base/errors.ts";
import { DISK_HOLDERS } from "../../../src/store/upkeep/disk-space.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openStore } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";

const KIB = 1024;
const MIN_FREE_BYTES = 2048 * KIB;

test("DiskSpace takes back the space of absent nodes, the backup, an export and a copy, before a write is refused", async () => {
  const events = new Set<string>();
  const holdOf = (name: string, id: number) => ({
    tables: [{ id, bytes: 256 * KIB }],
    onShortOfRoom() {
      this.tables = [];
      events.add(name);
    },
  });
  const backup = { ...holdOf("base", 9001), firstIndex: 100, logBytesMax: Infinity };
  const fileSystem = new MemoryFileSystem();
  const { store, parts } = await openStore({
    ...memoryStoreOptions(fileSystem),
    backup,
    segmentBytes: 64 * KIB,
    segmentPoolBytes: 256 * KIB,
    unitBytesMax: 0,
    minFreeDiskBytes: () => MIN_FREE_BYTES,
  });
  const { log, pipeline, segments } = parts;
  const { housekeeping } = store;
  const { disk } = housekeeping;
  log.retain({ from: 1, bytesMax: Infinity });
  log.retain({ from: 200, bytesMax: Infinity }, "copy");
  disk.hold("export", holdOf("export", 9002));
  disk.hold("copy", holdOf("tables of the copy", 9003));
  const key = Buffer.from("key");
  const value = Buffer.alloc(10 * KIB);
  while (log.writtenIndex < 300) {
    await store.runUnit(() => {
      store.select(key, 0, key.length);
      store.strings.put(value, 0, value.length, 0);
    });
    pipeline.endTurn();
  }
  await segments.flush();
  await pipeline.settle();
  log.syncNow();
  housekeeping.checkDisk();

  const heldBytes = () => DISK_HOLDERS.reduce((sum, holder) => sum + disk.heldBytes(holder), 0);
  let roomBytes = 8 * MIN_FREE_BYTES;
  fileSystem.freeBytes = () => roomBytes - heldBytes();
  while (housekeeping.refusal === undefined) {
    roomBytes -= 32 * KIB;
    housekeeping.checkDisk();
    if (log.firstIndex > 1) events.add("log of nodes");
    if (log.firstIndex > 100) events.add("log of the backup");
    if (log.firstIndex > 200) events.add("log of the copy");
  }
  expect([...events]).toEqual([
    "log of nodes",
    "base",
    "log of the backup",
    "export",
    "tables of the copy",
    "log of the copy",
  ]);
  expect(roomBytes).toBeLessThan(MIN_FREE_BYTES);
  expect(heldBytes()).toBeWithin(1, 128 * KIB + 1);
  await store.close();
});

test("DiskSpace ends an export only if its space lets writes continue", async () => {
  const fileSystem = new MemoryFileSystem();
  const { store } = await openStore({
    ...memoryStoreOptions(fileSystem),
    minFreeDiskBytes: () => MIN_FREE_BYTES,
  });
  const { disk } = store.housekeeping;
  let endCount = 0;
  disk.hold("export", { tables: [{ id: 9001, bytes: KIB }], onShortOfRoom: () => endCount++ });
  const counts = [2 * KIB, KIB].map((lackingBytes) => {
    fileSystem.freeBytes = () => MIN_FREE_BYTES - lackingBytes;
    disk.look();
    return endCount;
  });
  expect(counts).toEqual([0, 1]);
  await store.close();
});

test("A disk that fails at a look by the clock ends the store in order", async () => {
  const fileSystem = new MemoryFileSystem();
  const fatal: Error[] = [];
  const onFatal = (error: Error) => void fatal.push(error);
  const { store } = await openStore({ ...memoryStoreOptions(fileSystem), onFatal });
  const error = new DiskError("cannot stat file system", { path: "/data" });
  spyOn(fileSystem, "freeBytes").mockImplementationOnce(() => {
    throw error;
  });
  store.housekeeping.checkDisk();
  expect(fatal).toEqual([error]);
  await store.close();
});
