/** Who becomes the writer when the writer's disk is nearly full. */
import { expect, test } from "bun:test";
import { FullDiskHandover, type FullDiskOptions } from "../../../src/app/node/full-disk.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { Topology, type TopologyNode } from "../../../src/cluster/topology.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

function nodeOf(id: string): TopologyNode {
  return { id, host: id, port: 1, peerPort: 2, hostname: "", health: "online" };
}

/** The writer w of a set with replicas; `full` names those whose disks are. `durable`: what each replica has. `last` has priority 0. */
function start(full: Set<string>, durable: Readonly<Record<string, number>>, last = "") {
  const clock = new SimulatedClock(0);
  const replicas = Object.keys(durable);
  const shape = { slots: [{ start: 0, end: 1023 }], writeQuorum: 2, isDraining: false };
  const set = { id: "set", epoch: 1, writer: nodeOf("w"), replicas: replicas.map(nodeOf) };
  const handovers: unknown[] = [];
  const housekeeping = {
    get refusal() {
      return full.has("w") ? "MISCONF" : undefined;
    },
  };
  const peers = replicas.map((nodeId) => ({ nodeId, durable: durable[nodeId] }));
  const announced: boolean[] = [];
  const nodes = new Map([[last, { zone: "", machine: "", isPresent: true, priority: 0 }]]);
  const layout = { sets: [], nodes };
  const node = {
    candidacy: { setFull: (isFull: boolean) => announced.push(isFull) },
    identity: { nodeId: "w" },
    document: { members: ["w", ...replicas].map((nodeId) => ({ nodeId, incarnation: 1 })) },
    member: { isServing: true, status: () => ({ peers }) },
    store: { housekeeping },
    topology: new CurrentTopology(
      new Topology(1, [{ ...set, ...shape }], undefined, [], () => layout),
    ),
    handOver: (successor: string) => Promise.resolve(handovers.push(successor) > 0),
  };
  const handover = new FullDiskHandover({
    node: node as unknown as FullDiskOptions["node"],
    forwarder: {
      forward: (to, [unit]) => {
        const status = full.has(to.id) ? "err" : "ok";
        const bytes = Buffer.from(`$9\r\naof_last_write_status:${status}\r\n`);
        unit!.settle({ kind: "reply", bytes });
      },
      abandon: () => undefined,
    },
    ...{ clock, logger: createLogger({ level: "nothing", file: "" }) },
    onFatal: (error) => {
      throw error;
    },
  });
  const pass = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += 1000) {
      clock.advance(1000);
      await Bun.sleep(0);
    }
  };
  return { handover, handovers, pass, announced };
}

test("the furthest replica that has room becomes the writer", async () => {
  const { handovers, pass } = start(new Set(["w", "b"]), { a: 5, b: 9, c: 7 });
  await pass(4000);
  expect(handovers).toEqual(["c"]);
});

test("the role stays while no replica has room, and while the writer has", async () => {
  for (const full of [new Set(["w", "a"]), new Set(["a"])]) {
    const { handovers, pass } = start(full, { a: 5 });
    await pass(20_000);
    expect(handovers).toEqual([]);
  }
});

test("a replica with priority 0 becomes the writer only if no other one has room", async () => {
  for (const [full, successor] of [
    [["w"], "a"],
    [["w", "a"], "b"],
  ] as const) {
    const { handovers, pass } = start(new Set(full), { a: 5, b: 9 }, "b");
    await pass(4000);
    expect(handovers).toEqual([successor]);
  }
});

test("a node withdraws as a candidate while it is full, before it hands over", async () => {
  const full = new Set(["w"]);
  const { announced, handovers, pass } = start(full, { a: 5 });
  await pass(2000);
  expect([announced, handovers]).toEqual([[true], []]);
  full.clear();
  await pass(2000);
  expect(announced).toEqual([true, false]);
});
