/** A few short seeds of the scenario "backup". test/backup/simulation.long.ts has more, and simulation-bugs.long.ts the bugs that it must find. */
import { expect, test } from "bun:test";
import { backupScenario } from "./cluster-scenario.ts";

/**
 * The first has takeovers, in the second spares form a set, and the third has handovers and prunes. The others run only if a
 * change of the source has made those take another course.
 */
const SEEDS = [21, 30, 12, 17, 7, 14, 28, 35, 42, 49];
const WANTED = [
  "moments restored",
  "forked logs",
  "unbroken sets",
  "slots moved",
  "pruned backups",
];
const TIMEOUT_MS = 3_600_000;

test(
  "a cluster is restored to random moments after all its machines are gone",
  () => {
    let missing = WANTED;
    for (const seed of SEEDS) {
      const { counts } = backupScenario().run(seed);
      missing = missing.filter((name) => !counts?.get(name));
      if (missing.length === 0) break;
    }
    expect(missing).toEqual([]);
  },
  TIMEOUT_MS,
);
