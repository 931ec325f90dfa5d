/**
 * A unit is work for another node: one command, a run of commands, one transaction, or a WATCH. This file has the unit, its possible outcomes,
 * and the Forwarder that carries units to other nodes. forwarding.ts decides what is sent when.
 *
 *     Forwarder.forward(node, units) ──frame──► PeerLink.execute(units)      (peer-link.ts, at the node that owns the slots)
 *             unit.settle(outcome) ◄─────────── unit.settle(outcome)
 *
 * A forwarder keeps the order of units and settles each exactly once, within a time limit of its own. If a link is lost or
 * silent, the forwarder settles the units that it carried. It REQUIRES care with the outcome: "refused" only if no node can
 * have appended anything of the unit, "unknown" in every doubt.
 */

import { copyBytes } from "../base/bytes/bytes.ts";
import type { MemoryHolder } from "../base/memory/memory-account.ts";
import type { ReadIndexPort } from "../cluster/member/read-index-port.ts";
import type { TopologyNode } from "../cluster/topology.ts";
import type { IncomingRequest } from "../cluster/transport/forward-server.ts";
import type { NodeView } from "../execution/cluster-context.ts";
import { encodeWords } from "../resp/request-encoder.ts";
import type { MeshPort } from "./pubsub/mesh-port.ts";

export type ForwardOutcome =
  /** The reply to the unit's last request, in the unit's protocol. */
  | { readonly kind: "reply"; readonly bytes: Buffer }
  /** The unit was not executed and never will be: another node owns the slot, or the unit was not sent. */
  | { readonly kind: "refused" }
  /** The unit was not executed, nor was a later one of its client in the same message. It is to be sent again (deferral.ts). */
  | { readonly kind: "deferred" }
  /** The unit may have been executed. */
  | { readonly kind: "unknown" }
  /** The unit relies on a watch that is gone, so it was not executed. */
  | { readonly kind: "unwatched" };

/** The link over which a watch began. */
export interface WatchLink {
  /** Set by the forwarder with the first unit that belongs to the watch. */
  link: object | undefined;
}

/** Requests in RESP: all of `bytes`, or bytes[0][start, end) if `end` is set. */
export interface RequestBytes {
  readonly bytes: readonly Buffer[];
  readonly start?: number | undefined;
  readonly end?: number | undefined;
}

/** The user of a unit whose client may not do everything. Texts have one character per byte. */
export interface UnitUser {
  readonly name: string;
  /** The version of the sender's users. An owner with older ones refuses the unit. */
  readonly version: number;
  /** The client's address, for ACL LOG. */
  readonly address: string;
}

export interface ForwardUnit extends RequestBytes {
  /**
   * Number of the client at the sending node, or of its watch or wait. Units with the same number and slot run in order.
   */
  readonly client: number;
  readonly slot: number;
  /** The client's database if the sender's cluster is plain; `slot` is then PLAIN_SLOT. */
  readonly database?: number | undefined;
  /** Epoch of the replica set, as the sender knows it. */
  readonly epoch: number;
  /** run: commands of one client in a row. Its reply is all of theirs, of which none is an error; any other outcome holds for each. */
  readonly kind:
    | ("command" | "run" | "transaction" | "watch" | "unwatch")
    | ("poll" | "unwait" | "floor" | "outcomes");
  /**
   * The number of its command, or of the first one of a run, among all that the process `sender` has sent; 0 or undefined if the
   * sender will not ask for its outcome (once/doubts.ts). A numbered unit runs only in its `epoch`.
   */
  readonly number?: number;
  readonly sender?: number;
  /** The number of the last command of its lane that may write. */
  readonly lastWriteNumber?: number;
  /** True for a transaction whose client watches keys at the owner. */
  readonly isWatched: boolean;
  /**
   * The watch that the unit belongs to; only at the sending node. All units of a watch use the link on which it began.
   * After that link has ended, they are settled as "unwatched".
   */
  readonly watch: WatchLink | undefined;
  readonly protocol: 2 | 3;
  /** Undefined if the unit needs no check: its client may do everything, or the node sends it of its own. */
  readonly user?: UnitUser | undefined;
  /**
   * The client's address and name, for the owner's slow log, monitors and logs. The address is undefined for a unit of the
   * node's own.
   */
  readonly address?: string | undefined;
  readonly clientName?: string | undefined;
  /** The client uses TLS, so replies that name nodes have their TLS ports. */
  readonly isOnTls?: boolean;
  /** The client has sent CLIENT NO-TOUCH ON. */
  readonly isNoTouch?: boolean;
  /** The number of requests. */
  readonly requests: number;
  /** Whether the sender takes the outcome "deferred". */
  readonly mayDefer?: boolean | undefined;
  settle(outcome: ForwardOutcome): void;
  /** Settles the unit with the reply bytes[start, end), which is borrowed. Call it through answerUnit(). */
  answer?(bytes: Buffer, start: number, end: number): void;
  /** At the sender: settles the unit with a reply that has come in pieces, and takes over its memory. */
  answerLong?(reply: Buffer, holder: MemoryHolder): void;
  /** Returns the commands of a run as units, which are settled in its place. */
  split?(): ForwardUnit[];
  /** At the sender. */
  readonly hasClientLeft?: boolean;
  /** At the owner; undefined unless the sender takes pieces (cluster/transport/forward-pieces.ts). */
  readonly pieces?: UnitPieces | undefined;
  /** Settles a unit whose reply has left through `pieces`. */
  settlePut?(): void;
}

