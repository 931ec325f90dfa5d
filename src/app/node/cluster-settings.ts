/** Derives the settings of a cluster's node from its directives, and finds contradictions before anything starts. */

import { StartupError } from "../../base/errors.ts";
import {
  parseZookeeperAddress,
  type ZookeeperAddress,
} from "../../cluster/coordination/zookeeper-address.ts";
import type { SetShape } from "../../cluster/formation/placement.ts";
import type { WriterPreference } from "../../cluster/leadership/candidacy.ts";
import { FRAME_BYTES_MAX } from "../../cluster/member/frame-shipper.ts";
import type { KeptContent } from "../../cluster/orphan/kept-documents.ts";
import {
  DEFAULT_REPLICATION_OPTIONS,
  type ReplicationOptions,
} from "../../cluster/replication/options.ts";
import type { PeerTls } from "../../cluster/transport/peer-tls.ts";
import type { Address } from "../../cluster/transport/transport.ts";
import type { Config } from "../../config/config.ts";
import type { ConfigValues } from "../../config/directives.ts";
import { isLoopback, listenAddresses } from "../../server/ports/network.ts";
import {
  isLocalEnsemble,
  isLocalHost,
  linkSecrets,
  requireSecret,
  secretOf,
} from "../shared/cluster-secret.ts";

const PEER_PORT_OFFSET = 10_000;
const TLS_PEER_PORT_OFFSET = 1000;
const PORT_MAX = 65_535;
const ANY_HOST = "0.0.0.0";
const ANY_IPV6 = "::";
const PEERS_IN_CLEAR =
  "clients have TLS, but their data would go in clear between the nodes. Set tls-cluster yes, or tls-cluster no for a network that you trust. A running cluster gets it node by node with tls-cluster optional";
const ZOOKEEPER_IN_CLEAR =
  "clients have TLS, but the login and the users' hashes would go in clear to ZooKeeper. Set zookeeper-tls yes, or zookeeper-tls no for a network that you trust";

/** The settings that do not depend on the coordinator. */
export interface NodeSettings {
  readonly shape: SetShape;
  readonly replication: ReplicationOptions;
  /** The address where this node listens for other nodes. */
  readonly peerAddress: Address;
  /** More hosts to listen on, with the same port. */
  readonly otherPeerHosts: readonly string[];
  /** Undefined without TLS between nodes. */
  readonly peerTls?: Omit<PeerTls, "credentials"> | undefined;
  /** The address that clients and other nodes get, as in the node's document. */
  readonly announced: {
    readonly host: string;
    readonly port: number;
    readonly peerPort: number;
    readonly hostname: string;
    readonly tlsPort?: number;
    readonly tlsPeerPort?: number;
  };
}

export interface ClusterSettings extends NodeSettings {
  readonly zookeeper: ZookeeperAddress;
}

/** The settings for links to nodes. */
export type LinkSettings = Pick<NodeSettings, "peerTls">;

export interface Surroundings {
  /** The machine's addresses that other machines may reach. */
  readonly addresses: readonly string[];
  readText(path: string): string;
}

/** Throws StartupError. */
export function clusterSettings(config: Config, surroundings: Surroundings): ClusterSettings {
  if (config.get("zookeeper") === "")
    throw new StartupError("cluster-enabled yes needs zookeeper host:port[,host:port…][/path]");
  const settings = nodeSettings(config, surroundings);
  const zookeeper = ensembleOf(config);
  if (!isLocalEnsemble(zookeeper) && hasTlsClients(config) && !config.isGiven("zookeeper-tls"))
    throw new StartupError(ZOOKEEPER_IN_CLEAR);
  return { ...settings, zookeeper };
}

const hasTlsClients = (config: Config) => config.get("tls-port") !== 0;

/** REQUIRES: secretOf. Throws StartupError. */
function ensembleOf(config: Config): ZookeeperAddress {
  const address = parseZookeeperAddress(config.get("zookeeper"));
  if (!isLocalEnsemble(address)) requireSecret(config, "zookeeper is not on loopback");
  return address;
}

/** Throws StartupError if other machines could act as a node, or read what TLS protects on the clients' port. */
function requireClosedPeerPort(config: Config, hosts: readonly string[]): void {
  if (hosts.every(isLocalHost)) return;
  requireSecret(config, "bind or cluster-announce-ip lets other machines reach the peer port");
  if (hasTlsClients(config) && peerTlsOf(config) === "no" && !config.isGiven("tls-cluster"))
    throw new StartupError(PEERS_IN_CLEAR);
}

