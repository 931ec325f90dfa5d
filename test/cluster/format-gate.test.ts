/** The gate among nodes of four releases, of which the last three and their formats are made up. */
import { expect, test } from "bun:test";
import { FORMATS } from "../../src/base/record/formats.ts";
import { CurrentTopology } from "../../src/cluster/current-topology.ts";
import { FormatGate, refusalOfFormat, whyNotFinalize } from "../../src/cluster/format-gate.ts";
import type { Message } from "../../src/cluster/replication/message.ts";
import { Topology, type TopologyNode, type TopologySet } from "../../src/cluster/topology.ts";
import { TraceLogger } from "../sim/cluster/trace-logger.ts";

const VERSIONS = ["0.1.0", "20.0.0", "30.0.0", "40.0.0"];
const TABLE = [
  FORMATS[0]!,
  { format: 2, since: "20.0.0", brings: "twos" },
  { format: 3, since: "30.0.0", brings: "threes" },
  { format: 4, since: "40.0.0", brings: "fours" },
];
const ALL = [1, 2, 3, 4];

/** The node "n2" reads format 2. */
function nodeOf(format: number, health: TopologyNode["health"] = "online"): TopologyNode {
  const address = { host: "h", port: format, peerPort: 9, hostname: "" };
  return { id: `n${format}`, ...address, health, version: VERSIONS[format - 1]! };
}

function setOf(id: string, [writer, ...replicas]: TopologyNode[]): TopologySet {
  return { id, epoch: 1, writer, replicas, slots: [], isDraining: false, writeQuorum: 1 };
}

function gateOf(nodeId: string, logFormat: number, sets: TopologySet[]) {
  const lines: string[] = [];
  const topology = new CurrentTopology(new Topology(1, sets));
  const logger = new TraceLogger((line) => lines.push(line));
  const gate = new FormatGate({
    nodeId,
    topology,
    logger,
    logFormat: () => logFormat,
    formats: TABLE,
  });
  return { gate, topology, lines };
}

test("a format is refused for an older node of any set, even a failed one, and for a spare that is present", () => {
  const refusal = (format: number, member: TopologyNode, spare: TopologyNode) => {
    const sets = [setOf("a", [nodeOf(4)]), setOf("b", [member])];
    return refusalOfFormat(new Topology(1, sets, undefined, [spare]), format, TABLE)?.reply;
  };
  expect(refusal(3, nodeOf(3), nodeOf(2))).toBe(
    "ERR a node of the cluster runs dkv 20.0.0, which has no threes: upgrade it first (node n2 at h:2)",
  );
  expect(refusal(2, nodeOf(3), nodeOf(2))).toBeUndefined();
  expect(refusal(3, nodeOf(3), nodeOf(2, "fail"))).toBeUndefined();
  expect(refusal(4, nodeOf(3, "fail"), nodeOf(2, "fail"))).toContain("no fours");
});

test("refusals for a node that is gone name the command that removes it", () => {
  const sets = [setOf("a", [nodeOf(4)]), setOf("b", [nodeOf(3), nodeOf(2, "fail")])];
  const advice = "upgrade it first, or CLUSTER FORGET it if it is gone for good";
  expect(refusalOfFormat(new Topology(1, sets), 3, TABLE)?.reply).toContain(advice);
  expect(gateOf("n4", 3, sets).gate.whyNoMove("a", "b")).toEndWith(advice);
});

test("FINALIZE is refused while a node of any set is older, or is down", () => {
  const refusal = (other: TopologyNode) =>
    whyNotFinalize(new Topology(1, [setOf("a", [nodeOf(4)]), setOf("b", [other])]));
  expect(refusal(nodeOf(3))).toBeUndefined();
  expect(refusal(nodeOf(1))).toBe("ERR node n1 at h:1 runs dkv 0.1.0: upgrade it first");
  expect(refusal(nodeOf(3, "fail"))).toStartWith("ERR node n3 at h:3 is down: start it");
});

test("FINALIZE does not wait for a spare that is down", () => {
  const sets = [setOf("a", [nodeOf(4)])];
  expect(whyNotFinalize(new Topology(1, sets, undefined, [nodeOf(2, "fail")]))).toBeUndefined();
});

test.each(ALL)(
  "a log of format %d goes to the nodes that read it, and to no unknown one",
  (format) => {
    const nodes = ALL.map((each) => nodeOf(each));
    const { gate, lines } = gateOf("n4", format, [setOf("a", nodes)]);
    for (let round = 0; round < 2; round++)
      expect(ALL.filter((each) => gate.maySendTo(`n${each}`))).toEqual(ALL.slice(format - 1));
    expect(gate.maySendTo("unknown")).toBe(format === 1);
    expect(lines.length).toBe(format - 1);
  },
);

test("an older node gets no appends, hears that frames cannot be fetched, and gets them after its upgrade", () => {
  const { gate, topology } = gateOf("n3", 3, [setOf("a", [nodeOf(3), nodeOf(2)])]);
  const sent: unknown[] = [];
  const peers = gate.guard({
    send: (_, message, frames) => sent.push([message, frames?.length]) > 0,
  });
  const frames = { epoch: 2, previous: { epoch: 1, index: 4 }, runs: [{ epoch: 1, first: 5 }] };
  const append = { type: "append", ...frames, last: 6 } as unknown as Message;
  const reply = { type: "fetch-reply", isAvailable: true, ...frames, last: 6 } as const;
  const seal = { type: "seal", epoch: 2 } as const;
  expect(peers.send("n2", append, new Uint8Array(8))).toBe(true);
  peers.send("n2", reply, new Uint8Array(8));
  peers.send("n2", seal, undefined);
  expect(sent.splice(0)).toEqual([
    [{ ...reply, isAvailable: false, runs: [], last: 4 }, 0],
    [seal, undefined],
  ]);
  topology.update(new Topology(2, [setOf("a", [nodeOf(3), { ...nodeOf(4), id: "n2" }])]));
  peers.send("n2", append, new Uint8Array(8));
  expect(sent).toEqual([[append, 8]]);
});

test("a move is judged by the source's log at its nodes, and by its writer's version elsewhere", () => {
  const sets = [setOf("a", [nodeOf(3)]), setOf("b", [nodeOf(4), nodeOf(2)])];
  const problem = "node n2 at h:2 runs dkv 20.0.0, which cannot read format 3: upgrade it first";
  expect(gateOf("n3", 2, sets).gate.whyNoMove("a", "b")).toBeUndefined();
  expect(gateOf("n3", 3, sets).gate.whyNoMove("a", "b")).toBe(problem);
  expect(gateOf("n4", 1, sets).gate.whyNoMove("a", "b")).toBe(problem);
  expect([2, 3].map((format) => gateOf("n3", format, sets).gate.maySendToSet("b"))).toEqual([
    ...[true, false],
  ]);
});
