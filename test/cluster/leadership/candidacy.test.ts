/** A writer of last resort gives its role away, and no other writer does. */
import { expect, test } from "bun:test";
import { createLogger } from "../../../src/base/logger.ts";
import type { LayoutNode } from "../../../src/base/placement/failure-domains.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { Candidacy } from "../../../src/cluster/leadership/candidacy.ts";
import type { SetState } from "../../../src/cluster/replication/document-register.ts";
import type { MemberStatus } from "../../../src/cluster/replication/member-status.ts";
import { Topology } from "../../../src/cluster/topology.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const DOCUMENT: SetState = {
  id: "set",
  epoch: 1,
  phase: "ACTIVE",
  writer: "b",
  claim: "old",
  members: ["a", "b"].map((nodeId) => ({ nodeId, incarnation: 1 })),
  writeQuorum: 2,
  replicationFactor: 2,
  learners: [],
};

/** The node "a". Its handovers to "b" have no effect. */
function start(priority: number, isManualOnly = false, other: Partial<LayoutNode> = {}) {
  const clock = new SimulatedClock(0);
  const logger = createLogger({ level: "nothing", file: "" });
  const warnings: unknown[] = [];
  logger.warn = (_, text) => warnings.push(text);
  const nodes = new Map([["b", { zone: "", machine: "", isPresent: true, ...other }]]);
  const announced: number[] = [];
  const candidacy: Candidacy = new Candidacy({
    clock,
    logger,
    topology: new CurrentTopology(new Topology(1, [], undefined, [], () => ({ sets: [], nodes }))),
    preference: { priority, isManualOnly },
    onPriority: () => announced.push(candidacy.priority),
  });
  const status: { -readonly [Key in keyof MemberStatus]?: MemberStatus[Key] } = {
    admission: "accept",
    successor: "b",
  };
  const handovers: number[] = [];
  const member = {
    status: () => status as MemberStatus,
    handOver: () => handovers.push(clock.monotonicMs()),
  };
  const serve = (epoch = 2) => candidacy.beginTerm(member, epoch);
  return { candidacy, clock, status, serve, handovers, warnings, announced };
}

test("a writer with priority 0 warns, and hands over once a successor is ready", () => {
  const { clock, status, serve, handovers, warnings } = start(0);
  status.successor = undefined;
  serve();
  clock.advance(10_000);
  Object.assign(status, { successor: "b", admission: "paused" });
  clock.advance(10_000);
  status.admission = "accept";
  clock.advance(500);
  expect(handovers).toEqual([20_500]);
  expect(warnings).toEqual([expect.stringContaining("replica-priority 0")]);
});

test.each<[number, Partial<LayoutNode>]>([
  [0, { priority: 0 }],
  [0, { isPresent: false }],
  [100, { priority: 1 }],
])("a writer with priority %d keeps its role beside %j", (priority, other) => {
  const { clock, serve, handovers } = start(priority, false, other);
  serve();
  clock.advance(60_000);
  expect(handovers).toEqual([]);
});

test("handovers that fail become rare, also if the role comes back, until one succeeds", () => {
  const { candidacy, clock, serve, handovers } = start(0);
  for (let second = 0; second < 20; second++) {
    serve();
    clock.advance(500);
    clock.advance(500);
    candidacy.endTerm();
    candidacy.onDocument({ ...DOCUMENT, writer: "a" });
  }
  candidacy.onDocument(DOCUMENT);
  serve();
  clock.advance(500);
  expect(handovers).toEqual([500, 2500, 6500, 14_500, 20_500]);
});

test("a writer hands over when its priority becomes 0, but not while it stops", () => {
  const { candidacy, clock, serve, handovers } = start(100);
  serve();
  candidacy.configure({ priority: 0, isManualOnly: false });
  clock.advance(500);
  candidacy.withdraw();
  clock.advance(60_000);
  expect(handovers).toEqual([500]);
});

test("a node announces 0 while it is full, manual only, or stops", () => {
  const { candidacy, announced } = start(7);
  candidacy.setFull(true);
  candidacy.setFull(false);
  candidacy.configure({ priority: 7, isManualOnly: true });
  candidacy.configure({ priority: 8, isManualOnly: false });
  candidacy.withdraw();
  expect(announced).toEqual([0, 7, 0, 8, 0]);
});

test("a node with priority 0 refuses to ask for the role, unless no member has another", () => {
  expect(start(0).candidacy.request(DOCUMENT)).toContain("replica-priority 0");
  expect(start(0, false, { priority: 0 }).candidacy.request(DOCUMENT)).toBeUndefined();
});

test.each([
  [2, []],
  [3, [500]],
])("a manual-only node that asks for epoch 2 and serves %d hands over at %j", (epoch, times) => {
  const { candidacy, clock, serve, handovers } = start(100, true);
  expect(candidacy.request(DOCUMENT)).toBeUndefined();
  serve(epoch);
  clock.advance(500);
  expect(handovers).toEqual(times);
});
