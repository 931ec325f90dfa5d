/** The rules of a repository hold in test/sim/backup. */
import { expect, test } from "bun:test";
import { runRules } from "../sim/backup/rules-run.ts";

const SEEDS = 200;
const TIMEOUT_MS = 24 * 3_600_000;
const MET = [
  ...["moments compared", "sets restored", "verified", "not verified", "islands", "slots moved"],
  ...["refused writes", "bases pruned by a writer", "bases pruned by the tool", "prunes at once"],
];

test(
  `the rules of a repository hold after every step, ${SEEDS} seeds`,
  async () => {
    const sums = new Map<string, number>();
    for (let seed = 1; seed <= SEEDS; seed++)
      for (const [name, count] of await runRules(seed))
        sums.set(name, (sums.get(name) ?? 0) + count);
    console.log(Object.fromEntries(sums));
    for (const name of MET) expect(sums.get(name), name).toBeGreaterThan(0);
  },
  TIMEOUT_MS,
);
