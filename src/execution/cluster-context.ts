/**
 * What commands can see of the cluster on a server that is a node of one. The program that runs the node supplies NodeView;
 * the server adds the router and what belongs to it.
 */

import type { ClusterMode } from "../cluster/coordination/documents.ts";
import type { CurrentTopology } from "../cluster/current-topology.ts";
import type { Audience } from "../cluster/endpoint.ts";
import type { RecoverableNode } from "../cluster/orphan/node-report.ts";
import type { Replication } from "../cluster/replication-status.ts";
import type { MoveRequests } from "../cluster/resharding/move-requests.ts";
import type { MoveProgress } from "../cluster/resharding/slot-mover.ts";
import type { TopologySet } from "../cluster/topology.ts";
import type { Config } from "../config/config.ts";
import { POSITIONS } from "../store/keyspace/scan.ts";
import type { Client } from "./client.ts";
import type { Authority } from "./node-authority.ts";
import type { NodeAnswer, OtherNodes, SharedChanges } from "./other-nodes.ts";
import type { Router } from "./router.ts";
import type { SentinelFollowers } from "./shown-role.ts";
import type { CommandNames } from "./table/command-names.ts";

/** A connection to or from another node, as CLUSTER LINKS shows it. */
export interface LinkDescription {
  readonly direction: "to" | "from";
  readonly nodeId: string;
  readonly createdMs: number;
  readonly events: string;
  readonly allocatedBytes: number;
  readonly usedBytes: number;
}

/** Moves of slots between replica sets. */
export interface MoveControl
  extends Pick<MoveRequests, "move" | "rebalance" | "drain" | "list" | "abort"> {
  /** Progress of the moves of this node's set; undefined if the node has no set yet. */
  progress(): MoveProgress | undefined;
}

export interface GatewayDescription {
  readonly id: string;
  /** The name of its machine, and its port for clients. */
  readonly address: string;
  readonly version: string;
}

/** The gateways of the cluster, without this process (server/gateways). */
export interface Gateways {
  /** The `rename-command` lines of the other nodes, which come over the same links. */
  readonly rules: { govern(names: CommandNames, topology: CurrentTopology): void };
  /** Those with a link to this node. */
  readonly linked: readonly GatewayDescription[];
  /** Has them run an encoded request. Returns the replies of those that answer in time. */
  ask(request: readonly Buffer[]): Promise<NodeAnswer[]>;
}

export interface NodeView {
  /** True for `dkv gateway`. It is in no topology, so no node listens to it. */
  readonly isGateway?: boolean | undefined;
  readonly gateways?: Gateways | undefined;
  /** 40 hexadecimal digits. */
  readonly id: string;
  readonly topology: CurrentTopology;
  readonly authority: Authority;
  readonly replication: Replication;
  readonly moves: MoveControl;
  /** CLUSTER FAILOVER: begins a planned handover to this node. Returns the text of the error if that is not possible. */
  requestHandover(): string | undefined;
  /** FAILOVER: this writer begins a handover. `timeoutMs` can only shorten the usual time. REQUIRES: no unit is open. */
  handOver(successor: string, timeoutMs: number | undefined): void;
  /** FAILOVER ABORT: calls off a handover that still waits for its successor. */
  abortHandover(): void;
  /**
   * CLUSTER FAILOVER TAKEOVER: the set goes on without the nodes `without`, which are gone for good. Writes may be lost.
   * Returns the text of the error if this is not possible or not necessary.
   */
  takeOver(without: readonly string[]): Promise<string | undefined>;
  /** CLUSTER FORGET: removes a node that is gone for good. Returns the text of the error if that is not possible. */
  forgetNode(nodeId: string): Promise<string | undefined>;
  /** CLUSTER JOIN: begins to make this spare a learner of the set. Returns the text of the error if that is not possible. */
  joinSet(setId: string, isDry: boolean): string | undefined;
  /** CLUSTER LEAVE: this learner leaves its set, and restarts as a spare. Returns the text of the error if it does not. */
  leaveSet(): Promise<string | undefined>;
  /** CLUSTER MODE: changes the mode of the whole cluster. Returns the text of the error if that is not possible. */
  changeMode(mode: ClusterMode): Promise<string | undefined>;
  /** CLUSTER RECOVER. */
  readonly recovery: RecoverableNode;
  links(): readonly LinkDescription[];
  /** Milliseconds since the set's writer last reported that it serves: 0 if it serves now, infinite if it never has. */
  unservedMs(set: TopologySet): number;
  /** Returns true for a recent writer that cannot be reached. The topology shows it as online until its session ends. */
  isLostWriter(nodeId: string): boolean;
  /**
   * Whether no client may read or write the slot here now, because it is moving away, is moving here, or has left. Hot.
   */
  isHeld(slot: number): boolean;
  /** Resolves when isHeld() may have changed for some slot, or after some time. */
  heldSlotsChanged(): Promise<void>;
}

