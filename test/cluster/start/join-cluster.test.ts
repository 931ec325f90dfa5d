/** Which directory may take part in which cluster, and as which node. */

import { describe, expect, test } from "bun:test";
import { writeSmallFile } from "../../../src/base/disk/whole-files.ts";
import { StartupError } from "../../../src/base/errors.ts";
import type { SlotHash } from "../../../src/base/slots/slot.ts";
import {
  clusterDocument,
  replicaSetDocument,
  usersDocument,
  withMode,
} from "../../../src/cluster/coordination/documents.ts";
import { CLUSTER_PATH, setPath, USERS_PATH } from "../../../src/cluster/coordination/paths.ts";
import { setIdOf } from "../../../src/cluster/formation/retired-set.ts";
import { KeptDocuments } from "../../../src/cluster/orphan/kept-documents.ts";
import {
  type JoinOptions,
  joinCluster,
  markAsCopy,
} from "../../../src/cluster/start/join-cluster.ts";
import { openIdentity } from "../../../src/store/directory/identity.ts";
import { MEMBER_FILE, USERS_FILE } from "../../../src/store/directory/layout.ts";
import { writeUsersFile } from "../../../src/store/directory/users-file.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { CoordinatedWorld } from "../node/coordinated-world.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);
const DIRECTORY = "/data";
const BOOT_ID = "00000000-0000-4000-8000-000000000001";

const SEGMENTS = { segmentBytes: 4 << 20, segmentBytesMax: 8 << 20 };

function join(
  world: CoordinatedWorld,
  fileSystem: MemoryFileSystem,
  replicationFactor = 1,
  settings: Pick<JoinOptions, keyof typeof SEGMENTS | "configuredUsers"> = SEGMENTS,
  coordinator = world.connect(),
) {
  const { clock } = world;
  return joinCluster({
    ...settings,
    ...{ coordinator, fileSystem, directory: DIRECTORY, clock, logger: world.logger },
    shape: { initialSets: 1, replicationFactor, writeQuorum: 1 },
    conditions: { bootId: BOOT_ID, isExposed: false },
    random: (count) => world.random.bytes(count),
  });
}

function standalone(): MemoryFileSystem {
  const fileSystem = new MemoryFileSystem();
  openIdentity(
    fileSystem,
    DIRECTORY,
    Uint8Array.from({ length: 24 }, (_, at) => at + 200),
  );
  return fileSystem;
}

function clusterIn(world: CoordinatedWorld) {
  return clusterDocument.parse(CLUSTER_PATH, world.ensemble.view.get(CLUSTER_PATH)!.data);
}

function firstSetIn(world: CoordinatedWorld) {
  const path = setPath(setIdOf(clusterIn(world).id, 0));
  return replicaSetDocument.parse(path, world.ensemble.view.get(path)!.data);
}

