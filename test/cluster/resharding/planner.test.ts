import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { SLOT_COUNT } from "../../../src/base/slots/slot.ts";
import {
  addSlots,
  rangesOf,
  removeSlots,
  slotCount,
  slotsOf,
} from "../../../src/base/slots/slot-ranges.ts";
import {
  type PlannedMove,
  type PlannedSet,
  planDrain,
  planMove,
  planShares,
} from "../../../src/cluster/resharding/planner.ts";

const whole = { start: 0, end: SLOT_COUNT - 1 };

test("a new set gets its share from all others, and nothing else moves", () => {
  const sets = [
    { id: "a", slots: [{ start: 0, end: 511 }], weight: 1 },
    { id: "b", slots: [{ start: 512, end: 1023 }], weight: 1 },
    { id: "c", slots: [], weight: 1 },
  ];
  expect(planShares(sets)).toEqual([
    { source: "a", destination: "c", slots: [{ start: 342, end: 511 }] },
    { source: "b", destination: "c", slots: [{ start: 512, end: 682 }] },
  ]);
});

test("weight 0 drains a set; without anybody to take the slots there is no plan", () => {
  const sets = [
    { id: "a", slots: [whole], weight: 0 },
    { id: "b", slots: [], weight: 2 },
    { id: "c", slots: [], weight: 1 },
  ];
  const counts = planShares(sets)!.map(({ destination, slots }) => [
    destination,
    slotsOf(slots).length,
  ]);
  expect(counts).toEqual([
    ["b", 683],
    ["c", 341],
  ]);
  expect(planShares([{ id: "a", slots: [whole], weight: 0 }])).toBeUndefined();
});

test("what does not divide is for sets whose share is not whole, whoever has more", () => {
  const sets = [
    { id: "a", slots: [whole], weight: 3 },
    { id: "b", slots: [], weight: 1 },
    { id: "c", slots: [], weight: 2 },
    { id: "d", slots: [], weight: 2 },
    { id: "e", slots: [], weight: 4 },
  ];
  // Of 1024: 256 and 4 × 85.33, 170.67, 170.67, 341.33.
  const given = planShares(sets)!.map(({ slots }) => slotsOf(slots).length);
  expect(given.reduce((sum, each) => sum + each, 0)).toBe(SLOT_COUNT - 256);
});

test("planMove leaves out what the set has, and what nobody has", () => {
  const sets = [
    { id: "a", slots: [{ start: 0, end: 9 }] },
    { id: "b", slots: [{ start: 20, end: 29 }] },
  ];
  expect(planMove(sets, [{ start: 5, end: 24 }], "b")).toEqual([
    { source: "a", destination: "b", slots: [{ start: 5, end: 9 }] },
  ]);
});

test("plans give every set its share by weight, move no slot without need, and are stable", async () => {
  const owners = fc.array(fc.integer({ min: 0, max: 4 }), {
    minLength: SLOT_COUNT,
    maxLength: SLOT_COUNT,
  });
  const weights = fc.array(fc.integer({ min: 0, max: 3 }), { minLength: 5, maxLength: 5 });
  const property = fc.property(owners, weights, (owned, weight) => {
    const total = weight.reduce((sum, each) => sum + each, 0);
    if (total === 0) return;
    const sets = weight.map((each, index) => {
      const set = Uint8Array.from(owned, (owner) => (owner === index ? 1 : 0));
      return { id: `${index}`, slots: rangesOf(set), weight: each };
    });
    const plan = planShares(sets)!;
    const after = sets.map((set) => {
      let { slots } = set;
      for (const move of plan) {
        if (move.source === set.id) slots = removeSlots(slots, move.slots);
        if (move.destination === set.id) slots = addSlots(slots, move.slots);
      }
      return { ...set, slots };
    });
    const counts = after.map(({ slots }) => slotsOf(slots).length);
    expect(counts.reduce((sum, each) => sum + each, 0)).toBe(SLOT_COUNT);
    for (const [index, each] of counts.entries())
      expect(Math.abs(each - (SLOT_COUNT * weight[index]!) / total)).toBeLessThan(1);
    const givers = new Set(plan.map(({ source }) => source));
    for (const { destination } of plan) expect(givers.has(destination)).toBe(false);
    expect(planShares(after)).toEqual([]);
  });
  await fc.assert(property, { numRuns: 50 });
});

