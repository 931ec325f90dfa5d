/** How the page of actions follows moves and handovers. */
import { expect, test } from "bun:test";
import type { ActionCluster, ActionNode } from "../../src/console/api/actions-answers.ts";
import {
  advanceHandover,
  advanceMoves,
  beginMoves,
} from "../../src/console/page/actions/followed.ts";

const NODE: ActionNode = { id: "n", address: "127.0.0.1:7001", health: "online" };
const move = (start: number, end: number) => ({
  source: "a",
  destination: "b",
  slots: [{ start, end }],
});

/** The set b has the slots from `first` on. */
function clusterOf(first: number, writer?: ActionNode): ActionCluster {
  const slots = [{ start: first, end: 1023 }];
  const set = { id: "b", epoch: 1, slots, isDraining: false, writer, replicas: [] };
  return { isPlain: false, sets: [set] };
}

const begun = beginMoves(undefined, { plan: [move(500, 511)] }, 10_000);

test("advanceMoves is done when the destination owns every slot, and stays so", () => {
  const open = [move(500, 503)];
  const half = advanceMoves(begun, clusterOf(504), { open, listedMs: 60_000 });
  expect(half).toMatchObject({ state: "running", leftCount: 4, plan: [move(500, 511)] });
  const done = advanceMoves(half, clusterOf(500), { open, listedMs: 60_000 });
  expect(done?.state).toBe("done");
  expect(advanceMoves(done, clusterOf(512), { open: [], listedMs: 90_000 })).toBe(done);
});

test("advanceMoves gives slots up only after a later list has no move for them", () => {
  const stateAt = (listedMs: number) =>
    advanceMoves(begun, clusterOf(504), { open: [], listedMs })?.state;
  expect([0, 10_001, 14_000].map(stateAt)).toEqual(["running", "running", "incomplete"]);
});

test("advanceMoves is done if the new owners are read after it has given the slots up", () => {
  const listed = { open: [], listedMs: 14_000 };
  const givenUp = advanceMoves(begun, clusterOf(504), listed);
  expect(advanceMoves(givenUp, clusterOf(504), { open: [], listedMs: 0 })).toBe(givenUp);
  expect(advanceMoves(givenUp, clusterOf(500), listed)?.state).toBe("done");
});

test("advanceMoves follows moves that were begun elsewhere, one for each pair of sets", () => {
  const open = [move(500, 503), move(504, 511)];
  const followed = advanceMoves(undefined, clusterOf(512), { open, listedMs: 1 });
  expect(followed).toMatchObject({ state: "running", leftCount: 12, plan: [move(500, 511)] });
});

test("advanceHandover says when a replica has not taken over, and when it does so later", () => {
  const asked = { successor: NODE, begunMs: 0, state: "running" } as const;
  expect(advanceHandover(asked, clusterOf(0), 1000).state).toBe("running");
  const late = advanceHandover(asked, clusterOf(0), 20_000);
  expect(late.state).toBe("incomplete");
  expect(advanceHandover(late, clusterOf(0, NODE), 30_000).state).toBe("done");
});