describe("an empty directory", () => {
  test.each([
    ["crc16", "crc32"],
    ["crc32", "crc16"],
  ] as const)(
    "is refused by a cluster of %s if its node has %s, and stays empty",
    (made, other) => {
      const world = new CoordinatedWorld(SEED);
      const joinWith = (slotHash: SlotHash, fileSystem: MemoryFileSystem) =>
        world.settled(join(world, fileSystem, 1, { ...SEGMENTS, ...{ slotHash } }));
      joinWith(made, new MemoryFileSystem());
      const fileSystem = new MemoryFileSystem();
      expect(() => joinWith(other, fileSystem)).toThrow(`set cluster-slot-hash ${made}`);
      expect(fileSystem.list(DIRECTORY)).toEqual([]);
      // An older node reads formats 1 and 2 at most.
      for (const mode of ["plain", "sharded"] as const) {
        const { format, slotHash } = clusterDocument.parse(
          CLUSTER_PATH,
          clusterDocument.encode(withMode(clusterIn(world), mode)),
        );
        expect([format > 2, slotHash]).toEqual(
          made === "crc16" ? [true, made] : [false, undefined],
        );
      }
    },
  );

  test("has the log segments of its cluster, whose frames it will get, or not enough memory", () => {
    const world = new CoordinatedWorld(SEED);
    const first = { segmentBytes: 8 << 20, segmentBytesMax: 16 << 20 };
    world.settled(join(world, new MemoryFileSystem(), 3, first));
    const small = join(world, new MemoryFileSystem(), 3);
    expect(world.settled(small).segmentBytes).toBe(8 << 20);
    const tiny = { segmentBytes: 1 << 20, segmentBytesMax: 4 << 20 };
    expect(() => world.settled(join(world, new MemoryFileSystem(), 3, tiny))).toThrow(
      "give it more maxmemory",
    );
  });

  test("says so when it may not write what is missing", () => {
    const world = new CoordinatedWorld(SEED);
    const coordinator = world.connect();
    coordinator.create = () => Promise.resolve({ kind: "unavailable", reason: "denied" });
    expect(() =>
      world.settled(join(world, new MemoryFileSystem(), 3, SEGMENTS, coordinator)),
    ).toThrow("zookeeper-auth");
  });

  test("makes the cluster that is missing, and is a node of the one that is there", () => {
    const world = new CoordinatedWorld(SEED);
    const joining = Array.from({ length: 4 }, () => join(world, new MemoryFileSystem(), 3));
    const joined = joining.map((each) => world.settled(each));
    const { id, hashSeed } = clusterIn(world);
    expect(joined.map(({ clusterId }) => clusterId)).toEqual([id, id, id, id]);
    expect(new Set(joined.map(({ file }) => file.state.nodeId)).size).toBe(4);
    for (const { storeRandom } of joined) {
      const identity = openIdentity(new MemoryFileSystem(), DIRECTORY, storeRandom);
      expect(identity.hashSeed).toEqual([hashSeed.low | 0, hashSeed.high | 0]);
    }
  });

  test("is the same node after a restart", () => {
    const world = new CoordinatedWorld(SEED);
    const fileSystem = new MemoryFileSystem();
    const first = world.settled(join(world, fileSystem));
    const second = world.settled(join(world, fileSystem));
    expect(second.file.state).toEqual(first.file.state);
  });
});

describe("a directory with data of a node by itself", () => {
  test("makes the cluster, with its own order hash", () => {
    const world = new CoordinatedWorld(SEED);
    const fileSystem = standalone();
    const { storeRandom } = world.settled(join(world, fileSystem));
    const identity = openIdentity(new MemoryFileSystem(), DIRECTORY, storeRandom);
    expect(identity.hashSeed).toEqual(openIdentity(fileSystem, DIRECTORY, storeRandom).hashSeed);
    expect(world.settled(join(world, fileSystem)).clusterId).toBe(clusterIn(world).id);
  });

  test("does not join a cluster that others have made", () => {
    const world = new CoordinatedWorld(SEED);
    world.settled(join(world, new MemoryFileSystem()));
    expect(() => world.settled(join(world, standalone()))).toThrow(StartupError);
    expect(() => world.settled(join(world, standalone()))).toThrow("not of this cluster");
  });

  test("does not begin a set of copies: the empty ones would outvote it", () => {
    const world = new CoordinatedWorld(SEED);
    expect(() => world.settled(join(world, standalone(), 3))).toThrow("replication-factor 1");
    expect(world.ensemble.view.get(CLUSTER_PATH)).toBeUndefined();
  });
});

