/**
 * Decides when a session's socket is read, and keeps the bytes that cannot be parsed yet.
 *
 *     socket ─┬─ the session waits for input ─────────────► parser
 *             └─ otherwise ──► spool, in memory or spilled ───┘
 *
 * The socket of a waiting session is paused, so that its bytes stay with the client. It is read ahead in three cases. A client may
 * write its whole pipeline before it reads a reply. The close of a blocked client arrives only after the bytes before it. And an
 * upload takes no memory until it is whole.
 */

import { INVARIANTS } from "../../base/assert.ts";
import { LOOSE_BYTES_MAX } from "../../base/memory/memory-account.ts";
import { freeBuffer, OLD_FREED_BYTES_MIN } from "../../base/memory/slab-pool.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import type { SessionMemory } from "./session-memory.ts";
import type { SessionCore } from "./session-state.ts";

export type ReadSession = SessionCore & { readonly memory: SessionMemory };

/** Up to so many bytes after a waiting command, the socket is not paused. A paused one does not report its end. */
const BEHIND_BYTES_MAX = 4096;
/** Overwrites chunks that the session has let go, so that tests notice code that still reads them. */
const POISON = 0xa5;

export class SessionReader {
  readonly #session: ReadSession;
  /** stuck: it should be read ahead, but the spool has no room. */
  flow: "open" | "ahead" | "stuck" | "paused" = "open";
  /** Sockets whose bytes go to the disk take turns, since there may be thousands. */
  #isResting = false;

  constructor(session: ReadSession) {
    this.#session = session;
  }

  /** Whether the end of the connection may have arrived without being reported. */
  get isBehind(): boolean {
    return this.flow !== "open";
  }

  /** Whether bytes have arrived whose commands have not begun. */
  get hasInput(): boolean {
    return this.#session.spool.length > 0 || this.#session.parser.hasUnread;
  }

  /** Whether the spool has as much as one client may have. */
  get isFull(): boolean {
    const { parser, spool, host } = this.#session;
    return spool.length >= (parser.isTrusted ? host.limits.requestBytesMax : LOOSE_BYTES_MAX);
  }

  get #hasRoom(): boolean {
    const { spool, host } = this.#session;
    return !this.isFull && (!host.account.isScarce || host.spiller.hasRoom(spool.residentBytes));
  }

  /** Whether the spool has bytes for the parser. An upload waits until it is whole, or cannot grow here. */
  get isReady(): boolean {
    const { host, spool, state, uploadEnd } = this.#session;
    if (state !== "upload") return spool.length > 0;
    try {
      return uploadEnd!.isWithin(spool, host.limits.requestBytesMax) || !this.#hasRoom;
    } catch (error) {
      this.#session.fail(error);
      return false;
    }
  }

  /** See Session.onData(). Hot. */
  onData(chunk: Buffer): boolean {
    const session = this.#session;
    const { parser, spool, memory, host } = session;
    host.server.statistics.reads++;
    host.server.statistics.netInputBytes += chunk.length;
    session.receivedEnd += chunk.length;
    const isNext = session.state === "input" && spool.length === 0 && !memory.isSpilling;
    if (!isNext || chunk.length > memory.readBytesMax) {
      spool.push(chunk);
      if (this.flow === "ahead" && (session.state === "upload" || host.account.isScarce))
        this.#rest();
      if (isNext) session.run();
      else session.settle();
      return spool.residentBytes > 0 || parser.holds(chunk);
    }
    if (parser.feed(chunk)) freeBuffer(chunk);
    session.run();
    if (session.state !== "input") return true;
    if (INVARIANTS && chunk.length > 0 && !session.isClosing) chunk.fill(POISON);
    return session.isClosing;
  }

  #rest(): void {
    this.#isResting = true;
    void this.#session.host.scheduler.nextTurn(WorkGroup.LONG).then(() => {
      this.#isResting = false;
      this.adjust();
    });
  }

  /** Gives the parser the next bytes of the spool, as many as there is memory for. */
  feedParser(): void {
    const { parser, spool, memory } = this.#session;
    const chunk = spool.shift(memory.readBytesMax);
    if (parser.feed(chunk)) freeBuffer(chunk, OLD_FREED_BYTES_MIN);
  }

  /** Pauses or resumes the socket. Hot. */
  adjust(): void {
    const { socket, link } = this.#session;
    const flow = this.#wantedFlow;
    if ((flow === "open" && this.flow === "open") || link !== "open") return;
    this.flow = flow;
    if (flow === "open" || flow === "ahead") socket.resume();
    else socket.pause();
  }

  get #wantedFlow(): SessionReader["flow"] {
    const session = this.#session;
    const { state, memory, parser, spool, outbox } = session;
    if (memory.isSpilling || state === "turn" || state === "memory") return "paused";
    if (state === "input") return "open";
    const behindBytes = parser.unparsedBytes + spool.length;
    if (session.isParked && behindBytes <= BEHIND_BYTES_MAX) return "open";
    if (this.#isResting) return "paused";
    if (state !== "upload" && !outbox.isBlocked && !session.isBlocked) return "paused";
    return this.#hasRoom ? "ahead" : "stuck";
  }
}
