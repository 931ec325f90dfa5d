/** The jobs of COMPACT. */
import { expect, test } from "bun:test";
import { RecordType } from "../../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../../src/base/slots/database.ts";
import { tablePath } from "../../../src/lsm/table/table-writer.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder } from "../../support/arena.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openLsm } from "../lsm-support.ts";

const KEYS = 600;
const TABLE_BYTES = 4096;
const SPARE_BYTES = 2 << 20;

function reopen(fileSystem: MemoryFileSystem, compression: "none" | "zstd") {
  const executor = new InlineExecutor(fileSystem, { stepwise: true });
  const { lsm, errors } = openLsm({
    fileSystem,
    executor,
    spareDiskBytes: () => SPARE_BYTES,
    tuning: {
      blockBytes: 256,
      targetTableBytes: TABLE_BYTES,
      levelBaseBytes: 8 * TABLE_BYTES,
      compression,
    },
  });
  /** Lets time pass and jobs advance until `work` is done. */
  const finish = async <T>(work: Promise<T>, onStep?: () => unknown): Promise<T> => {
    for (let steps = 0; Bun.peek.status(work) === "pending"; steps++) {
      expect(steps).toBeLessThan(2000);
      if (!executor.step()) lsm.maintain();
      await new Promise(setImmediate);
      await onStep?.();
    }
    expect(errors).toEqual([]);
    return await work;
  };
  const flush = (count: number) => {
    const first = lsm.flushedSequence;
    const arena = new ArenaBuilder(first);
    for (let at = first; at < first + count; at++)
      arena.add({
        type: RecordType.VALUE,
        key: `key-${at % KEYS}`,
        value: "v".repeat(40),
        mark: true,
      });
    return finish(lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT)));
  };
  return { lsm, finish, flush };
}

async function open(compression: "none" | "zstd" = "none") {
  const fileSystem = new MemoryFileSystem();
  const { lsm, finish, flush } = reopen(fileSystem, compression);
  await flush(KEYS);
  await finish(lsm.compactAll());
  await flush(KEYS / 10);
  const old = lsm.tables;
  const oldCount = () => lsm.tables.filter((table) => old.includes(table)).length;
  return { lsm, fileSystem, finish, flush, old, oldCount };
}

test("a full compaction leaves each key once, in new tables, and its progress rises", async () => {
  const { lsm, finish, oldCount } = await open();
  await finish(lsm.compactFully());
  expect(lsm.info.levels.map(({ records }) => records)).toEqual([0, 0, 0, 0, 0, 0, KEYS]);
  expect(oldCount()).toBe(0);
  const shares = new Set<number>();
  expect(await finish(lsm.compactFully(), () => shares.add(lsm.fullCompactionProgress))).toBe("ok");
  expect(shares.size).toBeGreaterThan(5);
  expect([...shares]).toEqual([...shares].sort());
});

test("a full compaction ends although flushes continue", async () => {
  const { lsm, finish, flush, oldCount } = await open();
  expect(await finish(lsm.compactFully(), () => flush(2))).toBe("ok");
  expect(oldCount()).toBe(0);
});

test("a full compaction on a tight disk does the steps that fit, and asks for no room", async () => {
  const { lsm, fileSystem, finish, old, oldCount } = await open();
  fileSystem.capacityBytes = fileSystem.usedBytes + SPARE_BYTES;
  expect(await finish(lsm.compactFully())).toBe("no-room");
  expect([oldCount(), lsm.lacksRoom]).toEqual([old.length, false]);
  fileSystem.capacityBytes += 10 * TABLE_BYTES;
  expect(await finish(lsm.compactFully())).toBe("no-room");
  expect(oldCount()).toBe(lsm.tables.length - lsm.info.levels[6]!.tables);
});

test("a full compaction that makes tables larger stops before it fills the disk", async () => {
  const { fileSystem, ...packed } = await open("zstd");
  await packed.finish(packed.lsm.compactFully());
  await packed.finish(packed.lsm.close());
  fileSystem.capacityBytes = 3 * SPARE_BYTES;
  const { lsm, finish } = reopen(fileSystem, "none");
  expect(await finish(lsm.compactFully())).toBe("no-room");
});

test("a full compaction leaves out a damaged table, and says so", async () => {
  const { lsm, fileSystem, finish, old, oldCount } = await open();
  fileSystem.open(tablePath("/lsm", old.at(-1)!.id), "read-write").write(Buffer.from("damage"), 20);
  expect(await finish(lsm.compactFully())).toBe("damage");
  expect(oldCount()).toBeWithin(1, 4);
});

test("a store that closes interrupts a full compaction", async () => {
  const { lsm, finish } = await open();
  const outcome = lsm.compactFully();
  await new Promise(setImmediate);
  await finish(lsm.close());
  expect(await outcome).toBe("interrupted");
});
