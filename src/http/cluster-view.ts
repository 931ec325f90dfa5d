/** GET /cluster: the topology and this node's state of replication, as JSON. Slots are those of dkv, 0 … 1023. */
import { SLOT_COUNT } from "../base/slots/slot.ts";
import type { ReplicationStatus } from "../cluster/replication-status.ts";
import type { TopologyNode, TopologySet } from "../cluster/topology.ts";
import { DKV_VERSION } from "../commands/shared/version.ts";
import type { ClusterContext } from "../execution/cluster-context.ts";
import type { ServerContext } from "../execution/handler.ts";

function nodeView(node: TopologyNode, set: TopologySet, self: string, status: ReplicationStatus) {
  const { id, host, port, tlsPort, peerPort, hostname, health } = node;
  const replica = status.replicas.find((each) => each.nodeId === id);
  return {
    id,
    host,
    port,
    tlsPort,
    peerPort,
    hostname,
    health,
    role: set.writer === node ? "writer" : "replica",
    isMyself: id === self,
    // Only the writer of a replica set knows the progress of the replicas.
    ...(replica !== undefined && {
      isMember: replica.isMember,
      state: replica.state,
      durableFrame: replica.durable,
      lagFrames: Math.max(0, status.lastIndex - replica.durable),
      heardMsAgo: Math.round(replica.heardMsAgo),
    }),
  };
}

function setView(
  set: TopologySet,
  { id: self, topology }: ClusterContext,
  status: ReplicationStatus,
) {
  const nodes = set.writer === undefined ? set.replicas : [set.writer, ...set.replicas];
  return {
    id: set.id,
    epoch: set.epoch,
    writer: set.writer?.id ?? null,
    slots: set.slots.map(({ start, end }) => [start, end]),
    isDraining: set.isDraining,
    nodes: nodes.map((node) => ({
      ...nodeView(node, set, self, status),
      zone: topology.value.zoneOf(node.id) || undefined,
    })),
  };
}

function replicationView(status: ReplicationStatus) {
  return {
    setId: status.setId,
    role: status.role,
    phase: status.phase,
    epoch: status.epoch,
    writes: status.admission,
    writeQuorum: status.writeQuorum,
    replicationFactor: status.replicationFactor,
    members: status.members,
    learners: status.learners,
    commitFrame: status.commitIndex,
    durableFrame: status.durableIndex,
    lastFrame: status.lastIndex,
    coordination: status.coordination,
    takeovers: status.takeovers,
  };
}

function topologyView(cluster: ClusterContext) {
  const topology = cluster.topology.value;
  const status = cluster.replication.status();
  const served = topology.runs
    .filter((run) => run.set.writer !== undefined)
    .reduce((sum, run) => sum + run.end - run.start + 1, 0);
  return {
    state: served === SLOT_COUNT ? "ok" : "fail",
    mode: cluster.topology.mode,
    epoch: topology.epoch,
    slots: { total: SLOT_COUNT, assigned: topology.ownedSlots, served },
    sets: topology.sets.map((set) => setView(set, cluster, status)),
    replication: replicationView(status),
  };
}

/** Returns the response to GET /cluster. */
export function clusterView({ cluster, config, runId }: ServerContext) {
  const node = { id: cluster?.id ?? runId, port: config.get("port"), version: DKV_VERSION };
  if (cluster === undefined) return { clusterEnabled: false, node };
  return {
    clusterEnabled: true,
    node,
    slotHash: config.get("cluster-slot-hash"),
    ...topologyView(cluster),
  };
}
