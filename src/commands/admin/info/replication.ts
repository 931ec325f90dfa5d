/**
 * INFO replication, INFO cluster, the cluster's part of INFO dkv, and the figures that ROLE and CLUSTER SHARDS share with them.
 *
 * In a cluster, an offset is the index of a frame. It means the same on every node of a replica set, and never goes back at a
 * failover, so master_replid is always the id of the set. The offset of a writer is its newest frame, that of a replica the
 * newest frame that its readers see. The offset of slaveN is the newest frame that is durable there, as WAIT counts it.
 */

import { countAtRisk } from "../../../base/placement/failure-domains.ts";
import type {
  CheckpointStatus,
  ReplicaStatus,
  ReplicationStatus,
  TransferStatus,
  WriterLink,
} from "../../../cluster/replication-status.ts";
import { replicationOffset } from "../../../cluster/replication-status.ts";
import type { Client } from "../../../execution/client.ts";
import type { ClusterContext } from "../../../execution/cluster-context.ts";
import { audienceOf, shardedCluster } from "../../../execution/cluster-context.ts";
import type { ServerContext } from "../../../execution/handler.ts";
import { isShownAsPrimary } from "../../../execution/shown-role.ts";
import { feedFields, masterLink, masterLinkFields } from "./following.ts";
import { type InfoField, zeros } from "./text.ts";
import { zookeeperFields } from "./zookeeper.ts";

const NO_REPLICATION_ID = "0".repeat(40);

/** Returns the replicas that Redis would count: those that are connected and have an address for clients. */
export function connectedReplicas(status: ReplicationStatus): ReplicaStatus[] {
  return status.replicas.filter((each) => each.state !== "offline" && each.host !== "");
}

/** Returns the state of a replica's link to its writer, in the words of ROLE. */
export function linkState({ isSyncing, writer }: ReplicationStatus): string {
  if (isSyncing) return "sync";
  if (writer === undefined) return "connect";
  return writer.isUp ? "connected" : "connecting";
}

function wholeSeconds(ms: number): number {
  return ms < 0 ? -1 : Math.floor(ms / 1000);
}

function writerFields(status: ReplicationStatus): InfoField[] {
  const replicas = connectedReplicas(status);
  const { sending } = status.checkpoints;
  return [
    ["role", "master"],
    ["connected_slaves", replicas.length],
    ...replicas.map(({ nodeId, host, port, state, durable, heardMsAgo }, at): InfoField => {
      const waits = nodeId === sending?.nodeId ? "send_bulk" : "wait_bgsave";
      const shown = state === "online" ? "online" : waits;
      const lag = wholeSeconds(heardMsAgo);
      return [`slave${at}`, `ip=${host},port=${port},state=${shown},offset=${durable},lag=${lag}`];
    }),
    ["master_failover_state", status.admission === "paused" ? "waiting-for-sync" : "no-failover"],
  ];
}

function linkFields(writer: WriterLink | undefined): InfoField[] {
  const isUp = writer?.isUp === true;
  return [
    ["master_host", writer?.host ?? ""],
    ["master_port", writer?.port ?? 0],
    ["master_link_status", isUp ? "up" : "down"],
    ["master_last_io_seconds_ago", isUp ? wholeSeconds(writer.heardMsAgo) : -1],
  ];
}

function syncFields(receiving: TransferStatus | undefined): InfoField[] {
  if (receiving === undefined) return [];
  const { doneBytes, totalBytes, heardMsAgo } = receiving;
  return [
    ["master_sync_total_bytes", totalBytes],
    ["master_sync_read_bytes", doneBytes],
    ["master_sync_left_bytes", totalBytes - doneBytes],
    ["master_sync_perc", ((doneBytes / totalBytes) * 100).toFixed(2)],
    ["master_sync_last_io_seconds_ago", wholeSeconds(heardMsAgo)],
  ];
}

function replicaFields(status: ReplicationStatus, priority: number): InfoField[] {
  const { writer } = status;
  const isDown = writer?.isUp !== true;
  return [
    ["role", "slave"],
    ...linkFields(writer),
    ["master_sync_in_progress", status.isSyncing ? 1 : 0],
    ["slave_read_repl_offset", status.lastIndex],
    ["slave_repl_offset", status.commitIndex],
    ...syncFields(status.checkpoints.receiving),
    ...(isDown
      ? [["master_link_down_since_seconds", wholeSeconds(writer?.heardMsAgo ?? -1)] as const]
      : []),
    ["slave_priority", priority],
    ["slave_read_only", 1],
    ["replica_announced", 1],
    ["connected_slaves", 0],
    ["master_failover_state", "no-failover"],
  ];
}

const ALONE: readonly InfoField[] = [
  ["role", "master"],
  ["connected_slaves", 0],
  ["master_failover_state", "no-failover"],
];

function roleFields(server: ServerContext, status: ReplicationStatus, client?: Client) {
  if (client === undefined ? server.cluster!.isGateway : isShownAsPrimary(server, client))
    return ALONE;
  if (status.isServing) return writerFields(status);
  return replicaFields(status, server.config.get("replica-priority"));
}

