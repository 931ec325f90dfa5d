/** The figures of one node, as the console shows them. This file has only types, so the browser's code can import it. */
import type { CopyRefusal, HealingReport } from "../base/reports/healing-report.ts";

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

/** Bytes of the disk by their use. The last four give way to writes. */
export type DiskFigures = Readonly<
  Record<"tables" | "log" | "incoming" | "spill" | "nodes" | "backup" | "export" | "copy", number>
>;
