/**
 * Drives one DestinationMove: writes the received records through this set's own log, and answers when they are committed.
 *
 * It belongs to one term of the writer, like SourceMoveDriver.
 */

import { copyOf } from "../../base/bytes/bytes.ts";
import { sleep } from "../../base/clock.ts";
import { Refusal } from "../../base/reply-errors.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import { hasNone, slotsOf } from "../../base/slots/slot-ranges.ts";
import type { ImportingSlots } from "../../store/log/slot-moves.ts";
import type { SlotPiece } from "../../store/slots/slot-data.ts";
import { areRecords, recordBytesOf } from "../../store/slots/slot-records.ts";
import type { Store } from "../../store/store.ts";
import { SUSPENDED } from "../../store/units/interrupt.ts";
import {
  type DestinationAction,
  type DestinationEvent,
  DestinationMove,
} from "./destination-move.ts";
import type { IntakeShare } from "./move-intake.ts";
import type { AskMessage, PieceMessage } from "./move-message.ts";
import type { MoveServices } from "./move-services.ts";

/** The delay before a refused piece may be requested again. The state of a full disk changes about once a second. */
const REFUSED_MS = 500;

export interface DestinationMoveDriverOptions {
  readonly id: string;
  readonly setId: string;
  readonly store: Store;
  readonly services: MoveServices;
}

export class DestinationMoveDriver {
  readonly id: string;
  readonly #setId: string;
  readonly #store: Store;
  readonly #services: MoveServices;
  readonly #machine: DestinationMove;
  readonly #share: IntakeShare;
  #slots: readonly SlotRange[];
  /** The node that sent the last message. */
  #peer = "";
  #work: Promise<void> = Promise.resolve();
  /** Reports the commits of the writes, in their order. */
  #commits: Promise<void> = Promise.resolve();
  #pending = 0;
  #isStopped = false;
  /** A read of the documents is planned. */
  #isLooking = false;
  /** The last refusal of a piece that was logged. */
  #refusal = "";
  /** Slots that have been opened in the log, while that is not committed. */
  opening: readonly SlotRange[] = [];

  constructor({ id, setId, store, services }: DestinationMoveDriverOptions) {
    this.id = id;
    this.#setId = setId;
    this.#store = store;
    this.#services = services;
    this.#slots = this.#importing?.slots ?? [];
    this.#machine = new DestinationMove(this.#importing);
    this.#share = services.intake.join();
  }

  /** True if nothing is under way. Then the next message may go to a new driver. */
  get isIdle(): boolean {
    return this.#machine.phase === "idle" && this.#pending === 0;
  }

