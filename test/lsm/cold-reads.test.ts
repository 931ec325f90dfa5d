/** Reads of blocks that are not in memory, on a disk that answers when it is told to. */

import { expect, test } from "bun:test";
import type { File, OpenMode } from "../../src/base/disk/file-system.ts";
import { RecordType } from "../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import type { Lsm } from "../../src/lsm/lsm.ts";
import { ColdReadError } from "../../src/lsm/table/table-iterator.ts";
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
