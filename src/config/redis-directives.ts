/**
 * The rest of Redis 7.0's directives: accepted, so that an existing redis.conf starts dkv, shown by CONFIG GET with
 * Redis's default or the given value, and without any effect (ignored-directives.ts says why). Those given are logged at start.
 * Where ignoring a value would be dangerous, it ends the start.
 *
 * One directive per line, then its default as CONFIG GET prints it.
 */
import { integer, type Kind, memory, words, yesNo } from "./kinds.ts";

const SWITCHES = `
activedefrag no
activerehashing yes
always-show-logo no
aof-disable-auto-gc no
aof-rewrite-incremental-fsync yes
aof-timestamp-enabled no
aof-use-rdb-preamble yes
cluster-allow-pubsubshard-when-down yes
cluster-allow-reads-when-down no
cluster-allow-replica-migration yes
cluster-require-full-coverage yes
crash-log-enabled yes
crash-memcheck-enabled yes
disable-thp yes
dynamic-hz yes
io-threads-do-reads no
jemalloc-bg-thread yes
lazyfree-lazy-eviction no
lazyfree-lazy-expire no
lazyfree-lazy-server-del no
lazyfree-lazy-user-del no
lazyfree-lazy-user-flush no
no-appendfsync-on-rewrite no
rdb-del-sync-files no
rdb-save-incremental-fsync yes
rdbchecksum yes
rdbcompression yes
repl-disable-tcp-nodelay no
repl-diskless-sync yes
replica-announced yes
replica-ignore-disk-write-errors no
replica-ignore-maxmemory yes
replica-lazy-flush no
replica-read-only yes
set-proc-title yes
stop-writes-on-bgsave-error yes
syslog-enabled no
tls-session-caching yes
`;

const NUMBERS = `
active-defrag-cycle-max 25
active-defrag-cycle-min 1
active-defrag-max-scan-fields 1000
active-defrag-threshold-lower 10
active-defrag-threshold-upper 100
active-expire-effort 1
auto-aof-rewrite-percentage 100
cluster-announce-bus-port 0
cluster-migration-barrier 1
cluster-node-timeout 15000
cluster-port 0
cluster-replica-validity-factor 10
hz 10
io-threads 1
list-compress-depth 0
maxmemory-eviction-tenacity 10
min-replicas-max-lag 10
min-replicas-to-write 0
repl-backlog-ttl 3600
repl-diskless-sync-delay 5
repl-diskless-sync-max-replicas 0
repl-ping-replica-period 10
repl-timeout 60
replica-announce-port 0
shutdown-timeout 10
socket-mark-id 0
tcp-backlog 511
tls-session-cache-size 20480
tls-session-cache-timeout 300
`;

const SIZES = `
active-defrag-ignore-bytes 104857600
auto-aof-rewrite-min-size 67108864
cluster-link-sendbuf-limit 0
repl-backlog-size 1048576
`;

const TEXTS = `
aof_rewrite_cpulist
bgsave_cpulist
bind-source-addr
bio_cpulist
cluster-config-file nodes.conf
enable-debug-command no
enable-module-command no
enable-protected-configs no
ignore-warnings
oom-score-adj no
oom-score-adj-values 0 200 800
proc-title-template {title} {listen-addr} {server-mode}
propagation-error-behavior ignore
repl-diskless-load disabled
replica-announce-ip
sanitize-dump-payload no
server_cpulist
syslog-facility local0
syslog-ident redis
tls-ciphersuites
tls-dh-params-file
`;

const ALIASES = `
cluster-slave-no-failover cluster-replica-no-failover
cluster-slave-validity-factor cluster-replica-validity-factor
hash-max-ziplist-entries hash-max-listpack-entries
hash-max-ziplist-value hash-max-listpack-value
list-max-ziplist-size list-max-listpack-size
lua-time-limit busy-reply-threshold
min-slaves-max-lag min-replicas-max-lag
min-slaves-to-write min-replicas-to-write
repl-ping-slave-period repl-ping-replica-period
slave-announce-ip replica-announce-ip
slave-announce-port replica-announce-port
slave-ignore-maxmemory replica-ignore-maxmemory
slave-lazy-flush replica-lazy-flush
slave-priority replica-priority
slave-read-only replica-read-only
slave-serve-stale-data replica-serve-stale-data
slaveof replicaof
zset-max-ziplist-entries zset-max-listpack-entries
zset-max-ziplist-value zset-max-listpack-value
`;

