/** Many seeds of the simulator's scenario "zones". */
import { expect, test } from "bun:test";
import { ZONES_SCENARIO } from "./cluster-scenario.ts";

const SEEDS = Number(process.env["DKV_TEST_SIM_SEEDS"] ?? 40);

test(`a simulated cluster keeps its promises while members are swapped and learners leave, ${SEEDS} seeds`, () => {
  const reports = Array.from({ length: SEEDS }, (_, at) => ZONES_SCENARIO.run(1 + at));
  const sumOf = (name: string) =>
    reports.reduce((sum, { counts }) => sum + (counts?.get(name) ?? 0), 0);
  expect(sumOf("changes of members")).toBeGreaterThan(3 * SEEDS);
  expect(sumOf("learners released")).toBeGreaterThan(SEEDS / 4);
});
