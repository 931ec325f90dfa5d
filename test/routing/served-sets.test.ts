/** A set counts as served while its writer says so, whatever the documents name. */
import { expect, test } from "bun:test";
import { CurrentTopology } from "../../src/cluster/current-topology.ts";
import { Topology, type TopologyNode, type TopologySet } from "../../src/cluster/topology.ts";
import type { ForwardOutcome, ForwardUnit } from "../../src/routing/forward-unit.ts";
import { ServedSets } from "../../src/routing/served-sets.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

const SERVES: ForwardOutcome = {
  kind: "reply",
  bytes: Buffer.from("*3\r\n$6\r\nmaster\r\n:1\r\n*0\r\n"),
};
const FOLLOWS: ForwardOutcome = { kind: "reply", bytes: Buffer.from("*5\r\n$5\r\nslave\r\n…") };

function nodeOf(id: string): TopologyNode {
  return { id, host: id, port: 1, peerPort: 2, hostname: "", health: "online" };
}

function start() {
  const clock = new SimulatedClock(0);
  const topology = new CurrentTopology(new Topology(0, []));
  const asked: ForwardUnit[] = [];
  const links = new Map<string, object>();
  const served = new ServedSets({
    ...{ nodeId: "own", topology, clock, linkTo: (id) => links.get(id) },
    forwarder: { forward: (_, units) => asked.push(...units), abandon: () => undefined },
  });
  const elect = (writer: string | undefined, epoch: number): TopologySet => {
    const node = writer === undefined ? undefined : nodeOf(writer);
    const slots = [{ start: 0, end: 1023 }];
    const set = {
      id: "set",
      epoch,
      writer: node,
      replicas: [],
      slots,
      isDraining: false,
      writeQuorum: 2,
    };
    topology.update(new Topology(topology.value.version + 1, [set]));
    return set;
  };
  const answer = (outcome: ForwardOutcome) => {
    for (const unit of asked.splice(0)) unit.settle(outcome);
  };
  const pass = (ms: number) => {
    for (let passed = 0; passed < ms; passed += 100) clock.advance(100);
  };
  return { served, elect, answer, pass, asked, topology, links };
}

test("a writer that is named serves only once it says so, and as long as it does", () => {
  const { served, elect, answer, pass, asked } = start();
  const set = elect("a", 1);
  expect(served.unservedMs(set)).toBe(Number.POSITIVE_INFINITY);
  answer(FOLLOWS);
  expect(served.unservedMs(set)).toBe(Number.POSITIVE_INFINITY);
  pass(100);
  answer(SERVES);
  expect(served.unservedMs(set)).toBe(0);
  pass(500);
  expect(asked).toHaveLength(0);
  pass(500);
  answer(FOLLOWS);
  expect(served.unservedMs(set)).toBeWithin(0.1, 1000);
});

test("a writer that is late with its answer serves for a while, one that is silent does not", () => {
  const { served, elect, answer, pass, asked } = start();
  const set = elect("a", 1);
  answer(SERVES);
  pass(4000);
  expect(asked).toHaveLength(1);
  expect(served.unservedMs(set)).toBe(0);
  pass(4000);
  expect(served.unservedMs(set)).toBeGreaterThan(0);
});

test("what the last writer said is not the next one's word, and this node needs none", () => {
  const { served, elect, answer } = start();
  elect("a", 1);
  answer(SERVES);
  expect(served.unservedMs(elect("b", 2))).toBeGreaterThanOrEqual(0);
  expect(served.isServed(elect("b", 2))).toBe(false);
  expect(served.isServed(elect(undefined, 3))).toBe(false);
  expect(served.isServed(elect("own", 4))).toBe(true);
});

test("a former writer is lost while there is no link to it, for a minute", () => {
  const { served, elect, links, pass } = start();
  const lost = () => ["own", "a", "b"].filter((id) => served.isLostWriter(id));
  elect("own", 1);
  elect("a", 2);
  expect(lost()).toEqual([]);
  elect(undefined, 3);
  expect(lost()).toEqual(["a"]);
  elect("b", 3);
  links.set("a", {});
  expect(lost()).toEqual([]);
  links.clear();
  expect(lost()).toEqual(["a"]);
  pass(61_000);
  expect(lost()).toEqual([]);
});

/** Returns a node that has heard all writers of `count` sets. It is a replica in the first. */
function amongSets(count: number) {
  const node = start();
  const sets = Array.from({ length: count }, (_, index): TopologySet => {
    node.links.set(`${index}`, {});
    return {
      ...{ id: `${index}`, epoch: 1, slots: [{ start: index, end: index }] },
      ...{ writer: nodeOf(`${index}`), replicas: index === 0 ? [nodeOf("own")] : [] },
      ...{ isDraining: false, writeQuorum: 1 },
    };
  });
  node.topology.update(new Topology(1, sets));
  node.answer(SERVES);
  /** Returns the sets that were asked. */
  const run = (ms: number, outcome = SERVES): number[] => {
    const slots: number[] = [];
    for (let passed = 0; passed < ms; passed += 100) {
      node.pass(100);
      slots.push(...node.asked.map(({ slot }) => slot));
      node.answer(outcome);
    }
    return slots;
  };
  return { ...node, sets, run };
}

test.each([10, 100])("a node among %d sets asks its own writer and one other a second", (count) => {
  const { served, sets, run } = amongSets(count);
  const asked = run(100_000);
  expect([asked.length, asked.filter((slot) => slot === 0).length]).toEqual([200, 100]);
  expect(new Set(asked).size).toBe(count);
  expect(sets.every((set) => served.isServed(set))).toBe(true);
});

test("a set serves from the moment at which it gets its first slot", () => {
  const { served, sets, run, topology } = amongSets(3);
  const empty = { ...sets[2]!, epoch: 2, slots: [] };
  topology.update(new Topology(2, [sets[0]!, sets[1]!, empty]));
  run(10_000);
  const grown = { ...empty, slots: [{ start: 2, end: 2 }] };
  topology.update(new Topology(3, [sets[0]!, sets[1]!, grown]));
  expect(served.unservedMs(grown)).toBe(0);
});

test.each(["its link", "its session"])("a writer that loses %s is asked out of turn", (what) => {
  const { served, sets, run, links, topology } = amongSets(100);
  run(10_000);
  if (what === "its link") links.delete("99");
  else sets[99] = { ...sets[99]!, writer: { ...nodeOf("99"), health: "fail" } };
  topology.update(new Topology(2, sets));
  expect(run(1000, FOLLOWS)).toContain(99);
  expect(sets.slice(98).map((set) => served.isServed(set))).toEqual([true, false]);
});
