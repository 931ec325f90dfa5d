/** Sets are formed once, by whomever; every node finds its own, and spares help where nodes are missing. */
import { describe, expect, test } from "bun:test";
import {
  clusterDocument,
  presenceDocument,
  type ReplicaSetDocument,
  replicaSetDocument,
  withMode,
} from "../../../src/cluster/coordination/documents.ts";
import {
  CLUSTER_PATH,
  plainMarkPath,
  presencePath,
  setPath,
} from "../../../src/cluster/coordination/paths.ts";
import { firstSets, setOf, setsInNeed } from "../../../src/cluster/formation/placement.ts";
import { MoveRequests } from "../../../src/cluster/resharding/move-requests.ts";
import { SESSION_MS } from "../node/coordinated-world.ts";
import { CLUSTER, type FormingNode, FormingWorld, nodeIdOf } from "../node/forming-world.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);

describe("the first sets", () => {
  test("divide all slots evenly, and the nodes, each in one set", () => {
    for (let initialSets = 1; initialSets <= 40; initialSets++) {
      for (const replicationFactor of [1, 2, 3]) {
        const count = initialSets * replicationFactor;
        const node = (at: number) => ({
          nodeId: nodeIdOf(at),
          incarnation: 1,
          setId: "",
          format: 1,
          place: { zone: "", machine: "m" },
        });
        const present = Array.from({ length: count + 1 }, (_, at) => node(count + 1 - at));
        const shape = { initialSets, replicationFactor, writeQuorum: 1 };
        expect(firstSets(CLUSTER, present.slice(2), shape)).toBeUndefined();
        const sets = firstSets(CLUSTER, present, shape)!;
        const slots = sets.flatMap((set) => set.slots);
        expect(slots[0]!.start).toBe(0);
        expect(slots.at(-1)!.end).toBe(1023);
        for (const [at, { start, end }] of slots.entries()) {
          if (at > 0) expect(start).toBe(slots[at - 1]!.end + 1);
          expect(Math.abs(end - start + 1 - 1024 / initialSets)).toBeLessThan(1);
        }
        const members = sets.flatMap((set) => set.members.map(({ nodeId }) => nodeId));
        expect(new Set(members).size).toBe(count);
        expect(new Set(sets.map(({ id }) => id)).size).toBe(initialSets);
        for (const set of sets) replicaSetDocument.encode(set);
      }
    }
  });
});

