/** Simulated sets whose nodes have long turns. The checker watches leases and commits throughout. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { BusyHeartbeats } from "../../../src/cluster/node/busy-heartbeats.ts";
import { decodeMessage, encodeMessage } from "../../../src/cluster/replication/message-codec.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import { SuspicionDetector } from "../../../src/cluster/replication/suspicion.ts";
import type { Link } from "../../../src/cluster/transport/transport.ts";
import { AbstractCluster } from "./abstract-cluster.ts";

setDefaultTimeout(120_000);

const SETTLED_MS = 8000;
const SEEDS = Array.from({ length: 200 }, (_, seed) => seed)
  .filter((seed) => {
    const { members, writeQuorum } = new AbstractCluster(seed).coordinator.document;
    return writeQuorum > 1 && writeQuorum < members.length;
  })
  .slice(0, 6);

/** The time without signs of life: from and to so long after the pause has begun. */
const NO_SILENCE = [0, 0];

/** Turns every pause of a writer into work that advances. */
function repeatHeartbeats(cluster: AbstractCluster, isRenewed = false, silence = NO_SILENCE): void {
  const all = cluster.nodes.map((node) => {
    const heartbeats = new BusyHeartbeats({ monotonicMs: () => cluster.scheduler.now });
    const linkTo = (to: string) =>
      ({
        send: (_: number, [bytes]: Uint8Array[]) =>
          cluster.send(node, to, { message: decodeMessage(bytes!)!, frames: [] }),
      }) as unknown as Link;
    const look = () => {
      const busyMs = cluster.scheduler.now - SETTLED_MS;
      const isSilent = busyMs >= silence[0]! && busyMs < silence[1]!;
      if (node.member?.role === "writer" && !isSilent)
        heartbeats.repeat(0, linkTo, false, isRenewed ? cluster.scheduler.now : 0);
      cluster.scheduler.after(50, look);
    };
    look();
    return [node.nodeId, heartbeats] as const;
  });
  const byNode = new Map(all);
  cluster.onTrace = (_, nodeId, action) => {
    if (action.type === "send")
      byNode.get(nodeId)!.note(action.to, action.message, encodeMessage(action.message, 0));
  };
}

/** Pauses the writer or all other nodes. Returns the time until the next claim; undefined if there is none. */
function claimedAfterMs(
  seed: number,
  who: "busy writer" | "writer of many commands" | "hung writer" | "replicas",
  pauseMs: number,
  silence = NO_SILENCE,
) {
  const cluster = new AbstractCluster(seed);
  const { scheduler, coordinator, checker } = cluster;
  if (who === "busy writer") repeatHeartbeats(cluster, false, silence);
  if (who === "writer of many commands") repeatHeartbeats(cluster, true);
  cluster.startCalm();
  scheduler.run(SETTLED_MS);
  const { epoch, writer } = coordinator.document;
  const isClaimed = () => coordinator.document.epoch > epoch;
  for (const node of cluster.nodes)
    if ((node.nodeId === writer) !== (who === "replicas")) node.pausedUntil = SETTLED_MS + pauseMs;
  scheduler.run(SETTLED_MS + pauseMs, isClaimed);
  const { acknowledged } = checker;
  scheduler.run(SETTLED_MS + pauseMs + 3000, isClaimed);
  if (isClaimed()) return scheduler.now - SETTLED_MS;
  expect(checker.acknowledged).toBeGreaterThan(acknowledged);
  return undefined;
}

test.each(SEEDS)("a busy writer stays, but not in an endless loop (seed %d)", (seed) => {
  expect(claimedAfterMs(seed, "busy writer", 20_000)).toBeUndefined();
  expect(claimedAfterMs(seed, "busy writer", 60_000)).toBeLessThan(32_500);
});

test.each(SEEDS)(
  "a busy writer stays through a collection, but not if it hangs (seed %d)",
  (seed) => {
    expect(claimedAfterMs(seed, "busy writer", 5000, [1000, 2500])).toBeUndefined();
    expect(claimedAfterMs(seed, "busy writer", 5000, [1000, 5000])).toBeLessThan(3500);
  },
);

test.each(SEEDS)("a writer that was busy has its plain timeout again (seed %d)", (seed) => {
  const cluster = new AbstractCluster(seed);
  const { scheduler, coordinator } = cluster;
  repeatHeartbeats(cluster, false, [1000, Infinity]);
  cluster.startCalm();
  scheduler.run(SETTLED_MS);
  const { epoch, writer } = coordinator.document;
  const node = cluster.nodes.find(({ nodeId }) => nodeId === writer)!;
  node.pausedUntil = SETTLED_MS + 1000;
  scheduler.run(SETTLED_MS + 2500);
  expect(coordinator.document.epoch).toBe(epoch);
  node.pausedUntil = SETTLED_MS + 20_000;
  scheduler.run(SETTLED_MS + 3500);
  expect(coordinator.document.epoch).toBeGreaterThan(epoch);
});

const APPENDS = {
  heartbeat: { sequence: 1, sendTime: 0 },
  probe: { sequence: 2, sendTime: 75 },
  next: { sequence: 3, sendTime: 100 },
  late: { sequence: 4, sendTime: 9000 },
  soon: { sequence: 5, sendTime: 13_000 },
  calm: { sequence: 6, sendTime: 14_000 },
};

test.each([
  ["heartbeat probe", true],
  ["heartbeat probe heartbeat", false],
  ["heartbeat heartbeat probe", false],
  ["heartbeat heartbeat next probe", true],
  ["heartbeat heartbeat late soon", false],
  ["heartbeat heartbeat late calm", true],
  ["heartbeat late", true],
])("a second of silence after %p is suspected: %p", (names, isSuspected) => {
  const reports: string[] = [];
  const members = ["a", "b", "c"].map((nodeId) => ({ nodeId, incarnation: 1 }));
  const document = { epoch: 1, writer: "a", members, writeQuorum: 2 };
  const previous = { epoch: 1, index: 1 };
  const context = {
    ...members[1],
    options: DEFAULT_REPLICATION_OPTIONS,
    log: { isComplete: true, table: { last: previous } },
    out: { send: (to: string) => reports.push(to) },
    register: { read: () => undefined },
  };
  const detector = new SuspicionDetector(context, 0);
  detector.onDocument(document, 0);
  for (const name of names.split(" "))
    detector.onAppend({ epoch: 1, previous, last: 1, ...APPENDS[name] });
  detector.tick(document, 1000);
  expect(reports.length > 0).toBe(isSuspected);
});

test("a writer stays through any number of long commands in one turn", () => {
  expect(claimedAfterMs(SEEDS[0]!, "writer of many commands", 60_000)).toBeUndefined();
});

test.each(SEEDS)("a writer that hangs is replaced after its timeout (seed %d)", (seed) => {
  expect(claimedAfterMs(seed, "hung writer", 20_000)).toBeLessThan(1000);
});

test.each(SEEDS)("replicas that stall together keep their writer (seed %d)", (seed) => {
  expect(claimedAfterMs(seed, "replicas", 2500)).toBeUndefined();
});

test.each(SEEDS)("repeated heartbeats break no lease under random faults (seed %d)", (seed) => {
  const cluster = new AbstractCluster(seed);
  repeatHeartbeats(cluster);
  expect(cluster.run().acknowledged).toBeGreaterThan(0);
});
