/**
 * Back-pressure for forwarded commands. An owner hands a client's units back as "deferred" once that client has had its credit of
 * reply bytes, or if they would have to wait on a crowded link (server/peers/peer-link.ts). This file decides when they are sent again.
 *
 *     all lanes of the client are back ─┬─ its socket takes no bytes ──────► wait until the client reads
 *                                       ├─ the last round got no reply ────► wait, twice as long each time
 *                                       ├─ few replies are unsent ─────────► all units again, in the client's order
 *                                       └─ many wait behind an open hole ──► only the oldest unit
 *
 * The client's next commands wait until all its lanes have ended. The owner keeps nothing, so a client may read as late as it likes.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Lane, LaneClient, LaneUnit } from "../lane.ts";

const FIRST_WAIT_MS = 25;
const WAIT_MS_MAX = 800;

export interface DeferralParts {
  readonly clock: Clock;
  /** Sends the units, which have left `returned` of their lanes. */
  send(units: readonly LaneUnit[]): void;
  giveUp(lane: Lane): void;
}

/** The deferred lanes of one client. */
export class Deferral {
  readonly #client: LaneClient;
  readonly #parts: DeferralParts;
  readonly #lanes = new Set<Lane>();
  /** The wait before the next round; 0 if a unit has been answered since the last one. */
  #waitMs = 0;
  #timer: Timer | undefined = undefined;

  constructor(client: LaneClient, parts: DeferralParts) {
    this.#client = client;
    this.#parts = parts;
  }

  /** REQUIRES: no unit of the lane is in flight. */
  add(lane: Lane): void {
    this.#lanes.add(lane);
    this.onLaneDone();
  }

  noteReply(): void {
    this.#waitMs = 0;
  }

  /** Called when a lane of the client has ended or come back, and when the client has gone. */
  onLaneDone(): void {
    if (this.#client.isClosed) {
      this.#timer?.cancel();
      const lanes = [...this.#lanes];
      this.#lanes.clear();
      for (const lane of lanes) this.#parts.giveUp(lane);
    } else if (this.#areAllBack && this.#timer === undefined) {
      const { clock } = this.#parts;
      if (this.#waitMs === 0) clock.immediate(this.#sendReplies);
      else this.#timer = clock.after(this.#waitMs, this.#sendReplies);
    }
  }

  /** The session calls onSent() in turn. */
  readonly #sendReplies = (): void => {
    this.#timer = undefined;
    this.#client.sendNow();
  };

  get #areAllBack(): boolean {
    return this.#lanes.size > 0 && this.#lanes.size === this.#client.routing!.lanes.size;
  }

  /** Called after the client's session has sent what it could. */
  onSent(): void {
    const { outbox, work, awaitsAdmission } = this.#client;
    if (!this.#areAllBack || this.#timer !== undefined) return;
    // Reserved memory must not wait for the client: a request that is to be sent again, or a reply after a hole.
    if (outbox.isBlocked && (work.heldBytes === 0 || awaitsAdmission)) return;
    // Replies wait for a commit. The session sends again after it.
    if (!outbox.hasRoom && outbox.isGated) return;
    const units = [...this.#lanes].flatMap((lane) => lane.takeReturned());
    units.sort((a, b) => a.place - b.place);
    for (const unit of outbox.hasRoom ? [] : units.splice(1)) unit.lane.addReturned(unit);
    for (const { lane } of units) this.#lanes.delete(lane);
    this.#waitMs = Math.min(WAIT_MS_MAX, Math.max(FIRST_WAIT_MS, 2 * this.#waitMs));
    this.#parts.send(units);
  }
}
