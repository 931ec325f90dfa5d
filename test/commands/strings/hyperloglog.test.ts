import { expect, spyOn, test } from "bun:test";
import {
  ESTIMATES_MAX,
  RecentEstimates,
} from "../../../src/commands/strings/hyperloglog-estimates.ts";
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

test("RecentEstimates keeps thousands of keys, and no more", () => {
  const [estimates, value] = [new RecentEstimates(), denseOf(2)];
  for (let key = 1; key <= ESTIMATES_MAX; key++) estimates.estimate(key, value);
  using computed = spyOn(HyperLogLog.prototype, "estimate");
  expect(estimates.estimate(1, value)).toBe(2n);
  expect(computed).toHaveBeenCalledTimes(0);
  for (const key of [0, 1]) estimates.estimate(key, value);
  expect(computed).toHaveBeenCalledTimes(2);
});

test("RecentEstimates does not take the start of a long sparse value for that value", () => {
  const estimates = new RecentEstimates();
  const long = Buffer.concat([HyperLogLog.empty(0).bytes.subarray(0, 16), Buffer.alloc(16_384)]);
  const start = long.subarray(0, denseOf(1).bytes.length);
  expect(estimates.estimate(7, HyperLogLog.read(long, 0)!)).toBe(0n);
  expect(estimates.estimate(7, HyperLogLog.read(start, 0)!)).toBeUndefined();
});

test("a value that ends within an opcode gets the bytes that Redis gives it", () => {
  const value = HyperLogLog.read(HyperLogLog.empty(0).bytes.subarray(0, 17), 3000)!;
  expect(value.add(Buffer.from("a"), 0, 1)).toBe(true);
  expect(value.bytes.toString("hex", 16)).toBe("71a6844d");
});
