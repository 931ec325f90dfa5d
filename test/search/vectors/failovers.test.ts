/** The caches of a vector field in the stores of a replica set. */
import { expect, test } from "bun:test";
import { indexesOf } from "../../../src/search/index/indexes.ts";
import { blobOf } from "../../model/search-queries.ts";
import { SimRandom } from "../../sim/random.ts";
import { settle, World } from "../../store/replicated-nodes.ts";
import { createIndex, putHash, search } from "../search-support.ts";

const NEAREST = ["*=>[KNN 1 @v $q]", "PARAMS", "2", "q", blobOf([0, 0]), "DIALECT", "2"];

test("a node that leads again finds the vectors that it got as a replica", async () => {
  const random = new SimRandom(1);
  const world = new World({
    random: () => random.below(1000) / 1000,
    policy: "always",
    segmentCounts: [4, 4, 4],
    segmentBytes: 1 << 20,
  });
  await world.open();
  const first = world.writer;
  const { store } = first.session;
  const put = (number: number, x: number) => {
    const { store: own } = world.writer.session;
    return own.runUnit(() => putHash(own, `k${number}`, { v: [x, 0] }));
  };
  const commitAll = async () => {
    await settle();
    while (
      world.replicas.some(({ replicated }) => replicated.replica.appliedIndex < world.writer.last)
    ) {
      for (const node of world.replicas) await world.ship(node);
      await settle();
      world.commit(true);
    }
  };
  const expectNearest = async (key: string) => {
    expect(await search(store, NEAREST)).toEqual([1, [key]]);
    while (indexesOf(store).cacheHost.isFilling) await settle();
    expect(store.caches.derived.usedBytes).toBeGreaterThan(0);
    expect(await search(store, NEAREST)).toEqual([1, [key]]);
  };

  await createIndex(store);
  for (let number = 0; number < 70; number++) await put(number, 10 + number);
  await expectNearest("k0");
  await commitAll();
  await world.elect(world.nodes[1]!);
  expect(store.caches.derived.usedBytes).toBe(0);
  await put(69, 1);
  await commitAll();
  await world.elect(first);
  await expectNearest("k69");
  await commitAll();
  await world.close();
}, 60_000);
