/** Which directories that have served alone can begin a cluster. */
import { expect, test } from "bun:test";
import { inspectOwnData } from "../../../src/app/node/own-data.ts";
import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import { openStore } from "../../../src/store/open-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { memoryStoreOptions } from "../../store/memory-store.ts";
import { World } from "../../store/replicated-nodes.ts";
import { MOVE } from "../../store/slot-mover.ts";
import { seededRandom } from "../../support/crash-states.ts";

const MIB = 1024 * 1024;
const MODES: readonly ClusterMode[] = ["plain", "sharded"];

/** Returns the options for a directory in which `use` has run. */
async function servedAlone(use: (store: Store) => Promise<unknown>) {
  const options = memoryStoreOptions();
  const { store } = await openStore(options);
  await use(store);
  await store.close();
  return options;
}

function putInto(database: number): (store: Store) => Promise<unknown> {
  const key = Buffer.from("key");
  return (store) =>
    store.runUnit(() => {
      store.database = database;
      store.select(key, 0, key.length);
      store.strings.put(key, 0, key.length, 0);
    });
}

test("a new directory is no founder, and one with keys is the founder of a plain cluster", async () => {
  expect(await inspectOwnData(memoryStoreOptions(), "plain")).toBeUndefined();
  const options = await servedAlone(putInto(0));
  const { segmentBytes } = options;
  expect(await inspectOwnData(options, "plain")).toEqual({ epoch: 0, segmentBytes });
  expect(await inspectOwnData(options, "sharded")).toBeUndefined();
});

test("other databases and SWAPDB keep a directory from a sharded cluster only", async () => {
  const used = await servedAlone(putInto(3));
  const swapped = await servedAlone((store) => store.runUnit(() => store.databases.swap(0, 5)));
  await expect(inspectOwnData(used, "sharded")).rejects.toThrow("has keys in database 3,");
  await expect(inspectOwnData(swapped, "sharded")).rejects.toThrow("send SWAPDB 0 5");
  for (const options of [used, swapped])
    expect(await inspectOwnData(options, "plain")).toBeDefined();
});

test("a copy of a member is a founder in either mode, with its last epoch", async () => {
  const world = new World({
    random: seededRandom(1),
    policy: "always",
    segmentBytes: 128 * 1024,
    segmentCounts: [3, 3, 3],
  });
  await world.open();
  await world.converge();
  await world.elect(world.replicas[0]!);
  await world.close();
  const options = { ...memoryStoreOptions(), fileSystem: world.writer.fileSystem };
  for (const mode of MODES) expect(await inspectOwnData(options, mode)).toMatchObject({ epoch: 2 });
});

test.each([
  ["segment", { segmentBytes: 128 * MIB }],
  ["wide unit", { unitBytesMax: 128 * MIB }],
])(
  "a log file of more than 64 MB is refused, whatever the setting is now: a %s",
  async (_, sizes) => {
    const options = memoryStoreOptions();
    const { store } = await openStore({ ...options, ...sizes });
    const value = Buffer.alloc(MIB / 32);
    await store.runUnit(() => {
      store.select(value, 0, 1);
      for (let i = 0; i < 65 * 32; i++) store.strings.put(value, 0, value.length, 0);
    });
    await store.close();
    await expect(inspectOwnData(options, "plain")).rejects.toThrow("a cluster takes at most 64mb");
  },
);

test("a copy that has given slots away, or was about to, is refused", async () => {
  const freeze = (store: Store) => store.slots.freeze(MOVE, [{ start: 7, end: 7 }]);
  const frozen = await servedAlone(freeze);
  const left = await servedAlone((store) => freeze(store).then(() => store.slots.end(MOVE, true)));
  for (const options of [frozen, left])
    await expect(inspectOwnData(options, "plain")).rejects.toThrow("has given slots away");
});
