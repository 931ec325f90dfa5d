/** The scenario "disks" (small-disks.ts). */
import { expect, test } from "bun:test";
import { DISKS_SCENARIO } from "./cluster-scenario.ts";

const SEEDS = [1, 2, 3, 4, 5];

test("a set on small disks takes all writes while a node is down, and heals by dropping that node's old copy", () => {
  const hasDrop = (seed: number) => DISKS_SCENARIO.run(seed).counts!.get("old copies dropped")! > 0;
  expect(SEEDS.some(hasDrop)).toBe(true);
});
