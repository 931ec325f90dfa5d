/** A short run of what `npm run chaos -- --mode plain` does for longer. */
import { expect, test } from "bun:test";
import { whyNoZookeeper } from "../support/zookeeper.ts";
import { runChaos } from "./chaos-run.ts";
import { whyNotIsolated } from "./isolation.ts";

const RUN_MS_MAX = 300_000;
const SEED = process.env["DKV_CHAOS_SEED"] ?? "1";
const FAULTS = ["kill-writer", "isolate-with-client", "hand-over"];
const why = whyNoZookeeper() || whyNotIsolated();
if (why !== "") console.warn(`skipped: the fault campaign in the plain mode: ${why}`);

test.skipIf(why !== "")(
  "a plain cluster keeps its databases, transfers and job queues through a kill, a partition and a handover, and its gateway leaves no outcome unknown",
  async () => {
    const small = ["--mode", "plain", "--zookeepers", "1", "--rate", "100", "--gateway"];
    const { exitCode, report, output } = await runChaos(
      ["--seed", SEED, "--once", "--faults", FAULTS.join(), ...small],
      RUN_MS_MAX,
    );
    if (exitCode !== 0 || report === undefined) throw new Error(output);
    expect(Object.keys(report.faults).sort()).toEqual(FAULTS.toSorted());
    expect(report.failovers).toBeGreaterThanOrEqual(2);
    expect(report.acknowledged).toBeGreaterThan(300);
    const { done, sums, jobs } = report.transactions!;
    expect(Math.min(done, sums, jobs)).toBeGreaterThan(20);
    expect(report.gateway!.done).toBeGreaterThan(100);
    expect(report.gateway!.settled).toBeGreaterThan(0);
    expect(report.gateway!.unknown).toBe(0);
  },
  RUN_MS_MAX + 10_000,
);
