/** Tables on a full disk: what finds no room is dropped and done later, and all that is there can be read. */

import { describe, expect, test } from "bun:test";
import { RecordType } from "../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import { RecordView } from "../../src/lsm/keys/order-key.ts";
import type { Lsm } from "../../src/lsm/lsm.ts";
import { FindStatus } from "../../src/lsm/table/table-reader.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder, queryOf, valueTextOf } from "../support/arena.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { openLsm } from "./lsm-support.ts";

const SPARE = 10_000;
const KEYS = 200;

const settle = async (): Promise<void> => {
  for (let i = 0; i < 50; i++) await Promise.resolve();
};

/** The space of a removed file comes back later, as when another thread closes it. */
class LateFileSystem extends MemoryFileSystem {
  /** Files that were written, synced or removed. */
  readonly changed: string[] = [];

  override countChange(path: string): void {
    this.changed.push(path);
    super.countChange(path);
  }

  override remove(path: string): void {
    const file = this.open(path, "read");
    this.capacityBytes -= file.size();
    file.close();
    super.remove(path);
  }
}

function open(fileSystem = new MemoryFileSystem()) {
  const executor = new InlineExecutor(fileSystem, { stepwise: true });
  const full: Error[] = [];
  const { lsm, errors } = openLsm({
    fileSystem,
    executor,
    tuning: { blockBytes: 256, targetTableBytes: 2048, levelBaseBytes: 4096, level0Trigger: 2 },
    spareDiskBytes: () => SPARE,
    onDiskFull: (error) => full.push(error),
  });
  const flush = async (sequence: number, value: string): Promise<boolean> => {
    const arena = new ArenaBuilder(sequence);
    for (let i = 0; i < KEYS; i++) {
      const record = { key: `key-${i}`, value: `${value}-${i}`, mark: true };
      arena.add({ type: RecordType.VALUE, ...record });
    }
    const flushed = lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
    while (executor.step());
    return await flushed;
  };
  /** Gives the disk so much room beside what is on it. */
  const leave = (bytes: number): void => {
    fileSystem.capacityBytes = fileSystem.usedBytes + bytes;
  };
  const finish = async (): Promise<void> => {
    do await settle();
    while (executor.step());
  };
  return { lsm, fileSystem, executor, full, errors, flush, leave, finish };
}

function get(lsm: Lsm, key: string): string | undefined {
  const record = new RecordView();
  return lsm.find(queryOf(key), record) === FindStatus.FOUND ? valueTextOf(record) : undefined;
}