/** Without `client` the fields are for metrics, which show the actual role. */
export function replicationFields(server: ServerContext, client?: Client): InfoField[] {
  const { cluster, runId, store, clock } = server;
  const link = masterLink(server);
  const alone = link === undefined ? ALONE : masterLinkFields(link, clock.monotonicMs());
  const status = cluster?.replication.status(client && audienceOf(client, server.config));
  const id = status === undefined || status.setId === "" ? runId : status.setId;
  const offset = link?.appliedOffset ?? store.log.writtenBytes;
  return [
    ...(status === undefined ? alone : roleFields(server, status, client)),
    ["master_replid", link?.id || id],
    ["master_replid2", NO_REPLICATION_ID],
    ["master_repl_offset", status === undefined ? offset : replicationOffset(status)],
    ["second_repl_offset", -1],
    ...zeros(
      "repl_backlog_active repl_backlog_size repl_backlog_first_byte_offset repl_backlog_histlen",
    ),
    ...feedFields(server),
  ];
}

export function clusterFields(server: ServerContext): InfoField[] {
  return [["cluster_enabled", shardedCluster(server) === undefined ? 0 : 1]];
}

/** One line a replica, with its lag in frames and the time since it was heard. Replicas that are offline are included. */
function replicaLines({ replicas, lastIndex }: ReplicationStatus): InfoField[] {
  return replicas.map((each, at) => {
    const { nodeId, host, port, isMember, state, matched, durable, heardMsAgo } = each;
    const fields = [
      `id=${nodeId},ip=${host},port=${port},kind=${isMember ? "member" : "learner"}`,
      `state=${state},matched=${matched},durable=${durable},lag_frames=${lastIndex - durable}`,
      `heard_ms_ago=${Math.floor(heardMsAgo)}`,
    ];
    return [`cluster_replica${at}`, fields.join(",")];
  });
}

function trialFields({ replication }: ClusterContext): InfoField[] {
  const status = replication.links?.();
  if (status === undefined) return [];
  const trial = replication.commitTrial?.();
  const fields: InfoField[] = [
    ...status.links.map(
      ({ nodeId, outcome, msAgo }, at): InfoField => [
        `cluster_link${at}`,
        `id=${nodeId},long_message=${outcome},ms_ago=${Math.floor(msAgo)}`,
      ],
    ),
    ["cluster_cut_off", status.isCutOff ? 1 : 0],
    ["cluster_commit_wait_ms", status.commitWaitMs],
  ];
  if (trial !== undefined)
    fields.push(
      ["cluster_commit_trial", trial.outcome],
      ["cluster_commit_trial_ms_ago", Math.floor(trial.msAgo)],
    );
  return fields;
}

function checkpointLines({ sending, receiving }: CheckpointStatus): InfoField[] {
  const line = (name: string, transfer: TransferStatus | undefined): InfoField[] => {
    if (transfer === undefined) return [];
    const { nodeId, phase, doneBytes, totalBytes } = transfer;
    return [[name, `id=${nodeId},phase=${phase},done_bytes=${doneBytes},bytes=${totalBytes}`]];
  };
  return [...line("cluster_checkpoint_to", sending), ...line("cluster_checkpoint_from", receiving)];
}

function healingFields({ healing, refusal, restartCount = 0 }: CheckpointStatus): InfoField[] {
  const fields: InfoField[] = [["cluster_copy_restarts", restartCount]];
  if (refusal !== undefined)
    fields.push(
      ["cluster_copy_refused", refusal.reason],
      ["cluster_copy_lacking_bytes", refusal.lackingBytes],
    );
  if (healing === undefined) return fields;
  return [
    ...fields,
    ["cluster_members_lacking", healing.lackingCount],
    ["cluster_healing", healing.reason],
    ["cluster_healing_node", healing.nodeId],
    ["cluster_healing_done_bytes", healing.doneBytes],
    ["cluster_healing_bytes", healing.totalBytes],
    ["cluster_healing_eta_seconds", healing.secondsLeft ?? -1],
    ["cluster_healing_slows_writes", healing.isSlowing ? 1 : 0],
  ];
}

function standingFields(cluster: ClusterContext): InfoField[] {
  const status = cluster.replication.status();
  const isDraining = cluster.topology.value.setOf(cluster.id)?.isDraining === true;
  return [
    ["cluster_set_id", status.setId],
    ["cluster_set_draining", isDraining ? 1 : 0],
    ["cluster_role", cluster.isGateway ? "gateway" : status.role],
    ["cluster_phase", status.phase],
    ["cluster_epoch", status.epoch],
    ["cluster_writes", status.admission],
    ["cluster_members", status.members],
    ["cluster_learners", status.learners],
    ["cluster_write_quorum", status.writeQuorum],
    ["cluster_replication_factor", status.replicationFactor],
    ["cluster_commit_frame", status.commitIndex],
    ["cluster_durable_frame", status.durableIndex],
    ["cluster_last_frame", status.lastIndex],
    ...replicaLines(status),
    ...trialFields(cluster),
    ...checkpointLines(status.checkpoints),
    ...healingFields(status.checkpoints),
    ["cluster_coordination", status.coordination],
    ["cluster_metadata_missing", cluster.topology.isLost ? 1 : 0],
    ["cluster_handovers", status.takeovers.handovers],
    ["cluster_failovers", status.takeovers.failovers],
    ...zookeeperFields(cluster.replication),
    ...placeFields(cluster),
    ...changeFields(cluster),
    ...outageFields(cluster),
    ...findingFields(cluster),
  ];
}

