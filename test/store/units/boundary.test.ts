import { expect, test } from "bun:test";
import { DiskError, DiskFullError, StoreFault } from "../../../src/base/errors.ts";
import { Boundary, INTERNAL_ERROR } from "../../../src/store/units/boundary.ts";

function makeBoundary() {
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs };
  const lines: { key?: string }[] = [];
  const boundary = new Boundary({ clock, logger: { error: (fields) => lines.push(fields) } });
  return { boundary, clock, lines };
}

test("Boundary lets faults of the core and of the disk pass, but answers a disk that has no room", () => {
  const { boundary } = makeBoundary();
  for (const error of [new StoreFault("bug"), new DiskError("cannot read", { path: "f" })])
    expect(() => boundary.refusalOf(error)).toThrow(error);
  const full = new DiskFullError("cannot write", { path: "f" });
  expect(boundary.refusalOf(full).reply).toStartWith("MISCONF ");
  expect(boundary.count).toBe(0);
  expect(boundary.refusalOf("anything else")).toBe(INTERNAL_ERROR);
});

test("Boundary counts every error, and logs sixteen keys an hour for one place", () => {
  const { boundary, clock, lines } = makeBoundary();
  const failAll = () => {
    for (let at = 0; at < 100; at++)
      boundary.contain(new Error(`page ${at} is missing`), { work: "hget", key: `k${at}` });
  };
  const counts = [0, 1000, 3_600_000].map((nowMs) => {
    clock.nowMs = nowMs;
    failAll();
    return lines.length;
  });
  expect([boundary.count, ...counts]).toEqual([300, 16, 16, 32]);
});
