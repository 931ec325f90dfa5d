/**
 * Disconnects a client that keeps other clients waiting and makes no progress for ten seconds, in two cases:
 *
 * - It holds memory for large values that others wait for, and neither sends nor reads a byte.
 * - It sends commands and reads no replies, while the memory for such clients is full (inflow.ts). The clients that use the
 *   most of it go first: the others may have come when it was full already.
 *
 * As long as no other client waits, a client may take its time.
 */

import type { Logger } from "../base/logger.ts";
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import type { KeptInput } from "./inflow.ts";
import type { Session } from "./session.ts";

/** Longer than a network needs to find another route, and shorter than clients wait for a reply. */
const STALLED_MS = 10_000;
/** The longest pause of TCP before it sends a packet again. */
const RETRANSMISSION_MS_MAX = 120_000;
const CHECK_MS = 1000;

export interface StalledClientsOptions {
  readonly account: MemoryAccount;
  readonly keptInput: KeptInput;
  readonly logger: Logger;
}

/** A client's number of bytes, and since when it has not changed. */
interface Progress {
  readonly sinceMs: number;
  readonly bytes: number;
}

export class StalledClients {
  readonly #options: StalledClientsOptions;
  /** Clients that hold memory for large values while others wait for it. */
  #holders: ReadonlyMap<Session, Progress> = new Map();
  /** Clients that send and do not read while KeptInput is full. */
  #writers: ReadonlyMap<Session, Progress> = new Map();
  /** How long the server has held back each client since that last held no memory. */
  readonly #waitedMs = new WeakMap<Session, number>();

  constructor(options: StalledClientsOptions) {
    this.#options = options;
  }

  /** Called once a second, with the time on the monotonic clock. */
  check(sessions: Iterable<Session>, nowMs: number): void {
    const all = [...sessions];
    this.#checkHolders(all, nowMs);
    this.#checkWriters(all, nowMs);
    for (const session of all) {
      if (session.isHeldBack)
        this.#waitedMs.set(session, (this.#waitedMs.get(session) ?? 0) + CHECK_MS);
      else if (!session.holdsUpLarge) this.#waitedMs.delete(session);
      session.countMemory();
      session.inflow.retry();
    }
  }

  #checkHolders(all: readonly Session[], nowMs: number): void {
    const isAwaited = this.#options.account.waitingCount > 0;
    const holders = isAwaited ? all.filter((session) => session.holdsUpLarge) : [];
    this.#holders = follow(this.#holders, nowMs, holders, (session) => session.movedBytes);
    for (const session of stalledOf(this.#holders, nowMs)) {
      if (nowMs - this.#holders.get(session)!.sinceMs < STALLED_MS + this.#backoffMsOf(session))
        continue;
      this.#end(
        session,
        "others wait for the memory of its large values, and it neither sends nor reads",
      );
    }
  }

  /** Returns how long the client's TCP may stay silent. It has doubled its pause with each packet that was dropped during the wait. */
  #backoffMsOf(session: Session): number {
    if (session.outbox.isBlocked || !session.hasDroppedPackets) return 0;
    return Math.min(RETRANSMISSION_MS_MAX, 2 * (this.#waitedMs.get(session) ?? 0));
  }

  #checkWriters(all: readonly Session[], nowMs: number): void {
    const isShort = all.some(({ inflow }) => inflow.isStuck);
    const writers = isShort
      ? all.filter(
          ({ inflow, outbox, routing }) =>
            !inflow.isEmpty && outbox.isBlocked && routing?.isPeer !== true,
        )
      : [];
    // Only reading counts as progress: sending more would only use up the memory that is left.
    this.#writers = follow(this.#writers, nowMs, writers, ({ outbox }) => outbox.sentBytes);
    const stalled = stalledOf(this.#writers, nowMs);
    stalled.sort((a, b) => b.inflow.keptBytes - a.inflow.keptBytes);
    for (const session of stalled) {
      if (!this.#options.keptInput.isScarce) return;
      this.#end(
        session,
        "it sends commands and reads no replies, and the memory for such clients is full",
      );
    }
  }

  #end(session: Session, why: string): void {
    const { id, address, work, inflow } = session;
    this.#options.logger.warn(
      { client: id, address, heldBytes: work.heldBytes, keptBytes: inflow.keptBytes },
      `client closed: ${why}`,
    );
    session.kill();
  }
}

/** Returns the progress of `sessions`, given that of the last check. bytesOf() counts a session's bytes. */
function follow(
  before: ReadonlyMap<Session, Progress>,
  nowMs: number,
  sessions: readonly Session[],
  bytesOf: (session: Session) => number,
): ReadonlyMap<Session, Progress> {
  const after = new Map<Session, Progress>();
  for (const session of sessions) {
    const last = before.get(session);
    const bytes = bytesOf(session);
    after.set(session, last?.bytes === bytes ? last : { sinceMs: nowMs, bytes });
  }
  return after;
}

function stalledOf(progress: ReadonlyMap<Session, Progress>, nowMs: number): Session[] {
  const stalled = [...progress].filter(([, { sinceMs }]) => nowMs - sinceMs >= STALLED_MS);
  return stalled.map(([session]) => session);
}
