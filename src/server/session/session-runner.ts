/**
 * Runs the commands of a session until it has to wait, and continues when the wait has ended.
 *
 * Requests are parsed in batches, into objects that all sessions share. A session that stops keeps only its current request:
 * the parser goes back to the end of that one. Hot.
 */
import { NO_MEMORY_IN_TIME } from "../../base/reply-errors.ts";
import { commandOf } from "../../execution/table/command-table.ts";
import { Request } from "../../resp/request.ts";
import { ParseStatus } from "../../resp/request-parser.ts";
import { mayWait } from "../../routing/remote-waits.ts";
import type { ClosableSession, SessionCloser } from "./session-closer.ts";
import { tooBigRequest } from "./session-memory.ts";
import { NO_REQUEST, type SessionHost, type SessionWait } from "./session-state.ts";

type RunSession = ClosableSession & { readonly closer: SessionCloser };

/** Most requests that are parsed before the first of them runs. */
export const BATCH_REQUESTS = 64;

/** Within a batch, a session asks the scheduler after every sixteenth command. Reading the clock costs a tenth of a short one. */
const LOOK_MASK = 15;
/** Request i of the batch is chunk[bounds[i], bounds[i + 1]). */
const bounds = new Int32Array(BATCH_REQUESTS + 1);

export class SessionRunner {
  readonly #session: RunSession;
  readonly #host: SessionHost;
  /** The requests of the host's batch that follow the current one. The end is 0 while a command runs again. */
  #batchNext = 0;
  #batchEnd = 0;
  /** Why parsing stopped. */
  #status: ParseStatus = ParseStatus.INCOMPLETE;
  /** See ScheduledSession. */
  briefScore = 0;
  /** Whether the command that waits will not run again. If another node has run it, it still gets that reply. */
  isDropped = false;

  constructor(session: RunSession) {
    this.#session = session;
    this.#host = session.host;
  }

  get upcoming(): readonly Request[] {
    const { parser, state } = this.#session;
    const { batch } = this.#host;
    if (state !== "running") return [];
    if (this.#batchEnd > 0) return batch.slice(this.#batchNext, this.#batchEnd);
    return batch.slice(0, parser.peek(batch));
  }

  /** Whether a wait has ended that no promise reports. */
  get mayContinue(): boolean {
    const { state, reader, memory, isClosing, awaitsInput } = this.#session;
    if (isClosing || memory.isSpilling) return false;
    return awaitsInput ? reader.isReady : state === "output" && !this.#isOutputFull;
  }

  /** Runs commands until the session has to wait. Begins with the current request, if there is one. */
  run(): void {
    const session = this.#session;
    const host = this.#host;
    let wait: SessionWait = "input";
    session.memory.release();
    session.state = "running";
    this.#batchEnd = 0;
    host.scheduler.beginRun();
    host.beginBatch(session);
    try {
      wait = (session.request.count > 0 ? this.#runRequest() : undefined) ?? this.#runInput();
    } catch (error) {
      session.fail(error);
    }
    host.endBatch();
    session.state = wait;
    if (wait !== "command" && wait !== "admission") {
      session.request = NO_REQUEST;
      session.parser.trim();
    }
    if (wait === "turn") this.#queue();
    session.flush(host.batchTag, host.batchRound);
    // The scheduler's round comes before the end of the turn, and would delay the replies by a quota.
    if (host.scheduler.hasWaiters) session.send();
    host.scheduler.endRun(this);
    session.settle();
  }

  #runInput(): SessionWait {
    const session = this.#session;
    const { scheduler } = this.#host;
    const { reader } = session;
    if (scheduler.isTurnOver) return "turn";
    // A spill in this state takes the input back from the end of a request.
    if (this.#lacksRoom && session.parser.isBetweenRequests) return "output";
    while (!session.isClosing) {
      const wait = this.#runBatch() ?? this.#prepareBatch();
      if (wait !== undefined) return wait;
      if (reader.hasInput && scheduler.shouldYield()) return "turn";
    }
    return "input";
  }

  /** Parses a batch of requests, fetches the memory that their keys need for all of them together, and runs them one by one. */
  #runBatch(): SessionWait | undefined {
    const session = this.#session;
    const { parser } = session;
    const { batch, scheduler } = this.#host;
    // Parse one request at a time before AUTH, since it changes the limits of the next one. Do the same while requests are in
    // the parser's own buffer, whose bytes move when more arrive.
    const most =
      parser.isTrusted && parser.isBorrowing && !this.#expectsQuestion ? batch.length : 1;
    const { chunk } = parser;
    const count = this.#parse(most);
    session.parsedEnd = session.receivedEnd - session.spool.length - parser.unparsedBytes;
    if (count > 1) this.#host.warm(count);
    this.#batchEnd = count;
    for (let i = 0; i < count; i++) {
      this.#batchNext = i + 1;
      session.request = batch[i]!;
      let wait = session.request.count > 0 ? this.#runRequest() : undefined;
      if ((i & LOOK_MASK) === LOOK_MASK && i + 1 < count && scheduler.mustYield()) wait ??= "turn";
      if (wait === undefined) continue;
      if (wait === "command" || wait === "admission") batch[i] = new Request();
      if (most > 1) parser.rewind(chunk, bounds[i]!, bounds[i + 1]!);
      return wait;
    }
    return undefined;
  }

  /** Parses up to `most` requests and returns their number. */
  #parse(most: number): number {
    const { parser } = this.#session;
    const { batch } = this.#host;
    bounds[0] = parser.position;
    for (let count = 0; count < most; count++) {
      this.#status = parser.next(batch[count]!);
      if (this.#status !== ParseStatus.COMPLETE) return count;
      bounds[count + 1] = parser.position;
    }
    return most;
  }

  /**
   * Whether the next request will probably wait for a replica's question to its writer. The requests after it would be parsed
   * twice (`bench forward --only replica`).
   */
  get #expectsQuestion(): boolean {
    const { routing, parsedEnd } = this.#session;
    return routing?.confirmation !== undefined && parsedEnd >= routing.confirmation.inputEnd;
  }

