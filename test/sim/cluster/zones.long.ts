/** Many seeds of the simulator's scenarios "zones" and "spread". */
import { expect, test } from "bun:test";
import { SPREAD_SCENARIO, ZONES_SCENARIO } from "./cluster-scenario.ts";

const SEEDS = Number(process.env["DKV_TEST_SIM_SEEDS"] ?? 40);

test(`a simulated cluster keeps its promises while members are swapped and learners leave, ${SEEDS} seeds`, () => {
  const reports = Array.from({ length: SEEDS }, (_, at) => ZONES_SCENARIO.run(1 + at));
  const sumOf = (name: string) =>
    reports.reduce((sum, { counts }) => sum + (counts?.get(name) ?? 0), 0);
  expect(sumOf("changes of members")).toBeGreaterThan(3 * SEEDS);
  expect(sumOf("learners released")).toBeGreaterThan(SEEDS / 4);
});

test("a simulated cluster keeps its promises while its writers spread, and they end spread", () => {
  const reports = Array.from({ length: Math.ceil(SEEDS / 8) }, (_, at) =>
    SPREAD_SCENARIO.run(1 + at),
  );
  expect(reports.some(({ counts }) => counts!.get("handovers to spread")! > 0)).toBe(true);
});
