/**
 * The map of slots for clients. Stock clients expect 16,384 slots, so slots a … b of dkv are shown as 16 a … 16 b + 15. All
 * slots are covered, and every node shows the same.
 */

import { FORMATS } from "../../base/record/formats.ts";
import type { LayoutReport } from "../../base/reports/layout-report.ts";
import { CLIENT_SLOT_COUNT } from "../../base/slots/client-slot.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { type Audience, endpointFor, hostFor, portFor } from "../../cluster/endpoint.ts";
import { nodesBelow } from "../../cluster/format-gate.ts";
import type { ReplicationStatus } from "../../cluster/replication-status.ts";
import { replicationOffset } from "../../cluster/replication-status.ts";
import type { SlotRun, Topology, TopologyNode, TopologySet } from "../../cluster/topology.ts";
import type { ClusterContext } from "../../execution/cluster-context.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";

const CLIENT_SLOTS = CLIENT_SLOT_COUNT / SLOT_COUNT;

interface ClientRange {
  readonly start: number;
  readonly end: number;
}

function clientRange({ start, end }: ClientRange): ClientRange {
  return { start: start * CLIENT_SLOTS, end: end * CLIENT_SLOTS + CLIENT_SLOTS - 1 };
}

function runsOf(cluster: ClusterContext, set: TopologySet): ClientRange[] {
  return cluster.topology.value.runs.filter((run) => run.set === set).map(clientRange);
}

/** The map after the id has the names of the node that are not the preferred kind of endpoint, and its zone. */
function replyNode(reply: ReplyWriter, node: TopologyNode, zone: string, audience: Audience): void {
  const { endpointType } = audience;
  reply.array(4);
  if (endpointType === "unknown-endpoint") reply.nullBulk();
  else reply.bulkString(endpointFor(node, audience));
  reply.integer(portFor(node, audience));
  reply.bulkString(node.id);
  const others: string[] = [];
  if (endpointType !== "ip") others.push("ip", node.host);
  if (endpointType !== "hostname" && node.hostname !== "") others.push("hostname", node.hostname);
  if (zone !== "") others.push("availability-zone", zone);
  reply.map(others.length / 2);
  for (const word of others) reply.bulkString(word);
}

/**
 * CLUSTER SLOTS: one entry for each run of slots, with the writer first and then the replicas that are online.
 *
 * While a replica set has no writer, one of its replicas takes the first place. It holds commands until there is a writer.
 * Without this the map would have a hole, and stock clients then fail by themselves, or refuse the whole map.
 */
export function replySlots(cluster: ClusterContext, reply: ReplyWriter, audience: Audience): void {
  const runs = cluster.topology.value.runs.filter(({ set }) => shownNodes(cluster, set).length > 0);
  reply.array(runs.length);
  for (const run of runs) replyRun(cluster, run, reply, audience);
}

/** Clients read the map right after a writer's death, and Jedis keeps dialling each node that it finds there. */
function shownNodes(
  cluster: ClusterContext,
  { writer, replicas }: TopologySet,
): readonly TopologyNode[] {
  const online = replicas.filter(
    (node) => node.health === "online" && !cluster.isLostWriter(node.id),
  );
  if (writer !== undefined) return [writer, ...online];
  return online.length > 0 ? online : replicas;
}

function replyRun(
  cluster: ClusterContext,
  run: SlotRun,
  reply: ReplyWriter,
  audience: Audience,
): void {
  const { start, end } = clientRange(run);
  const topology = cluster.topology.value;
  const nodes = shownNodes(cluster, run.set);
  reply.array(2 + nodes.length);
  reply.integer(start);
  reply.integer(end);
  for (const node of nodes) replyNode(reply, node, topology.zoneOf(node.id), audience);
}

/** CLUSTER SHARDS: every replica set with all its nodes, including those that have failed. As in Redis, it has both kinds of port. */
export function replyShards(cluster: ClusterContext, reply: ReplyWriter, audience: Audience): void {
  const { sets } = cluster.topology.value;
  const status = cluster.replication.status();
  reply.array(sets.length);
  for (const set of sets) {
    reply.map(2);
    reply.bulkString("slots");
    const ranges = runsOf(cluster, set);
    reply.array(ranges.length * 2);
    for (const { start, end } of ranges) {
      reply.integer(start);
      reply.integer(end);
    }
    reply.bulkString("nodes");
    const nodes = set.writer === undefined ? set.replicas : [set.writer, ...set.replicas];
    reply.array(nodes.length);
    for (const node of nodes) {
      replyFields(reply, {
        id: node.id,
        port: node.port === node.tlsPort ? undefined : node.port,
        "tls-port": node.tlsPort,
        ip: node.host,
        endpoint: endpointFor(node, audience),
        hostname: node.hostname === "" ? undefined : node.hostname,
        role: node === set.writer ? "master" : "replica",
        "replication-offset": offsetOf(node.id, cluster.id, status),
        health: node.health,
        "availability-zone": cluster.topology.value.zoneOf(node.id) || undefined,
      });
    }
  }
}

/** Returns the newest frame that a node is known to have, or 0 if this node knows nothing of it. */
function offsetOf(nodeId: string, ownId: string, status: ReplicationStatus): number {
  if (nodeId === ownId) return replicationOffset(status);
  if (nodeId === status.writer?.nodeId) return status.commitIndex;
  return status.replicas.find((each) => each.nodeId === nodeId)?.durable ?? 0;
}

