/**
 * One move of slots, at the writer of the set that gives them away. Pure: events in, actions out. The driver carries the
 * actions out and reports the results as events.
 *
 *     asking ⇄ sending: a window of pieces, all the time until the destination is complete
 *                 │
 *     caught up ─► announcing ─► caught up ─► freezing ─► the rest ─► flipping ─► dropping ─► closing ─► done
 *                                                                        │
 *                        ABORTED, by any node ───────────────────────────┴─► thawing ─► closing ─► done
 *
 * - A piece stays in the window until a status confirms it. If no status comes, the source asks; if the answer shows no
 *   progress, the window is sent again. A status that fits no piece of the window makes the source continue from there.
 * - No state here is needed by a new writer. It begins with the log and the documents, and asks the destination.
 * - A slot is frozen from the moment that its freeze is in the log until the documents show a decision. No time-out and no
 *   message ends that. If a destination accepts nothing more, the documents are changed to decide the move.
 * - The flip is requested only after the destination has reported, in this writer's term, that it has everything up to the
 *   freeze, with the checksum of the records that were sent.
 * - Keys are deleted only if the documents show that the other set owns the slots.
 * - The document of a flipped move stays until the destination serves; that of an aborted move until nothing is frozen.
 */
import { pieceChain, type ResumePoint } from "../../store/log/slot-moves.ts";
import type { AskMessage, DestinationStatus, PieceMessage } from "./move-message.ts";
import { type Decision, decisionOf, type MoveView } from "./move-view.ts";

export interface ReadPiece {
  readonly records: Buffer;
  readonly search?: PieceMessage["search"];
  readonly resume: ResumePoint;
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
  /** The result of the latest read. `piece` is undefined if records are missing, so that the move has to start again. */
  | { readonly type: "read"; readonly piece: ReadPiece | undefined }
  /** The destination has all keys, and lacks little of the log. */
  | { readonly type: "caught-up" }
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
  /** `goesOn`: `resume` is the end of the last read. Otherwise a read that is running is void. */
  | { readonly type: "read"; readonly resume: ResumePoint | undefined; readonly goesOn: boolean }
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
  readonly pieceBytesMax: number;
}

interface WindowPiece {
  readonly message: PieceMessage;
  readonly records: Buffer;
}

/** Bounds a window of tiny pieces. */
const WINDOW_PIECES_MAX = 256;
/** The window of frozen slots, in pieces of the largest size. It holds the rest, which then passes the destination's limit. */
const FROZEN_WINDOW_PIECES = 8;

const NONE: readonly SourceAction[] = [];