  get #importing(): ImportingSlots | undefined {
    return this.#store.slots.moves.importing(this.id);
  }

  stop(): void {
    this.#isStopped = true;
    this.#services.intake.leave(this.#share);
  }

  onAsk(peer: string, { restart, hasWindow }: AskMessage): void {
    this.#peer = peer;
    const isWaiting = hasWindow === true && this.#share.waiting !== undefined;
    this.#deliver({ type: "ask", restart, isWaiting });
  }

  /** The records are borrowed. */
  onPiece(peer: string, message: PieceMessage, records: Uint8Array): void {
    const { intake } = this.#services;
    this.#peer = peer;
    const hasRoom = intake.hasRoom(records.length);
    this.#deliver({ type: "piece", message, records: copyOf(records), hasRoom });
    if (this.#machine.holdsLast) intake.hurry(this.#share);
  }

  /** Reads the documents again, since they may have changed. */
  lookAgain(): void {
    if (this.#machine.phase === "importing") this.#look();
  }

  #deliver(event: DestinationEvent): void {
    if (this.#isStopped) return;
    for (const action of this.#machine.step(event, this.#importing)) this.#carryOut(action);
    this.#share.heldBytes = this.#machine.heldBytes;
  }

  #carryOut(action: DestinationAction): void {
    switch (action.type) {
      case "read-document":
        this.#look();
        break;
      case "begin":
        this.#write(() => this.#store.slots.begin(this.id, this.#slots));
        break;
      case "import":
        this.#import(action.message, action.records);
        break;
      case "end":
        this.#write(() => this.#end(action.removes));
        break;
      case "status": {
        const { windowBytes } = this.#services.intake;
        const status = { type: "status", move: this.id, ...action.status, windowBytes } as const;
        if (this.#peer !== "") this.#services.reply(this.#peer, status);
        break;
      }
    }
  }

  #import(message: PieceMessage, bytes: Uint8Array): void {
    const { number, before, resume, sourceClockMs, format, search } = message;
    const records = recordBytesOf(bytes);
    const { housekeeping } = this.#store;
    const { intake, clock } = this.#services;
    this.#add(async () => {
      const turn = intake.turn(this.#share, bytes.length);
      if (sourceClockMs !== undefined || this.#machine.holdsLast) intake.hurry(this.#share);
      await turn;
      await housekeeping.throttled;
      await housekeeping.logRoom();
      if (this.#isStopped) return;
      // Refuse the piece if the disk has no room, or if it has records that no reader could use. The source sends it again,
      // but not at once.
      const isUsable = housekeeping.refusal === undefined && areRecords(records, this.#slots);
      const piece = { number, before, resume, records, sourceClockMs, format, search };
      const index = isUsable ? await this.#take(piece) : undefined;
      const isRefused = index === undefined;
      if (isRefused) await sleep(clock, REFUSED_MS);
      this.#reportCommit(index ?? 0);
      this.#deliver({ type: "taken", isRefused });
    });
  }

  /** Returns the frame of the piece, or undefined if the store refuses it: for example while a node cannot read its format. */
  async #take(piece: SlotPiece): Promise<number | undefined> {
    try {
      return (await this.#store.slots.importPiece(this.id, piece)) ?? 0;
    } catch (error) {
      if (!(error instanceof Refusal) || error === SUSPENDED) throw error;
      const { reply } = error;
      if (reply !== this.#refusal)
        this.#services.logger.warn({ move: this.id }, `slots cannot come here now: ${reply}`);
      this.#refusal = reply;
      return undefined;
    }
  }

  async #end(removes: boolean): Promise<number> {
    if (!removes) this.opening = this.#slots;
    return await this.#store.slots.end(this.id, removes);
  }

  #write(work: () => Promise<number>): void {
    this.#add(async () => this.#reportCommit(await work()));
  }

  /** Tells the machine when the write that has just ended is committed, and all before it. */
  #reportCommit(index: number): void {
    const state = this.#importing;
    this.#commits = this.#commits.then(() =>
      this.#services.attempt(async () => {
        if (!(await this.#services.committed(index))) this.#isStopped = true;
        if (this.#isStopped) return;
        if (this.opening.length > 0) this.#store.slots.moves.letGo();
        this.opening = [];
        this.#deliver({ type: "written", state });
      }),
    );
  }

  #add(work: () => Promise<void>): void {
    this.#pending++;
    this.#work = this.#work.then(async () => {
      if (!this.#isStopped) await this.#services.attempt(work);
      this.#pending--;
    });
  }

  #look(): void {
    if (this.#isLooking) return;
    this.#isLooking = true;
    this.#add(() => this.#readDocument());
  }

  async #readDocument(): Promise<void> {
    this.#isLooking = false;
    // The write that is running may end the move, and clients wait for that. The source gets its answer after the write.
    if (this.#machine.phase === "writing") return;
    const seen = await this.#services.documents.see(this.id, this.#slots);
    if (seen === undefined || this.#isStopped) return;
    const document = seen.move?.document;
    if (document !== undefined && document.destination !== this.#setId) return;
    if (document !== undefined) this.#slots = document.slots;
    this.#services.noteSets(seen.sets);
    const { moves } = this.#store.slots;
    const isMoving = slotsOf(this.#slots).some((slot) => moves.isMoving(slot));
    const owned = seen.sets[0]!.document.slots;
    const isFree = !isMoving && hasNone(owned, this.#slots);
    this.#deliver({ type: "document", view: seen.view, isFree });
  }
}
