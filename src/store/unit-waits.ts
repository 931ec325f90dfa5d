/**
 * Starts the work that an interrupted unit waits for (units/interrupt.ts): a new segment, the load of blocks, or prepared work.
 */
import { assert } from "../base/assert.ts";
import { StoreFault } from "../base/errors.ts";
import { Refusal } from "../base/reply-errors.ts";
import { ColdReadError } from "../lsm/table/table-iterator.ts";
import type { ColdReads } from "./cold-reads.ts";
import type { LookAhead } from "./look-ahead.ts";
import type { Records } from "./records/records.ts";
import type { StoreParts } from "./store-parts.ts";
import type { Boundary } from "./units/boundary.ts";
import {
  COLD_READ,
  FRAME_SHARED,
  Postponed,
  PREPARING,
  SEGMENT_FULL,
  SEGMENT_NARROW,
  type UnitWork,
} from "./units/interrupt.ts";

interface WaitingStore {
  space: number;
  nowMs: number;
  readonly work: UnitWork;
  readonly boundary: Boundary;
}

export class UnitWaits {
  readonly #store: WaitingStore;
  readonly #parts: Pick<StoreParts, "pipeline" | "segments">;
  readonly #records: Records;
  readonly #cold: ColdReads;

  constructor(
    store: WaitingStore,
    parts: Pick<StoreParts, "pipeline" | "segments">,
    records: Records,
    cold: ColdReads,
  ) {
    this.#store = store;
    this.#parts = parts;
    this.#records = records;
    this.#cold = cold;
  }

  /** See Store.prepare(). */
  prepare<T>(start: () => Promise<T>, kind: string, before?: () => void): T {
    const work = this.#store.work;
    if (work.hasPrepared(kind)) {
      const value = work.take();
      if (value instanceof Refusal) throw value;
      return value as T;
    }
    work.expectResult();
    before?.();
    const { space, nowMs } = this.#store;
    const { call } = work;
    // Start later: the work runs units of its own, and this unit has not been taken back yet.
    work.pending = Promise.resolve()
      .then(() => {
        this.#store.space = space;
        // A confirmed read at a replica is ahead of the log's clock.
        this.#store.nowMs = Math.max(this.#store.nowMs, nowMs);
        return start();
      })
      .catch((error) => this.#store.boundary.refusalOf(error, work.source))
      .then((value) => ({ call, kind, value }));
    throw PREPARING;
  }

  /** Returns what an interrupted unit waits for; undefined if it can run again now. REQUIRES: the unit was aborted. */
  resolve(interrupt: unknown): Promise<void> | undefined {
    try {
      return this.#resolve(interrupt);
    } catch (error) {
      throw StoreFault.of(error);
    }
  }

  #resolve(interrupt: unknown): Promise<void> | undefined {
    const isFreeing = this.#records.isFreeing;
    this.#records.isFreeing = false;
    if (interrupt === SEGMENT_NARROW) return this.#parts.segments.nextWide();
    if (interrupt === SEGMENT_FULL) {
      this.#parts.pipeline.endTurn();
      const { segments } = this.#parts;
      // A write command that runs while writes are refused only deletes, as XTRIM does.
      return segments.next(
        isFreeing || (segments.refused !== "none" && this.#records.isWriteCommand),
      );
    }
    if (interrupt === FRAME_SHARED) {
      this.#parts.pipeline.endTurn();
      return undefined;
    }
    if (interrupt instanceof Postponed) return interrupt.until;
    if (interrupt === COLD_READ) return this.resolveCold(() => []);
    assert(interrupt instanceof ColdReadError, "an interrupt that the store does not know");
    return this.#cold.loadBlock(interrupt, this.#store.work);
  }

  /** Resolves COLD_READ for a command that looks up a few keys. Returns undefined if resolveCold() has to do it. */
  resolvePoints(isByName: boolean, guess: (ahead: LookAhead) => void): Promise<void> | undefined {
    return this.#cold.loadPoints(this.#store.work, isByName, guess);
  }

  /** Resolves COLD_READ. Loads the key that was missed together with `keysAfter`, the keys that the unit reads next, and the pages of `namesIn`. */
  resolveCold(
    keysAfter: (missed: Buffer) => readonly Buffer[],
    namesIn?: (missed: Buffer) => Iterable<Uint8Array>,
  ): Promise<void> {
    const missed = this.#records.copySelectedKey();
    return this.#cold.loadSelected(keysAfter(missed), this.#store.work, namesIn?.(missed));
  }

  /** Whether this interrupt only waits for blocks. */
  isColdRead(error: unknown): boolean {
    return error === COLD_READ || error instanceof ColdReadError;
  }
}
