/** The record of uses, over times that no other test can wait for. */
import { expect, test } from "bun:test";
import { FrequentUses, RecentUses } from "../../../src/store/records/key-uses.ts";

const BYTES = 1 << 14;
const LINE_BYTES = 64;

test("RecentUses knows idle times exactly for some seconds, and within a quarter for hours", () => {
  const end = 10_000;
  const ages = [0, 1, 2, 10, 60, 200, 500, 1000, 3000, 9000];
  const uses = new RecentUses(BYTES, 0);
  for (let second = 1; second <= end; second++) {
    uses.tick(second);
    if (ages.includes(end - second)) uses.touch(ages.indexOf(end - second) * LINE_BYTES);
  }
  for (const [index, age] of ages.entries()) {
    const idle = uses.idleSeconds(index * LINE_BYTES);
    expect(idle).toBeLessThanOrEqual(age);
    expect(idle).toBeGreaterThanOrEqual(age <= 10 ? age : age * 0.75);
  }
  expect(uses.idleSeconds(BYTES - 1)).toBeGreaterThan(end);
});

test("FrequentUses counts logarithmically, and loses one in each decay time", () => {
  const uses = Object.assign(new FrequentUses(BYTES), { logFactor: 10, decayMinutes: 2 });
  for (let hit = 0; hit < 100_000; hit++) {
    uses.begin(true);
    uses.noteRead(7);
  }
  // The steps to 5 + n take about 10 × n² / 2 uses.
  const count = uses.of(7);
  expect(Math.abs(count - 146)).toBeLessThan(20);
  for (let second = 0; second < 360; second++) uses.tick();
  expect(uses.of(7)).toBe(count - 3);
});
