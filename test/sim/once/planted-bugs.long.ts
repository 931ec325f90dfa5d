/** The directed schedules find what is planted into copies of the source. */
import { expect, test } from "bun:test";
import { importWithBug, isFound } from "../planted-source.ts";
import { ONCE_BUGS } from "./planted-bugs.ts";
import type * as schedules from "./schedules.ts";

const SEEDS_MAX = 4;
const TIMEOUT_MS = 24 * 3_600_000;

for (const bug of ONCE_BUGS)
  test(
    `A schedule finds: ${bug.name}`,
    async () => {
      const planted = (await importWithBug(bug, "test/sim/once/schedules.ts")) as typeof schedules;
      const run = (seed: number) => planted.playSchedule(bug.schedule, seed);
      expect(await isFound(bug, SEEDS_MAX, run)).toBe(true);
    },
    TIMEOUT_MS,
  );
