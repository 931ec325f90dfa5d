import { expect, test } from "bun:test";
import { SharedTurns } from "../../../src/store/units/shared-turns.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

test("SharedTurns ends a turn in time, and lets all jobs take their steps in order", async () => {
  const clock = new SimulatedClock(0, true);
  const turns = new SharedTurns(clock);
  const steps: number[] = [];
  const jobs = Array.from({ length: 200 }, (_, job) => job);
  const run = async (job: number) => {
    for (let step = 0; step < 3; step++) {
      await turns.next();
      clock.advance(2);
      steps.push(job);
    }
  };
  for (const job of jobs) void run(job);
  let turnCount = 0;
  for (; steps.length < 3 * jobs.length; turnCount++) {
    const sinceMs = clock.monotonicMs();
    await new Promise<void>((resolve) => clock.immediate(resolve));
    expect(clock.monotonicMs() - sinceMs).toBeLessThan(30);
  }
  expect(steps).toEqual([...jobs, ...jobs, ...jobs]);
  expect(turnCount).toBeLessThan(60);
});
