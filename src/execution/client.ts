/**
 * One client, as commands, routing and statistics see it: its name and rights, its settings, its transaction, and the methods
 * that answer or disconnect it. server/session/session.ts adds what the connection needs.
 */

import type { Clock } from "../base/clock.ts";
import type { MemoryHolder } from "../base/memory/memory-account.ts";
import type { Piece, ReplyWriter } from "../resp/reply-writer.ts";
import type { Request } from "../resp/request.ts";
import type { Steps } from "../store/jobs/job.ts";
import { UnitWork } from "../store/units/interrupt.ts";
import { NO_USER, type User } from "./access/user.ts";
import type { ElementsMissing } from "./clients/elements-missing.ts";
import type { Transaction } from "./clients/transaction.ts";
import type { Subscriber } from "./pubsub/subscriber.ts";
import type { Tracker } from "./pubsub/tracker.ts";
import type { CommandSpec } from "./table/command-table.ts";

/** A held unit as its commands see it (command-steps.ts). */
export interface UnitSlices {
  isDue(): boolean;
  /** The command that is half done, and its reply so far. `takeUp` selects its key again. */
  paused: { readonly steps: Steps; readonly header: Buffer; takeUp(): void } | undefined;
}

/** Time that a dismissed client has left to get its last reply. A write is committed or has failed by then. */
const LEAVE_MS_MAX = 5000;

/** How the wait of a blocking command ended. `timeout` and `error` also come from CLIENT UNBLOCK; `role`: the node's changed. */
export type UnblockOutcome = "ready" | "timeout" | "error" | "role";

/** CLIENT REPLY: which replies the client gets (https://redis.io/docs/latest/commands/client-reply/). */
export class ReplyMode {
  #mode: "on" | "off" | "skip" = "on";
  /** Whether the next command's reply is dropped too. */
  #skipsNext = false;

  /** Whether the current command's reply is dropped. */
  get isSilent(): boolean {
    return this.#mode !== "on" || this.#skipsNext;
  }

