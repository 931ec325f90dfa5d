/** The series with labels that Redis does not have: replication, levels of tables, parts of memory, certificates. */

import type { TlsCredentials } from "../../base/net/tls-credentials.ts";
import { countAtRisk, DOMAIN_KINDS } from "../../base/placement/failure-domains.ts";
import { type EnsembleReport, serverName } from "../../base/reports/ensemble-report.ts";
import type { HealingReport } from "../../base/reports/healing-report.ts";
import type { TransferStatus } from "../../cluster/replication-status.ts";
import { DKV_VERSION } from "../../commands/shared/version.ts";
import {
  DELAY_BOUNDS_MS,
  type LoopDelays,
  STALL_CAUSES,
} from "../../execution/statistics/loop-delays.ts";
import type { Scrape } from "./scrape.ts";
import type { MetricSample, SeriesRegistrar } from "./series.ts";

const REPLICA_LABELS = ["node", "host", "port", "kind", "state"];
const MEMORY_PARTS = [
  "segments",
  "memtable",
  "block_cache",
  "images",
  "search_caches",
  "tables",
  "clients",
  "heap",
  "held_by_clients",
  "held_by_peers",
  "held_by_replies",
  "loose",
];
const DISK_PARTS = [
  "tables",
  "log",
  "incoming",
  "spill",
  "for_nodes",
  "for_backup",
  "for_export",
  "for_copy",
];
const LEVELS_MAX = 16;

export function registerDkvSeries(registrar: SeriesRegistrar): void {
  const { gauge } = registrar;
  gauge("dkv_build_info", "Version of dkv.", ["version"], () => [
    { labels: { version: DKV_VERSION }, value: 1 },
  ]);
  gauge("dkv_ready", "1 if the node is ready for clients, as /readyz says.", [], ({ isReady }) => [
    { value: isReady ? 1 : 0 },
  ]);
  gauge("dkv_memory_bytes", "Memory by its use.", ["part"], (scrape) =>
    MEMORY_PARTS.map((part) => ({
      labels: { part },
      value: scrape.number(`memory_${part}`) ?? 0,
    })),
  );
  gauge("dkv_disk_bytes", "Disk space by its use.", ["part"], (scrape) =>
    DISK_PARTS.map((part) => ({
      labels: { part },
      value: scrape.number(`disk_${part}_bytes`) ?? 0,
    })),
  );
  registrar.counter(
    "dkv_event_loop_stalled_seconds_total",
    "Time in stalls of the event loop, by their main cause.",
    ["cause"],
    ({ context }) =>
      STALL_CAUSES.map((cause) => ({
        labels: { cause },
        value: context.statistics.loop.stalledMs[cause] / 1000,
      })),
  );
  registerLevels(registrar);
  registerReplication(registrar);
  registerHealing(registrar);
  registerRisks(registrar);
}

/** Returns the histogram as text, since one of prom-client cannot be filled from counts. */
export function loopDelayText({ counts, totalMs }: LoopDelays): string {
  const name = "dkv_event_loop_delay_seconds";
  const buckets = DELAY_BOUNDS_MS.map(
    (ms, at) => `${name}_bucket{le="${Number.isFinite(ms) ? ms / 1000 : "+Inf"}"} ${counts[at]}`,
  );
  return `# HELP ${name} Time by which the event loop has delayed a timer.
# TYPE ${name} histogram
${buckets.join("\n")}
${name}_sum ${totalMs / 1000}
${name}_count ${counts.at(-1)}
`;
}

export function registerTlsSeries(
  { gauge }: SeriesRegistrar,
  tls: TlsCredentials | undefined,
): void {
  gauge(
    "dkv_tls_certificate_end_timestamp_seconds",
    "Time at which a certificate in use expires, of this node or of a server of ZooKeeper; of several authorities or intermediates, the first.",
    ["use", "server"],
    ({ context }) => [
      ...(tls?.certificates ?? []).map(({ use, endMs }) => ({
        labels: { use },
        value: endMs / 1000,
      })),
      ...zookeeperCertificates(context.cluster?.replication.ensemble?.report),
    ],
  );
}

function zookeeperCertificates(report: EnsembleReport | undefined): MetricSample[] {
  const { files = [], servers = [] } = report ?? {};
  const shown = servers.flatMap((server) => {
    const labels = { use: "zookeeper", server: serverName(server, servers) };
    const { certificateEndMs } = server;
    return certificateEndMs === undefined ? [] : { labels, value: certificateEndMs / 1000 };
  });
  return [
    ...files.map(({ use, endMs }) => ({
      labels: { use: `zookeeper-${use}` },
      value: endMs / 1000,
    })),
    ...shown,
  ];
}

function registerLevels({ gauge }: SeriesRegistrar): void {
  const ofLevels = (part: string) => (scrape: Scrape) => {
    const samples: MetricSample[] = [];
    for (let level = 0; level < LEVELS_MAX; level++) {
      const value = scrape.number(`level${level}_${part}`);
      if (value !== undefined) samples.push({ labels: { level: `${level}` }, value });
    }
    return samples;
  };
  gauge("dkv_lsm_tables", "Tables by level.", ["level"], ofLevels("tables"));
  gauge("dkv_lsm_table_bytes", "Bytes of tables by level.", ["level"], ofLevels("bytes"));
  gauge("dkv_lsm_table_records", "Records in tables by level.", ["level"], ofLevels("records"));
}