describe("nodes", () => {
  const shape = { initialSets: 1, replicationFactor: 3, writeQuorum: 2 };

  test("wait until there are enough of them", () => {
    const world = new FormingWorld(SEED);
    world.add(shape);
    world.add(shape);
    world.pass(5000);
    expect(world.sets).toEqual([]);
    world.add(shape);
    world.until("placed", () => world.placed === 3);
    expect(world.sets.length).toBe(1);
    expect(world.sets[0]!.members.length).toBe(3);
  });

  test("do not wait for one that is there and has no document", () => {
    const world = new FormingWorld(SEED);
    const nodeId = nodeIdOf(9);
    const data = presenceDocument.encode({
      ...{ format: 1, nodeId, incarnation: 1, setId: "", sessionNonce: world.nonce() },
    });
    const session = world.ensemble.openSession(1e9, () => undefined);
    const path = presencePath(nodeId);
    world.ensemble.commit([{ kind: "create", path, data, lifetime: "ephemeral" }], session);
    for (let at = 0; at < 3; at++) world.add(shape);
    world.until("placed", () => world.placed === 3);
    expect(world.sets[0]!.members.map((each) => each.nodeId)).toEqual([1, 2, 3].map(nodeIdOf));
  });

  test("that are too many stay idle, until a set lacks one", () => {
    const world = new FormingWorld(SEED);
    for (let at = 0; at < 3; at++) world.add(shape);
    world.until("placed", () => world.placed === 3);
    const spare = world.add(shape);
    world.pass(5000);
    expect(spare.setId).toBeUndefined();
    const gone = world.nodes[0]!;
    gone.registration.stop();
    gone.coordinator.stall();
    world.until("placed", () => spare.setId !== undefined);
    expect(world.sets[0]!.learners).toEqual([{ nodeId: nodeIdOf(4), incarnation: 1 }]);
    expect(world.sets[0]!.members.length).toBe(3);
  });

  test("take the place that a learner which is too old cannot fill, and are no spares while they wait for it", () => {
    const world = new FormingWorld(SEED);
    for (let at = 0; at < 3; at++) world.add(shape);
    world.until("placed", () => world.placed === 3);
    const old = world.add(shape, "", "0.13.0");
    world.until("a spare", () => old.formation.isSpare);
    world.nodes[0]!.registration.stop();
    world.nodes[0]!.coordinator.stall();
    world.until("placed", () => old.setId !== undefined);
    const spare = world.add(shape);
    // Its first look may come before its own presence.
    const unregistered = world.add(shape);
    unregistered.registration.stop();
    world.pass(2000);
    for (const { setId, formation } of [spare, unregistered])
      expect([setId, formation.isSpare]).toEqual([undefined, false]);
    unregistered.formation.stop();
    world.until("placed", () => spare.setId !== undefined);
  });

  test("form no first set with a node that is too old", () => {
    const world = new FormingWorld(SEED);
    world.add(shape, "", "0.13.0").formation.stop();
    for (let at = 0; at < 2; at++) world.add(shape);
    world.pass(10_000);
    expect(world.sets).toEqual([]);
    world.add(shape);
    world.until("placed", () => world.placed === 3);
    expect(setOf(world.sets, nodeIdOf(1))).toBeUndefined();
  });

  test("form no further set with a node that is too old", () => {
    const world = new FormingWorld(SEED);
    for (let at = 0; at < 3; at++) world.add(shape);
    world.until("placed", () => world.placed === 3);
    world.formsMoreSets = true;
    world.add(shape, "", "0.13.0").formation.stop();
    for (let at = 0; at < 2; at++) world.add(shape);
    world.pass(10_000);
    expect(world.sets.length).toBe(1);
    world.add(shape);
    world.until("placed", () => world.placed === 6);
    expect(setOf(world.sets, nodeIdOf(4))).toBeUndefined();
  });

  test("find room in a set however many have come and gone before they were members", () => {
    const world = new FormingWorld(SEED);
    for (let at = 0; at < 3; at++) world.add(shape);
    world.until("placed", () => world.placed === 3);
    const leave = ({ registration, coordinator }: FormingNode) => {
      registration.stop();
      coordinator.stall();
    };
    leave(world.nodes[0]!);
    for (let life = 0; life < 40; life++) {
      const node = world.add(shape);
      world.until("placed", () => node.setId !== undefined);
      expect(world.sets[0]!.learners.at(-1)!.nodeId).toBe(nodeIdOf(world.nodes.length));
      leave(node);
    }
    expect(world.sets[0]!.learners.length).toBeLessThan(20);
  });

  test("take no place of one that is not there for a moment, as when the ensemble comes back", () => {
    const world = new FormingWorld(SEED);
    for (let at = 0; at < 3; at++) world.add(shape);
    world.until("placed", () => world.placed === 3);
    // Their presence says so.
    world.pass(1000);
    const session = world.ensemble.openSession(1e9, () => undefined);
    const path = presencePath(nodeIdOf(1));
    const { data, version } = world.ensemble.view.get(path)!;
    expect(world.ensemble.commit([{ kind: "remove", path, version }], session)).toBeUndefined();
    const spare = world.add(shape);
    world.pass(4000);
    world.ensemble.commit([{ kind: "create", path, data, lifetime: "ephemeral" }], session);
    world.pass(20_000);
    expect(spare.setId).toBeUndefined();
  });

  test("that are too many form one more set, without slots, once they are enough and may", () => {
    const world = new FormingWorld(SEED);
    world.formsMoreSets = true;
    for (let at = 0; at < 5; at++) world.add(shape);
    world.until("placed", () => world.placed === 3);
    world.pass(5000);
    expect(world.sets.length).toBe(1);
    world.add(shape);
    world.until("placed", () => world.placed === 6);
    const [first, second] = world.sets.toSorted((a, b) => b.slots.length - a.slots.length);
    expect(first!.slots).toEqual([{ start: 0, end: 1023 }]);
    expect(second).toMatchObject({ slots: [], phase: "RECOVERING", replicationFactor: 3 });
    const members = world.sets.flatMap((set) => set.members.map(({ nodeId }) => nodeId));
    expect(new Set(members).size).toBe(6);
  });

  test("of a plain cluster form one set, and a second one only when it is sharded and no node is plain", () => {
    const world = new FormingWorld(SEED);
    const operator = world.connect();
    const setMode = (mode: "plain" | "sharded") => {
      const { data, version } = world.ensemble.view.get(CLUSTER_PATH)!;
      const document = withMode(clusterDocument.parse(CLUSTER_PATH, data), mode);
      world.settled(operator.write(CLUSTER_PATH, clusterDocument.encode(document), version));
    };
    world.pass(1000);
    setMode("plain");
    world.formsMoreSets = true;
    for (let at = 0; at < 6; at++) world.add(at < 5 ? { ...shape, initialSets: 2 } : shape);
    world.pass(10_000);
    expect(world.sets.length).toBe(1);
    const mark = plainMarkPath(nodeIdOf(1));
    world.settled(operator.create(mark, new Uint8Array(0), "ephemeral"));
    setMode("sharded");
    world.pass(5000);
    expect(world.sets.length).toBe(1);
    world.settled(operator.remove(mark, 0));
    world.until("placed", () => world.placed === 6);
  });

  test("fill the vacant places of a plain set at once, and wait for that of an absent node", () => {
    const world = new FormingWorld(SEED);
    world.isPlain = true;
    const founder = world.add({ initialSets: 1, replicationFactor: 1, writeQuorum: 1 });
    world.until("placed", () => world.placed === 1);
    const growing = { ...world.sets[0]!, replicationFactor: 3, targetQuorum: 2 };
    const data = replicaSetDocument.encode(growing);
    const path = setPath(growing.id);
    const { version } = world.ensemble.view.get(path)!;
    expect(world.settled(founder.coordinator.write(path, data, version)).kind).toBe("ok");
    for (let at = 0; at < 3; at++) world.add(shape);
    world.pass(2000);
    expect(world.placed).toBe(3);
    founder.registration.stop();
    world.settled(founder.coordinator.close());
    world.pass(3000);
    expect(world.placed).toBe(3);
    world.until("placed", () => world.placed === 4);
  });

  test("with the data of a set that is gone are put into no other one, and ids are not given again", () => {
    const world = new FormingWorld(SEED);
    world.formsMoreSets = true;
    for (let at = 0; at < 6; at++) world.add(shape);
    world.until("placed", () => world.placed === 6);
    const [, second] = world.sets.toSorted((a, b) => b.slots.length - a.slots.length);
    world.pass(1000);
    const requests = new MoveRequests({ coordinator: world.connect(), newId: () => "" });
    world.pass(1000);
    expect(world.settled(requests.drain(second!.id, false))).toEqual({ moves: [] });
    expect(world.sets.length).toBe(1);
    for (let at = 0; at < 2; at++) world.add(shape);
    world.pass(5000);
    expect(world.sets.length).toBe(1);
    world.add(shape);
    world.until("placed", () => world.placed === 9);
    const third = world.sets.find(({ slots }) => slots.length === 0)!;
    expect(third.id).not.toBe(second!.id);
    expect(third.members.map(({ nodeId }) => nodeId)).toEqual([7, 8, 9].map(nodeIdOf));
  });

  test("form nothing when the documents of sets are gone that were not retired", () => {
    const world = new FormingWorld(SEED);
    for (let at = 0; at < 3; at++) world.add(shape);
    world.until("placed", () => world.placed === 3);
    const session = world.ensemble.openSession(1e9, () => undefined);
    const path = setPath(world.sets[0]!.id);
    world.ensemble.commit([{ kind: "remove", path, version: 0 }], session);
    for (let at = 0; at < 3; at++) world.add(shape);
    world.pass(5000);
    expect(world.sets).toEqual([]);
    expect(world.lines.filter((line) => line.includes("that were not retired")).length).toBe(3);
  });

  test("whose set was retired are to be emptied, those whose set is lost are not", () => {
    const isTold = (world: FormingWorld, what: string) =>
      world.lines.filter((line) => line.includes(what)).length;
    for (const sets of [1, 2]) {
      const world = new FormingWorld(SEED);
      const shapes = { ...shape, initialSets: sets };
      for (let at = 0; at < 3 * sets; at++) world.add(shapes);
      world.until("placed", () => world.placed === 3 * sets);
      const [lost] = world.sets;
      const session = world.ensemble.openSession(1e9, () => undefined);
      const path = setPath(lost!.id);
      world.ensemble.commit([{ kind: "remove", path, version: 0 }], session);
      world.add(shapes, lost!.id);
      world.pass(5000);
      expect(isTold(world, "that were not retired")).toBe(1);
      expect(isTold(world, "empty its directory")).toBe(0);
    }
    const world = new FormingWorld(SEED);
    for (let at = 0; at < 6; at++) world.add({ ...shape, initialSets: 2 });
    world.until("placed", () => world.placed === 6);
    const session = world.ensemble.openSession(1e9, () => undefined);
    const [retired] = world.sets;
    const { data, version } = world.ensemble.view.get(CLUSTER_PATH)!;
    const cluster = clusterDocument.parse(CLUSTER_PATH, data);
    const counted = clusterDocument.encode({ ...cluster, setsRetired: 1 });
    world.ensemble.commit(
      [
        { kind: "remove", path: setPath(retired!.id), version: 0 },
        { kind: "write", path: CLUSTER_PATH, version, data: counted },
      ],
      session,
    );
    world.add({ ...shape, initialSets: 2 }, retired!.id);
    world.pass(5000);
    expect(isTold(world, "that were not retired")).toBe(0);
    expect(isTold(world, "empty its directory")).toBe(1);
  });

  test("do not help a set that drains and has nothing, and one that has slots behind all others", () => {
    const set = (id: string, isDraining: boolean, slots: ReplicaSetDocument["slots"]) => ({
      ...{ format: 1 as const, id, epoch: 1, phase: "RECOVERING" as const, writer: null },
      ...{ claim: null, members: [{ nodeId: id, incarnation: 1 }], writeQuorum: 1 },
      ...{ replicationFactor: 2, learners: [], slots, isDraining },
    });
    const nobody = new Set<string>();
    const empty = set("1", true, []);
    const draining = set("2", true, [{ start: 0, end: 1 }]);
    const other = set("3", false, []);
    expect(setsInNeed([empty], nobody)).toEqual([]);
    expect(setsInNeed([empty, draining, other], nobody)).toEqual([other, draining]);
    expect(setsInNeed([other], new Set(["3"]))).toEqual([other]);
  });

  test("with the data of a set go back to that one only, whoever lacks a node", () => {
    const world = new FormingWorld(SEED);
    for (let at = 0; at < 3; at++) world.add(shape);
    world.until("placed", () => world.placed === 3);
    world.nodes[0]!.registration.stop();
    world.nodes[0]!.coordinator.stall();
    const foreign = world.add(shape, "f".repeat(40));
    world.pass(2 * SESSION_MS);
    expect(foreign.setId).toBeUndefined();
    const returned = world.add(shape, world.sets[0]!.id);
    world.until("placed", () => returned.setId === world.sets[0]!.id);
    expect(world.sets[0]!.learners).toEqual([{ nodeId: nodeIdOf(5), incarnation: 1 }]);
  });

  test(`form the sets once, whatever becomes of their requests (DKV_TEST_SEED=${SEED})`, () => {
    for (let seed = SEED; seed < SEED + 40; seed++) {
      const world = new FormingWorld(seed);
      const { random } = world;
      const initialSets = random.between(1, 4);
      const replicationFactor = random.between(1, 3);
      const count = initialSets * replicationFactor;
      for (let at = 0; at < count; at++) {
        world.add({ initialSets, replicationFactor, writeQuorum: replicationFactor });
        world.pass(random.exponential(5));
        const { coordinator } = random.pick(world.nodes);
        const kinds = [
          () => coordinator.cut(random.chance(0.5) ? "lost" : "arrives"),
          () => coordinator.expire(),
          () => coordinator.loseReply(random.chance(0.5)),
          () => coordinator.freezeReads(),
        ];
        random.pick(kinds)();
      }
      world.pass(2 * SESSION_MS);
      for (const { coordinator } of world.nodes) coordinator.thawReads();
      world.until("placed", () => world.placed === count);
      const { sets } = world;
      expect(sets.length).toBe(initialSets);
      const members = sets.flatMap((set) => set.members.map(({ nodeId }) => nodeId));
      expect(members.toSorted()).toEqual(world.nodes.map((_, at) => nodeIdOf(at + 1)));
      for (const [at, { setId }] of world.nodes.entries()) {
        const own = sets.find((set) =>
          set.members.some((each) => each.nodeId === nodeIdOf(at + 1)),
        );
        expect(setId).toBe(own!.id);
      }
    }
  });
});
