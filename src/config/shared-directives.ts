/**
 * The directives that CONFIG SET changes on all nodes of a plain cluster (routing/pubsub/shared-settings.ts). The others describe one
 * node: its machine, its network, its log, or its place in the set.
 */
import type { DirectiveName } from "./directives.ts";

export const SHARED_DIRECTIVES: ReadonlySet<DirectiveName> = new Set<DirectiveName>([
  // The writer evaluates these, whichever node a client has reached.
  "maxmemory-policy",
  "max-data",
  "maxmemory-samples",
  "lfu-log-factor",
  "lfu-decay-time",
  "hash-max-listpack-entries",
  "hash-max-listpack-value",
  "set-max-intset-entries",
  "set-max-listpack-entries",
  "set-max-listpack-value",
  "zset-max-listpack-entries",
  "zset-max-listpack-value",
  "list-max-listpack-size",
  "redis-compatibility",
  "busy-reply-threshold",
  "proto-max-bulk-len",
  "client-query-buffer-limit",
  "notify-keyspace-events",
  "tracking-table-max-keys",
  "slowlog-log-slower-than",
  "slowlog-max-len",
  "latency-monitor-threshold",
  "latency-tracking",
  "latency-tracking-info-percentiles",
  "acllog-max-len",
  "masteruser",
  "masterauth",
  "import-skip",
  "backup-interval",
  "backup-keep",
  "backup-log-max",
  "backup-rate",
  "read-mode",
  "cluster-quorum-timeout",
  "cluster-checkpoint-rate",
  // These apply to a program's connections, which may be at any node.
  "timeout",
  "client-output-buffer-limit",
  "acl-pubsub-default",
  "cluster-write-in-doubt",
]);
