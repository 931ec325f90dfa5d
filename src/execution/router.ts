/** The interface between the dispatcher and routing in a cluster: where the current request runs. */
import type { Client } from "./client.ts";
import type { CommandSpec } from "./table/command-table.ts";

/** In a plain cluster all keys are routed as this slot. */
export const PLAIN_SLOT = 0;

/** Whether a replica makes sure that a read is current before it answers (routing/reads/replica-reads.ts). */
export type ReadMode = "confirmed" | "stale";

/**
 * Tells the dispatcher how to handle a command that does not simply run here now. Choosing a route changes nothing: the dispatcher
 * asks again after every wait, and may get another one. The effects are in the route's function, which is called once.
 */
export type Route =
  /** The command waits. Call route() again once the promise resolves. */
  | { readonly kind: "wait"; wait(): Promise<void> }
  /** The command runs at this replica, at the time `clockMs` unless the log's is later. With 0 it is never taken back for an expiry. `count` grows when it has run. */
  | { readonly kind: "read"; readonly clockMs: number; count: number }
  /** The command joins a transaction that another node will run. */
  | { readonly kind: "queue" }
  /** EXEC answers nil, since a watched key may have changed. */
  | { readonly kind: "void" }
  /** The client gets the error. */
  | { readonly kind: "refuse"; error(): string }
  /** settle() forwards the command, to `setId` if that is known, or answers it. Returns a promise if the client has to wait for the reply. */
  | {
      readonly kind: "settle";
      readonly setId?: string | undefined;
      settle(): Promise<void> | undefined;
    };

export interface Router {
  /** Decides where the client's current request runs; undefined: here. The route is valid until the next call. */
  route(client: Client, spec: CommandSpec): Route | undefined;
  /** Returns a promise if the client's long write has to wait before it is forwarded, or its error (routing/backpressure/forward-window.ts). */
  awaitWindow(client: Client, setId: string): Promise<void> | string | undefined;
  /** Replies with the answer of another node that the current request has waited for (RoutingView.answer). */
  giveAnswer(client: Client): void;
  /** Ends the client's watches at another node. */
  unwatch(client: Client): void;
  /** Called after WATCH has run here. */
  hasWatched(client: Client): void;
  /** Called when the connection has ended or is reset (RESET). */
  forget(client: Client): void;
  setReadonly(client: Client, isReadonly: boolean): void;
  isReadonly(client: Client): boolean;
  setReadMode(client: Client, mode: ReadMode): void;
  /** Returns true if the client's running script may read keys of a slot of which this node is not the writer. */
  servesScript(client: Client, slot: number): boolean;
  /** Returns true if the client's running read may be taken back, so that the writer runs it. */
  canForward(client: Client): boolean;
  /** Called after the client's read was taken back by a WritersRead. It is routed again. */
  leaveToWriter(client: Client): void;
  /** Called when the client's command has met damaged data. Returns true if it is to be routed again, since the writer may have them. */
  leaveDamaged(client: Client): boolean;
  /** Counts writes that this node has run itself, and could not commit: see RoutingCounts.settledWrites. */
  countDoubts(writes: number, areSettled: boolean): void;
  readonly counts: RoutingCounts;
}

export interface RoutingCounts {
  readonly redirects: number;
  readonly forwards: number;
  /** Forwarded commands that the other node refused. */
  readonly refusals: number;
  /** Writes that were in doubt: those whose outcome a log has told, and the others. */
  readonly settledWrites: number;
  readonly unknownWrites: number;
  /** Commands whose keys were on several nodes, which have executed them in parts. */
  readonly scatters: number;
  /** Reads for this replica: answered after a confirmation, forwarded for lack of one, and answered without one. */
  readonly confirmedReads: number;
  readonly forwardedReads: number;
  readonly staleReads: number;
}

/** Takes the place of the reply to a deferred request, within the owner. No command or script answers with a blob error. */
export const DEFERRED_REPLY = Buffer.from("!0\r\n\r\n");

export const READ_ONLY = "READONLY You can't write against a read only replica.";

/** The owner's reply to another node's blocking command while a long command holds its store. That node tries again. */
export const HELD_AT_OWNER = "TRYAGAIN a long command runs at the owner of the key";
