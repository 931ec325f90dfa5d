/**
 * The state of a session, which its parts share. A session either runs, or waits for one reason:
 *
 *                 ┌─► input      for the client's bytes ── spilled ──► upload: until the request is whole on the disk
 *                 ├─► memory     for a request that is arriving
 *     running ────┼─► output     until earlier replies have left
 *        ▲        ├─► admission  a command may not begin: CLIENT PAUSE, the throttle, a moving slot, no quorum
 *        │        ├─► command    it has begun, and needs a block from disk, a job, memory, another node or elements
 *        │        └─► turn       until other sessions have run
 *        └── the wait ends; a waiting command runs again from its start
 *
 * | state     | is the socket read?           | what can be spilled             | if the client closes                 |
 * | input     | yes                           | request, transaction            | the session ends after its replies   |
 * | upload    | yes                           | the new bytes                   | the same                             |
 * | memory    | no                            | later input                     | a whole request still runs           |
 * | output    | while the client reads none   | later input, transaction        | the commands run                     |
 * | admission | a little; all during a pause  | all input, transaction          | in a pause the commands are dropped  |
 * | command   | a little; all while it blocks | later input                     | a blocking command ends              |
 * | turn      | no                            | later input                     | the commands run                     |
 *
 * Replies that the socket refuses can be spilled in every state (session-spill.ts).
 */

import type { SpillFile } from "../../base/disk/spill-file.ts";
import { ByteSpool } from "../../base/disk/spool.ts";
import type { MemoryAccount } from "../../base/memory/memory-account.ts";
import type { StreamSocket } from "../../base/net/stream-socket.ts";
import type { Scheduler } from "../../base/scheduler.ts";
import { Client } from "../../execution/client.ts";
import type { Transaction } from "../../execution/clients/transaction.ts";
import type { CommandContext, RunningClient, ServerContext } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { Request } from "../../resp/request.ts";
import type { RequestEnd } from "../../resp/request-end.ts";
import { type ParserLimits, RequestParser } from "../../resp/request-parser.ts";
import type { ClientRouting } from "../../routing/client-routing.ts";
import type { Store } from "../../store/store.ts";
import { Outbox, type Passed } from "../outbox.ts";

/** The request of a session whose command neither runs nor waits. */
export const NO_REQUEST = new Request();

export type SessionWait =
  "input" | "upload" | "memory" | "output" | "admission" | "command" | "turn";

/** A command that can run again if a failover loses it (kept-command.ts). */
export interface KeptCommand {
  readonly request: Request;
  readonly transaction: Transaction | undefined;
  readonly bytes: number;
}

/** The state that sessions share, and the functions that they call (batch-host.ts). */
export interface SessionHost extends Passed {
  readonly server: ServerContext;
  readonly limits: ParserLimits;
  readonly account: MemoryAccount;
  readonly spiller: {
    readonly file: SpillFile | undefined;
    hasRoom(bytes?: number): boolean;
    note(session: SessionCore): void;
  };
  /** BATCH_REQUESTS requests, which the running session uses. */
  readonly batch: Request[];
  readonly scheduler: Scheduler;
  /** Fetches the memory that the first `count` requests of the batch will need. */
  warm(count: number): void;
  /** Begins a batch of commands. The store's clock stands still during a batch. */
  beginBatch(session: SessionCore): void;
  /** Ends the batch. batchTag and batchRound still belong to it until the next one. */
  endBatch(): void;
  /** Whether a session is between beginBatch() and endBatch(). No other one may run then. */
  readonly isRunning: boolean;
  /** Continues the session in a later turn, when no other one is running. */
  continueLater(session: SessionCore): void;
  /** Highest frame index that the commands since beginBatch() depend on. */
  readonly batchTag: number;
  /** The round that must confirm the batch's reads before its replies leave; 0 if none is needed. */
  readonly batchRound: number;
  /** Runs the session's current request. Returns a promise if it has to wait: run it again once the promise resolves. */
  execute(session: SessionCore): Promise<void> | undefined;
  /** Answers a request whose arguments were skipped. */
  refuse(session: SessionCore, error: string): void;
  /** Adds the session to those that are released when `committed` or `confirmed` has grown. */
  gate(session: SessionCore): void;
  /** Sends the session's replies within this turn, together with those of other sessions. */
  sendSoon(session: SessionCore): void;
  opened(session: SessionCore): void;
  closed(session: SessionCore): void;
  /** Called after a bug, such as a failed assertion: ends the process. */
  onFatal(error: Error): void;
}

export abstract class SessionCore extends Client implements RunningClient {
  state: SessionWait | "running" = "input";
  /** See session-closer.ts. */
  link: "open" | "lost" | "ending" | "closed" = "open";
  readonly socket: StreamSocket;
  readonly host: SessionHost;
  /** Input that the parser has not got yet. */
  readonly spool: ByteSpool;
  /** Set from the start of an upload until its request has run. */
  uploadEnd: RequestEnd | undefined = undefined;
  readonly parser: RequestParser;
  readonly outbox: Outbox;
  readonly reply: ReplyWriter;
  readonly context: CommandContext & { store: Store; request: Request };
  routing: ClientRouting | undefined = undefined;
  /** Undefined unless the last command is of a kind that is kept, and its reply waits. */
  kept: KeptCommand | undefined = undefined;

  constructor(id: number, socket: StreamSocket, host: SessionHost) {
    super(id);
    const { server, account } = host;
    this.socket = socket;
    this.host = host;
    this.outbox = new Outbox(socket, server.statistics, account);
    this.reply = this.outbox.reply;
    this.parser = new RequestParser(host.limits, account.slabs);
    this.spool = new ByteSpool(host.spiller.file);
    this.context = {
      server,
      store: server.store,
      client: this,
      request: NO_REQUEST,
      reply: this.reply,
    };
  }

  get request(): Request {
    return this.context.request;
  }

  set request(request: Request) {
    this.context.request = request;
  }

  get isParked(): boolean {
    return this.state === "command" || this.state === "admission" || this.state === "turn";
  }

  /** Whether the client can only wait: for its current command, or for memory for its request. */
  get isHeldBack(): boolean {
    return this.isParked || this.state === "memory";
  }

  get awaitsInput(): boolean {
    return this.state === "input" || this.state === "upload";
  }

  /** Whether the current command is in a wait that the client can leave: it blocks, or CLIENT PAUSE holds it. */
  get isBlocked(): boolean {
    return this.isParked && this.host.server.clients.isBlocked(this);
  }

  /** Whether a command has run here or was forwarded, and its reply waits for a commit or for another node. */
  get isReplyDue(): boolean {
    return !this.outbox.isBlocked && (this.outbox.isGated || this.hasForwarded);
  }

  get hasForwarded(): boolean {
    return this.routing !== undefined && this.routing.lanes.size > 0;
  }

  get isClosed(): boolean {
    return this.link === "closed";
  }

  abstract run(): void;
  /** Does what follows from the state. Called after each event. */
  abstract settle(): void;
  /** Tags the replies written since the last flush, and sends all that may leave. */
  abstract flush(tag: number, round: number): void;
  /** Sends the tagged replies that may leave. */
  abstract send(): void;
  abstract onDrain(): void;
  abstract fail(error: unknown): void;
}
