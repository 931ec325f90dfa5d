/** INFO stats, commandstats, errorstats and latencystats. Fields for things that dkv does not have, such as forks, are 0. */

import type { ServerContext } from "../../../execution/handler.ts";
import type { RoutingCounts } from "../../../execution/router.ts";
import type { Statistics } from "../../../execution/statistics/statistics.ts";
import { COMMANDS, type CommandSpec } from "../../../execution/table/command-table.ts";
import { type InfoField, zeros } from "./text.ts";

function kilobytes(bytes: number): string {
  return (bytes / 1024).toFixed(2);
}

function replicaReadFields(counts: RoutingCounts | undefined): InfoField[] {
  if (counts === undefined) return [];
  return [
    ["replica_reads_confirmed", counts.confirmedReads],
    ["replica_reads_forwarded", counts.forwardedReads],
    ["replica_reads_stale", counts.staleReads],
  ];
}

export function statisticsFields({
  config,
  statistics,
  store,
  broker,
  tracking,
  migrateLinks,
  cluster,
}: ServerContext): InfoField[] {
  return [
    ["total_connections_received", statistics.connections],
    ["total_commands_processed", statistics.commands],
    ["instantaneous_ops_per_sec", statistics.commandsPerSecond],
    ["total_net_input_bytes", statistics.netInputBytes],
    ["total_net_output_bytes", statistics.netOutputBytes],
    ...zeros("total_net_repl_input_bytes total_net_repl_output_bytes"),
    ["instantaneous_input_kbps", kilobytes(statistics.inputBytesPerSecond)],
    ["instantaneous_output_kbps", kilobytes(statistics.outputBytesPerSecond)],
    ["instantaneous_input_repl_kbps", kilobytes(0)],
    ["instantaneous_output_repl_kbps", kilobytes(0)],
    ["rejected_connections", statistics.rejectedConnections],
    ["sync_full", cluster?.replication.status().checkpoints.begunCount ?? 0],
    ...zeros("sync_partial_ok sync_partial_err"),
    ...(config.isRedis74
      ? [["expired_subkeys", store.collections.expiredFields] as InfoField]
      : []),
    ["expired_keys", store.expiredKeys],
    ["expired_stale_perc", "0.00"],
    ...zeros("expired_time_cap_reached_count expire_cycle_cpu_milliseconds"),
    ["evicted_keys", store.evictedKeys],
    ["evicted_clients", statistics.evictedClients],
    ...zeros("total_eviction_exceeded_time current_eviction_exceeded_time"),
    ["keyspace_hits", statistics.keyspaceHits],
    ["keyspace_misses", statistics.keyspaceMisses],
    ...replicaReadFields(cluster?.router.counts),
    ["pubsub_channels", broker.topics.of("channel").size],
    ["pubsub_patterns", broker.topics.of("pattern").size],
    ["pubsubshard_channels", broker.topics.of("shard").size],
    ...zeros("latest_fork_usec total_forks"),
    ["migrate_cached_sockets", migrateLinks.idleCount],
    ["slave_expires_tracked_keys", 0],
    ...zeros("active_defrag_hits active_defrag_misses active_defrag_key_hits"),
    ...zeros("active_defrag_key_misses total_active_defrag_time current_active_defrag_time"),
    ["tracking_total_keys", tracking.table.size],
    ["tracking_total_items", tracking.table.items],
    ["tracking_total_prefixes", tracking.prefixes.size],
    ["unexpected_error_replies", 0],
    ["total_error_replies", statistics.errorReplies],
    ["dump_payload_sanitizations", 0],
    ["total_reads_processed", statistics.reads],
    ["total_writes_processed", statistics.writes],
    ...zeros("io_threaded_reads_processed io_threaded_writes_processed"),
    ...zeros("reply_buffer_shrinks reply_buffer_expands"),
    ["client_query_buffer_limit_disconnections", statistics.queryBufferDisconnections],
    ["client_output_buffer_limit_disconnections", statistics.outputBufferDisconnections],
    ["acl_access_denied_auth", statistics.denied.auth],
    ["acl_access_denied_cmd", statistics.denied.command],
    ["acl_access_denied_key", statistics.denied.key],
    ["acl_access_denied_channel", statistics.denied.channel],
    ["pubsub_dropped_messages", broker.droppedMessages],
    ["internal_errors", store.boundary.count],
  ];
}

function commandField(statistics: Statistics, { id, name }: CommandSpec): InfoField | undefined {
  const calls = statistics.calls[id]!;
  const rejected = statistics.rejected[id]!;
  const failed = statistics.failed[id]!;
  if (calls === 0 && rejected === 0 && failed === 0) return undefined;
  const micros = Math.round(statistics.micros[id]!);
  const perCall = calls === 0 ? 0 : micros / calls;
  return [
    `cmdstat_${name}`,
    `calls=${calls},usec=${micros},usec_per_call=${perCall.toFixed(2)},rejected_calls=${rejected},failed_calls=${failed}`,
  ];
}

export function commandStatisticsFields({ statistics }: ServerContext): InfoField[] {
  return COMMANDS.map((spec) => commandField(statistics, spec)).filter(
    (field) => field !== undefined,
  );
}

export function errorStatisticsFields({ statistics }: ServerContext): InfoField[] {
  const codes = [...statistics.errors].sort(([a], [b]) => (a < b ? -1 : 1));
  return codes.map(([code, count]) => [`errorstat_${code}`, `count=${count}`]);
}

export function latencyStatisticsFields({ config, statistics }: ServerContext): InfoField[] {
  if (!config.get("latency-tracking")) return [];
  const percentiles = config.get("latency-tracking-info-percentiles");
  const fields: InfoField[] = [];
  for (const { id, name } of COMMANDS) {
    const durations = statistics.histogram(id);
    if (durations === undefined) continue;
    const shown = percentiles.map(
      (percent) => `p${percent}=${(durations.percentile(percent) / 1000).toFixed(3)}`,
    );
    fields.push([`latency_percentiles_usec_${name}`, shown.join(",")]);
  }
  return fields;
}
