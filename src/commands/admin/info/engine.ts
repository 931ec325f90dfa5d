/**
 * INFO persistence, keyspace and dkv: the state of the store.
 *
 * INFO persistence has the fields of Redis, for tools that watch them. The log is shown as the append-only file. The fields of saving
 * speak of the RDB file, or else of the repository (execution/saves.ts).
 */

import { FORMATS, type FormatRow, rowWithUsers } from "../../../base/record/formats.ts";
import type { UserLines } from "../../../execution/access/user-lines.ts";
import type { ServerContext } from "../../../execution/handler.ts";
import type { Loading } from "../../../execution/loading.ts";
import type { StoreStatistics } from "../../../store/store-statistics.ts";
import { lengthMax } from "../../shared/string-length.ts";
import { DKV_VERSION } from "../../shared/version.ts";
import { backupFields } from "./backup.ts";
import { diskUseFields } from "./disk.ts";
import { memoryParts } from "./memory.ts";
import { clusterNodeFields } from "./replication.ts";
import { stallFields } from "./stalls.ts";
import { type InfoField, oneLine, zeros } from "./text.ts";

export function persistenceFields(server: ServerContext): InfoField[] {
  const { store, statistics, loading, saves } = server;
  const { log } = store.statistics;
  const saved = saves.state;
  const status = saved.error === "" ? "ok" : "err";
  return [
    ["loading", loading === undefined ? 0 : 1],
    ["async_loading", 0],
    ...zeros("current_cow_peak current_cow_size current_cow_size_age"),
    ["current_fork_perc", "0.00"],
    ...zeros("current_save_keys_processed current_save_keys_total"),
    ["rdb_changes_since_last_save", saved.changeCount],
    ["rdb_bgsave_in_progress", saves.isRunning ? 1 : 0],
    ["rdb_last_save_time", Math.floor(saved.lastSaveMs / 1000)],
    ["rdb_last_bgsave_status", status],
    ...(saved.error === "" ? [] : [["rdb_last_bgsave_error", oneLine(saved.error)] as InfoField]),
    ["rdb_last_bgsave_time_sec", saved.lastSeconds],
    ["rdb_current_bgsave_time_sec", saved.runningSeconds],
    ["rdb_saves", statistics.saves],
    ["rdb_last_cow_size", 0],
    ["rdb_last_load_keys_expired", 0],
    ["rdb_last_load_keys_loaded", 0],
    ["aof_enabled", 1],
    ["aof_rewrite_in_progress", saves.renewsAof && saves.isRunning ? 1 : 0],
    ["aof_rewrite_scheduled", 0],
    ["aof_last_rewrite_time_sec", -1],
    ["aof_current_rewrite_time_sec", -1],
    ["aof_last_bgrewrite_status", saves.renewsAof ? status : "ok"],
    ...zeros("aof_rewrites aof_rewrites_consecutive_failures"),
    ["aof_last_write_status", store.housekeeping.refusal === undefined ? "ok" : "err"],
    ["aof_last_cow_size", 0],
    ...zeros("module_fork_in_progress module_fork_last_cow_size"),
    ["aof_current_size", log.bytes],
    ["aof_base_size", 0],
    ["aof_pending_rewrite", 0],
    ["aof_buffer_length", 0],
    ["aof_pending_bio_fsync", log.isSyncing ? 1 : 0],
    ["aof_delayed_fsync", 0],
    ...backupFields(server),
    ...(loading === undefined ? [] : loadingFields(loading)),
  ];
}

function loadingFields(loading: Loading): InfoField[] {
  return [
    ["loading_start_time", Math.floor(loading.startedMs / 1000)],
    ["loading_total_bytes", loading.totalBytes],
    ["loading_rdb_used_mem", 0],
    ["loading_loaded_bytes", loading.loadedBytes],
    ["loading_loaded_perc", loading.percent.toFixed(2)],
    // Redis, too, says 1 until it knows.
    ["loading_eta_seconds", loading.secondsLeft ?? 1],
  ];
}

export function keyspaceFields({ store, scripts }: ServerContext): InfoField[] {
  const databases = scripts.long?.databasesBefore ?? store.databases.summarize(store.nowMs);
  return databases.map(({ database, keys, expiringKeys, averageLeftMs }) => [
    `db${database}`,
    `keys=${keys},expires=${expiringKeys},avg_ttl=${store.pipeline.time.toDuration(averageLeftMs)}`,
  ]);
}

