/**
 * Decides whether a load balancer should send clients to this node, and whether the next node may be stopped. (/livez says
 * whether the process is alive.)
 *
 *     loading ──► starting ──► catching up ──► ready ⇄ waiting for its cluster ──► stopping
 *
 * A node of a cluster is ready if it knows where every command goes. So it must have seen the map, must not be loading a
 * checkpoint, and must learn of changes: through its session with ZooKeeper, or because it is the writer itself. Its replica
 * set must have a writer, too. An ordinary failover is too short to count, since otherwise every failover would send all
 * clients away.
 *
 * A writer that commits nothing stays ready. It answers reads, and its replicas may be unable to.
 *
 * An orchestrator takes a ready node for a copy of the data. So a replica is ready only as a member that is up to date.
 * Nodes that no data depends on only have to forward commands: spares, the nodes of a set without slots, and a learner that
 * is up to date in a complete set. They may never become more, and a rolling restart would wait for them for ever.
 */
import { CLUSTER_LOST } from "../cluster/current-topology.ts";
import type { Shortfall } from "../cluster/replication-status.ts";
import type { Users } from "../execution/access/users.ts";
import type { ClusterContext } from "../execution/cluster-context.ts";
import type { ServerContext } from "../execution/handler.ts";

/** Far longer than a failover. */
const UNSERVED_MS_MAX = 10_000;

const SHORTFALLS: Readonly<Record<Shortfall, string>> = {
  seeking: "starting: this node looks for its replica set",
  forked: "this node has acknowledged writes that its replica set lacks: read its log",
  unheard: "starting: this node has not caught up with its primary yet",
  behind: "this node is catching up with its primary",
  learner: "this node is not a member of its replica set yet",
};

/** A gateway serves without ZooKeeper, and while any replica set does. */
function whyGatewayNotReady(cluster: ClusterContext, users: Users): string | undefined {
  if (!users.lease.isCurrent) return users.unconfirmed.replace(/^[A-Z]+ /, "");
  const { sets } = cluster.topology.value;
  if (sets.some((set) => cluster.unservedMs(set) <= UNSERVED_MS_MAX)) return undefined;
  return "this gateway reaches no primary: read its log";
}

/** Returns the reason in a few words, or undefined if the node is ready. */
export function whyNotReady(
  context: Pick<ServerContext, "cluster" | "clock" | "startedMs"> &
    Partial<Pick<ServerContext, "users">>,
): string | undefined {
  const { cluster, clock, startedMs } = context;
  if (cluster === undefined) return undefined;
  const topology = cluster.topology.value;
  if (cluster.isGateway) return whyGatewayNotReady(cluster, context.users!);
  const status = cluster.replication.status();
  if (status.isServing) return undefined;
  if (cluster.topology.isLost) return CLUSTER_LOST;
  if (status.isSyncing) return "a checkpoint is being loaded";
  if (status.coordination !== "connected")
    return `the session with ZooKeeper is ${status.coordination}`;
  if (topology.version === 0) return SHORTFALLS.seeking;
  if (topology.sets.length === 0) return "no replica set has been formed yet";
  const own = topology.setOf(cluster.id);
  if (own?.slots.length === 0) return undefined;
  // A node that has just started cannot know for how long its set has not been served.
  const unservedMs = Math.min(own ? cluster.unservedMs(own) : 0, clock.monotonicMs() - startedMs);
  if (unservedMs > UNSERVED_MS_MAX)
    return "this node's replica set has no primary: start its other members, or follow docs/recovery.md";
  return status.shortfall && SHORTFALLS[status.shortfall];
}
