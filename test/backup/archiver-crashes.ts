/**
 * Cuts the power of a server with a backup at the steps of one run: writes, flushes, merges, rounds of the log, bases, a FLUSHALL.
 * A step is a change of the disk or of the repository. After each cut the last backup has to be good, and a server that starts
 * on what is left has to continue with a right one.
 */
import { expect } from "bun:test";
import { verifyHistory } from "../../src/backup/repository/verify.ts";
import type { SyncPolicy } from "../../src/store/log/commit-pipeline.ts";
import { SimRandom } from "../sim/random.ts";
import { CrashStates } from "../support/crash-states.ts";
import type { HeldObject } from "../support/memory-objects.ts";
import type { DiskImage } from "../support/traced-file-system.ts";
import { ArchivedStore, SET, type Stamp } from "./archived-store.ts";

async function runOnce(syncPolicy: SyncPolicy): Promise<ArchivedStore> {
  const world = await ArchivedStore.open({
    isStamped: true,
    hasLinks: true,
    store: { syncPolicy },
  });
  // A change of the disk without effect makes each change of the repository a step.
  world.objects.after = (call) => call.startsWith("put") && world.disk.syncDirectory("/none");
  await world.write(6);
  await world.archive();
  await world.write(60);
  await world.archiver.takeBase();
  await world.write(20);
  await world.archive();
  await world.flushAll(2);
  await world.archiver.takeBase();
  await world.write(60);
  await world.archive();
  return world;
}

async function judge(before: ArchivedStore, stamp: Stamp, image: DiskImage): Promise<number> {
  const objects = new Map<string, HeldObject>(stamp.objects);
  const world = await before.restart({ image, objects, hasLinks: true });
  await world.write(2);
  await world.archive();
  await world.expectRestorable();
  const { restorableMs } = stamp;
  if (restorableMs > 0)
    expect(await world.restore(restorableMs)).toEqual(before.dataAt(restorableMs));
  expect(await verifyHistory(await world.repository(), SET.history)).toEqual([]);
  expect(world.disk.list("/data/dkv-backup-state").join()).not.toContain(".table");
  return world.archiver.status.gaps;
}

/** Cuts at every `stride`th step. Returns the number of cuts, and of those after which a new line began. */
export async function cutPower(syncPolicy: SyncPolicy, seed: number, stride: number) {
  const before = await runOnce(syncPolicy);
  const random = new SimRandom(seed);
  const states = new CrashStates(before.disk);
  const counts = { cuts: 0, newLines: 0 };
  for (const [step, { change, stamp }] of before.disk.trace.entries()) {
    if ((step + seed) % stride === 0) {
      const { name, image } = states.choose(() => random.unit());
      const gaps = await judge(before, stamp!, image).catch((cause: Error) => {
        throw new Error(`seed ${seed}, step ${step}, ${name}: ${cause.message}`, { cause });
      });
      // A killed process has lost nothing.
      if (name === "kept" || syncPolicy === "always") expect(gaps).toBe(0);
      counts.cuts++;
      counts.newLines += gaps;
    }
    states.add(change);
  }
  return counts;
}
