/**
 * One move of slots, at the writer of the set that gives them away. Pure: events in, actions out. The driver carries the
 * actions out and reports the results as events.
 *
 *     asking ⇄ reading ─► sending ─┐ again and again, until the destination is nearly up to date
 *       ▲─────────────────────────◄┘
 *     announcing ─► freezing ─► reading ⇄ sending ─► flipping ─► dropping ─► closing ─► done
 *                                                        │
 *        ABORTED, by any node ───────────────────────────┴─► thawing ─► closing ─► done
 *
 * - No state here is needed by a new writer. It begins with the log and the documents, and asks the destination.
 * - A slot is frozen from the moment that its freeze is in the log until the documents show a decision. No time-out and no
 *   message ends that. If a destination accepts nothing more, the documents are changed to decide the move.
 * - The flip is requested only after the destination has reported, in this writer's term, that it has everything up to the
 *   freeze, with the checksum of the records that were sent.
 * - Keys are deleted only if the documents show that the other set owns the slots.
 * - The document of a flipped move stays until the destination serves; that of an aborted move until nothing is frozen.
 */
import { NO_CHAIN, pieceChain, type ResumePoint } from "../../store/log/slot-moves.ts";
import type { AskMessage, DestinationStatus, PieceMessage } from "./move-message.ts";
import { type Decision, decisionOf, type MoveView } from "./move-view.ts";

export interface ReadPiece {
  readonly records: Buffer;
  readonly resume: ResumePoint;
  /** Little was left to read after this piece. */
  readonly isCaughtUp: boolean;
  /** This piece and those before it have everything up to the freeze. */
  readonly isLast: boolean;
}

/** The freeze in the log: the last frame that can have records of the slots, and the log's clock there. */
export interface Freeze {
  readonly index: number;
  readonly clockMs: number;
}

export type SourceEvent =
  | { readonly type: "tick" }
  | { readonly type: "status"; readonly status: DestinationStatus }
  /** `piece` is undefined if the log no longer has the frames. */
  | { readonly type: "read"; readonly piece: ReadPiece | undefined }
  | { readonly type: "document"; readonly view: MoveView }
  /** `isDone`: the document is known to be FREEZING now. */
  | { readonly type: "announced"; readonly isDone: boolean }
  | { readonly type: "frozen"; readonly freeze: Freeze }
  /** The deletion or the thaw is committed. */
  | { readonly type: "ended" }
  | { readonly type: "removed" };

export type SourceAction =
  | { readonly type: "send"; readonly message: AskMessage }
  | { readonly type: "send-piece"; readonly message: PieceMessage; readonly records: Buffer }
  /**
   * `until`: the last frame of the log to read. `goesOn`: the destination has everything that was read before, so a read
   * that was interrupted can continue.
   */
  | {
      readonly type: "read";
      readonly resume: ResumePoint | undefined;
      readonly until: number | undefined;
      readonly goesOn: boolean;
    }
  | { readonly type: "read-document" }
  /** Changes the document to FREEZING, if it is MIGRATING. */
  | { readonly type: "announce" }
  | { readonly type: "abort"; readonly reason: string }
  /** Makes the destination the owner, if the document is FREEZING. The documents are read after that. */
  | { readonly type: "flip" }
  | { readonly type: "freeze" }
  | { readonly type: "end"; readonly removes: boolean }
  | { readonly type: "remove-document" };

export type SourcePhase =
  | "asking"
  | "reading"
  | "sending"
  | "announcing"
  | "freezing"
  | "flipping"
  | "dropping"
  | "thawing"
  | "closing"
  | "done";

export interface SourceBoot {
  readonly id: string;
  /** The freeze that the log shows when this writer begins; undefined if there is none. */
  readonly freeze: Freeze | undefined;
  /** Milliseconds after which a request is repeated. */
  readonly retryMs: number;
  /** Milliseconds after which a move is aborted if its slots are frozen and it makes no progress. */
  readonly frozenMsMax: number;
}

const NONE: readonly SourceAction[] = [];

