/**
 * How replication stands, as one node knows it: what INFO, ROLE, WAIT and CLUSTER tell clients and operators.
 *
 * Positions are indexes of frames, since these mean the same on every node of a set; bytes of log do not.
 */

import type { EnsembleReport } from "../base/reports/ensemble-report.ts";
import type { CopyRefusal, HealingReport } from "../base/reports/healing-report.ts";
import type { SessionState } from "./coordination/coordinator.ts";
import type { Audience } from "./endpoint.ts";
import type { LinkOutcome } from "./links/link-report.ts";
import type { Admission, Role, Takeovers } from "./replication/member-status.ts";

/** Another node of the set, as its writer sees it. */
export interface ReplicaStatus {
  readonly nodeId: string;
  /** Empty, 0: not known. */
  readonly host: string;
  readonly port: number;
  /** Its copies count for the quorum; a learner's do not. */
  readonly isMember: boolean;
  /** checkpoint: it needs more than the log still has. offline: not heard for a while, or never. */
  readonly state: "online" | "checkpoint" | "offline";
  /** The last frame that has arrived there, and the last one that is as durable there as configured. */
  readonly matched: number;
  readonly durable: number;
  /** −1: never. */
  readonly heardMsAgo: number;
}

/** What a node that is no writer knows of its set's writer. */
export interface WriterLink {
  readonly nodeId: string;
  readonly host: string;
  readonly port: number;
  readonly isUp: boolean;
  /** −1: never, in this epoch. */
  readonly heardMsAgo: number;
}

/** A checkpoint on its way between this node and another one. */
export interface TransferStatus {
  readonly nodeId: string;
  /** catching-up: all of it is there, and the log behind it follows. */
  readonly phase: "preparing" | "transferring" | "verifying" | "installing" | "catching-up";
  readonly doneBytes: number;
  readonly totalBytes: number;
  /** The mean rate so far; only the sender knows it. */
  readonly bytesPerSecond?: number;
  /** Since the other one said something. */
  readonly heardMsAgo: number;
}

/** Undefined: none. */
export interface CheckpointStatus {
  readonly sending: TransferStatus | undefined;
  readonly receiving: TransferStatus | undefined;
  readonly healing?: HealingReport | undefined;
  readonly refusal?: CopyRefusal | undefined;
  /** Disk space of the checkpoint that this node receives, or has received in part. */
  readonly stagedBytes?: number;
  /** Checkpoints that this node has begun to send, and those that had to give way. */
  readonly begunCount?: number;
  readonly restartCount?: number;
}

/**
 * What keeps a node from being a copy that its set can count on.
 *
 *     seeking   it has not found its set yet, or is about to join one that lacks a node
 *     forked    it has acknowledged writes that its set lacks, and takes no part
 *     unheard   it has not caught up with a writer since it started
 *     behind    its log is some seconds behind the writer's
 *     learner   its set has a place for it, and has not made it a member yet
 */
export type Shortfall = "seeking" | "forked" | "unheard" | "behind" | "learner";

export interface ReplicationStatus {
  /** Empty, as of a spare: the node has no place in a set. */
  readonly setId: string;
  readonly role: Role | "spare";
  /** How far a claimant or writer has come; empty for others. */
  readonly phase: string;
  /** Clients' writes are taken here, though they may have to wait: `admission`. */
  readonly isServing: boolean;
  readonly admission: Admission;
  readonly epoch: number;
  /** Undefined on the writer, and while there is none. */
  readonly writer: WriterLink | undefined;
  /** A checkpoint comes, or takes the log's place. */
  readonly isSyncing: boolean;
  /** Undefined for a member that is up to date, and for a node that no set needs. */
  readonly shortfall?: Shortfall | undefined;
  readonly checkpoints: CheckpointStatus;
  readonly commitIndex: number;
  readonly durableIndex: number;
  readonly lastIndex: number;
  readonly members: number;
  readonly learners: number;
  /** The writer included. */
  readonly writeQuorum: number;
  readonly replicationFactor: number;
  /** Of a writer only. */
  readonly replicas: readonly ReplicaStatus[];
  readonly coordination: SessionState;
  readonly takeovers: Takeovers;
}

/** What a node has found out about long messages within its set (leadership/step-down-policy.ts). */
export interface LinksStatus {
  /** The last trial of the link to each other node. */
  readonly links: readonly { nodeId: string; outcome: LinkOutcome; msAgo: number }[];
  /** Long messages pass between the other members, but not to or from this node. */
  readonly isCutOff: boolean;
  /** How long this writer has had frames, and has committed none; 0 at other nodes. */
  readonly commitWaitMs: number;
}

/** skipped: no frame was written, since the writer takes no writes now, or its links would lose the frame. */
export interface CommitTrialStatus {
  readonly outcome: "committed" | "waiting" | "skipped";
  readonly msAgo: number;
}

export interface Outage {
  /** Empty while the cluster serves. */
  readonly causes: readonly string[];
  readonly clusterId: string;
  /** The node's directive of that name. */
  readonly zookeeper: string;
}

/** Each text says what the node has found, and what to do. */
export interface DataFindings {
  readonly lostWrites?: string | undefined;
  readonly olderDirectory?: string | undefined;
  readonly olderMetadata?: string | undefined;
}

export interface EnsembleStatus {
  /** Undefined until the node has looked. */
  readonly report: EnsembleReport | undefined;
  /** Undefined unless the lookups of a name that a failover needs are slow, or fail. */
  readonly lookupProblem: string | undefined;
  /** The name of a server for which DNS has not answered. ZooKeeper itself needs these names for an election. */
  readonly unansweredName: string | undefined;
}

export interface Replication {
  /** Undefined if the metadata is not in ZooKeeper. */
  readonly ensemble?: EnsembleStatus | undefined;
  links?(): LinksStatus | undefined;
  /** Undefined unless this node is the writer, and has run TRIAL in its epoch. */
  commitTrial?(): CommitTrialStatus | undefined;
  /** Returns why the cluster does not serve, as this node sees it. */
  outage?(): Outage | undefined;
  /** Returns the ids of the sets that are changing their primary (node/primary-changes.ts). */
  changingSets?(): readonly string[];
  /** Returns what this node has found wrong with its set's data or with the metadata, also while the cluster serves. */
  findings?(): DataFindings;
  /** Hosts and ports are those for `audience`; by default, for operators. */
  status(audience?: Audience): ReplicationStatus;
  /** Whether clients' writes are taken here. */
  readonly isServing: boolean;
  /** Whether this node, a replica, hears its writer: what it shows is hardly older than what was last committed. */
  readonly hearsWriter: boolean;
  /** True while this node has no frame of its set: it is new, or has dropped its data for a copy. */
  readonly isEmpty?: boolean;
  /** Other nodes, members and learners, that durably have everything up to frame `index`; 0 unless it serves. */
  countHolders(index: number): number;
  /** Calls `listener` whenever countHolders may have grown, until the returned function is called. */
  onProgress(listener: () => void): () => void;
}

/** Returns the offset of this node. */
export function replicationOffset(status: ReplicationStatus): number {
  return status.isServing ? status.lastIndex : status.commitIndex;
}
