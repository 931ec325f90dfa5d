/** The mode in the cluster's document: nodes follow it, and a change leaves no key where a sharded cluster would not show it. */

import { describe, expect, test } from "bun:test";
import { OLDEST_PEER } from "../../../src/base/oldest-peer.ts";
import type { Refusal } from "../../../src/base/reply-errors.ts";
import type { Operation } from "../../../src/cluster/coordination/coordinator.ts";
import {
  type ClusterDocument,
  clusterDocument,
  nodeDocument,
  type ReplicaSetDocument,
  replicaSetDocument,
  withMode,
} from "../../../src/cluster/coordination/documents.ts";
import type { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import { childrenOf } from "../../../src/cluster/coordination/memory-tree.ts";
import {
  CLUSTER_PATH,
  movePath,
  nodePath,
  PRESENCE_PATH,
  plainMarkPath,
  setPath,
} from "../../../src/cluster/coordination/paths.ts";
import { type ClusterMode, CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { ModeFollower } from "../../../src/cluster/node/mode-follower.ts";
import { type CountedStore, ModeChange } from "../../../src/cluster/operator/mode-change.ts";
import { Topology } from "../../../src/cluster/topology.ts";
import { CoordinatedWorld, SESSION_MS } from "../node/coordinated-world.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);
const [CLUSTER, SET, WRITER, REPLICA] = ["c", "5", "1", "2"].map((digit) => digit.repeat(40)) as [
  string,
  string,
  string,
  string,
];
const NO_BYTES = new Uint8Array(0);
const FIRST_TERM: ReplicaSetDocument = {
  ...{ format: 1, id: SET, epoch: 1, phase: "ACTIVE", writer: WRITER, claim: "a".repeat(32) },
  members: [WRITER, REPLICA].map((nodeId) => ({ nodeId, incarnation: 1 })),
  ...{
    learners: [],
    slots: [{ start: 0, end: 1023 }],
    writeQuorum: 2,
    replicationFactor: 2,
    isDraining: false,
  },
};
const CLAIM = replicaSetDocument.encode({ ...FIRST_TERM, epoch: 2, writer: REPLICA });

class FakeStore implements CountedStore {
  readonly log = { newestIndex: 0 };
  readonly feeds = { sources: { areSome: false } };
  committed = 0;
  used = [0];
  first = 0;
  refusal: () => Refusal | undefined = () => undefined;
  /** Called after each count. */
  onCount: () => void = () => undefined;
  readonly databases = {
    inUse: () => {
      const used = [...this.used];
      this.onCount();
      return Promise.resolve(used);
    },
    numberOf: () => this.first,
    guardOthers: (refusal: () => Refusal | undefined) => {
      this.refusal = refusal;
    },
  };

  get isClosed(): boolean {
    return this.refusal() !== undefined;
  }
}

interface ModeNode {
  readonly coordinator: MemoryCoordinator;
  readonly topology: CurrentTopology;
  readonly follower: ModeFollower;
  readonly change: ModeChange;
}

class ModeWorld extends CoordinatedWorld {
  readonly store = new FakeStore();
  readonly writer: ModeNode;
  readonly replica: ModeNode;
  readonly #session = this.ensemble.openSession(1e9, () => undefined);

  constructor(mode: ClusterMode, seed = SEED) {
    super(seed);
    this.makeFolders();
    this.createCluster(CLUSTER);
    this.putCluster({ ...withMode(this.cluster, mode), setsFormed: 1 });
    this.put(setPath(SET), replicaSetDocument.encode(FIRST_TERM));
    [this.writer, this.replica] = [this.start(WRITER, mode), this.start(REPLICA, mode)];
    this.writer.change.serve({ setId: SET, epoch: 1, store: this.store });
    this.pass(1000);
  }

  start(nodeId: string, configured: ClusterMode): ModeNode {
    const topology = new CurrentTopology(new Topology(0, []), this.mode);
    const parts = { coordinator: this.connect(), clock: this.clock, nodeId, topology };
    const follower = new ModeFollower({
      ...parts,
      logger: this.logger,
      clusterId: CLUSTER,
      configured,
    });
    this.putNode(nodeId, OLDEST_PEER);
    return { ...parts, follower, change: new ModeChange({ ...parts, follower }) };
  }

  put(path: string, data: Uint8Array): void {
    const version = this.ensemble.view.get(path)?.version;
    const operation: Operation =
      version === undefined
        ? { kind: "create", path, data, lifetime: "durable" }
        : { kind: "write", path, data, version };
    this.ensemble.commit([operation], this.#session);
  }

  putCluster(document: ClusterDocument): void {
    this.put(CLUSTER_PATH, clusterDocument.encode(document));
  }

  putNode(id: string, version: string): void {
    const address = { host: "h", port: 1, peerPort: 2, hostname: "" };
    const bootId = "00000000-0000-4000-8000-000000000001";
    this.put(
      nodePath(id),
      nodeDocument.encode({ format: 1, id, ...address, incarnation: 1, bootId, version }),
    );
  }

  get cluster(): ClusterDocument {
    return clusterDocument.parse(CLUSTER_PATH, this.ensemble.view.get(CLUSTER_PATH)!.data);
  }

  get mode(): ClusterMode {
    return this.cluster.mode ?? "sharded";
  }

  get marks(): string[] {
    return childrenOf(this.ensemble.view, PRESENCE_PATH).map((name) => `${PRESENCE_PATH}/${name}`);
  }

  change(mode: ClusterMode, node = this.writer): string | undefined {
    return this.settled(node.change.change(mode));
  }
}

describe("a node", () => {
  test("follows each change, has its mark while it is plain, and warns once of its other cluster-mode", () => {
    const world = new ModeWorld("plain");
    for (const mode of ["sharded", "plain", "sharded"] as const) {
      expect(world.change(mode)).toBeUndefined();
      expect(world.writer.topology.mode).toBe(mode);
      world.pass(1000);
      expect(world.replica.topology.mode).toBe(mode);
      expect(world.marks).toEqual(mode === "plain" ? [WRITER, REPLICA].map(plainMarkPath) : []);
    }
    expect(world.lines.filter((line) => line.includes("cluster-mode applies only")).length).toBe(2);
    expect(world.cluster.format).toBe(1);
  });

  test("has its mark again after a new session, and after a restart", () => {
    const world = new ModeWorld("plain");
    world.replica.coordinator.suspend();
    world.until("the session has ended", () => world.marks.length === 1);
    world.replica.coordinator.resume();
    world.until("marked", () => world.marks.length === 2);
    world.replica.follower.stop();
    world.replica.coordinator.suspend();
    world.start(REPLICA, "plain");
    world.pass(3 * SESSION_MS);
    expect(world.marks.length).toBe(2);
  });

  test("follows a change that was made while it was cut off", () => {
    const world = new ModeWorld("plain");
    world.replica.coordinator.suspend();
    expect(world.change("sharded")).toBeUndefined();
    world.pass(3 * SESSION_MS);
    expect(world.replica.topology.mode).toBe("plain");
    world.replica.coordinator.resume();
    world.until("followed", () => !world.replica.topology.isPlain);
  });

  test("knows the mode when its claim succeeds, also if its watch has not fired", () => {
    const world = new ModeWorld("plain");
    const { coordinator, follower, topology } = world.start(REPLICA, "plain");
    const read = coordinator.read.bind(coordinator);
    coordinator.read = (path) => read(path);
    // Uses up the watch that was set before.
    world.pass(1000);
    world.putCluster(world.cluster);
    world.pass(1000);
    expect(world.change("sharded")).toBeUndefined();
    world.pass(1000);
    expect(topology.mode).toBe("plain");
    expect(world.settled(follower.guard().write(setPath(SET), CLAIM, 1)).kind).toBe("ok");
    expect(topology.mode).toBe("sharded");
  });
});

describe("the change to sharded", () => {
  test("is refused for keys in other databases, which stay open all the time", () => {
    const world = new ModeWorld("plain");
    const { store } = world;
    store.used = [0, 2, 9];
    store.onCount = () => expect(store.isClosed).toBe(false);
    expect(world.change("sharded")).toStartWith("ERR there are keys in database 2, 9,");
    [store.used, store.first] = [[0], 4];
    expect(world.change("sharded")).toContain("send SWAPDB 0 4");
    expect(world.mode).toBe("plain");
  });

  test("is refused while the set is fed", () => {
    const world = new ModeWorld("plain");
    world.store.feeds.sources.areSome = true;
    expect(world.change("sharded")).toContain("follows a master or an import");
    expect([world.mode, world.store.isClosed]).toEqual(["plain", false]);
  });

  test("is refused while the set grows to its write quorum", () => {
    const world = new ModeWorld("plain");
    const growing = { ...FIRST_TERM, writeQuorum: 1, targetQuorum: 2 };
    world.put(setPath(SET), replicaSetDocument.encode(growing));
    expect(world.change("sharded")).toContain("still growing");
    expect([world.mode, world.store.isClosed]).toEqual(["plain", false]);
  });

  test("finds a key that is written before the databases close, and opens them again", () => {
    const world = new ModeWorld("plain");
    const { store } = world;
    const closed: boolean[] = [];
    store.onCount = () => {
      closed.push(store.isClosed);
      store.used = [1];
    };
    expect(world.change("sharded")).toStartWith("ERR there are keys in database 1,");
    expect([closed, store.isClosed, world.mode]).toEqual([[false, true], false, "plain"]);
  });

  test("waits until what it has counted is committed, and leaves the databases closed", () => {
    const world = new ModeWorld("plain");
    world.store.log.newestIndex = 7;
    expect(world.change("sharded")).toStartWith("NOREPLICAS");
    const changing = world.writer.change.change("sharded");
    world.pass(2000);
    expect([world.mode, world.change("plain")]).toEqual([
      "plain",
      expect.stringContaining("under way"),
    ]);
    world.store.committed = 7;
    expect(world.settled(changing)).toBeUndefined();
    expect([world.mode, world.store.isClosed]).toEqual(["sharded", true]);
  });

  test("that older documents have made says how a swapped database 0 takes writes again", () => {
    const world = new ModeWorld("plain");
    const { store } = world;
    expect(world.change("sharded")).toBeUndefined();
    expect(store.refusal()?.reply).toContain("has database 0 only");
    store.first = 4;
    expect(store.refusal()?.reply).toEndWith("send CLUSTER MODE PLAIN");
    expect([world.change("plain"), store.isClosed]).toEqual([undefined, false]);
  });

  test("is refused at a replica, and at a writer that steps down during the count", () => {
    const world = new ModeWorld("plain");
    expect(world.change("sharded", world.replica)).toContain("no primary");
    world.store.databases.inUse = () => new Promise(() => undefined);
    world.clock.after(500, () => world.writer.change.stop());
    expect(world.change("sharded")).toContain("not the primary any more");
    expect(world.mode).toBe("plain");
  });

  test(`and a claim at any moment do not both succeed (seed ${SEED})`, () => {
    const winners = new Set<string>();
    for (let delayMs = 0; delayMs < 100; delayMs += 2) {
      const world = new ModeWorld("plain", SEED + delayMs);
      const changing = world.writer.change.change("sharded");
      world.pass(delayMs);
      const claim = world.settled(world.replica.follower.guard().write(setPath(SET), CLAIM, 0));
      const isChanged = world.settled(changing) === undefined;
      expect([isChanged, world.mode]).toEqual(
        claim.kind === "ok" ? [false, "plain"] : [true, "sharded"],
      );
      winners.add(claim.kind);
    }
    expect(winners.size).toBe(2);
  });

  test.each([true, false])(
    "keeps the databases closed until its outcome is known; written: %p",
    (isWritten) => {
      const world = new ModeWorld("plain");
      const { coordinator } = world.writer;
      const multi = coordinator.multi.bind(coordinator);
      coordinator.multi = (operations) => {
        coordinator.multi = multi;
        coordinator.loseReply(isWritten);
        return multi(operations).finally(() => coordinator.suspend());
      };
      expect(world.change("sharded")).toStartWith("UNKNOWN");
      world.pass(5000);
      expect([world.writer.topology.mode, world.store.isClosed]).toEqual(["plain", true]);
      coordinator.resume();
      world.pass(5000);
      expect([world.writer.topology.isPlain, world.store.isClosed]).toEqual([
        !isWritten,
        isWritten,
      ]);
    },
  );
});

describe("the change to plain", () => {
  test("works at any node, and gives the document its format", () => {
    const world = new ModeWorld("sharded");
    expect(world.change("plain", world.replica)).toBeUndefined();
    expect(world.cluster).toMatchObject({ format: 2, mode: "plain" });
    expect(world.change("plain", world.replica)).toBeUndefined();
  });

  test.each<[string, (world: ModeWorld) => void, string]>([
    [
      "a second set",
      (world) => world.putCluster({ ...world.cluster, setsFormed: 2 }),
      "this one has 2",
    ],
    ["a move", (world) => world.put(movePath(SET), NO_BYTES), "slots are on the move"],
  ])("is refused with %s", (_, prepare, words) => {
    const world = new ModeWorld("sharded");
    prepare(world);
    expect(world.change("plain")).toContain(words);
    expect(world.mode).toBe("sharded");
  });

  test("is refused if a set is formed just before the write", () => {
    const world = new ModeWorld("sharded");
    const { coordinator } = world.writer;
    const multi = coordinator.multi.bind(coordinator);
    coordinator.multi = (operations) => {
      world.putCluster({ ...world.cluster, setsFormed: 2 });
      return multi(operations);
    };
    expect(world.change("plain")).toStartWith("ERR");
    expect(world.mode).toBe("sharded");
  });
});
