import { expect, spyOn, test } from "bun:test";
import { RecentEstimates } from "../../../src/commands/strings/hyperloglog-estimates.ts";
import { HyperLogLog, rankOfHash } from "../../../src/commands/strings/hyperloglog-registers.ts";

function denseOf(count: number): HyperLogLog {
  const value = HyperLogLog.empty(0);
  for (let at = 0; at < count; at++) value.add(Buffer.of(at), 0, 1);
  return value;
}

test("rankOfHash is the place of the lowest one above the index, also in the high word", () => {
  for (let rank = 1; rank <= 51; rank++) {
    const hash = (-1n << BigInt(13 + rank)) | 0x3fffn;
    const [low, high] = new Int32Array(BigInt64Array.of(hash).buffer);
    expect(rankOfHash(low!, high!)).toBe(rank);
  }
});

test("RecentEstimates computes again only for other bytes", () => {
  using computed = spyOn(HyperLogLog.prototype, "estimate");
  const estimates = new RecentEstimates();
  const found = [2, 2, 3, 3, 2].map((count) => estimates.estimate(7, denseOf(count)));
  expect(found).toEqual([2n, 2n, 3n, 3n, 2n]);
  expect(computed).toHaveBeenCalledTimes(3);
});

test("RecentEstimates forgets the oldest of 65 keys", () => {
  const estimates = new RecentEstimates();
  for (let key = 1; key <= 65; key++) estimates.estimate(key, denseOf(key));
  using computed = spyOn(HyperLogLog.prototype, "estimate");
  expect(estimates.estimate(2, denseOf(2))).toBe(2n);
  expect(computed).toHaveBeenCalledTimes(0);
  expect(estimates.estimate(1, denseOf(1))).toBe(1n);
  expect(computed).toHaveBeenCalledTimes(1);
});

test("RecentEstimates does not take the start of a long sparse value for that value", () => {
  const estimates = new RecentEstimates();
  const long = Buffer.concat([HyperLogLog.empty(0).bytes.subarray(0, 16), Buffer.alloc(16_384)]);
  const start = long.subarray(0, denseOf(1).bytes.length);
  expect(estimates.estimate(7, HyperLogLog.read(long, 0)!)).toBe(0n);
  expect(estimates.estimate(7, HyperLogLog.read(start, 0)!)).toBeUndefined();
});
