/** Sets that go on without members that are gone for good (take-over.ts), and what becomes of one that comes back after all. */
import { expect, test } from "bun:test";
import { takenOver } from "../../../src/cluster/operator/take-over.ts";
import { AbstractCluster } from "./abstract-cluster.ts";
import type { AbstractNode } from "./abstract-node.ts";

const SEEDS = 20;
const PATIENCE_MS = 60_000;

/** Clusters of that shape, each with a writer, and all that it has acknowledged on every member's disk. */
function* clusters(members: number, writeQuorum: number, nodes: number) {
  for (let seed = 1, found = 0; found < SEEDS; seed++) {
    const cluster = new AbstractCluster(seed);
    const { document } = cluster.coordinator;
    if (document.members.length !== members || document.writeQuorum !== writeQuorum) continue;
    if (cluster.nodes.length !== nodes) continue;
    found++;
    for (const node of cluster.nodes) node.start();
    const writer = serving(cluster, seed);
    writer.write(3);
    const own = cluster.nodes.slice(0, members);
    const { length } = writer.frames;
    until(cluster, seed, () => own.every(({ durable }) => durable >= length));
    yield { cluster, seed, writer, others: own.filter((node) => node !== writer) };
  }
}

function until(cluster: AbstractCluster, seed: number, isDone: () => boolean): void {
  cluster.scheduler.run(cluster.scheduler.now + PATIENCE_MS, isDone);
  if (!isDone()) throw new Error(`seed ${seed}: ${cluster.describe()}`);
}

function serving(cluster: AbstractCluster, seed: number): AbstractNode {
  const find = () => cluster.nodes.find(({ member }) => member?.isServing === true);
  until(cluster, seed, () => find() !== undefined);
  return find()!;
}

function takeOverWithout({ coordinator }: AbstractCluster, gone: AbstractNode, left: AbstractNode) {
  const { document, version } = coordinator;
  const { nodeId, incarnation } = left;
  coordinator.apply(takenOver(document, [{ nodeId, incarnation }], [gone.nodeId]), version);
}

/** As formation.ts does it with a node that is in no set. */
function join({ coordinator }: AbstractCluster, { nodeId, incarnation }: AbstractNode): void {
  const { document, version } = coordinator;
  const learners = [...document.learners, { nodeId, incarnation }];
  coordinator.apply({ ...document, learners }, version);
}

test("a writer that was given up and comes back takes no role, and drops what it alone has", () => {
  for (const { cluster, seed, writer: gone, others } of clusters(2, 1, 2)) {
    const left = others[0]!;
    left.crash();
    gone.write(3);
    // Synced, but not answered.
    gone.disk.durable = gone.frames.length;
    gone.crash();
    const alone = gone.frames.at(-1)!;
    // Messages may be that late.
    cluster.scheduler.run(cluster.scheduler.now + 6000);
    left.start();
    cluster.scheduler.run(cluster.scheduler.now + 10_000);
    expect(left.member!.role).toBe("replica");
    takeOverWithout(cluster, gone, left);
    expect(serving(cluster, seed)).toBe(left);

    gone.start();
    cluster.scheduler.run(cluster.scheduler.now + 10_000);
    expect(gone.member!.role).toBe("replica");
    expect(gone.frames).toContain(alone);
    join(cluster, gone);
    left.write(1);
    until(cluster, seed, () => cluster.coordinator.document.members.length === 2);
    until(cluster, seed, () => gone.commit === left.commit);
    expect(gone.frames).not.toContain(alone);
  }
});

test("one of three, with a write quorum of two, goes on once a new node has taken a lost one's place", () => {
  for (const { cluster, seed, writer, others } of clusters(3, 2, 4)) {
    const [left, lost] = others as [AbstractNode, AbstractNode];
    for (const node of [writer, lost]) node.crash();
    takeOverWithout(cluster, writer, left);
    cluster.scheduler.run(cluster.scheduler.now + 10_000);
    expect(left.member!.isServing).toBe(false);
    join(cluster, cluster.nodes[3]!);
    expect(serving(cluster, seed)).toBe(left);
  }
});

test("a writer that nobody saw while its set was taken over is seen again", () => {
  for (const { cluster, seed, writer } of clusters(3, 2, 3)) {
    const { document, version } = cluster.coordinator;
    cluster.coordinator.apply({ ...document, phase: "RECOVERING" }, version);
    until(cluster, seed, () => cluster.coordinator.document.phase === "ACTIVE");
    expect([cluster.coordinator.document.epoch, writer.member!.isServing]).toEqual([
      document.epoch,
      true,
    ]);
  }
});
