/** The search for idle entries in a group that is too large for one call. An array of delivery times stands for the group. */
import { expect, test } from "bun:test";
import type { ConsumerGroup } from "../../../../src/store/types/streams/groups.ts";
import { IdleEntries, WINDOW_ENTRIES } from "../../../../src/store/types/streams/idle-entries.ts";
import type { StreamId } from "../../../../src/store/types/streams/keys.ts";
import { idOf } from "../../../support/stored-streams.ts";

const LAST = 3 * WINDOW_ENTRIES - 1;
const NOT_IDLE = 1e9;
const IDS = Array.from({ length: LAST + 1 }, (_, at) => idOf(at));
const indexOf = (id: StreamId) => IDS.findIndex((each) => each.compare(id) >= 0);

function groupWithIdle(...idle: number[]) {
  const times = IDS.map((_, at): number => (idle.includes(at) ? 1 : NOT_IDLE));
  const deleted = new Set<number>();
  let position = 0;
  const moveTo = (at: number): boolean => {
    position = at;
    pending.id = IDS[at]!;
    pending.deliveredMs = times[at]!;
    return at <= LAST;
  };
  const pending = {
    id: IDS[0]!,
    deliveredMs: 0,
    seek: (id: StreamId) => moveTo(indexOf(id)),
    nextUnchanged: () => moveTo(position + 1),
  };
  const group = { pending, pendingCount: IDS.length } as unknown as ConsumerGroup;
  const search = new IdleEntries();
  let nowMs = 1000;
  const claim = (idleMs: number, count: number): number[] => {
    const taken: number[] = [];
    search.claim(group, ++nowMs, idleMs, {
      name: () => 1n,
      take(id) {
        const at = indexOf(id);
        if (deleted.has(at)) return false;
        times[at] = nowMs;
        taken.push(at);
        return true;
      },
      hasEnough: () => taken.length === count,
    });
    return taken;
  };
  return { times, deleted, claim };
}

const tenTimes = (claim: () => number[]) => Array.from({ length: 10 }, claim).flat();

test.each([0, WINDOW_ENTRIES])(
  "entry %i, which is idle at each call, starves no later one",
  (at) => {
    const { claim } = groupWithIdle(at, LAST);
    expect(tenTimes(() => claim(0, 1))).toContain(LAST);
  },
);

test("a consumer with a long idle time makes no other one skip a window", () => {
  const { claim } = groupWithIdle(LAST);
  expect(tenTimes(() => [...claim(100, 5), ...claim(900_000, 5)])).toEqual([LAST]);
});

test("a command that is taken back finds its entries again", () => {
  const { claim, times } = groupWithIdle(WINDOW_ENTRIES);
  claim(100, 5);
  times[WINDOW_ENTRIES] = 1;
  expect(claim(100, 5)).toEqual([WINDOW_ENTRIES]);
});

test("the cursor waits for the idle entries of its window, except for deleted ones", () => {
  const { claim, deleted } = groupWithIdle(0, 5000, 5001, 5002, LAST);
  deleted.add(5001);
  expect(tenTimes(() => claim(100, 1))).toEqual([0, 5000, 5002, LAST]);
});
