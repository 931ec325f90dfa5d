/** A short run of what `npm run chaos -- --counters 500` does for longer. */
import { expect, test } from "bun:test";
import { whyNoZookeeper } from "../support/zookeeper.ts";
import { runCounters } from "./counter-run.ts";

const RUN_MS_MAX = 300_000;
const SEED = Number(process.env["DKV_CHAOS_SEED"] ?? 1);
const DISTURBANCES = 12;
const why = whyNoZookeeper();
if (why !== "") console.warn(`skipped: counters by WATCH: ${why}`);

test.skipIf(why !== "")(
  "counters by WATCH and EXEC lose no update, and queues no job, while writers hand over, processes are paused and slots move",
  async () => {
    const report = await runCounters({
      ...{ seed: SEED, disturbances: DISTURBANCES, clientsPerNode: 2, say: () => undefined },
    });
    console.log(JSON.stringify(report));
    expect(report.wrong).toEqual([]);
    expect(report.queueFaults).toEqual([]);
    expect(report.deliveredJobs).toBeGreaterThan(DISTURBANCES);
    expect(report.acknowledgedEntries).toBeGreaterThan(DISTURBANCES);
    expect(report.outcomes.done).toBeGreaterThan(DISTURBANCES);
  },
  RUN_MS_MAX,
);
