/**
 * One client connection. It parses the bytes that arrive, runs the commands in order, and sends the replies.
 *
 *   data → parser → dispatcher → reply buffer ─┬─ tag committed: to the socket at once
 *                                              └─ otherwise held, until the commit index reaches the tag
 *
 * A session is parked while its current command waits, for example for a block from disk, a free segment or CLIENT PAUSE.
 * Later commands wait, too, since replies keep the order of requests. After the wait the command runs again from its start.
 * If the client does not read its replies, the session runs no more commands, and keeps what arrives (inflow.ts).
 *
 * A client may close its connection at any time. As in Redis, the commands that have been read still run, up to the first one that
 * waits for other clients: a blocking command, or one that CLIENT PAUSE holds. That command and all later ones are dropped.
 * Other parks change nothing, since Redis does not have them. If the socket has closed, the session continues without it.
 */

import { assert, INVARIANTS } from "../base/assert.ts";
import type { MemoryAccount, MemoryHolder } from "../base/memory/memory-account.ts";
import { freeBuffer } from "../base/memory/slab-pool.ts";
import { hasDroppedPackets } from "../base/net/dropped-packets.ts";
import { dropLastBytes, hasPeerEnded } from "../base/net/socket-end.ts";
import type { StreamSocket } from "../base/net/stream-socket.ts";
import type { Scheduler } from "../base/scheduler.ts";
import { NO_USER, type User } from "../execution/access/user.ts";
import { Client } from "../execution/client.ts";
import type { CommandContext, RunningClient, ServerContext } from "../execution/handler.ts";
import { isLarge, ReplyBudget } from "../execution/reply-memory.ts";
import type { Statistics } from "../execution/statistics/statistics.ts";
import { commandOf, FLAG_READONLY } from "../execution/table/command-table.ts";
import { WITHDRAWN, WITHDRAWN_FROM_PEER } from "../execution/withdraw-replies.ts";
import type { Piece, ReplyWriter } from "../resp/reply-writer.ts";
import { Request } from "../resp/request.ts";
import {
  type ParserLimits,
  ParseStatus,
  RequestParser,
  TOO_BIG_REQUEST,
  TOO_MANY_ARGUMENTS,
} from "../resp/request-parser.ts";
import type { ClientRouting } from "../routing/client-routing.ts";
import { mayWait } from "../routing/remote-waits.ts";
import { endsInDoubt } from "../routing/write-in-doubt.ts";
import type { Store } from "../store/store.ts";
import { Inflow, type KeptInput } from "./inflow.ts";
import { Outbox, type Passed } from "./outbox.ts";
import { SessionMemory, SIP_BYTES, tooBigRequest } from "./session-memory.ts";

/** Most requests that are parsed before the first of them runs. */
export const BATCH_REQUESTS = 64;

/** The beginning of the error for a value that is too long for maxmemory. */
export const VALUE_TOO_LONG = "ERR Protocol error: invalid bulk length: ";

/** The state that sessions share, and the functions that they call (batch-host.ts). */
export interface SessionHost extends Passed {
  readonly server: ServerContext;
  readonly limits: ParserLimits;
  readonly account: MemoryAccount;
  readonly keptInput: KeptInput;
  /** BATCH_REQUESTS requests, which the running session uses. */
  readonly batch: Request[];
  readonly scheduler: Scheduler;
  /** Fetches the memory that the first `count` requests of the batch will need. */
  warm(count: number): void;
  /** Begins a batch of commands. The store's clock stands still during a batch. */
  beginBatch(session: Session): void;
  /** Ends the batch. batchTag and batchRound still belong to it until the next one. */
  endBatch(): void;
  /** Whether a session is between beginBatch() and endBatch(). No other one may run then. */
  readonly isRunning: boolean;
  /** Continues the session in a later turn, when no other one is running. */
  continueLater(session: Session): void;
  /** Highest frame index that the commands since beginBatch() depend on. */
  readonly batchTag: number;
  /** The round that must confirm the batch's reads before its replies leave; 0 if none is needed. */
  readonly batchRound: number;
  /** Runs the session's current request. Returns a promise if it has to wait: run it again once the promise resolves. */
  execute(session: Session): Promise<void> | undefined;
  /** Adds the session to those that are released when `committed` or `confirmed` has grown. */
  gate(session: Session): void;
  /** Sends the session's replies within this turn, together with those of other sessions. */
  sendSoon(session: Session): void;
  opened(session: Session): void;
  closed(session: Session): void;
  /** Called after a bug, such as a failed assertion: ends the process. */
  onFatal(error: Error): void;
}

