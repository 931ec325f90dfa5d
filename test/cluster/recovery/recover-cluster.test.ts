/** Runs of a recovery against an ensemble in memory: interrupted, and overtaken. The nodes are made up, and each batch has one operation. */
import { expect, test } from "bun:test";
import type { Coordinator } from "../../../src/cluster/coordination/coordinator.ts";
import {
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../../../src/cluster/coordination/documents.ts";
import type { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import { childrenOf } from "../../../src/cluster/coordination/memory-tree.ts";
import {
  CLUSTER_PATH,
  GIVEN_UP_PATH,
  NODES_PATH,
  SETS_PATH,
  setPath,
} from "../../../src/cluster/coordination/paths.ts";
import type { NodeReport, RecoverableNode } from "../../../src/cluster/orphan/node-report.ts";
import {
  type RecoveryOptions,
  recoverCluster,
} from "../../../src/cluster/recovery/recover-cluster.ts";
import { CoordinatedWorld } from "../node/coordinated-world.ts";
import { ALL_SLOTS, idOf, NO_WISH, reportsOf, setId, setOf } from "./reports.ts";

const SET_OF_THREE = reportsOf([setOf(0, [1, 2, 3], ALL_SLOTS)]);
const TWO_SETS = reportsOf([
  setOf(0, [1], [{ start: 0, end: 99 }]),
  setOf(1, [2], [{ start: 100, end: 1023 }]),
]);

function recoverable(first: NodeReport): RecoverableNode {
  let report = first;
  return {
    report: async () => report,
    fence(epoch) {
      report = { ...report, promisedEpoch: Math.max(epoch, report.promisedEpoch) };
      return Promise.resolve(report);
    },
  };
}

class RecoveryWorld extends CoordinatedWorld {
  readonly nodes: RecoverableNode[];

  constructor(reports: readonly NodeReport[]) {
    super(1);
    this.nodes = reports.map(recoverable);
  }

  session(): MemoryCoordinator {
    const coordinator = this.connect();
    this.until("connected", () => coordinator.session.state === "connected");
    return coordinator;
  }

  /** Returns a session that ends the run in place of its multi number `count`. */
  endingAt(count: number): Coordinator {
    const coordinator = this.session();
    const multi = coordinator.multi.bind(coordinator);
    let left = count;
    coordinator.multi = (operations) =>
      --left === 0 ? Promise.reject(new Error("interrupted")) : multi(operations);
    return coordinator;
  }

  begin(options: Partial<RecoveryOptions> = {}) {
    const { clock, nodes } = this;
    const { coordinator = this.session() } = options;
    return recoverCluster({ coordinator, clock, nodes, wish: NO_WISH, batchBytes: 1, ...options });
  }

  run(options: Partial<RecoveryOptions> = {}) {
    return this.settled(this.begin(options));
  }

  /** Begins a run that rests after its fence. Returns a function that lets it end. */
  pausedRun() {
    const gate = Promise.withResolvers<void>();
    let isPaused = false;
    const run = this.begin({
      approve(_, isFenced) {
        isPaused = isFenced;
        return isFenced ? gate.promise : undefined;
      },
    });
    this.until("fenced", () => isPaused);
    return () => {
      gate.resolve();
      return this.settled(run);
    };
  }

  get hasCluster(): boolean {
    return this.ensemble.view.has(CLUSTER_PATH);
  }

  get setCount(): number {
    return childrenOf(this.ensemble.view, SETS_PATH).length;
  }

  set(at: number): ReplicaSetDocument {
    const path = setPath(setId(at));
    return replicaSetDocument.parse(path, this.ensemble.view.get(path)!.data);
  }
}

test("a run that ends between two batches leaves no cluster, and the next one replaces its documents", () => {
  const world = new RecoveryWorld(TWO_SETS);
  expect(() => world.run({ coordinator: world.endingAt(2) })).toThrow("interrupted");
  expect([world.hasCluster, world.setCount]).toEqual([false, 1]);
  const wish = { ...NO_WISH, without: [setId(0)] };
  expect(world.run({ nodes: world.nodes.slice(1), wish }).kind).toBe("plan");
  expect([world.hasCluster, world.setCount]).toEqual([true, 1]);
  expect(() => world.run()).toThrow("ZooKeeper has this cluster");
});

test("a recovery gives up no writes of a set that has all of its members", () => {
  const reports = reportsOf([
    setOf(0, [1, 2, 3], [{ start: 0, end: 99 }]),
    setOf(1, [4, 5, 6], [{ start: 100, end: 1023 }]),
  ]);
  const world = new RecoveryWorld(reports.slice(0, 4));
  const wish = { ...NO_WISH, without: [idOf(5), idOf(6)] };
  expect(world.run({ wish })).toMatchObject({ kind: "plan", losses: [expect.any(String)] });
  expect(childrenOf(world.ensemble.view, GIVEN_UP_PATH)).toEqual([setId(1)]);
});

test("a run that was overtaken writes no batch", () => {
  const world = new RecoveryWorld(TWO_SETS);
  const first = world.pausedRun();
  const second = world.pausedRun();
  expect(first).toThrow("another recovery has begun");
  expect([world.hasCluster, world.setCount]).toEqual([false, 0]);
  expect(second().kind).toBe("plan");
  expect([world.hasCluster, world.setCount]).toEqual([true, 2]);
});

test("a late run leaves the documents of the run that has overtaken it", () => {
  const world = new RecoveryWorld(SET_OF_THREE);
  const late = world.pausedRun();
  world.run({ nodes: world.nodes.slice(0, 2) });
  expect(late).toThrow("ZooKeeper has this cluster");
  expect(world.set(0).members).toHaveLength(2);
});

test("the fence of an interrupted run does not make an absent replica necessary", () => {
  const world = new RecoveryWorld(SET_OF_THREE.slice(0, 2));
  for (const _ of [1, 2])
    expect(() => world.run({ coordinator: world.endingAt(1) })).toThrow("interrupted");
  expect(world.run()).toMatchObject({ kind: "plan", losses: [] });
  expect(world.set(0).epoch).toBe(1_000_000);
});

test("the fence of an interrupted run does not hide the claim of an absent node", () => {
  const [writer, replica, claimant] = SET_OF_THREE;
  const world = new RecoveryWorld([writer!, { ...replica!, promisedEpoch: 2 }, claimant!]);
  expect(() => world.run({ coordinator: world.endingAt(1) })).toThrow("interrupted");
  expect(world.run({ nodes: world.nodes.slice(0, 2) })).toMatchObject({
    refusals: [{ problem: expect.stringContaining("may have become its primary") }],
  });
});

test("the documents follow the logs as they are after the fence", () => {
  const world = new RecoveryWorld(SET_OF_THREE);
  const longer = { ...SET_OF_THREE[2]!, last: { epoch: 1, index: 2 } };
  world.nodes[2] = { ...world.nodes[2]!, fence: recoverable(longer).fence };
  world.run();
  expect(world.set(0).writer).toBe(longer.node.id);
});

test("a node that has promised more than the fence ends the run", () => {
  const world = new RecoveryWorld(SET_OF_THREE);
  const ahead = recoverable({ ...SET_OF_THREE[2]!, promisedEpoch: 2_000_000 });
  world.nodes[2] = { ...world.nodes[2]!, fence: ahead.fence };
  expect(() => world.run()).toThrow("another recovery has begun");
  expect(world.hasCluster).toBe(false);
});

test("another cluster at the path is refused before any node is fenced", () => {
  const world = new RecoveryWorld(SET_OF_THREE);
  world.createCluster("d".repeat(40));
  expect(() => world.run()).toThrow("another cluster at this path");
  expect(world.settled(world.nodes[0]!.report()).promisedEpoch).toBe(1);
});

test("each holder of the users has a document, so that a change of users waits for it", () => {
  const ids = [1, 2, 3].map(idOf);
  const holders = ids.map((nodeId) => ({ nodeId, witnesses: [] }));
  const users = { format: 1 as const, version: 1, usersVersion: 1, users: [], holders };
  const world = new RecoveryWorld(SET_OF_THREE.slice(0, 2).map((each) => ({ ...each, users })));
  expect(() => world.run({ coordinator: world.endingAt(5) })).toThrow("interrupted");
  expect(world.run().kind).toBe("plan");
  expect(childrenOf(world.ensemble.view, NODES_PATH)).toEqual(ids);
});
