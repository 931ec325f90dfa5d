/**
 * The directives of Redis 2.8 to 8.8, of its modules and of Valkey 7.2 to 9 that have no effect in dkv, and why.
 *
 *     HARMLESS   no value changes a result. A file may have them. CONFIG SET takes those of Redis 7.0 (redis-directives.ts).
 *     LACKING    other values would change a result, or give access. The start and CONFIG SET refuse them by name.
 */

/** The names for each reason. */
const HARMLESS: Readonly<Record<string, string>> = {
  "they tune the allocator and the layout of data in Redis's memory": `
    activedefrag activerehashing active-defrag-cycle-max active-defrag-cycle-min active-defrag-cycle-us
    active-defrag-ignore-bytes active-defrag-max-scan-fields active-defrag-threshold-lower active-defrag-threshold-upper
    disable-thp hash-seed jemalloc-bg-thread list-compress-depth list-max-ziplist-entries list-max-ziplist-value`,
  "they choose when Redis frees what no client can read any more, and how long it evicts at a time": `
    active-expire-effort dynamic-hz hz lazyexpire-nested-arbitrary-keys lazyfree-lazy-eviction lazyfree-lazy-expire
    lazyfree-lazy-server-del lazyfree-lazy-user-del lazyfree-lazy-user-flush maxmemory-eviction-tenacity replica-lazy-flush`,
  "they tune threads and the event loop": `
    aof_rewrite_cpulist bgsave_cpulist bio_cpulist server_cpulist events-per-io-thread io-threads io-threads-always-active
    io-threads-do-reads lookahead max-new-connections-per-cycle max-new-tls-connections-per-cycle
    min-io-threads-avoid-copy-reply min-string-size-avoid-copy-reply min-string-size-avoid-copy-reply-threaded
    prefetch-batch-max-size ts-num-threads search-io-threads search-min-operation-workers search-threads search-workers
    search-workers-priority-bias-threshold`,
  "they choose when and how Redis writes its files, and dkv logs every write": `
    aof-disable-auto-gc aof-rewrite-incremental-fsync aof-timestamp-enabled aof-use-rdb-preamble auto-aof-rewrite-min-size
    auto-aof-rewrite-percentage no-appendfsync-on-rewrite rdb-del-sync-files rdb-key-save-delay rdb-save-incremental-fsync
    rdbcompression shutdown-timeout stop-writes-on-bgsave-error`,
  "they pace a load or choose its checks, and dkv always checks what it loads": `
    key-load-delay loading-process-events-interval-bytes rdb-version-check rdbchecksum sanitize-dump-payload`,
  "they tune the replication between Redis's servers, and dkv has its own": `
    dual-channel-replication-enabled lua-replicate-commands min-replicas-max-lag propagation-error-behavior repl-backlog-size
    repl-backlog-ttl repl-disable-tcp-nodelay repl-diskless-load repl-diskless-sync repl-diskless-sync-delay
    repl-diskless-sync-max-replicas repl-mptcp repl-ping-replica-period repl-rdb-channel repl-timeout replica-announce-ip
    replica-announce-port replica-announced replica-full-sync-buffer-limit replica-ignore-disk-write-errors
    replica-ignore-maxmemory`,
  "they tune the bus, failovers and migrations of Redis Cluster, and dkv serves a slot whenever its replica set has a quorum": `
    cluster-allow-pubsubshard-when-down cluster-allow-reads-when-down cluster-allow-replica-migration
    cluster-announce-bus-port cluster-blacklist-ttl cluster-config-file cluster-config-save-behavior
    cluster-link-sendbuf-limit cluster-manual-failover-timeout cluster-message-gossip-perc cluster-migration-barrier
    cluster-node-timeout cluster-ping-interval cluster-port cluster-replica-validity-factor cluster-require-full-coverage
    cluster-slot-migration-handoff-max-lag-bytes cluster-slot-migration-log-max-len cluster-slot-migration-max-archived-tasks
    cluster-slot-migration-sync-buffer-drain-timeout cluster-slot-migration-write-pause-timeout
    slot-migration-max-failover-repl-bytes search-conn-per-shard search-connect-timeout search-cursor-reply-threshold
    search-topology-validation-timeout search-_max-trim-delay-ms search-_min-trim-delay-ms
    search-_trimming-state-check-delay-ms`,
  "they tune sockets and handshakes": `
    bind-source-addr gopher-enabled mptcp rdma-bind rdma-completion-vector rdma-port rdma-rx-size socket-mark-id tcp-backlog
    tcp-keepalive-probes tls-ciphersuites tls-dh-params-file tls-session-cache-size tls-session-cache-timeout
    tls-session-caching`,
  "they concern the process, its log and its statistics": `
    always-show-logo cluster-announce-human-nodename cluster-compatibility-sample-ratio crash-log-enabled
    crash-memcheck-enabled debug-context enable-debug-assert extended-redis-compatibility
    ignore-warnings key-memory-histograms log-format log-timestamp-format oom-score-adj oom-score-adj-values
    proc-title-template req-res-logfile set-proc-title syslog-enabled syslog-facility syslog-ident use-exit-on-panic
    watchdog-period search-_info-on-zero-indexes`,
  "they belong to commands and options that dkv answers with an error": `
    array-slice-size array-sparse-kmax array-sparse-kmin cluster-slot-stats-enabled commandlog-large-reply-max-len
    commandlog-large-request-max-len commandlog-reply-larger-than commandlog-request-larger-than enable-debug-command
    enable-module-command enable-protected-configs
    vset-force-single-threaded-execution
    search-enable-unstable-features search-ext-load search-friso-ini search-min-phonetic-term-len
    search-_print-profile-clock`,
  "they tune how Redis builds, reads and cleans an index": `
    search-bg-index-sleep-duration-us search-bg-index-sleep-gap search-fork-gc-clean-threshold search-fork-gc-retry-interval
    search-fork-gc-run-interval search-fork-gc-sleep-before-exit search-gc-scan-size search-indexer-yield-every-ops
    search-max-doctablesize search-no-gc search-no-mem-pools search-partial-indexed-docs search-raw-docid-encoding
    search-tiered-hnsw-buffer-limit search-union-iterator-heap search-vss-max-resize search-_bg-index-mem-pct-thr
    search-_bg-index-oom-pause-time search-_free-resource-on-thread search-_numeric-ranges-parents
    search-_prioritize-intersect-union-children`,
};