  /** Deals with the reason why parsing has stopped. Returns undefined if the next batch may follow. */
  #prepareBatch(): SessionWait | undefined {
    if (this.#status === ParseStatus.COMPLETE) return undefined;
    const session = this.#session;
    const { parser, reader, memory } = session;
    if (this.#status === ParseStatus.MALFORMED) {
      const { error } = parser;
      if (error === NO_MEMORY_IN_TIME.reply && parser.continueAfterRefusal())
        this.#host.refuse(session, error);
      else session.closer.endWith(error);
      return undefined;
    }
    const wait = parser.isBorrowing ? undefined : memory.reserveRequest();
    if (wait === "never") this.#skip(tooBigRequest(this.#host.account));
    else if (wait !== undefined) {
      const ended = wait.catch(() => session.isClosed || this.#skip(NO_MEMORY_IN_TIME.reply));
      ended.then(() => this.#wake()).catch(this.#host.onFatal);
      return "memory";
    } else if (session.spool.length === 0) return "input";
    else reader.feedParser();
    return undefined;
  }

  /** Keeps nothing of the arriving request, and answers `error` at its end. */
  #skip(error: string): void {
    const { parser, closer, memory } = this.#session;
    if (!parser.refuseCurrent(error)) closer.endWith(error);
    memory.endRequest();
  }

  /** Runs the current request. Returns undefined if the next one may follow. */
  #runRequest(): SessionWait | undefined {
    const session = this.#session;
    const { work, memory } = session;
    if (session.hasEnded && this.#wouldLoseElements) {
      work.abandon();
      session.isClosing = true;
      return "input";
    }
    session.awaitsAdmission = false;
    const wait = this.#host.execute(session);
    if (wait !== undefined) return this.#park(wait);
    memory.spend();
    if (session.isClosing) return "input";
    if (session.outbox.isShort && !session.routing?.isFull && work.heldBytes === 0)
      return undefined;
    if (!this.#isOutputFull) return undefined;
    session.flush(this.#host.batchTag, this.#host.batchRound);
    memory.release();
    return this.#isOutputFull || session.isClosing ? "output" : undefined;
  }

  #park(wait: Promise<void>): SessionWait {
    const session = this.#session;
    // Prepared work, such as that of WAIT, blocks the client only in a microtask, which comes before this one.
    if (session.work.pending !== undefined) queueMicrotask(() => session.closer.lookForEnd());
    wait.then(() => this.#wake()).catch(this.#host.onFatal);
    return session.awaitsAdmission ? "admission" : "command";
  }

  /**
   * Whether the current request is a blocking pop that must not run for a client that has left: its reply could not be sent, or
   * it has waited for a writer, and could find elements that came long after the close.
   */
  get #wouldLoseElements(): boolean {
    const { link, heldSinceMs, request, transaction, routing } = this.#session;
    if (link !== "lost" && heldSinceMs === 0) return false;
    if (transaction !== undefined || routing?.answer !== undefined || request.isLarge(0))
      return false;
    const spec = commandOf(request);
    return spec?.mayWrite === true && mayWait(spec, request);
  }

  /** Whether commands wait until the client has read some replies or other nodes have answered. */
  get #isOutputFull(): boolean {
    const { outbox, work, routing } = this.#session;
    return outbox.isFull(work.heldBytes > 0) || routing?.isFull === true || this.#lacksRoom;
  }

  /** Thousands of sessions may share one link to another node, and their short replies cannot be spilled. */
  get #lacksRoom(): boolean {
    return this.#host.account.isFlooded && this.#session.socket.hasRoom?.() === false;
  }

  #queue(): void {
    const { work, spool, parser } = this.#session;
    const bytes = work.heldBytes + spool.length + parser.unreadBytes;
    this.#session.state = "turn";
    this.#host.scheduler.queueSession(this, () => this.#wake(), bytes);
  }

  #wake(): void {
    const session = this.#session;
    if (this.#host.scheduler.isTurnOver || session.memory.isSpilling) {
      this.#queue();
      return;
    }
    session.closer.lookForEnd();
    // No command runs after one in doubt: what a connection has done is a prefix of what it has sent.
    const isDropped = this.isDropped && session.routing?.answer === undefined;
    if (session.isClosed || session.outbox.hasEnd || isDropped) {
      session.work.abandon();
      session.request = NO_REQUEST;
      session.state = "input";
      session.settle();
      return;
    }
    if (session.work.wasSpilled) session.memory.idleReviews = 0;
    if (session.request.count === 0) session.state = "input";
    this.run();
    if (session.routing !== undefined && session.state !== "turn")
      session.routing.defersWaits = false;
  }
}
