/**
 * Reads the pieces of a move in their order, from a point of the destination on: the keys, then the backlog of writes since the
 * keys began. It keeps the common rate of all moves until the slots are frozen.
 */
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import type { ResumePoint } from "../../store/log/slot-moves.ts";
import type { BacklogPlace, SlotBacklog } from "../../store/slots/slot-backlog.ts";
import type { SlotSnapshot } from "../../store/slots/slot-snapshot.ts";
import type { Store } from "../../store/store.ts";
import type { MoveServices } from "./move-services.ts";
import type { ReadPiece } from "./source-move.ts";

/** Clients run after so many bytes have been read. A whole window of small keys would take a tenth of a second. */
const TURN_BYTES = 256 * 1024;

export interface PieceReaderOptions {
  readonly store: Store;
  readonly services: Pick<MoveServices, "clock" | "pace" | "committed" | "attempt">;
  readonly slots: readonly SlotRange[];
  /** Undefined: the destination has nothing. */
  readonly resume: ResumePoint | undefined;
  /** Returns the frame of the freeze, once that is committed. */
  frozenIndex(): number | undefined;
}

export class PieceReader {
  readonly #options: PieceReaderOptions;
  /** Undefined when all keys have been read. `index` is the frame after which the log follows them. */
  #keys: { readonly snapshot: SlotSnapshot; readonly index: number } | undefined = undefined;
  /** Ends the wait of next(), which then looks again. */
  #wake: (() => void) | undefined = undefined;
  #turnBytes = 0;
  /** Undefined before the first read. */
  backlog: SlotBacklog | undefined = undefined;
  /** The frame that must be committed before the pieces that have been read may leave. */
  index = 0;
  /** True while a read waits for the rate. */
  isPaced = false;
  isClosed = false;

  constructor(options: PieceReaderOptions) {
    this.#options = options;
  }

  get #hasReadKeys(): boolean {
    return this.backlog !== undefined && this.#keys === undefined;
  }

  /** Called when more frames are committed, and when the slots are frozen. */
  follow(): void {
    const { backlog } = this;
    if (backlog === undefined || this.isClosed) return;
    void this.#options.services.attempt(async () => {
      await backlog.follow();
      if (!this.isPaced || this.#isFrozen) this.#wake?.();
    });
  }

  close(): void {
    this.isClosed = true;
    this.backlog?.close();
    this.#keys?.snapshot.close();
    this.#wake?.();
  }

  /**
   * Waits until there is something to send and the rate allows it. Returns undefined if the backlog has failed or the reader is
   * closed. One call at a time.
   */
  async next(bytesMax: number): Promise<ReadPiece | undefined> {
    const { pace, clock } = this.#options.services;
    if (this.#turnBytes >= TURN_BYTES) {
      this.#turnBytes = 0;
      await this.#options.store.nextTurn();
    }
    const backlog = this.backlog ?? (await this.#begin());
    if (backlog === undefined) return undefined;
    this.follow();
    for (;;) {
      if (this.isClosed || backlog.failure !== undefined) return undefined;
      const isDue =
        !this.#hasReadKeys || backlog.bytes > 0 || (this.#isFrozen && backlog.isCurrent);
      const waitMs = isDue && !this.#isFrozen ? pace.waitMs() : 0;
      this.isPaced = waitMs > 0;
      if (isDue && !this.isPaced) break;
      const timer = this.isPaced ? clock.after(waitMs, () => this.#wake?.()) : undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      timer?.cancel();
    }
    const piece = await (this.#hasReadKeys ? this.#readLog(bytesMax) : this.#readKeys(bytesMax));
    if (piece === undefined) return undefined;
    pace.spend(piece.records.length);
    this.#turnBytes += piece.records.length;
    return piece;
  }

  get #isFrozen(): boolean {
    return this.#options.frozenIndex() !== undefined;
  }

  async #begin(): Promise<SlotBacklog | undefined> {
    const { store, services, slots, resume, frozenIndex } = this.#options;
    // Frames that are not committed yet may have patches of the slots from before the move.
    if (resume === undefined && !(await services.committed(store.log.newestIndex))) this.close();
    if (this.isClosed) return undefined;
    const index = resume?.index ?? store.committed;
    const from: BacklogPlace = { index, skip: resume?.phase === "log" ? resume.skip : 0 };
    if (resume?.phase !== "log")
      this.#keys = { snapshot: store.slots.snapshot(slots, resume), index };
    this.backlog = store.slots.backlog({
      slots,
      from,
      stretchBytes: services.pace.bytesMin,
      lastIndex: () => frozenIndex() ?? store.committed,
    });
    return this.backlog;
  }

  async #readKeys(bytesMax: number): Promise<ReadPiece> {
    const { snapshot, index } = this.#keys!;
    const { records, search, next, index: readIndex } = await snapshot.next(bytesMax);
    this.index = Math.max(this.index, readIndex);
    if (next !== undefined)
      return { records, search, resume: { phase: "keys", index, ...next }, isLast: false };
    this.#keys = undefined;
    return { records, search, resume: { phase: "log", index, skip: 0 }, isLast: false };
  }

  async #readLog(bytesMax: number): Promise<ReadPiece | undefined> {
    const taken = await this.backlog!.take(bytesMax);
    if (taken === undefined) return undefined;
    const { records, end } = taken;
    const isLast = end.index >= (this.#options.frozenIndex() ?? Number.POSITIVE_INFINITY);
    return { records, resume: { phase: "log", ...end }, isLast };
  }
}
