/** What /readyz says of a node of a cluster. */
import { expect, test } from "bun:test";
import { CurrentTopology } from "../../src/cluster/current-topology.ts";
import type { Admission } from "../../src/cluster/replication/member-status.ts";
import type { Shortfall } from "../../src/cluster/replication-status.ts";
import { Topology } from "../../src/cluster/topology.ts";
import type { ClusterContext } from "../../src/execution/cluster-context.ts";
import { whyNotReady } from "../../src/http/readiness.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

interface Standing {
  readonly id?: string;
  readonly hasSlots?: boolean;
  readonly shortfall?: Shortfall;
  readonly unservedMs?: number;
  readonly runningMs?: number;
  /** Of a writer. */
  readonly admission?: Admission;
  readonly commitWaitMs?: number;
  readonly isCutOff?: boolean;
}

function reasonOf(standing: Standing): string {
  const { id = "own", hasSlots = true, shortfall, unservedMs = 0, runningMs = 60_000 } = standing;
  const { admission, commitWaitMs = 0, isCutOff = false } = standing;
  const isServing = admission !== undefined;
  const node = { id: "own", host: "h", port: 1, peerPort: 2, hostname: "" };
  const set = {
    ...{ id: "set", epoch: 1, writer: undefined, isDraining: false, writeQuorum: 2 },
    replicas: [{ ...node, health: "online" } as const],
    slots: hasSlots ? [{ start: 0, end: 9 }] : [],
  };
  const cluster = {
    id,
    topology: new CurrentTopology(new Topology(1, [set])),
    replication: {
      status: () => ({ coordination: "connected", shortfall, admission, isServing }),
      links: () => ({ commitWaitMs, isCutOff }),
    },
    unservedMs: () => unservedMs,
  } as unknown as ClusterContext;
  const clock = new SimulatedClock(0);
  return whyNotReady({ cluster, clock, startedMs: clock.monotonicMs() - runningMs }) ?? "ok";
}

const NEVER_SERVED = { shortfall: "unheard", unservedMs: Number.POSITIVE_INFINITY } as const;

test.each<[string, Standing, RegExp]>([
  ["a member that is up to date is ready", {}, /^ok/],
  ["a failover does not count", { unservedMs: 3000 }, /^ok/],
  ["a set without a writer counts after a while", { unservedMs: 11_000 }, /no primary/],
  ["a replica that has just started says so", { ...NEVER_SERVED, runningMs: 2000 }, /^starting/],
  ["a replica that never finds a writer says so", NEVER_SERVED, /no primary/],
  ["a member that is behind is not ready", { shortfall: "behind" }, /catching up/],
  ["a learner that its set needs is not ready", { shortfall: "learner" }, /not a member/],
  ["a member that cannot send long messages is a copy, and stays ready", { isCutOff: true }, /^ok/],
  [
    "a writer that commits nothing stays ready, since no other node may be left to answer reads",
    { admission: "accept", commitWaitMs: 60_000 },
    /^ok/,
  ],
  ["a spare is ready", { id: "spare", unservedMs: 11_000 }, /^ok/],
  ["a node that may be needed is no spare yet", { id: "spare", shortfall: "seeking" }, /^starting/],
  ["a node of a set without slots is ready", { ...NEVER_SERVED, hasSlots: false }, /^ok/],
])("whyNotReady: %s", (_, standing, reason) => {
  expect(reasonOf(standing)).toMatch(reason);
});
