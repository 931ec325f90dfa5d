/** The log of a member, by its store, on a disk that is slower than the others' or full. */

import { expect, spyOn, test } from "bun:test";
import { sleep } from "../../../src/base/clock.ts";
import type { FileSystem } from "../../../src/base/disk/file-system.ts";
import { CorruptionError, DiskFullError } from "../../../src/base/errors.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { StoreLog } from "../../../src/cluster/member/store-log.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import type { StorageJob, StorageResult } from "../../../src/lsm/worker/storage-job.ts";
import { openIndexes } from "../../../src/search/index/indexes.ts";
import { dropData } from "../../../src/store/directory/checkpoint-staging.ts";
import type { SyncPolicy } from "../../../src/store/log/commit-pipeline.ts";
import { settle } from "../../store/replicated-nodes.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { TracedFileSystem } from "../../support/traced-file-system.ts";

const START_MS = 1e12;
const KIB = 1024;
const VALUE_BYTES = 4 * KIB;
/** More than all arenas hold. */
const FRAMES = 200;
const KEPT_FILES_MAX = 20;

/** Finds no room for flushes while it is told so. */
class FullExecutor extends InlineExecutor {
  isFull = true;

  override run(job: StorageJob): Promise<StorageResult> {
    if (!this.isFull || job.kind !== "flush") return super.run(job);
    return Promise.reject(new DiskFullError("no room", { path: job.output.directory }));
  }
}

function newDisk(): TracedFileSystem<unknown> {
  return new TracedFileSystem<unknown>(
    new Map(),
    () => undefined,
    () => undefined,
  );
}

function open(
  fileSystem: FileSystem,
  syncPolicy: SyncPolicy,
  executor = new InlineExecutor(fileSystem),
  clock = new SimulatedClock(START_MS, true),
  replication = { commitIndex: 0, retainBytesMax: KIB * KIB },
): Promise<StoreLog> {
  return StoreLog.open({
    ...{ fileSystem, directory: "/data", clock },
    ...{ executor, random: new Uint8Array(24).fill(7), syncPolicy, tuning: {} },
    ...{ segmentBytes: 128 * KIB, segmentPoolBytes: 512 * KIB },
    ...{
      minFreeDiskBytes: () => 0,
      account: new MemoryAccount(8 * KIB * KIB),
      valueBytesMax: 8 * KIB,
      keptFilesMax: KEPT_FILES_MAX,
    },
    onFatal: (error) => {
      throw error;
    },
    onCommitted: () => undefined,
    openIndexes,
    onRecovering: () => undefined,
    replication,
    openStore,
  });
}

async function lead(log: StoreLog): Promise<void> {
  log.bind({ onWritten: () => undefined, onDeleted: () => undefined, onDurable: () => undefined });
  await log.appendEpochStart(1);
  await settle();
  void log.commit(1);
  log.lead();
}

/** One frame, which others commit. */
async function write(log: StoreLog, at: number): Promise<void> {
  const { store } = log;
  const key = Buffer.from(`key-${at}`);
  const value = Buffer.alloc(VALUE_BYTES, key);
  await store.runUnit(() => {
    store.select(key, 0, key.length);
    store.strings.put(value, 0, value.length, 0);
  });
  log.closeFrame();
  void log.commit(log.standing.last);
}

test("the log that is kept for a node follows a lower limit", async () => {
  const replication = { commitIndex: 0, retainBytesMax: 64 * KIB * KIB };
  const log = await open(newDisk(), "always", undefined, undefined, replication);
  await lead(log);
  const firstAfterWrites = async () => {
    log.retain(1);
    for (let at = 0; at * VALUE_BYTES < KIB * KIB; at++) {
      await write(log, at);
      await settle();
    }
    return log.standing.firstRetained;
  };
  expect(await firstAfterWrites()).toBe(1);
  replication.retainBytesMax = 0;
  expect(await firstAfterWrites()).toBeGreaterThan(1);
});

test("a log with receipts keeps its last 40 s within the budget, though no node lacks them", async () => {
  const replication = { commitIndex: 0, retainBytesMax: 64 * KIB * KIB };
  const clock = new SimulatedClock(START_MS, true);
  const log = await open(new MemoryFileSystem(), "always", undefined, clock, replication);
  await lead(log);
  const firstAfterWrites = async () => {
    for (let at = 0; at < FRAMES; at++) {
      await write(log, at);
      await settle();
      log.retain(log.standing.last + 1);
    }
    return log.standing.firstRetained;
  };
  expect(await firstAfterWrites()).toBe(1);
  clock.advance(41_000);
  const first = await firstAfterWrites();
  expect(first).toBeWithin(FRAMES / 2, FRAMES + 3);
  replication.retainBytesMax = 0;
  expect(await firstAfterWrites()).toBeGreaterThan(2 * FRAMES);
});