export class SourceMove {
  readonly #id: string;
  readonly #retryMs: number;
  readonly #frozenMsMax: number;
  readonly #pieceBytesMax: number;
  #phase: Exclude<SourcePhase, "reading" | "announcing" | "freezing"> = "asking";
  /** The steps before the freeze. Pieces are sent meanwhile. */
  #stage: "copying" | "announcing" | "announced" | "freezing" = "copying";
  /** No announcement is made before this time, after one has failed. */
  #announceMs = Number.NEGATIVE_INFINITY;
  #freeze: Freeze | undefined;
  /** The last status of the destination; undefined if the next one says where to begin. */
  #confirmed: DestinationStatus | undefined = undefined;
  /** The pieces after those that are confirmed, and how many of them have been sent. */
  #window: WindowPiece[] = [];
  #sentCount = 0;
  /** The window begins with one piece and grows by the confirmed bytes, so that sources that begin together cause no flood. */
  #rampBytes = 0;
  #isReading = false;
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
    this.#pieceBytesMax = boot.pieceBytesMax;
  }

  get phase(): SourcePhase {
    if (this.#phase !== "sending") return this.#phase;
    if (this.#stage === "announcing") return "announcing";
    if (this.#stage === "freezing" && this.#freeze === undefined) return "freezing";
    return this.#window.length === 0 ? "reading" : "sending";
  }

  /** True until the destination has everything or the move is decided. */
  get isSending(): boolean {
    return this.#phase === "asking" || this.#phase === "sending";
  }

  get freeze(): Freeze | undefined {
    return this.#freeze;
  }

  /** Bytes that have been read and are not confirmed. */
  get unconfirmedBytes(): number {
    return bytesOf(this.#window);
  }

  /** The bytes that may be under way now. One piece always may. */
  get windowBytes(): number {
    const grantedBytes = this.#confirmed?.windowBytes ?? Number.POSITIVE_INFINITY;
    if (this.#freeze !== undefined) return this.#pieceBytesMax * FROZEN_WINDOW_PIECES;
    return Math.min(grantedBytes, this.#rampBytes);
  }

  /** Undefined until this side has seen a decision. */
  get outcome(): Decision | undefined {
    return this.#decision;
  }

  get resume(): ResumePoint | undefined {
    return this.#confirmed?.resume;
  }

  step(event: SourceEvent, nowMs: number): readonly SourceAction[] {
    switch (event.type) {
      case "tick":
        return this.#onTick(nowMs);
      case "status":
        return this.#onStatus(event.status, nowMs);
      case "read":
        return this.#onRead(event.piece, nowMs);
      case "caught-up":
        return this.#onCaughtUp(nowMs);
      case "document":
        return this.#onDocument(event.view, nowMs);
      case "announced":
        return this.#onAnnounced(event.isDone, nowMs);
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
        if (this.#phase === "sending" && this.#window.length === 0) return NONE;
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
    const ask = { type: "ask", move: this.#id, hasWindow: true } as const;
    return [{ type: "send", message: restart === undefined ? ask : { ...ask, restart } }];
  }

  #onStatus(status: DestinationStatus, nowMs: number): readonly SourceAction[] {
    if (this.#phase === "closing")
      return status.state === "over" ? [{ type: "remove-document" }] : NONE;
    if (!this.isSending) return NONE;
    if (status.state === "over") return [{ type: "read-document" }];
    const confirmed = this.#confirmed;
    const count = this.#countConfirmedBy(status);
    // The status is late. If each such status had the window sent again, there would be more and more of them.
    if (this.#phase === "sending" && status.pieces <= confirmed!.pieces) return NONE;
    if (status.chain !== confirmed?.chain || status.isWaiting === true) this.#progressMs = nowMs;
    this.#confirmed = status;
    if (status.state === "complete") return this.#onComplete(nowMs);
    this.#phase = "sending";
    this.#lastMs = nowMs;
    if (count === undefined) return this.#beginAt(status.resume);
    this.#rampBytes += bytesOf(this.#window.splice(0, count));
    this.#sentCount = Math.max(0, this.#sentCount - count);
    const isLost = count === 0 && status.isWaiting !== true;
    if (isLost) this.#sentCount = this.#rampBytes = 0;
    return this.#goOn(nowMs);
  }

  /** Returns the number of pieces of the window that the status confirms; undefined if it is about other pieces. */
  #countConfirmedBy({ pieces, chain }: DestinationStatus): number | undefined {
    if (this.#confirmed === undefined) return undefined;
    const count = pieces - this.#confirmed.pieces;
    const expected = count === 0 ? this.#confirmed.chain : this.#window[count - 1]?.message.after;
    return chain === expected ? count : undefined;
  }

  #beginAt(resume: ResumePoint | undefined): readonly SourceAction[] {
    this.#window = [];
    this.#sentCount = this.#rampBytes = 0;
    this.#isReading = true;
    return [{ type: "read", resume, goesOn: false }];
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

  /** Sends the pieces for which the window has room, and reads one more if there is room after them. */
  #goOn(nowMs: number): readonly SourceAction[] {
    if (this.#phase !== "sending") return NONE;
    const actions: SourceAction[] = [];
    if (this.#sentCount === 0) this.#lastMs = nowMs;
    while (this.#sentCount < this.#window.length && this.#hasRoom)
      actions.push({ type: "send-piece", ...this.#window[this.#sentCount++]! });
    const last = this.#window.at(-1)?.message;
    if (this.#isReading || !this.#hasRoom || last?.sourceClockMs !== undefined) return actions;
    this.#isReading = true;
    return [...actions, { type: "read", resume: last?.resume ?? this.resume, goesOn: true }];
  }

  get #hasRoom(): boolean {
    if (this.#sentCount === 0) return true;
    if (this.#confirmed?.windowBytes === undefined) return false;
    if (this.#sentCount >= WINDOW_PIECES_MAX) return false;
    return bytesOf(this.#window, this.#sentCount) < this.windowBytes;
  }

  #onRead(piece: ReadPiece | undefined, nowMs: number): readonly SourceAction[] {
    const confirmed = this.#confirmed;
    if (!this.#isReading || !this.isSending || confirmed === undefined) return NONE;
    this.#isReading = false;
    if (piece === undefined) {
      this.#phase = "asking";
      this.#confirmed = undefined;
      this.#window = [];
      return this.#ask(nowMs, confirmed.chain);
    }
    const { records, search, resume, isLast } = piece;
    const before = this.#window.at(-1)?.message.after ?? confirmed.chain;
    const message: PieceMessage = {
      type: "piece",
      move: this.#id,
      number: confirmed.pieces + this.#window.length,
      resume,
      before,
      after: pieceChain(before, records, resume),
      ...(search !== undefined && { search }),
      ...(isLast && this.#freeze !== undefined ? { sourceClockMs: this.#freeze.clockMs } : {}),
    };
    this.#window.push({ message, records });
    return this.#goOn(nowMs);
  }

  /** The announcement takes time, in which clients write. So the freeze waits until the destination has caught up again. */
  #onCaughtUp(nowMs: number): readonly SourceAction[] {
    if (this.#phase !== "sending" || this.#freeze !== undefined) return NONE;
    if (this.#stage === "announced") {
      this.#stage = "freezing";
      return [{ type: "freeze" }];
    }
    if (this.#stage !== "copying" || nowMs < this.#announceMs) return NONE;
    this.#stage = "announcing";
    return [{ type: "announce" }];
  }

  #onAnnounced(isDone: boolean, nowMs: number): readonly SourceAction[] {
    if (this.#stage !== "announcing" || !this.isSending) return NONE;
    this.#stage = isDone ? "announced" : "copying";
    this.#announceMs = nowMs + this.#retryMs;
    return isDone ? NONE : [{ type: "read-document" }];
  }

  #onFrozen(freeze: Freeze, nowMs: number): readonly SourceAction[] {
    this.#freeze = freeze;
    this.#progressMs = nowMs;
    return this.#goOn(nowMs);
  }

  #onDocument(view: MoveView, nowMs: number): readonly SourceAction[] {
    if (this.#decision !== undefined) return NONE;
    const decision = decisionOf(view, "aborted");
    if (decision === undefined)
      return view.owns ? NONE : this.#abort("its replica set does not own the slots");
    this.#decision = decision;
    this.#isGone = view.state === "GONE";
    const mayBeFrozen = this.#freeze !== undefined || this.#stage === "freezing";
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

/** Returns the bytes of the first `count` pieces. */
function bytesOf(pieces: readonly WindowPiece[], count = pieces.length): number {
  let bytes = 0;
  for (let at = 0; at < count; at++) bytes += pieces[at]!.records.length;
  return bytes;
}
