/** Which slots a replica may show, with the writers of a static cluster to ask. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { SlotArrivals } from "../../src/routing/slot-arrivals.ts";
import { until } from "../support/dkv-cluster.ts";
import { StaticCluster } from "../support/static-cluster.ts";

const OWN = 0;
const COMING = 1000;

let cluster: StaticCluster;
let arrivals: SlotArrivals;
let applied: number;
let servesStale: boolean;
/** The number of times that the replica has compared its log with an answer. */
let looks: number;

const setOffset = (node: number, lastIndex: number) => {
  cluster.nodesOf(0)[node]!.replication.override = { lastIndex };
};
const untilShown = (slot: number) =>
  until("the slot is shown", async () => !arrivals.isAwaited(slot));

async function afterSomeLooks(): Promise<void> {
  const enough = looks + 3;
  await until("the replica has looked", async () => looks >= enough);
}

beforeEach(async () => {
  cluster = await StaticCluster.start({ sets: [3, 1] });
  setOffset(0, 10);
  [applied, looks, servesStale] = [0, 0, false];
  const { id, topology } = cluster.nodesOf(0)[2]!;
  arrivals = new SlotArrivals({
    nodeId: id,
    topology,
    forwarder: cluster.links.forwarderOf(id),
    clock: cluster.clock,
    appliedIndex: () => {
      looks++;
      return applied;
    },
    servesStale: () => servesStale,
  });
});
afterEach(async () => {
  arrivals.stop();
  await cluster.stop();
});

test("a slot that comes is awaited until the replica has applied what its writer had then", async () => {
  applied = 10;
  await untilShown(OWN);
  setOffset(0, 20);
  cluster.move([COMING], 0);
  applied = 19;
  await afterSomeLooks();
  expect([arrivals.isAwaited(OWN), arrivals.isAwaited(COMING)]).toEqual([false, true]);
  setOffset(0, 30);
  applied = 20;
  await untilShown(COMING);
});

test("an answer does not count for a slot that has come after the question, or has been away", async () => {
  await afterSomeLooks();
  setOffset(0, 20);
  cluster.move([OWN + 1], 1);
  cluster.move([COMING, OWN + 1], 0);
  applied = 10;
  await untilShown(OWN);
  await afterSomeLooks();
  expect([arrivals.isAwaited(COMING), arrivals.isAwaited(OWN + 1)]).toEqual([true, true]);
});

test("the next writer is asked again, and a writer awaits nothing", async () => {
  await afterSomeLooks();
  setOffset(1, 5);
  applied = 5;
  cluster.elect(0, 1);
  await untilShown(OWN);
  setOffset(1, 20);
  cluster.move([COMING], 0);
  cluster.elect(0, 2);
  expect(arrivals.isAwaited(COMING)).toBe(false);
});

test("a replica that may serve stale data shows the slots that its set had at its start, and no others", () => {
  cluster.move([COMING], 0);
  expect(arrivals.isAwaited(OWN)).toBe(true);
  servesStale = true;
  expect([arrivals.isAwaited(OWN), arrivals.isAwaited(COMING)]).toEqual([false, true]);
});

test("a replica that becomes plain awaits slot 0 until all slots have arrived", async () => {
  applied = 10;
  await untilShown(OWN);
  setOffset(0, 20);
  cluster.move([COMING], 0);
  cluster.nodesOf(0)[2]!.topology.setMode("plain");
  await afterSomeLooks();
  expect(arrivals.isAwaited(OWN)).toBe(true);
  applied = 20;
  await untilShown(OWN);
});
