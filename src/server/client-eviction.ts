/**
 * Keeps the memory of all clients together below maxmemory-clients. Above it, the clients that take the most are disconnected
 * until the others fit (https://redis.io/docs/latest/develop/reference/clients/#client-eviction).
 *
 * It counts the watches and subscriptions of each client, its unfinished requests and its unread replies, of which it may have about a megabyte
 * each without asking. Larger requests and replies take turns within a budget of their own (large-memory.ts).
 */
import type { Logger } from "../base/logger.ts";
import type { Config } from "../config/config.ts";
import type { ClientRegistry } from "../execution/clients/client-registry.ts";
import type { Statistics } from "../execution/statistics/statistics.ts";
import type { Session } from "./session.ts";

/** The lowest limit that has an effect, as in Redis: after a mistake a client can still connect and raise it. */
const LIMIT_BYTES_MIN = 128 * 1024;
/** Share of the limit that the remaining clients may take, so that it is not reached again at once. */
const KEPT_SHARE = 0.9;

export interface ClientEvictionOptions {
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
    follow();
  }

  /** Counts a client again, after its session has processed a chunk. Hot: once a chunk. */
  note(session: Session): void {
    this.#count(session, takenBytes(session));
    if (this.#totalBytes > this.#limitBytes) this.check();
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

  #evict(session: Session): void {
    const { logger, statistics } = this.#options;
    const { id, address, takenBytes } = session;
    statistics.evictedClients++;
    logger.warn(
      { client: id, address, takenBytes },
      "client closed: all clients together take more than maxmemory-clients",
    );
    session.kill();
    this.forget(session);
  }
}

function takenBytes(session: Session): number {
  const { isNoEvict, isClosed, parser, inflow, reply, work, watchedKeys, context } = session;
  if (isNoEvict || isClosed) return 0;
  const watched = watchedKeys.size === 0 ? 0 : context.server.watchedKeys.bytesOf(session);
  // Held bytes are not counted: they belong to the budget for large values.
  const unreadBytes = Math.max(
    0,
    Math.max(parser.unreadBytes, parser.bufferedBytes) - inflow.countedBytes,
  );
  const subscribed = session.subscriber?.bytes ?? 0;
  return watched + subscribed + Math.max(0, unreadBytes + reply.pendingBytes - work.heldBytes);
}
