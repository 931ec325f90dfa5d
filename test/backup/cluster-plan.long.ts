/** The requests of plans for 100 sets after a busy week. At 50 ms a request, a minute has 1,200 round trips. */
import { expect, test } from "bun:test";
import { planCluster } from "../../src/backup/restore/cluster-plan.ts";
import { START_MS } from "./archive-fixture.ts";
import { BusyWeek } from "./busy-week.ts";

test.each([
  ["the newest writes", {}, 100, 1800],
  ["the first day", { atMs: START_MS + 23 * 3_600_000 }, 120, 2600],
  ["a moment that it lacks, which lists all,", { atMs: START_MS - 1 }, 360, 8000],
])("a plan of 100 sets for %s has few round trips", async (name, wish, wavesMax, requestsMax) => {
  const week = await BusyWeek.of(100);
  const before = process.cpuUsage();
  const plan = planCluster(week.repository, "h1", wish, () => undefined);
  if (name.includes("lacks")) await expect(plan).rejects.toThrow("the nearest moment");
  else expect((await plan).sets).toHaveLength(100);
  const { requests, waves } = week;
  const seconds = (process.cpuUsage(before).user / 1e6).toFixed(1);
  console.log(`${name}: ${requests} requests, ${waves} round trips, ${seconds} s of CPU`);
  expect(waves).toBeLessThan(wavesMax);
  expect(requests).toBeLessThan(requestsMax);
});