/** Within a batch, a session asks the scheduler after every sixteenth command. Reading the clock costs a tenth of a short one. */
const LOOK_MASK = 15;
const NO_REQUEST = new Request();
/** Overwrites chunks that the session has let go, so that tests notice code that still reads them. */
const POISON = 0xa5;

export class Session extends Client implements RunningClient {
  readonly socket: StreamSocket;
  /** The requests of the host's batch that follow the current one: [batchNext, batchEnd). */
  batchNext = 0;
  batchEnd = 0;
  readonly reply: ReplyWriter;
  readonly parser: RequestParser;
  readonly #host: SessionHost;
  readonly outbox: Outbox;
  /** Why parsing stopped. */
  #status: ParseStatus = ParseStatus.INCOMPLETE;
  /** Requests that are parsed but have not run, because an earlier one had to wait. */
  readonly #waiting: Request[] = [];
  readonly memory: SessionMemory;
  #isRunning = false;
  /** Whether the last run has stopped for unsent replies. Their limit may rise at any time, when memory ceases to be scarce. */
  #isCutShort = false;
  readonly inflow: Inflow;
  /** Whether #readOn() will be called in the session's next turn. */
  #isReadingOn = false;
  /** Whether the session waits in the queue for its turn. */
  #isTurnDue = false;
  /** See ScheduledSession. */
  briefScore = 0;
  /** lost: the socket has closed, and commands are left to run. ending: this side has closed it. */
  #socketState: "open" | "lost" | "ending" = "open";
  #isClosed = false;
  /** Whether the command that waits will not run again, since its client has left. */
  #isParkedDropped = false;
  readonly context: CommandContext & { store: Store; request: Request };
  /** A session for another node's clients takes the address and the name of each. */
  address: string;
  readonly isOnUnixSocket: boolean;
  readonly connectedMs: number;
  #user: User;
  routing: ClientRouting | undefined = undefined;
  /** Whether a change of the node's role has ended a blocking command that is still to be answered. */
  #isUnblocked = false;
  /** Highest tag of the batches that had no reply to hold back, as under CLIENT REPLY OFF. */
  #silentTag = 0;
  /** Memory of the client when ClientEviction last counted it. */
  takenBytes = 0;
  readonly #statistics: Statistics;

