/**
 * Forwarded writes, and those of a writer that stays up, run once and get their true replies: in directed schedules, and in random ones.
 *
 * DKV_TEST_SIM_SEEDS: seeds of each schedule. DKV_TEST_SIM_SEED: the first of them. DKV_TEST_SIM_SHOW=1 prints every event.
 */
import { expect, test } from "bun:test";
import { ONCE_SCENARIO } from "../cluster/cluster-scenario.ts";
import { OWN_SCHEDULES } from "./own-schedules.ts";
import { playSchedule, SCHEDULES } from "./schedules.ts";

const COUNT = Number(process.env["DKV_TEST_SIM_SEEDS"] ?? 3);
const FIRST_SEED = Number(process.env["DKV_TEST_SIM_SEED"] ?? 1);
const SEEDS = Array.from({ length: COUNT }, (_, at) => FIRST_SEED + at);
/** By default a plain and a sharded cluster that lose writers. */
const RANDOM_SEEDS = process.env["DKV_TEST_SIM_SEEDS"] === undefined ? [4, 7] : SEEDS;
/** By default a plain and a sharded cluster. */
const OWN_SEEDS = process.env["DKV_TEST_SIM_SEEDS"] === undefined ? SEEDS.slice(0, 2) : SEEDS;
const show = process.env["DKV_TEST_SIM_SHOW"] === "1" ? console.log : undefined;
const TIMEOUT_MS = 24 * 3_600_000;

for (const name of Object.keys(SCHEDULES))
  test.each(SEEDS)(
    `A forwarded write runs once if ${name}, seed %d`,
    (seed) => playSchedule(name, seed, show),
    TIMEOUT_MS,
  );

for (const name of Object.keys(OWN_SCHEDULES))
  test.each(OWN_SEEDS)(
    `A writer tells its own client the outcome if ${name}, seed %d`,
    (seed) => playSchedule(name, seed, show),
    TIMEOUT_MS,
  );

test(
  "Forwarded writes run once in random schedules",
  () => {
    const reports = RANDOM_SEEDS.map((seed) => ONCE_SCENARIO.run(seed));
    expect(reports.some(({ counts }) => counts!.get("writes settled by a log")! > 0)).toBe(true);
  },
  TIMEOUT_MS,
);