test("a drain moves only what the set has, and keeps the others as they are to each other", () => {
  const set = (id: string, count: number, start: number, weight = 1) => ({
    ...{ id, weight },
    slots: count === 0 ? [] : [{ start, end: start + count - 1 }],
  });
  const sets = [set("a", 700, 0), set("b", 234, 700), set("c", 90, 934, 0)];
  const countOf = ({ slots }: (typeof sets)[number] | PlannedMove) => slotsOf(slots).length;
  const moves = planDrain(sets)!;
  expect(moves.map((move) => [move.source, move.destination, countOf(move)])).toEqual([
    ["c", "a", 68],
    ["c", "b", 22],
  ]);
  // One that has just come, and the last of the old ones.
  const [empty] = planDrain([set("a", 0, 0), set("b", 1024, 0, 0)])!;
  expect([empty!.destination, countOf(empty!)]).toEqual(["a", 1024]);
  expect(planDrain([set("a", 5, 0, 0)])).toBeUndefined();
});

function carryOut(sets: readonly PlannedSet[], moves: readonly PlannedMove[]): PlannedSet[] {
  return sets.map((set) => {
    let { slots } = set;
    for (const move of moves) {
      if (move.source === set.id) slots = removeSlots(slots, move.slots);
      if (move.destination === set.id) slots = addSlots(slots, move.slots);
    }
    return { ...set, slots };
  });
}

const countRuns = (sets: readonly PlannedSet[]) => sets.flatMap(({ slots }) => slots).length;

test("growth to 100 sets, one at a time, moves only each new set's share and stays below 560 runs", async () => {
  const ids = fc.uniqueArray(fc.nat().map(String), { minLength: 100, maxLength: 100 });
  const property = fc.property(ids, ([first, ...others]) => {
    let sets: PlannedSet[] = [{ id: first!, slots: [whole], weight: 1 }];
    for (const id of others) {
      sets.push({ id, slots: [], weight: 1 });
      const moves = planShares(sets)!;
      const moved = slotCount(moves.flatMap(({ slots }) => slots));
      expect(moved).toBe(Math.floor(SLOT_COUNT / sets.length));
      sets = carryOut(sets, moves);
    }
    expect(countRuns(sets)).toBeLessThan(560);
  });
  await fc.assert(property, { numRuns: 2, seed: 1, endOnFailure: true });
});

test("a drained set's slots go to the sets next to them", () => {
  const set = (id: string, start: number, end: number, weight = 1) => ({
    id,
    weight,
    slots: [{ start, end }],
  });
  const sets = [set("b", 0, 399), set("c", 400, 623, 0), set("a", 624, 1023)];
  expect(countRuns(carryOut(sets, planDrain(sets)!))).toBe(2);
});

test("a set gives the slots that are on their way to it last", () => {
  const arriving = [{ start: 400, end: 699 }];
  const sets = [
    { id: "a", slots: [{ start: 0, end: 699 }], arriving, weight: 1 },
    { id: "b", slots: [{ start: 700, end: 1023 }], weight: 1 },
  ];
  expect(planShares(sets)![0]!.slots).toEqual([{ start: 0, end: 187 }]);
});

test("a slot that two sets list is planned once", () => {
  const sets = [
    { id: "a", slots: [{ start: 0, end: 512 }], weight: 0 },
    { id: "b", slots: [{ start: 512, end: 1023 }], weight: 0 },
    { id: "c", slots: [], weight: 1 },
  ];
  expect(planShares(sets)!.map(({ slots }) => slotCount(slots))).toEqual([512, 512]);
});
