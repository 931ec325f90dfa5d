/**
 * Every directive that means something to dkv: its kind, default, section and help. One table feeds parsing,
 * CONFIG GET and SET, --help and docs/configuration.md. Redis's other directives are in redis-directives.ts.
 *
 * Sizes and times carry their unit in `help`. A default of 0 that is described as automatic is derived at start
 * from the memory budget or the machine.
 */

import { EVICTION_POLICIES } from "../base/eviction-policy.ts";
import { OBSTACLE_KINDS } from "../base/obstacle-kinds.ts";
import { PRODUCER_NAMES_MAX, PRODUCER_SECONDS_MAX } from "../base/stream-producers.ts";
import { BACKUP } from "./backup-directives.ts";
import { CLUSTER } from "./cluster-directives.ts";
import { type Directive, fixed, settable } from "./directive.ts";
import { eventClasses } from "./event-classes.ts";
import {
  bufferLimits,
  choice,
  choices,
  directory,
  fileMode,
  hostAndPort,
  integer,
  localeName,
  looseText,
  memory,
  memoryLimit,
  percent,
  percentiles,
  text,
  UNBOUNDED,
  words,
  yesNo,
} from "./kinds.ts";
import { BLOOM, SEARCH, SERIES } from "./module-directives.ts";
import { TLS } from "./tls-directives.ts";

const KIB = 1024;
const MIB = 1024 * KIB;
const GIB = 1024 * MIB;
const SECONDS = { min: 0, max: 2 ** 31 - 1 };
/** For directives that take any integer. */
const ANY_INTEGER = { ...UNBOUNDED, min: -UNBOUNDED.max };

const NETWORK = {
  port: fixed("network", integer({ min: 0, max: 65535 }), {
    default: "6379",
    help: "TCP port for clients. 0: none, with `tls-port` or `unixsocket`.",
  }),
  bind: fixed("network", words("list of addresses"), {
    default: "* -::*",
    help: "Addresses to listen on. `*` is all of IPv4, `::*` all of IPv6; an address after `-` may be unavailable.",
  }),
  unixsocket: fixed("network", text("path"), {
    default: "",
    help: "Unix socket for clients of the same machine, besides the port. Empty: none.",
  }),
  unixsocketperm: fixed("network", fileMode(), {
    default: "0",
    help: "Permissions of the Unix socket, such as 770: who may write to it may connect. 0: as the umask has it.",
  }),
  "tcp-keepalive": settable("network", integer(SECONDS), {
    default: "300",
    help: "Seconds of silence after which a client's connection is probed; 0: never.",
  }),
  "multiplexing-api": fixed("network", choice("auto", "io_uring", "epoll"), {
    default: "auto",
    help: "What serves the clients' sockets. `io_uring` batches their system calls, and needs Linux 6.1; `epoll` is the runtime's event loop; `auto` takes io_uring where the system allows it. INFO shows the choice as multiplexing_api.",
  }),
  "http-port": fixed("network", integer({ min: 0, max: 65535 }), {
    default: "0",
    help: "TCP port for HTTP: /metrics for Prometheus, /livez and /readyz for probes, values under /kv/, /cluster, and the console. 0: none.",
  }),
  "http-bind": fixed("network", words("list of addresses"), {
    default: "",
    help: "Addresses to listen on for HTTP. Empty: those of `bind`.",
  }),
  "http-values": fixed("network", choice("auto", "yes", "no"), {
    default: "auto",
    help: "Serve values under /kv/ on `http-port`. `auto`: unless clients need more than HTTP asks for: a certificate, the Unix socket, TLS without `http-tls`, or an address of `bind` that `http-bind` goes beyond.",
  }),
  "http-console": fixed("network", choice("auto", "yes", "no"), {
    default: "auto",
    help: "Serve the console, a page for browsers that runs commands, under /console/ on `http-port`. `auto`: unless `port` is 0, or `http-bind` reaches further than `bind`.",
  }),
};

const PROCESS = {
  "image-variables": fixed("process", choice("warn", "apply", "ignore"), {
    default: "warn",
    help: "What the variables of the images of Redis, Valkey and Bitnami do, such as REDIS_PASSWORD and VALKEY_EXTRA_FLAGS. With `warn` they have no effect, as with redis-server, and the log names them. dkv's image sets `apply`.",
  }),
  daemonize: fixed("process", yesNo(), {
    default: "no",
    help: "Continue in the background, once the server is ready. Without `logfile` its log is lost then.",
  }),
  pidfile: fixed("process", text("path"), {
    default: "",
    help: "File that holds the number of the process while it runs.",
  }),
  supervised: fixed("process", choice("upstart", "systemd", "auto", "no"), {
    default: "no",
    help: "`systemd` or `auto`: tell systemd when the server is ready and when it stops, for units with Type=notify. Then `daemonize` has no effect.",
  }),
};