/** SCAN cursors from this value on pass through all nodes; smaller ones belong to one node. */
export const WHOLE = POSITIONS;

export interface ClusterPage {
  /** Position of the next page; POSITIONS after the last page. */
  readonly next: number;
  /** The keys as an encoded array. */
  readonly keys: Buffer;
}

export interface ListedStretch {
  readonly end: number;
  readonly isElsewhere: boolean;
}

/** The keys of the whole cluster, for clients that use one node (routing/cluster-keys.ts). */
export interface WholeKeys {
  /** Whether SCAN and KEYS show the client the keys of all nodes. */
  isListedWhole(client: Client): boolean;
  /** Whether DBSIZE and RANDOMKEY cover the keys of all nodes for the client. */
  isShownWhole(client: Client): boolean;
  ownEnd(position: number): number | undefined;
  /** Says up to which position a listing of this node's keys reads its store, or asks the owners of slots that have left lately. */
  stretchAt(client: Client, position: number, command: "scan" | "keys"): ListedStretch;
  page(client: Client, position: number, options: readonly Buffer[]): Promise<ClusterPage>;
  count(client: Client): Promise<number>;
  random(client: Client, random: number): Promise<Buffer>;
  /** The bulk replies of all writers, or of the first `count`, to a command that may be repeated. Rejects with an error reply. */
  askSets(client: Client, words: readonly (string | Buffer)[], count?: number): Promise<Buffer[]>;
  /** As askSets(), for the sets that own no slot. Leaves out those that give no such reply. */
  askSetsWithoutSlots(words: readonly (string | Buffer)[]): Promise<Buffer[]>;
  /** The reply to SCRIPT KILL or FUNCTION KILL at all writers. */
  kill(client: Client, container: "SCRIPT" | "FUNCTION"): Promise<Buffer>;
}

/** A client that has read the map of slots. Nodes tell each other about them. */
export interface MapReader {
  readonly address: string;
  readonly library: string;
}

export interface MapReaderList {
  readonly all: readonly MapReader[];
  /** Adds a client that has read the map at this node. */
  note(client: Client): void;
  /** Adds a client that has read the map at another node. */
  learn(reader: MapReader): void;
}

export interface ClusterContext extends NodeView {
  readonly router: Router;
  readonly mapReaders: MapReaderList;
  readonly sentinelFollowers: SentinelFollowers;
  readonly keys: WholeKeys;
  readonly others: OtherNodes;
  readonly shared: SharedChanges;
}

/** Returns how nodes are named to a client. */
export function audienceOf({ isOnTls }: { readonly isOnTls: boolean }, config: Config): Audience {
  return { isOnTls, endpointType: config.get("cluster-preferred-endpoint-type") };
}

/** Returns the cluster if clients see it as one: undefined on a server by itself, and in a plain cluster. */
export function shardedCluster({
  cluster,
}: {
  readonly cluster: ClusterContext | undefined;
}): ClusterContext | undefined {
  return cluster?.topology.isPlain === false ? cluster : undefined;
}