describe("the founder of a plain cluster", () => {
  const LATE = "has to be the first node that starts";

  function found(
    world: CoordinatedWorld,
    fileSystem: MemoryFileSystem,
    founderLog = { epoch: 0, segmentBytes: 4 << 20 },
    coordinator = world.connect(),
  ) {
    return joinCluster({
      ...SEGMENTS,
      ...{ coordinator, fileSystem, directory: DIRECTORY, clock: world.clock, founderLog },
      logger: world.logger,
      shape: { mode: "plain", initialSets: 1, replicationFactor: 3, writeQuorum: 2 },
      conditions: { bootId: BOOT_ID, isExposed: false },
      random: (count) => world.random.bytes(count),
    });
  }

  test("is the only member of a set that exists as soon as the cluster does", () => {
    const world = new CoordinatedWorld(SEED);
    const joining = found(world, standalone(), { epoch: 7, segmentBytes: 8 << 20 });
    world.until("the cluster", () => world.ensemble.view.get(CLUSTER_PATH) !== undefined);
    expect(clusterIn(world)).toMatchObject({ setsFormed: 1, segmentBytes: 8 << 20 });
    const set = firstSetIn(world);
    expect(set).toMatchObject({ epoch: 7, writeQuorum: 1, targetQuorum: 2, replicationFactor: 3 });
    const { nodeId, incarnation } = world.settled(joining).file.state;
    expect(set.members).toEqual([{ nodeId, incarnation }]);
  });

  test("knows its cluster though the outcome of the creation is unknown", () => {
    const world = new CoordinatedWorld(SEED);
    const coordinator = world.connect();
    const multi = coordinator.multi.bind(coordinator);
    coordinator.multi = (operations) => multi(operations).then(() => ({ kind: "unknown" }));
    const joined = world.settled(found(world, standalone(), undefined, coordinator));
    expect(joined.clusterId).toBe(clusterIn(world).id);
  });

  /** Returns a directory whose process has ended right after it created the cluster. */
  function interrupted(world: CoordinatedWorld): MemoryFileSystem {
    const fileSystem = standalone();
    const coordinator = world.connect();
    const multi = coordinator.multi.bind(coordinator);
    coordinator.multi = (operations) => multi(operations).then(() => new Promise(() => undefined));
    void found(world, fileSystem, undefined, coordinator);
    world.until("the cluster", () => world.ensemble.view.get(CLUSTER_PATH) !== undefined);
    return fileSystem;
  }

  test("continues after a crash that has left the cluster without its first node", () => {
    const world = new CoordinatedWorld(SEED);
    const fileSystem = interrupted(world);
    expect(() => world.settled(found(world, standalone()))).toThrow(LATE);
    const { nodeId, incarnation } = world.settled(found(world, fileSystem)).file.state;
    expect(firstSetIn(world).members).toEqual([{ nodeId, incarnation }]);
    expect(fileSystem.list(DIRECTORY).toSorted()).toEqual(["IDENTITY", MEMBER_FILE]);
  });

  test("does not continue once a copy of it has, or with larger segments than the cluster's", () => {
    const world = new CoordinatedWorld(SEED);
    const fileSystem = interrupted(world);
    const set = firstSetIn(world);
    const writer = set.members[0]!.nodeId;
    const data = replicaSetDocument.encode({ ...set, epoch: 1, writer, claim: world.nonce() });
    const copy = world.connect();
    world.until("a session", () => copy.session.state === "connected");
    expect(world.settled(copy.write(setPath(set.id), data, 0)).kind).toBe("ok");
    expect(() => world.settled(found(world, fileSystem))).toThrow(LATE);
    expect(fileSystem.list(DIRECTORY)).toEqual(["IDENTITY"]);
    const other = new CoordinatedWorld(SEED);
    const grown = { epoch: 0, segmentBytes: 8 << 20 };
    expect(() => other.settled(found(other, interrupted(other), grown))).toThrow(LATE);
  });

  test("begins again if a crash has torn its note", () => {
    const world = new CoordinatedWorld(SEED);
    const fileSystem = standalone();
    fileSystem.open(`${DIRECTORY}/FOUNDER`, "create").write(Buffer.from("0123"), 0);
    expect(world.settled(found(world, fileSystem)).clusterId).toBe(clusterIn(world).id);
  });

  test("is refused after an empty node, and can still serve alone", () => {
    const world = new CoordinatedWorld(SEED);
    world.settled(join(world, new MemoryFileSystem(), 3));
    const fileSystem = standalone();
    expect(() => world.settled(found(world, fileSystem))).toThrow(LATE);
    expect(fileSystem.exists(`${DIRECTORY}/${MEMBER_FILE}`)).toBe(false);
  });

  test("is one of several copies that start together, and no later copy joins", () => {
    const world = new CoordinatedWorld(SEED);
    const copies = Array.from({ length: 3 }, () => found(world, standalone()));
    const outcomes = world.settled(Promise.allSettled(copies)).map(({ status }) => status);
    expect(outcomes.toSorted()).toEqual(["fulfilled", "rejected", "rejected"]);
    expect(() => world.settled(join(world, standalone(), 1))).toThrow(LATE);
  });

  test("creates nothing if it lacks the memory for its own segments", () => {
    const world = new CoordinatedWorld(SEED);
    const joining = found(world, standalone(), { epoch: 0, segmentBytes: 16 << 20 });
    expect(() => world.settled(joining)).toThrow("give it more maxmemory");
    expect(world.ensemble.view.get(CLUSTER_PATH)).toBeUndefined();
  });
});