export type UnitPieces = Pick<
  IncomingRequest,
  "missingBytes" | "isAwaited" | "isSenderScarce" | "want" | "offer" | "put" | "prolong"
>;

/** Returns the first `count` bytes of the requests, and the others. */
export function cutRequests(
  { bytes, start, end }: RequestBytes,
  count: number,
): [Buffer, Buffer[]] {
  const rest = end === undefined ? [...bytes] : [bytes[0]!.subarray(start, end)];
  const head = Buffer.concat(rest, count);
  let left = count;
  while (rest[0]!.length <= left) left -= rest.shift()!.length;
  rest[0] = rest[0]!.subarray(left);
  return [head, rest];
}

export const lengthOfRequests = ({ bytes, start, end }: RequestBytes): number => {
  if (end !== undefined) return end - start!;
  return bytes.reduce((sum, part) => sum + part.length, 0);
};

/** Copies the requests to `target` at `from`. Returns where they end. */
export const copyRequests = (requests: RequestBytes, target: Buffer, from: number): number => {
  const { bytes, start, end } = requests;
  if (end !== undefined) {
    copyBytes(bytes[0]!, start!, end, target, from);
    return from + end - start!;
  }
  let at = from;
  for (const part of bytes) at += part.copy(target, at);
  return at;
};

/** Returns the outcome with a copy of bytes[start, end) as its reply. */
export function replyOutcome(bytes: Buffer, start: number, end: number): ForwardOutcome {
  return { kind: "reply", bytes: Buffer.from(bytes.subarray(start, end)) };
}

/** Settles a unit with the reply bytes[start, end), which is borrowed. */
export const answerUnit = (unit: ForwardUnit, bytes: Buffer, start: number, end: number): void => {
  if (unit.answer !== undefined) unit.answer(bytes, start, end);
  else unit.settle(replyOutcome(bytes, start, end));
};

export interface Forwarder {
  /** Carries published messages over the same links. Without it they stay on their node. */
  readonly meshPort?: MeshPort;
  forward(node: TopologyNode, units: readonly ForwardUnit[]): void;
  /** Returns true if units for the node may be runs. */
  takesRuns?(node: TopologyNode): boolean;
  /** True if units may be numbered, and the questions about their outcomes be asked. */
  readonly carriesReceipts?: boolean | undefined;
  /** Settles such units at the node as if their time were over. */
  recall?(node: TopologyNode, isRecalled: (unit: ForwardUnit) => boolean): void;
  /** This node stops: it waits for no more replies of other nodes, and forwards nothing any more. */
  abandon(): void;
}

/** This node, as routing sees it; the program in src/app provides it. */
export interface RoutedNode extends NodeView {
  readonly forwarder: Forwarder;
  /** Undefined for a node without replication: it confirms no reads. */
  readonly readIndex?: ReadIndexPort;
}

/** Client ids begin at 1. */
export const NO_CLIENT = 0;

/** Sends a command of this node's own to another node. `slot`: one of the other node's set. */
export function askNode(
  forwarder: Pick<Forwarder, "forward">,
  to: TopologyNode,
  question: {
    readonly slot: number;
    readonly kind?: ForwardUnit["kind"];
    readonly client?: number;
    /** The questions of each protocol share one session at the other node, and run in their order. */
    readonly protocol?: 2 | 3;
    readonly database?: number;
    readonly user?: UnitUser;
    /** The client that the command is sent for. */
    readonly sender?: { readonly address: string; readonly name: string };
    settle(outcome: ForwardOutcome): void;
  } & ({ readonly words: readonly string[] } | { readonly bytes: readonly Buffer[] }),
): void {
  const unit: ForwardUnit = {
    client: question.client ?? NO_CLIENT,
    slot: question.slot,
    database: question.database,
    user: question.user,
    address: question.sender?.address,
    clientName: question.sender?.name,
    epoch: 0,
    kind: question.kind ?? "command",
    protocol: question.protocol ?? 2,
    isWatched: false,
    watch: undefined,
    bytes: "words" in question ? [encodeWords(...question.words)] : question.bytes,
    requests: 1,
    settle: question.settle,
  };
  forwarder.forward(to, [unit]);
}

/** Returns true if the unit may use `link`. Binds the unit's watch to that link if it has none. */
export const mayUse = (link: object | undefined, { watch }: ForwardUnit): boolean => {
  if (watch === undefined) return true;
  watch.link ??= link;
  return watch.link === link;
};

export const REFUSED: ForwardOutcome = { kind: "refused" };
export const DEFERRED: ForwardOutcome = { kind: "deferred" };
export const UNKNOWN: ForwardOutcome = { kind: "unknown" };
export const UNWATCHED: ForwardOutcome = { kind: "unwatched" };
