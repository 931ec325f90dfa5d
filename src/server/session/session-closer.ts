/**
 * Ends a session.
 *
 *     open ─┬─ end() ─────────────────────────────────► ending ─┬─► closed
 *           └─ the socket closes, and commands are left ► lost ─┘
 *
 * A client may close its connection at any time. As in Redis, the commands that have been read still run, up to the first one that
 * waits for other clients: a blocking command, or one that CLIENT PAUSE holds. That command and all later ones are dropped.
 */
import { DiskError } from "../../base/errors.ts";
import { dropLastBytes } from "../../base/net/socket-end.ts";
import { FLAG_READONLY } from "../../execution/table/command-table.ts";
import { TOO_BIG_REQUEST, TOO_MANY_ARGUMENTS } from "../../resp/request-parser.ts";
import type { ReadSession, SessionReader } from "./session-reader.ts";
import { NO_REQUEST } from "./session-state.ts";

export type ClosableSession = ReadSession & { readonly reader: SessionReader };

/** The beginning of the error for a value that is too long for maxmemory. */
export const VALUE_TOO_LONG = "ERR Protocol error: invalid bulk length: ";

export class SessionCloser {
  readonly #session: ClosableSession;

  constructor(session: ClosableSession) {
    this.#session = session;
  }

  /** Called when the client has closed its sending side. */
  onEnd(): void {
    this.#session.hasEnded = true;
    this.leaveWait();
    this.#session.settle();
  }

  /** Ends the wait of a blocked client whose close has arrived, but is not read yet. Reads on if the close may be behind other bytes. */
  lookForEnd(): void {
    const session = this.#session;
    if (!session.reader.isBehind || !session.isBlocked) return;
    if (session.hasLeft) this.leaveWait();
    else session.reader.adjust();
  }

  /** Ends the wait of a command that blocks, or that CLIENT PAUSE holds. */
  leaveWait(): void {
    const session = this.#session;
    session.host.server.clients.leavePause(session);
    session.unblock?.("timeout");
  }

  /** Called when the socket has closed. If the client has closed it, its commands continue, and their replies are dropped. */
  onClose(): void {
    const session = this.#session;
    const { account, spiller, server } = session.host;
    if (session.link !== "open" || !this.#hasWorkLeft) {
      this.close();
      return;
    }
    session.link = "lost";
    session.outbox.discard();
    // The last bytes came without regard to the room.
    if (account.isFlooded && !spiller.hasRoom()) session.spool.clear();
    session.hasEnded = true;
    this.leaveWait();
    // This call may come within a write to the socket.
    server.clock.immediate(() => session.onDrain());
  }

  /** Whether commands are left that may have an effect. A feed's sender repeats its commands on the next connection. */
  get #hasWorkLeft(): boolean {
    const { isFeed, state, hasForwarded, reader, isClosing, request, lastCommand } = this.#session;
    if (isFeed) return false;
    if (state === "running" || hasForwarded || (reader.hasInput && !isClosing)) return true;
    return request.count > 0 && lastCommand?.has(FLAG_READONLY) !== true;
  }

  /** Closes the connection if no command is left to run, and no reply to send. */
  endIfDone(): void {
    const session = this.#session;
    const { outbox, state, memory } = session;
    if (state === "running") return;
    const isStarved = session.awaitsInput && !memory.isSpilling && !session.reader.isReady;
    const isCutOff = state === "memory" && session.spool.length === 0;
    session.isClosing ||= session.hasEnded && (isStarved || isCutOff);
    // A waiting command is still answered.
    if (session.isClosing && (outbox.isAtEnd || (outbox.isEmpty && !session.isParked)))
      this.end("end");
  }

  /** Calls that method of the socket. */
  end(how: "end" | "terminate"): void {
    const session = this.#session;
    const { socket, descriptor } = session;
    if (session.link === "lost") this.close();
    if (session.link === "closed") return;
    if (how === "end" && session.link === "open") dropLastBytes(descriptor);
    session.link = "ending";
    socket[how]();
  }

  /** Ends the session at once: nothing more runs or is sent. REQUIRES: the socket has closed. */
  close(): void {
    const session = this.#session;
    if (session.link === "closed") return;
    session.link = "closed";
    session.isClosing = true;
    session.unblock?.("timeout");
    session.host.account.refuse(session.work);
    if (session.state === "admission" || session.request.count === 0) {
      session.work.abandon();
      session.request = NO_REQUEST;
    }
    session.outbox.clear();
    session.spool.clear();
    session.parser.abandon();
    session.memory.releaseArrivals();
    session.settle();
    session.host.closed(session);
  }

  /** Answers `error` and closes the connection, since the next bytes cannot be parsed or accepted. */
  endWith(error: string): void {
    const session = this.#session;
    const { server, limits } = session.host;
    const start = [VALUE_TOO_LONG, TOO_MANY_ARGUMENTS].find((each) => error.startsWith(each));
    // Log the reason: most clients are still sending, and see a broken connection instead of the reply.
    if (start !== undefined) this.warn(`it sends ${error.slice(start.length)}`);
    else if (error.startsWith(TOO_BIG_REQUEST)) {
      server.statistics.queryBufferDisconnections++;
      this.warn(
        `it sends a request of more than ${limits.requestBytesMax} bytes (client-query-buffer-limit, maxmemory)`,
      );
    }
    session.reply.error(error);
    session.isClosing = true;
  }

  /** Handles an unexpected error between commands, such as in the parser or in the delivery of messages. */
  fail(error: unknown): void {
    const { host } = this.#session;
    try {
      if (error instanceof DiskError) this.warn(`its spilled bytes are lost: ${error.message}`);
      else host.server.store.boundary.contain(error, { work: "connection" });
      this.#session.kill();
    } catch (fatal) {
      host.onFatal(fatal as Error);
    }
  }

  warn(why: string): void {
    const { id, address, host } = this.#session;
    host.server.logger.warn({ client: id, address }, `client closed: ${why}`);
  }
}