  constructor(id: number, socket: StreamSocket, host: SessionHost, user: User) {
    super(id);
    this.#user = user;
    this.socket = socket;
    this.#host = host;
    this.#statistics = host.server.statistics;
    this.outbox = new Outbox(socket, this.#statistics, host.account);
    this.reply = this.outbox.reply;
    this.inflow = new Inflow(socket, host.keptInput);
    this.parser = new RequestParser(host.limits, host.account.slabs);
    this.parser.isTrusted = user !== NO_USER;
    this.memory = new SessionMemory(host.account, this.work, this.parser);
    this.work.isAway = () => this.#hasForwarded;
    this.address = endOf(host.server, socket.remoteAddress, socket.remotePort);
    this.isOnUnixSocket = socket.remoteAddress === undefined;
    this.connectedMs = host.server.clock.monotonicMs();
    this.lastActiveMs = host.server.store.nowMs;
    host.opened(this);
    this.context = {
      server: host.server,
      store: host.server.store,
      client: this,
      request: NO_REQUEST,
      reply: this.reply,
    };
    this.reply.guard = new ReplyBudget(this.context);
  }

  get request(): Request {
    return this.context.request;
  }

  set request(request: Request) {
    this.context.request = request;
  }

  get user(): User {
    return this.#user;
  }

  set user(user: User) {
    this.#user = user;
    this.parser.isTrusted = user !== NO_USER;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get hasLeft(): boolean {
    if (this.hasEnded || this.#isClosed) return true;
    return this.inflow.isBehind && hasPeerEnded(this.descriptor);
  }

  get hasDroppedPackets(): boolean {
    return this.#socketState === "open" && hasDroppedPackets(this.descriptor);
  }

  get localAddress(): string {
    return endOf(this.#host.server, this.socket.localAddress, this.socket.localPort);
  }

  get descriptor(): number {
    return this.socket.fd ?? -1;
  }

  get keptBytes(): number {
    return this.inflow.keptBytes + (this.socket.heldBytes ?? 0);
  }

  get queryBytes(): number {
    return this.parser.bufferedBytes;
  }

  end(): void {
    if (this.#socketState === "lost") {
      this.close();
      return;
    }
    // The descriptor of a closed socket may already belong to another client.
    const isOpen = this.#socketState === "open" && !this.#isClosed;
    if (isOpen && this.inflow.isBehind) dropLastBytes(this.descriptor);
    this.#socketState = "ending";
    this.socket.end();
  }

  /** Grows whenever the client sends or reads something. */
  get movedBytes(): number {
    return this.inflow.receivedBytes + this.outbox.sentBytes;
  }

  /** Whether the client can only wait: for its current command, or for memory for its request. */
  get isHeldBack(): boolean {
    return this.isParked || this.memory.isWaiting;
  }

  /** Whether a command has run here or was forwarded, and its reply waits for a commit or for another node. */
  get isReplyDue(): boolean {
    return !this.outbox.isBlocked && (this.outbox.isGated || this.#hasForwarded);
  }

  get #hasForwarded(): boolean {
    return this.routing !== undefined && this.routing.lanes.size > 0;
  }

  /** Whether the session holds memory for large values, and waits only for its client. */
  get holdsUpLarge(): boolean {
    const isIdle = this.outbox.isEmpty && (!this.isParked || this.unblock !== undefined);
    // A blocked client may have sent further commands.
    if (this.isParked && this.memory.takenBytes === 0) return false;
    const isOwn = this.routing?.isPeer !== true;
    return (
      isOwn && this.memory.isMissed && (this.outbox.isBlocked || (isIdle && !this.memory.isWaiting))
    );
  }

  get upcoming(): readonly Request[] {
    if (this.#waiting.length > 0) return this.#waiting;
    return this.#host.batch.slice(this.batchNext, this.batchEnd);
  }

  /** Whether the session waits only for its turn, after other sessions. */
  get isTurnDue(): boolean {
    return this.#isTurnDue;
  }

  /** Called with the bytes that have arrived. Returns true if it keeps `chunk`; otherwise it may have freed or changed it. */
  onData(chunk: Buffer): boolean {
    if (this.isClosing) return false;
    this.#statistics.reads++;
    this.#statistics.netInputBytes += chunk.length;
    if (this.inflow.keep(chunk)) {
      this.countMemory();
      return true;
    }
    if (this.#host.account.isScarce && this.#takePart(chunk)) return false;
    this.#take(chunk);
    if (this.isParked || this.#isRunning || this.#waiting.length > 0 || this.parser.holds(chunk))
      return true;
    if (INVARIANTS && chunk.length > 0) chunk.fill(POISON);
    return false;
  }

  /** Takes as much of a long chunk as there is memory for, and puts the rest aside. Returns false if it has done nothing. */
  #takePart(chunk: Buffer): boolean {
    const { readBytesMax: count, sipBytes } = this.memory;
    if (chunk.length <= count + sipBytes || this.routing?.isPeer === true) return false;
    if (!this.inflow.spill(chunk.subarray(count))) return false;
    const part = Buffer.from(chunk.subarray(0, count));
    freeBuffer(chunk);
    this.#take(part);
    this.#resumeIfReady();
    return true;
  }

  /** Whether so much has come after the current request that the rest may wait in the client. */
  get #isAhead(): boolean {
    const { parser } = this;
    return parser.isAhead || (this.#host.account.isScarce && parser.unparsedBytes > SIP_BYTES / 2);
  }

  /** Tells the account what the session has in its buffers. Hot: twice a batch. */
  countMemory(): void {
    const { parser, reply, inflow, transaction } = this;
    let bytes = parser.unreadBytes + inflow.keptBytes + reply.length + this.memory.dueBytes;
    if (!parser.isBorrowing) bytes += parser.awaitedLarge?.received ?? 0;
    if (this.isParked && !parser.holds(this.request.bytes)) bytes += this.request.bytes.length;
    // Subscribers share the pieces of messages.
    if (reply.pieces.length > 0 && !this.isSubscribed)
      bytes += reply.pieceBytes + (this.routing?.forwardedBytes ?? 0);
    if (transaction !== undefined) bytes += transaction.bytes;
    this.memory.count(this.#isClosed ? 0 : bytes);
  }

  adoptArrival(arrival: MemoryHolder): void {
    this.memory.adopt(arrival);
    if (this.#isClosed) this.memory.releaseArrivals();
    else this.#host.continueLater(this);
  }

  #takeKept(): void {
    const chunk = this.inflow.next(this.memory.readBytesMax);
    // The disk has not given back the bytes that were put aside.
    if (chunk === undefined) this.kill();
    else this.#take(chunk);
  }

  #take(chunk: Buffer): void {
    this.receivedEnd += chunk.length;
    if (this.parser.feed(chunk)) freeBuffer(chunk);
    // Stop reading only if necessary: a socket that is not read does not report that its client has gone.
    if (this.#isRunning || (this.isParked && this.#isAhead)) this.#stopReading();
    else if (!this.isParked) this.#run();
    if (this.isParked) this.countMemory();
  }

  onDrain(): void {
    this.outbox.isBlocked = false;
    this.sendNow();
  }

  /** Called when the client has closed its sending side. Its commands are still answered, up to the first that waits. */
  onEnd(): void {
    this.hasEnded = true;
    this.#endWait();
    this.#closeIfAnswered();
  }

  /**
   * Ends the wait of a client whose close has arrived, but is not read yet. Reads on if the close may be behind other bytes.
   * Called once a second, and before a command runs again.
   */
  lookForEnd(): void {
    const { inflow } = this;
    if (!inflow.isBehind || !this.#isBlocked) return;
    if (this.hasLeft) this.#endWait();
    // The socket may have been paused before the wait became one that the client can leave.
    else if (inflow.isClosed && !inflow.isWatching) this.#stopReading();
  }

  /** Whether the current command is in a wait that the client can leave. */
  get #isBlocked(): boolean {
    return this.#host.server.clients.isBlocked(this);
  }

  #endWait(): void {
    this.#host.server.clients.leavePause(this);
    this.unblock?.("timeout");
  }

  dropParked(): void {
    this.#isParkedDropped = true;
    this.isClosing = true;
  }

  /** Whether bytes have arrived whose commands have not begun. */
  get #hasInput(): boolean {
    return !this.inflow.isEmpty || this.parser.hasUnread || this.#waiting.length > 0;
  }

  /** Closes the connection if the client has closed its sending side and all its commands have run. */
  #closeIfAnswered(): void {
    if (!this.hasEnded || this.isParked || this.#isRunning || this.#isClosed) return;
    if (this.inflow.isClosed && this.#hasInput) return;
    this.closeAfterReplies();
  }

  /** Called when the socket has closed. If the client has closed it, its commands continue, and their replies are dropped. */
  onClose(): void {
    if (this.#socketState === "ending" || !this.#hasWorkLeft) {
      this.close();
      return;
    }
    this.#socketState = "lost";
    this.outbox.discard();
    this.inflow.dropExcess();
    this.onEnd();
    // This call may come within a write to the socket.
    this.#host.server.clock.immediate(() => {
      this.onDrain();
      this.#closeIfAnswered();
    });
  }

  /** Whether commands are left that may have an effect. A feed's sender repeats its commands on the next connection. */
  get #hasWorkLeft(): boolean {
    if (this.isFeed) return false;
    if (this.#isRunning || this.#hasForwarded || (this.#hasInput && !this.isClosing)) return true;
    return this.isParked && this.request.count > 0 && this.lastCommand?.has(FLAG_READONLY) !== true;
  }

  /** Ends the session at once: nothing more runs or is sent. REQUIRES: the socket has closed. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.isClosing = true;
    this.unblock?.("timeout");
    this.outbox.clear();
    this.inflow.clear();
    this.parser.abandon();
    this.#releaseLarge();
    this.memory.releaseArrivals();
    this.countMemory();
    this.#host.closed(this);
  }

  /** Runs no more commands, and closes the connection once all replies have been sent. */
  closeAfterReplies(): void {
    this.isClosing = true;
    // A waiting command is still answered.
    if (this.outbox.isEmpty && !this.isParked) this.end();
  }

  kill(): void {
    this.isClosing = true;
    if (this.#socketState === "lost") {
      this.close();
      return;
    }
    this.#socketState = "ending";
    this.socket.terminate();
  }

  /** Sends the replies that may leave, and then runs the commands that have waited for this. */
  sendNow(): void {
    // During a batch its replies are not tagged yet and may be taken back. They are sent at its end.
    if (!this.#isRunning) this.#send();
    this.#continue();
  }

  /** Called when more frames are committed or more reads confirmed. Sends the replies that have waited for them. */
  release(): void {
    if (!this.#isRunning) this.#send();
    if (this.outbox.isGated) this.#host.gate(this);
    // Run no commands now: the caller, which reports the commit, may next end this node's role as writer.
    if (this.#mayContinue) this.#host.continueLater(this);
  }

  /** Withdraws the replies that wait, since their frames may never be committed. REQUIRES: the session is not running. */
  withdraw(): void {
    assert(!this.#isRunning, "replies withdrawn from a session that runs");
    const isPeer = this.routing?.isPeer === true;
    if (!this.#endsInDoubt)
      this.outbox.withdraw(isPeer ? WITHDRAWN_FROM_PEER : WITHDRAWN, this.#host);
    else if (this.outbox.endAtGate(this.#host)) this.isClosing = true;
    this.release();
  }

  /** Called when the frames that are not committed may never be, since the node's role changes. */
  giveUpUncommitted(): void {
    if (this.outbox.isGated) this.withdraw();
    else if (this.#silentTag > this.#host.committed && this.#endsInDoubt)
      this.endAt(this.reply.openHole());
    this.#silentTag = 0;
  }

  get #endsInDoubt(): boolean {
    const { config, cluster } = this.#host.server;
    return cluster !== undefined && endsInDoubt(config, cluster.topology, this);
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
    if (this.#isClosed) return;
    this.outbox.fill(hole, encoded);
    this.#onFilled(hole);
  }

  fillFrom(hole: Piece, bytes: Buffer, start: number, end: number, joinedCount: number): void {
    if (this.#isClosed) return;
    this.outbox.fillFrom(hole, bytes, start, end, joinedCount);
    this.#onFilled(hole);
  }

  #onFilled(hole: Piece): void {
    // Only the first reply can leave now. The others wait for the one before them.
    if (!this.#isRunning && this.reply.pieces[0] === hole) this.#host.sendSoon(this);
  }

  endAt(hole: Piece): void {
    if (this.#isClosed) return;
    this.isClosing = true;
    this.outbox.endAt(hole);
    if (!this.#isRunning) this.#host.sendSoon(this);
  }

  answerParked(write: (reply: ReplyWriter) => void): void {
    if (this.#isClosed) return;
    const start = this.reply.length;
    write(this.reply);
    if (this.replyMode.isSilent) this.dropReply(start);
    this.outbox.mark("none");
    this.endParked(0, 0);
  }

  /** The command that waits has been answered, depending on `tag` and `round`. Those behind it run when its wait ends. */
  endParked(tag: number, round: number): void {
    if (this.request.large.length > 0) this.memory.spend(this.request);
    this.request = NO_REQUEST;
    this.flush(tag, round);
  }

  sendUnasked(encoded: Buffer): void {
    if (this.#isClosed) return;
    this.reply.raw(encoded);
    // While a command runs, the message is marked and sent together with the command's reply.
    if (this.#isRunning) return;
    this.outbox.mark("none");
    this.flush(0, 0);
  }

  sendMessages(): void {
    if (this.#isClosed) return;
    this.outbox.mark("none");
    if (this.#isRunning) return;
    this.outbox.tag(0, 0, this.#host);
    this.#send();
  }

  /** Runs commands until one has to wait or no complete request is left. `hasWaited`: begins with the current request. */
  #run(hasWaited = false): void {
    this.#isRunning = true;
    this.#isCutShort = false;
    this.#host.scheduler.beginRun();
    this.#host.beginBatch(this);
    try {
      if (!hasWaited || !this.#runRequest()) this.#runCommands();
    } catch (error) {
      this.#fail(error);
    }
    this.#isRunning = false;
    this.#host.endBatch();
    this.flush(this.#host.batchTag, this.#host.batchRound);
    // The scheduler's round comes before the end of the turn, and would delay the replies by a quota.
    if (this.#host.scheduler.hasWaiters && !this.isClosing) this.#send();
    this.#host.scheduler.endRun(this);
    if (!this.isParked && this.#waiting.length === 0) this.parser.trim();
    this.#admitLarge();
    this.countMemory();
  }

  /** Handles an unexpected error between commands, such as in the parser or in the delivery of messages. */
  #fail(error: unknown): void {
    try {
      this.#host.server.store.boundary.contain(error, { work: "connection" });
      this.kill();
    } catch (fatal) {
      this.#host.onFatal(fatal as Error);
    }
  }

  /** Takes memory for a large request that has begun to arrive. Until there is enough, the socket is not read. */
  #admitLarge(): void {
    this.#releaseLarge();
    // Take no memory for the next request while a command waits, which may need some itself. The same holds while a reply uses
    // memory: after that has left, the session holds none and can wait for more.
    if (this.#isClosed || this.isParked || (this.inflow.isClosed && this.#isOutputFull)) return;
    const wait = this.memory.admit();
    if (this.memory.isRefused && !this.isClosing) {
      // The request, or the transaction with it, needs more memory than one client can have.
      const error = tooBigRequest(this.#host.account);
      if (this.parser.refuseCurrent(error)) return;
      this.#endWith(error);
      this.flush(0, 0);
    }
    if (wait === undefined) return;
    this.inflow.close();
    const goOn = (): void => {
      if (this.#isClosed) this.#releaseLarge();
      else this.#resumeIfReady();
      this.#closeIfAnswered();
    };
    wait.then(goOn).catch((error: Error) => this.#host.onFatal(error));
  }

  /** Answers `error` and closes the connection, since the next bytes cannot be parsed or accepted. */
  #endWith(error: string): void {
    if (error.startsWith(TOO_BIG_REQUEST)) this.#statistics.queryBufferDisconnections++;
    // Log the reason: most clients are still sending, and see a broken connection instead of the reply.
    const why = this.#excessOf(error);
    if (why !== undefined) {
      const { id, address } = this;
      this.#host.server.logger.warn({ client: id, address }, `client closed: it sends ${why}`);
    }
    this.reply.error(error);
    this.isClosing = true;
  }

  /** Returns what the client has sent too much of; undefined if `error` is about no limit. */
  #excessOf(error: string): string | undefined {
    if (error.startsWith(TOO_BIG_REQUEST))
      return `a request of more than ${this.#host.limits.requestBytesMax} bytes (client-query-buffer-limit, maxmemory)`;
    const start = [VALUE_TOO_LONG, TOO_MANY_ARGUMENTS].find((each) => error.startsWith(each));
    return start && error.slice(start.length);
  }

  /** Gives back the memory of large arguments and values if nothing refers to them any more. */
  #releaseLarge(): void {
    if (!this.memory.isHeld) return;
    // A waiting command still uses its arguments, even if the connection has closed.
    const isClosed = this.#isClosed;
    if (this.isParked || (isClosed ? this.#isRunning : isLarge(this.reply))) return;
    this.memory.release({ isQueued: !isClosed && this.transaction?.isDirty === false, isClosed });
  }

  #runCommands(): void {
    if (this.#host.scheduler.isTurnOver) {
      this.#letOthersRun();
      return;
    }
    for (let count = 1; !this.isClosing && this.#waiting.length > 0; count++) {
      this.request = this.#waiting.shift()!;
      this.batchEnd = 0;
      if (this.#runRequest()) return;
      if ((count & LOOK_MASK) === 0 && this.#host.scheduler.shouldYield()) {
        this.#letOthersRun();
        return;
      }
    }
    while (!this.isClosing && this.#runBatch());
  }

  /**
   * Parses a batch of requests, fetches the memory that their keys need for all of them together, and runs them one by one.
   * Returns whether the next batch may follow at once.
   */
  #runBatch(): boolean {
    const { batch } = this.#host;
    const count = this.#parseBatch(batch);
    this.parsedEnd = this.receivedEnd - this.parser.unparsedBytes;
    if (count > 1) this.#host.warm(count);
    this.batchEnd = count;
    for (let i = 0; i < count; i++) {
      this.batchNext = i + 1;
      this.request = batch[i]!;
      const hasStopped = this.request.count > 0 && this.#runRequest();
      const looks = (i & LOOK_MASK) === LOOK_MASK && i + 1 < count;
      // Keeping the rest of a batch is expensive.
      const isLong = !hasStopped && looks && this.#host.scheduler.mustYield();
      if (!hasStopped && !isLong) continue;
      this.batchEnd = 0;
      this.#waiting.push(...takeRest(batch, i, count));
      if (isLong) this.#letOthersRun();
      return false;
    }
    if (this.#status === ParseStatus.MALFORMED) this.#endWith(this.parser.error);
    if (this.#status !== ParseStatus.COMPLETE) return false;
    if (!this.parser.hasUnread || !this.#host.scheduler.shouldYield()) return true;
    this.#letOthersRun();
    return false;
  }

  /** Parks the session. Its next commands run in a later turn, after the sessions that already wait. */
  #letOthersRun(): void {
    this.request = NO_REQUEST;
    this.isParked = true;
    this.#releaseSpent();
    this.#stopReading();
    this.#awaitTurn(() => this.#unpark());
  }

  #awaitTurn(goOn: () => void): void {
    this.#isTurnDue = true;
    this.#host.scheduler.queueSession(this, () => {
      this.#isTurnDue = false;
      goOn();
    });
  }

  /** Stops reading the socket, because commands that have arrived wait. */
  #stopReading(): void {
    this.inflow.close();
    if (!this.isParked) return;
    // The command may wait for deferred ones, which wait for a client that writes everything before it reads.
    if (this.outbox.isBlocked && this.routing?.deferral !== undefined) this.inflow.readOn();
    else if (this.#isBlocked) this.inflow.watch();
  }

  /** Runs the current request. Returns true if no further one may run now. */
  #runRequest(): boolean {
    if (this.hasEnded && this.#wouldLoseElements) {
      this.work.abandon();
      this.isClosing = true;
      return true;
    }
    const wait = this.#host.execute(this);
    if (wait !== undefined) {
      this.#park(wait);
      return true;
    }
    if (this.request.large.length > 0) this.memory.spend(this.request);
    // The next command takes memory of its own.
    if (this.work.heldBytes > 0 && this.transaction === undefined) this.#releaseLarge();
    if (this.outbox.isShort && !this.routing?.isFull && this.work.heldBytes === 0)
      return this.isClosing;
    return this.isClosing || (this.#isOutputFull && this.#isOutputStuck());
  }

  /**
   * Whether the current request is a blocking pop that must not run for a client that has left: its reply could not be sent, or
   * it has waited for a writer, and could find elements that came long after the close.
   */
  get #wouldLoseElements(): boolean {
    if (this.#socketState !== "lost" && this.heldSinceMs === 0) return false;
    const { request, transaction, routing } = this;
    if (transaction !== undefined || routing?.answer !== undefined || request.isLarge(0))
      return false;
    const spec = commandOf(request);
    return spec?.mayWrite === true && mayWait(spec, request);
  }

  /** Parses up to a batch of requests and returns their number. #status tells why parsing stopped. */
  #parseBatch(batch: Request[]): number {
    // Parse one request at a time before AUTH, since it changes the limits of the next one. Do the same while requests lie in
    // the parser's own buffer, whose bytes move when more arrive.
    const isWhole = this.parser.isTrusted && this.parser.isBorrowing && !this.#expectsQuestion;
    const most = isWhole ? batch.length : 1;
    for (let count = 0; count < most; count++) {
      this.#status = this.parser.next(batch[count]!);
      if (this.#status !== ParseStatus.COMPLETE) return count;
    }
    return most;
  }

  /**
   * Whether the next request will probably wait for a replica's question to its writer. The requests after it are then parsed
   * only after the wait: keeping them would cost more than running them (`bench forward --only replica`).
   */
  get #expectsQuestion(): boolean {
    const confirmation = this.routing?.confirmation;
    return confirmation !== undefined && this.parsedEnd >= confirmation.inputEnd;
  }

  /** Whether commands wait until the client has read some replies or other nodes have answered. */
  get #isOutputFull(): boolean {
    return this.outbox.isFull(this.work.heldBytes > 0) || this.routing?.isFull === true;
  }

  /** Sends the replies that may leave. Returns true if there are still too many, so that the session has to wait. */
  #isOutputStuck(): boolean {
    this.flush(this.#host.batchTag, this.#host.batchRound);
    if (!this.#isOutputFull) return false;
    this.#isCutShort = true;
    this.#stopReading();
    this.#resumeIfReady();
    return true;
  }

  #park(wait: Promise<void>): void {
    this.isParked = true;
    this.#releaseSpent();
    if (this.#isAhead) this.#stopReading();
    // Prepared work, such as that of WAIT, blocks the client only in a microtask, which comes before this one.
    if (this.work.pending !== undefined) queueMicrotask(() => this.lookForEnd());
    wait.then(() => this.#unpark()).catch((error: Error) => this.#host.onFatal(error));
  }

  /**
   * Frees the arguments of earlier commands before a wait, which may be long. Keeps them if commands may have been forwarded,
   * which still refer to them.
   */
  #releaseSpent(): void {
    const isOwn = this.transaction === undefined && this.routing === undefined;
    if (isOwn && !isLarge(this.reply)) this.memory.releaseEarlier();
  }

  #unpark(): void {
    if (this.#host.scheduler.isTurnOver) {
      this.#awaitTurn(() => this.#unpark());
      return;
    }
    this.lookForEnd();
    this.isParked = false;
    // No command runs after one in doubt: what a connection has done is a prefix of what it has sent.
    if (this.#isClosed || this.outbox.hasEnd || this.#isParkedDropped) {
      this.work.abandon();
      this.#releaseLarge();
      if (this.#isParkedDropped && !this.#isClosed) this.closeAfterReplies();
      return;
    }
    if (this.inflow.isWatching) this.#stopReading();
    this.#run(this.request.count > 0);
    if (this.routing !== undefined && !this.#isTurnDue) this.routing.defersWaits = false;
    this.#resumeIfReady();
    this.#closeIfAnswered();
  }

  /** Tags the replies written since the last flush, and sends all that may leave. */
  flush(tag: number, round: number): void {
    const outbox = this.outbox;
    if (outbox.isEmpty) {
      this.#silentTag = Math.max(this.#silentTag, tag);
      this.#releaseLarge();
      if (this.isClosing && !this.isParked && !this.#isClosed) this.end();
      return;
    }
    if (outbox.tag(tag, round, this.#host)) this.#host.gate(this);
    // Replies to another node are collected by its link.
    const isPeer = this.routing?.isPeer === true;
    if (outbox.isGated || this.isClosing || outbox.isLong || isPeer) this.#send();
    else this.#host.sendSoon(this);
  }

  #send(): void {
    if (this.#isClosed) return;
    this.outbox.send(this.#host);
    this.#releaseLarge();
    if (!this.outbox.isBlocked && this.routing?.answer === undefined) this.memory.releaseArrivals();
    this.countMemory();
    if (this.routing?.deferral !== undefined) {
      this.routing.deferral.onSent();
      if (this.isParked && this.inflow.isClosed) this.#stopReading();
    }
    if (this.isClosing && (this.outbox.isAtEnd || (this.outbox.isEmpty && !this.isParked)))
      this.end();
  }

  /** Whether the session can go on with commands that have waited for replies to leave. */
  get #mayContinue(): boolean {
    return this.inflow.isClosed && !this.isParked && !this.#isRunning && !this.isClosing;
  }

  /** Runs the commands that have waited for replies to leave. */
  #continue(): void {
    if (!this.#mayContinue) return;
    if (!this.#isOutputFull && !this.memory.isWaiting) {
      if (this.#host.isRunning) {
        // Another session is running. It uses the shared batch, and the store's tag and clock.
        this.#host.continueLater(this);
        return;
      }
      // The socket may have been read while replies were stuck. Stop that until the kept chunks have run.
      this.#stopReading();
      if (this.parser.hasUnread || this.#waiting.length > 0) this.#run();
      else this.#admitLarge();
    }
    this.#resumeIfReady();
    this.#closeIfAnswered();
  }

  #resumeIfReady(): void {
    if (!this.inflow.isClosed || this.isClosing) return;
    if (this.isParked) {
      this.#watchForEnd();
      return;
    }
    // Read the socket, though replies are stuck: a client that writes everything before it reads would wait for ever.
    if (this.#isOutputFull && this.outbox.isBlocked) this.inflow.readOn();
    if (this.#isHeldUp || this.#isReadingOn) return;
    if (this.#isCutShort && (this.parser.hasUnread || this.#waiting.length > 0)) {
      this.#host.continueLater(this);
      return;
    }
    if (this.inflow.isEmpty) {
      this.inflow.open();
      return;
    }
    this.#isReadingOn = true;
    this.#awaitTurn(() => this.#readOn());
  }

  /**
   * Reads the socket again while a command waits. Otherwise the end of the connection would not be noticed, and BLPOP would take
   * an element for a client that has gone. If much input waits as well, only a blocked client's socket is read.
   */
  #watchForEnd(): void {
    if (this.#isTurnDue || this.hasEnded) return;
    if (this.#isOutputFull) {
      if (this.#isBlocked) this.#stopReading();
      return;
    }
    while (!this.#isAhead && !this.inflow.isEmpty) this.#takeKept();
    if (!this.#isAhead) this.inflow.open();
  }

  get #isHeldUp(): boolean {
    return this.isHeldBack || this.isClosing || this.#isOutputFull;
  }

  /** Processes one kept chunk as if it had just arrived. The next one follows in a later turn. */
  #readOn(): void {
    this.#isReadingOn = false;
    if (this.#isHeldUp) return;
    this.#takeKept();
    this.#resumeIfReady();
    this.#closeIfAnswered();
  }
}

/**
 * Returns the requests of the batch behind `index`, up to `count`. All sessions share the batch, so these and request `index`,
 * which the session keeps, are replaced by new objects.
 */
function takeRest(batch: Request[], index: number, count: number): Request[] {
  const rest = batch.slice(index + 1, count).filter((request) => request.count > 0);
  for (let i = index; i < count; i++) batch[i] = new Request();
  return rest;
}

/** Formats an address as Redis does. A Unix socket has no addresses: its path stands for both ends. */
function endOf({ config }: ServerContext, host: string | undefined, port: number): string {
  if (host === undefined) return `${config.get("unixsocket")}:0`;
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}