export const HARMLESS_BY_REASON: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries(HARMLESS).map(([reason, names]) => [reason, names.trim().split(/\s+/)]),
);

interface Lack {
  /** The value that describes dkv, and is accepted; undefined if none does. */
  readonly only?: string;
  /** What dkv does, or what to do instead. */
  readonly advice: string;
}

const NO_OLD_LUA = "scripts have no getfenv, setfenv and newproxy";

export const LACKING: ReadonlyMap<string, Lack> = new Map(
  Object.entries<Lack>({
    "replica-read-only": { only: "yes", advice: "a replica keeps no writes of its own" },
    "lua-enable-deprecated-api": { only: "no", advice: NO_OLD_LUA },
    "lua-enable-insecure-api": { only: "no", advice: NO_OLD_LUA },
    "client-default-resp": { only: "2", advice: "let clients send HELLO 3" },
    unixsocketgroup: {
      only: "",
      advice: "the socket has the group of the process, or of a setgid directory",
    },
    "import-mode": { only: "no", advice: "keys always expire; copy data with dkv import" },
    "cluster-databases": { only: "1", advice: "use cluster-mode plain for more databases" },
    "cluster-announce-client-ipv4": { only: "", advice: "use cluster-announce-ip" },
    "cluster-announce-client-ipv6": { only: "", advice: "use cluster-announce-ip" },
    "cluster-announce-client-port": { only: "0", advice: "use cluster-announce-port" },
    "cluster-announce-client-tls-port": { only: "0", advice: "use cluster-announce-tls-port" },
    "search-on-timeout": { only: "fail", advice: "a result is never partial" },
    "search-on-oom": { only: "fail", advice: "a result is never partial" },
    "search-max-prefix-expansions": { advice: "a pattern always finds all of its words" },
    "search-max-aggregate-groups": { advice: "the memory of one request limits the groups" },
    "search-min-stem-len": { advice: "short words are stemmed, too; use NOSTEM or VERBATIM" },
    "search-multi-text-slop": { only: "100", advice: "texts of an array are 100 words apart" },
    "search-monitor-expiration": { only: "yes", advice: "no query finds what has expired" },
    "search-_numeric-compress": { only: "no", advice: "an index keeps numbers exactly" },
    "search-_max-foreground-timeout-limit": { only: "0", advice: "use search-timeout" },
  }),
);

const NAMES = new Set([...[...HARMLESS_BY_REASON.values()].flat(), ...LACKING.keys()]);

/** `name` is canonical. */
export function isIgnoredName(name: string): boolean {
  return NAMES.has(name);
}

/** Returns the refusal of a value that dkv would not honour; undefined for any other value or directive. `name` is canonical. */
export function whyLacking(name: string, value: string): string | undefined {
  const lack = LACKING.get(name);
  if (lack === undefined || value.toLowerCase() === lack.only) return undefined;
  const accepted = lack.only === undefined ? "" : `; only "${lack.only}" is accepted`;
  return `not supported by dkv${accepted}: ${lack.advice}`;
}
