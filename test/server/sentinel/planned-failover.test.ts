/** SENTINEL FAILOVER asks the right replica, once, and passes its refusal on. */
import { expect, test } from "bun:test";
import type { TopologyNode } from "../../../src/cluster/topology.ts";
import type { ForwardOutcome, ForwardUnit, RoutedNode } from "../../../src/routing/forward-unit.ts";
import { PlannedFailover } from "../../../src/server/sentinel/planned-failover.ts";
import type { MonitoredReplica, MonitoredSet } from "../../../src/server/sentinel/sentinel-view.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const IN_PROGRESS = "INPROG Failover already in progress";

function instance(nodeId: string, priority = 100): MonitoredReplica {
  return { nodeId, host: "127.0.0.1", port: 1, isDown: false, isLearner: false, priority };
}

const SET: MonitoredSet = {
  name: "mymaster",
  master: instance("a"),
  isServed: true,
  epoch: 1,
  writeQuorum: 2,
  replicas: [instance("b"), instance("c")],
  sentinels: [],
};

/** At the writer "a", whose replica "c" has more of the log than "b". */
function start(...outcomes: ForwardOutcome[]) {
  const asked: string[] = [];
  const replicas = ["b", "c"].map((nodeId, durable) => ({ nodeId, durable, state: "online" }));
  const node = {
    id: "a",
    topology: { value: { nodes: [{ id: "b" }, { id: "c" }] } },
    replication: { status: () => ({ replicas }) },
    forwarder: {
      forward({ id }: TopologyNode, [unit]: ForwardUnit[]) {
        asked.push(id);
        unit!.settle(outcomes.shift() ?? { kind: "reply", bytes: Buffer.from("+OK\r\n") });
      },
    },
  };
  const clock = new SimulatedClock(0);
  return { asked, clock, failover: new PlannedFailover(node as unknown as RoutedNode, clock) };
}

test("a failover goes to the most advanced replica, and is in progress until its epoch or its time has ended", async () => {
  const { asked, clock, failover } = start();
  expect(await failover.begin(SET)).toBeUndefined();
  expect(await failover.begin(SET)).toBe(IN_PROGRESS);
  clock.advance(5000);
  expect(await failover.begin(SET)).toBeUndefined();
  expect(await failover.begin({ ...SET, epoch: 2, isServed: false })).toBe(IN_PROGRESS);
  expect(await failover.begin({ ...SET, epoch: 2 })).toBeUndefined();
  expect(asked).toEqual(["c", "c", "c"]);
});

test("a failover takes neither a learner nor a replica that is down", async () => {
  const { asked, failover } = start();
  const replicas = [
    { ...instance("b"), isLearner: true },
    { ...instance("c"), isDown: true },
  ];
  expect(await failover.begin({ ...SET, replicas })).toBe(
    "NOGOODSLAVE No suitable replica to promote",
  );
  expect(asked).toEqual([]);
});

test("a failover that the replica refuses or does not answer is an error, and may be repeated", async () => {
  const refusal = "CLUSTERDOWN the coordinator cannot be reached now";
  const { failover } = start(
    { kind: "reply", bytes: Buffer.from(`-${refusal}\r\n`) },
    { kind: "unknown" },
  );
  expect(await failover.begin(SET)).toBe(refusal);
  expect(await failover.begin(SET)).toContain("did not answer");
  expect(await failover.begin(SET)).toBeUndefined();
});

test.each([
  [1, 100, ["b"]],
  [100, 0, ["b"]],
  [0, 0, []],
])("with the priorities %d and %d a failover asks %j", async (ofB, ofC, expected) => {
  const { asked, failover } = start();
  const problem = await failover.begin({
    ...SET,
    replicas: [instance("b", ofB), instance("c", ofC)],
  });
  expect(asked).toEqual(expected);
  expect(problem?.split(" ")[0]).toBe(expected.length === 0 ? "NOGOODSLAVE" : undefined);
});
