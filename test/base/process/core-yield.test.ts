import { expect, test } from "bun:test";
import { CoreYield } from "../../../src/base/process/core-yield.ts";

const STEP_COUNT = 10_000;

/** Runs steps of `stepMs`, beside a thread that keeps an offered core for `takenMs`. */
function work(stepMs: number, takenMs: number) {
  let nowMs = 0;
  let offers = 0;
  const core = new CoreYield({ monotonicMs: () => nowMs }, () => {
    offers++;
    nowMs += takenMs;
  });
  for (let step = 0; step < STEP_COUNT; step++) {
    nowMs += stepMs;
    core.offer();
  }
  return { offers, share: (STEP_COUNT * stepMs) / nowMs };
}

test("CoreYield offers the core after every step to a thread that needs it briefly", () => {
  expect(work(0.5, 0.25).offers).toBe(STEP_COUNT);
});

test("CoreYield loses under a tenth of the time to a thread that takes all it can get", () => {
  expect(work(0.5, 4).share).toBeGreaterThan(0.9);
});

test("CoreYield keeps half of the time, however short the steps are", () => {
  expect(work(0.01, 0.9).share).toBeGreaterThan(0.49);
});
