import { describe, expect, spyOn, test } from "bun:test";
import {
  clusterDocument,
  hasUsers,
  usersDocument,
  withMode,
} from "../../../src/cluster/coordination/documents.ts";
import { CLUSTER_PATH, USERS_PATH } from "../../../src/cluster/coordination/paths.ts";
import { withHolders } from "../../../src/cluster/users/held-users.ts";
import { FENCE_MS, LEASE_MS } from "../../../src/cluster/users/user-lease.ts";
import { writeUsers } from "../../../src/cluster/users/write-users.ts";
import { withLaterRule } from "../../support/later-rule.ts";
import { requestsOf } from "../node/coordinated-world.ts";
import { idOf, UsersWorld } from "./users-world.ts";

const ALICE = new Map([["alice", "on"]]);

/** A cluster that has the user alice, and whose nodes have written their witnesses. */
function withAlice(nodeCount: number, seed = 1): UsersWorld {
  const world = new UsersWorld(seed, nodeCount);
  world.settled(world.setUser(0, "alice"));
  world.pass(1000);
  return world;
}

function admitting(world: UsersWorld, name = "alice"): number[] {
  return world.nodes.flatMap((_, index) => (world.admits(index, name) ? [index] : []));
}

function clusterOf(world: UsersWorld) {
  const read = world.settled(world.operator.read(CLUSTER_PATH, { fresh: true }));
  if (read.kind !== "ok") throw new Error(read.kind);
  return clusterDocument.parse(CLUSTER_PATH, read.data);
}

test("forty nodes that all have to write their witnesses need few requests each", () => {
  const world = new UsersWorld(1, 40);
  const requests = world.nodes.map(({ coordinator }) => requestsOf(coordinator));
  world.settled(world.setUser(0, "alice"));
  world.pass(3000);
  expect(world.document!.holders.map(({ witnesses }) => witnesses.length)).toEqual(
    Array(40).fill(4),
  );
  expect(admitting(world)).toHaveLength(40);
  expect(requests.flat().length / 40).toBeLessThan(12);
});

describe("a node among 400 holders, which waits for seconds before it reads a change,", () => {
  function amongMany(): UsersWorld {
    const world = withAlice(3);
    const read = world.settled(world.operator.read(USERS_PATH, { fresh: true }));
    if (read.kind !== "ok") throw new Error(read.kind);
    const document = usersDocument.parse(USERS_PATH, read.data);
    // They are not registered, so no change waits for them.
    const others = Array.from({ length: 397 }, (_, at) => ({
      nodeId: idOf(9 + at),
      witnesses: [],
    }));
    const data = usersDocument.encode(withHolders(document, [...document.holders, ...others]));
    world.settled(world.operator.write(USERS_PATH, data, read.version));
    world.until("all have read it", () =>
      world.nodes.every(({ id, users }) => users.held.versionAt(id) > document.version),
    );
    return world;
  }

  test("keeps its lease without its witnesses", () => {
    const world = amongMany();
    world.delayMs = () => undefined;
    const endMs = world.clock.monotonicMs() + 2 * LEASE_MS;
    while (world.clock.monotonicMs() < endMs) {
      world.pass(600);
      expect(admitting(world)).toEqual([0, 1, 2]);
    }
  });

  test("admits no user whose deletion is answered, also if no other node reaches it", () => {
    const world = amongMany();
    world.nodes[2]!.side = 1;
    world.settled(world.deleteUser(0, "alice"));
    expect(admitting(world)).toEqual([]);
  });
});

