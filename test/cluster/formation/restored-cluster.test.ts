/** The documents that a restore makes, and the directories that may bring a set's data. */

import { describe, expect, test } from "bun:test";
import {
  clusterDocument,
  replicaSetDocument,
  usersDocument,
} from "../../../src/cluster/coordination/documents.ts";
import { CLUSTER_PATH, setPath, USERS_PATH } from "../../../src/cluster/coordination/paths.ts";
import { setsInNeed } from "../../../src/cluster/formation/placement.ts";
import {
  isAwaitingData,
  makeRestoredCluster,
  type RestoredShape,
} from "../../../src/cluster/formation/restored-cluster.ts";
import { writeRestoredSetNote } from "../../../src/cluster/formation/restored-set.ts";
import { setIdOf } from "../../../src/cluster/formation/retired-set.ts";
import { joinCluster } from "../../../src/cluster/start/join-cluster.ts";
import { openIdentity } from "../../../src/store/directory/identity.ts";
import { RESTORED_SET_FILE } from "../../../src/store/directory/layout.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { CoordinatedWorld } from "../node/coordinated-world.ts";

const DIRECTORY = "/data";
const CLUSTER_ID = "c".repeat(40);
const COPIES = { replicationFactor: 3, writeQuorum: 2 };
const SHAPE: RestoredShape = {
  clusterId: CLUSTER_ID,
  hashSeed: { low: -1, high: 7 },
  segmentBytes: 4 << 20,
  slotHash: "crc32",
  mode: "sharded",
  databases: undefined,
  users: new Map([["app", "on nopass"]]),
  sets: [
    { ...COPIES, slots: [{ start: 0, end: 99 }] },
    { ...COPIES, slots: [{ start: 100, end: 1023 }] },
  ],
};

function connected(world: CoordinatedWorld) {
  const coordinator = world.connect();
  world.until("connected", () => coordinator.session.state === "connected");
  return coordinator;
}

function make(world: CoordinatedWorld, shape = SHAPE, plan = "plan") {
  return world.settled(
    makeRestoredCluster(connected(world), world.clock, shape, Buffer.from(plan)),
  );
}

function restored(nodeId: string, clusterId = CLUSTER_ID): MemoryFileSystem {
  const fileSystem = new MemoryFileSystem();
  openIdentity(fileSystem, DIRECTORY, new Uint8Array(24));
  writeRestoredSetNote(fileSystem, DIRECTORY, { nodeId, clusterId, setId: setIdOf(clusterId, 1) });
  return fileSystem;
}

function join(world: CoordinatedWorld, fileSystem: MemoryFileSystem) {
  return world.settled(
    joinCluster({
      coordinator: world.connect(),
      fileSystem,
      directory: DIRECTORY,
      clock: world.clock,
      logger: world.logger,
      shape: { ...COPIES, initialSets: 1 },
      founderLog: { epoch: 5, segmentBytes: 4 << 20 },
      segmentBytes: 8 << 20,
      segmentBytesMax: 8 << 20,
      conditions: { bootId: "00000000-0000-4000-8000-000000000001", isExposed: false },
      random: (count) => world.random.bytes(count),
    }),
  );
}

function setIn(world: CoordinatedWorld, number: number) {
  const path = setPath(setIdOf(CLUSTER_ID, number));
  return replicaSetDocument.parse(path, world.ensemble.view.get(path)!.data);
}

describe("makeRestoredCluster", () => {
  test("makes the documents once: a second machine gets the first one's plan", () => {
    const world = new CoordinatedWorld(1);
    make(world, { ...SHAPE, slotHash: "crc16" });
    const second = make(world, { ...SHAPE, clusterId: "d".repeat(40) }, "another");
    expect([second.clusterId, Buffer.from(second.plan).toString()]).toEqual([CLUSTER_ID, "plan"]);
    const { view } = world.ensemble;
    expect(clusterDocument.parse(CLUSTER_PATH, view.get(CLUSTER_PATH)!.data)).toMatchObject({
      format: 4,
      slotHash: "crc16",
      hashSeed: { low: 0xffff_ffff, high: 7 },
      setsFormed: 2,
    });
    expect(usersDocument.parse(USERS_PATH, view.get(USERS_PATH)!.data).users).toEqual([
      ["app", "on nopass"],
    ]);
  });

  test("leaves a cluster that is there as it is", () => {
    const world = new CoordinatedWorld(1);
    const { clusterId } = join(world, new MemoryFileSystem());
    expect(() => make(world)).toThrow(`has cluster ${clusterId} at this path`);
    expect(world.ensemble.view.get(USERS_PATH)).toBeUndefined();
  });

  test("keeps a place free for the node with the data, however many empty ones come first", () => {
    const world = new CoordinatedWorld(1);
    make(world);
    const learners = ["1", "2"].map((digit) => ({ nodeId: digit.repeat(40), incarnation: 1 }));
    const present = new Set(learners.map(({ nodeId }) => nodeId));
    expect(setsInNeed([{ ...setIn(world, 0), learners }, setIn(world, 1)], present)).toEqual([
      setIn(world, 1),
    ]);
  });
});

describe("a directory that was restored for a set", () => {
  const nodeId = "a".repeat(40);

  test("becomes its only member, at the epoch of its log", () => {
    const world = new CoordinatedWorld(1);
    make(world);
    const fileSystem = restored(nodeId);
    const { file, segmentBytes } = join(world, fileSystem);
    expect([file.state.nodeId, segmentBytes]).toEqual([nodeId, SHAPE.segmentBytes]);
    expect(setIn(world, 1)).toMatchObject({
      epoch: 5,
      members: [{ nodeId }],
      writeQuorum: 1,
      targetQuorum: 2,
    });
    expect(fileSystem.list(DIRECTORY)).not.toContain(RESTORED_SET_FILE);
    const awaits = (number: number) =>
      world.settled(isAwaitingData(connected(world), CLUSTER_ID, number));
    expect([awaits(0), awaits(1)]).toEqual([true, false]);
    // The state after a crash before MEMBER.
    expect(join(world, restored(nodeId)).file.state.nodeId).toBe(nodeId);
  });

  test("is refused if another one has come first", () => {
    const world = new CoordinatedWorld(1);
    make(world);
    join(world, restored(nodeId));
    expect(() => join(world, restored("b".repeat(40)))).toThrow("from another directory already");
    expect(setIn(world, 1).members).toEqual([{ nodeId, incarnation: 1 }]);
  });

  test("begins no cluster, and joins no other one", () => {
    const world = new CoordinatedWorld(1);
    expect(() => join(world, restored(nodeId))).toThrow("was restored for cluster");
    make(world);
    expect(() => join(world, restored(nodeId, "d".repeat(40)))).toThrow("was restored for cluster");
  });
});
