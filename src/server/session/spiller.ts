/**
 * Decides which sessions are spilled, so that memory is held only by work that can run. Nothing is spilled while memory is ample.
 *
 * - A session is spilled once it has waited outside for some reviews.
 * - While holders wait, more slow clients may follow. For each that proves slow, some others get no such time.
 * - While loose bytes flood the account, a session that has no reservation gets no time either.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { SpillFile } from "../../base/disk/spill-file.ts";
import type { MemoryAccount } from "../../base/memory/memory-account.ts";
import { unreadBytes } from "../../base/net/socket-queues.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import type { Session } from "./session.ts";
import { SCARCE_READ_BYTES } from "./session-memory.ts";
import { spillAll, spillSpool, waitsOutside } from "./session-spill.ts";

const REVIEW_MS = 50;
const IDLE_REVIEWS_MAX = 4;
const HASTY_PER_SLOW = 6;
/** These steps move a socket's longest chunk. They never yield, since thousands of sockets may bring one in the same turn. */
const FIRST_STEPS = 3;

/** Whether the session has bytes, spilled or not, and waits outside. Input that this server has not read yet is no such wait. */
function isIdle(session: Session): boolean {
  if (session.memory.allBytes === 0 || !waitsOutside(session)) return false;
  const isInDoubt = session.awaitsInput && session.memory.idleReviews < IDLE_REVIEWS_MAX;
  return !isInDoubt || unreadBytes(session.descriptor) === 0;
}

export interface SpillerParts {
  readonly account: MemoryAccount;
  readonly clock: Clock;
  /** Undefined: nothing is spilled. */
  readonly file: SpillFile | undefined;
  readonly sessions: Iterable<Session>;
}

export class Spiller {
  readonly #parts: SpillerParts;
  readonly file: SpillFile | undefined;
  #timer: Timer | undefined = undefined;
  /** The number of sessions that will be spilled at once. */
  #hastyCount = 0;

  constructor(parts: SpillerParts) {
    this.#parts = parts;
    this.file = parts.file;
    parts.account.canSpill = (bytes) => this.hasRoom(bytes);
    parts.account.onShort = () => {
      this.#timer ??= parts.clock.after(REVIEW_MS, () => void this.#review());
    };
  }

  hasRoom(bytes = 0): boolean {
    return this.file?.hasRoom(bytes) === true;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#parts.account.onShort = undefined;
  }

  /** Called after each event of a session that waits. Hot. */
  note(session: Session): void {
    if (this.#timer !== undefined || session.state === "upload") this.#spillIfDue(session);
  }

  async #review(): Promise<void> {
    const { account, clock, sessions } = this.#parts;
    account.review();
    if (account.waitingCount === 0) this.#hastyCount = 0;
    for (const session of [...sessions]) {
      const isNew = isIdle(session) && ++session.memory.idleReviews === IDLE_REVIEWS_MAX;
      if (isNew && account.waitingCount > 0) this.#hastyCount += HASTY_PER_SLOW;
      if (this.#spillIfDue(session) && clock.scheduler.shouldYield())
        await clock.scheduler.nextTurn(WorkGroup.LONG);
    }
    this.#timer = undefined;
    if (account.isScarce || account.waitingCount > 0) account.onShort?.();
  }

  /** Returns true if it has begun to spill. */
  #spillIfDue(session: Session): boolean {
    const { memory, spool, state } = session;
    if (memory.isSpilling || session.isClosed || this.file === undefined) return false;
    const { residentBytes } = spool;
    const isFlooding = this.#parts.account.isFlooded && memory.looseBytes > 0;
    const isGathered = state === "upload" && residentBytes >= SCARCE_READ_BYTES;
    const isAll = this.#isDue(session);
    if (!(isAll || isGathered || (isFlooding && residentBytes > 0)) || !this.hasRoom())
      return false;
    if (isAll && memory.takenBytes > 0 && memory.idleReviews < IDLE_REVIEWS_MAX) this.#hastyCount--;
    void this.#spill(session, isAll ? spillAll(session, this.file) : spillSpool(session));
    return true;
  }

  #isDue(session: Session): boolean {
    const { isScarce, isFlooded, waitingCount } = this.#parts.account;
    const { takenBytes, looseBytes, idleReviews } = session.memory;
    const isAwaited = takenBytes > 0 && waitingCount > 0;
    if (!(isAwaited || (isScarce && looseBytes > 0)) || !waitsOutside(session)) return false;
    if (idleReviews >= IDLE_REVIEWS_MAX) return true;
    // A command that is spilled at every short wait might never run.
    if (isAwaited) return !session.work.wasSpilled && this.#hastyCount > 0;
    return isFlooded && takenBytes === 0;
  }

  async #spill(session: Session, steps: Generator<void>): Promise<void> {
    const { scheduler } = this.#parts.clock;
    const { memory } = session;
    memory.isSpilling = true;
    try {
      for (let count = 1; !session.isClosed && steps.next().done !== true; count++) {
        if (count <= FIRST_STEPS || !scheduler.shouldYield()) continue;
        session.reader.adjust();
        await scheduler.nextTurn(WorkGroup.LONG);
      }
    } catch (error) {
      session.fail(error);
    }
    memory.isSpilling = false;
    memory.releaseArrivals();
    session.settle(false);
  }
}