export class SourceMove {
  readonly #id: string;
  readonly #retryMs: number;
  readonly #frozenMsMax: number;
  #phase: SourcePhase = "asking";
  #freeze: Freeze | undefined;
  /**
   * The last status of the destination. `#resume` is the place where to continue; it may be further on if there was nothing
   * to send.
   */
  #pieces = 0;
  #chain = NO_CHAIN;
  #resume: ResumePoint | undefined = undefined;
  /** The checksum that the destination must have after the piece in flight. */
  #expectedChain = "";
  #isCaughtUp = false;
  #decision: Decision | undefined = undefined;
  /** The move's document has been removed. */
  #isGone = false;
  #lastMs = Number.NEGATIVE_INFINITY;
  /** When the destination last made progress, counted from the freeze and within this term. */
  #progressMs: number | undefined = undefined;

  constructor(boot: SourceBoot) {
    this.#id = boot.id;
    this.#freeze = boot.freeze;
    this.#retryMs = boot.retryMs;
    this.#frozenMsMax = boot.frozenMsMax;
  }

  get phase(): SourcePhase {
    return this.#phase;
  }

  /** Undefined until this side has seen a decision. */
  get outcome(): Decision | undefined {
    return this.#decision;
  }

  get resume(): ResumePoint | undefined {
    return this.#resume;
  }

  step(event: SourceEvent, nowMs: number): readonly SourceAction[] {
    switch (event.type) {
      case "tick":
        return this.#onTick(nowMs);
      case "status":
        return this.#onStatus(event.status, nowMs);
      case "read":
        return this.#onRead(event.piece, nowMs);
      case "document":
        return this.#onDocument(event.view, nowMs);
      case "announced":
        return this.#onAnnounced(event.isDone);
      case "frozen":
        return this.#onFrozen(event.freeze, nowMs);
      case "ended":
        return this.#onEnded(nowMs);
      case "removed":
        this.#phase = "done";
        return NONE;
    }
  }

