import { expect, test } from "bun:test";
import { canShareTicks, SharedTicks } from "../../src/base/shared-ticks.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

function start() {
  const clock = new SimulatedClock(0);
  const wakeUps = [];
  const ticks = new SharedTicks({
    monotonicMs: () => clock.monotonicMs(),
    after: (ms, action) =>
      clock.after(ms, () => {
        wakeUps.push(clock.monotonicMs());
        action();
      }),
  });
  const pass = (ms) => {
    for (let i = 0; i < ms; i++) clock.advance(1);
  };
  /** Returns the list of the times between its runs. */
  const gapsOf = (intervalMs, mayRest) => {
    const gaps = [];
    let lastMs = clock.monotonicMs();
    const note = () => {
      gaps.push(clock.monotonicMs() - lastMs);
      lastMs = clock.monotonicMs();
    };
    ticks.every(intervalMs, note, mayRest);
    return gaps;
  };
  return { clock, ticks, wakeUps, pass, gapsOf };
}

test("SharedTicks runs each timer at its interval, and never early", () => {
  const { pass, gapsOf } = start();
  const timers = [5000, 1000, 250, 100, 75, 50, 25].map((ms) => {
    pass(13);
    return [ms, gapsOf(ms)];
  });
  pass(11_000);
  for (const [ms, [first, ...rest]] of timers) {
    expect(first).toBeWithin(ms, 1.01 * ms + 102);
    expect(rest).not.toBeEmpty();
    for (const gap of rest) expect(gap).toBeWithin(ms, 1.01 * ms + 2);
  }
});

test("SharedTicks wakes ten times a second for timers that began apart, until one ends its rest", () => {
  const { pass, gapsOf, wakeUps } = start();
  let mayRest = true;
  const gaps = gapsOf(25, () => mayRest);
  for (const ms of [100, 100, 500, 1000, 100]) {
    pass(37);
    gapsOf(ms);
  }
  wakeUps.length = 0;
  pass(1010);
  expect(wakeUps).toHaveLength(10);
  expect(Math.max(...gaps)).toBeWithin(100, 103);
  mayRest = false;
  pass(130);
  expect(gaps.at(-1)).toBeWithin(25, 27);
});

test("SharedTicks runs a timer once after a stall, and continues after one that throws", () => {
  const { clock, ticks, pass, gapsOf } = start();
  const failing = ticks.every(100, () => {
    failing.cancel();
    throw new Error("a bug");
  });
  const gaps = gapsOf(100);
  expect(() => clock.advance(3000)).toThrow("a bug");
  pass(40);
  expect(gaps).toEqual([3001]);
});

test("SharedTicks leaves no timer after the last cancel, also within a run", () => {
  const { ticks, pass, wakeUps } = start();
  ticks.every(100, () => expect.unreachable()).cancel();
  pass(500);
  expect(wakeUps).toBeEmpty();
  const timers = [
    ticks.every(100, () => timers.map((each) => each.cancel())),
    ticks.every(100, () => expect.unreachable()),
  ];
  pass(500);
  expect(wakeUps).toHaveLength(1);
});

test("intervals that are short, odd or long keep timers of their own", () => {
  expect([0, 10, 25, 110, 5000, 60_000].filter(canShareTicks)).toEqual([25, 5000]);
});
