/**
 * What happens to a member of a replica set, as the shell tells it: `step(event, nowMs)`. `nowMs` is the node's
 * monotonic clock and never goes back.
 */

import type { EpochRun } from "../../wal/epoch-runs.ts";
import type { Message } from "./message.ts";
import type { Membership, NodeLife } from "./quorum.ts";

/** What replication reads and writes of the set's document; every other field is carried along. */
export interface SetState extends Membership {
  readonly id: string;
  readonly epoch: number;
  /** RECOVERING from a claim on, until its claimant may serve; at first also without a claimant. */
  readonly phase: "ACTIVE" | "RECOVERING";
  /** While RECOVERING the claimant. */
  readonly writer: string | null;
  /** Of the claim that made this epoch. */
  readonly claim: string | null;
  /** N, the writer included. */
  readonly replicationFactor: number;
  /** The write quorum that a set grows to which began with one member; undefined once it has it (membership.ts). */
  readonly targetQuorum?: number | undefined;
  /** Nodes that get the log and may become members. */
  readonly learners: readonly NodeLife[];
}

/** What a node has on its disk when it starts. */
export interface Boot {
  readonly nodeId: string;
  readonly incarnation: number;
  /** Epoch and lease as last persisted; both 0 on an empty disk. */
  readonly promise: PersistedPromise;
  /** The log, cut where it ends and synced. */
  readonly runs: readonly EpochRun[];
  readonly last: number;
  /** Known to be committed: tables hold it, or a frame's header says so. */
  readonly commit: number;
  /** The first frame that is still in the log. */
  readonly firstRetained: number;
  /** False when a checkpoint was being installed. */
  readonly isComplete: boolean;
  /** Undefined if the log cannot be an older copy of the node's (log-doubt.ts). */
  readonly origin?: LogOrigin | undefined;
}

/** restarted: the node's last process had this boot of the machine, and this address. moved: it had not. */
export type LogOrigin = "restarted" | "moved";

/** The promised epoch, and the largest L that the node has granted. Both only grow. */
export interface PersistedPromise {
  readonly epoch: number;
  readonly leaseMs: number;
}

export type Event =
  /** At least every quarter of a heartbeat. With `willRest` the next one may be a whole heartbeat away (Member.isCalm). */
  | { readonly type: "tick"; readonly willRest?: boolean }
  | {
      readonly type: "message";
      readonly from: string;
      readonly message: Message;
      /** Of an append: the log is at work and cannot take it; "log-free" follows. */
      readonly isMissed?: true;
    }
  | { readonly type: "log-free" }
  /** A connection to `node` was made or has closed. */
  | { readonly type: "link"; readonly node: string; readonly isUp: boolean }
  /** The set's document as read or watched; older ones than known are passed over. */
  | { readonly type: "document"; readonly document: SetState; readonly version: number }
  /** What became of write-document `request`; `version` is the new one after "ok". */
  | {
      readonly type: "document-written";
      readonly request: number;
      readonly result: DocumentWriteResult;
      readonly version: number;
    }
  /** persist is done: in the order of the actions. */
  | { readonly type: "promise-persisted"; readonly promise: PersistedPromise }
  /** The serving writer has closed frames of its epoch up to `index` and put them into its log. */
  | { readonly type: "appended"; readonly index: number }
  /** The log is as durable as configured up to `index`; `generation` is logGeneration when the sync began. */
  | { readonly type: "durable"; readonly index: number; readonly generation: number }
  /** truncate is done and synced. */
  | { readonly type: "truncated"; readonly generation: number }
  /** Frames before `first` are no longer in the log. */
  | { readonly type: "retained"; readonly first: number }
  /** The writer of `epoch` offers a checkpoint of these frames, which are all committed. */
  | {
      readonly type: "checkpoint-offered";
      readonly epoch: number;
      readonly runs: readonly EpochRun[];
      readonly last: number;
    }
  /** A checkpoint takes the log's place: begun (everything there goes), and complete and synced. */
  | { readonly type: "checkpoint-begun" }
  | {
      readonly type: "checkpoint-installed";
      readonly runs: readonly EpochRun[];
      readonly last: number;
    }
  /** A reader whose lease has lapsed wants to know that this is still the writer. */
  | { readonly type: "confirm"; readonly token: number }
  /** Give the writer role to `successor`, or to the best member by priority and log. */
  | {
      readonly type: "handover";
      readonly successor: string | undefined;
      readonly timeoutMs?: number | undefined;
    }
  | { readonly type: "abort-handover" }
  /** Give up the writer role now, whatever is uncommitted, and ask `successor` to claim. */
  | { readonly type: "resign"; readonly successor: string }
  /** Ask the writer to give its role to this member. */
  | { readonly type: "request-handover" }
  /** A recovery begins: give up the role, and promise `epoch`, which has no writer. */
  | { readonly type: "fence"; readonly epoch: number }
  /** The set's document is gone, for good: the last event that means anything. */
  | { readonly type: "retired" };

/** "unavailable": certainly not applied. "unknown": it may be, now or later. */
export type DocumentWriteResult = "ok" | "conflict" | "unknown" | "unavailable";
