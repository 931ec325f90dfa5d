/**
 * One client connection: its state (session-state.ts), and the parts that read, run and close it. This file sends the replies.
 *
 *   data → reader → runner → reply buffer ─┬─ tag committed: to the socket at once
 *                                          └─ otherwise held, until the commit index reaches the tag
 */
import { assert } from "../../base/assert.ts";
import type { MemoryHolder } from "../../base/memory/memory-account.ts";
import { hasPeerEnded } from "../../base/net/socket-end.ts";
import { unacknowledgedBytes } from "../../base/net/socket-queues.ts";
import type { StreamSocket } from "../../base/net/stream-socket.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import { NO_USER, type User } from "../../execution/access/user.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { ReplyBudget } from "../../execution/reply-memory.ts";
import {
  LOST,
  RUNS_AGAIN,
  WITHDRAWN,
  WITHDRAWN_FROM_PEER,
  type Withdrawal,
} from "../../execution/withdraw-replies.ts";
import type { Piece, ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import { endsInDoubt } from "../../routing/write-in-doubt.ts";
import type { Store } from "../../store/store.ts";
import { canRunAgain } from "./kept-command.ts";
import { SessionCloser } from "./session-closer.ts";
import { SessionMemory } from "./session-memory.ts";
import { SessionReader } from "./session-reader.ts";
import { SessionRunner } from "./session-runner.ts";
import { type KeptCommand, NO_REQUEST, SessionCore, type SessionHost } from "./session-state.ts";

export class Session extends SessionCore {
  readonly reader: SessionReader;
  readonly runner: SessionRunner;
  readonly closer: SessionCloser;
  readonly memory: SessionMemory;
  /** A session for another node's clients takes the address and the name of each. */
  address: string;
  readonly isOnUnixSocket: boolean;
  readonly connectedMs: number;
  #user: User;
  /** Whether a change of the node's role has ended a blocking command that is still to be answered. */
  #isUnblocked = false;
  /** Highest tag of the commands whose reply was dropped, as under CLIENT REPLY OFF. */
  #silentTag = 0;
  /** Set while the outcome of the client's writes is looked for (own-doubts.ts). No command runs until it resolves. */
  doubt: PromiseWithResolvers<void> | undefined = undefined;
  /** Memory of the client when ClientEviction last counted it. */
  takenBytes = 0;
  /** Called whenever the session has stopped running; undefined unless input of another node waits for that. */
  onSettled: (() => void) | undefined = undefined;

  constructor(id: number, socket: StreamSocket, host: SessionHost, user: User) {
    super(id, socket, host);
    const { server } = host;
    this.#user = user;
    this.parser.isTrusted = user !== NO_USER;
    this.reader = new SessionReader(this);
    this.runner = new SessionRunner(this);
    this.closer = new SessionCloser(this);
    this.memory = new SessionMemory(this);
    this.work.isAway = () => this.hasForwarded;
    this.work.canForward = () => this.context.server.cluster?.router.canForward(this) === true;
    this.address = endOf(server, socket.remoteAddress, socket.remotePort);
    this.isOnUnixSocket = socket.remoteAddress === undefined;
    this.connectedMs = server.clock.monotonicMs();
    this.lastActiveMs = server.store.nowMs;
    host.opened(this);
    this.reply.guard = new ReplyBudget(this.context);
  }

  get user(): User {
    return this.#user;
  }

  set user(user: User) {
    this.#user = user;
    this.parser.isTrusted = user !== NO_USER;
  }

  get hasLeft(): boolean {
    if (this.hasEnded || this.isClosed) return true;
    return this.reader.isBehind && hasPeerEnded(this.descriptor);
  }

  get localAddress(): string {
    return endOf(this.host.server, this.socket.localAddress, this.socket.localPort);
  }

  get descriptor(): number {
    return this.socket.fd ?? -1;
  }

  get keptBytes(): number {
    return this.spool.residentBytes + (this.socket.heldBytes ?? 0);
  }

  get queryBytes(): number {
    return this.parser.bufferedBytes;
  }

  /** Bytes that the client has taken. A blocked socket reports room only after a third of its buffer has left, so this asks the kernel. */
  get deliveredBytes(): number {
    const isAsked = this.outbox.isBlocked && this.link === "open";
    return this.outbox.sentBytes - (isAsked ? unacknowledgedBytes(this.descriptor) : 0);
  }

  /** Changes whenever the client sends or reads something. */
  get movedBytes(): number {
    return this.receivedEnd + this.deliveredBytes;
  }

  get upcoming(): readonly Request[] {
    return this.runner.upcoming;
  }

  /** Hot. */
  settle(maySpill = true): void {
    if (this.state === "running") return;
    if (!this.outbox.isGated) this.kept = undefined;
    this.memory.release();
    this.memory.count();
    if (this.isClosed) return;
    this.reader.adjust();
    if (this.hasEnded || this.isClosing) this.closer.endIfDone();
    if (this.runner.mayContinue) this.host.continueLater(this);
    if (maySpill) this.host.spiller.note(this);
    this.onSettled?.();
  }

  /** Called with the bytes that have arrived. Returns true if it keeps `chunk`; otherwise it may have freed or changed it. */
  onData(chunk: Buffer): boolean {
    return !this.isClosing && this.reader.onData(chunk);
  }

  run(): void {
    this.runner.run();
  }

  fail(error: unknown): void {
    this.closer.fail(error);
  }

  onDrain(): void {
    this.outbox.isBlocked = false;
    this.sendNow();
  }

  dropParked(): void {
    this.isClosing = this.runner.isDropped = true;
  }

  end(): void {
    this.closer.end("end");
  }

  kill(): void {
    this.isClosing = true;
    this.closer.end("terminate");
  }

  /** Runs no more commands, and closes the connection once all replies have been sent. */
  closeAfterReplies(): void {
    this.isClosing = true;
    this.closer.endIfDone();
  }

  /** As closeAfterReplies(), but the command that waits does not run either. Ends the session at once unless replies are due. */
  closeBeforeNextCommand(): void {
    const { outbox, routing } = this;
    if (routing?.isPeer === true || outbox.isBlocked || (outbox.isEmpty && !this.hasForwarded)) {
      this.kill();
      return;
    }
    this.dropParked();
    this.closer.leaveWait();
    this.closer.endIfDone();
  }

  /** Sends the replies that may leave, and then runs the commands that have waited for this. */
  sendNow(): void {
    // During a batch its replies are not tagged yet and may be taken back. They are sent at its end.
    if (this.state === "running") return;
    this.send();
    // Another session that runs uses the shared batch, and the store's tag and clock.
    if (this.runner.mayContinue && !this.host.isRunning) this.runner.run();
    else this.settle();
  }

  /** Sends the replies that have waited for a commit or a round. Runs no commands: the caller may next end this node's role. */
  release(): void {
    if (this.state !== "running") this.send();
    if (this.outbox.isGated) this.host.gate(this);
    this.settle();
  }

  /** Withdraws the replies that wait, since their frames may never be committed. REQUIRES: the session is not running. */
  withdraw(): void {
    assert(this.state !== "running", "replies withdrawn from a session that runs");
    const { outbox, host } = this;
    const isPeer = this.routing?.isPeer === true;
    this.routing?.receipts?.refuseRest();
    if (!isPeer) host.server.cluster!.router.countDoubts(outbox.countWaitingWrites(host), false);
    host.server.broker.endDoubt(this, 0);
    const isSilent = this.doubt !== undefined && this.#silentTag > 0;
    this.#giveUp(isPeer ? WITHDRAWN_FROM_PEER : WITHDRAWN, this.#endsInDoubt(isSilent));
  }

  /** Whether the session has replies of writes that are not committed. Another node looks for the outcomes of its own. */
  get awaitsOutcome(): boolean {
    if (this.routing?.isPeer === true) return false;
    return this.doubt !== undefined || this.outbox.countWaitingWrites(this.host) > 0;
  }

  /**
   * Called when the frames that are not committed may never be, since the node's role changes. Returns true if the replies now
   * wait for endDoubt(). Otherwise they are withdrawn, or were in doubt before.
   */
  beginDoubt(): boolean {
    const { outbox, host } = this;
    if (this.doubt !== undefined) return false;
    if (this.#silentTag <= host.committed) this.#silentTag = 0;
    if (!this.awaitsOutcome && this.#silentTag === 0) {
      if (outbox.isGated) this.withdraw();
      return false;
    }
    this.doubt = Promise.withResolvers();
    if (outbox.closeGates(host)) host.gate(this);
    return true;
  }

  /** Sends the replies that the frames up to `last` prove, and refuses the others or runs one again. REQUIRES: no session is running. */
  endDoubt(last: number): void {
    const { outbox, host, kept } = this;
    host.server.broker.endDoubt(this, last);
    host.server.cluster!.router.countDoubts(outbox.countWaitingWrites(host), true);
    const isSilentLost = this.#silentTag > last;
    const areProven = !this.isClosed && !isSilentLost && outbox.passProven(last);
    const isLastLost = !areProven && !this.isClosed && !isSilentLost && outbox.waitsOnlyForLast;
    if (isLastLost && kept !== undefined && canRunAgain(this, kept)) this.#runAgain(kept);
    else this.#giveUp(LOST, !areProven && this.#endsInDoubt(isSilentLost));
  }

  #runAgain({ request, transaction }: KeptCommand): void {
    this.#giveUp(RUNS_AGAIN, false);
    if (this.isClosed) return;
    this.transaction = transaction;
    this.request = request;
    this.run();
  }

  /** Replaces the replies that still wait, or ends the connection in their place. */
  #giveUp(withdrawal: Withdrawal, ends: boolean): void {
    if (!ends) this.outbox.withdraw(withdrawal, this.host);
    else if (this.outbox.endAtGate(this.host)) this.isClosing = true;
    if (this.doubt !== undefined) this.#silentTag = 0;
    this.doubt?.resolve();
    this.doubt = undefined;
    this.release();
  }

  #endsInDoubt(isSilent: boolean): boolean {
    return endsInDoubt(this.host.server.config, this, isSilent);
  }

  override dropReply(start: number): void {
    super.dropReply(start);
    if (this.routing?.isPeer !== true)
      this.#silentTag = Math.max(this.#silentTag, this.host.batchTag);
  }

  /** Ends the wait of WAIT and its like because the node's role changes. Waits for elements go on. */
  unblockForRole(): void {
    const wasBlocked = this.unblock !== undefined;
    this.unblock?.("role");
    this.#isUnblocked = wasBlocked && this.unblock === undefined;
  }

  /** Uses `store` from now on. Results prepared for a waiting command are void, and watched keys may have changed. */
  adopt(store: Store): void {
    this.context.store = store;
    this.heldSinceMs = 0;
    if (!this.#isUnblocked) this.work.giveUp();
    this.#isUnblocked = false;
    if (this.watchedKeys.size > 0) this.isWatchBroken = true;
  }

  fill(hole: Piece, encoded: Buffer): void {
    if (this.isClosed) return;
    this.outbox.fill(hole, encoded);
    this.#onFilled(hole);
  }

  fillFrom(hole: Piece, bytes: Buffer, start: number, end: number, joinedCount: number): void {
    if (this.isClosed) return;
    this.outbox.fillFrom(hole, bytes, start, end, joinedCount);
    this.#onFilled(hole);
  }

  #onFilled(hole: Piece): void {
    // Only the first reply can leave now. The others wait for the one before them.
    if (this.state !== "running" && this.reply.pieces[0] === hole) this.host.sendSoon(this);
  }

  endAt(hole: Piece): void {
    if (this.isClosed) return;
    this.isClosing = true;
    this.outbox.endAt(hole);
    if (this.state !== "running") this.host.sendSoon(this);
  }

  answerParked(write: (reply: ReplyWriter) => void): void {
    if (this.isClosed) return;
    const start = this.reply.length;
    write(this.reply);
    if (this.replyMode.isSilent) this.dropReply(start);
    this.routing?.receipts?.onAnswered(start);
    this.outbox.mark("none");
    this.endParked(0, 0);
  }

  /** The command that waits has been answered, depending on `tag` and `round`. Those behind it run when its wait ends. */
  endParked(tag: number, round: number): void {
    this.memory.spend();
    this.request = NO_REQUEST;
    this.flush(tag, round);
    this.settle();
  }

  sendUnasked(encoded: Buffer): void {
    if (this.isClosed) return;
    this.reply.raw(encoded);
    // While a command runs, the message is marked and sent together with the command's reply.
    if (this.state === "running") return;
    this.outbox.mark("none");
    this.flush(0, 0);
    this.settle();
  }

  sendMessages(): void {
    if (this.isClosed) return;
    this.outbox.mark("none");
    if (this.state === "running") return;
    this.outbox.tag(0, 0, this.host);
    this.send();
    this.settle();
  }

  adoptArrival(arrival: MemoryHolder): void {
    this.memory.adopt(arrival);
    this.host.continueLater(this);
  }

  flush(tag: number, round: number): void {
    const { outbox, host } = this;
    if (outbox.isEmpty) {
      outbox.dropSilentMarks();
      return;
    }
    if (outbox.tag(tag, round, host)) host.gate(this);
    // Replies to another node are collected by its link.
    const isPeer = this.routing?.isPeer === true;
    if (outbox.isGated || this.isClosing || outbox.isLong || isPeer) this.send();
    else host.sendSoon(this);
  }

  send(): void {
    const { outbox, host } = this;
    try {
      if (!this.isClosed && outbox.send(host))
        void host.scheduler.nextTurn(WorkGroup.LONG).then(() => this.onDrain());
    } catch (error) {
      this.fail(error);
    }
    this.memory.releaseArrivals();
    if (!this.isClosed) this.routing?.deferral?.onSent();
  }
}

/** Formats an address as Redis does. A Unix socket has no addresses: its path stands for both ends. */
function endOf({ config }: ServerContext, host: string | undefined, port: number): string {
  if (host === undefined) return `${config.get("unixsocket")}:0`;
  return addressOf({ host, port });
}
