/**
 * The state that all sessions share: the batch of commands that one of them runs, and the sessions with unsent replies.
 *
 *     beginBatch ─► execute … execute ─► endBatch ─► batchTag, batchRound: the replies wait for these
 *     sendSoon ─► sent together, within the turn        gate ─► sent by release() once enough is committed
 */

import { assert } from "../base/assert.ts";
import type { Clock } from "../base/clock.ts";
import { DueList } from "../base/memory/due-list.ts";
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import type { Scheduler } from "../base/scheduler.ts";
import type { Client } from "../execution/client.ts";
import type { BlockedClients } from "../execution/clients/blocked-clients.ts";
import type { Transaction } from "../execution/clients/transaction.ts";
import type { Dispatcher } from "../execution/dispatch/dispatcher.ts";
import type { ServerContext } from "../execution/handler.ts";
import type { NodeAuthority } from "../execution/node-authority.ts";
import type { Broker } from "../execution/pubsub/broker.ts";
import { Request } from "../resp/request.ts";
import type { ParserLimits } from "../resp/request-parser.ts";
import { KeyBatch } from "../store/records/key-batch.ts";
import { keepCommand, unwatchedTransaction } from "./session/kept-command.ts";
import type { Session } from "./session/session.ts";
import { VALUE_TOO_LONG } from "./session/session-closer.ts";
import { tooBigRequest } from "./session/session-memory.ts";
import { BATCH_REQUESTS } from "./session/session-runner.ts";
import type { SessionHost } from "./session/session-state.ts";
import type { Spiller } from "./session/spiller.ts";

/** A longer first argument is rather a script or a message, and its hash would be wasted. */
const WARMED_KEY_BYTES_MAX = 128;

/** Number of sessions whose replies are sent together. */
const SENT_TOGETHER = 8;
const LONE_LEAD = 4;

const sendNow = (session: Session): void => session.sendNow();
const release = (session: Session): void => session.release();

export interface BatchHostOptions {
  readonly server: ServerContext;
  readonly dispatcher: Dispatcher;
  /** Undefined if this is not a node of a cluster: every command may run, and every committed reply may leave. */
  readonly authority: NodeAuthority | undefined;
  readonly spiller: Spiller;
  onOpened(session: Session): void;
  onClosed(session: Session): void;
  onFatal(error: Error): void;
}

export class BatchHost implements SessionHost {
  readonly server: ServerContext;
  readonly limits: ParserLimits;
  readonly batch = Array.from({ length: BATCH_REQUESTS }, () => new Request());
  readonly scheduler: Scheduler;
  readonly account: MemoryAccount;
  readonly spiller: Spiller;
  /** Called after a bug, such as a failed assertion: ends the process. */
  readonly onFatal: (error: Error) => void;
  readonly #options: BatchHostOptions;
  readonly #clock: Clock;
  readonly #dispatcher: Dispatcher;
  readonly #authority: NodeAuthority | undefined;
  readonly #blockedClients: BlockedClients;
  readonly #broker: Broker;
  #running: Session | undefined = undefined;
  /** Whether the batch has read data that only a writer may show. */
  #hasRead = false;
  #isWriters = false;
  /** The frame that was open when the batch began. */
  #firstIndex = 0;
  /** The client with the most of the recent batches, and by how many it is ahead of all others together. */
  #leaderId = 0;
  #lead = 0;
  readonly #unsent = new DueList<Session>();
  readonly #gated = new DueList<Session>();
  readonly #keys = new KeyBatch();

  constructor(options: BatchHostOptions) {
    const { server, dispatcher, authority } = options;
    const { clock, account } = server;
    this.#options = options;
    this.server = server;
    this.#clock = clock;
    this.#dispatcher = dispatcher;
    this.#authority = authority;
    this.#blockedClients = server.blockedClients;
    this.#broker = server.broker;
    this.onFatal = options.onFatal;
    this.limits = parserLimits(server);
    this.scheduler = clock.scheduler;
    this.account = account;
    account.clock = clock;
    this.spiller = options.spiller;
  }

  get committed(): number {
    return this.server.store.committed;
  }

  get confirmed(): number {
    return this.#authority?.confirmed ?? 0;
  }

  get ticks(): number {
    return this.#authority?.ticks ?? 0;
  }

  get batchTag(): number {
    return this.server.store.tag;
  }