  /** "on" applies at once: CLIENT REPLY ON is answered, even behind SKIP. "skip" has no effect in the mode "off". */
  set(mode: "on" | "off" | "skip"): void {
    if (mode !== "skip" || this.#mode !== "off") this.#mode = mode;
    if (mode === "on") this.#skipsNext = false;
  }

  /** Called after a reply was dropped. SKIP drops its own reply and that of the next command. */
  next(): void {
    this.#skipsNext = this.#mode === "skip";
    if (this.#mode === "skip") this.#mode = "on";
  }
}

/** Replies on their way to the client. */
export interface ReplyQueue {
  /** Replies of other nodes that share the open hole of the reply before them. */
  joinedCount: number;
  /** Called with the number of other clients that wait for replies of other nodes. */
  shareWith(others: number): void;
  readonly isEmpty: boolean;
  /** Whether the socket takes no more bytes, since the client does not read. */
  readonly isBlocked: boolean;
  /** Whether some replies wait for a commit, or for a round that confirms reads. */
  readonly isGated: boolean;
  /** Whether few enough bytes are unsent to ask other nodes for more. */
  readonly hasRoom: boolean;
  /** Bytes of replies written since the connection began, sent or not. */
  readonly position: number;
  /** Bytes that the socket has taken since the connection began. */
  readonly sentBytes: number;
  /** Highest frame index that any reply has depended on. */
  readonly newestTag: number;
  /** Highest frame index that an unsent reply waits for; 0 if none does. */
  readonly awaitedTag: number;
  /** Whether all replies before `position` have been sent. */
  hasSent(position: number): boolean;
}

/** The part of a client's routing state that commands use, in a cluster (routing/client-routing.ts). */
export interface RoutingView {
  /** Whether the requests come from another node. They are answered here or refused, never forwarded again. */
  readonly isPeer: boolean;
  /** Whether READONLY is on. */
  readonly isReadonly: boolean;
  /** Whether the client has read the map of slots on this connection. */
  readonly hasReadMap: boolean;
  /** Whether the client's next commands wait until other nodes have answered the forwarded ones. */
  readonly isFull: boolean;
  /** Another node's reply to the current request, once it has come. */
  readonly answer: Buffer | undefined;
  /** The smallest write quorum of the sets that the client has written to through this node; infinite if there are none. */
  readonly forwardedQuorum: number;
  /** Set while a peer runs an attempt of a command that may wait. */
  readonly peerWait: PeerWaitView | undefined;
  /** True while a peer runs commands of the other node itself, not those of a client. */
  readonly isNodeAsking: boolean;
  /** For a peer: its commands are handed back instead of run. The other node sends them again (routing/backpressure/deferral.ts). */
  isDeferring: boolean;
  /** For a peer: deferring begins once ReplyQueue.position has reached this; infinite for all others. */
  readonly creditEnd: number;
  /** For a peer: deferring begins with a command that would have to wait. */
  readonly defersWaits: boolean;
  /** Set for a peer. */
  readonly receipts: PeerReceipts | undefined;
}

/** Logs the replies of another node's commands, so that it can ask for them (server/peers/session-receipts.ts). */
export interface PeerReceipts {
  /** Returns true if the current command must not run, or not continue. Called before each of its runs. */
  isFenced(): boolean;
  /** Fences the commands that have arrived. Called when earlier replies are withdrawn. */
  refuseRest(): void;
  /** Whether the current command is a write that has to come again after the earlier replies have left. */
  readonly mustDefer: boolean;
  /** Called right before the command's unit ends. Its reply begins at `start`. Throws as a write does. */
  log(start: number): void;
  /** Takes the place of log() for EXEC, which cannot run again once its transaction and its watches have ended. */
  logTransaction(): void;
  /** As log(), for a held unit, which may still be taken back. */
  logHeld(reply: readonly Buffer[]): void;
  onTakenBack(): void;
  /** Called once for each request, after its reply, which begins at `start`. */
  onAnswered(start: number): void;
}

export interface PeerWaitView {
  /** Whether an earlier attempt has found no elements. */
  readonly hasWaited: boolean;
  /** Keeps the client's place instead of parking the session. Returns the text of the reply. */
  onMissing(missing: ElementsMissing): string;
}

export abstract class Client {
  readonly id: number;
  abstract readonly reply: ReplyWriter;
  abstract readonly outbox: ReplyQueue;
  /** Slow work of the current command. */
  readonly work = new UnitWork(() => this.transaction?.place ?? 0);
  /** Set while the store is held for the client's unit. */
  slices: UnitSlices | undefined = undefined;
  /** Address and port, as Redis prints them. */
  abstract readonly address: string;
  /** Time of the connection on the monotonic clock. */
  abstract readonly connectedMs: number;
  /** Time of the last batch of commands on the log's clock (Store.nowMs). */
  lastActiveMs = 0;
  /** Whether the client has connected to `tls-port`. */
  isOnTls = false;
  /** Set by SELECT. */
  database = 0;
  /** Whether the client may believe that it has another database (dispatch/refused-select.ts). */
  selection: "new" | "missed" | "refused" | undefined = "new";
  name = "";
  libraryName = "";
  /** Whether `libraryName` has been that of StackExchange.Redis. Libraries that build on it put their own in its place. */
  isStackExchange = false;
  /** The source that the client has named in FEED OPEN. */
  feedSource = "";
  /** True after FEED OPEN … LENIENT. It counts only while the client is a feed. */
  isLenientFeed = false;
  libraryVersion = "";
  /** Whether the client has used CLIENT ID. */
  hasAskedId = false;
  lastCommand: CommandSpec | undefined = undefined;
  transaction: Transaction | undefined = undefined;
  /** Qualified by their database (base/slots/database.ts). */
  readonly watchedKeys = new Set<string>();
  isWatchBroken = false;
  /** Undefined if routing keeps nothing of the client: so for most clients, and for all on a server without a cluster. */
  abstract routing: RoutingView | undefined;
  readonly replyMode = new ReplyMode();
  isMonitor = false;
  /** Undefined until the client subscribes or gets a message. */
  subscriber: Subscriber | undefined = undefined;
  /** Undefined unless CLIENT TRACKING is on. */
  tracker: Tracker | undefined = undefined;
  /** CLIENT NO-EVICT and NO-TOUCH. */
  isNoEvict = false;
  isNoTouch = false;
  /** Set with the promise of a command that waits before it has begun. Nothing refers to its request then. */
  awaitsAdmission = false;
  /** Set while the command waits in a queue. Returns true if that has moved of late, so that a spill would only cost time. */
  isQueueMoving: (() => boolean) | undefined = undefined;
  /** Ends the wait of a blocking command (WAIT, BLPOP, DEBUG SLEEP); undefined while none waits. Also called when the client leaves. */
  unblock: ((outcome: UnblockOutcome) => void) | undefined = undefined;
  /** Set by a command that waits for elements, but keeps what it has written. Its reply is dropped. */
  missingAfterWrite: ElementsMissing | undefined = undefined;
  /** When the client's write began to wait until the node accepts writes, on the monotonic clock; 0: none waits. */
  heldSinceMs = 0;
  /** What the current command has used, in a plain cluster (statistics/sharding-obstacles.ts). */
  footprint = 0;
  /** Positions in the client's input: the end of all that has arrived, and a bound for the end of all parsed requests. */
  receivedEnd = 0;
  parsedEnd = 0;
  /** Whether the client has closed its sending side. */
  hasEnded = false;
  /** Whether the connection closes once all replies have been sent. No more commands run. */
  isClosing = false;

  constructor(id: number) {
    this.id = id;
  }

  /** The request that runs. While EXEC runs, each queued request in turn. */
  abstract request: Request;

  /** NO_USER until the client is authenticated. Users.install replaces it when its rights change. */
  abstract get user(): User;
  abstract set user(user: User);
  /** Whether the client's commands wait: for the current one to go on, or for other clients to have their turn. */
  abstract get isParked(): boolean;
  abstract get isClosed(): boolean;
  /** Whether the client has closed the connection or its sending side, even if that has not been read yet. May ask the kernel. */
  abstract get hasLeft(): boolean;
  /** Requests that follow the current one. They are borrowed until it ends or waits. */
  abstract get upcoming(): readonly Request[];
  /** Address and port of this server's end. */
  abstract get localAddress(): string;
  abstract get isOnUnixSocket(): boolean;
  /** File descriptor of the socket. */
  abstract get descriptor(): number;
  /** Bytes that have arrived and wait to be parsed. */
  abstract get keptBytes(): number;
  /** Bytes that the parser holds for an incomplete request. */
  abstract get queryBytes(): number;

  get isAuthenticated(): boolean {
    return this.user !== NO_USER;
  }

  /** Whether the client has sent FEED OPEN: its commands are those of another server (commands/feed/feed.ts). */
  get isFeed(): boolean {
    return this.work.isOfFeed;
  }

  set isFeed(isFeed: boolean) {
    this.work.isOfFeed = this.work.findsExpired = isFeed;
  }

  get isSubscribed(): boolean {
    return this.subscriber !== undefined && this.subscriber.names.size > 0;
  }

  /** Removes the reply that starts at `start`, since CLIENT REPLY has turned it off. */
  dropReply(start: number): void {
    this.reply.truncate(start);
    this.replyMode.next();
  }

  /**
   * Ends the client as Redis does: by closing its connection, so replies already sent still arrive. A reply that waits for its
   * commit may leave first. A client that does not read, or whose command is blocked, is ended at once.
   */
  dismiss(clock: Clock): void {
    this.isClosing = true;
    this.sendNow();
    if (this.isClosed) return;
    if (this.isParked || this.outbox.isBlocked) this.end();
    else clock.after(LEAVE_MS_MAX, () => this.isClosed || this.kill());
  }

  /** Sends all replies that need not wait for a commit. */
  abstract sendNow(): void;
  /** Appends a message that no request asked for (MONITOR, push) and sends it. */
  abstract sendUnasked(encoded: Buffer): void;
  /** Sends the messages that were appended to `reply`. REQUIRES: no command of the client is running. */
  abstract sendMessages(): void;
  /** Puts another node's reply into the place that `hole` has kept for it. Takes ownership of `encoded`. */
  abstract fill(hole: Piece, encoded: Buffer): void;
  /** As fill(), but copies bytes[start, end), which has `joinedCount` more replies after the first. */
  abstract fillFrom(
    hole: Piece,
    bytes: Buffer,
    start: number,
    end: number,
    joinedCount: number,
  ): void;
  /** Ends the connection in place of the reply that `hole` is kept for. Earlier replies are sent first. */
  abstract endAt(hole: Piece): void;
  /** Takes over the memory of another node's long reply, until that has been sent. */
  abstract adoptArrival(arrival: MemoryHolder): void;
  /** Answers the command that waits. Later commands run once its wait has ended. */
  abstract answerParked(write: (reply: ReplyWriter) => void): void;
  /**
   * Drops the command that waits and all later ones, since the client has left. The caller ends the wait; the connection then
   * closes after the earlier replies.
   */
  abstract dropParked(): void;
  /** Closes the connection; the client still receives the bytes that the socket has taken. */
  abstract end(): void;
  /** Ends the connection at once; replies that have not been sent are lost. */
  abstract kill(): void;
}