describe("a cluster without users", () => {
  test("has no document, sends nothing and needs no coordinator", () => {
    const world = new UsersWorld(1, 3);
    world.settled(world.deleteUser(0, "nobody"));
    world.cutOff(0, 1, 2);
    world.pass(60_000);
    expect(world.nodes.map(({ users }) => users.held.isCurrent)).toEqual([true, true, true]);
    expect([world.document, world.messageCount, clusterOf(world).format]).toEqual([
      undefined,
      0,
      1,
    ]);
  });

  test("refuses a rule that a node does not know, also after the first user", () => {
    using _ = withLaterRule("99.0.0");
    const world = new UsersWorld(1, 0);
    const set = (rules: string) =>
      world.settled(
        writeUsers(world.operator, { edit: () => new Map([["alice", `on ${rules}`]]), wallMs: 1 }),
      );
    world.register(2, "0.14.0");
    const refusal = "runs dkv 0.14.0, which does not know the rule";
    expect(() => set("+@all -trial")).toThrow(`${refusal} '-trial': upgrade it first`);
    set("~-trial &+trial +@all -get +get|trial");
    const { usersVersion } = world.document!;
    for (const rules of ["-trial +get", "(-@all +trial|a)", '(-@all "+trial|a)")'])
      expect(() => set(rules)).toThrow(refusal);
    expect(world.document!.usersVersion).toBe(usersVersion);
    world.forget(2);
    world.register(2, "99.0.0");
    set("+@all -trial");
    expect(world.document!.users).toEqual([["alice", "on +@all -trial"]]);
  });

  test("gets a format with the first user that a change of the mode keeps", () => {
    const cluster = clusterOf(withAlice(1));
    const changed = [cluster, withMode(cluster, "plain"), withMode(cluster, "sharded")];
    expect(changed.map(({ format }) => format)).toEqual([4, 4, 4]);
    expect(hasUsers(clusterDocument.parse("/", clusterDocument.encode(changed[1]!)))).toBe(true);
  });

  test("does not confirm its first user while a node is cut off", () => {
    const world = new UsersWorld(1, 3);
    world.cutOff(2);
    expect(() => world.settled(world.setUser(0, "default", "off"))).toThrow(
      `have not confirmed it and may still admit the former users: ${idOf(2)} at 127.0.0.1:7002.`,
    );
  });

  test("takes the users of one of the nodes that start together", () => {
    const world = new UsersWorld(1, 0);
    const indexes = [0, 1, 2];
    for (const index of indexes) world.register(index);
    world.settled(Promise.all(indexes.map((at) => world.start(at, new Map([[`u${at}`, "on"]])))));
    const [name] = world.document!.users[0]!;
    expect([world.document!.users.length, admitting(world, name)]).toEqual([1, indexes]);
  });
});

describe("a change of the users", () => {
  test("is in effect at every node when it is answered", () => {
    const world = withAlice(5);
    expect(admitting(world)).toEqual([0, 1, 2, 3, 4]);
    expect(world.timed(() => world.deleteUser(3, "alice"))).toBeLessThan(200);
    expect(admitting(world)).toEqual([]);
  });

  test("is not lost beside others at the same time", () => {
    const world = withAlice(3);
    const names = Array.from({ length: 30 }, (_, at) => `u${at}`);
    world.settled(Promise.all(names.map((name, at) => world.setUser(at % 3, name))));
    expect(world.nodes.map(({ lines }) => lines.size)).toEqual([31, 31, 31]);
  });

  test("reaches a node without the coordinator over its links", () => {
    const world = withAlice(3);
    world.setCoordinator(2, false);
    world.setPresent(2, false);
    world.pass(10_000);
    expect(world.timed(() => world.setUser(0, "bob"))).toBeLessThan(200);
    world.pass(10_000);
    expect(admitting(world, "bob")).toEqual([0, 1, 2]);
  });

  test("waits until the lease of a node that is cut off has ended", () => {
    const world = withAlice(3);
    world.cutOff(2);
    expect(world.timed(() => world.deleteUser(0, "alice"))).toBeGreaterThan(FENCE_MS);
    expect([world.nodes[2]!.lines.has("alice"), admitting(world)]).toEqual([true, []]);
    world.nodes[2]!.side = 0;
    world.pass(1000);
    expect([world.nodes[2]!.users.held.isCurrent, admitting(world)]).toEqual([true, []]);
  });

  test("is not confirmed while nodes that are cut off renew each other's leases", () => {
    const world = withAlice(3);
    world.cutOff(1, 2);
    const change = () => world.settled(world.deleteUser(0, "alice"));
    expect(change).toThrow(/^UNKNOWN the change is stored, .*:7001, .*:7002\. Start them/);
    expect(admitting(world)).toEqual([1, 2]);
    expect(change).toThrow(/^UNKNOWN/);
  });

  test("waits for a failed node once, which then needs the coordinator", () => {
    const world = withAlice(3);
    world.cutOff(2);
    world.setPresent(2, false);
    expect(world.timed(() => world.setUser(0, "bob"))).toBeGreaterThan(FENCE_MS);
    expect(world.timed(() => world.setUser(1, "carol"))).toBeLessThan(200);
    world.nodes[2]!.side = 0;
    world.pass(5000);
    expect(admitting(world)).toEqual([0, 1]);
    world.setCoordinator(2, true);
    world.pass(5000);
    expect(admitting(world, "carol")).toEqual([0, 1, 2]);
  });

  test("does not wait for a node that has stopped, or is forgotten", () => {
    const world = withAlice(3);
    world.settled(world.nodes[1]!.users.stop());
    world.crash(2);
    world.forget(2);
    expect(world.timed(() => world.deleteUser(0, "alice"))).toBeLessThan(200);
    expect(world.document!.holders.map(({ nodeId }) => nodeId)).toEqual([idOf(0)]);
  });

  test("stops waiting for a node that is forgotten meanwhile, as after CLUSTER LEAVE", () => {
    const world = new UsersWorld(1, 3);
    world.settled(world.nodes[2]!.users.stop());
    world.crash(2);
    const change = world.setUser(0, "alice");
    world.pass(2500);
    world.forget(2);
    world.settled(change);
    expect(world.document!.holders.map(({ nodeId }) => nodeId)).not.toContain(idOf(2));
  });

  test("is refused without the coordinator, and beyond the size of the document", () => {
    const world = withAlice(2);
    const large = () => world.settled(world.setUser(0, "bob", "x".repeat(200_000)));
    expect(large).toThrow(/^ERR the users would take 200\d+ bytes, and at most 196608/);
    world.setCoordinator(0, false);
    world.pass(100);
    expect(() => world.settled(world.deleteUser(0, "alice"))).toThrow(/^TRYAGAIN/);
    expect(world.document!.users).toEqual([["alice", "on"]]);
  });
});

