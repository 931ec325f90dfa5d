import { expect, test } from "bun:test";
import type { Clock } from "../../src/base/clock.ts";
import { LogTime } from "../../src/wal/log-time.ts";

test("time is the system's, and goes on at half speed while the log is ahead", () => {
  let wallMs = 10_000;
  let monotonicMs = 5;
  const log = { clockMs: 9000 };
  const clock = { wallMs: () => wallMs, monotonicMs: () => monotonicMs } as Clock;
  const time = new LogTime(clock, log);
  const pass = (ms: number) => {
    wallMs += ms;
    monotonicMs += ms;
    return time.nowMs();
  };
  expect(time.nowMs()).toBe(10_000);
  // The clock is put back by an hour.
  log.clockMs = 10_000;
  wallMs -= 3_600_000;
  expect(time.nowMs()).toBe(10_000);
  expect(pass(1000)).toBe(10_500);
  // The lead ends within a day, but not within a minute.
  expect([60_000, 86_400_000].map((ms) => time.fromDuration(ms))).toEqual([30_000, 82_800_500]);
  expect([30_000, 82_800_500].map((ms) => time.toDuration(ms))).toEqual([60_000, 86_400_000]);
  log.clockMs = 10_500;
  expect(pass(1000)).toBe(11_000);
  log.clockMs = 20_000;
  expect([time.nowMs(), pass(1000)]).toEqual([20_000, 20_500]);
  // Two hours later the system's time has caught up, without a step.
  expect(pass(7_196_000)).toBe(3_618_500);
  expect(pass(15_000)).toBe(3_626_000);
  expect(wallMs).toBe(3_624_000);
  expect([time.fromDuration(7), time.toDuration(7), time.timestampAt(7)]).toEqual([4, 14, 7]);
  // Times within and after a lead of two seconds.
  const stored = [-1, 0, 3_625_000, 3_627_000, 9_000_000];
  expect(stored.map((ms) => time.exported(ms))).toEqual([-1, 0, 3_622_000, 3_626_000, 9_000_000]);
  pass(3000);
  expect([time.fromDuration(7), time.toDuration(7), time.timestampAt(7)]).toEqual([7, 7, 7]);
  expect(pass(10_000)).toBe(wallMs);
});
