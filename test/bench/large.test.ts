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
