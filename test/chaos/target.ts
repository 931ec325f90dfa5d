/**
 * What a campaign torments: a cluster of replica sets on hosts of the lab. A target knows how its processes are
 * started and joined; faults, workload and checks are the same for all targets.
 */
import type { SlotHash } from "../../src/base/slots/slot.ts";
import type { ClusterMode } from "../../src/cluster/current-topology.ts";
import type { Address } from "./clients/resp-socket.ts";
import type { LabNetwork } from "./lab-network.ts";
import type { LabProcess } from "./lab-process.ts";

export const TARGETS = ["dkv", "redis"] as const;
export type TargetName = (typeof TARGETS)[number];

/** Of the nodes of a plain cluster. */
export const SENTINEL_PORT = 26_379;

export interface LabNode {
  readonly host: string;
  readonly address: Address;
  readonly directory: string;
  readonly process: LabProcess;
  /** What it starts with next; undefined: the target's own program. */
  program?: string | undefined;
}

/** Servers that the nodes agree with each other by, if the target has any. */
export interface Coordination {
  readonly hosts: readonly string[];
  /** As nodes are told of it. */
  readonly address: string;
  kill(): Promise<void>;
  /** Kills all servers, and deletes their data. */
  wipe(): Promise<void>;
  killServer(at: number): Promise<void>;
  pauseServer(at: number): void;
  /** Starts those that do not run, wakes those that are paused; resolves once they serve. */
  restart(): Promise<void>;
}

export interface TargetOptions {
  readonly network: LabNetwork;
  readonly directory: string;
  /** Of the nodes: nodesPerSet for each set. Nodes of dkv may share a host. */
  readonly hosts: readonly string[];
  readonly mode: ClusterMode;
  /** Of dkv; crc32 by default. */
  readonly slotHash?: SlotHash;
  /** TLS between the nodes of dkv. */
  readonly hasTls?: boolean;
  /** The nodes of dkv archive to one directory. */
  readonly hasBackup?: boolean;
  /** The nodes of a plain cluster have `cluster-announce-role primary`. */
  readonly announcesPrimary?: boolean;
  /** The nodes of dkv name nodesPerSet machines in turn, and have `cluster-spread-primaries yes`. */
  readonly spreadsPrimaries?: boolean;
  /** The program of an earlier release, with which all nodes of dkv begin. */
  readonly oldProgram?: string | undefined;
  readonly sets: number;
  readonly nodesPerSet: number;
  readonly writeQuorum: number;
  readonly coordinators: 1 | 3;
}

export interface Target {
  readonly name: TargetName;
  readonly mode: ClusterMode;
  readonly nodes: readonly LabNode[];
  readonly coordination: Coordination | undefined;
  /** Connections to this port carry what nodes replicate. */
  readonly replicationPort: number;
  /** Starts everything; resolves once the cluster is formed. */
  start(): Promise<void>;
  /** REQUIRES: it does not run. `under`: program and arguments to start it by. */
  startNode(node: LabNode, under?: readonly string[]): void;
  /** Makes a node that has lost its directory part of the cluster again. REQUIRES: it was just started. */
  readmit(node: LabNode, writer: LabNode): Promise<void>;
  /** The slot of a key, as CLUSTER SLOTS counts. */
  slotOf(key: string): number;
}
