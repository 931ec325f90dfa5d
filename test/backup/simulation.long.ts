/** The scenario "backup" is clean and deterministic. */
import { expect, test } from "bun:test";
import { backupScenario } from "../sim/cluster/cluster-scenario.ts";

const SEEDS = 42;
const TIMEOUT_MS = 24 * 3_600_000;

test(
  `a cluster is restored to random moments after all its machines are gone, ${SEEDS} seeds`,
  () => {
    const reports = Array.from({ length: SEEDS }, (_, at) => backupScenario().run(at + 1));
    const sumOf = (name: string) =>
      reports.reduce((sum, { counts }) => sum + (counts?.get(name) ?? 0), 0);
    expect(sumOf("moments restored")).toBeGreaterThan(2 * SEEDS);
    const met = ["unbroken sets", "forked logs", "slots moved", "sets retired", "pruned backups"];
    for (const name of met) expect(sumOf(name), name).toBeGreaterThan(0);
    expect(backupScenario().run(1).hash).toBe(reports[0]!.hash);
  },
  TIMEOUT_MS,
);
