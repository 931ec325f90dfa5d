import { afterEach, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { DiskFileSystem, type FileSystem } from "../../src/base/disk/file-system.ts";
import { Cached } from "../../src/base/disk/page-cache.ts";
import { CorruptionError } from "../../src/base/errors.ts";
import { RecordType } from "../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import { SLOT_COUNT, slotOf } from "../../src/base/slots/slot.ts";
import type { FoundKeys } from "../../src/lsm/keys/found-keys.ts";
import { RecordView } from "../../src/lsm/keys/order-key.ts";
import { Lsm } from "../../src/lsm/lsm.ts";
import { FindStatus } from "../../src/lsm/table/table-reader.ts";
import { tablePath } from "../../src/lsm/table/table-writer.ts";
import type { LsmTuning } from "../../src/lsm/tuning.ts";
import { ExecutorPool } from "../../src/lsm/worker/executor-pool.ts";
import {
  InlineExecutor,
  type StorageExecutor,
  WorkerExecutor,
} from "../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder, keyOf, queryOf, SEED, valueTextOf } from "../support/arena.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";

const { VALUE, TOMBSTONE } = RecordType;
const directories: string[] = [];
const NO_DELTAS = new Float64Array(STORED_SLOT_COUNT);
const TINY: Partial<LsmTuning> = {
  blockBytes: 256,
  targetTableBytes: 2048,
  levelBaseBytes: 4096,
  levelMultiplier: 4,
  level0Trigger: 2,
  level0DepthMax: 4,
  manifestBytes: 4096,
};

function newDirectory(): string {
  const directory = mkdtempSync(`${tmpdir()}/dkv-lsm-`);
  directories.push(directory);
  return directory;
}

afterEach(() => {
  for (const directory of directories.splice(0)) rmSync(directory, { recursive: true });
});

interface Opened {
  readonly lsm: Lsm;
  readonly errors: Error[];
  readonly clock: { ms: number };
}

interface OpenOptions {
  readonly fileSystem?: FileSystem;
  readonly executor?: StorageExecutor;
  readonly tuning?: Partial<LsmTuning>;
}

/** Reads wait for the disk, so that get() and scan() do not depend on the kernel's page cache. */
class WaitingDisk extends DiskFileSystem {
  override open(...values: Parameters<DiskFileSystem["open"]>) {
    return Object.assign(super.open(...values), { readCached: () => Cached.UNKNOWN });
  }
}

function open(directory: string, options: OpenOptions = {}): Opened {
  const errors: Error[] = [];
  const clock = { ms: 1_000_000 };
  const fileSystem = options.fileSystem ?? new WaitingDisk();
  const lsm = Lsm.open({
    fileSystem,
    directory,
    executor: options.executor ?? new InlineExecutor(fileSystem),
    nowMicros: () => 0,
    clockMs: () => clock.ms,
    hashSeed: SEED,
    tuning: options.tuning ?? {},
    onError: (error) => errors.push(error),
  });
  return { lsm, errors, clock };
}

function openInMemory(
  tuning: Partial<LsmTuning> = TINY,
): Opened & { fileSystem: MemoryFileSystem } {
  const fileSystem = new MemoryFileSystem();
  return { ...open("/lsm", { fileSystem, tuning }), fileSystem };
}

function get(lsm: Lsm, key: string): string | undefined {
  const record = new RecordView();
  const status = lsm.find(queryOf(key), record);
  expect(status).not.toBe(FindStatus.COLD);
  if (status === FindStatus.ABSENT) return undefined;
  return record.type === TOMBSTONE ? "(tombstone)" : valueTextOf(record);
}

function scan(lsm: Lsm): string[] {
  const iterator = lsm.iterator();
  const keys: string[] = [];
  for (iterator.seek(0); iterator.isValid(); iterator.next()) keys.push(keyOf(iterator.current));
  return keys;
}

function keysOf({ ends: keyEnds, bytes: keys }: FoundKeys): string[] {
  return [...keyEnds].map((end, i) =>
    new TextDecoder().decode(keys.subarray(keyEnds[i - 1] ?? 0, end)),
  );
}

function total(counts: Float64Array): number {
  return counts.reduce((sum, count) => sum + count, 0);
}

function fill(arena: ArenaBuilder, from: number, to: number, value: string): void {
  for (let i = from; i < to; i++) {
    arena.add({ type: VALUE, key: `key-${i}`, value: `${value}-${i}`, mark: true });
  }
}

describe("Lsm", () => {
  test("finds what was flushed, also after reopening", async () => {
    const directory = newDirectory();
    const first = open(directory);
    const arena = new ArenaBuilder(0);
    fill(arena, 0, 1000, "a");
    await first.lsm.flush([arena.source()], NO_DELTAS);
    expect(get(first.lsm, "key-7")).toBe("a-7");
    expect(get(first.lsm, "nothing")).toBeUndefined();
    expect(total(first.lsm.baseCounts)).toBe(1000);
    expect(first.lsm.flushedSequence).toBe(1000);
    await first.lsm.close();
    const second = open(directory);
    expect(get(second.lsm, "key-999")).toBe("a-999");
    expect(scan(second.lsm).length).toBe(1000);
    expect(total(second.lsm.baseCounts)).toBe(1000);
    expect(second.lsm.flushedSequence).toBe(1000);
    await second.lsm.close();
    expect(first.errors).toEqual([]);
  });

  test("closing gives the cache's memory back, which a store in its place needs", async () => {
    const { lsm } = openInMemory({ cacheBytes: 16 << 20, compression: "none" });
    for (let from = 0; from < 5000; from += 500) {
      const arena = new ArenaBuilder(from);
      fill(arena, from, from + 500, "a".repeat(1000));
      await lsm.flush([arena.source()], NO_DELTAS);
    }
    for (let i = 0; i < 5000; i++) get(lsm, `key-${i}`);
    expect(lsm.info.cache.slabBytes).toBeGreaterThan(4 << 20);
    await lsm.close();
    expect(lsm.info.cache.slabBytes).toBeLessThanOrEqual(2 << 20);
  });

  test("compaction keeps the newest versions and drops tombstones", async () => {
    const { lsm, errors } = openInMemory();
    let sequence = 0;
    for (let round = 0; round < 12; round++) {
      const arena = new ArenaBuilder(sequence);
      fill(arena, 0, 300, `r${round}`);
      arena.add({ type: TOMBSTONE, key: `key-${round}`, mark: false });
      sequence = arena.nextSequence;
      const deltas = new Float64Array(STORED_SLOT_COUNT);
      const bytes = new TextEncoder().encode(`key-${round}`);
      deltas[slotOf(bytes, 0, bytes.length, "crc32")]! -= 1;
      await lsm.flush([arena.source()], deltas);
    }
    await lsm.compactAll();
    expect(errors).toEqual([]);
    expect(get(lsm, "key-11")).toBeUndefined();
    expect(get(lsm, "key-10")).toBe("r11-10");
    expect(scan(lsm).length).toBe(299);
    expect(total(lsm.baseCounts)).toBe(299);
    const last = lsm.info.levels.at(-1)!;
    expect(last.records).toBe(299);
    expect(lsm.info.levels.slice(0, -1).every((level) => level.tables === 0)).toBe(true);
    await lsm.close();
  });

  test("a range deletion hides lower sequences at once and can be undone", async () => {
    const { lsm } = openInMemory({});
    const arena = new ArenaBuilder(0);
    fill(arena, 0, 100, "a");
    await lsm.flush([arena.source()], NO_DELTAS);
    lsm.addRangeDeletion(200, 0, SLOT_COUNT);
    expect(get(lsm, "key-1")).toBeUndefined();
    expect(scan(lsm)).toEqual([]);
    lsm.removeRangeDeletion(200);
    expect(get(lsm, "key-1")).toBe("a-1");
    await lsm.close();
  });

  test("a committed range deletion deletes covered tables and holds for flushes of older records", async () => {
    const { lsm, fileSystem, errors } = openInMemory({});
    const tables = (): string[] =>
      fileSystem.list("/lsm").filter((name) => name.endsWith(".table"));
    const first = new ArenaBuilder(0);
    fill(first, 0, 100, "a");
    await lsm.flush([first.source()], NO_DELTAS);
    expect(tables().length).toBe(1);
    const second = new ArenaBuilder(100);
    fill(second, 50, 150, "b");
    lsm.addRangeDeletion(200, 0, SLOT_COUNT);
    lsm.commitRangeDeletions([200]);
    await lsm.waitIdle();
    expect(tables()).toEqual([]);
    // Its own record is in a later memtable: this one is older, and must not come to light.
    await lsm.flush([second.source()], NO_DELTAS);
    await lsm.waitIdle();
    expect(get(lsm, "key-60")).toBeUndefined();
    expect(scan(lsm)).toEqual([]);
    expect(lsm.info.rangeDeletions).toBe(1);
    const third = new ArenaBuilder(200);
    third.addRangeDeletion(0, SLOT_COUNT);
    fill(third, 0, 10, "c");
    const deltas = lsm.baseCounts.map((count) => -count);
    await lsm.flush([third.source()], deltas);
    await lsm.waitIdle();
    expect(get(lsm, "key-5")).toBe("c-5");
    expect(total(lsm.baseCounts)).toBe(10);
    // Nothing older is left, so the deletion itself goes.
    expect(lsm.info.rangeDeletions).toBe(0);
    expect(errors).toEqual([]);
    await lsm.close();
  });

  test("however many range deletions are committed, one is kept and few edits are written", async () => {
    const fileSystem = new MemoryFileSystem();
    const before = open("/lsm", { fileSystem });
    const arena = new ArenaBuilder(0);
    fill(arena, 0, 100, "a");
    await before.lsm.flush([arena.source()], NO_DELTAS);
    const manifest = (): string =>
      fileSystem.list("/lsm").find((name) => name.startsWith("MANIFEST"))!;
    const bytes = (): number => {
      const file = fileSystem.open(`/lsm/${manifest()}`, "read");
      const size = file.size();
      file.close();
      return size;
    };
    const start = bytes();
    for (let sequence = 200; sequence < 300; sequence++) {
      before.lsm.addRangeDeletion(sequence, 0, SLOT_COUNT);
      before.lsm.commitRangeDeletions([sequence]);
      if (sequence % 10 === 0) await Promise.resolve();
    }
    await before.lsm.waitIdle();
    expect(before.lsm.info.rangeDeletions).toBe(1);
    expect(bytes() - start).toBeLessThan(2000);
    await before.lsm.close();
    // Recovery meets all of them again in the log, and the manifest has the newest only.
    const after = open("/lsm", { fileSystem });
    for (let sequence = 200; sequence < 300; sequence++)
      after.lsm.addRangeDeletion(sequence, 0, SLOT_COUNT);
    after.lsm.commitRangeDeletions([250]);
    after.lsm.commitRangeDeletions([299]);
    expect(after.lsm.info.rangeDeletions).toBe(1);
    expect(get(after.lsm, "key-1")).toBeUndefined();
    expect([...before.errors, ...after.errors]).toEqual([]);
    await after.lsm.close();
  });

  test("a range deletion stays while newer ones cover only a part of it", async () => {
    const { lsm, errors } = openInMemory({});
    const arena = new ArenaBuilder(0);
    fill(arena, 0, 100, "a");
    await lsm.flush([arena.source()], NO_DELTAS);
    const half = SLOT_COUNT / 2;
    lsm.addRangeDeletion(200, 0, half + 1);
    lsm.addRangeDeletion(201, half, SLOT_COUNT);
    lsm.addRangeDeletion(202, half, SLOT_COUNT - 1);
    lsm.removeRangeDeletion(202);
    for (const sequence of [200, 201]) lsm.commitRangeDeletions([sequence]);
    await lsm.waitIdle();
    expect(lsm.info.rangeDeletions).toBe(2);
    expect(scan(lsm)).toEqual([]);
    lsm.addRangeDeletion(203, 0, SLOT_COUNT);
    lsm.commitRangeDeletions([203]);
    await lsm.waitIdle();
    expect(lsm.info.rangeDeletions).toBe(1);
    expect(errors).toEqual([]);
    await lsm.close();
  });

  test("a merge whose input a range deletion took away leaves nothing behind", async () => {
    const fileSystem = new MemoryFileSystem();
    const executor = new InlineExecutor(fileSystem, { stepwise: true });
    const { lsm, errors } = open("/lsm", { fileSystem, executor, tuning: TINY });
    const settle = async (): Promise<void> => {
      for (let i = 0; i < 50; i++) await Promise.resolve();
    };
    const flush = async (arena: ArenaBuilder): Promise<void> => {
      const flushed = lsm.flush([arena.source()], NO_DELTAS);
      while (executor.step());
      await flushed;
    };
    const first = new ArenaBuilder(0);
    fill(first, 0, 200, "a");
    await flush(first);
    const second = new ArenaBuilder(200);
    fill(second, 0, 200, "b");
    await flush(second);
    await settle();
    expect(lsm.info.isCompacting).toBe(true);
    lsm.addRangeDeletion(400, 0, SLOT_COUNT);
    lsm.commitRangeDeletions([400]);
    await settle();
    while (executor.step()) await settle();
    await lsm.waitIdle();
    expect(scan(lsm)).toEqual([]);
    expect(fileSystem.list("/lsm").filter((name) => name.endsWith(".table"))).toEqual([]);
    expect(errors).toEqual([]);
    await lsm.close();
    expect(fileSystem.openFiles).toBe(0);
  });

  test("sweeps report each expired key once, and read only blocks that are due", async () => {
    const { lsm, clock } = openInMemory({ expiredPerJob: 30 });
    const arena = new ArenaBuilder(0);
    for (let i = 0; i < 200; i++) {
      arena.add({
        type: VALUE,
        key: `key-${i}`,
        value: "v",
        mark: true,
        expiry: clock.ms + i * 10,
      });
    }
    await lsm.flush([arena.source()], NO_DELTAS);
    await lsm.waitIdle();
    const sweep = async (afterMs: number) => {
      const keys: string[] = [];
      for (;;) {
        const found = await lsm.sweeps.next(clock.ms + afterMs);
        if (found === undefined) return keys.sort();
        keys.push(...keysOf(found));
      }
    };
    const range = (end: number) => Array.from({ length: end }, (_, i) => `key-${i}`).sort();
    expect(await sweep(-1)).toEqual([]);
    expect(lsm.sweeps.blocksRead).toBe(0);
    expect(await sweep(1000)).toEqual(range(101));
    const { blocksRead } = lsm.sweeps;
    expect(await sweep(1009)).toEqual([]);
    expect(await sweep(1010)).toEqual(["key-101"]);
    expect(lsm.sweeps.blocksRead).toBe(blocksRead + 1);
    lsm.sweeps.restart();
    expect(await sweep(1010)).toEqual(range(102));
    // They stay until a tombstone says otherwise: counts must not drift.
    expect(get(lsm, "key-1")).toBe("v");
    expect(total(lsm.baseCounts)).toBe(200);
    await lsm.close();
  });

  test("open refuses a directory that lacks a table, the manifest or CURRENT", async () => {
    for (const victim of [/\.table$/, /^MANIFEST-/, /^CURRENT$/]) {
      const { lsm, fileSystem } = openInMemory({});
      const arena = new ArenaBuilder(0);
      fill(arena, 0, 100, "a");
      await lsm.flush([arena.source()], NO_DELTAS);
      await lsm.close();
      const name = fileSystem.list("/lsm").find((file) => victim.test(file))!;
      fileSystem.remove(`/lsm/${name}`);
      expect(() => open("/lsm", { fileSystem })).toThrow(CorruptionError);
      expect(fileSystem.openFiles).toBe(0);
    }
  });

  test("open removes files that no version names, and nothing else", async () => {
    const { lsm, fileSystem } = openInMemory({});
    await lsm.close();
    for (const name of ["000099.table", "MANIFEST-000077", "CURRENT.tmp", "LOCK", "notes.txt"]) {
      fileSystem.open(`/lsm/${name}`, "create").close();
    }
    const again = open("/lsm", { fileSystem });
    expect(fileSystem.list("/lsm")).toEqual(["CURRENT", "LOCK", "MANIFEST-000002", "notes.txt"]);
    await again.lsm.close();
  });

  test("writePressure rises with the depth of level 0", async () => {
    const fileSystem = new MemoryFileSystem();
    const executor = new InlineExecutor(fileSystem, { stepwise: true });
    const tuning = { level0DepthMax: 1, level0SlowDepth: 2, level0FullDepth: 6 };
    const { lsm } = open("/lsm", { fileSystem, executor, tuning });
    const pressures: number[] = [];
    for (let round = 0; round < 7; round++) {
      const arena = new ArenaBuilder(round * 10);
      fill(arena, 0, 10, "a");
      let flushed = false;
      const flush = lsm.flush([arena.source()], NO_DELTAS).then(() => {
        flushed = true;
      });
      // One step at a time lets the flush pass the merge that is due.
      for (let steps = 0; !flushed; steps++) {
        if (steps < 4) executor.step();
        await Promise.resolve();
      }
      await flush;
      pressures.push(lsm.writePressure);
    }
    expect(pressures).toEqual([...pressures].sort((a, b) => a - b));
    expect(pressures[0]).toBe(0);
    expect(pressures.at(-1)).toBeGreaterThanOrEqual(0.5);
    let idle = false;
    const idled = lsm.waitIdle().then(() => {
      idle = true;
    });
    while (!idle) {
      executor.step();
      await new Promise((resolve) => setImmediate(resolve));
    }
    await idled;
    expect(lsm.writePressure).toBe(0);
    await lsm.close();
  });

  test("a bulk load slows no writer by its depth, also after its end, up to a limit", async () => {
    const tuning = { level0SlowDepth: 2, level0FullDepth: 6, isMerging: false };
    const { lsm } = open("/lsm", { fileSystem: new MemoryFileSystem(), tuning });
    let round = 0;
    const pressureAfter = async (flushes: number): Promise<number> => {
      for (const end = round + flushes; round < end; round++) {
        const arena = new ArenaBuilder(round * 10);
        fill(arena, 0, 10, "a");
        await lsm.flush([arena.source()], NO_DELTAS);
      }
      return lsm.writePressure;
    };
    lsm.isBulkLoading = true;
    expect(await pressureAfter(10)).toBe(0);
    lsm.isBulkLoading = false;
    expect(await pressureAfter(2)).toBe(0);
    expect(await pressureAfter(2)).toBe(0.5);
    lsm.isBulkLoading = true;
    expect(await pressureAfter(16)).toBe(1);
    await lsm.close();
  });

  test("works with the storage Worker on a real disk", async () => {
    const directory = newDirectory();
    const executor = await WorkerExecutor.start(2 ** 30, 100);
    const { lsm, errors } = open(directory, { executor, tuning: TINY });
    let sequence = 0;
    for (let round = 0; round < 4; round++) {
      const arena = new ArenaBuilder(sequence);
      fill(arena, round * 50, round * 50 + 200, `r${round}`);
      sequence = arena.nextSequence;
      await lsm.flush([arena.source()], NO_DELTAS);
    }
    await lsm.compactAll();
    expect(total(lsm.baseCounts)).toBe(350);
    expect(scan(lsm).length).toBe(350);
    expect(get(lsm, "key-0")).toBe("r0-0");
    expect(get(lsm, "key-199")).toBe("r3-199");
    expect(errors).toEqual([]);
    await lsm.close();
  });

  test("merges on several Workers leave no file behind", async () => {
    const directory = newDirectory();
    let started = 0;
    const start = () => {
      started++;
      return WorkerExecutor.start(2 ** 30, 100);
    };
    const executor = new ExecutorPool({
      first: await start(),
      memoryBytes: 2 ** 30,
      countFor: () => 4,
      start,
      onStartFailed: (error) => expect.unreachable(error),
    });
    const { lsm, errors } = open(directory, { executor, tuning: TINY });
    const arena = new ArenaBuilder(0);
    fill(arena, 0, 1500, "a");
    await lsm.flush([arena.source()], NO_DELTAS);
    expect(await lsm.compactFully()).toBe("ok");
    // The kernel may do this at any time.
    for (const { id } of lsm.tables) {
      const file = new DiskFileSystem().open(tablePath(directory, id), "read");
      file.dropCached?.();
      file.close();
    }
    expect([scan(lsm).length, started, errors]).toEqual([1500, 3, []]);
    await lsm.close();
    expect(new DiskFileSystem().list(directory)).toHaveLength(lsm.tables.length + 2);
  });

  test("a Worker's error arrives as the class it was", async () => {
    const executor = await WorkerExecutor.start(2 ** 30, 100);
    const directory = newDirectory();
    const table = {
      id: 1,
      bytes: 1000,
      recordCount: 1,
      tombstoneCount: 0,
      minPosition: 0,
      maxPosition: 0,
      minSequence: 0,
      maxSequence: 0,
      cleanSequence: 0,
      expiringCount: 0,
      expiryQuantiles: [],
    };
    const fail = () =>
      executor
        .run({ kind: "verify", directory, table, isSuspect: false, start: 0, end: 1 })
        .catch((error: Error) => error);
    const message = expect.stringContaining("000001.table");
    expect(await fail()).toMatchObject({ name: "CorruptionError", message });
    new DiskFileSystem().makeDirectory(`${directory}/000001.table`);
    expect(await fail()).toMatchObject({ name: "DiskError", message });
    await executor.close();
  });
});