/** Ends `count` segments by their images, so that each file has some hundred bytes. */
async function writeShortFiles(log: StoreLog, count: number): Promise<void> {
  const { store } = log;
  const end = partsOf(store).log.nextSegmentNumber + count;
  for (let at = 0; partsOf(store).log.nextSegmentNumber < end; at++) {
    const key = Buffer.from(`key-${at % 4}`);
    await store.runUnit(() => {
      store.select(key, 0, key.length);
      store.strings.patch(store.find(), 32 * KIB - 1, Buffer.of(at), 0, 1);
    });
    log.closeFrame();
    void log.commit(log.standing.last);
    await settle();
  }
  store.housekeeping.disk.look();
}

test.each([
  [KIB * KIB, KEPT_FILES_MAX],
  [2 * KIB * KIB, 32],
])(
  "edits leave an absent node with a budget of %i bytes %i open files",
  async (retainBytesMax, count) => {
    const replication = { commitIndex: 0, retainBytesMax };
    const log = await open(new MemoryFileSystem(), "always", undefined, undefined, replication);
    await lead(log);
    await writeShortFiles(log, 45);
    const { unflushed } = partsOf(log.store).segments;
    expect(log.store.statistics.log.segments - unflushed.length).toBe(count);
    expect(log.copiedBytes).toBeGreaterThan(50 * log.writtenBytes);
  },
);

test("short files use up the room of a copy, and then go", async () => {
  const log = await open(new MemoryFileSystem(), "always");
  await lead(log);
  partsOf(log.store).log.retain({ from: 1, bytesMax: KIB * KIB }, "copy");
  await writeShortFiles(log, KEPT_FILES_MAX - 2);
  expect(log.standing.firstRetained).toBe(1);
  expect(log.copyRoomBytes).toBeWithin(1, 768 * KIB);
  await writeShortFiles(log, 10);
  expect(log.standing.firstRetained).toBeGreaterThan(1);
});

test("a writer that steps down calls durable only what its own disk has synced", async () => {
  const fileSystem = newDisk();
  const log = await open(fileSystem, "always");
  const durable: number[] = [];
  log.bind({
    ...{ onWritten: () => undefined, onDeleted: () => undefined },
    onDurable: (index) => void durable.push(index),
  });
  await log.appendEpochStart(1);
  await settle();
  void log.commit(1);
  log.lead();
  fileSystem.holdsSyncs = true;
  const { store } = log;
  await store.runUnit(() => {
    store.select(Buffer.from("k"), 0, 1);
    store.strings.put(Buffer.from("v"), 0, 1, 0);
  });
  log.closeFrame();
  // Two others have it, and one of them takes over.
  void log.commit(2);
  await log.follow(2, 2);
  expect(Math.max(...durable)).toBe(1);
  fileSystem.endSync(0);
  await settle();
  expect(Math.max(...durable)).toBe(2);
  await log.close();
});

for (const policy of ["everysec", "no"] as const) {
  test(`with appendfsync ${policy} tables hold only what the node's own disk has synced`, async () => {
    const fileSystem = newDisk();
    const log = await open(fileSystem, policy);
    await lead(log);
    const { segments } = partsOf(log.store);
    fileSystem.holdsSyncs = true;
    let written = 0;
    let waiting: Promise<void> | undefined;
    // Until all arenas are full of what others have committed.
    while (waiting === undefined) {
      const writing = write(log, written++);
      const isDone = await Promise.race([writing.then(() => true), settle().then(() => false)]);
      if (!isDone) waiting = writing;
    }
    expect([segments.flushCount, segments.isFlushing]).toEqual([0, false]);
    expect(fileSystem.heldSyncs).toBe(1);
    fileSystem.holdsSyncs = false;
    fileSystem.endSync(0);
    await waiting;
    // No timer has asked for a sync, and none is needed.
    for (let more = 0; more < 4 * written; more++) await write(log, written + more);
    expect(segments.flushCount).toBeGreaterThan(2);
    await log.close();
  });
}

