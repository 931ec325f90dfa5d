/** The number of databases in a plain cluster, as its nodes take it from the cluster's document and raise it there. */
import { expect, test } from "bun:test";
import { clusterDocument, withMode } from "../../../src/cluster/coordination/documents.ts";
import { CLUSTER_PATH } from "../../../src/cluster/coordination/paths.ts";
import { type ClusterMode, CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { DatabaseCount } from "../../../src/cluster/node/database-count.ts";
import { ModeFollower } from "../../../src/cluster/node/mode-follower.ts";
import { Topology } from "../../../src/cluster/topology.ts";
import { CoordinatedWorld } from "./coordinated-world.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);
const CLUSTER_ID = "c".repeat(40);

function documentIn(world: CoordinatedWorld) {
  const { data, version } = world.ensemble.view.get(CLUSTER_PATH)!;
  return { ...clusterDocument.parse(CLUSTER_PATH, data), version };
}

function setMode(world: CoordinatedWorld, mode: ClusterMode): void {
  const { version, ...document } = documentIn(world);
  const data = clusterDocument.encode(withMode(document, mode));
  const coordinator = world.connect();
  world.until("connected", () => coordinator.session.state === "connected");
  expect(world.settled(coordinator.write(CLUSTER_PATH, data, version)).kind).toBe("ok");
}

function worldOf(mode: ClusterMode): CoordinatedWorld {
  const world = new CoordinatedWorld(SEED);
  world.makeFolders();
  world.createCluster(CLUSTER_ID);
  setMode(world, mode);
  return world;
}

function start(world: CoordinatedWorld, configured: number, coordinator = world.connect()) {
  const node = { databases: configured };
  const parts = { coordinator, clock: world.clock, logger: world.logger };
  const onRaised = (count: number) => {
    node.databases = count;
  };
  const count = new DatabaseCount({ ...parts, configured, onRaised }, documentIn(world).databases);
  new ModeFollower({
    ...parts,
    clusterId: CLUSTER_ID,
    nodeId: world.nonce().padEnd(40, "0"),
    topology: new CurrentTopology(new Topology(0, [])),
    configured: "plain",
    onDocument: (known) => count.take(known),
  });
  return node;
}

test("All nodes get the largest number, and a node that starts later has it from its start", () => {
  const world = worldOf("plain");
  const nodes = [16, 64, 32].map((count) => start(world, count));
  world.pass(1000);
  expect(nodes.map(({ databases }) => databases)).toEqual([64, 64, 64]);
  const { version } = documentIn(world);
  expect(start(world, 1).databases).toBe(64);
  expect(world.lines.join()).toContain("more databases than this node is configured with");
  world.pass(5000);
  expect(documentIn(world)).toMatchObject({ databases: 64, version });
  start(world, 1000);
  world.pass(1000);
  expect(nodes.map(({ databases }) => databases)).toEqual([256, 256, 256]);
});

test("A raise that the coordinator could not take is written again", () => {
  const world = worldOf("plain");
  const coordinator = world.connect();
  const write = coordinator.write.bind(coordinator);
  coordinator.write = () => {
    coordinator.write = write;
    return Promise.resolve({ kind: "unavailable", reason: "not connected" });
  };
  start(world, 20, coordinator);
  world.pass(500);
  expect(documentIn(world).databases).toBeUndefined();
  world.pass(1000);
  expect(documentIn(world).databases).toBe(20);
});

test("The document has the number only while the cluster is plain, since older nodes refuse the field", () => {
  const world = worldOf("sharded");
  start(world, 20);
  for (const mode of ["sharded", "plain", "sharded"] as const) {
    setMode(world, mode);
    world.pass(1000);
    expect(documentIn(world).databases).toBe(mode === "plain" ? 20 : undefined);
  }
});