const SECURITY = {
  "protected-mode": settable("security", yesNo(), {
    default: "yes",
    help: "Without a password, serve only clients of the same machine.",
  }),
  requirepass: settable("security", text(), {
    default: "",
    isSecret: true,
    isShownByRedis: true,
    help: "Password of the user `default`, which clients give with AUTH or HELLO; empty: none.",
  }),
  "requirepass-also": fixed("security", text(), {
    default: "",
    isSecret: true,
    help: "A second password of `default`, while clients change from one to the other. SIGHUP reads both again.",
  }),
  aclfile: fixed("security", text("path"), {
    default: "",
    help: "File with a line `user NAME RULE …` for each user. It is read at the start and by ACL LOAD, and written by ACL SAVE.",
  }),
  "acl-pubsub-default": settable("security", choice("allchannels", "resetchannels"), {
    default: "resetchannels",
    help: "Whether a new user or selector may use all channels, or none.",
  }),
  "acllog-max-len": settable("security", integer(UNBOUNDED), {
    default: "128",
    help: "Most entries that ACL LOG keeps.",
  }),
};

const DATA = {
  dir: fixed("data", directory(), {
    default: "./data",
    help: "Directory of the data. It has to exist if a configuration file names it, and is created otherwise. One process at a time uses it.",
  }),
  appendfsync: settable("data", choice("everysec", "always", "no"), {
    default: "always",
    help: "When the write-ahead log is synced: every second, before a write is acknowledged, or when the system does. Only `always` keeps every acknowledged write through a loss of power; all three keep it through a crash of the process.",
  }),
  databases: fixed("data", integer(ANY_INTEGER), {
    default: "16",
    help: "Number of databases that SELECT can choose from. More than 256 count as 256, fewer than 1 as 1. A plain cluster has the largest number that any of its nodes was started with; a sharded one has database 0 only.",
  }),
  "min-free-disk": settable("data", memory(UNBOUNDED), {
    default: "256mb",
    help: "Writes are refused while the disk has less free space than this; reads continue.",
  }),
};

const IMPORT = {
  appendonly: settable("import", yesNo(), {
    default: "no",
    help: "Chooses what the first start imports if Redis has left both an AOF (yes) and an RDB file (no). It has to be given then. With yes, each save also renews an AOF that Redis has left. dkv's own log is always written.",
  }),
  dbfilename: fixed("import", words("name"), {
    default: "dump.rdb",
    help: "Redis's RDB file in `dir`, which the first start imports, and a save replaces. Empty: none.",
  }),
  appenddirname: fixed("import", words("name"), {
    default: "appendonlydir",
    help: "Redis's directory for its AOF in `dir`, which the first start imports. Empty: none.",
  }),
  appendfilename: fixed("import", words("name"), {
    default: "appendonly.aof",
    help: "The beginning of the names in that directory, or the AOF of a Redis before 7.0.",
  }),
  "aof-load-truncated": settable("import", yesNo(), {
    default: "yes",
    help: "Whether an AOF that ends within a command or a transaction is imported up to there. no: it is refused.",
  }),
  "aof-load-corrupt-tail-max-size": settable("import", integer(UNBOUNDED), {
    default: "0",
    help: "An AOF that is corrupt near its end is imported up to there, if fewer bytes than this follow its last whole command. 0: it is refused.",
  }),
  replicaof: fixed("import", hostAndPort(), {
    default: "",
    help: "A Redis or Valkey that a standalone server follows from its first start on, as after REPLICAOF. From then on the directory knows whom it follows.",
  }),
  masteruser: settable("import", looseText("name"), {
    default: "",
    isSecret: true,
    isShownByRedis: true,
    help: "The user with which REPLICAOF logs in at its master; empty: `default`.",
  }),
  masterauth: settable("import", looseText(), {
    default: "",
    isSecret: true,
    isShownByRedis: true,
    help: "That user's password; empty: none.",
  }),
  "import-skip": settable("import", choices(...OBSTACLE_KINDS), {
    default: "",
    help: "Kinds of data that dkv cannot hold, and that an import leaves out. Any other such data stops it.",
  }),
};

