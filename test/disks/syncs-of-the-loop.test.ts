/** On a loaded disk a sync takes longer than cluster-writer-timeout, so a flush has none on the event loop. */
import { expect, mock, spyOn, test } from "bun:test";
import { readEpochs } from "../../src/wal/epoch-runs.ts";
import { LargeCluster } from "../sim/scale/large-cluster.ts";
import { partsOf } from "../support/store-parts.ts";
import { commit, flush, MATRIX_OPTIONS } from "./cell-steps.ts";
import { KnownData } from "./known-data.ts";

function start() {
  const world = new LargeCluster(1, 1);
  world.storeOptions = MATRIX_OPTIONS;
  world.add(3);
  world.runUntil("a primary", () => world.writers[0]?.node?.member?.admission === "accept");
  const { store } = world.writers[0]!.node!;
  return { world, store };
}

test("a flush changes nothing, and the log is not settled, while the epochs are synced", () => {
  const { world, store } = start();
  const { lsm, options, segments } = partsOf(store);
  commit(world, store, new KnownData().touch(store));
  const { flushedSequence } = lsm;
  const names = Promise.withResolvers<void>();
  const { fileSystem } = options;
  const syncNames = fileSystem.syncDirectoryAsync.bind(fileSystem);
  fileSystem.syncDirectoryAsync = (path) =>
    fileSystem.exists(`${path}/EPOCHS`) ? names.promise : syncNames(path);
  segments.flushAll();
  world.runUntil("a rename", () => fileSystem.exists("/data/wal/EPOCHS"));
  const onSettled = mock();
  void store.pipeline.settle(onSettled);
  world.runFor(200);
  expect(lsm.flushedSequence).toBe(flushedSequence);
  expect(onSettled).not.toHaveBeenCalled();
  names.resolve();
  flush(world, store);
  expect(onSettled).toHaveBeenCalled();
});

test("a primary stores the epochs of its flushed log without a sync on the event loop", () => {
  const { world, store } = start();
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
