/**
 * Closes the idle connections of a node that was the writer, so that their clients ask a sentinel again.
 *
 * Redis closes them all at once. Here they continue to work, since their commands are forwarded. But each command then takes a
 * hop more, and many clients never ask again by themselves. A connection is closed if
 *
 * - the node had it when it stepped down, and another node is announced as the master;
 * - it has been silent for some seconds, with no command, reply, transaction or watch under way;
 * - its client would lose nothing: a subscriber or monitor would miss messages, and a tracking client would drop its cache;
 * - its client has not chosen this node, by READONLY or the Unix socket.
 */
import type { Clock } from "../../base/clock.ts";
import type { Session } from "../session/session.ts";

/** A command that crosses the end of its connection fails. So a client that sends one every second or two stays. */
const IDLE_MS = 5000;

interface Silence {
  readonly sinceMs: number;
  readonly movedBytes: number;
}

function mayClose(session: Session): boolean {
  const { parser, routing } = session;
  const hasCommand = session.isHeldBack || parser.bufferedBytes > 0;
  // After CLIENT REPLY OFF a forwarded command has no place in the outbox.
  const isForwarding = routing !== undefined && routing.lanes.size > 0;
  const isBusy = hasCommand || isForwarding || session.reader.hasInput || !session.outbox.isEmpty;
  const isWatching = session.watchedKeys.size > 0 || routing?.watch !== undefined;
  const isInTransaction = session.transaction !== undefined || isWatching || session.isWatchBroken;
  const isListening = session.isSubscribed || session.isMonitor || session.tracker !== undefined;
  const hasChosen = routing?.isReadonly === true || session.isOnUnixSocket;
  return !isBusy && !isInTransaction && !isListening && !hasChosen;
}

export class FormerClients {
  readonly #clock: Clock;
  /** Undefined: not looked at yet. */
  readonly #sessions = new Map<Session, Silence | undefined>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Called with the node's connections when it steps down. */
  add(sessions: Iterable<Session>): void {
    for (const session of sessions) this.#sessions.set(session, undefined);
  }

  clear(): void {
    this.#sessions.clear();
  }

  /** Called every second. `isSucceeded`: another node is the master, and it serves. */
  check(isSucceeded: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [session, last] of this.#sessions) {
      const { movedBytes } = session;
      if (session.isClosing) this.#sessions.delete(session);
      else if (last?.movedBytes !== movedBytes || !isSucceeded || !mayClose(session))
        this.#sessions.set(session, { sinceMs: nowMs, movedBytes });
      else if (nowMs - last.sinceMs >= IDLE_MS) session.closeAfterReplies();
    }
  }
}
