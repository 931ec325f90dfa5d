import { expect, test } from "bun:test";
import type { Store } from "../../src/store/store.ts";
import { FRAME_HEADER_BYTES, sealFrame } from "../../src/wal/frame.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { openStore, partsOf } from "../support/store-parts.ts";
import { memoryStoreOptions } from "./memory-store.ts";

function open(fileSystem: MemoryFileSystem) {
  return openStore(memoryStoreOptions(fileSystem));
}

test("openStore() sums recovery up in numbers: the line that says so is written at every start", async () => {
  const fileSystem = new MemoryFileSystem();
  const { store } = await open(fileSystem);
  await store.runUnit(() => {
    const key = Buffer.from("key");
    store.select(key, 0, key.length);
    store.strings.put(key, 0, key.length, 0);
  });
  await store.close();
  const again = await open(fileSystem);
  expect(again.recovery).toEqual({
    replayedBytes: expect.any(Number),
    cutBytes: 0,
    records: 1,
  });
  expect(again.recovery.replayedBytes).toBeGreaterThan(0);
  await again.store.close();
});

test("a log that is gone is missed, too, when all that was committed is a deletion of everything", async () => {
  const fileSystem = new MemoryFileSystem();
  const { store } = await open(fileSystem);
  const write = (action: () => void) => store.runUnit(action);
  const key = Buffer.from("k");
  await write(() => {
    store.select(key, 0, key.length);
    store.strings.put(key, 0, key.length, 0);
  });
  await write(() => store.keyspace.removeAll());
  await store.close();
  for (const name of fileSystem.list("/data/wal")) fileSystem.remove(`/data/wal/${name}`);
  await expect(open(fileSystem)).rejects.toThrow("the log has no segment");
});

/** The bytes of an empty frame that claims to follow many durable ones: every client could make them. */
function forgedFrame(): Buffer {
  const buffer = new ArrayBuffer(FRAME_HEADER_BYTES);
  const [bytes, words] = [Buffer.from(buffer), new Int32Array(buffer)];
  const arena = { bytes, words, words64: new BigUint64Array(buffer) };
  const fields = { epoch: 0, index: 1000, durableIndex: 999, clockMs: 1, firstSequence: 1000 };
  sealFrame(arena, 0, FRAME_HEADER_BYTES, 0n, { ...fields, recordCount: 0, format: 1 });
  return bytes;
}

async function put(store: Store, value: Buffer): Promise<void> {
  await store.runUnit(() => {
    // Of eight bytes: the value begins where a frame may.
    const key = Buffer.from("aligned!");
    store.select(key, 0, key.length);
    store.strings.put(value, 0, value.length, 0);
  });
  partsOf(store).pipeline.endTurn();
}

test.each([
  ["in it", 1],
  ["behind it", 2],
])("a torn frame is cut off, though a value %s looks like a later frame", async (_, forgedIn) => {
  const fileSystem = new MemoryFileSystem();
  const { store } = await open(fileSystem);
  await put(store, Buffer.from("first"));
  const start = partsOf(store).log.active.end;
  for (let i = 1; i <= forgedIn; i++) {
    const value = i === forgedIn ? forgedFrame() : Buffer.alloc(0);
    await put(store, Buffer.concat([value, Buffer.alloc(5000)]));
  }
  await store.close();
  const file = fileSystem.open("/data/wal/000000000001.log", "read-write");
  file.write(Buffer.from("torn"), start + 4000);
  file.close();
  const again = await open(fileSystem);
  expect(again.recovery.records).toBe(1);
  expect(again.recovery.cutBytes).toBeGreaterThan(4000);
  await again.store.close();
});

test("a synced frame whose length is damaged is missed", async () => {
  const fileSystem = new MemoryFileSystem();
  const { store } = await open(fileSystem);
  const { log, pipeline } = partsOf(store);
  await put(store, Buffer.from("first"));
  const start = log.active.end;
  for (let i = 0; i < 5; i++) {
    await put(store, Buffer.alloc(100));
    pipeline.requestSync();
    await pipeline.settle();
  }
  await store.close();
  const file = fileSystem.open("/data/wal/000000000001.log", "read-write");
  file.write(Buffer.from([0, 4]), start + 4);
  file.close();
  await expect(open(fileSystem)).rejects.toThrow("frame 2 of the log is damaged, though it was");
});

test("a deletion of everything gives the space back, also when nothing is ever synced", async () => {
  const { store } = await open(new MemoryFileSystem());
  const { lsm, segments, pipeline } = partsOf(store);
  await put(store, Buffer.alloc(10_000, "x"));
  expect(segments.roll()).toBe(true);
  await segments.flush();
  const tables = () => lsm.info.levels.reduce((sum, level) => sum + level.tables, 0);
  expect(tables()).toBe(1);
  await store.runUnit(() => store.keyspace.removeAll());
  pipeline.endTurn();
  for (let turn = 0; turn < 20; turn++) await store.nextTurn();
  expect(tables()).toBe(0);
  await store.close();
});
