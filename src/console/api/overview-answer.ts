/** The answer of the route `overview`. This file has only types, so the browser's code can import it. */

import type { DomainKind } from "../../base/slots/failure-domains.ts";
import type { CopyRefusal, HealingReport } from "../../base/slots/healing-report.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";

export interface BackupFigures {
  /** Age of the newest moment that can be restored; undefined before the first base is complete. */
  readonly ageSeconds: number | undefined;
  readonly isBehind: boolean;
  /** Empty unless the backup fails. */
  readonly error: string;
  readonly gaps: number;
  /** The log that the repository lacks, as a share of `backup-log-max`. */
  readonly pendingShare: number;
}

export interface FollowingFigures {
  readonly master: string;
  readonly isUp: boolean;
  readonly state: string;
  readonly error: string;
}

/** The figures that a node has just reported. One that is undefined is not known: older nodes report fewer. */
export interface NodeFigures {
  readonly uptimeSeconds: number;
  readonly isLoading: boolean;
  readonly keys: number;
  readonly clients: number;
  readonly clientsMax: number;
  /** Both are means since the reading before. */
  readonly commandsPerSecond: number | undefined;
  readonly commandMicros: number | undefined;
  /** Duration of the last sync of the log. */
  readonly syncMicros: number | undefined;
  /** The longest delay of the event loop in the last seconds. */
  readonly delayMicros: number | undefined;
  readonly memoryBytes: number;
  readonly memoryBudgetBytes: number;
  readonly dataBytes: number;
  /** 0 without `max-data`. */
  readonly dataLimitBytes: number;
  readonly canEvict: boolean;
  readonly diskFreeBytes: number | undefined;
  readonly diskFreeMinBytes: number | undefined;
  readonly disk?: DiskFigures | undefined;
  /** As INFO says; empty for an older node. */
  readonly diskHealth: string;
  readonly repairedFiles?: number | undefined;
  /** Undefined unless a round runs that SCRUB has started. */
  readonly scrubPercent?: number | undefined;
  readonly areWritesRefused: boolean;
  readonly writePressure: number;
  readonly internalErrors: number;
  /** Whether the node has dropped messages, or started a move again, within the last minutes. */
  readonly isDroppingMessages: boolean;
  readonly isRestartingMove: boolean;
  readonly certificateEndMs: number | undefined;
  /** `cluster_writes` and `cluster_coordination` of INFO; empty on a server by itself. */
  readonly writes: string;
  readonly coordination: string;
  /** Progress of a copy that the node receives, from 0 to 1. */
  readonly copiedShare: number | undefined;
  /** Only a writer whose set lacks a member has it. */
  readonly healing?: HealingReport | undefined;
  readonly copyRefusal?: CopyRefusal | undefined;
  readonly feeds: number;
  readonly following: FollowingFigures | undefined;
  readonly backup: BackupFigures | undefined;
}

export interface OverviewNode {
  readonly id: string;
  readonly address: string;
  /** Undefined for a spare. */
  readonly setId: string | undefined;
  readonly role: "writer" | "replica" | "learner" | "spare";
  /** Empty: none. */
  readonly zone: string;
  readonly version: string;
  /**
   *     up        it answers; without the right to INFO: ZooKeeper has its session
   *     silent    it has not answered in time, though ZooKeeper has its session
   *     down      it does not answer, and has no session
   */
  readonly health: "up" | "silent" | "down";
  /** The error that came in place of an answer, if any. */
  readonly problem: string | undefined;
  /** Frames that it lacks, as its writer has just reported. */
  readonly lagFrames: number | undefined;
  /** True if its writer has just reported that it does not hear this node. */
  readonly isUnheard: boolean;
  /** Undefined unless the node has answered the latest question. */
  readonly figures: NodeFigures | undefined;
}

export interface OverviewRisk {
  readonly kind: DomainKind;
  /** The loss of any one of these stops the set. */
  readonly names: readonly string[];
}

export interface OverviewSet {
  readonly id: string;
  readonly epoch: number;
  readonly slots: readonly SlotRange[];
  readonly isDraining: boolean;
  /** Undefined while none is elected. */
  readonly writerId: string | undefined;
  readonly writeQuorum: number;
  readonly replicationFactor: number;
  readonly risk: OverviewRisk | undefined;
}

export interface OverviewMove {
  readonly source: string;
  readonly destination: string;
  readonly slots: readonly SlotRange[];
  /** Undefined while the move waits for its turn. */
  readonly sentBytes: number | undefined;
}

export type ClusterChange =
  | {
      readonly kind: "writer";
      readonly setId: string;
      readonly nodeId: string;
      readonly address: string;
      /** The address of the writer before. */
      readonly formerAddress: string;
      /** Undefined until the new writer's counters tell. */
      readonly cause: "failover" | "handover" | undefined;
    }
  | {
      readonly kind: "moved";
      readonly source: string;
      readonly destination: string;
      readonly slots: readonly SlotRange[];
    }
  | {
      readonly kind: "started" | "joined" | "gone" | "back" | "forgotten" | "member";
      /** Addresses of nodes. */
      readonly names: readonly string[];
    }
  | {
      readonly kind: "formed" | "draining" | "retired";
      /** Ids of sets. */
      readonly names: readonly string[];
    };

export type ClusterEvent = ClusterChange & { readonly atMs: number };

export interface Overview {
  readonly mode: "single" | "plain" | "sharded";
  /** The node that has answered, and its wall clock. */
  readonly nodeId: string;
  readonly nowMs: number;
  /** A page sends this back as `stamp`, and gets UnchangedOverview while there is nothing new. */
  readonly stamp: string;
  /** The time since all nodes were asked for their figures, and the time between two such rounds. */
  readonly figuresAgeMs: number;
  readonly figuresEveryMs: number;
  /** The commands that the user would need for the parts that are missing. */
  readonly lacks: readonly ("info" | "cluster|nodes" | "cluster|moves")[];
  /** `lost`: ZooKeeper lacks this cluster. `away`: this node has no session, so its topology may be old. */
  readonly coordination: "connected" | "away" | "lost";
  /** In the order of their slots. Empty for a server by itself. */
  readonly sets: readonly OverviewSet[];
  /** By set, each set's by address; spares last. */
  readonly nodes: readonly OverviewNode[];
  readonly moves: readonly OverviewMove[];
  /** Undefined if no move is under way, or there is no estimate. */
  readonly movesEtaSeconds: number | undefined;
  /** The newest first. */
  readonly events: readonly ClusterEvent[];
}

/** The rest is as in the answer with the same stamp. */
export type UnchangedOverview = Pick<Overview, "stamp" | "nowMs" | "figuresAgeMs">;

/** Bytes of the disk by their use. The last four give way to writes. */
export type DiskFigures = Readonly<
  Record<"tables" | "log" | "incoming" | "spill" | "nodes" | "backup" | "export" | "copy", number>
>;
