/** A store whose disk has no room for tables: writes are refused, reads go on, and nothing is lost. */

import { expect, test } from "bun:test";
import { DiskFullError } from "../../src/base/errors.ts";
import { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import type { StorageJob, StorageResult } from "../../src/lsm/worker/storage-job.ts";
import { openIndexes } from "../../src/search/index/indexes.ts";
import type { Store } from "../../src/store/store.ts";
import { UnitWork } from "../../src/store/units/interrupt.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";
import { openStore, partsOf } from "../support/store-parts.ts";

const KIB = 1024;
const NOW_MS = 1_700_000_000_000;
const SEGMENTS = 4;
const FILES = new MemoryFileSystem();

/** Finds no room for flushes while it is told so. */
class FullExecutor extends InlineExecutor {
  isFull = true;
  readonly files: MemoryFileSystem;

  constructor(files: MemoryFileSystem) {
    super(files);
    this.files = files;
  }

  override run(job: StorageJob): Promise<StorageResult> {
    if (!this.isFull || job.kind !== "flush") return super.run(job);
    return Promise.reject(new DiskFullError("no room", { path: job.output.directory }));
  }
}

async function open(
  executor: FullExecutor,
  clock: SimulatedClock,
  full: Error[],
  segments = SEGMENTS,
  minFreeMib = 0,
) {
  const { files } = executor;
  const { store } = await openStore({
    fileSystem: files,
    directory: "/data",
    clock,
    executor,
    random: new Uint8Array(24).fill(1),
    syncPolicy: "no",
    segmentBytes: 64 * KIB,
    segmentPoolBytes: segments * 64 * KIB,
    tuning: {},
    minFreeDiskBytes: () => minFreeMib * KIB * KIB,
    valueBytesMax: 64 * KIB,
    account: new MemoryAccount(8192 * KIB),
    onFatal: (error) => {
      throw error;
    },
    onDiskFull: (error) => full.push(error),
    onCommitted: () => undefined,
    openIndexes,
    onRecovering: () => undefined,
  });
  return store;
}

function put(store: Store, name: string, expiry = 0): Promise<void> {
  const value = Buffer.alloc(KIB, name);
  return store.runUnit(() => {
    const key = Buffer.from(name);
    store.select(key, 0, key.length);
    store.strings.put(value, 0, value.length, expiry);
  });
}

/** The key's value, read within one turn. */
function get(store: Store, name: string): string | undefined {
  let value: string | undefined;
  store.beginBatch();
  store.beginUnit(new UnitWork());
  const key = Buffer.from(name);
  store.select(key, 0, key.length);
  if (store.find()) value = store.strings.copy().toString();
  store.endUnit();
  return value;
}

test("a flush without room: writes are refused, reads go on, and the writes that waited are done when there is room", async () => {
  const executor = new FullExecutor(FILES);
  const clock = new SimulatedClock(NOW_MS, true);
  const full: Error[] = [];
  const store = await open(executor, clock, full);
  const { segments } = partsOf(store);
  await put(store, "expires", NOW_MS + 10);
  let written = 0;
  let waiting: Promise<void> | undefined;
  for (; waiting === undefined && written < 1000; written++) {
    const write = put(store, `key-${written}`);
    const end = await Promise.race([write.then(() => "done"), turns(store)]);
    if (end !== "done") waiting = write;
  }
  expect(segments.isDiskFull).toBe(true);
  expect(store.housekeeping.refusal).toStartWith("MISCONF ");
  expect(store.housekeeping.changeRefusal).toBe(store.housekeeping.refusal);
  expect(full.length).toBe(1);
  expect(get(store, "key-7")).toStartWith("key-7");
  clock.advance(1000);
  expect(get(store, "expires")).toBeUndefined();
  expect(store.housekeeping.refusal).toStartWith("MISCONF ");
  executor.isFull = false;
  for (let second = 0; second < 5; second++) store.housekeeping.maintain();
  await waiting;
  store.housekeeping.checkDisk();
  expect([segments.isDiskFull, store.housekeeping.refusal]).toEqual([false, undefined]);
  await put(store, "after");
  for (let i = 0; i < written; i++) expect(get(store, `key-${i}`)).toStartWith(`key-${i}`);
  await store.close();
});

test("keys can be deleted while all of the memory for the log waits for room on the disk", async () => {
  const executor = new FullExecutor(new MemoryFileSystem());
  const store = await open(executor, new SimulatedClock(NOW_MS, true), []);
  let waiting: Promise<void> | undefined;
  let written = 0;
  for (; waiting === undefined; written++) {
    const write = put(store, `key-${written}`);
    if ((await Promise.race([write.then(() => "done"), turns(store)])) !== "done") waiting = write;
  }
  for (let i = 0; i < written; i++) {
    const key = Buffer.from(`key-${i}`);
    await store.runUnit(() => {
      store.select(key, 0, key.length);
      store.remove();
    });
  }
  await store.runUnit(() => store.keyspace.removeAll());
  expect(get(store, "key-7")).toBeUndefined();
  executor.isFull = false;
  for (let second = 0; second < 5; second++) store.housekeeping.maintain();
  await waiting;
  await store.close();
});

async function turns(store: Store): Promise<string> {
  for (let i = 0; i < 20; i++) await store.nextTurn();
  return "waits";
}

test("what an idle store could not flush is flushed when there is room, however little it is", async () => {
  const executor = new FullExecutor(FILES);
  const store = await open(executor, new SimulatedClock(NOW_MS, true), [], 4 * SEGMENTS);
  const { segments, pipeline } = partsOf(store);
  await put(store, "little");
  pipeline.endTurn();
  expect(segments.roll()).toBe(true);
  await segments.flush();
  expect(segments.isDiskFull).toBe(true);
  executor.isFull = false;
  for (let second = 0; second < 10; second++) segments.retry();
  for (let turn = 0; segments.isBusy && turn < 1000; turn++) await store.nextTurn();
  expect(segments.isDiskFull).toBe(false);
  await store.close();
});

test("pops and other changes stop before the disk has no room for deletions", async () => {
  const files = new MemoryFileSystem();
  const store = await open(new FullExecutor(files), new SimulatedClock(NOW_MS, true), [], 4, 256);
  const refusedAt = (freeKib: number): boolean[] => {
    files.capacityBytes = files.usedBytes + freeKib * KIB;
    store.housekeeping.checkDisk();
    const { refusal, changeRefusal, deletionRefusal } = store.housekeeping;
    return [refusal, changeRefusal, deletionRefusal].map((error) => error !== undefined);
  };
  expect(refusedAt(100_000)).toEqual([true, false, false]);
  expect(refusedAt(2000)).toEqual([true, true, false]);
  expect(refusedAt(1000)).toEqual([true, true, true]);
  await store.close();
});