/** Throws StartupError. */
export function nodeSettings(config: Config, surroundings: Surroundings): NodeSettings {
  const port = config.get("port") || config.get("tls-port");
  const peerPort = config.get("peer-port") || port + PEER_PORT_OFFSET;
  if (config.get("replicaof") !== undefined)
    throw new StartupError(
      "replicaof is for a server by itself: remove it, and send REPLICAOF to the running cluster",
    );
  if (config.get("engine-segment-bytes") > FRAME_BYTES_MAX)
    throw new StartupError(
      "in a cluster engine-segment-bytes is at most 64mb, the size of one message",
    );
  if (port === 0)
    throw new StartupError(
      "a node of a cluster needs a port that stays the same: set port or tls-port to another value than 0",
    );
  if (peerPort > PORT_MAX)
    throw new StartupError(
      `peer-port would be ${peerPort}, which is above ${PORT_MAX}: set peer-port`,
    );
  const hosts = hostsOf(config, surroundings.addresses);
  const [peerHost, ...otherPeerHosts] = hosts.filter((host) => !isCovered(host, hosts));
  const host = config.get("cluster-announce-ip") || addressOf(hosts, surroundings.addresses);
  const shape = shapeOf(config);
  secretOf(config, surroundings);
  const peerTls = peerTlsSettings(config, peerPort);
  requireClosedPeerPort(config, [...hosts, host]);
  return {
    shape,
    replication: { ...DEFAULT_REPLICATION_OPTIONS, ...leaseOf(config), ...patienceOf(config) },
    peerTls,
    peerAddress: { host: peerHost!, port: peerPort },
    otherPeerHosts,
    announced: {
      host,
      ...announcedClientPorts(config),
      ...announcedPeerPorts(config, peerPort, peerTls),
      hostname: config.get("cluster-announce-hostname"),
    },
  };
}

/** For a gateway, which has no peer port. Throws StartupError. */
export function linkSettings(config: Config, surroundings: Surroundings): LinkSettings {
  if (config.get("zookeeper") === "")
    throw new StartupError(
      "a gateway needs zookeeper host:port[,host:port…][/path], as the nodes have it",
    );
  secretOf(config, surroundings);
  ensembleOf(config);
  return { peerTls: peerTlsSettings(config, 0) };
}

/** Returns the setting that holds for TLS between nodes. */
export function peerTlsOf(config: ConfigValues): "no" | "optional" | "yes" {
  if (!config.get("cluster-enabled")) return "no";
  const setting = config.get("tls-cluster");
  return setting === "no" && config.get("tls-replication") ? "yes" : setting;
}

function peerTlsSettings(config: Config, peerPort: number): NodeSettings["peerTls"] {
  const setting = peerTlsOf(config);
  if (setting === "no") return undefined;
  if (linkSecrets(config).includes(""))
    throw new StartupError(
      "TLS between nodes (tls-cluster, tls-replication) needs a secret, or any client with a certificate could act as a node: give all nodes the same cluster-secret or cluster-secret-file, and remove cluster-secret-optional",
    );
  const name = config.get("tls-cluster-name");
  if (setting === "yes") return { name, secondPort: undefined };
  const secondPort = config.get("tls-peer-port") || peerPort + TLS_PEER_PORT_OFFSET;
  if (secondPort > PORT_MAX || secondPort === peerPort)
    throw new StartupError(
      `tls-peer-port would be ${secondPort}: set it to another port than peer-port, up to ${PORT_MAX}`,
    );
  return { name, secondPort };
}

/** A node with `port 0` announces its TLS port as both. */
function announcedClientPorts(config: Config): { port: number; tlsPort?: number } {
  const port = config.get("cluster-announce-port") || config.get("port");
  if (config.get("tls-port") === 0) return { port };
  if (config.get("port") !== 0)
    return { port, tlsPort: config.get("cluster-announce-tls-port") || config.get("tls-port") };
  // As in Redis, cluster-announce-port names the TLS port if that is the only one.
  const tlsPort = config.get("cluster-announce-tls-port") || port || config.get("tls-port");
  return { port: tlsPort, tlsPort };
}

function announcedPeerPorts(
  config: Config,
  listening: number,
  tls: NodeSettings["peerTls"],
): { peerPort: number; tlsPeerPort?: number } {
  const peerPort = config.get("cluster-announce-peer-port") || listening;
  if (tls === undefined) return { peerPort };
  if (tls.secondPort === undefined) return { peerPort, tlsPeerPort: peerPort };
  return { peerPort, tlsPeerPort: config.get("cluster-announce-tls-peer-port") || tls.secondPort };
}