const ENCODINGS = {
  "hash-max-listpack-entries": settable("data", integer(UNBOUNDED), {
    default: "512",
    help: "Fields up to which OBJECT ENCODING calls a hash `listpack`. Such a hash keeps its order, and has at most 8 KB. The directives for other types do not change how data is stored.",
  }),
  "hash-max-listpack-value": settable("data", memory(UNBOUNDED), {
    default: "64",
    help: "Bytes of a field or value up to which a hash is a `listpack`.",
  }),
  "set-max-intset-entries": settable("data", integer(UNBOUNDED), {
    default: "512",
    help: "Members up to which a set of integers is an `intset`.",
  }),
  "zset-max-listpack-entries": settable("data", integer(UNBOUNDED), {
    default: "128",
    help: "Members up to which a sorted set is a `listpack`.",
  }),
  "zset-max-listpack-value": settable("data", memory(UNBOUNDED), {
    default: "64",
    help: "Bytes of a member up to which a sorted set is a `listpack`.",
  }),
  "set-max-listpack-entries": settable("data", integer(ANY_INTEGER), {
    default: "128",
    help: "Members up to which OBJECT ENCODING calls a set `listpack`. Like the next two, it has no effect with redis-compatibility 7.0.",
  }),
  "set-max-listpack-value": settable("data", integer(ANY_INTEGER), {
    default: "64",
    help: "Bytes of a member up to which a set is a `listpack`.",
  }),
  "list-max-listpack-size": settable("data", integer(ANY_INTEGER), {
    default: "-2",
    help: "Elements up to which a list is a `listpack`; -1 to -5: 4, 8, 16, 32 or 64 KiB.",
  }),
  "hll-sparse-max-bytes": settable("data", memory(UNBOUNDED), {
    default: "3000",
    help: "Bytes up to which a HyperLogLog keeps the sparse encoding; at most 12304, the size of the dense one, count.",
  }),
  "stream-idmp-duration": settable("data", integer({ min: 1, max: PRODUCER_SECONDS_MAX }), {
    default: "100",
    help: "Seconds for which XADD IDMP remembers an ID.",
  }),
  "stream-idmp-maxsize": settable("data", integer({ min: 1, max: PRODUCER_NAMES_MAX }), {
    default: "100",
    help: "Most such IDs for each producer.",
  }),
  "stream-node-max-entries": settable("data", integer(ANY_INTEGER), {
    default: "100",
    help: "Most entries in one of the steps in which `~` trims a stream; 0, or more than 10000, counts as 10000.",
  }),
  "stream-node-max-bytes": settable("data", memory(UNBOUNDED), {
    default: "4096",
    help: "Most bytes in such a step; 0: no limit.",
  }),
};

const MEMORY = {
  maxmemory: settable("memory", memory(UNBOUNDED, true), {
    default: "0",
    help: "Memory of the whole process in bytes, not of the data, which may be many times larger. Automatic: 60 % of the container's limit or else of the machine's memory. Less than 128mb counts as 128mb, and under load the process needs 192mb.",
  }),
  "machine-nodes": fixed("memory", integer({ min: 1, max: 1024 }), {
    default: "1",
    help: "Nodes that share this machine. Each takes its part of the automatic maxmemory, of the cores for storage threads, and of the free disk for max-data. Above 1, it enters no set that would have over a third of its copies, rounded up, on one machine.",
  }),
  "maxmemory-policy": settable("memory", choice(...EVICTION_POLICIES), {
    default: "noeviction",
    help: "Which keys are deleted when the data nears max-data. noeviction: none, and writes are refused.",
  }),
  "max-data": settable("memory", memoryLimit(), {
    default: "0",
    help: "Disk space for the data, in bytes or as a share of what min-free-disk leaves for it. 0: all of that.",
  }),
  "maxmemory-samples": settable("memory", integer(ANY_INTEGER), {
    default: "5",
    help: "Evicted keys are among the lowest 1 / (n + 1) by the policy, or as many more as the space needs. A higher n is more exact and writes more to the disk. It counts from 1 to 12.",
  }),
  "lfu-log-factor": settable("memory", integer(ANY_INTEGER), {
    default: "10",
    help: "The higher it is, the more uses a key needs to raise its frequency.",
  }),
  "lfu-decay-time": settable("memory", integer(ANY_INTEGER), {
    default: "1",
    help: "Minutes in which the frequency of every key falls by one; 0: never.",
  }),
  "maxmemory-clients": settable("memory", memoryLimit(), {
    default: "100%",
    help: "Memory that unfinished requests and unread replies of all clients may take together, in bytes or as a share of maxmemory; 0: no limit, which is Redis's default. Above it those clients are disconnected that take the most, but for those that have said CLIENT NO-EVICT ON.",
  }),
  "max-spill": settable("memory", memory(UNBOUNDED), {
    default: "8gb",
    help: "Disk space for the requests and replies of slow or paused clients, while other clients need their memory; 0: none. They are encrypted, and take at most half of the space that is free above twice min-free-disk.",
  }),
  "memory-wait-timeout": settable("memory", integer({ min: 1, max: 86_400 }), {
    default: "60",
    help: "Seconds that a command waits for memory. Then it answers OOM, and has written nothing.",
  }),
};

