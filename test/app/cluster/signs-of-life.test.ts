/** When progress becomes heartbeats, and when a step is refused for its length. */
import { expect, test } from "bun:test";
import { giveSignsOfLife } from "../../../src/app/cluster/signs-of-life.ts";
import { countBytes, countWork } from "../../../src/base/progress.ts";

/** Works for `count` times `gapMs`. Returns the number of heartbeats, and the times of the refusals. */
function run(count: number, gapMs: number, ends?: "turn" | "unit" | "command") {
  const seen = { signs: 0, renewals: 0, refusals: [] as number[] };
  const immediates: (() => void)[] = [];
  let nowMs = 0;
  let work = {};
  const stop = giveSignsOfLife(
    { monotonicMs: () => nowMs, immediate: (action) => immediates.push(action) },
    {
      showLife: () => seen.signs++,
      work: () => work,
      doneCount: () => (ends === "command" ? nowMs : 0),
      renew: () => seen.renewals++,
      refuseStep: () => seen.refusals.push(nowMs),
    },
  );
  for (let left = count; left > 0; left--) {
    nowMs += gapMs;
    countWork(1000);
    if (ends === "unit") work = {};
    if (ends === "turn") for (const action of immediates.splice(0)) action();
  }
  stop();
  return seen;
}

test("a step has heartbeats, and is refused before they end", () => {
  expect(run(29_000, 1)).toEqual({ signs: 2900, renewals: 0, refusals: [25_010] });
});

test("each command of a turn has the whole time", () => {
  expect(run(600, 100, "command")).toEqual({ signs: 600, renewals: 600, refusals: [] });
});

test("turns, units and pauses of the process do not add up to a long step", () => {
  expect(run(600, 100, "turn").refusals).toEqual([]);
  expect(run(600, 100, "unit").refusals).toEqual([]);
  expect(run(3, 60_000).refusals).toEqual([]);
});

test("one count of much work announces a pause, however recent the last sign was", () => {
  const pauses: boolean[] = [];
  const nothing = () => 0;
  const stop = giveSignsOfLife(
    { monotonicMs: () => 1000, immediate: nothing },
    {
      showLife: (willPause) => pauses.push(willPause),
      work: () => pauses,
      doneCount: nothing,
      renew: nothing,
      refuseStep: nothing,
    },
  );
  for (const bytes of [1 << 20, 1 << 20, 60 << 20]) countBytes(bytes);
  stop();
  expect(pauses).toEqual([false, true]);
});
