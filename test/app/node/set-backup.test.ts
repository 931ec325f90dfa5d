/** The wait of a drained replica set for its backup. The scenario "backup" of the simulator runs the rest of SetBackup. */
import { expect, test } from "bun:test";
import { SetBackup } from "../../../src/app/node/set-backup.ts";
import type { Archiver } from "../../../src/backup/archiver/archiver.ts";
import type { Coordinator } from "../../../src/cluster/coordination/coordinator.ts";
import { TraceLogger } from "../../sim/cluster/trace-logger.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const WAITING = expect.stringContaining("is not retired yet");

function drainedSet() {
  const clock = new SimulatedClock(0);
  const repository = { isAway: true };
  const warnings: string[] = [];
  const archiveNow = () =>
    repository.isAway ? Promise.reject(new Error("away")) : Promise.resolve();
  const backup = new SetBackup({
    clock,
    archiver: { archiveNow } as Archiver,
    coordinator: () => ({}) as Coordinator,
    logger: new TraceLogger((line) => warnings.push(line)),
  });
  /** Asks once a second, as the writer does. Returns the seconds until the set may retire; undefined after `limit`. */
  const wait = async (limit: number): Promise<number | undefined> => {
    for (let seconds = 0; seconds < limit; seconds++) {
      if (backup.mayRetire()) return seconds;
      await Promise.resolve();
      clock.advance(1000);
    }
    return undefined;
  };
  return { clock, repository, warnings, wait };
}

test("a drained set retires once the repository has its last frames, and waits again after it has had slots", async () => {
  const { clock, repository, warnings, wait } = drainedSet();
  expect(await wait(100)).toBeUndefined();
  repository.isAway = false;
  expect(await wait(100)).toBe(1);
  clock.advance(600_000);
  repository.isAway = true;
  expect(await wait(100)).toBeUndefined();
  expect(warnings).toEqual([WAITING, WAITING]);
});

test("a drained set whose repository works retires without a warning", async () => {
  const { repository, warnings, wait } = drainedSet();
  repository.isAway = false;
  expect(await wait(100)).toBe(1);
  expect(warnings).toEqual([]);
});

test("a drained set retires with a warning after five minutes without the repository", async () => {
  const { warnings, wait } = drainedSet();
  expect(await wait(1000)).toBe(300);
  expect(await wait(1)).toBe(0);
  expect(warnings).toEqual([WAITING, expect.stringContaining("lacks its last writes")]);
});
