/**
 * A picture of a member at one time, for people and tools that watch it. No safety depends on it.
 *
 * Times are of the member's own monotonic clock; −∞: never.
 */
import type { ClaimPhase } from "./claim.ts";
import type { ProgressState } from "./progress.ts";

export type WriterPhase = "starting" | "activating" | "serving";

export type Role = "replica" | "claimant" | "writer";

/**
 * What may be done with a new write. "no-replicas": too few members acknowledge; a write that waits too long for
 * "accept" was not appended and fails NOREPLICAS, one that was appended and waits for its commit fails UNKNOWN.
 */
export type Admission = "accept" | "paused" | "no-replicas" | "not-writer";

/** Another node, as its writer sees it. */
export interface PeerStatus {
  readonly nodeId: string;
  readonly state: ProgressState;
  /** The last frame that has arrived there, and the last one on its disk. */
  readonly matched: number;
  readonly durable: number;
  readonly lastHeardMs: number;
}

/** How often this member has begun to serve: because the role was handed to it, or because it was vacant. */
export interface Takeovers {
  readonly handovers: number;
  readonly failovers: number;
}

export interface MemberStatus {
  readonly role: Role;
  readonly phase: ClaimPhase | WriterPhase | undefined;
  /** As Member.epoch. */
  readonly epoch: number;
  readonly admission: Admission;
  readonly commit: number;
  readonly durable: number;
  readonly last: number;
  /** False while a checkpoint takes the log's place. */
  readonly isComplete: boolean;
  /** The document lists this incarnation as a member, so its copy counts. */
  readonly isMember: boolean;
  /** How far it is behind its writer (lag.ts). */
  readonly lagMs: number;
  /** The set's writer, unless it is vacant; when it was last heard, and whether its connection has closed since. */
  readonly writer: string | undefined;
  readonly writerHeardMs: number;
  readonly isWriterGone: boolean;
  /** The other members and learners; of a writer only. */
  readonly peers: readonly PeerStatus[];
  /** The members that could take over at once, the best by priority and log first; of a writer only. */
  readonly successors: readonly string[];
  readonly takeovers: Takeovers;
}
