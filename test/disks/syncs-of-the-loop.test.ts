/** On a loaded disk a sync takes longer than cluster-writer-timeout, so a serving node has none on its event loop. */
import { expect, spyOn, test } from "bun:test";
import { readEpochs } from "../../src/wal/epoch-runs.ts";
import { LargeCluster } from "../sim/scale/large-cluster.ts";
import { partsOf } from "../support/store-parts.ts";
import { commit, flush, MATRIX_OPTIONS } from "./cell-steps.ts";
import { KnownData } from "./known-data.ts";

test("a primary stores the epochs of its flushed log without a sync on the event loop", () => {
  const world = new LargeCluster(1, 1);
  world.storeOptions = MATRIX_OPTIONS;
  world.add(3);
  world.runUntil("a primary", () => world.writers[0]?.node?.member?.admission === "accept");
  const { store } = world.writers[0]!.node!;
  const { log, options } = partsOf(store);
  const syncs = spyOn(options.fileSystem, "syncDirectory");
  const data = new KnownData();
  expect(readEpochs(options.fileSystem, "/data/wal")).toEqual([]);
  for (let round = 0; round < 3; round++) {
    commit(world, store, data.touch(store));
    flush(world, store);
  }
  expect(readEpochs(options.fileSystem, "/data/wal")).toEqual([...log.epochRuns]);
  expect(syncs.mock.calls.flat()).not.toContain("/data/wal");
});
