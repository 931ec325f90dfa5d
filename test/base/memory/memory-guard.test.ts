import { expect, test } from "bun:test";
import { MemoryGuard } from "../../../src/base/memory/memory-guard.ts";

/** A guard of 1000 bytes whose collections leave `afterYoung` and `afterFull` bytes. */
function guardOf(lentBytes = 0) {
  const state = { resident: 0, afterYoung: 0, afterFull: 0, trims: [] };
  const memory = {
    lentBytes,
    trimHeap: (isThorough) => state.trims.push(isThorough) > 0,
    read: () => ({ residentBytes: 0, allocatedBytes: 0, heapUsedBytes: 0 }),
    residentBytes: () => state.resident,
    collectYoung: () => {
      state.resident = state.afterYoung;
    },
    collect: () => {
      state.resident = state.afterFull;
    },
  };
  const guard = new MemoryGuard(memory, 1000);
  const lookAt = (resident: number) => {
    state.resident = resident;
    guard.look();
  };
  return { guard, state, lookAt };
}

test("MemoryGuard collects nothing while half of the budget is left, however memory grows", () => {
  const { guard, lookAt } = guardOf();
  for (let resident = 100; resident < 500; resident += 50) lookAt(resident);
  expect([guard.youngCollections, guard.fullCollections]).toEqual([0, 0]);
});

test("MemoryGuard collects young garbage once per growth, and not when memory stays where it is", () => {
  const { guard, state, lookAt } = guardOf();
  state.afterYoung = 600;
  lookAt(600);
  expect(guard.youngCollections).toBe(1);
  for (let i = 0; i < 10; i++) lookAt(620);
  expect(guard.youngCollections).toBe(1);
  lookAt(630);
  expect(guard.youngCollections).toBe(2);
  // What has gone by itself may come back only so far.
  lookAt(550);
  lookAt(581);
  expect(guard.youngCollections).toBe(3);
  expect(guard.fullCollections).toBe(0);
});

test("MemoryGuard collects everything near the budget, and not again while the process keeps its size", () => {
  const { guard, state, lookAt } = guardOf();
  state.afterYoung = state.afterFull = 790;
  for (let i = 0; i < 500; i++) lookAt(800);
  expect(guard.fullCollections).toBe(1);
});

test("MemoryGuard collects everything at once when garbage takes much of the room that is left", () => {
  const { guard, state, lookAt } = guardOf();
  state.afterYoung = state.afterFull = 800;
  for (const resident of [800, 870]) lookAt(resident);
  expect(guard.fullCollections).toBe(1);
  lookAt(890);
  expect(guard.fullCollections).toBe(2);
});

test("MemoryGuard counts the memory that a child process has", () => {
  const { guard, lookAt } = guardOf(400);
  lookAt(400);
  expect(guard.fullCollections).toBe(1);
});

test.each([
  ["young garbage", 13, 11, 0],
  ["old garbage", 13, 13, 1],
  ["young garbage and little room", 15.9, 11, 1],
])(
  "MemoryGuard with 16 GiB and %s collects everything only as the last resort",
  (_, firstGib, laterGib, expected) => {
    const { guard, state, lookAt } = guardOf();
    guard.budgetBytes = 16 * 2 ** 30;
    state.afterYoung = state.afterFull = firstGib * 2 ** 30;
    for (let look = 0; look < 100; look++) lookAt((look < 10 ? firstGib : laterGib) * 2 ** 30);
    expect(guard.fullCollections).toBe(expected);
  },
);

test("MemoryGuard tries young collections next to the budget, too", () => {
  const { guard, state, lookAt } = guardOf();
  state.afterYoung = state.afterFull = 940;
  lookAt(940);
  for (let count = 0; count < 5; count++) lookAt(state.resident + 16);
  expect([guard.youngCollections, guard.fullCollections]).toEqual([5, 1]);
});

test.each([
  [180, []],
  [220, [false]],
  [245, [true]],
])("at %d of 256 MiB, MemoryGuard trims the heap after a collection: %j", (mib, trims) => {
  const { guard, state, lookAt } = guardOf();
  guard.budgetBytes = 256 << 20;
  state.afterYoung = state.afterFull = mib << 20;
  for (let look = 0; look < 10; look++) lookAt(mib << 20);
  expect(state.trims).toEqual(trims);
});

test("MemoryGuard with an aim collects far below its budget, and lets live data grow beyond the aim", () => {
  const { guard, state, lookAt } = guardOf();
  guard.aimBytes = 100;
  state.afterYoung = state.afterFull = 60;
  lookAt(80);
  expect([guard.fullCollections, state.resident]).toEqual([1, 60]);
  state.afterYoung = state.afterFull = 300;
  for (const resident of [300, 300, 310, 330]) lookAt(resident);
  expect(guard.fullCollections).toBe(2);
  lookAt(340);
  expect(guard.fullCollections).toBe(3);
});