test("a directory of one cluster does not join another, nor make one", () => {
  const world = new CoordinatedWorld(SEED);
  const other = new CoordinatedWorld(SEED + 1);
  const empty = new CoordinatedWorld(SEED + 2);
  const fileSystem = new MemoryFileSystem();
  world.settled(world.settled(join(world, fileSystem)).file.enter("5".repeat(40)));
  other.settled(join(other, new MemoryFileSystem()));
  expect(() => other.settled(join(other, fileSystem))).toThrow("belongs to cluster");
  expect(() => empty.settled(join(empty, fileSystem))).toThrow("is it the right one");
});

test("a directory whose node was found running from another copy is refused until somebody decides", () => {
  const world = new CoordinatedWorld(SEED);
  const fileSystem = new MemoryFileSystem();
  const { state } = world.settled(join(world, fileSystem)).file;
  expect(markAsCopy(fileSystem, DIRECTORY).message).toContain("remove /data/COPY");
  expect(() => world.settled(join(world, fileSystem))).toThrow(StartupError);
  expect(() => world.settled(join(world, fileSystem))).toThrow("another copy of this directory");
  fileSystem.remove(`${DIRECTORY}/COPY`);
  expect(world.settled(join(world, fileSystem)).file.state).toEqual(state);
});

test("what cannot be reached now is waited for", () => {
  const world = new CoordinatedWorld(SEED);
  const coordinator = world.connect();
  coordinator.suspend();
  const { clock } = world;
  const joining = joinCluster({
    ...SEGMENTS,
    ...{
      coordinator,
      fileSystem: new MemoryFileSystem(),
      directory: DIRECTORY,
      clock,
      logger: world.logger,
    },
    shape: { initialSets: 1, replicationFactor: 1, writeQuorum: 1 },
    conditions: { bootId: BOOT_ID, isExposed: false },
    random: (count) => world.random.bytes(count),
  });
  let isJoined = false;
  void joining.then(() => {
    isJoined = true;
  });
  world.pass(10_000);
  expect(isJoined).toBe(false);
  coordinator.resume();
  world.until("joined", () => isJoined);
});

