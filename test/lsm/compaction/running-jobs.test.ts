/** Merges that run beside each other and beside flushes, against a Map. */
import { expect, test } from "bun:test";
import { RecordType } from "../../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../../src/base/slots/database.ts";
import type { CompactionPick, PickerInput } from "../../../src/lsm/compaction/compaction-pick.ts";
import { rewrite } from "../../../src/lsm/compaction/dead-picker.ts";
import { RunningJobs } from "../../../src/lsm/compaction/running-jobs.ts";
import type { TableMeta } from "../../../src/lsm/manifest/version-edit.ts";
import { SimRandom } from "../../sim/random.ts";
import { ArenaBuilder, keyOf, queryOf, valueTextOf } from "../../support/arena.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { RacingExecutor } from "../../support/racing-executor.ts";
import { openLsm } from "../lsm-support.ts";

const FLUSHES = 30;
const TUNING = {
  blockBytes: 256,
  targetTableBytes: 1024,
  levelBaseBytes: 4096,
  levelMultiplier: 3,
  level0Trigger: 2,
  compression: "none",
} as const;

/** Returns the most merges that have run at once. */
async function play(seed: number, diskBytes: number): Promise<number> {
  const random = new SimRandom(seed);
  const fileSystem = new MemoryFileSystem();
  fileSystem.capacityBytes = diskBytes;
  const executor = new RacingExecutor(fileSystem, () => random.below(1000) / 1000);
  const { lsm, errors } = openLsm({
    fileSystem,
    executor,
    tuning: TUNING,
    spareDiskBytes: () => 2 ** 20,
  });
  const model = new Map<string, string>();
  const step = async () => {
    executor.step();
    await new Promise(setImmediate);
  };
  const expectModelAfter = async (work: Promise<unknown>) => {
    while (Bun.peek.status(work) === "pending" && errors.length === 0) await step();
    const found = new Map<string, string>();
    const records = lsm.iterator();
    for (records.seek(0); records.isValid(); records.next())
      if (records.current.type === RecordType.VALUE)
        found.set(keyOf(records.current), valueTextOf(records.current));
    expect([errors, found]).toEqual([[], model]);
  };
  for (let flush = 0; flush < FLUSHES; flush++) {
    const arena = new ArenaBuilder(lsm.flushedSequence);
    if (random.chance(0.15)) {
      const start = random.below(900);
      lsm.addRangeDeletion(arena.addRangeDeletion(start, start + 100), start, start + 100);
      const isHidden = (key: string) =>
        queryOf(key).slot >= start && queryOf(key).slot < start + 100;
      for (const key of [...model.keys()].filter(isHidden)) model.delete(key);
    }
    for (let count = 0; count < 60; count++) {
      const [key, value] = [`key-${random.below(600)}`, `${flush}`.padEnd(30)];
      const isDeleted = random.chance(0.25) && model.delete(key);
      arena.add(
        isDeleted ? { type: RecordType.TOMBSTONE, key } : { type: RecordType.VALUE, key, value },
      );
      if (!isDeleted) model.set(key, value);
    }
    await expectModelAfter(lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT)));
    for (let left = random.below(20); left > 0; left--) await step();
  }
  await expectModelAfter(lsm.compactFully());
  expect(lsm.info.levels.at(-1)!.records).toBe(model.size);
  return executor.mostMerges;
}

test.each([1, 2, 3])(
  "merges that end in any order lose and revive no key, seed %p",
  async (seed) => {
    expect(await play(seed, 2 ** 30)).toBeGreaterThan(2);
  },
);

test("merges run one at a time on a disk with little room", async () => {
  expect(await play(1, 4 << 20)).toBe(1);
});

test("a job waits while another one runs in a gap between its tables", () => {
  const tableAt = (at: number) => ({ minPosition: at, maxPosition: at }) as TableMeta;
  const inner = rewrite(6, tableAt(2), "whole");
  const outer: CompactionPick = { ...inner, level: 5, upper: [tableAt(1), tableAt(3)] };
  const running = new RunningJobs();
  running.add(inner);
  expect(running.pickBeside({} as PickerInput, () => outer)).toBeUndefined();
});
