/**
 * Disconnects clients that are idle for too long (timeout) or have too many unread replies (client-output-buffer-limit).
 *
 * A session stops running commands at a megabyte of unread replies, so only a large value, MONITOR or messages can reach a limit.
 * Clients may read every value, whatever its size. So the hard limit comes on top of the longest value. A client above the
 * soft limit must read at least as many bytes as that limit in each period. Subscribers have the limits of the class pubsub,
 * without either allowance.
 */

import type { Logger } from "../base/logger.ts";
import type { Config } from "../config/config.ts";
import type { BufferLimit } from "../config/kinds.ts";
import type { Statistics } from "../execution/statistics/statistics.ts";
import type { Session } from "./session/session.ts";

export interface ClientLimitsOptions {
  readonly config: Config;
  readonly logger: Logger;
  readonly statistics: Statistics;
  /** The longest value has at most a portion. */
  readonly account: { readonly portionBytes: number };
}

/** A client above the soft limit. */
interface SlowReader {
  sinceMs: number;
  sentBytes: number;
}

/** When a client was last seen to have sent or read more bytes, and how many it had then. */
interface Activity {
  readonly sinceMs: number;
  readonly movedBytes: number;
}

function isListening(session: Session): boolean {
  return session.isMonitor || session.isSubscribed;
}

export class ClientLimits {
  readonly #options: ClientLimitsOptions;
  readonly #activity = new WeakMap<Session, Activity>();
  readonly #slowReaders = new Map<Session, SlowReader>();

  constructor(options: ClientLimitsOptions) {
    this.#options = options;
  }

  /** Checks all clients. Called once a second, with the time on the monotonic clock. */
  check(sessions: readonly Session[], nowMs: number): void {
    const { config } = this.#options;
    const idleMs = config.get("timeout") * 1000;
    for (const session of sessions) {
      const { softBytes, softSeconds } = this.#limitOf(session);
      // The runtime does not always report that a connection broke during a write. A Unix socket never has a port.
      const mayBeBroken = session.outbox.isBlocked && !session.isOnUnixSocket;
      if (mayBeBroken && session.socket.remotePort === undefined) session.socket.terminate();
      session.closer.lookForEnd();
      const pending = session.reply.pendingBytes + session.outbox.spilledBytes;
      if (this.#isOverHardLimit(session, pending)) this.#end(session, pending);
      else if (softBytes > 0 && pending > softBytes) {
        if (this.#isTooSlow(session, nowMs, { softBytes, softSeconds }))
          this.#end(session, pending);
      } else {
        this.#slowReaders.delete(session);
        if (idleMs > 0 && this.#idleMs(session, nowMs) > idleMs) this.#endIdle(session, nowMs);
      }
    }
  }

  /** Checks the hard limit of a client that gets bytes without asking: lines of MONITOR, or messages. */
  checkUnasked(session: Session): void {
    const pending = session.reply.pendingBytes + session.outbox.spilledBytes;
    if (pending > 0 && this.#isOverHardLimit(session, pending)) this.#end(session, pending);
  }

  #limitOf(session: Session): BufferLimit {
    const limits = this.#options.config.get("client-output-buffer-limit");
    return session.isSubscribed ? limits.pubsub : limits.normal;
  }

  #isOverHardLimit(session: Session, pendingBytes: number): boolean {
    const { hardBytes } = this.#limitOf(session);
    const allowance = isListening(session) ? 0 : this.#options.account.portionBytes;
    return hardBytes > 0 && pendingBytes > hardBytes + allowance;
  }

  forget(session: Session): void {
    this.#slowReaders.delete(session);
  }

  /** How long the client has neither sent nor read a byte, and has waited for nothing. */
  #idleMs(session: Session, nowMs: number): number {
    const { movedBytes } = session;
    const last = this.#activity.get(session);
    const isWaiting = session.isHeldBack || session.isReplyDue || isListening(session);
    if (last?.movedBytes === movedBytes && !isWaiting) return nowMs - last.sinceMs;
    this.#activity.set(session, { sinceMs: nowMs, movedBytes });
    return 0;
  }

  /**
   * Closes the connection so that replies on their way still arrive. If the client does not close its side until the next
   * timeout, it may be gone, and the connection is cut.
   */
  #endIdle(session: Session, nowMs: number): void {
    if (session.isClosing) session.kill();
    else session.closeAfterReplies();
    this.#activity.set(session, { sinceMs: nowMs, movedBytes: session.movedBytes });
  }

  #isTooSlow(
    session: Session,
    nowMs: number,
    soft: { readonly softBytes: number; readonly softSeconds: number },
  ): boolean {
    const reader = this.#slowReaders.get(session);
    if (reader === undefined) {
      this.#slowReaders.set(session, { sinceMs: nowMs, sentBytes: session.deliveredBytes });
      return false;
    }
    if (nowMs - reader.sinceMs < soft.softSeconds * 1000) return false;
    if (session.isSubscribed) return true;
    if (session.deliveredBytes - reader.sentBytes < soft.softBytes) return true;
    reader.sinceMs = nowMs;
    reader.sentBytes = session.deliveredBytes;
    return false;
  }

  #end(session: Session, pendingBytes: number): void {
    const { logger, statistics } = this.#options;
    statistics.outputBufferDisconnections++;
    logger.warn(
      { client: session.id, address: session.address, pendingBytes },
      "client closed for overcoming of output buffer limits: client-output-buffer-limit",
    );
    session.kill();
  }
}
