/** Moves the bytes of a waiting session to the disk, in steps. The table in session-state.ts says which. */
import type { SpillFile } from "../../base/disk/spill-file.ts";
import type { Session } from "./session.ts";
import { NO_REQUEST } from "./session-state.ts";
import { SpilledTransaction } from "./spilled-transaction.ts";

/** Whether the session waits for something that more memory would not bring: its client, admission, or elements. */
export const waitsOutside = (session: Session): boolean =>
  session.awaitsInput ||
  (session.state === "admission" && session.isQueueMoving?.() !== true) ||
  session.outbox.isBlocked ||
  session.isBlocked;

export function* spillAll(session: Session, file: SpillFile): Generator<void> {
  const { outbox, memory, socket, host } = session;
  const hasNoCommand = takeInputBack(session, file);
  // Messages have the limits of client-output-buffer-limit, and subscribers share them.
  const hasMessages = (session.isSubscribed || session.isMonitor) && memory.takenBytes === 0;
  while (!hasMessages && outbox.spill(file, host, socket.spillableBytes)) yield;
  yield* spillSpool(session);
  const bytes = session.transaction?.bytes ?? 0;
  if (!hasNoCommand || bytes === 0 || !file.hasRoom(bytes + memory.takenBytes)) return;
  memory.spilledTransaction ??= new SpilledTransaction(session);
  yield* memory.spilledTransaction.spill();
}

export function* spillSpool({ spool }: Session): Generator<void> {
  while (spool.spill()) yield;
}

/** Returns the parser's bytes to the spool, as far as no command uses them. Returns true if the session then has no command. */
function takeInputBack(session: Session, file: SpillFile): boolean {
  const { state, parser, spool, memory, work } = session;
  if (state === "turn" || state === "memory") return false;
  if (state === "upload") return true;
  const end = parser.awaitedEnd;
  if (!file.hasRoom(parser.unreadBytes + Math.max(work.heldBytes, end?.offset ?? 0))) return false;
  if (state === "input") {
    if (end === undefined || !parser.isTrusted) return true;
    spool.unshift(parser.takeBack(true));
    memory.endRequest();
    session.uploadEnd = end;
    session.state = "upload";
    return true;
  }
  // A command that has blocked may be answered at any time, and must not be parsed again then.
  if (state === "admission" && session.unblock === undefined)
    return session.request.count === 0 || takeCommandBack(session);
  if (state === "output" || session.isBlocked) takeRestBack(session);
  return state === "output";
}

/** The command is parsed again after its wait. Work that it has prepared is given up only for a pause, which may have no end. */
function takeCommandBack(session: Session): boolean {
  const { parser, spool, memory, work } = session;
  if (session.isBlocked && !work.isInDoubt) work.giveUp();
  if (work.results.length > 0 || !parser.hasNewest) return false;
  spool.unshift(parser.takeBack(true));
  session.request = NO_REQUEST;
  memory.endRequest();
  work.wasSpilled = true;
  return true;
}

/** A blocked command keeps a copy of its own bytes, and no reservation. */
function takeRestBack(session: Session): void {
  const { parser, spool, memory, work, request, host } = session;
  if (request.count > 0 && parser.holds(request.bytes)) session.request = request.clone();
  spool.unshift(parser.takeBack(false));
  host.account.give(work, Math.min(work.heldBytes, memory.endRequest()));
}
