import { expect, test } from "bun:test";
import { endOfEpoch } from "../../../src/server/peers/outcome-search.ts";
import type { Store } from "../../../src/store/store.ts";

/** Epochs before the third are forgotten, and the fourth has left no frame. */
const EPOCH_RUNS = [
  { epoch: 0, first: 1 },
  { epoch: 3, first: 10 },
  { epoch: 5, first: 20 },
];

test.each([
  ["is the frame before the next epoch", 3, 20, 19],
  ["is open until a frame of a later epoch is committed", 3, 19, undefined],
  ["is 0 for an epoch without frames", 4, 20, 0],
  ["is open for the present epoch", 5, 30, undefined],
  ["is not known for a forgotten epoch", 2, 30, undefined],
])("endOfEpoch %s", (_, epoch, committed, end) => {
  const store = { log: { epochRuns: EPOCH_RUNS }, committed } as unknown as Store;
  expect(endOfEpoch(store, epoch)).toBe(end);
});
