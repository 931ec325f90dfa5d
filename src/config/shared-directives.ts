/**
 * The scope of each directive, with its reason. In a plain cluster CONFIG SET changes a shared directive on all nodes
 * (routing/shared-state/shared-settings.ts), and any other on the node that gets it.
 *
 * A new directive does not compile until it is in SCOPES. It is shared if a client could tell by a reply, or by stored data, which
 * node is the primary. A shared directive needs a probe in test/routing/shared-state/directive-probes.ts.
 */
import { DIRECTIVE_NAMES, DIRECTIVES, type DirectiveName } from "./directives.ts";

interface Scope {
  readonly isShared: boolean;
  readonly reason: string;
}

const shared = (reason: string): Scope => ({ isShared: true, reason });
const ofOneNode = (reason: string): Scope => ({ isShared: false, reason });

const EVALUATED = shared("the primary evaluates it, whichever node a client has reached");
const DUTY = shared("it governs work that passes to the next primary");
const CONNECTIONS = shared("it applies to a program's connections, which may be at any node");
const MACHINE = ofOneNode("they depend on the memory, disk or processors of the node");
const PROCESS = ofOneNode("they describe the node's process and its files");
const NETWORK = ofOneNode("they describe how the node is reached, and with which certificates");
const PASSWORD = ofOneNode(
  "SIGHUP reads them node by node, so that clients keep a way in. CONFIG SET stores `requirepass` with the users of the cluster, and refuses the others",
);
const ADMISSION = ofOneNode(
  "they decide which clients may connect, so in a cluster CONFIG SET refuses to change them",
);
const PLACE = ofOneNode(
  "they give the node its own part in the set, such as a distant replica with stale reads",
);
const FIRST_START = ofOneNode("only the first start of the node's directory reads them");
const SHARDED = ofOneNode(
  "they concern slots and further replica sets, which a plain cluster does not have",
);
const START = ofOneNode(
  "the node reads them at its start, from a file that has the same values as those of the others",
);

