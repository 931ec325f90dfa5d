/** The storage thread's open tables, seen in the number of open files: a deleted one that is open keeps its space. */

import { describe, expect, test } from "bun:test";
import { RecordType } from "../../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../../src/base/slots/database.ts";
import { SLOT_COUNT } from "../../../src/base/slots/slot.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import type { StorageJob, StorageResult } from "../../../src/lsm/worker/storage-job.ts";
import { ArenaBuilder } from "../../support/arena.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openLsm } from "../lsm-support.ts";

const KEYS = 200;
/** More than any edit takes from its making to its installation. */
const TURNS_MAX = 20;

const turns = async (count: number): Promise<void> => {
  for (let i = 0; i < count; i++) await Promise.resolve();
};

/** Refuses jobs once it is closed, as the Worker does. */
class StepExecutor extends InlineExecutor {
  #isClosed = false;

  override run(job: StorageJob): Promise<StorageResult> {
    return this.#isClosed ? Promise.reject(new Error("closed")) : super.run(job);
  }

  override close(): Promise<void> {
    this.#isClosed = true;
    return super.close();
  }
}

function open() {
  const fileSystem = new MemoryFileSystem();
  const executor = new StepExecutor(fileSystem, { stepwise: true });
  const { lsm, errors } = openLsm({ fileSystem, executor, tuning: { level0Trigger: 2 } });
  const filesWithoutTables = fileSystem.openFiles;
  const source = (sequence: number) => {
    const arena = new ArenaBuilder(sequence);
    for (let i = 0; i < KEYS; i++)
      arena.add({ type: RecordType.VALUE, key: `key-${i}`, value: "v", mark: true });
    return arena.source();
  };
  const work = (): void => {
    while (executor.step());
  };
  return {
    lsm,
    errors,
    work,
    flush: async (sequence: number): Promise<void> => {
      const flushed = lsm.flush([source(sequence)], new Float64Array(STORED_SLOT_COUNT));
      work();
      await flushed;
    },
    /** A job that looks into all tables of the current version. */
    resolve: async (sequence: number): Promise<void> => {
      const resolved = lsm.resolveCounts([source(sequence)]);
      work();
      await resolved;
    },
    openTables: () => fileSystem.openFiles - filesWithoutTables,
  };
}

describe("TablePool", () => {
  test("keeps no input of a merge open that a job has read before the merge was installed", async () => {
    const { lsm, errors, work, flush, resolve, openTables } = open();
    await flush(0);
    await flush(KEYS);
    await turns(TURNS_MAX);
    expect(lsm.info.isCompacting).toBe(true);
    work();
    await resolve(2 * KEYS);
    await lsm.waitIdle();
    work();
    expect(lsm.info.levels.map(({ tables }) => tables).filter((tables) => tables > 0)).toEqual([1]);
    expect(openTables()).toBe(1);
    expect(errors).toEqual([]);
    await lsm.close();
  });

  test("keeps no table open that a range deletion has taken, whenever a job reads it", async () => {
    for (let count = 0; count < TURNS_MAX; count++) {
      const { lsm, errors, work, flush, resolve, openTables } = open();
      await flush(0);
      lsm.addRangeDeletion(KEYS, 0, SLOT_COUNT);
      lsm.commitRangeDeletions([KEYS]);
      await turns(count);
      await resolve(KEYS + 1);
      await lsm.waitIdle();
      work();
      expect({ count, open: openTables() }).toEqual({ count, open: 0 });
      expect(errors).toEqual([]);
      await lsm.close();
    }
  });

  test("is told of the tables that an edit takes away while the store closes", async () => {
    const { lsm, errors, flush } = open();
    await flush(0);
    lsm.addRangeDeletion(KEYS, 0, SLOT_COUNT);
    lsm.commitRangeDeletions([KEYS]);
    await lsm.close();
    await turns(TURNS_MAX);
    expect(errors).toEqual([]);
  });
});