function oneLine(text: string): string {
  return text.replace(/\s+/g, " ");
}

function findingFields({ replication }: ClusterContext): InfoField[] {
  const { lostWrites, olderDirectory, olderMetadata } = replication.findings?.() ?? {};
  const field = (name: string, text: string | undefined): InfoField[] =>
    text === undefined ? [] : [[name, oneLine(text)]];
  return [
    ...field("cluster_finding_lost_writes", lostWrites),
    ...field("cluster_finding_older_directory", olderDirectory),
    ...field("cluster_finding_older_metadata", olderMetadata),
  ];
}

function changeFields({ replication }: ClusterContext): InfoField[] {
  const ids = replication.changingSets?.() ?? [];
  return ids.length === 0 ? [] : [["cluster_changing_sets", ids.join()]];
}

function outageFields({ replication }: ClusterContext): InfoField[] {
  const outage = replication.outage?.();
  if (outage === undefined || outage.causes.length === 0) return [];
  return [
    ["cluster_outage_cluster_id", outage.clusterId],
    ["cluster_outage_zookeeper", oneLine(outage.zookeeper)],
    ...outage.causes.map((cause, at): InfoField => [`cluster_outage_cause${at}`, oneLine(cause)]),
  ];
}

function placeFields({ id, topology }: ClusterContext): InfoField[] {
  const { layout, risks } = topology.value;
  return [
    ["cluster_machine", layout.nodes.get(id)?.machine ?? ""],
    ["cluster_sets_at_risk", countAtRisk(risks)],
    ["cluster_sets_at_risk_zone", countAtRisk(risks, "zone")],
    ["cluster_sets_at_risk_machine", countAtRisk(risks, "machine")],
  ];
}

/** Moves of slots from this node's replica set, and to it. */
function moveFields({ moves }: ClusterContext): InfoField[] {
  const progress = moves.progress();
  if (progress === undefined) return [];
  const { away, waiting, importing, done, sentBytes, frozenMsMax, etaMs } = progress;
  return [
    ["cluster_moves_away", away.length],
    ["cluster_moves_waiting", waiting],
    ["cluster_moves_here", importing],
    ["cluster_moves_done", done],
    ["cluster_moves_sent_bytes", sentBytes],
    ["cluster_moves_frozen_ms_max", frozenMsMax],
    ["cluster_moves_restarts", progress.restarts],
    ["cluster_moves_writes_held_ms", Math.round(progress.brakedMs)],
    ["cluster_moves_eta_seconds", etaMs === undefined ? -1 : Math.ceil(etaMs / 1000)],
    ...away.map(({ slots, destination, phase, sentBytes: bytes }, at): InfoField => {
      const ranges = slots.map(({ start, end }) => `${start}-${end}`).join("+");
      return [
        `cluster_move${at}`,
        `slots=${ranges},to=${destination},phase=${phase},bytes=${bytes}`,
      ];
    }),
  ];
}

function gatewayFields({ gateways }: ClusterContext): InfoField[] {
  const linked = gateways?.linked ?? [];
  const word = (text: string) => text.replace(/[^!-~]|,/g, "?");
  return [
    ["cluster_gateways", linked.length],
    ...linked.map(
      ({ id, address, version }, at): InfoField => [
        `cluster_gateway${at}`,
        `id=${id},address=${word(address)},version=${word(version)}`,
      ],
    ),
  ];
}

/** Returns the cluster's part of INFO dkv. */
export function clusterNodeFields({ cluster, statistics }: ServerContext): InfoField[] {
  if (cluster === undefined) return [];
  const { counts } = cluster.router;
  const { redirects, forwards, refusals, scatters } = counts;
  return [
    ["cluster_mode", cluster.topology.mode],
    ...standingFields(cluster),
    ...moveFields(cluster),
    ...gatewayFields(cluster),
    ["cluster_redirects", redirects],
    ["cluster_forwards", forwards],
    ["cluster_forwards_refused", refusals],
    ["cluster_forwards_settled", counts.settledWrites],
    ["cluster_forwards_unknown", counts.unknownWrites],
    ["cluster_scattered_commands", scatters],
    ["cluster_cross_slot_commands", statistics.crossSlotCommands],
    ["cluster_other_database_commands", statistics.otherDatabaseCommands],
    ["cluster_rule_results_dropped", statistics.crossSlotResults],
  ];
}
