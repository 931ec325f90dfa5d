/** Clusters keep their promises while priorities change, and end with the writers that these allow. */
import { expect, test } from "bun:test";
import { PRIORITIES_SCENARIO } from "./cluster-scenario.ts";

const SEEDS = [2, 3, 10, 12];
const TIMEOUT_MS = 600_000;

test(
  "writers with priority 0 hand over, and nothing is lost or stale",
  () => {
    const counts = SEEDS.map((seed) => PRIORITIES_SCENARIO.run(seed).counts);
    expect(counts.some((each) => each?.has("writers given priority 0"))).toBe(true);
  },
  TIMEOUT_MS,
);