const CLIENTS = {
  "redis-compatibility": settable("clients", choice("7.0", "7.4", "8"), {
    default: "8",
    help: "The release of Redis that this node reports, and whose replies it gives where they differ. All commands and options work with each. Give all nodes of a cluster the same.",
  }),
  "locale-collate": settable("clients", localeName(), {
    default: "",
    help: "The locale by which SORT ALPHA orders texts in UTF-8, such as de_DE.UTF-8. Empty, C or POSIX: by their bytes. Give all nodes of a cluster the same.",
  }),
  "busy-reply-threshold": settable("clients", integer(UNBOUNDED), {
    default: "5000",
    help: "Milliseconds that a script may run before other clients get BUSY; 0: never. Also called lua-time-limit.",
  }),
  maxclients: settable("clients", integer({ min: 1, max: 2 ** 32 - 1 }), {
    default: "10000",
    help: "Connections at a time.",
  }),
  timeout: settable("clients", integer(SECONDS), {
    default: "0",
    help: "Seconds after which an idle client is disconnected; 0: never.",
  }),
  "proto-max-bulk-len": settable("clients", memory({ ...UNBOUNDED, min: MIB }), {
    default: "512mb",
    help: "Largest argument of a command in bytes. A value is at most an eighth of maxmemory besides, and 1 GiB.",
  }),
  "client-query-buffer-limit": settable("clients", memory({ ...UNBOUNDED, min: MIB }), {
    default: "1gb",
    help: "Bytes of one unfinished command after which its client is disconnected.",
  }),
  "client-output-buffer-limit": settable("clients", bufferLimits(), {
    default: "normal 64mb 16mb 60 replica 256mb 64mb 60 pubsub 32mb 8mb 60",
    help: "Replies that may wait for a client that does not read: disconnected at once above the hard limit, and after some seconds above the soft one. 0: no limit. Redis has none for class normal; here one slow client must not take the memory of all.",
  }),
  "notify-keyspace-events": settable("clients", eventClasses(), {
    default: "",
    help: "Keyspace notifications that the subscribers of this node get. K: on the channel of the key; E: on that of the event. Classes: g generic, $ strings, l lists, s sets, h hashes, z sorted sets, t streams, x expired, e evicted, A all of these; n new keys, m misses. Empty: none.",
  }),
  "tracking-table-max-keys": settable("clients", integer(UNBOUNDED), {
    default: "1000000",
    help: "Keys that CLIENT TRACKING remembers; beyond them the oldest are invalidated. 0: no limit. The table takes at most 5 % of maxmemory besides.",
  }),
};

const LOG = {
  loglevel: settable("log", choice("debug", "verbose", "notice", "warning", "nothing"), {
    default: "notice",
    help: "Least important events that are logged.",
  }),
  logfile: fixed("log", text("path"), {
    default: "",
    help: "File for the log, one JSON object per line; empty: standard output.",
  }),
  "hide-user-data-from-log": settable("log", yesNo(), {
    default: "no",
    help: "Leave out the names of keys, too, which lines on corruption, internal errors and imports have. The log never has values.",
  }),
  "slowlog-log-slower-than": settable("log", integer({ ...UNBOUNDED, min: -1 }), {
    default: "10000",
    help: "Microseconds from which a command enters the SLOWLOG; 0: all, -1: none.",
  }),
  "slowlog-max-len": settable("log", integer(UNBOUNDED), {
    default: "128",
    help: "Entries that the SLOWLOG keeps.",
  }),
  "slowlog-entry-max-argc": settable("log", integer({ min: 2, max: 2 ** 31 - 1 }), {
    default: "32",
    help: "Arguments that an entry of the SLOWLOG keeps; at most 1024 count.",
  }),
  "slowlog-entry-max-string-len": settable("log", integer({ ...UNBOUNDED, min: 1 }), {
    default: "128",
    help: "Bytes that it keeps of each. The arguments of an entry take at most 64 KiB together.",
  }),
  "latency-monitor-threshold": settable("log", integer(UNBOUNDED), {
    default: "0",
    help: "Milliseconds from which LATENCY records an event; 0: none.",
  }),
  "latency-tracking": settable("log", yesNo(), {
    default: "yes",
    help: "Keep a histogram of each command's duration for LATENCY HISTOGRAM and INFO latencystats.",
  }),
  "latency-tracking-info-percentiles": settable("log", percentiles(), {
    default: "50 99 99.9",
    help: "Percentiles that INFO latencystats prints.",
  }),
};

