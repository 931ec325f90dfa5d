/** What one node has found out about the servers of ZooKeeper. INFO carries it from the node to the rules of health. */
import type { CertificateLife } from "../net/certificate-life.ts";
import { addressOf } from "../text/typed-words.ts";

/**
 *     leader, follower   votes in a quorum
 *     observer           serves, and has no vote
 *     standalone         serves by itself
 *     serving            serves, and does not say in which mode
 *     no-quorum          runs, and says that it does not serve
 *     refusing           closes each connection
 *     tls-failed         one side does not accept the other's certificate
 *     unreachable        takes no connection, or does not answer
 *     unresolved         has a name without an address
 */
export type ZookeeperServerState =
  | "leader"
  | "follower"
  | "observer"
  | "standalone"
  | "serving"
  | "no-quorum"
  | "refusing"
  | "tls-failed"
  | "unreachable"
  | "unresolved";

export function isInQuorum(state: string): boolean {
  return ["leader", "follower", "standalone", "serving"].includes(state);
}

export function takesSessions(state: string): boolean {
  return isInQuorum(state) || state === "observer";
}

/** Returns true if the servers cannot be one ensemble. */
export function isSplit(states: readonly string[]): boolean {
  const count = (...wanted: string[]) => states.filter((state) => wanted.includes(state)).length;
  const isMixed = count("standalone") > 0 && count("follower", "observer") > 0;
  return isMixed || count("leader", "standalone") > 1;
}

export interface ZookeeperServerReport {
  /** As in the directive `zookeeper`. A name with several addresses has a report for each. */
  readonly host: string;
  readonly port: number;
  /** Empty if the name has none. */
  readonly address: string;
  readonly state: ZookeeperServerState;
  /** Empty if the state says it all. */
  readonly reason: string;
  /** Time from the first look that has found the server in or out of service as it is now, to the last look. */
  readonly steadyMs: number;
  /** When the server's certificate or one of its intermediates expires; undefined if it has shown none. */
  readonly certificateEndMs: number | undefined;
  /** The one of these that is due for renewal first. */
  readonly certificateDue: CertificateLife | undefined;
}

type ServerPlace = Pick<ZookeeperServerReport, "host" | "port" | "address">;

/** Returns `host:port`, with the address in place of a name that has several among `all`. Nodes agree on it. */
export function serverName(server: ServerPlace, all: readonly ServerPlace[]): string {
  const { host, port, address } = server;
  const isShared = all.some((each) => each !== server && each.host === host && each.port === port);
  return addressOf({ host: isShared ? address : host, port });
}

/** A file of the node for TLS to ZooKeeper. */
export interface ZookeeperTlsFile {
  readonly use: "client" | "authority";
  readonly directive: string;
  /** When the first of its certificates expires. */
  readonly endMs: number;
  /** The one that is due for renewal first. */
  readonly due: CertificateLife;
}

/** A port at which a server of ZooKeeper talks to the other servers. */
export interface QuorumPort {
  /** As in the ensemble's own configuration. */
  readonly host: string;
  readonly address: string;
  readonly port: number;
  readonly use: "quorum" | "election";
}

export interface EnsembleReport {
  /** Time since the last look. */
  readonly ageMs: number;
  readonly servers: readonly ZookeeperServerReport[];
  /** Servers with a vote in the ensemble's own configuration; undefined if that is not known. */
  readonly voterCount: number | undefined;
  /** The ports of other servers that the server on this machine cannot reach. */
  readonly closedPorts: readonly QuorumPort[];
  readonly files: readonly ZookeeperTlsFile[];
  /** The addresses of the node's interfaces and of its announced name, without loopback; undefined if not all are known. */
  readonly machineAddresses: readonly string[] | undefined;
}
