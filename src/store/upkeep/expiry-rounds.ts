/** Removes expired keys that no client reads. A round takes all keys that had expired at its start, of memory or of the tables. */

import { WorkGroup } from "../../base/scheduler.ts";
import { resumeSweep } from "../keyspace/value-types.ts";
import type { StoreParts } from "../store-parts.ts";
import { ExpirySweep } from "./expiry-sweep.ts";
import type { KeyRemover, RemovingStore } from "./key-remover.ts";

export class ExpiryRounds {
  readonly #parts: StoreParts;
  readonly #store: RemovingStore;
  readonly #remover: KeyRemover;
  readonly #memory: ExpirySweep;
  #isInMemory = false;
  #isInTables = false;
  /** Whether the tables have reported keys that may not have been removed. */
  #hasLeftKeys = false;
  /** Whether a hash has more expired fields than its unit has removed. */
  #hasLeftFields = false;
  /** A lookup removes a key that has expired. The tables also report keys that may be unswept. */
  readonly #lookUp = (): void => {
    if (!this.#store.findAny()) return;
    resumeSweep(this.#store);
    if (this.#store.collections.removeExpiredFields()) this.#hasLeftFields = true;
  };

  constructor(parts: StoreParts, store: RemovingStore, remover: KeyRemover) {
    this.#parts = parts;
    this.#store = store;
    this.#remover = remover;
    this.#memory = new ExpirySweep(parts.segments, parts.memtable);
  }

  async sweepMemory(): Promise<void> {
    if (this.#isInMemory || !this.#remover.isAllowed()) return;
    this.#isInMemory = true;
    // The sweep must not read the records of a held unit: it would never report the keys that they hide.
    const { hold } = this.#parts.pipeline;
    try {
      while (hold.isTaken) await hold.released;
      do {
        this.#hasLeftFields = false;
        for (const keys of this.#memory.expired(this.#nowMs)) {
          await this.#remover.each(keys, this.#lookUp);
          await this.#store.nextTurn(WorkGroup.UPKEEP);
          while (hold.isTaken) await hold.released;
          if (!this.#remover.isAllowed()) return;
        }
      } while (this.#hasLeftFields);
    } finally {
      this.#isInMemory = false;
    }
  }

  async sweepTables(): Promise<void> {
    if (this.#isInTables || !this.#remover.isAllowed()) return;
    const { lsm, slotMoves } = this.#parts;
    if (this.#hasLeftKeys && !slotMoves.areSomeMoving) {
      this.#hasLeftKeys = false;
      lsm.sweeps.restart();
    }
    this.#isInTables = true;
    try {
      const clockMs = this.#nowMs;
      while (this.#remover.isAllowed()) {
        const keys = await lsm.sweeps.next(clockMs);
        if (keys === undefined) return;
        const isComplete = await this.#remover.each(keys, this.#lookUp);
        // The system's clock may have been set back.
        if (!isComplete || this.#nowMs < clockMs) this.#hasLeftKeys = true;
      }
    } catch (error) {
      this.#hasLeftKeys = true;
      throw error;
    } finally {
      this.#isInTables = false;
    }
  }

  get #nowMs(): number {
    return this.#parts.pipeline.time.nowMs();
  }
}
