/** The rate of a replay in `bench large` is the difference of two starts. */
import { expect, test } from "bun:test";
import { replayRate } from "../../bench/large-report.ts";

const quiet = { readyMs: 500, logBytes: 2e6 };
const rateAt = (readyMs: number, logBytes = 32e6) =>
  replayRate({ quiet, readyMs, logBytes, missing: 0 });

test("replayRate deducts the time and the log of a quiet start", () => {
  expect(rateAt(600)).toBe(300);
});

test("replayRate gives no rate if the start with more log was not clearly slower", () => {
  expect([440, 500, 505].map((readyMs) => rateAt(readyMs))).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});

test("replayRate gives no rate without more log", () => {
  expect([0, 2e6].map((logBytes) => rateAt(600, logBytes))).toEqual([undefined, undefined]);
});

test("replayRate gives a rate once the difference is above a tenth of the quiet start", () => {
  expect(rateAt(550)).toBeUndefined();
  expect(rateAt(551)).toBeCloseTo(588.2, 1);
});

test("replayRate does not let a slow quiet start hide a slow replay", () => {
  const slow = { readyMs: 3000, logBytes: 2e6 };
  expect(replayRate({ quiet: slow, readyMs: 3300, logBytes: 32e6, missing: 0 })).toBe(100);
});