describe("Lsm on a full disk", () => {
  test("a start has room in what a job has left, and what it reads is on the disk before that goes", async () => {
    const fileSystem = new LateFileSystem();
    const before = open(fileSystem);
    expect(await before.flush(0, "a")).toBe(true);
    await before.lsm.close();
    const manifest = fileSystem.list("/lsm").find((name) => name.startsWith("MANIFEST"));
    const left = "/lsm/000099.table";
    const file = fileSystem.open(left, "create");
    file.write(Buffer.alloc(100_000), 0);
    file.close();
    before.leave(10);
    fileSystem.changed.length = 0;
    const { lsm, errors } = open(fileSystem);
    expect(fileSystem.exists(left)).toBe(false);
    const firstOf = (path: string) => fileSystem.changed.indexOf(path);
    expect(firstOf(`/lsm/${manifest}`)).toBeWithin(0, firstOf(left));
    expect([get(lsm, "key-7"), errors]).toEqual(["a-7", []]);
    await lsm.close();
    expect(fileSystem.openFiles).toBe(0);
  });

  test("a start needs no room, and its first edit does not follow a torn one", async () => {
    const before = open();
    const { fileSystem } = before;
    expect(await before.flush(0, "a")).toBe(true);
    await before.lsm.close();
    const files = fileSystem.list("/lsm");
    const name = files.find((each) => each.startsWith("MANIFEST"));
    const manifest = fileSystem.open(`/lsm/${name}`, "read-write");
    manifest.write(Buffer.from([9, 9, 9]), manifest.size());
    manifest.close();
    before.leave(0);
    const full = open(fileSystem);
    expect([get(full.lsm, "key-7"), fileSystem.list("/lsm")]).toEqual(["a-7", files]);
    full.leave(1_000_000);
    expect(await full.flush(KEYS, "b")).toBe(true);
    await full.finish();
    await full.lsm.close();
    const { lsm } = open(fileSystem);
    expect([get(lsm, "key-7"), full.errors]).toEqual(["b-7", []]);
    await lsm.close();
    expect(fileSystem.openFiles).toBe(0);
  });

  test("a start without room moves no table until there is some", async () => {
    const before = open();
    expect(await before.flush(0, "a")).toBe(true);
    await before.lsm.close();
    before.leave(0);
    const { lsm, errors } = openLsm({
      fileSystem: before.fileSystem,
      executor: new InlineExecutor(before.fileSystem),
      tuning: { level0Trigger: 1 },
    });
    lsm.maintain();
    await settle();
    expect(errors).toEqual([]);
    before.leave(10_000_000);
    lsm.maintain();
    for (let i = 0; i < 50; i++) await settle();
    expect([lsm.info.levels[0]!.bytes, get(lsm, "key-7"), errors]).toEqual([0, "a-7", []]);
    await lsm.close();
  });

  test("a flush does not take the last bytes, which the log needs", async () => {
    const { lsm, fileSystem, flush, leave } = open();
    const before = fileSystem.usedBytes;
    expect(await flush(0, "a")).toBe(true);
    leave(fileSystem.usedBytes - before + 1000);
    expect(await flush(KEYS, "b")).toBe(false);
    await lsm.close();
  });

  test("a flush leaves nothing behind, and the same flush is done when there is room", async () => {
    const { lsm, fileSystem, errors, full, flush, leave } = open();
    leave(1000);
    const files = fileSystem.list("/lsm");
    expect(await flush(0, "a")).toBe(false);
    expect(fileSystem.list("/lsm")).toEqual(files);
    expect([full.length, lsm.flushedSequence]).toEqual([1, 0]);
    leave(1_000_000);
    expect(await flush(0, "a")).toBe(true);
    expect(get(lsm, "key-7")).toBe("a-7");
    expect([lsm.flushedSequence, errors]).toEqual([200, []]);
    await lsm.close();
  });

  test("a merge begins when its inputs would fit once more beside the spare bytes", async () => {
    const { lsm, errors, full, flush, leave, finish, fileSystem } = open();
    expect(await flush(0, "a")).toBe(true);
    // For the second flush, and little more.
    leave(SPARE + fileSystem.usedBytes);
    expect(await flush(KEYS, "b")).toBe(true);
    await finish();
    expect(lsm.lacksRoom).toBe(true);
    expect(lsm.info).toMatchObject({ isCompacting: false, compactionCount: 0 });
    // Said once, however often it is looked at.
    for (let i = 0; i < 20; i++) lsm.maintain();
    expect([full.length, get(lsm, "key-7")]).toEqual([1, "b-7"]);
    leave(1_000_000);
    lsm.maintain();
    await finish();
    expect(lsm.info.compactionCount).toBeGreaterThan(0);
    expect([lsm.lacksRoom, get(lsm, "key-7"), errors]).toEqual([false, "b-7", []]);
    await lsm.close();
  });

  test("a merge that finds no room drops what it has written, and is done later", async () => {
    const { lsm, fileSystem, errors, full, flush, leave, finish } = open();
    expect([await flush(0, "a"), await flush(KEYS, "b")]).toEqual([true, true]);
    await settle();
    expect(lsm.info.isCompacting).toBe(true);
    const files = fileSystem.list("/lsm");
    leave(500);
    await finish();
    expect(fileSystem.list("/lsm")).toEqual(files);
    expect(lsm.info).toMatchObject({ isCompacting: false, compactionCount: 0 });
    expect([full.length, lsm.lacksRoom, get(lsm, "key-7")]).toEqual([1, true, "b-7"]);
    leave(1_000_000);
    for (let i = 0; i < 5; i++) lsm.maintain();
    await finish();
    expect(lsm.info.compactionCount).toBeGreaterThan(0);
    expect([lsm.lacksRoom, get(lsm, "key-7"), errors]).toEqual([false, "b-7", []]);
    await lsm.close();
  });
});
