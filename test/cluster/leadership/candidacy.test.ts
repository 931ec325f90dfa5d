/** The priority that a node announces, and when and to which member a primary hands over. */
import { expect, mock, test } from "bun:test";
import { createLogger } from "../../../src/base/logger.ts";
import type { LayoutNode } from "../../../src/base/placement/failure-domains.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { Candidacy, type HandoverCause } from "../../../src/cluster/leadership/candidacy.ts";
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

const PRESENT = { zone: "", machine: "", isPresent: true };
const SPREADING = { reason: "spreading", timeoutMs: 1000, retryMs: 30_000 } as const;

/** The node "a". Its handovers have no effect. `other` describes "b". */
function start(priority: number, isManualOnly = false, other: Partial<LayoutNode> = {}) {
  const clock = new SimulatedClock(0);
  const logger = createLogger({ level: "nothing", file: "" });
  const warnings: unknown[] = [];
  logger.warn = (_, text) => warnings.push(text);
  const nodes = new Map<string, LayoutNode>([
    ["b", { ...PRESENT, ...other }],
    ["c", PRESENT],
  ]);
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
    successors: ["b"],
  };
  const handovers: number[] = [];
  const successors: unknown[] = [];
  const member = {
    status: () => status as MemberStatus,
    handOver: (successor?: string) => {
      handovers.push(clock.monotonicMs());
      successors.push(successor);
    },
  };
  const serve = (epoch = 2) => candidacy.beginTerm(member, epoch);
  return { candidacy, clock, status, serve, handovers, successors, warnings, announced };
}

test("a writer with priority 0 warns, and hands over once a successor is ready", () => {
  const { clock, status, serve, handovers, warnings } = start(0);
  status.successors = [];
  serve();
  clock.advance(10_000);
  Object.assign(status, { successors: ["b"], admission: "paused" });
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
  candidacy.report("full disk", true);
  candidacy.report("full disk", false);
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

test.each([
  ["full disk", 0],
  ["corrupt disk", 0],
  ["stalled disk", 60_000],
  ["lossy links", 60_000],
] as const)("the trouble %j counts for %d ms after it last held", (trouble, probationMs) => {
  const { candidacy, clock, announced } = start(7);
  candidacy.report(trouble, true);
  clock.advance(100_000);
  candidacy.report(trouble, true);
  const lastMs = clock.monotonicMs();
  for (let look = 0; look < 100 && candidacy.has(trouble); look++) {
    if (look > 0) clock.advance(1000);
    candidacy.report(trouble, false);
  }
  expect([clock.monotonicMs() - lastMs, announced]).toEqual([probationMs, [0, 7]]);
});

test("a node announces 0 until the last of its troubles has ended", () => {
  const { candidacy } = start(7);
  candidacy.report("full disk", true);
  candidacy.report("corrupt disk", true);
  expect(candidacy.request(DOCUMENT)).toContain("is corrupt");
  candidacy.report("corrupt disk", false);
  expect(candidacy.priority).toBe(0);
});

test.each<[HandoverCause, Partial<LayoutNode>, string[]]>([
  [{ reason: "corrupt disk" }, {}, ["b"]],
  [{ reason: "corrupt disk" }, { isPresent: false }, ["c"]],
  [{ reason: "full disk", among: ["c", "b"] }, {}, ["b"]],
  [{ reason: "full disk", among: ["c"] }, {}, ["c"]],
  [{ reason: "full disk", among: ["b"] }, { priority: 0 }, ["b"]],
  [{ reason: "full disk", among: ["d"] }, {}, []],
  [{ ...SPREADING, among: ["c", "b"] }, {}, ["c"]],
  [{ ...SPREADING, among: ["b"] }, { priority: 0 }, []],
])("for %j, with b and c ready and b at %j, the role goes to %j", (handover, other, chosen) => {
  const { candidacy, status, serve, successors } = start(100, false, other);
  status.successors = ["b", "c"];
  serve();
  candidacy.handOver(handover);
  expect(successors).toEqual(chosen);
});

test("failed spreading delays only spreading, and a failure for one trouble delays all others", () => {
  const { candidacy, clock, serve, handovers } = start(100);
  serve();
  for (const handover of [
    { ...SPREADING, among: ["b"] },
    { reason: "stalled disk" },
    { reason: "full disk", among: ["b"] },
    { reason: "lossy links" },
    { ...SPREADING, among: ["b"] },
  ] as const) {
    candidacy.handOver(handover);
    clock.advance(1000);
  }
  expect(handovers).toEqual([0, 1000, 3000]);
});

test.each([
  [{}, "b"],
  [{ priority: 0 }, "c"],
])("a primary resigns by priority and then by log: with b at %j to %s", (other, successor) => {
  const { candidacy } = start(100, false, other);
  const resign = mock();
  const among = [
    { nodeId: "c", matched: 5, mayLead: true },
    { nodeId: "b", matched: 9, mayLead: true },
  ];
  candidacy.resign({ resign }, among);
  expect([resign.mock.calls, candidacy.priority]).toEqual([[[successor]], 0]);
});
