/** Explains why a cluster does not serve, as one node sees it: for the log, and through INFO for `dkv cluster status`. */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import type { CurrentTopology } from "../current-topology.ts";
import type { SetShape } from "../formation/placement.ts";
import { nodesOf, type TopologyNode, type TopologySet } from "../topology.ts";

const LOOK_MS = 2000;
const REPEAT_MS = 60_000;
/** Bounds the nodes, and the causes, that are named. */
const NAMED_MAX = 8;

const LOST =
  "ZooKeeper does not have this node's cluster. Correct the directive zookeeper; if the ensemble has lost its data or has gone back, run `dkv cluster recover`";
const NO_SESSION =
  "no session with ZooKeeper, so no primary can be elected. Start a majority of its servers, and open their client, quorum and election ports";
const FIND_OTHERS =
  "Start the others. If they run, give all the same path in the directive zookeeper, and check that its servers are one ensemble: each zoo.cfg lists all of them";
const NOT_FORMED =
  "enough nodes run, but no replica set has formed yet. If this lasts, see cluster-spread-wait and the logs";
const NO_PRIMARY = "a replica set has no primary yet. If this lasts, read the logs of its nodes";

export interface OutageView {
  readonly topology: CurrentTopology;
  /** Undefined for a gateway. */
  readonly shape?: SetShape;
  hasSession(): boolean;
  isServed(set: TopologySet): boolean;
  /** Returns why this node cannot connect to that one, with advice; undefined if it knows no obstacle. */
  linkProblem(nodeId: string): string | undefined;
}

/** Returns the causes, each with what to do. Empty if all sets serve. */
export function outageCauses(view: OutageView): string[] {
  const { sets, version } = view.topology.value;
  const unserved = sets.filter((set) => set.slots.length > 0 && !view.isServed(set));
  if (sets.length > 0 && unserved.length === 0) return [];
  if (view.topology.isLost) return [LOST];
  if (!view.hasSession()) return [NO_SESSION];
  if (version === 0) return ["this node is still reading the cluster's state from ZooKeeper"];
  if (sets.length === 0) return [whyUnformed(view)];
  const causes = unserved.flatMap(nodesOf).flatMap((node) => {
    if (node.health === "fail")
      return `${nameOf(node)} is down, or has no session with this ZooKeeper. Start it, or read its log`;
    return view.linkProblem(node.id) ?? [];
  });
  return causes.length === 0 ? [NO_PRIMARY] : causes.slice(0, NAMED_MAX);
}

function whyUnformed({ topology, shape }: OutageView): string {
  if (shape === undefined) return NO_PRIMARY;
  const needed = shape.replicationFactor * (topology.isPlain ? 1 : shape.initialSets);
  const names = topology.value.spares.filter(({ health }) => health !== "fail").map(nameOf);
  if (names.length >= needed) return NOT_FORMED;
  const named = names.toSorted().slice(0, NAMED_MAX).join(", ");
  const rest = names.length > NAMED_MAX ? ", ..." : "";
  return `waiting for more nodes: ${names.length} of ${needed} have joined (${named}${rest}). ${FIND_OTHERS}`;
}

function nameOf({ host, port, tlsPort }: TopologyNode): string {
  return addressOf({ host, port: port || (tlsPort ?? 0) });
}

/** Logs each cause that two looks in a row have found, and again once a minute. A usual failover is over sooner. */
export function logOutages(causes: () => readonly string[], clock: Clock, logger: Logger): Timer {
  let dueMs = new Map<string, number>();
  return clock.every(LOOK_MS, () => {
    const nowMs = clock.monotonicMs();
    const before = dueMs;
    dueMs = new Map(causes().map((cause) => [cause, before.get(cause) ?? nowMs]));
    for (const [cause, atMs] of dueMs) {
      if (!before.has(cause) || nowMs < atMs) continue;
      logger.warn({}, `the cluster does not serve: ${cause}`);
      dueMs.set(cause, nowMs + REPEAT_MS);
    }
  });
}
