/** A few seeds of rules-run.ts. test/backup/rules.long.ts has 200, and rules-bugs.long.ts the bugs that they must find. */
import { expect, test } from "bun:test";
import { runRules } from "./rules-run.ts";

/** Each has found a bug: a step of a move that prune took, two bases of one millisecond, an old disk that continued an old line. */
const SEEDS = [13, 84, 185];

test.each(SEEDS)("the rules of a repository hold after every step (seed %d)", async (seed) => {
  const counts = await runRules(seed);
  for (const name of ["moments compared", "sets restored", "verified"])
    expect(counts.get(name), name).toBeGreaterThan(0);
});
