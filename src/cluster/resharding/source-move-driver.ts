/**
 * Drives one SourceMove: sends the slots, freezes and deletes them, and writes the documents.
 *
 *     events ──► SourceMove.step ──► actions ─┬─► messages
 *                                             ├─► reads of pieces (piece-reader.ts), at the common rate of all moves
 *                                             └─► slow work, one piece at a time; each result is an event
 *
 * After each event and each commit it compares the lag with its limit (lag-limit.ts): writes to the slots wait while the lag is
 * above it, and the move proceeds to the freeze when the lag is small.
 *
 * It belongs to one term of the writer: results that come after stop() are ignored.
 */

import { sleep } from "../../base/clock.ts";
import { CorruptionError } from "../../base/errors.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import { slotsOf } from "../../base/slots/slot-ranges.ts";
import type { ResumePoint } from "../../store/log/slot-moves.ts";
import type { SlotBrake } from "../../store/slots/slot-data.ts";
import type { Store } from "../../store/store.ts";
import { LagLimit } from "./lag-limit.ts";
import type { SeenMove } from "./move-documents.ts";
import type { DestinationStatus, MoveMessage } from "./move-message.ts";
import type { MoveServices } from "./move-services.ts";
import { isUndecided } from "./move-view.ts";
import { PieceReader } from "./piece-reader.ts";
import type { Freeze, SourceAction, SourceEvent } from "./source-move.ts";
import { SourceMove } from "./source-move.ts";

const RETRY_MS = 500;
/** After this long without progress, neither other moves nor writes wait for this one. */
const STANDSTILL_MS = 5000;
/** Longer than it takes a set to replace a failed writer. */
const FROZEN_MS_MAX = 10_000;
/** A move that has met damage starts again after this time. The role has usually gone to a sound member by then. */
const DAMAGE_PAUSE_MS = 3000;

export interface SourceMoveDriverOptions {
  readonly id: string;
  readonly slots: readonly SlotRange[];
  readonly destination: string;
  readonly store: Store;
  readonly services: MoveServices;
  /** True if the log shows the slots as frozen when this term begins. */
  readonly isFrozen: boolean;
}

export class SourceMoveDriver {
  readonly id: string;
  readonly slots: readonly SlotRange[];
  /** Empty if the move was found frozen in the log and its document has not been read yet. */
  destination: string;
  readonly #store: Store;
  readonly #services: MoveServices;
  readonly #machine: SourceMove;
  /** Undefined until the destination has said where to begin. */
  #reader: PieceReader | undefined = undefined;
  #limit: LagLimit;
  #brake: (SlotBrake & { release(): void; readonly lagBytes: number }) | undefined = undefined;
  /** The time up to which the brake has been counted. */
  #brakedUntilMs = 0;
  /** The last committed frame when this term took the move up. */
  readonly #firstIndex: number;
  /** Why the destination has been asked to start again, until it has. */
  #restartCause: string | undefined = undefined;
  #work: Promise<void> = Promise.resolve();
  /** Pieces leave in their order, once the frames that they were read from are committed. */
  #sends: Promise<void> = Promise.resolve();
  #unsent = 0;
  #isStopped = false;
  /** A read of the documents is planned. */
  #isLooking = false;
  sentBytes = 0;
  readonly startedMs: number;
  /** The number of pieces at the destination, and the time of the last progress. */
  #pieces = 0;
  #progressMs: number;
  /** When this term froze the slots. */
  #frozenAtMs: number | undefined = undefined;
  /** Time from the freeze until the destination was known to serve; undefined if this term has not seen both. */
  frozenMs: number | undefined = undefined;