/** CONFIG SET refuses these in Redis too. */
const IMMUTABLE = `
always-show-logo
aof_rewrite_cpulist
bgsave_cpulist
bio_cpulist
cluster-config-file
cluster-port
disable-thp
enable-debug-command
enable-module-command
enable-protected-configs
io-threads
io-threads-do-reads
rdbchecksum
server_cpulist
set-proc-title
socket-mark-id
syslog-enabled
syslog-facility
syslog-ident
tcp-backlog
`;

/** Only these values are accepted: with another one a user would rely on what is not done. */
const REQUIRED = `
min-replicas-to-write 0
`;

/** Names that other releases have for directives of Redis 7.0. CONFIG GET does not show them. */
const NEWER_NAMES = `
aof-rewrite-cpulist aof_rewrite_cpulist
bgsave-cpulist bgsave_cpulist
bio-cpulist bio_cpulist
commandlog-execution-slower-than slowlog-log-slower-than
commandlog-slow-execution-max-len slowlog-max-len
primaryauth masterauth
primaryuser masteruser
server-cpulist server_cpulist
`;

/** The first word of the lines of a sentinel.conf, and the flag that starts Redis as a sentinel. */
const SENTINEL = "sentinel";
const NO_SENTINELS =
  "each node of a plain cluster answers as a sentinel, so start no separate ones. Give the nodes `sentinel-port`, `sentinel-master-name` and `sentinel-password`: see docs/sentinel.md";
const NO_CHECKER =
  "`dkv check` reads a data directory, and `dkv import --dry-run` a file of Redis: see docs/import.md";

/** Redis's other programs, which a manifest may have as its command, with what to do instead. */
export const REPLACED_PROGRAMS: ReadonlyMap<string, string> = new Map([
  ["redis-sentinel", NO_SENTINELS],
  ["redis-benchmark", "run `dkv bench`, or Redis's own program against dkv"],
  ["redis-check-aof", NO_CHECKER],
  ["redis-check-rdb", NO_CHECKER],
  [
    "redis-stack-server",
    "dkv has JSON, search, time series and Bloom filters, but no other modules. If clients use no others, start it as redis-server",
  ],
]);

/** Directives that CONFIG GET never shows, with what to say when a file has one. */
export const UNSUPPORTED: ReadonlyMap<string, string> = new Map([
  [SENTINEL, NO_SENTINELS],
  ["check-system", "there is no check of the system. Start without this flag"],
  ["test-memory", "there is no test of the memory. Start without this flag"],
  [
    "loadmodule",
    "modules cannot be loaded; JSON, Bloom filters, time series and search are built in. Remove the line if no client needs this one",
  ],
]);

function pairs(table: string): [string, string][] {
  return table
    .trim()
    .split("\n")
    .map((line) => {
      const space = line.indexOf(" ");
      return space === -1 ? [line, ""] : [line.slice(0, space), line.slice(space + 1)];
    });
}

/** Old name → the name that it is an alias of. CONFIG GET shows both. */
export const REDIS_ALIASES: ReadonlyMap<string, string> = new Map(pairs(ALIASES));

export const RENAMED_DIRECTIVES: ReadonlyMap<string, string> = new Map(pairs(NEWER_NAMES));

export interface RedisDirective {
  readonly kind: Kind<unknown>;
  readonly default: string;
  readonly isImmutable: boolean;
}

const NUMBER_BOUNDS = { min: Number.MIN_SAFE_INTEGER, max: Number.MAX_SAFE_INTEGER };

function requireValue(kind: Kind<unknown>, value: string): Kind<unknown> {
  return {
    ...kind,
    parse(args, previous) {
      const parsed = kind.parse(args, previous);
      if ("error" in parsed || kind.format(parsed.value) === value) return parsed;
      return { error: `not supported by dkv; only "${value}" is accepted` };
    },
  };
}

function build(): Map<string, RedisDirective> {
  const immutable = new Set(pairs(IMMUTABLE).map(([name]) => name));
  const required = new Map(pairs(REQUIRED));
  const tables: [string, Kind<unknown>][] = [
    [SWITCHES, yesNo()],
    [NUMBERS, integer(NUMBER_BOUNDS)],
    [SIZES, memory(NUMBER_BOUNDS)],
    [TEXTS, words()],
  ];
  const out = new Map<string, RedisDirective>();
  for (const [table, kind] of tables) {
    for (const [name, value] of pairs(table)) {
      const only = required.get(name);
      out.set(name, {
        kind: only === undefined ? kind : requireValue(kind, only),
        default: value,
        isImmutable: immutable.has(name),
      });
    }
  }
  return out;
}

export const REDIS_DIRECTIVES: ReadonlyMap<string, RedisDirective> = build();