  get batchRound(): number {
    return this.#hasRead ? this.#authority!.roundOfReplies() : 0;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  beginBatch(session: Session): void {
    assert(this.#running === undefined, "one session runs at a time");
    this.#running = session;
    const authority = this.#authority;
    if (authority !== undefined) {
      this.#hasRead = false;
      this.#isWriters = authority.isServing;
      this.#firstIndex = this.server.store.log.openIndex;
      authority.beginBatch();
    }
    const { store } = this.server;
    store.beginBatch(this.#isAlone(session.id));
    session.lastActiveMs = store.nowMs;
    if (session.subscriber !== undefined) this.#broker.deliveries.send(session.subscriber);
  }

  /** Counts a batch. Returns true if nearly all recent batches were this client's, by a majority vote. */
  #isAlone(id: number): boolean {
    if (this.#lead === 0) this.#leaderId = id;
    const isLeader = id === this.#leaderId;
    this.#lead = isLeader ? Math.min(2 * LONE_LEAD, this.#lead + 1) : this.#lead - 1;
    return isLeader && this.#lead > LONE_LEAD;
  }

  endBatch(): void {
    const { tag } = this.server.store;
    const { outbox } = this.#running!;
    if (tag > outbox.newestTag) outbox.newestTag = tag;
    this.#running = undefined;
  }

  /** Hot: once a command. */
  execute(session: Session): Promise<void> | undefined {
    if (session.doubt !== undefined) return session.doubt.promise;
    const transaction = unwatchedTransaction(session);
    const wait = this.#dispatcher.execute(session);
    if (this.#authority !== undefined && wait === undefined) this.#mark(session, transaction);
    if (this.#broker.isDue) this.#broker.endCommand(session);
    if (session.tracker !== undefined && wait === undefined)
      this.server.tracking.endCommand(session);
    if (this.#blockedClients.isDue) this.#serveBlocked(session, wait === undefined);
    return wait;
  }

  refuse(session: Session, error: string): void {
    this.#dispatcher.refuseSkipped(session, error);
    if (this.#authority !== undefined) this.#mark(session);
  }

  #serveBlocked(session: Session, hasRun: boolean): void {
    if (hasRun) this.#blockedClients.finish(session);
    // The keys were written by a held unit. Its own command serves them, before the commands that wait for it.
    if (!this.server.store.hold.isTaken) this.#blockedClients.serve(this.#runBlocked);
    this.#broker.endCommand(session);
  }

  /** Runs the command of a client that waits for elements, while another session's batch goes on. */
  readonly #runBlocked = (client: Client): Promise<void> | undefined => {
    const session = client as Session;
    const wait = session.doubt?.promise ?? this.#dispatcher.execute(session);
    if (wait !== undefined) return wait;
    if (this.#authority !== undefined) this.#mark(session);
    const { outbox } = session;
    outbox.newestTag = Math.max(outbox.newestTag, this.batchTag);
    session.endParked(this.batchTag, this.batchRound);
    if (session.tracker !== undefined) this.server.tracking.endCommand(session);
    if (this.#broker.isDue) this.#broker.endCommand(session);
    return undefined;
  };

  /**
   * The session's command has been answered: marks what its reply tells, and the frame that proves it.
   *
   * That frame has the command's writes, if it has any, and follows all that it has read. It is also closed after the request has
   * arrived. So if the set keeps it, no later epoch had begun by then, and the reply needs no lease. If the set does not, the
   * command has written nothing that stays, and neither has a later one of the client.
   */
  #mark(session: Session, transaction?: Transaction): void {
    const { outbox } = session;
    let { effect } = this.#dispatcher;
    const { tag } = this.server.store;
    let proof = Math.max(tag, this.#firstIndex);
    if (this.#isWriters && effect !== "none") this.#hasRead = true;
    if (this.#broker.stagedBytes > 0 && effect !== "beyond") {
      // PUBLISH reads nothing, so its proof is the frame that its message waits for.
      if (effect === "none") proof = Math.max(tag, outbox.awaitedTag);
      // A unit that has published is no read. Its messages may leave before its reply, unless they wait for a frame of this batch.
      if (effect !== "none" || proof > this.committed)
        effect = tag < this.#firstIndex ? "beyond" : "write";
    }
    outbox.mark(effect, proof);
    session.kept = effect === "write" ? keepCommand(session, transaction) : undefined;
  }

  /** Fetches the memory that the next requests need. Takes their first arguments for keys, which most of them are. */
  warm(count: number): void {
    // A node that is no writer forwards the commands, unless the client reads here.
    const { routing } = this.#running!;
    const isAway = this.#authority !== undefined && !this.#isWriters;
    if (isAway && routing?.isReadonly !== true && routing?.confirmation === undefined) return;
    const keys = this.#keys;
    const { batch } = this;
    keys.bytes = batch[0]!.bytes;
    keys.count = 0;
    for (let i = 0; i < count && !keys.isFull; i++) {
      const { bytes, starts, ends, count: words } = batch[i]!;
      if (words < 2 || starts[1]! < 0 || bytes !== keys.bytes) continue;
      // EVALSHA has 7 letters, then 40 digits and the number of its keys.
      const at =
        words > 3 && ends[1]! - starts[1]! === 40 && ends[0]! - starts[0]! === 7 && starts[3]! >= 0
          ? 3
          : 1;
      if (ends[at]! - starts[at]! <= WARMED_KEY_BYTES_MAX) keys.add(starts[at]!, ends[at]!);
    }
    if (this.server.store.warmBatch(keys)) this.#warmPages(count);
  }

  #warmPages(count: number): void {
    const keys = this.#keys;
    const { pagesAhead } = this.server.store;
    for (let i = 0, key = 0; i < count && key < keys.count; i++) {
      const request = this.batch[i]!;
      if (request.starts[1] === keys.starts[key]) pagesAhead.add(key++, request);
    }
    pagesAhead.finish();
  }

  continueLater(session: Session): void {
    this.#clock.immediate(() => session.sendNow());
  }

  /**
   * Sends the replies of several sessions together. A send may wake the client's process, which costs the kernel more than
   * the send itself. A process with several connections then wakes once and finds all replies. Sending everything at the end
   * of the turn would leave it idle until then.
   */
  sendSoon(session: Session): void {
    const count = this.#unsent.items.push(session);
    if (count === SENT_TOGETHER) this.#sendUnsent();
    else if (count === 1) this.#clock.immediate(this.#sendUnsent);
  }

  readonly #sendUnsent = (): void => {
    this.#unsent.drain(sendNow);
  };

  gate(session: Session): void {
    this.#gated.items.push(session);
  }

  /** Sends the replies that have waited for the frames committed since the last call. */
  release(): void {
    this.#broker.onCommitted(this.isRunning);
    this.#gated.drain(release);
  }

  /** Withdraws the replies that have waited since before `tick`. Those of a session that awaits an outcome have until `writesTick`. */
  withdrawOverdue(tick: number, writesTick: number): void {
    const overdue = new Set<Session>();
    for (const session of this.#gated.items) {
      const { isGated, waitsSinceTick } = session.outbox;
      if (!isGated || waitsSinceTick >= tick) continue;
      if (waitsSinceTick >= writesTick && session.awaitsOutcome) continue;
      overdue.add(session);
    }
    if (overdue.size > 0) this.#broker.withdraw(overdue);
    for (const session of overdue) if (session.outbox.isGated) session.withdraw();
  }

  opened(session: Session): void {
    this.account.sessionCount++;
    this.#options.onOpened(session);
  }

  closed(session: Session): void {
    this.account.sessionCount--;
    this.#options.onClosed(session);
  }
}

/** Memory for a short argument with its offsets. */
const ARGUMENT_BYTES = 16;
/** So many arguments are allowed with any maxmemory. */
const ARGUMENTS_MAX_LEAST = 1024 * 1024;

const parserLimits = (server: ServerContext): ParserLimits => {
  const { config, account } = server;
  return {
    get bulkBytesMax() {
      return Math.min(config.get("proto-max-bulk-len"), server.store.valueBytesMax);
    },
    bulkError: (bytes) => {
      if (bytes > config.get("proto-max-bulk-len")) return undefined;
      const { valueBytesMax } = server.store;
      return `${VALUE_TOO_LONG}${bytes} bytes, and maxmemory allows ${valueBytesMax} for a value: send a shorter one, or raise maxmemory`;
    },
    requestError: () =>
      config.get("client-query-buffer-limit") > account.holderBytesMax
        ? tooBigRequest(account)
        : undefined,
    get argumentsMax() {
      return Math.max(ARGUMENTS_MAX_LEAST, Math.floor(account.portionBytes / ARGUMENT_BYTES));
    },
    get requestBytesMax() {
      return Math.min(config.get("client-query-buffer-limit"), account.holderBytesMax);
    },
  };
};
