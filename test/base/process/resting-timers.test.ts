import { expect, test } from "bun:test";
import { RestingTimers } from "../../../src/base/process/resting-timers.ts";
import { canShareTicks, SharedTicks } from "../../../src/base/shared-ticks.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

test("RestingTimers slow down at rest, and are fast again after wake() or a sign of work", () => {
  const clock = new SimulatedClock(0);
  let hasWorked = false;
  let calls = 0;
  const timers = new RestingTimers(clock, () => hasWorked);
  const timer = timers.every(10, () => calls++);
  const callsIn = (ms: number) => {
    calls = 0;
    for (let passed = 0; passed < ms; passed += 10) clock.advance(10);
    return calls;
  };
  expect(callsIn(500)).toBe(50);
  callsIn(1000);
  expect(callsIn(500)).toBe(5);
  for (let chunk = 0; chunk < 20; chunk++) {
    timers.wake();
    expect(callsIn(50)).toBe(5);
  }
  callsIn(200);
  expect(callsIn(500)).toBe(5);
  hasWorked = true;
  callsIn(100);
  expect(callsIn(5000)).toBe(500);
  hasWorked = false;
  timers.wake();
  expect(callsIn(900)).toBe(90);
  timer.cancel();
  expect(callsIn(5000)).toBe(0);
});

test("RestingTimers tell an action its delay, of which a rest is no part", () => {
  const clock = new SimulatedClock(0);
  const timers = new RestingTimers(clock, () => false);
  const delays: number[] = [];
  timers.every(10, (lateMs) => lateMs > 0 && delays.push(lateMs));
  for (let look = 0; look < 20; look++) clock.advance(100);
  delays.length = 0;
  clock.advance(100);
  clock.advance(500);
  clock.advance(50);
  timers.wake();
  clock.advance(10);
  clock.advance(30);
  expect(delays).toEqual([399, 20]);
});

test("RestingTimers on shared ticks tell no delay at rest", () => {
  const clock = new SimulatedClock(0);
  const ticks = new SharedTicks(clock);
  const every = (ms, action) => (canShareTicks(ms) ? ticks : clock).every(ms, action);
  const timers = new RestingTimers({ every, monotonicMs: () => clock.monotonicMs() }, () => false);
  const delays = [];
  timers.every(10, (lateMs) => delays.push(lateMs));
  for (let ms = 0; ms < 3000; ms++) clock.advance(1);
  expect(delays.slice(-5)).toEqual([0, 0, 0, 0, 0]);
});