function tableFields({ store }: ServerContext, tables: StoreStatistics["tables"]): InfoField[] {
  const { dataBytes, limitBytes } = store.housekeeping.eviction;
  const { compaction } = store.housekeeping;
  const levels = tables.levels.flatMap(({ tables: count, bytes, records }, level): InfoField[] => [
    [`level${level}_tables`, count],
    [`level${level}_bytes`, bytes],
    [`level${level}_records`, records],
  ]);
  return [
    ["table_files", tables.levels.reduce((sum, level) => sum + level.tables, 0)],
    ["table_bytes", tables.levels.reduce((sum, level) => sum + level.bytes, 0)],
    ["data_bytes", dataBytes],
    ["data_limit_bytes", Number.isFinite(limitBytes) ? limitBytes : 0],
    ...levels,
    ["flushes", tables.flushCount],
    ["flush_running", tables.isFlushing ? 1 : 0],
    ["flush_bytes_written", tables.flushBytesWritten],
    ["compactions", tables.compactionCount],
    ["compaction_running", tables.isCompacting ? 1 : 0],
    ["compaction_pending_bytes", tables.pendingCompactionBytes],
    ["compaction_bytes_read", tables.compactionBytesRead],
    ["compaction_bytes_written", tables.compactionBytesWritten],
    ["compaction_jobs", tables.runningCompactions],
    ["compact_in_progress", compaction.isRunning ? 1 : 0],
    ["compact_percent", compaction.percent],
    ["compact_last_status", compaction.lastOutcome],
    ["range_deletions", tables.rangeDeletions],
    ["write_pressure", tables.writePressure.toFixed(3)],
    ["write_rate_limit", store.housekeeping.throttle.bytesPerSecond],
    ["write_throttled_ms", store.housekeeping.throttle.waitedMs],
    ["write_stalls", tables.stallCount],
    ["writes_refused", store.housekeeping.refusal === undefined ? 0 : 1],
  ];
}

function logFields({ clock, config, store }: ServerContext): InfoField[] {
  const { log } = store;
  const { segments, bytes, syncCount, lastSyncMs, lastSyncDurationMs } = store.statistics.log;
  const sinceMs = lastSyncMs === 0 ? -1 : Math.round(clock.monotonicMs() - lastSyncMs);
  return [
    ["log_fsync_policy", config.get("appendfsync")],
    ["log_segments", segments],
    ["log_bytes", bytes],
    ["log_bytes_written", log.writtenBytes],
    ["log_fsyncs", syncCount],
    ["log_last_fsync_usec", Math.round(lastSyncDurationMs * 1000)],
    ["log_last_fsync_ms_ago", sinceMs],
    ["log_written_frame", log.writtenIndex],
    ["log_durable_frame", log.durableIndex],
    ["log_committed_frame", store.committed],
  ];
}

/** The users' texts are searched once after each change. */
const oldestRows = new WeakMap<UserLines, FormatRow>();

function oldestRow({ store, users: { lines } }: ServerContext): FormatRow {
  const format = store.housekeeping.directoryFormat;
  if (oldestRows.get(lines)?.format !== format)
    oldestRows.set(lines, rowWithUsers(format, lines.values()));
  return oldestRows.get(lines)!;
}

function formatFields(server: ServerContext): InfoField[] {
  const { store } = server;
  const { since, brings } = oldestRow(server);
  const latest = FORMATS.at(-1)!;
  return [
    ["data_format", store.log.format],
    ["data_format_latest", latest.format],
    ["data_format_latest_since", latest.since],
    ["data_oldest_version", since],
    ["data_oldest_version_for", brings],
  ];
}

export function dkvFields(server: ServerContext, reading = server.memory.read()): InfoField[] {
  const { tables, unresolvedCount } = server.store.statistics;
  const { cache } = tables;
  const memory = memoryParts(server);
  const { account } = server;
  return [
    ["dkv_version", DKV_VERSION],
    ...formatFields(server),
    ["slot_hash", server.store.slotHash],
    ["value_bytes_max", lengthMax({ server, store: server.store })],
    ...tableFields(server, tables),
    ...logFields(server),
    ...diskUseFields(server, tables),
    ["memory_budget", server.config.memoryBytes],
    ["memory_segments", memory.segments],
    ["memory_memtable", memory.memtable],
    ["memory_block_cache", memory.blockCache],
    ["memory_images", memory.images],
    ["memory_search_caches", server.store.caches.derived.usedBytes],
    ["memory_tables", memory.tables],
    ["memory_clients", memory.clients],
    ["memory_large_values", server.account.heldBytes],
    ["memory_large_values_waiting", server.account.awaitedBytes],
    ["memory_held_by_clients", account.heldBy("client")],
    ["memory_held_by_peers", account.heldBy("peer")],
    ["memory_held_by_replies", account.heldBy("reply")],
    ["memory_loose", account.looseBytes],
    ["memory_waiting_clients", account.waitingCount],
    ["memory_waits", account.waits.count],
    ["memory_waits_refused", account.waits.refusedCount],
    ["spill_bytes", server.spill?.diskBytes ?? 0],
    ["spill_written_bytes", server.spill?.writtenBytes ?? 0],
    ["memory_waited_ms", Math.round(account.waits.totalMs)],
    ["memory_longest_wait_ms", Math.round(account.waits.longestMs)],
    ["memory_heap", reading.heapUsedBytes],
    ["block_cache_hits", cache.hits],
    ["block_cache_misses", cache.misses],
    ["block_cache_evictions", cache.evictions],
    ["unresolved_counts", unresolvedCount],
    ...stallFields(server),
    ...clusterNodeFields(server),
  ];
}