  constructor(options: SourceMoveDriverOptions) {
    const { id, slots, destination, store, services, isFrozen } = options;
    this.id = id;
    this.slots = slots;
    this.destination = destination;
    this.#store = store;
    this.#services = services;
    this.#firstIndex = store.committed;
    this.#limit = this.#newLimit();
    this.startedMs = services.clock.monotonicMs();
    this.#progressMs = this.startedMs;
    const freeze = isFrozen ? this.#freezeNow(store.committed) : undefined;
    this.#machine = new SourceMove({
      id,
      freeze,
      retryMs: RETRY_MS,
      frozenMsMax: FROZEN_MS_MAX,
      pieceBytesMax: services.pace.bytesMax,
    });
    this.#add(() => this.#readDocument());
  }

  get phase(): SourceMove["phase"] {
    return this.#machine.phase;
  }

  get outcome(): SourceMove["outcome"] {
    return this.#machine.outcome;
  }

  /** True if the move makes no progress, for example since the destination has lost its quorum or has no room. */
  get isStandingStill(): boolean {
    const stillMs = this.#services.clock.monotonicMs() - this.#progressMs;
    const isPaced = this.#reader?.isPaced === true && this.#machine.unconfirmedBytes === 0;
    return !isPaced && stillMs >= STANDSTILL_MS;
  }

  get resume(): ResumePoint | undefined {
    return this.#machine.resume;
  }

  /** The first frame that must stay in the log; undefined if the move needs none. */
  get neededFrom(): number | undefined {
    if (!this.#machine.isSending) return undefined;
    return this.#reader?.backlog?.followedIndex ?? this.#firstIndex;
  }

  stop(): void {
    this.#isStopped = true;
    this.#reader?.close();
    this.#release();
  }

  tick(): void {
    if (this.#hasLeft) this.lookAgain();
    else if (this.#unsent === 0) this.#deliver({ type: "tick" });
    this.onCommitted();
  }

  /** Called when more frames are committed. */
  onCommitted(): void {
    this.#reader?.follow();
    this.#regulate();
  }

  /**
   * True if the log shows that the slots have left, though this move is undecided: the documents are older than the log.
   * The destination must not begin an import then, since that would delete keys that it may have.
   */
  get #hasLeft(): boolean {
    const { moves } = this.#store.slots;
    return this.outcome === undefined && slotsOf(this.slots).some((slot) => moves.hasLeft(slot));
  }

  onStatus(status: DestinationStatus): void {
    const nowMs = this.#services.clock.monotonicMs();
    if (status.state === "over" && this.outcome === "flipped" && this.#frozenAtMs !== undefined)
      this.frozenMs ??= nowMs - this.#frozenAtMs;
    const machine = this.#machine;
    const { unconfirmedBytes, resume } = machine;
    const reader = this.#reader;
    this.#step({ type: "status", status });
    if (status.isWaiting === true || status.pieces !== this.#pieces) this.#progressMs = nowMs;
    this.#pieces = status.pieces;
    const confirmedBytes = unconfirmedBytes - machine.unconfirmedBytes;
    if (reader === this.#reader && confirmedBytes > 0)
      this.#limit.confirm(confirmedBytes, resume?.phase ?? "keys", this.#lagBytes);
    this.onCommitted();
  }

  /** Reads the documents again, since they may have changed. */
  lookAgain(): void {
    const isDecided = ["dropping", "thawing", "closing", "done"].includes(this.phase);
    if (isDecided || this.#isLooking) return;
    this.#isLooking = true;
    this.#add(() => this.#readDocument());
  }

  #deliver(event: SourceEvent): void {
    this.#step(event);
    this.#regulate();
  }

  #step(event: SourceEvent): void {
    if (this.#isStopped) return;
    const nowMs = this.#services.clock.monotonicMs();
    if (isProgress(event)) this.#progressMs = nowMs;
    for (const action of this.#machine.step(event, nowMs)) this.#carryOut(action);
  }

  #newLimit(): LagLimit {
    const { bytesMax, bytesPerSecond } = this.#services.pace;
    return new LagLimit(bytesMax, bytesPerSecond);
  }

  get #lagBytes(): number {
    return (this.#reader?.backlog?.bytes ?? 0) + this.#machine.unconfirmedBytes;
  }

  #regulate(): void {
    if (!this.#machine.isSending) this.#reader?.close();
    const reader = this.#reader;
    const backlog = reader?.backlog;
    // Commands for frozen slots wait in routing, with a time limit.
    if (backlog === undefined || reader!.isClosed || this.#areSlotsFrozen) {
      this.#release();
      return;
    }
    const lagBytes = this.#lagBytes;
    const limit = this.#limit;
    // A destination that has not taken the keys, for lack of room for example, would leave the slots frozen.
    if (this.resume?.phase === "log" && backlog.isCurrent && lagBytes <= limit.floorBytes)
      this.#step({ type: "caught-up" });
    if (this.isStandingStill) {
      limit.forgive(lagBytes);
      if (lagBytes > limit.standstillBytes)
        backlog.fail("its destination took nothing for long, while clients wrote to its slots");
      this.#release();
    } else if (lagBytes > limit.bytes) this.#applyBrake(lagBytes);
    // Writes that have waited would all come just before the freeze, and prolong it.
    else if (this.phase !== "freezing") this.#release();
  }

  #applyBrake(lagBytes: number): void {
    if (this.#brake === undefined) {
      const { promise: released, resolve: release } = Promise.withResolvers<void>();
      this.#brake = { slots: this.slots, released, release, lagBytes, holdsScripts: false };
      this.#store.slots.brakes.push(this.#brake);
      this.#brakedUntilMs = this.#services.clock.monotonicMs();
    }
    this.#countBrake();
    if (lagBytes > this.#brake.lagBytes + this.#limit.burstBytes) this.#brake.holdsScripts = true;
  }

  #release(): void {
    const brake = this.#brake;
    if (brake === undefined) return;
    this.#countBrake();
    this.#brake = undefined;
    const { brakes } = this.#store.slots;
    brakes.splice(brakes.indexOf(brake), 1);
    brake.release();
  }

  #countBrake(): void {
    const nowMs = this.#services.clock.monotonicMs();
    this.#services.totals.brakedMs += nowMs - this.#brakedUntilMs;
    this.#brakedUntilMs = nowMs;
  }

  #carryOut(action: SourceAction): void {
    const { documents } = this.#services;
    switch (action.type) {
      case "send":
        this.#send(action.message);
        break;
      case "send-piece":
        this.#sendPiece(action.message, action.records);
        break;
      case "read":
        if (!action.goesOn) this.#beginAt(action.resume);
        void this.#services.attempt(() => this.#read(this.#reader!));
        break;
      case "read-document":
        this.#add(() => this.#readDocument());
        break;
      case "announce":
        this.#add(async () => {
          this.#deliver({ type: "announced", isDone: await documents.announce(this.id) });
        });
        break;
      case "abort":
        this.#add(() => this.#abort(action.reason));
        break;
      case "flip":
        this.#add(() => this.#flip());
        break;
      case "freeze":
        this.#add(() => this.#freeze());
        break;
      case "end":
        this.#add(() => this.#end(action.removes));
        break;
      case "remove-document":
        this.#add(async () => {
          if (await documents.remove(this.id)) this.#deliver({ type: "removed" });
        });
        break;
    }
  }

  #add(work: () => Promise<void>): void {
    this.#work = this.#work.then(async () => {
      if (!this.#isStopped) await this.#services.attempt(work);
    });
  }

  #send(message: MoveMessage, records?: Uint8Array): void {
    this.#services.sendToSet(this.destination, message, records);
  }

  #sendPiece(message: MoveMessage, records: Buffer): void {
    const { index } = this.#reader!;
    this.#unsent++;
    this.#sends = this.#sends.then(async () => {
      if (!(await this.#services.committed(index)) || this.#isStopped) return;
      this.#unsent--;
      this.sentBytes += records.length;
      this.#send(message, records);
    });
  }

  get #areSlotsFrozen(): boolean {
    return this.#store.slots.moves.frozen(this.id) !== undefined;
  }

  async #readDocument(): Promise<void> {
    this.#isLooking = false;
    const seen = await this.#services.documents.see(this.id, this.slots);
    if (seen !== undefined && !this.#isStopped) this.#tell(seen);
  }

  #tell({ move, sets, view }: SeenMove): void {
    if (move !== undefined) this.destination = move.document.destination;
    this.#services.noteSets(sets);
    const owns = view.owns && !(isUndecided(view) && this.#hasLeft);
    this.#deliver({ type: "document", view: { ...view, owns } });
  }

  async #abort(reason: string): Promise<void> {
    this.#services.logger.warn({ move: this.id, reason }, "a move of slots ends");
    await this.#services.documents.abort(this.id);
    await this.#readDocument();
  }

  async #flip(): Promise<void> {
    const { destination } = this;
    const seen =
      destination === "" ? undefined : await this.#services.documents.flip(this.id, destination);
    if (this.#isStopped) return;
    if (seen === undefined) await this.#readDocument();
    else this.#tell(seen);
  }

  async #freeze(): Promise<void> {
    const { moves } = this.#store.slots;
    // Two plans may have had the same slots, with no readable documents since. The log shows which slots have left.
    if (slotsOf(this.slots).some((slot) => moves.isHeld(slot)))
      return await this.#refuseFreeze("its slots are not this replica set's");
    this.#frozenAtMs = this.#services.clock.monotonicMs();
    const index = await this.#store.slots.freeze(this.id, this.slots);
    if (!this.#areSlotsFrozen) return await this.#refuseFreeze("an import has begun");
    if (!(await this.#services.committed(index))) return;
    this.#deliver({ type: "frozen", freeze: this.#freezeNow(index) });
    this.#reader?.follow();
  }

  async #refuseFreeze(reason: string): Promise<void> {
    await this.#abort(reason);
    const again = () => this.#add(() => this.#freeze());
    if (this.outcome === undefined) this.#services.clock.after(RETRY_MS, again);
  }

  #freezeNow(index: number): Freeze {
    return { index, clockMs: this.#store.log.clockMs };
  }

  async #end(removes: boolean): Promise<void> {
    // Keys are deleted only after clients are no longer sent here for them.
    if (removes) this.#services.assertNotOwned(this.slots);
    const index = await this.#store.slots.end(this.id, removes);
    if (await this.#services.committed(index)) this.#deliver({ type: "ended" });
  }

  /** Makes a reader that continues from the state of the destination. */
  #beginAt(resume: ResumePoint | undefined): void {
    const { logger, totals } = this.#services;
    if (resume === undefined && (this.sentBytes > 0 || this.#restartCause !== undefined)) {
      const cause = this.#restartCause ?? "its destination has lost what was sent";
      totals.restarts++;
      logger.warn({ move: this.id, slots: this.slots, cause }, "a move of slots starts again");
      this.#restartCause = undefined;
    }
    this.#reader?.close();
    this.#limit = this.#newLimit();
    this.#reader = new PieceReader({
      store: this.#store,
      services: this.#services,
      slots: this.slots,
      resume,
      frozenIndex: () => this.#machine.freeze?.index,
    });
  }

  async #pauseAtDamage(error: unknown): Promise<undefined> {
    if (!(error instanceof CorruptionError)) throw error;
    this.#store.housekeeping.health.suspect(error.path);
    this.#restartCause = error.message;
    await sleep(this.#services.clock, DAMAGE_PAUSE_MS);
    return undefined;
  }

  async #read(reader: PieceReader): Promise<void> {
    const piece = await reader
      .next(this.#services.pace.pieceBytes(this.#machine.windowBytes))
      .catch((error) => this.#pauseAtDamage(error));
    if (reader.isClosed) return;
    if (piece === undefined) {
      this.#restartCause ??= reader.backlog?.failure;
      reader.close();
    }
    // The wait for the rate was no standstill.
    if (this.#machine.unconfirmedBytes === 0) this.#progressMs = this.#services.clock.monotonicMs();
    this.#deliver({ type: "read", piece });
  }
}

/** Returns true if the event is progress at this side. Progress at the destination shows in its number of pieces. */
function isProgress(event: SourceEvent): boolean {
  if (event.type === "announced") return event.isDone;
  return event.type === "frozen" || event.type === "ended";
}