/** A replica whose disk has no room for tables, and which has taken as much of a writer's log as its memory holds. */
async function fillReplica() {
  const writer = await open(newDisk(), "always");
  await lead(writer);
  for (let at = 0; at < FRAMES; at++) await write(writer, at);
  const { last } = writer.standing;
  const fileSystem = newDisk();
  const executor = new FullExecutor(fileSystem);
  const replica = await open(fileSystem, "always", executor);
  let next = 1;
  let waiting: unknown;
  while (waiting === undefined && next <= last) {
    const frame = await writer.readFrames(next, next, 1);
    waiting = replica.appendFrames(frame!.bytes);
    if (waiting === undefined) void replica.commit(next++);
    await settle();
  }
  await writer.close();
  return { replica, fileSystem, executor, waiting, next };
}

test("a replica that cannot flush takes no more log than its memory holds, and goes on when there is room", async () => {
  const { replica, executor, waiting, next } = await fillReplica();
  const { segments, pipeline } = partsOf(replica.store);
  expect(waiting).toBeInstanceOf(Promise);
  expect([segments.isDiskFull, segments.arenas.extraCount]).toEqual([true, 0]);
  executor.isFull = false;
  for (let second = 0; second < 5; second++) replica.store.housekeeping.maintain();
  await waiting;
  void replica.commit(next);
  expect([segments.isDiskFull, pipeline.committed]).toEqual([false, next]);
  await replica.close();
});

test.each([
  [true, 100, 1500],
  [false, 5000, 9000],
])(
  "with flushes of eight seconds and isPaced %p, the longest pause of a replica is %d to %d ms",
  async (isPaced, leastMs, mostMs) => {
    const writer = await open(newDisk(), "always", undefined, undefined, {
      commitIndex: 0,
      retainBytesMax: 8 * KIB * KIB,
    });
    await lead(writer);
    for (let at = 0; at < 2 * FRAMES; at++) await write(writer, at);
    const [fileSystem, clock] = [newDisk(), new SimulatedClock(START_MS, true)];
    const executor = new InlineExecutor(fileSystem);
    const run = executor.run.bind(executor);
    const slow = spyOn(executor, "run").mockImplementation(async (job) => {
      for (let step = 1; job.kind === "flush" && step <= 80; step++) {
        await sleep(clock, 100);
        job.progress.fill(step / 80);
      }
      return run(job);
    });
    const replica = await open(fileSystem, "always", executor, clock);
    const { segments } = partsOf(replica.store);
    const tick = () => {
      clock.advance(20);
      return new Promise(setImmediate);
    };
    const waits = [];
    for (let next = 1; next <= writer.standing.last; next++) {
      const [beganMs, isLater] = [clock.monotonicMs(), segments.flushCount > 0];
      const waiting = replica.appendFrames((await writer.readFrames(next, next, 1)).bytes, isPaced);
      do await tick();
      while (Bun.peek.status(waiting) === "pending");
      await replica.commit(next);
      if (isLater) waits.push(clock.monotonicMs() - beganMs);
    }
    expect(Math.max(...waits)).toBeWithin(leastMs, mostMs);
    expect(waits.filter((ms) => ms > 20 && ms < 200)).toEqual([]);
    slow.mockRestore();
    while (segments.isFlushing) await tick();
    await Promise.all([writer.close(), replica.close()]);
  },
);

test("a replica that waits for room on its disk can drop its data, and then takes frames again", async () => {
  const { replica, fileSystem, waiting, next } = await fillReplica();
  const first = Uint8Array.from((await replica.readFrames(1, 1, 1))!.bytes);
  expect(replica.abandonIfFull()).toBe(true);
  await waiting;
  await replica.commit(next);
  const { last } = await replica.install({ install: () => dropData(fileSystem, "/data") });
  expect([last, replica.abandonIfFull()]).toEqual([0, false]);
  await replica.appendFrames(first);
  await replica.commit(1);
  expect(replica.standing).toMatchObject({ last: 1, commit: 1 });
  await replica.close();
});

test("a replica drops its data on a wholly full disk, whose room returns only after a moment", async () => {
  const fileSystem = new MemoryFileSystem();
  const clock = new SimulatedClock(START_MS, true);
  const replica = await open(fileSystem, "always", undefined, clock);
  await replica.appendEpochStart(1);
  await settle();
  fileSystem.capacityBytes = 0;
  const dropped = replica.install({ install: () => dropData(fileSystem, "/data") });
  await settle();
  expect(fileSystem.list("/data/wal")).toEqual([]);
  fileSystem.capacityBytes = KIB * KIB;
  clock.advance(100);
  expect((await dropped).last).toBe(0);
  await replica.close();
  expect(fileSystem.openFiles).toBe(0);
});