  #onTick(nowMs: number): readonly SourceAction[] {
    if (nowMs - this.#lastMs < this.#retryMs) return NONE;
    switch (this.#phase) {
      case "asking":
      case "sending":
        // The message may be lost. The destination's status tells where to continue.
        this.#phase = "asking";
        return [...this.#ask(nowMs), ...this.#loseHope(nowMs)];
      case "closing":
        return this.#close(nowMs);
      case "flipping":
        this.#lastMs = nowMs;
        return [{ type: "flip" }];
      default:
        return NONE;
    }
  }

  /**
   * Aborts a move whose frozen slots make no progress for too long, since clients wait for them. The destination may have
   * no writer or no room.
   */
  #loseHope(nowMs: number): readonly SourceAction[] {
    if (this.#freeze === undefined) return NONE;
    this.#progressMs ??= nowMs;
    if (nowMs - this.#progressMs < this.#frozenMsMax) return NONE;
    this.#progressMs = nowMs;
    return this.#abort("its destination takes no more, and clients wait");
  }

  /** Asks the destination for its status. `restart`: the checksum of an import that cannot be continued. */
  #ask(nowMs: number, restart?: string): readonly SourceAction[] {
    this.#lastMs = nowMs;
    const ask = { type: "ask", move: this.#id } as const;
    return [{ type: "send", message: restart === undefined ? ask : { ...ask, restart } }];
  }

  #onStatus(status: DestinationStatus, nowMs: number): readonly SourceAction[] {
    if (this.#phase === "closing")
      return status.state === "over" ? [{ type: "remove-document" }] : NONE;
    if (this.#phase !== "asking" && this.#phase !== "sending") return NONE;
    if (status.state === "over") return [{ type: "read-document" }];
    // The status may also answer a repeated question: nothing has been read since.
    const hasArrived = status.pieces === this.#pieces + 1 && status.chain === this.#expectedChain;
    // The status is late. If each such status had the piece sent again, there would be more and more of them.
    if (this.#phase === "sending" && status.pieces <= this.#pieces) return NONE;
    if (!hasArrived) this.#isCaughtUp = false;
    if (status.chain !== this.#chain) this.#progressMs = nowMs;
    this.#pieces = status.pieces;
    this.#chain = status.chain;
    this.#resume = status.resume;
    if (status.state === "complete") return this.#onComplete(nowMs);
    return this.#goOn(hasArrived);
  }

  #onComplete(nowMs: number): readonly SourceAction[] {
    if (this.#freeze === undefined) return this.#abort("complete before the freeze");
    this.#phase = "flipping";
    this.#lastMs = nowMs;
    return [{ type: "flip" }];
  }

  #abort(reason: string): readonly SourceAction[] {
    this.#phase = "asking";
    return [{ type: "abort", reason }];
  }

  /** Continues with the next piece. The destination is known to have everything before #resume. */
  #goOn(goesOn: boolean): readonly SourceAction[] {
    if (this.#freeze === undefined && this.#isCaughtUp) {
      this.#isCaughtUp = false;
      this.#phase = "announcing";
      return [{ type: "announce" }];
    }
    this.#phase = "reading";
    return [{ type: "read", resume: this.#resume, until: this.#freeze?.index, goesOn }];
  }

  #onRead(piece: ReadPiece | undefined, nowMs: number): readonly SourceAction[] {
    if (this.#phase !== "reading") return NONE;
    if (piece === undefined) {
      this.#phase = "asking";
      return this.#ask(nowMs, this.#chain);
    }
    this.#isCaughtUp = piece.isCaughtUp;
    if (piece.records.length === 0 && this.#freeze === undefined && piece.resume.phase === "log") {
      this.#resume = piece.resume;
      return this.#goOn(true);
    }
    this.#phase = "sending";
    this.#lastMs = nowMs;
    this.#expectedChain = pieceChain(this.#chain, piece.records, piece.resume);
    const message: PieceMessage = {
      type: "piece",
      move: this.#id,
      number: this.#pieces,
      resume: piece.resume,
      before: this.#chain,
      after: this.#expectedChain,
      ...(piece.isLast && this.#freeze !== undefined
        ? { sourceClockMs: this.#freeze.clockMs }
        : {}),
    };
    return [{ type: "send-piece", message, records: piece.records }];
  }

  #onAnnounced(isDone: boolean): readonly SourceAction[] {
    if (this.#phase !== "announcing") return NONE;
    if (!isDone) {
      this.#phase = "asking";
      return [{ type: "read-document" }];
    }
    this.#phase = "freezing";
    return [{ type: "freeze" }];
  }

  #onFrozen(freeze: Freeze, nowMs: number): readonly SourceAction[] {
    this.#freeze = freeze;
    this.#progressMs = nowMs;
    return this.#phase === "freezing" ? this.#goOn(true) : NONE;
  }

  #onDocument(view: MoveView, nowMs: number): readonly SourceAction[] {
    if (this.#decision !== undefined) return NONE;
    const decision = decisionOf(view, "aborted");
    if (decision === undefined)
      return view.owns ? NONE : this.#abort("its replica set does not own the slots");
    this.#decision = decision;
    this.#isGone = view.state === "GONE";
    const mayBeFrozen = this.#freeze !== undefined || this.#phase === "freezing";
    if (!mayBeFrozen) return this.#onEnded(nowMs);
    this.#phase = decision === "flipped" ? "dropping" : "thawing";
    // The destination waits only for the decision, so it is told at once.
    return [{ type: "end", removes: decision === "flipped" }, ...this.#ask(nowMs)];
  }

  #onEnded(nowMs: number): readonly SourceAction[] {
    this.#phase = this.#isGone ? "done" : "closing";
    return this.#isGone ? NONE : this.#close(nowMs);
  }

  /**
   * Closes the move. The document of an aborted move is removed at once, since a missing one tells the destination the
   * same. The destination's set may never have a writer again, and neither other moves nor the retirement of that set
   * should wait for it.
   */
  #close(nowMs: number): readonly SourceAction[] {
    const asked = this.#ask(nowMs);
    return this.#decision === "aborted" ? [...asked, { type: "remove-document" }] : asked;
  }
}
