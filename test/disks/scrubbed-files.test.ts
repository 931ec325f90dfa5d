/** The scrub at a member of a replica set verifies the files that only a start or an absent node would read. */
import { expect, test } from "bun:test";
import { LargeCluster } from "../sim/scale/large-cluster.ts";
import { partsOf } from "../support/store-parts.ts";
import { commit, flush, MATRIX_OPTIONS, scrub } from "./cell-steps.ts";
import { KnownData } from "./known-data.ts";

test("the scrub writes MEMBER and EPOCHS again, and gives up damaged log that is kept", () => {
  const world = new LargeCluster(1, 1);
  world.storeOptions = { ...MATRIX_OPTIONS, scrubbedFiles: {} };
  world.add(3);
  world.runUntil("a primary", () => world.writers[0]?.node?.member?.admission === "accept");
  const { node, process } = world.writers[0]!;
  const { store } = node!;
  const { log } = partsOf(store);
  const { scrub: rounds } = store.housekeeping;
  log.retain({ from: 0, bytesMax: 1 << 30 }, "backup");
  for (const data = new KnownData(); log.segments[1]?.isResident !== false; flush(world, store))
    commit(world, store, data.touch(store));
  const scrubAll = () => {
    scrub(world, store);
    for (let second = 0; second < 5; second++) {
      rounds.tick();
      world.runFor(50);
    }
  };
  scrubAll();
  expect([rounds.repairCount, log.firstIndex]).toEqual([0, 1]);
  const paths = ["/data/MEMBER", "/data/wal/EPOCHS"];
  const contents = () => paths.map((path) => `${Buffer.from(process.disk.image().get(path)!)}`);
  const before = contents();
  const { file, lastIndex } = log.segments[1]!;
  for (const path of paths) process.disk.spoil(path, "wrong bit", 21);
  process.disk.spoil(file.path, "wrong bit", 100);
  scrubAll();
  expect(contents()).toEqual(before);
  expect([rounds.repairCount, log.firstIndex]).toEqual([2, lastIndex + 1]);
});