describe("a node", () => {
  test("keeps its users without the coordinator, also when another node fails", () => {
    const world = withAlice(3);
    for (const index of [0, 1]) world.setCoordinator(index, false);
    world.crash(2);
    for (let step = 0; step < 300; step++) {
      world.pass(100);
      expect(admitting(world)).toEqual([0, 1]);
    }
  });

  test("is a witness of few others, so its failure concerns only those", () => {
    const world = withAlice(9);
    const { version } = world.document!;
    world.crash(0);
    world.setPresent(0, false);
    world.pass(1000);
    expect(world.document!.version - version).toBe(4);
    for (const index of world.nodes.keys()) world.setCoordinator(index, false);
    for (const index of [1, 2, 3]) world.crash(index);
    world.pass(2 * LEASE_MS);
    expect(admitting(world)).toEqual([4, 5, 6]);
  });

  test("keeps its users without other nodes while it has the coordinator", () => {
    const world = withAlice(3);
    world.nodes[2]!.side = 1;
    for (let step = 0; step < 300; step++) {
      world.pass(100);
      expect(admitting(world)).toEqual([0, 1, 2]);
    }
  });

  test("admits no client once it has lost both, and says so", () => {
    const world = withAlice(3);
    world.cutOff(2);
    world.pass(LEASE_MS);
    expect(admitting(world)).toEqual([0, 1]);
    world.pass(1000);
    expect(world.lines.filter((line) => line.includes("serves no client"))).toHaveLength(1);
  });

  test("does not count its own long turns as time without an answer", () => {
    const world = withAlice(3);
    const { held } = world.nodes[2]!.users;
    world.pass(2000);
    expect(held.stalledMs).toBe(0);
    const monotonicMs = world.clock.monotonicMs.bind(world.clock);
    using clock = spyOn(world.clock, "monotonicMs").mockImplementation(() => monotonicMs() + 6000);
    expect(held.lapsedAtMs).toBe(world.clock.monotonicMs());
    clock.mockImplementation(() => monotonicMs() + 12_000);
    expect([held.isCurrent, held.stalledMs]).toEqual([false, 6000]);
    world.pass(3000);
    expect([held.isCurrent, held.stalledMs]).toEqual([true, 0]);
    expect(world.lines.filter((line) => line.includes("serves no client"))).toEqual([]);
  });

  test("adds up the time without an answer between its long turns", () => {
    const world = withAlice(3);
    const { held } = world.nodes[2]!.users;
    world.cutOff(2);
    world.pass(LEASE_MS);
    const monotonicMs = world.clock.monotonicMs.bind(world.clock);
    using clock = spyOn(world.clock, "monotonicMs");
    for (let turns = 1; turns <= 4; turns++) {
      clock.mockImplementation(() => monotonicMs() + 6000 * turns);
      world.pass(3000);
    }
    const unansweredMs = world.clock.monotonicMs() - held.lapsedAtMs - held.stalledMs;
    expect(unansweredMs).toBeWithin(9000, 13_000);
  });

  test("does not rely on witnesses that a write of unknown outcome may have replaced", () => {
    const world = withAlice(3);
    world.setPresent(2, false);
    world.pass(1000);
    world.setCoordinator(1, false);
    world.nodes[2]!.side = 1;
    world.setPresent(2, true);
    world.setPresent(1, false);
    const isWritten = () =>
      usersDocument
        .parse(USERS_PATH, world.ensemble.view.get(USERS_PATH)!.data)
        .holders.some(({ nodeId, witnesses }) => nodeId === idOf(0) && witnesses[0] === idOf(2));
    world.until("the write has arrived", isWritten);
    world.setCoordinator(0, false);
    world.pass(2 * LEASE_MS);
    expect(world.admits(0, "alice")).toBe(false);
  });

  test("admits no client after a restart until it has read the document", () => {
    const world = withAlice(3);
    world.crash(2);
    world.settled(world.deleteUser(0, "alice"));
    const started = world.start(2, ALICE);
    world.setCoordinator(2, false);
    world.pass(20_000);
    expect(world.nodes[2]!.receiver).toBeUndefined();
    world.setCoordinator(2, true);
    world.settled(started);
    expect([world.nodes[2]!.users.held.isCurrent, admitting(world)]).toEqual([true, []]);
  });

  test.each(["lost", "damaged"])("does not start with a %s document, until a reset", (kind) => {
    const world = withAlice(2);
    const { operator } = world;
    const { version } = world.settled(operator.read(USERS_PATH, { fresh: true })) as {
      version: number;
    };
    if (kind === "lost") world.settled(operator.remove(USERS_PATH, version));
    else world.settled(operator.write(USERS_PATH, Buffer.from("{"), version));
    world.crash(1);
    expect(() => world.settled(world.start(1, ALICE))).toThrow("`dkv users reset --all`");
    const reset = { edit: () => new Map(), startsOver: true, wallMs: world.clock.wallMs() };
    world.settled(writeUsers(operator, reset));
    world.settled(world.start(1));
    world.pass(1000);
    expect(world.nodes.map(({ lines }) => lines.size)).toEqual([0, 0]);
  });
});

