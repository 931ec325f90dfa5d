/** Commands that ask all replica sets while slots move. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { Topology } from "../../src/cluster/topology.ts";
import { until } from "../support/dkv-cluster.ts";
import { askValue, type RawConnection } from "../support/raw-connection.ts";
import { RoutingFixture } from "./routing-fixture.ts";

let fixture: RoutingFixture;
let client: RawConnection;
let keys: string[];

beforeAll(async () => {
  fixture = await RoutingFixture.of("memory", [1, 1]);
  const { cluster } = fixture;
  keys = [cluster.keyOf(0), cluster.keyOf(1), cluster.keyOf(1, 1)];
  for (const key of keys) await askValue(await fixture.named(), "SET", key, "v");
});
beforeEach(async () => {
  fixture.renew();
  client = await fixture.named();
});
afterAll(() => fixture.cluster.stop());

test("DBSIZE counts each set once, though the slot that it was asked by moves meanwhile", async () => {
  const { cluster } = fixture;
  cluster.links.modes.set(cluster.writer(1).id, "refuse");
  const count = askValue(client, "DBSIZE");
  await until("the set is asked", async () => cluster.links.frames.length > 0);
  cluster.move([512], 0);
  cluster.links.modes.clear();
  expect(await count).toBe(3);
});

test("DBSIZE, RANDOMKEY, KEYS and SCAN answer while two documents begin with the same slot", async () => {
  const { members } = fixture.cluster;
  const before = members[0]!.topology.value;
  const [source, destination] = before.sets;
  const flipped = { ...destination!, slots: [{ start: 0, end: 3 }, ...destination!.slots] };
  const past = { topology: before, ownSetId: undefined };
  for (const { topology } of members)
    topology.update(new Topology(before.version + 1, [source!, flipped], past));
  expect(await askValue(client, "DBSIZE")).toBe(3);
  expect(keys).toContain((await askValue(client, "RANDOMKEY")) as string);
  expect(await askValue(client, "KEYS", "*")).toContainAllValues(keys);
  expect(await askValue(client, "SCAN", "0")).toHaveLength(2);
});