export const SCOPES: Readonly<Record<DirectiveName, Scope>> = {
  "maxmemory-policy": EVALUATED,
  "max-data": EVALUATED,
  "maxmemory-samples": EVALUATED,
  "lfu-log-factor": EVALUATED,
  "lfu-decay-time": EVALUATED,
  "hash-max-listpack-entries": EVALUATED,
  "hash-max-listpack-value": EVALUATED,
  "set-max-intset-entries": EVALUATED,
  "set-max-listpack-entries": EVALUATED,
  "set-max-listpack-value": EVALUATED,
  "zset-max-listpack-entries": EVALUATED,
  "zset-max-listpack-value": EVALUATED,
  "list-max-listpack-size": EVALUATED,
  "redis-compatibility": EVALUATED,
  "locale-collate": EVALUATED,
  "busy-reply-threshold": EVALUATED,
  "proto-max-bulk-len": EVALUATED,
  "client-query-buffer-limit": EVALUATED,
  "notify-keyspace-events": EVALUATED,
  "tracking-table-max-keys": EVALUATED,
  "slowlog-log-slower-than": EVALUATED,
  "slowlog-max-len": EVALUATED,
  "latency-monitor-threshold": EVALUATED,
  "latency-tracking": EVALUATED,
  "latency-tracking-info-percentiles": EVALUATED,
  "acllog-max-len": EVALUATED,
  "slowlog-entry-max-argc": EVALUATED,
  "slowlog-entry-max-string-len": EVALUATED,
  "hll-sparse-max-bytes": EVALUATED,
  "stream-idmp-duration": EVALUATED,
  "stream-idmp-maxsize": EVALUATED,
  "stream-node-max-entries": EVALUATED,
  "stream-node-max-bytes": EVALUATED,
  "search-default-dialect": EVALUATED,
  "search-default-scorer": EVALUATED,
  "search-bm25std-tanh-factor": EVALUATED,
  "search-timeout": EVALUATED,
  "search-min-prefix": EVALUATED,
  "search-max-search-results": EVALUATED,
  "search-max-aggregate-results": EVALUATED,
  "search-cursor-max-idle": EVALUATED,
  "search-index-cursor-limit": EVALUATED,
  "bf-error-rate": EVALUATED,
  "bf-initial-size": EVALUATED,
  "bf-expansion-factor": EVALUATED,
  "cf-initial-size": EVALUATED,
  "cf-bucket-size": EVALUATED,
  "cf-max-iterations": EVALUATED,
  "cf-expansion-factor": EVALUATED,
  "cf-max-expansions": EVALUATED,
  "ts-compaction-policy": EVALUATED,
  "ts-duplicate-policy": EVALUATED,
  "ts-retention-policy": EVALUATED,
  "ts-encoding": EVALUATED,
  "ts-chunk-size-bytes": EVALUATED,
  "ts-ignore-max-time-diff": EVALUATED,
  "ts-ignore-max-val-diff": EVALUATED,

  masteruser: DUTY,
  masterauth: DUTY,
  "import-skip": DUTY,
  "backup-interval": DUTY,
  "backup-keep": DUTY,
  "backup-log-max": DUTY,
  "backup-rate": DUTY,
  "read-mode": DUTY,
  "cluster-quorum-timeout": DUTY,
  "cluster-checkpoint-rate": DUTY,

  timeout: CONNECTIONS,
  "client-output-buffer-limit": CONNECTIONS,
  "acl-pubsub-default": CONNECTIONS,
  "cluster-write-in-doubt": CONNECTIONS,

  maxmemory: MACHINE,
  "maxmemory-clients": MACHINE,
  "max-spill": MACHINE,
  "memory-wait-timeout": MACHINE,
  maxclients: MACHINE,
  "min-free-disk": MACHINE,
  appendfsync: MACHINE,
  "engine-segment-bytes": MACHINE,
  "engine-segment-pool-percent": MACHINE,
  "engine-block-cache-percent": MACHINE,
  "engine-block-bytes": MACHINE,
  "engine-bloom-bits": MACHINE,
  "engine-compression": MACHINE,
  "engine-level0-trigger": MACHINE,
  "engine-level-base-bytes": MACHINE,
  "engine-table-bytes": MACHINE,
  "engine-compaction-rate": MACHINE,
  "engine-direct-reads": MACHINE,
  "engine-scrub-seconds": MACHINE,
  "engine-warm-up-ms": MACHINE,
  "engine-slow-read-micros": MACHINE,

  "image-variables": PROCESS,
  daemonize: PROCESS,
  pidfile: PROCESS,
  supervised: PROCESS,
  dir: PROCESS,
  aclfile: PROCESS,
  loglevel: PROCESS,
  "hide-user-data-from-log": PROCESS,
  logfile: PROCESS,
  "bgsave-rdb": PROCESS,
  save: PROCESS,
  "shutdown-on-sigterm": PROCESS,
  "shutdown-on-sigint": PROCESS,

  port: NETWORK,
  bind: NETWORK,
  unixsocket: NETWORK,
  unixsocketperm: NETWORK,
  "tcp-keepalive": NETWORK,
  "multiplexing-api": NETWORK,
  "http-port": NETWORK,
  "http-bind": NETWORK,
  "http-values": NETWORK,
  "http-console": NETWORK,
  "http-tls": NETWORK,
  "protected-mode": ADMISSION,
  "peer-port": NETWORK,
  "sentinel-port": NETWORK,
  "sentinel-tls": NETWORK,
  "tls-port": NETWORK,
  "tls-cert-file": NETWORK,
  "tls-key-file": NETWORK,
  "tls-key-file-pass": NETWORK,
  "tls-client-cert-file": NETWORK,
  "tls-client-key-file": NETWORK,
  "tls-client-key-file-pass": NETWORK,
  "tls-ca-cert-file": ADMISSION,
  "tls-ca-cert-dir": ADMISSION,
  "tls-auth-clients": ADMISSION,
  "tls-auth-clients-user": ADMISSION,
  "tls-protocols": NETWORK,
  "tls-ciphers": NETWORK,
  "tls-prefer-server-ciphers": NETWORK,
  "tls-auto-reload-interval": NETWORK,
  "tls-cluster": NETWORK,
  "tls-migrate": NETWORK,
  "tls-replication": NETWORK,
  "tls-cluster-name": NETWORK,
  "tls-peer-port": NETWORK,
  "cluster-announce-role": NETWORK,
  "cluster-announce-ip": NETWORK,
  "cluster-announce-hostname": NETWORK,
  "cluster-announce-port": NETWORK,
  "cluster-announce-tls-port": NETWORK,
  "cluster-announce-peer-port": NETWORK,
  "cluster-announce-tls-peer-port": NETWORK,
  "cluster-announce-sentinel-port": NETWORK,
  "cluster-preferred-endpoint-type": NETWORK,

  requirepass: PASSWORD,
  "requirepass-also": PASSWORD,
  "sentinel-password": PASSWORD,
  "sentinel-password-also": PASSWORD,
  "cluster-secret": PASSWORD,
  "cluster-secret-also": PASSWORD,

  "replica-priority": PLACE,
  "cluster-replica-no-failover": PLACE,
  "replica-reads": PLACE,
  "replica-serve-stale-data": PLACE,
  "availability-zone": PLACE,
  "cluster-machine": PLACE,

  appendonly: PROCESS,
  dbfilename: PROCESS,
  appenddirname: PROCESS,
  appendfilename: PROCESS,
  "aof-load-truncated": FIRST_START,
  "aof-load-corrupt-tail-max-size": FIRST_START,
  replicaof: FIRST_START,

  "cluster-redirect": SHARDED,
  "cluster-spread-wait": SHARDED,
  "cluster-spread-primaries": SHARDED,
  "cluster-auto-rebalance": SHARDED,
  "cluster-move-rate": SHARDED,
  "cluster-move-receive-rate": SHARDED,

  databases: START,
  "cluster-enabled": START,
  zookeeper: START,
  "zookeeper-auth": START,
  "zookeeper-tls": START,
  "zookeeper-tls-ca-cert-file": START,
  "zookeeper-tls-cert-file": START,
  "zookeeper-tls-key-file": START,
  "zookeeper-tls-key-file-pass": START,
  "replication-factor": START,
  "write-quorum": START,
  "machine-nodes": START,
  "cluster-initial-sets": START,
  "cluster-mode": START,
  "cluster-slot-hash": START,
  "cluster-lease": START,
  "cluster-writer-timeout": START,
  "cluster-zookeeper-session-timeout": START,
  "cluster-secret-file": START,
  "cluster-secret-optional": START,
  "sentinel-master-name": START,
  "backup-to": START,
  "backup-key-file": START,
  "backup-s3-endpoint": START,
  "backup-s3-region": START,
  "backup-s3-credentials-file": START,
  "backup-s3-role": START,
  "backup-s3-sse": START,
  "backup-s3-kms-id": START,
  "backup-s3-ca-file": START,
  "backup-s3-style": START,
};

export const SHARED_DIRECTIVES: ReadonlySet<DirectiveName> = new Set(
  DIRECTIVE_NAMES.filter((name) => SCOPES[name].isShared),
);

export const ADMISSION_DIRECTIVES: ReadonlySet<string> = new Set(
  DIRECTIVE_NAMES.filter((name) => SCOPES[name] === ADMISSION),
);

/** A gateway takes these from the primary. */
export const GATEWAY_DIRECTIVES: readonly DirectiveName[] = [...SHARED_DIRECTIVES].filter(
  (name) => !DIRECTIVES[name].isSecret,
);