const ENGINE = {
  "engine-segment-bytes": fixed("engine", memory({ min: MIB, max: 256 * MIB }, true), {
    default: "0",
    help: "Size of one segment: a part of the log and the memtable over it.",
  }),
  "engine-segment-pool-percent": fixed("engine", percent(true), {
    default: "0",
    help: "Share of maxmemory for segments.",
  }),
  "engine-block-cache-percent": fixed("engine", percent(true), {
    default: "0",
    help: "Share of maxmemory for blocks read from tables.",
  }),
  "engine-block-bytes": fixed("engine", memory({ min: KIB, max: 32 * KIB }), {
    default: "4kb",
    help: "Payload of a table's block before compression.",
  }),
  "engine-bloom-bits": fixed("engine", integer({ min: 1, max: 20 }), {
    default: "10",
    help: "Bits per key in the filters of tables.",
  }),
  "engine-compression": settable("engine", choice("none", "lz4", "zstd"), {
    default: "lz4",
    help: "Compression of blocks that shrink: lz4 in all levels but level 0, zstd in the last one. A change reaches existing tables in the background.",
  }),
  "engine-level0-trigger": fixed("engine", integer({ min: 1, max: 64 }), {
    default: "4",
    help: "Tables in level 0 at which they are compacted into level 1.",
  }),
  "engine-level-base-bytes": fixed("engine", memory({ min: MIB, max: 8 * GIB }, true), {
    default: "0",
    help: "Least target size of level 1.",
  }),
  "engine-table-bytes": fixed("engine", memory({ min: MIB, max: GIB }, true), {
    default: "0",
    help: "Size at which compaction starts a new table.",
  }),
  "engine-compaction-rate": fixed("engine", memory({ min: MIB, max: 64 * GIB }, true), {
    default: "0",
    help: "Bytes per second that compaction may write. Tables that are written anew to give space back take 32 MiB at most.",
  }),
  "engine-direct-reads": fixed("engine", choice("auto", "yes", "no"), {
    default: "auto",
    help: "Whether lookups read past the page cache. `auto` does so while the tables are over twice the memory of the container or machine, and the page cache has under a third of the blocks that are read.",
  }),
  "engine-scrub-seconds": settable("engine", integer({ min: 0, max: 31_536_000 }), {
    default: "604800",
    help: "Time in which the scrub verifies all SSTables once, at an even rate of at most 256 MiB a second. 0 turns it off.",
  }),
  "engine-warm-up-ms": fixed("engine", integer({ min: 0, max: 60_000 }), {
    default: "3000",
    help: "Longest time for which a standalone server with 32 MiB of data or more runs commands on a scratch store before it listens, so that their code is compiled. A replica does so in the background, for up to ten times as long. 0 turns both off.",
  }),
  "engine-slow-read-micros": fixed("engine", integer({ min: 1, max: 10_000_000 }), {
    default: "1000",
    help: "A synchronous read of a table that takes longer is slow. Once slow reads take a tenth of the time, only commands that cannot wait read synchronously.",
  }),
};

export const DIRECTIVES = {
  ...NETWORK,
  ...PROCESS,
  ...SECURITY,
  ...TLS,
  ...DATA,
  ...BACKUP,
  ...IMPORT,
  ...ENCODINGS,
  ...MEMORY,
  ...CLIENTS,
  ...SEARCH,
  ...BLOOM,
  ...SERIES,
  ...LOG,
  ...CLUSTER,
  ...ENGINE,
} satisfies Record<string, Directive<unknown>>;

/** The values of a Config, or those that it would have after a CONFIG SET. */
export interface ConfigValues {
  get<Name extends DirectiveName>(name: Name): DirectiveValues[Name];
  isGiven(name: DirectiveName): boolean;
}

export type DirectiveName = keyof typeof DIRECTIVES;

/** Value types by directive: what Config.get returns. */
export type DirectiveValues = {
  readonly [Name in DirectiveName]: (typeof DIRECTIVES)[Name] extends Directive<infer T>
    ? T
    : never;
};

export const DIRECTIVE_NAMES = Object.keys(DIRECTIVES) as readonly DirectiveName[];
