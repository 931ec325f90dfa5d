/**
 * Ends the waits that spilling cannot end.
 *
 * - A wait for memory is refused after memory-wait-timeout, and that of a read soon after its client has left.
 * - A client is disconnected if it takes or sends no byte for ten seconds, while others wait for its memory or its share of the
 *   spill file. The same holds if it writes without end, and reads nothing. Otherwise a client may take its time.
 */
import type { MemoryAccount } from "../../base/memory/memory-account.ts";
import { hasDroppedPackets } from "../../base/net/socket-queues.ts";
import { FLAG_READONLY } from "../../execution/table/command-table.ts";
import type { Session } from "./session.ts";

/** Longer than a network needs to find another route, and shorter than clients wait for a reply. */
const STALLED_MS = 10_000;
/** The longest pause of TCP before it sends a dropped packet again. */
const RETRANSMISSION_MS_MAX = 120_000;
/** A client that has closed only its sending side still reads. */
const LEFT_WAIT_MS_MAX = 5000;
/** More bytes than a session gathers while memory is scarce. */
const MISSED_BYTES_MIN = 128 * 1024;

export class StalledClients {
  readonly #account: MemoryAccount;
  /** The number of bytes of each suspect, and since when it has not changed. */
  #progress = new Map<Session, { readonly sinceMs: number; readonly bytes: number }>();

  constructor(account: MemoryAccount) {
    this.#account = account;
  }

  /** Called once a second, with the time on the monotonic clock. */
  check(sessions: Iterable<Session>, nowMs: number, waitMsMax: number): void {
    const all = [...sessions];
    for (const session of all) this.#limitWait(session, waitMsMax);
    const isStuck = all.some(({ reader }) => reader.flow === "stuck");
    const before = this.#progress;
    this.#progress = new Map();
    const suspects = all.filter((session) => this.#isInTheWay(session, isStuck));
    // The others may have come when the room was used up already.
    for (const session of suspects.sort((a, b) => b.memory.allBytes - a.memory.allBytes)) {
      const { isBlocked } = session.outbox;
      const bytes = isBlocked ? session.deliveredBytes : session.receivedEnd;
      const last = before.get(session);
      const sinceMs = last?.bytes === bytes ? last.sinceMs : nowMs;
      this.#progress.set(session, { sinceMs, bytes });
      const graceMs =
        !isBlocked && hasDroppedPackets(session.descriptor) ? RETRANSMISSION_MS_MAX : 0;
      if (nowMs - sinceMs < STALLED_MS + graceMs || !this.#isInTheWay(session, isStuck)) continue;
      session.closer.warn(
        `it ${isBlocked ? "reads no replies" : "neither sends nor reads"}, and there is no room for its bytes (maxmemory, max-spill)`,
      );
      session.kill();
    }
    for (const session of all) if (session.reader.flow === "stuck") session.settle();
  }

  #limitWait(session: Session, waitMsMax: number): void {
    const waitedMs = this.#account.waitedMs(session.work);
    if (waitedMs < Math.min(waitMsMax, LEFT_WAIT_MS_MAX) || session.isFeed) return;
    const isRead = session.state === "command" && session.lastCommand?.has(FLAG_READONLY) === true;
    if (waitedMs >= waitMsMax || (isRead && session.hasLeft)) this.#account.refuse(session.work);
  }

  /** `isStuck`: some socket is not read for lack of room. */
  #isInTheWay(session: Session, isStuck: boolean): boolean {
    const { outbox, reader, memory, routing, host } = session;
    const { waitingCount, isScarce, portionBytes } = this.#account;
    const awaitsClient = outbox.isBlocked || (session.awaitsInput && outbox.isEmpty);
    if (!awaitsClient || routing?.isPeer === true) return false;
    if (reader.flow === "stuck" && reader.isFull) return true;
    if (waitingCount > 0 && memory.takenBytes > 0) return true;
    const isShort = waitingCount > 0 || (isStuck && isScarce);
    return isShort && memory.allBytes > MISSED_BYTES_MIN && !host.spiller.hasRoom(portionBytes);
  }
}
