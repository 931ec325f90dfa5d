/** The queue of sessions, with a clock that only their runs advance. */
import { expect, test } from "bun:test";
import { TimeSlice } from "../../src/server/time-slice.ts";

/** Lets sessions with runs of `costsMs` wait again and again. Returns the wait of each before its last run. */
function lastWaits(costsMs) {
  let nowMs = 0;
  const immediates = [];
  const slice = new TimeSlice({
    monotonicMs: () => nowMs,
    immediate: (run) => immediates.push(run),
  });
  const users = costsMs.map((costMs) => ({ costMs, briefScore: 0, runs: 0, waitedMs: 0 }));
  const wait = (user, sinceMs) =>
    slice.wait(user, () => {
      user.runs++;
      user.waitedMs = nowMs - sinceMs;
      nowMs += user.costMs;
      wait(user, nowMs);
    });
  for (const user of users) wait(user, 0);
  while (nowMs < 2000) immediates.shift()();
  for (const { runs } of users) expect(runs).toBeGreaterThan(5);
  return users.map(({ waitedMs }) => waitedMs);
}

test("a session with brief commands waits for one turn, not for a round of long ones", () => {
  expect(lastWaits([0.5, ...new Array(100).fill(2)])[0]).toBeLessThan(10);
});

test("a crowd with brief commands leaves half of the time to long ones", () => {
  const waits = lastWaits([...new Array(8).fill(1.25), ...new Array(500).fill(0.1)]);
  expect(waits[0]).toBeLessThan(30);
});
