/** Reads of blocks that are not in memory, on a disk that answers when it is told to. */

import { expect, test } from "bun:test";
import type { File, OpenMode } from "../../src/base/disk/file-system.ts";
import { Cached } from "../../src/base/disk/page-cache.ts";
import { DiskError } from "../../src/base/errors.ts";
import { RecordType } from "../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import { RecordView } from "../../src/lsm/keys/order-key.ts";
import type { Lsm } from "../../src/lsm/lsm.ts";
import { ColdReadError } from "../../src/lsm/table/table-iterator.ts";
import { FindStatus } from "../../src/lsm/table/table-reader.ts";
import { BlockWait } from "../../src/lsm/versions/block-loads.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder, queryOf } from "../support/arena.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { openLsm } from "./lsm-support.ts";

const KEYS = 1000;

class HeldFileSystem extends MemoryFileSystem {
  readonly held = Promise.withResolvers<void>();

  override open(path: string, mode: OpenMode): File {
    const file = super.open(path, mode);
    const read = file.readAsync.bind(file);
    file.readAsync = (into, position) => this.held.promise.then(() => read(into, position));
    return file;
  }
}

/** The load of the first block that a scan needs. */
function scanned(lsm: Lsm): Promise<void> {
  try {
    lsm.iterator().seek(0);
  } catch (error) {
    if (error instanceof ColdReadError) return error.load();
    throw error;
  }
  throw new Error("the first block is in memory");
}

test.each([
  ["a find", (lsm: Lsm, keys: string[]) => lsm.prefetch(keys.map((key) => queryOf(key)))],
  ["a scan", scanned],
])(
  "%s keeps only the tables that it reads: others that are deleted go at once",
  async (_, read) => {
    const fileSystem = new HeldFileSystem();
    const { lsm, errors } = openLsm({
      fileSystem,
      executor: new InlineExecutor(fileSystem),
      tuning: { forceAsync: true, targetTableBytes: 4096 },
    });
    const arena = new ArenaBuilder(0);
    const keys = Array.from({ length: KEYS }, (_, i) => `key-${i}`);
    for (const key of keys) arena.add({ type: RecordType.VALUE, key, value: "v", mark: true });
    await lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
    const files = (): number =>
      fileSystem.list("/lsm").filter((name) => name.endsWith(".table")).length;
    const tables = (): number => lsm.info.levels.reduce((sum, level) => sum + level.tables, 0);
    const before = files();
    const reading = read(
      lsm,
      keys.filter((key) => queryOf(key).slot < SLOT_COUNT / 8),
    );
    lsm.addRangeDeletion(KEYS, SLOT_COUNT / 2, SLOT_COUNT);
    lsm.commitRangeDeletions([KEYS]);
    await lsm.waitIdle();
    expect(tables()).toBeLessThan(before);
    expect(files()).toBe(tables());
    fileSystem.held.resolve();
    await reading;
    expect(errors).toEqual([]);
    await lsm.close();
    expect(fileSystem.openFiles).toBe(0);
  },
);

/** Opens a store with one key in a table, and starts the load for a lookup that has missed its block. */
async function missOnce(fileSystem: MemoryFileSystem, directBytesMin = 0) {
  const executor = new InlineExecutor(fileSystem);
  const { lsm } = openLsm({ fileSystem, executor, tuning: { directBytesMin } });
  const arena = new ArenaBuilder(0);
  arena.add({ type: RecordType.VALUE, key: "key", value: "v", mark: true });
  await lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
  const find = () => lsm.find(queryOf("key"), new RecordView());
  expect(find()).toBe(FindStatus.COLD);
  const wait = new BlockWait();
  lsm.loadMissed(wait);
  return { lsm, find, loaded: wait.loaded.promise };
}

test("a deleted table stays open until its missed block has arrived, and no longer", async () => {
  const fileSystem = new HeldFileSystem();
  const { lsm, loaded } = await missOnce(fileSystem);
  const { openFiles } = fileSystem;
  lsm.addRangeDeletion(1, 0, SLOT_COUNT);
  lsm.commitRangeDeletions([1]);
  await lsm.waitIdle();
  expect([lsm.bytes, fileSystem.openFiles]).toEqual([0, openFiles]);
  fileSystem.held.resolve();
  await loaded;
  await lsm.close();
  expect(fileSystem.openFiles).toBe(0);
});

test.each(["open", "read"])("an ordinary read follows a failed direct %s", async (failing) => {
  const fileSystem = new MemoryFileSystem();
  fileSystem.openDirect = (path) => {
    if (failing === "open") throw new DiskError("no direct reads here", { path });
    const readAsync = (into: Uint8Array) => {
      // A reused buffer may still hold the block.
      into.fill(0);
      return Promise.resolve(0);
    };
    return Object.assign(fileSystem.open(path, "read"), { readAsync });
  };
  const { lsm, find, loaded } = await missOnce(fileSystem);
  await loaded;
  expect(find()).toBe(FindStatus.FOUND);
  await lsm.close();
});

test("an ordinary read follows a direct one that fails with EIO", async () => {
  const fileSystem = new MemoryFileSystem();
  fileSystem.openDirect = (path) => {
    throw new DiskError("no direct reads here", { path, cause: { code: "EIO" } });
  };
  const { lsm, find, loaded } = await missOnce(fileSystem);
  await loaded;
  expect(find()).toBe(FindStatus.FOUND);
  await lsm.close();
});

test("a lookup waits for a block that the page cache lacks", async () => {
  const fileSystem = new MemoryFileSystem();
  const open = fileSystem.open.bind(fileSystem);
  const readCached = () => Cached.ABSENT;
  fileSystem.open = (path, mode) => Object.assign(open(path, mode), { readCached });
  const { lsm, find, loaded } = await missOnce(fileSystem, Infinity);
  await loaded;
  expect(find()).toBe(FindStatus.FOUND);
  await lsm.close();
});