/** A replica with one frame that has started on a wholly full disk, and the next frame. */
async function startFull() {
  const writer = await open(newDisk(), "always");
  await lead(writer);
  await write(writer, 0);
  const frameAt = async (index: number) =>
    Uint8Array.from((await writer.readFrames(index, index, 1))!.bytes);
  const fileSystem = new MemoryFileSystem();
  const before = await open(fileSystem, "always");
  await before.appendFrames(await frameAt(1));
  await before.close();
  const frame = await frameAt(2);
  await writer.close();
  fileSystem.capacityBytes = 0;
  const clock = new SimulatedClock(START_MS, true);
  return { replica: await open(fileSystem, "always", undefined, clock), fileSystem, clock, frame };
}

test("a replica on a wholly full disk takes a frame only when there is room", async () => {
  const { replica, fileSystem, clock, frame } = await startFull();
  const waiting = replica.appendFrames(frame);
  clock.advance(1000);
  await settle();
  expect(replica.standing.last).toBe(1);
  fileSystem.capacityBytes = KIB * KIB;
  clock.advance(1000);
  await waiting;
  expect([replica.standing.last, replica.abandonIfFull()]).toEqual([2, false]);
  await replica.close();
});

test("a replica gives up a frame without room, so that a copy can replace its data", async () => {
  const { replica, clock, frame } = await startFull();
  const waiting = replica.appendFrames(frame);
  expect(replica.abandonIfFull()).toBe(true);
  clock.advance(1000);
  await waiting;
  expect(replica.standing.last).toBe(1);
  await replica.close();
});

test("a start that finishes a drop waits for the room of the removed files", async () => {
  const { replica, fileSystem, clock } = await startFull();
  await replica.close();
  for (const name of ["checkpoint/DROP", "INSTALL"])
    fileSystem.open(`/data/${name}`, "create").close();
  const opening = open(fileSystem, "always", undefined, clock);
  await settle();
  fileSystem.capacityBytes = KIB * KIB;
  clock.advance(100);
  const again = await opening;
  expect(again.standing.last).toBe(0);
  await again.close();
});

test("a crash at any step of a drop on a full disk leaves all data or none, and a stray INSTALL drops nothing", async () => {
  const outcomes = new Set<number>();
  for (let changes = 1, isDone = false; !isDone; changes++) {
    const { replica, fileSystem } = await startFull();
    await replica.close();
    fileSystem.changesLeft = changes;
    try {
      dropData(fileSystem, "/data");
      isDone = true;
    } catch (error) {
      expect(error).not.toBeInstanceOf(DiskFullError);
    }
    fileSystem.changesLeft = Number.POSITIVE_INFINITY;
    fileSystem.capacityBytes = KIB * KIB;
    fileSystem.open("/data/checkpoint/FROM-a", "create").close();
    const again = await open(fileSystem, "always");
    outcomes.add(again.standing.last);
    await again.close();
    fileSystem.open("/data/INSTALL", "create").close();
    await expect(open(fileSystem, "always")).rejects.toThrow(CorruptionError);
    expect(fileSystem.list("/data/tables")).toContain("CURRENT");
  }
  expect([...outcomes]).toEqual([1, 0]);
});

test("a replica that waits for room on its disk can be stopped", async () => {
  const { replica, waiting, next } = await fillReplica();
  replica.letGo();
  await waiting;
  expect(replica.standing.last).toBe(next - 1);
  await replica.close();
});

test("a writer that writes nothing tells replicas the time, as long as keys have some left", async () => {
  const clock = new SimulatedClock(START_MS, true);
  const fileSystem = newDisk();
  const log = await open(fileSystem, "always", new InlineExecutor(fileSystem), clock);
  await lead(log);
  const { store } = log;
  const times: number[] = [];
  const pass = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second++) {
      clock.advance(1000);
      store.housekeeping.maintain();
      await settle();
      void log.commit(log.standing.last);
      times.push(store.log.clockMs - START_MS);
    }
  };
  await write(log, 1);
  await pass(2);
  expect(times.splice(0)).toEqual([0, 0]);
  const key = Buffer.from("session");
  await store.runUnit(() => {
    store.select(key, 0, key.length);
    store.strings.put(key, 0, key.length, START_MS + 5000);
  });
  await pass(9);
  expect(times.splice(0)).toEqual([3000, 4000, 5000, 5000, 5000, 5000, 5000, 5000, 5000]);
  // More than a segment of them, and the key is one of many.
  await store.runUnit(() => {
    for (let at = 0; at < 2000; at++) {
      const other = Buffer.from(`${at}`);
      store.select(other, 0, other.length);
      store.strings.put(other, 0, other.length, at === 1 ? START_MS + 1e9 : 0);
    }
  });
  await pass(4000);
  expect(times.at(-1)).toBe(4_011_000);
  await log.close();
});
