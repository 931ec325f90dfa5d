/** Runs units for keys that the store has found itself, expired or to be evicted: many keys a unit, some units a turn. */
import { spaceOfSlot } from "../base/database.ts";
import { CorruptionError } from "../base/errors.ts";
import type { FoundKeys } from "../lsm/found-keys.ts";
import type { StoreParts } from "./store-parts.ts";

const UNIT_KEYS_MAX = 64;
/** With longer keys a unit takes fewer, so that it fits a segment of any size. */
const UNIT_KEY_BYTES = 4096;
const TURN_UNITS = 4;

export interface RemovingStore {
  space: number;
  readonly collections: { removeExpiredFields(): boolean };
  select(bytes: Uint8Array, start: number, end: number): void;
  findAny(): boolean;
  prefetch(keys: readonly Buffer[]): Promise<void>;
  runUnit(action: () => void): Promise<void>;
  nextTurn(): Promise<void>;
}

export class KeyRemover {
  readonly #parts: StoreParts;
  readonly #store: RemovingStore;
  /** Whether this node may remove keys now. */
  readonly isAllowed: () => boolean;

  constructor(parts: StoreParts, store: RemovingStore, isAllowed: () => boolean) {
    this.#parts = parts;
    this.#store = store;
    this.isAllowed = isAllowed;
  }

  /**
   * Selects each key and calls `remove`, which may run again as a handler does. Returns false if keys were left out: their slot
   * moves, or this node may no longer remove any.
   */
  async each(keys: FoundKeys, remove: () => void): Promise<boolean> {
    const { slots, ends } = keys;
    const bytes = Buffer.from(keys.bytes.buffer, keys.bytes.byteOffset, keys.bytes.length);
    const store = this.#store;
    const { lsm, slotMoves } = this.#parts;
    let isComplete = true;
    const visit = (index: number): void => {
      const slot = slots[index]!;
      if (slotMoves.isMoving(slot) || !this.isAllowed()) isComplete = false;
      else if (!slotMoves.hasLeft(slot)) {
        store.space = spaceOfSlot(slot);
        store.select(bytes, ends[index - 1] ?? 0, ends[index]!);
        remove();
      }
    };
    for (let start = 0, units = 0; start < slots.length; units++) {
      if (units % TURN_UNITS === 0) await store.nextTurn();
      if (!this.isAllowed()) return false;
      const end = unitEnd(keys, start);
      if (lsm.pace.isAsync) {
        store.space = spaceOfSlot(slots[start]!);
        await store.prefetch(
          Array.from(ends.subarray(start, end), (to, at) =>
            bytes.subarray(ends[start + at - 1] ?? 0, to),
          ),
        );
      }
      await this.#run(start, end, visit);
      start = end;
    }
    return isComplete;
  }

  /** A key in a damaged block stays as it is, so that it can be restored. The others of its unit are tried one by one. */
  async #run(start: number, end: number, visit: (index: number) => void): Promise<void> {
    try {
      await this.#store.runUnit(() => {
        for (let index = start; index < end; index++) visit(index);
      });
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      if (end - start === 1) this.#parts.options.onDamage?.(error);
      else for (let index = start; index < end; index++) await this.#run(index, index + 1, visit);
    }
  }
}

function unitEnd({ ends }: FoundKeys, start: number): number {
  const last = Math.min(ends.length, start + UNIT_KEYS_MAX);
  let end = start + 1;
  while (end < last && ends[end]! - (ends[start - 1] ?? 0) <= UNIT_KEY_BYTES) end++;
  return end;
}