/** Replies a map of the fields that have a value. */
function replyFields(
  reply: ReplyWriter,
  fields: Readonly<Record<string, string | number | undefined>>,
): void {
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  reply.map(entries.length);
  for (const [name, value] of entries) {
    reply.bulkString(name);
    if (typeof value === "number") reply.integer(value);
    else reply.bulkString(value!);
  }
}

/** CLUSTER SHOW PLACES. */
export function layoutReport(topology: Topology, audience: Audience): LayoutReport {
  const known = new Map([...topology.nodes, ...topology.spares].map((node) => [node.id, node]));
  const nodes = [...topology.layout.nodes].map(([id, place]) => {
    const node = known.get(id);
    if (node === undefined) return { id, ...place, host: "", port: 0, version: "" };
    const address = { host: hostFor(node, audience), port: portFor(node, audience) };
    return { id, ...place, ...address, version: node.version ?? "" };
  });
  const sets = topology.layout.sets.map((set) => ({
    id: set.id,
    writer: set.phase === "ACTIVE" ? set.writer : null,
    members: set.members,
    learners: set.learners,
    writeQuorum: set.writeQuorum,
    replicationFactor: set.replicationFactor,
    isDraining: set.isDraining,
  }));
  return { nodes, sets: sets.toSorted((a, b) => (a.id < b.id ? -1 : 1)) };
}

/** The data for the lines of CLUSTER NODES, read once. */
export interface NodesView {
  readonly cluster: ClusterContext;
  readonly status: ReplicationStatus;
  readonly nowMs: number;
  readonly audience: Audience;
}

export function nodesView(cluster: ClusterContext, nowMs: number, audience: Audience): NodesView {
  return { cluster, status: cluster.replication.status(), nowMs, audience };
}

interface Sighting {
  readonly isConnected: boolean;
  /** Wall time at which this node last heard the other one. Without a link for replication, it is the current time. */
  readonly seenMs: number;
}

function sightingOf({ cluster, status, nowMs }: NodesView, node: TopologyNode): Sighting {
  if (node.id === cluster.id) return { isConnected: true, seenMs: 0 };
  const { writer, replicas } = status;
  const replica = replicas.find((each) => each.nodeId === node.id);
  const link = writer?.nodeId === node.id ? writer : replica;
  if (link === undefined) return { isConnected: node.health !== "fail", seenMs: nowMs };
  const isConnected = "isUp" in link ? link.isUp : link.state !== "offline";
  return { isConnected, seenMs: link.heardMsAgo < 0 ? 0 : nowMs - link.heardMsAgo };
}

/** Returns one line of CLUSTER NODES, without its end. */
export function nodeLine(view: NodesView, node: TopologyNode): string {
  const { cluster } = view;
  const set = cluster.topology.value.setOf(node.id)!;
  const isWriter = set.writer === node;
  const hostname = node.hostname === "" ? "" : `,${node.hostname}`;
  const { isConnected, seenMs } = sightingOf(view, node);
  const flags = [
    ...(node.id === cluster.id ? ["myself"] : []),
    isWriter ? "master" : "slave",
    ...(node.health === "fail" ? ["fail"] : []),
  ];
  const words: (string | number)[] = [
    node.id,
    `${node.host}:${portFor(node, view.audience)}@${node.peerPort}${hostname}`,
    flags.join(","),
    isWriter ? "-" : (set.writer?.id ?? "-"),
    0,
    Math.floor(seenMs),
    set.epoch,
    isConnected ? "connected" : "disconnected",
  ];
  if (isWriter) {
    for (const { start, end } of runsOf(cluster, set)) words.push(`${start}-${end}`);
  }
  return words.join(" ");
}

/** Returns the text of CLUSTER NODES. */
export function nodesText(view: NodesView): string {
  const lines = view.cluster.topology.value.nodes.map((node) => `${nodeLine(view, node)}\n`);
  return lines.join("");
}

/**
 * Returns the text of CLUSTER INFO, without the figures of a gossip protocol, which dkv does not have. A slot is ok while its
 * writer reports that it serves. The documents alone do not tell: the writer that they name may be gone, or may run without
 * having been elected again.
 */
export function clusterInfoText(cluster: ClusterContext): string {
  const topology = cluster.topology.value;
  const served = topology.runs
    .filter(({ set }) => cluster.unservedMs(set) === 0)
    .reduce((sum, run) => sum + run.end - run.start + 1, 0);
  const fields: [string, string | number][] = [
    ["cluster_state", served === SLOT_COUNT ? "ok" : "fail"],
    ["cluster_slots_assigned", topology.ownedSlots * CLIENT_SLOTS],
    ["cluster_slots_ok", served * CLIENT_SLOTS],
    ["cluster_slots_pfail", 0],
    ["cluster_slots_fail", (topology.ownedSlots - served) * CLIENT_SLOTS],
    ["cluster_known_nodes", topology.nodes.length],
    ["cluster_size", topology.sets.filter((set) => set.slots.length > 0).length],
    ["cluster_current_epoch", topology.epoch],
    ["cluster_my_epoch", topology.setOf(cluster.id)?.epoch ?? 0],
    ["cluster_stats_messages_sent", 0],
    ["cluster_stats_messages_received", 0],
    ["total_cluster_links_buffer_limit_exceeded", 0],
  ];
  const older = nodesBelow(topology, FORMATS.at(-1)!.format).map(
    ({ id, host, port }) => `${id}@${host}:${port}`,
  );
  if (older.length > 0) fields.push(["cluster_nodes_to_upgrade", older.join(",")]);
  return fields.map(([name, value]) => `${name}:${value}\r\n`).join("");
}