describe("a deleted user is admitted nowhere, under random faults", () => {
  const fault = (world: UsersWorld): void => {
    const { random, nodes } = world;
    const index = random.between(0, nodes.length - 1);
    const node = nodes[index]!;
    if (!node.isUp) {
      void world.start(index);
      return;
    }
    random.pick([
      () => world.cutOff(index),
      () => world.setCoordinator(index, !node.hasCoordinator),
      () => world.setCoordinator(index, true),
      () => world.setPresent(index, node.hasCoordinator),
      () => world.setPresent(index, random.chance(0.5)),
      () => node.coordinator.cut(random.pick(["lost", "arrives"])),
      () => node.receiver !== undefined && world.crash(index),
      () => Object.assign(node, { side: random.pick([0, 0, 0, 1, 2]) }),
      () => Object.assign(node, { side: 0 }),
    ])();
  };

  test.each(Array.from({ length: 12 }, (_, seed) => seed + 1))("seed %d", (seed) => {
    const world = withAlice(2 + (seed % 5), seed);
    const { random, nodes } = world;
    world.delayMs = () => (random.chance(0.1) ? undefined : random.exponential(100));
    const deleted: string[] = [];
    const refused = () => undefined;
    const someNode = () => random.pick(nodes.flatMap((node, at) => (node.receiver ? [at] : [])));
    for (let step = 0; step < 1000; step++) {
      if (random.chance(0.1)) fault(world);
      const index = someNode();
      if (step % 10 === 0 && index !== undefined) {
        world.setUser(index, `u${step}`).catch(refused);
        // Only a user that the node has is deleted: it is stored by then, and never made again.
        const name = [...nodes[index]!.lines.keys()][0];
        if (name) world.deleteUser(index, name).then(() => deleted.push(name), refused);
      }
      world.pass(100);
      expect(deleted.filter((name) => admitting(world, name).length > 0)).toEqual([]);
    }
    expect(deleted.length).toBeGreaterThan(0);
  });
});
