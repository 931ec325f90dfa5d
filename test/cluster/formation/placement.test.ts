/** Copies are spread over zones and machines: by the pure functions, and by nodes that arrive one after the other. */
import { describe, expect, test } from "bun:test";
import { domainOf, type NodePlace, risksOf } from "../../../src/base/placement/failure-domains.ts";
import {
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../../../src/cluster/coordination/documents.ts";
import { childrenOf } from "../../../src/cluster/coordination/memory-tree.ts";
import { NODES_PATH, setPath } from "../../../src/cluster/coordination/paths.ts";
import { placeChanges, placesOf } from "../../../src/cluster/coordination/places.ts";
import { forgetNode } from "../../../src/cluster/formation/forget-node.ts";
import {
  firstFittingSet,
  firstSets,
  hasCrowdedSet,
  lacksMachineOf,
  newSet,
  nextSet,
  type PresentNode,
  setsToJoin,
} from "../../../src/cluster/formation/placement.ts";
import { Config } from "../../../src/config/config.ts";
import { FORMAT_MAX } from "../../../src/wal/frame.ts";
import { SimRandom } from "../../sim/random.ts";
import { CLUSTER, FormingWorld, nodeIdOf } from "../node/forming-world.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);
const shapeOf = (initialSets: number, replicationFactor = 3) => ({
  initialSets,
  replicationFactor,
  writeQuorum: Math.floor(replicationFactor / 2) + 1,
});

function nodesAt(places: readonly NodePlace[], random?: SimRandom): PresentNode[] {
  return places.map((place, at) => ({
    nodeId: random === undefined ? nodeIdOf(at + 1) : Buffer.from(random.bytes(20)).toString("hex"),
    incarnation: 1,
    setId: "",
    format: FORMAT_MAX,
    place,
  }));
}

/** One letter for the zone of each node; each has a machine of its own. */
const inZones = (zones: string) => [...zones].map((zone, at) => ({ zone, machine: `m${at}` }));
const onMachines = (machines: string) => [...machines].map((machine) => ({ zone: "", machine }));

function placesIn({ members }: ReplicaSetDocument, nodes: readonly PresentNode[]): NodePlace[] {
  return members.map(({ nodeId }) => nodes.find((each) => each.nodeId === nodeId)!.place);
}

const zonesIn = (set: ReplicaSetDocument, nodes: readonly PresentNode[]) =>
  placesIn(set, nodes)
    .map(({ zone }) => zone)
    .sort()
    .join("");

describe("firstSets", () => {
  test(`gives no set more of a zone or machine than it must have (seed ${SEED})`, () => {
    const random = new SimRandom(SEED);
    for (let round = 0; round < 200; round++) {
      const shape = shapeOf(random.between(1, 8), random.between(2, 5));
      const zones = random.pick([
        [""],
        ["a", "b"],
        ["a", "b", "c"],
        ["a", "a", "a", "b", "c", "d"],
      ]);
      const places = Array.from({ length: shape.initialSets * shape.replicationFactor }, () => ({
        zone: random.pick(zones),
        machine: `m${random.below(4)}`,
      }));
      const nodes = nodesAt(places, random);
      const sets = firstSets(CLUSTER, nodes, shape)!;
      const ids = new Set(sets.flatMap(({ members }) => members.map(({ nodeId }) => nodeId)));
      expect(ids.size).toBe(nodes.length);
      for (const kind of ["zone", "machine"] as const) {
        const domains = Map.groupBy(places, (place) => domainOf(place, kind));
        domains.delete(undefined);
        for (const all of domains.values()) {
          const counts = sets.map(
            (set) => placesIn(set, nodes).filter((each) => all.includes(each)).length,
          );
          expect(Math.max(...counts)).toBe(Math.ceil(all.length / sets.length));
        }
      }
    }
  });

  test(`puts no two copies into one of three uneven zones that have enough nodes (seed ${SEED})`, () => {
    const random = new SimRandom(SEED);
    for (let round = 0; round < 100; round++) {
      const count = random.between(1, 6);
      const zones = [..."abc"].map((zone) => zone.repeat(count + random.below(8))).join("");
      const nodes = nodesAt(inZones(zones), random);
      for (const set of firstSets(CLUSTER, nodes, shapeOf(count))!)
        expect(zonesIn(set, nodes)).toBe("abc");
    }
  });

  test("makes 100 sets that survive the loss of any zone, with a third of the writers in each", () => {
    const places = Array.from({ length: 300 }, (_, at) => ({
      zone: "abc"[at % 3]!,
      machine: `m${Math.floor(at / 30)}`,
    }));
    const nodes = nodesAt(places, new SimRandom(SEED));
    const sets = firstSets(CLUSTER, nodes, shapeOf(100))!;
    for (const lost of "abc") {
      const left = sets.map((set) => placesIn(set, nodes).filter(({ zone }) => zone !== lost));
      expect(left.filter(({ length }) => length < 2)).toEqual([]);
      expect(sets.filter((set) => placesIn(set, nodes)[0]!.zone === lost).length).toBeWithin(
        33,
        35,
      );
    }
  });
});

test(`nextSet spreads set after set as long as the zones allow it (seed ${SEED})`, () => {
  const nodes = nodesAt(inZones("aaaaaabbbbccccddee"), new SimRandom(SEED));
  const sets: ReplicaSetDocument[] = [];
  while (sets.length < 6)
    sets.push(nextSet({ id: CLUSTER, setsFormed: sets.length }, sets, nodes, shapeOf(1))!);
  expect(sets.map((set) => new Set(zonesIn(set, nodes)).size)).toEqual([3, 3, 3, 3, 3, 3]);
  expect(new Set(sets.map((set) => placesIn(set, nodes)[0]!.zone)).size).toBeGreaterThan(3);
});

test.each([
  ["one zone", inZones("aaa"), 3, true],
  ["two zones", inZones("aab"), 3, true],
  ["three zones", inZones("abc"), 3, false],
  ["five copies in three zones", inZones("aabbc"), 5, false],
  ["two machines", onMachines("xxy"), 3, true],
  ["three machines", onMachines("xyz"), 3, false],
  ["one copy", inZones("a"), 1, false],
])("hasCrowdedSet: %s", (_, places, copies, isCrowded) => {
  const nodes = nodesAt(places);
  expect(hasCrowdedSet(firstSets(CLUSTER, nodes, shapeOf(1, copies))!, nodes)).toBe(isCrowded);
});

test.each([
  ["one machine", onMachines("xxxxxx"), 0],
  ["two machines", onMachines("xxyxxy"), 0],
  ["three machines", onMachines("xyzxxx"), 0],
  ["one zone", inZones("aaaaaa"), 0],
  ["two zones", inZones("aababb"), 0],
  ["three zones", inZones("abcaaa"), 60_000],
])(
  "by default, a second set that is crowded waits only with three zones: %s",
  (_, places, waitMs) => {
    const world = new FormingWorld(SEED);
    world.formsMoreSets = true;
    world.spreadWaitMs = Config.load({ argv: [], environment: {} }).get("cluster-spread-wait");
    for (const [at, place] of places.entries()) {
      world.place = place;
      world.add(shapeOf(1));
      if (at === 2) world.pass(2000);
    }
    expect(world.sets).toHaveLength(1);
    world.pass(Math.max(0, waitMs - 2000));
    expect(world.sets).toHaveLength(1);
    world.pass(5000);
    expect(world.sets).toHaveLength(2);
  },
);

describe("nodes that share machines on purpose", () => {
  function start(world: FormingWorld, machines: string): void {
    for (const place of onMachines(machines)) {
      world.place = place;
      world.add({ ...shapeOf(1), sharesMachines: true });
    }
    world.pass(20_000);
  }

  test("form sets only of different machines, although they start machine by machine", () => {
    const world = new FormingWorld(SEED);
    world.formsMoreSets = true;
    for (const machines of ["xxx", "yyy", "zzz"]) start(world, machines);
    const sets = Map.groupBy(world.nodes, ({ setId }) => setId).values();
    expect([...sets].map((set) => set.map(({ place }) => place!.machine).join(""))).toEqual([
      "xyz",
      "xyz",
      "xyz",
    ]);
  });

  test.each(["ww", "www"])("say once why the spares %s form no set", (machines) => {
    const world = new FormingWorld(SEED);
    world.formsMoreSets = true;
    for (const each of ["xyz", machines]) start(world, each);
    expect(world.lines.join().match(/needs spares on more machines/g)).toHaveLength(
      machines.length,
    );
  });

  test("count a learner's machine, and wait for the place of a restored set's data", () => {
    const nodes = nodesAt(onMachines("xyy"));
    const { nodeId } = nodes[2]!;
    const set = newSet("set", [nodes[0]!], [], shapeOf(1));
    expect(lacksMachineOf(nodeId, set, nodes)).toBe(true);
    expect(lacksMachineOf(nodeId, { ...set, learners: [nodes[1]!] }, nodes)).toBe(false);
    expect(lacksMachineOf(nodeId, { ...set, epoch: 1 }, nodes.slice(1))).toBe(false);
  });

  // Capitals bring the data of a set. A comma is a pause of 2 s.
  test.each([
    "WWWXxxyyyzzz",
    "WWWXzzzyyyxx",
    "WWWX,xx,,yyy,,zzz",
    "xxyyyzzz,W,,,,W,,,,W,,,,X",
    "zzzyyyxx,W,,,,W,,,,W,,,,X",
  ])("fill all restored sets of four machines, whose nodes start as %s", (order) => {
    const world = new FormingWorld(SEED);
    const shape = { ...shapeOf(1), sharesMachines: true };
    const session = world.ensemble.openSession(1e9, () => undefined);
    const setIds = [...order.replaceAll(",", "")].map((letter, at) => {
      if (letter === letter.toLowerCase()) return "";
      const set = newSet(
        nodeIdOf(100 + at),
        [{ nodeId: nodeIdOf(at + 1), incarnation: 1 }],
        [],
        shape,
      );
      const data = replicaSetDocument.encode({ ...set, epoch: 1 });
      world.ensemble.commit(
        [{ kind: "create", path: setPath(set.id), data, lifetime: "durable" }],
        session,
      );
      return set.id;
    });
    for (const letter of order) {
      world.place = { zone: "", machine: letter.toLowerCase() };
      if (letter === ",") world.pass(2000);
      else world.add(shape, setIds[world.nodes.length]);
    }
    expect(world.sets.flatMap(({ learners }) => learners)).toEqual([]);
    world.until("all are in sets", () => world.placed === setIds.length);
  });

  test("leave a set to the spare that fits no other one", () => {
    const nodes = nodesAt(onMachines("wxwyzy"));
    const sets = [0, 2].map((at) => newSet(`${at}`, nodes.slice(at, at + 2), [], shapeOf(1)));
    const choices = nodes
      .slice(4)
      .map(({ nodeId }) => firstFittingSet(nodeId, sets, sets, { sets, present: nodes }));
    expect(choices).toEqual([sets[1], sets[0]]);
  });

  test("join no set that has their machine", () => {
    const world = new FormingWorld(SEED);
    start(world, "xyz");
    void world.nodes[2]!.coordinator.close();
    start(world, "x");
    start(world, "z");
    expect(world.nodes.slice(3).map(({ setId }) => setId)).toEqual([
      undefined,
      world.nodes[0]!.setId,
    ]);
  });
});

test("setsToJoin pairs each spare with the set that lacks its zone", () => {
  const nodes = nodesAt(inZones("abcabcacb"));
  const sets = [0, 1].map(
    (at) => firstSets(CLUSTER, nodes.slice(3 * at, 3 * at + 3), shapeOf(1))![0]!,
  );
  // The first set has lost its node of c, the second one that of a.
  const present = nodes.filter((_, at) => at !== 2 && at !== 3);
  const choices = (isOverdue: boolean) =>
    nodes
      .slice(6)
      .map(({ nodeId }) =>
        setsToJoin(nodeId, sets, { sets, present }, () => isOverdue).map((set) =>
          sets.indexOf(set),
        ),
      );
  expect(choices(false)).toEqual([[1], [0], []]);
  expect(choices(true)).toEqual([
    [1, 0],
    [0, 1],
    [0, 1],
  ]);
});

describe("risksOf", () => {
  /** One set of the first `copies` nodes. */
  function risks(places: readonly NodePlace[], { copies = 3, absent = -1, writeQuorum = 2 } = {}) {
    const all = nodesAt(places);
    const nodes = new Map(
      all.map(({ nodeId, place }, at) => [nodeId, { ...place, isPresent: at !== absent }]),
    );
    const set = {
      id: "set",
      members: all.slice(0, copies),
      replicationFactor: copies,
      writeQuorum,
    };
    return risksOf({ sets: [set], nodes }).map(
      ({ kind, domains }) => `${kind} ${domains.map(([place]) => place![kind]).join()}`,
    );
  }

  test("names the domains whose loss leaves too few members", () => {
    expect(risks(inZones("abc"))).toEqual([]);
    expect(risks(inZones("aab"))).toEqual(["zone a"]);
    expect(risks(inZones("aaab"))).toEqual(["zone a"]);
    expect(risks(onMachines("xyy"))).toEqual(["machine y"]);
    expect(risks(inZones("aabbc"), { copies: 5, writeQuorum: 3 })).toEqual([]);
    expect(risks(inZones("abc"), { absent: 2 })).toEqual(["zone a,b", "machine m0,m1"]);
  });

  test("counts the members that a new writer needs, too", () => {
    expect(risks(inZones("aabc"), { copies: 4 })).toEqual(["zone a"]);
  });

  test("is silent about what no placement can change", () => {
    expect(risks(onMachines("xxx"))).toEqual([]);
    expect(risks(onMachines("xxw"), { absent: 2 })).toEqual([]);
    expect(risks(inZones("aaa"))).toEqual([]);
    expect(risks(inZones("ab"), { copies: 2 })).toEqual([]);
    expect(risks(inZones("ab"), { copies: 1, writeQuorum: 1 })).toEqual([]);
  });
});

test("a place is read as it was announced, and foreign names are passed over", () => {
  const node = { id: nodeIdOf(1), bootId: "boot" } as Parameters<typeof placesOf>[0][number];
  const read = (...names: string[]) => placesOf([node], names).get(node.id);
  for (const place of [
    { zone: "eu/1 @%.", machine: "m~*" },
    { zone: "", machine: "m" },
    { zone: "Zürich 東", machine: "m" },
  ]) {
    const [creation] = placeChanges([], node.id, place);
    expect(read(creation!.path.slice(NODES_PATH.length + 1))).toEqual(place);
  }
  expect(read(`${node.id}@a@`)).toEqual({ zone: "a", machine: "boot" });
  expect(read(`${node.id}@%ff@%`, "other")).toEqual({ zone: "", machine: "boot" });
});

describe("nodes with zones", () => {
  const shape = shapeOf(1);

  function start(zones: string, world = new FormingWorld(SEED)): FormingWorld {
    world.spreadWaitMs = 10_000;
    for (const zone of zones) {
      world.place = { zone, machine: `m${world.nodes.length}` };
      world.add(shape);
    }
    return world;
  }

  const zonesOf = ({ nodes }: FormingWorld, listed: ReplicaSetDocument["members"]) =>
    listed
      .map(({ nodeId }) => nodes[Number.parseInt(nodeId, 16) - 1]!.place!.zone)
      .sort()
      .join("");

  test("that start zone by zone form sets over all zones", () => {
    const world = new FormingWorld(SEED);
    world.formsMoreSets = true;
    for (const zones of ["aaa", "bbb"]) start(zones, world).pass(8000);
    expect(world.sets).toEqual([]);
    expect(world.lines.join()).toContain("waits for more nodes");
    start("ccc", world).until("all are in sets", () => world.placed === 9);
    expect(world.sets.map(({ members }) => zonesOf(world, members))).toEqual(["abc", "abc", "abc"]);
  });

  test("form a crowded set when no other zone has come in time", () => {
    const world = start("aaa");
    world.pass(9000);
    expect(world.placed).toBe(0);
    world.until("all are in the set", () => world.placed === 3);
  });

  test("leave a vacancy to the spare of the zone that the set lacks", () => {
    const world = start("abc");
    world.until("all are in the set", () => world.placed === 3);
    start("abc", world).pass(500);
    world.settled(world.nodes[2]!.coordinator.close());
    world.until("a spare joins", () => world.placed === 4);
    expect(zonesOf(world, world.sets[0]!.learners)).toBe("c");
  });

  test("take the vacancy if that spare does not", () => {
    const world = start("abc");
    world.until("all are in the set", () => world.placed === 3);
    start("ac", world).pass(500);
    world.nodes[4]!.formation.stop();
    world.settled(world.nodes[2]!.coordinator.close());
    world.until("a spare joins", () => world.placed === 4);
    expect(zonesOf(world, world.sets[0]!.learners)).toBe("a");
  });

  test("keep their place while they are absent, and lose it when they are forgotten", () => {
    const world = start("ab");
    const names = () =>
      childrenOf(world.ensemble.view, NODES_PATH).filter((name) => name.includes("@"));
    world.pass(500);
    world.settled(world.nodes[1]!.coordinator.close());
    world.pass(500);
    expect(names()).toEqual([`${nodeIdOf(1)}@a@m0`, `${nodeIdOf(2)}@b@m1`]);
    expect(world.settled(forgetNode(world.nodes[0]!.coordinator, nodeIdOf(2)))).toBeUndefined();
    expect(names()).toEqual([`${nodeIdOf(1)}@a@m0`]);
  });
});

test("the first writers are spread over the zones whose nodes have the best priority", () => {
  const nodes = nodesAt(inZones("aaaabbbbcccc")).map((node) =>
    node.place.zone === "a" ? { ...node, priority: 0 } : node,
  );
  const sets = firstSets(CLUSTER, nodes, shapeOf(4))!;
  expect(sets.map((set) => placesIn(set, nodes)[0]!.zone).sort()).toEqual([..."bbcc"]);
});