/** Returns the Sentinel port that clients are told; undefined if this node has none. */
export function announcedSentinelPort(config: Config): number | undefined {
  const port = config.get("sentinel-port");
  return port === 0 ? undefined : config.get("cluster-announce-sentinel-port") || port;
}

/**
 * Returns the hosts on which the server listens for clients. Hosts that may be unavailable are left out, unless there are
 * no others. `::` is available if the machine has an IPv6 address.
 */
function hostsOf(config: Config, interfaces: readonly string[]): string[] {
  const all = listenAddresses(config.get("bind"));
  const hasIpv6 = interfaces.some((address) => address.includes(":"));
  const sure = all.filter(
    ({ hostname, isOptional }) => !isOptional || (hostname === ANY_IPV6 && hasIpv6),
  );
  const hosts = (sure.length > 0 ? sure : all).map(({ hostname }) => hostname);
  return hosts.length > 0 ? hosts : [ANY_HOST];
}

/** Returns true if `hosts` has the wildcard address of this host's kind (IPv4 or IPv6). */
function isCovered(host: string, hosts: readonly string[]): boolean {
  const any = host.includes(":") ? ANY_IPV6 : ANY_HOST;
  return host !== any && hosts.includes(any);
}

function shapeOf(config: Config): SetShape {
  const replicationFactor = config.get("replication-factor");
  const writeQuorum = config.get("write-quorum");
  if (writeQuorum > replicationFactor) {
    throw new StartupError(
      `write-quorum ${writeQuorum} is more than replication-factor ${replicationFactor}: no write could be answered`,
    );
  }
  const mode = config.get("cluster-mode");
  const initialSets = config.get("cluster-initial-sets");
  if (mode === "plain" && initialSets > 1)
    throw new StartupError(
      `a plain cluster has one replica set, not ${initialSets}: remove cluster-initial-sets, or set cluster-mode sharded`,
    );
  return {
    mode,
    initialSets,
    replicationFactor,
    writeQuorum,
    ...(config.get("machine-nodes") > 1 && { sharesMachines: true }),
  };
}

/** A set keeps the copies that it was formed with. Throws StartupError if the directives ask for more than the node's set has. */
export function requireCopies(config: ConfigValues, kept: KeptContent | undefined): void {
  if (kept?.own === undefined) return;
  const { replicationFactor, writeQuorum, targetQuorum = writeQuorum } = kept.own.document;
  const formed = [
    ["replication-factor", replicationFactor],
    ["write-quorum", targetQuorum],
  ] as const;
  for (const [name, count] of formed)
    if (config.isGiven(name) && config.get(name) > count)
      throw new StartupError(
        `${name} is ${config.get(name)}, but this node's replica set was formed with ${count}, and keeps that. Set ${name} ${count}. For more copies, move the keys to a new set or cluster (docs/cluster.md)`,
      );
}

/** Heartbeats renew the lease, so several of them must fit into it. */
function leaseOf(config: Config): Pick<ReplicationOptions, "leaseMs" | "heartbeatMs"> {
  const leaseMs = config.get("cluster-lease");
  const heartbeatMs = Math.min(DEFAULT_REPLICATION_OPTIONS.heartbeatMs, Math.ceil(leaseMs / 5));
  return { leaseMs, heartbeatMs };
}

/** A silent replica is given up later than a silent writer, since its successor has to copy all data. */
function patienceOf(config: Config): Pick<ReplicationOptions, "suspicionMs" | "lossMs"> {
  const suspicionMs = config.get("cluster-writer-timeout");
  return { suspicionMs, lossMs: Math.max(DEFAULT_REPLICATION_OPTIONS.lossMs, 3 * suspicionMs) };
}

/**
 * Returns the address to announce. It is a loopback address only if this node listens on nothing else. Throws StartupError
 * if there is no address.
 */
function addressOf(hosts: readonly string[], interfaces: readonly string[]): string {
  const named = hosts.find((host) => host !== ANY_HOST && host !== ANY_IPV6 && !isLoopback(host));
  if (named !== undefined && !hosts.includes(ANY_HOST)) return named;
  if (hosts.every((host) => isLoopback(host))) return hosts[0]!;
  const found = interfaces.find((address) => isCovered(address, hosts)) ?? named;
  if (found !== undefined) return found;
  throw new StartupError(
    "this machine has no address that other nodes could reach: set cluster-announce-ip, or bind 127.0.0.1 for a cluster on this machine alone",
  );
}

export function preferenceOf(config: Config): WriterPreference {
  return {
    priority: config.get("replica-priority"),
    isManualOnly: config.get("cluster-replica-no-failover"),
  };
}
