/** A store whose filters and indexes do not fit their budget finds everything all the same. */

import { expect, test } from "bun:test";
import { RecordType } from "../../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../../src/base/slots/database.ts";
import { RecordView } from "../../../src/lsm/keys/order-key.ts";
import { FindStatus } from "../../../src/lsm/table/table-reader.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder, queryOf } from "../../support/arena.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openLsm } from "../lsm-support.ts";

const KEYS = 20_000;
const PARTS = 4;

async function openFull(tableMemoryBytes: number, forceAsync: boolean) {
  const fileSystem = new MemoryFileSystem();
  const opened = openLsm({
    fileSystem,
    executor: new InlineExecutor(fileSystem),
    tuning: {
      ...{ tableMemoryBytes, forceAsync, targetTableBytes: 16 * 1024, partitions: 1 },
      ...{ blockBytes: 1024, level0Trigger: 2 },
    },
  });
  for (let part = 0; part < PARTS; part++) {
    const arena = new ArenaBuilder((part * KEYS) / PARTS, 2 ** 22);
    for (let i = part; i < KEYS; i += PARTS)
      arena.add({ type: RecordType.VALUE, key: `key-${i}`, value: `value-${i}`, mark: true });
    await opened.lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
  }
  await opened.lsm.waitIdle();
  return { ...opened, fileSystem };
}

test.each([false, true])(
  "lookups read indexes again that had to go; asynchronous: %s",
  async (isAsync) => {
    const whole = await openFull(2 ** 30, isAsync);
    const budget = whole.lsm.info.tableMemoryBytes / 8;
    const { lsm, errors, fileSystem } = await openFull(budget, isAsync);
    const view = new RecordView();
    for (let i = 0; i < KEYS; i += 37) {
      const query = queryOf(`key-${(i * 7919) % KEYS}`);
      let status = lsm.find(query, view);
      for (let waits = 0; status === FindStatus.COLD && waits < 3; waits++) {
        await lsm.prefetch([query]);
        status = lsm.find(query, view);
      }
      expect(status).toBe(FindStatus.FOUND);
      lsm.unpin();
    }
    expect(lsm.info.tableMemoryBytes).toBeLessThanOrEqual(budget);
    const all = lsm.iterator();
    let count = 0;
    if (!isAsync) for (all.seek(0); all.isValid(); all.next()) count++;
    expect(count).toBe(isAsync ? 0 : KEYS);
    expect(lsm.baseCounts.reduce((sum, keys) => sum + keys)).toBe(KEYS);
    expect(errors).toEqual([]);
    for (const each of [lsm, whole.lsm]) await each.close();
    expect(fileSystem.openFiles).toBe(0);
  },
);
