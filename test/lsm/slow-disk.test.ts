/** A disk that takes 5 ms for each read, and a thousand lookups a second: how long does the event loop stand still? */

import { expect, test } from "bun:test";
import type { File, OpenMode } from "../../src/base/disk/file-system.ts";
import { RecordType } from "../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import { RecordView } from "../../src/lsm/keys/order-key.ts";
import { FindStatus } from "../../src/lsm/table/table-reader.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder, queryOf } from "../support/arena.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { openLsm } from "./lsm-support.ts";

const READ_MICROS = 5000;
const PAUSE_MICROS = 1000;
const LOOKUPS = 3000;
const KEYS = 30_000;

class SlowFileSystem extends MemoryFileSystem {
  micros = 0;
  blockedMicros = 0;
  isSlow = false;

  override open(path: string, mode: OpenMode): File {
    const file = super.open(path, mode);
    const read = file.read.bind(file);
    const readAsync = file.readAsync.bind(file);
    let isAsync = false;
    file.read = (into, position) => {
      if (this.isSlow && !isAsync) {
        this.micros += READ_MICROS;
        this.blockedMicros += READ_MICROS;
      }
      return read(into, position);
    };
    file.readAsync = async (into, position) => {
      isAsync = true;
      try {
        return await readAsync(into, position);
      } finally {
        isAsync = false;
      }
    };
    return file;
  }
}

test.each([
  ["one table", 2 ** 30],
  ["hundreds of tables", 16 * 1024],
])("reads of a slow disk do not stop the event loop: %s", async (_, targetTableBytes) => {
  const fileSystem = new SlowFileSystem();
  const { lsm } = openLsm({
    fileSystem,
    executor: new InlineExecutor(fileSystem),
    nowMicros: () => fileSystem.micros,
    tuning: { targetTableBytes, partitions: 1, blockBytes: 256, cacheBytes: 0 },
  });
  const arena = new ArenaBuilder(0, 2 ** 24);
  const keys = Array.from({ length: KEYS }, (_, i) => `key-${i}`);
  for (const key of keys)
    arena.add({ type: RecordType.VALUE, key, value: "v".repeat(200), mark: true });
  await lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
  await lsm.waitIdle();
  const tables = lsm.info.levels.reduce((sum, level) => sum + level.tables, 0);
  fileSystem.isSlow = true;
  const view = new RecordView();
  for (let i = 0; i < LOOKUPS; i++) {
    fileSystem.micros += PAUSE_MICROS;
    const query = queryOf(keys[(i * 7919) % KEYS]!);
    if (lsm.find(query, view) !== FindStatus.COLD) continue;
    await lsm.prefetch([query]);
    expect(lsm.find(query, view)).toBe(FindStatus.FOUND);
    lsm.unpin();
  }
  const blocked = fileSystem.blockedMicros / fileSystem.micros;
  await lsm.close();
  expect(tables).toBeGreaterThan(0);
  expect(blocked).toBeLessThan(0.12);
});