describe("a directory that has had no set", () => {
  function mistaken(setsFormed = 0, hadUsers = false) {
    const [wrong, right] = [new CoordinatedWorld(SEED), new CoordinatedWorld(SEED + 1)];
    const fileSystem = new MemoryFileSystem();
    const { file, storeRandom } = wrong.settled(join(wrong, fileSystem));
    openIdentity(fileSystem, DIRECTORY, storeRandom);
    const { clock, logger } = wrong;
    const place = { fileSystem, directory: DIRECTORY, clock, logger };
    const kept = new KeptDocuments({ ...place, setId: () => "", onFatal: reportError }, undefined);
    void kept.note(CLUSTER_PATH, clusterDocument.encode({ ...clusterIn(wrong), setsFormed }), 0);
    const users = usersDocument.encode({
      format: 1,
      version: 1,
      usersVersion: 1,
      holders: [],
      users: [],
    });
    if (hadUsers) void kept.note(USERS_PATH, users, 0);
    wrong.settled(kept.close());
    return { wrong, right, fileSystem, file };
  }

  test.each([true, false])("joins the cluster that it is given; that exists: %p", (exists) => {
    const { right, fileSystem } = mistaken();
    if (exists) right.settled(join(right, new MemoryFileSystem()));
    expect(right.settled(join(right, fileSystem)).clusterId).toBe(clusterIn(right).id);
    expect(fileSystem.exists(`${DIRECTORY}/IDENTITY`)).toBe(false);
  });

  test.each([
    ["wal", "1.log"],
    ["tables", "1.table"],
  ])("stays as it is with data in %s", (folder, name) => {
    const { right, fileSystem } = mistaken();
    const path = `${DIRECTORY}/${folder}/${name}`;
    writeSmallFile(fileSystem, path, "x".repeat(100), "synced");
    expect(right.settled(join(right, fileSystem)).isLost).toBe(true);
    expect(fileSystem.exists(path)).toBe(true);
  });

  test("waits for a recovery if it was a spare, but joins a cluster that has formed", () => {
    const { right, fileSystem } = mistaken(1);
    expect(right.settled(join(right, fileSystem)).isLost).toBe(true);
    right.settled(join(right, new MemoryFileSystem()));
    expect(right.settled(join(right, fileSystem)).isLost).toBe(true);
    const formed = clusterDocument.encode({ ...clusterIn(right), setsFormed: 1 });
    const coordinator = right.connect();
    right.until("connected", () => coordinator.session.state === "connected");
    right.settled(coordinator.write(CLUSTER_PATH, formed, 0));
    expect(right.settled(join(right, fileSystem)).clusterId).toBe(clusterIn(right).id);
  });

  test("stays in its cluster until the configuration has its users", () => {
    const { right, fileSystem, file } = mistaken();
    const lines = new Map([["default", "off"]]);
    writeUsersFile(fileSystem, DIRECTORY, { clusterId: file.state.clusterId, version: 1, lines });
    const joinWith = (configuredUsers: JoinOptions["configuredUsers"]) =>
      right.settled(join(right, fileSystem, 1, { ...SEGMENTS, configuredUsers }));
    const unreadable = () => {
      throw new StartupError("the aclfile has a mistake");
    };
    for (const read of [() => undefined, () => new Map([["default", "on nopass"]]), unreadable])
      expect(joinWith(read).isLost).toBe(true);
    expect(fileSystem.exists(`${DIRECTORY}/${USERS_FILE}`)).toBe(true);
    expect(right.lines.join()).toContain("users that its configuration lacks");
    expect(joinWith(() => lines).clusterId).toBe(clusterIn(right).id);
  });

  test.each(["missing", "damaged"])(
    "stays in its cluster if its copy of the users is %s",
    (state) => {
      const { right, fileSystem } = mistaken(0, state === "missing");
      if (state === "damaged")
        writeSmallFile(fileSystem, `${DIRECTORY}/${USERS_FILE}`, "x", "synced");
      expect(right.settled(join(right, fileSystem)).isLost).toBe(true);
    },
  );

  test("keeps its promise to a recovery", () => {
    const { wrong, right, fileSystem, file } = mistaken();
    wrong.settled(file.persist({ epoch: 7, leaseMs: 0 }));
    expect(right.settled(join(right, fileSystem)).file.state.promise.epoch).toBe(7);
  });
});
