/**
 * Keeps the memory of all clients together below maxmemory-clients. Above it, the clients that take the most are disconnected
 * until the others fit (https://redis.io/docs/latest/develop/reference/clients/#client-eviction).
 *
 * It counts the watches and subscriptions of each client, its unfinished requests and its unread replies, of which it may have about a megabyte
 * each without asking. Larger requests and replies take turns in the account (session-memory.ts).
 */
import type { Logger } from "../base/logger.ts";
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import type { Config } from "../config/config.ts";
import type { ClientRegistry } from "../execution/clients/client-registry.ts";
import type { Statistics } from "../execution/statistics/statistics.ts";
import type { Session } from "./session/session.ts";

/** The lowest limit that has an effect, as in Redis: after a mistake a client can still connect and raise it. */
const LIMIT_BYTES_MIN = 128 * 1024;
/** Share of the limit that the remaining clients may take, so that it is not reached again at once. */
const KEPT_SHARE = 0.9;
/** A subscriber with more unread bytes is far behind. A long message counts as MESSAGE_BYTES, so a few of them are not enough. */
const BEHIND_BYTES = 128 * 1024;
const MESSAGE_BYTES = 32 * 1024;

export interface ClientEvictionOptions {
  readonly account: Pick<MemoryAccount, "isExhausted" | "portionBytes">;
  readonly config: Config;
  readonly clients: ClientRegistry<Session>;
  readonly statistics: Statistics;
  readonly logger: Logger;
}

export class ClientEviction {
  readonly #options: ClientEvictionOptions;
  /** Memory of all clients when each was last counted. They may take less now, since replies have left. */
  #totalBytes = 0;
  #limitBytes = 0;

  constructor(options: ClientEvictionOptions) {
    this.#options = options;
    const { config } = options;
    const follow = (): void => {
      const bytes = config.get("maxmemory-clients").bytesOf(config.memoryBytes);
      this.#limitBytes = bytes === 0 ? Number.POSITIVE_INFINITY : Math.max(bytes, LIMIT_BYTES_MIN);
    };
    config.onChange("maxmemory-clients", follow);
    config.onChange("maxmemory", follow);
    follow();
  }

  /** Counts a client again, after its session has processed a chunk. Hot: once a chunk. */
  note(session: Session): void {
    this.#count(session, takenBytes(session));
    if (this.#totalBytes > this.#limitBytes) this.check();
  }

  /**
   * As note(), after the client has got messages. Publishers do not wait for it, so it is disconnected if it has fallen far behind
   * while the process has no memory left.
   */
  noteUnasked(session: Session): void {
    const { account } = this.#options;
    this.note(session);
    if (
      !account.isExhausted ||
      !session.outbox.isBlocked ||
      this.#limitBytes === Number.POSITIVE_INFINITY
    )
      return;
    const isBehind =
      session.takenBytes > BEHIND_BYTES &&
      session.reply.length + session.reply.pieces.length * MESSAGE_BYTES > BEHIND_BYTES;
    if (isBehind && this.#totalBytes > account.portionBytes)
      this.#evict(session, "it does not read its messages, and maxmemory is used up");
  }

  forget(session: Session): void {
    this.#count(session, 0);
  }

  /** Counts all clients again and disconnects some if needed. REQUIRES: no session is running. */
  check(): void {
    const sessions = [...this.#options.clients.all()];
    for (const session of sessions) this.#count(session, takenBytes(session));
    if (this.#totalBytes <= this.#limitBytes) return;
    sessions.sort((a, b) => b.takenBytes - a.takenBytes);
    for (const session of sessions) {
      if (this.#totalBytes <= this.#limitBytes * KEPT_SHARE) return;
      this.#evict(session);
    }
  }

  #count(session: Session, bytes: number): void {
    this.#totalBytes += bytes - session.takenBytes;
    session.takenBytes = bytes;
  }

  #evict(session: Session, why = "all clients together take more than maxmemory-clients"): void {
    const { logger, statistics } = this.#options;
    const { id, address, takenBytes } = session;
    statistics.evictedClients++;
    logger.warn({ client: id, address, takenBytes }, `client closed: ${why}`);
    session.kill();
    this.forget(session);
  }
}

function takenBytes(session: Session): number {
  const { isNoEvict, isClosed, parser, state, reply, memory, watchedKeys, context } = session;
  if (isNoEvict || isClosed) return 0;
  const watched = watchedKeys.size === 0 ? 0 : context.server.watchedKeys.bytesOf(session);
  // The input of a client that waits for the server is not its fault. Nor are bytes that it has taken from the account.
  const isServed =
    state === "turn" || state === "memory" || (session.reader.isBehind && session.isReplyDue);
  const unreadBytes = isServed ? 0 : Math.max(parser.unreadBytes, parser.bufferedBytes);
  const subscribed = session.subscriber?.bytes ?? 0;
  return watched + subscribed + Math.max(0, unreadBytes + reply.pendingBytes - memory.takenBytes);
}
