/**
 * The scenario "cluster" finds what is planted into copies of the source. What takes many seeds is looked for with
 * DKV_PLANTED_SEEDS=2000 only.
 */
import { expect, test } from "bun:test";
import { importWithBug, isFound } from "../planted-source.ts";
import type { clusterScenario } from "./cluster-scenario.ts";
import { CLUSTER_BUGS } from "./planted-bugs.ts";

const SEEDS_MAX = Number(process.env["DKV_PLANTED_SEEDS"] ?? 0);
const SEEDS_SHORT = 60;
const TIMEOUT_MS = 24 * 3_600_000;

interface PlantedModule {
  readonly clusterScenario: typeof clusterScenario;
}

for (const bug of CLUSTER_BUGS.filter(({ isRare }) => SEEDS_MAX > 0 || !isRare))
  test(
    `the simulation finds: ${bug.name}`,
    async () => {
      const planted = await importWithBug(bug, "test/sim/cluster/cluster-scenario.ts");
      const scenario = (planted as PlantedModule).clusterScenario(bug.theme, bug.mode, bug.adjust);
      const run = (seed: number) => scenario.run(seed, { hasFeed: bug.hasFeed === true });
      expect(await isFound(bug, Math.max(SEEDS_MAX, SEEDS_SHORT), run)).toBe(true);
    },
    TIMEOUT_MS,
  );

test(
  "a copy without a bug passes, after all those failures in the modules that it shares",
  async () => {
    const bug = CLUSTER_BUGS.findLast(({ isRare }) => !isRare)!;
    const copy = await importWithBug(
      { ...bug, wrong: bug.correct },
      "test/sim/cluster/cluster-scenario.ts",
    );
    const scenario = (copy as PlantedModule).clusterScenario(bug.theme, bug.mode, bug.adjust);
    expect(() => scenario.run(bug.seed ?? 1, { hasFeed: bug.hasFeed === true })).not.toThrow();
  },
  TIMEOUT_MS,
);
