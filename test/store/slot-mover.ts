/** Moves a slot between two stores, and runs units as a session does. */
import { expect } from "bun:test";
import type { SlotMove } from "../../src/store/log/slot-moves.ts";
import type { SlotPiece } from "../../src/store/slots/slot-data.ts";
import { areRecords, filterFrames, recordBytesOf } from "../../src/store/slots/slot-records.ts";
import type { Store } from "../../src/store/store.ts";
import { FRAME_SHARED, PREPARING, type UnitWork } from "../../src/store/units/interrupt.ts";
import { partsOf } from "../support/store-parts.ts";

interface HasStore {
  readonly store: Store;
}

export const MOVE = "m".repeat(40);
export const PIECE_BYTES = 200 * 1024;

/** Runs a unit as a session does, up to where it must wait, and waits. Whether it has ended. */
export async function tryUnit(
  store: Store,
  work: UnitWork,
  action: (store: Store) => void,
): Promise<boolean> {
  store.beginBatch();
  store.beginUnit(work);
  try {
    action(store);
    store.endUnit();
    return true;
  } catch (error) {
    store.abortUnit();
    if (error === FRAME_SHARED) {
      store.pipeline.endTurn();
      return await tryUnit(store, work, action);
    }
    if (error === PREPARING) await work.finish();
    else if (store.isInterrupt(error)) await store.resolve(error);
    else throw error;
    return false;
  }
}

/** One step of a move, as the source's and the destination's writers would do it. False: nothing is left to be sent. */
export class Mover {
  readonly slots: { start: number; end: number }[];
  readonly #source: HasStore;
  readonly #target: HasStore;
  #snapshot: ReturnType<Store["slots"]["snapshot"]> | undefined;

  constructor(source: HasStore, target: HasStore, slot: number) {
    this.#source = source;
    this.#target = target;
    this.slots = [{ start: slot, end: slot }];
  }

  get #state() {
    return this.#target.store.slots.moves.importing(MOVE)!;
  }

  /** A writer of the source has died: another one goes on from what the destination has. */
  forget(): void {
    this.#snapshot?.close();
    this.#snapshot = undefined;
  }

  async step(sourceClockMs?: number): Promise<boolean> {
    const { pieces, resume } = this.#state;
    if (resume?.phase === "log") return await this.#sendLog(pieces, resume, sourceClockMs);
    const { store } = this.#source;
    store.slots.keepWhole(this.slots);
    const index = resume?.index ?? store.committed;
    this.#snapshot ??= store.slots.snapshot(this.slots, resume);
    const piece = await this.#snapshot.next(PIECE_BYTES);
    await this.#send(
      pieces,
      piece.records,
      piece.next === undefined
        ? { phase: "log", index, skip: 0 }
        : { phase: "keys", index, ...piece.next },
      { search: piece.search },
    );
    return true;
  }

  async #sendLog(
    number: number,
    place: { index: number; skip: number },
    sourceClockMs: number | undefined,
  ): Promise<boolean> {
    const { log } = partsOf(this.#source.store);
    const frames = await log.readFrames(place.index + 1, log.writtenIndex, PIECE_BYTES);
    const found =
      frames === undefined
        ? { records: Buffer.alloc(0), index: place.index, skip: place.skip }
        : filterFrames(frames.bytes, place, this.slots, PIECE_BYTES);
    const isLast = found.index === log.writtenIndex;
    const { records, index, skip } = found;
    const resume = { phase: "log", index, skip } as const;
    await this.#send(number, records, resume, isLast ? { sourceClockMs } : {});
    return !isLast;
  }

  async #send(
    number: number,
    bytes: Buffer,
    resume: NonNullable<Extract<SlotMove, { kind: "importing" }>["resume"]>,
    rest: Pick<SlotPiece, "sourceClockMs" | "search">,
  ): Promise<void> {
    const records = recordBytesOf(bytes);
    expect(areRecords(records, this.slots)).toBe(true);
    const { slots } = this.#target.store;
    const before = slots.moves.importing(MOVE)!.chain;
    const { format } = partsOf(this.#source.store).log;
    const piece = { number, before, records, resume, format, ...rest };
    expect(await slots.importPiece(MOVE, { ...piece, before: "1" })).toBeUndefined();
    expect(await slots.importPiece(MOVE, piece)).toBeDefined();
    expect(await slots.importPiece(MOVE, piece)).toBeUndefined();
  }
}