/** One sample for each node to which the writer sends its log. */
function ofReplicas(read: (lastIndex: number, durable: number, heardMsAgo: number) => number) {
  return ({ replication }: Scrape): MetricSample[] => {
    const { replicas, lastIndex } = replication ?? { replicas: [], lastIndex: 0 };
    return replicas.map(({ nodeId, host, port, isMember, state, durable, heardMsAgo }) => ({
      labels: {
        node: nodeId,
        host,
        port: `${port}`,
        state,
        kind: isMember ? "member" : "learner",
      },
      value: read(lastIndex, durable, heardMsAgo),
    }));
  };
}

function registerHealing({ gauge }: SeriesRegistrar): void {
  const add = (name: string, help: string, read: (healing: HealingReport) => number) =>
    gauge(name, help, ["reason"], ({ replication }) => {
      const healing = replication?.checkpoints.healing;
      return healing ? [{ labels: { reason: healing.reason }, value: read(healing) }] : [];
    });
  add(
    "dkv_replication_members_lacking",
    "Members that the primary's replica set lacks.",
    ({ lackingCount }) => lackingCount,
  );
  add(
    "dkv_replication_healing_ratio",
    "Share of its copy, or of the log after it, that the next member has.",
    ({ doneBytes, totalBytes }) => doneBytes / Math.max(1, totalBytes),
  );
  add(
    "dkv_replication_healing_eta_seconds",
    "Time until the next member has its copy, or the log after it; -1 if not known.",
    ({ secondsLeft }) => secondsLeft ?? -1,
  );
}

function registerRisks({ gauge }: SeriesRegistrar): void {
  gauge(
    "dkv_cluster_sets_at_risk",
    "Replica sets that the loss of one zone, or of one machine, would stop.",
    ["domain"],
    ({ context: { cluster } }) => {
      if (cluster === undefined) return [];
      const { risks } = cluster.topology.value;
      return DOMAIN_KINDS.map((domain) => ({
        labels: { domain },
        value: countAtRisk(risks, domain),
      }));
    },
  );
}

function registerReplication({ gauge }: SeriesRegistrar): void {
  gauge(
    "dkv_cluster_mode_info",
    "Mode of the cluster, as a label.",
    ["mode"],
    ({ context: { cluster } }) =>
      cluster === undefined ? [] : [{ labels: { mode: cluster.topology.mode }, value: 1 }],
  );
  const labels = ["node", "set", "role", "phase", "writes"];
  gauge(
    "dkv_replication_info",
    "Role and phase of the node in its replica set, as labels.",
    labels,
    (scrape) => {
      const { replication, context } = scrape;
      if (replication === undefined) return [];
      const { setId, phase, admission } = replication;
      const { id: node, isGateway } = context.cluster!;
      const role = isGateway ? "gateway" : replication.role;
      return [{ labels: { node, set: setId, role, phase, writes: admission }, value: 1 }];
    },
  );
  gauge(
    "dkv_replication_is_writer",
    "1 if this node is the primary of its replica set.",
    [],
    ({ replication }) =>
      replication === undefined ? [] : [{ value: replication.isServing ? 1 : 0 }],
  );
  gauge(
    "dkv_coordination_connected",
    "1 if the node has a session with ZooKeeper.",
    [],
    ({ replication }) =>
      replication === undefined
        ? []
        : [{ value: replication.coordination === "connected" ? 1 : 0 }],
  );
  const ofTransfers = (read: (transfer: TransferStatus) => number) => (scrape: Scrape) => {
    const { sending, receiving } = scrape.replication?.checkpoints ?? {};
    const samples: MetricSample[] = [];
    for (const [direction, transfer] of Object.entries({ to: sending, from: receiving })) {
      if (transfer === undefined) continue;
      const { nodeId: node, phase } = transfer;
      samples.push({ labels: { direction, node, phase }, value: read(transfer) });
    }
    return samples;
  };
  const ofTransfer = ["direction", "node", "phase"];
  gauge(
    "dkv_replication_checkpoint_bytes",
    "Size of a checkpoint that is being sent or received.",
    ofTransfer,
    ofTransfers(({ totalBytes }) => totalBytes),
  );
  gauge(
    "dkv_replication_checkpoint_done_bytes",
    "Bytes of the checkpoint that have been transferred.",
    ofTransfer,
    ofTransfers(({ doneBytes }) => doneBytes),
  );
  gauge(
    "dkv_replication_lag_frames",
    "Frames of the primary that are not durable at the node yet.",
    REPLICA_LABELS,
    ofReplicas((lastIndex, durable) => Math.max(0, lastIndex - durable)),
  );
  gauge(
    "dkv_replication_heard_seconds",
    "Seconds since the primary last heard the node; -1 if never.",
    REPLICA_LABELS,
    ofReplicas((_lastIndex, _durable, heardMsAgo) => (heardMsAgo < 0 ? -1 : heardMsAgo / 1000)),
  );
}
