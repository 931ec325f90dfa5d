/** Runs units for keys that the store has found itself, expired or to be evicted: many keys a unit, some units a turn. */

import { latin1Of } from "../../base/bytes/bytes.ts";
import { CorruptionError } from "../../base/errors.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import { qualifiedKey, spaceOfSlot } from "../../base/slots/database.ts";
import type { FoundKeys } from "../../lsm/keys/found-keys.ts";
import type { FoundValue } from "../keyspace/value-types.ts";
import type { StoreParts } from "../store-parts.ts";
import { type Boundary, endsProcess } from "../units/boundary.ts";
import { SUSPENDED } from "../units/interrupt.ts";

const UNIT_KEYS_MAX = 64;
/** With longer keys a unit takes fewer, so that it fits a segment of any size. */
const UNIT_KEY_BYTES = 4096;
/** A key whose removal has failed is passed over for so long. Beyond so many bytes of keys, the oldest is tried again earlier. */
const PASSED_MS = 3_600_000;
const PASSED_BYTES_MAX = 1 << 20;
const PASSED_KEY_BYTES = 100;

export interface RemovingStore extends FoundValue {
  space: number;
  readonly boundary: Boundary;
  readonly databases: { numberOf(space: number): number };
  select(bytes: Uint8Array, start: number, end: number): void;
  findAny(): boolean;
  prefetch(keys: readonly Buffer[]): Promise<void>;
  runUnit(action: () => void): Promise<void>;
  shouldYield(): boolean;
  nextTurn(group?: WorkGroup): Promise<void>;
}

export class KeyRemover {
  readonly #parts: StoreParts;
  readonly #store: RemovingStore;
  /** Whether this node may remove keys now. */
  readonly isAllowed: () => boolean;
  /** The keys that are passed over, qualified by their space, and until when. Oldest first. */
  readonly #passed = new Map<string, number>();
  #passedBytes = 0;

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
    const keyAt = (index: number): Buffer => bytes.subarray(ends[index - 1] ?? 0, ends[index]);
    const fail = (error: unknown, index: number): void => {
      this.contain(error, spaceOfSlot(slots[index]!), keyAt(index));
    };
    const visit = (index: number): void => {
      const slot = slots[index]!;
      if (slotMoves.isMoving(slot) || !this.isAllowed()) isComplete = false;
      else if (!slotMoves.hasLeft(slot)) {
        store.space = spaceOfSlot(slot);
        store.select(bytes, ends[index - 1] ?? 0, ends[index]!);
        if (this.#passed.size === 0 || !this.#isPassed(store.space, keyAt(index))) remove();
      }
    };
    for (let start = 0; start < slots.length;) {
      if (start === 0 || store.shouldYield()) await store.nextTurn(WorkGroup.UPKEEP);
      if (!this.isAllowed()) return false;
      const end = unitEnd(keys, start);
      if (lsm.pace.isCold) {
        store.space = spaceOfSlot(slots[start]!);
        await store.prefetch(Array.from({ length: end - start }, (_, at) => keyAt(start + at)));
      }
      await this.#run(start, end, visit, fail);
      start = end;
    }
    return isComplete;
  }

  /** If the unit fails, its keys are tried one by one. Returns true if one of them has failed. */
  async #run(
    start: number,
    end: number,
    visit: (index: number) => void,
    fail: (error: unknown, index: number) => void,
  ): Promise<boolean> {
    try {
      await this.#store.runUnit(() => {
        for (let index = start; index < end; index++) visit(index);
      });
      return false;
    } catch (error) {
      if (error === SUSPENDED || endsProcess(error)) throw error;
      if (end - start === 1) {
        fail(error, start);
        return true;
      }
      let hasFailed = false;
      for (let index = start; index < end; index++)
        if (await this.#run(index, index + 1, visit, fail)) hasFailed = true;
      // Too many keys for one unit are no bug. Any other error is, also if no key shows it again.
      if (!hasFailed && !(error instanceof Refusal || error instanceof CorruptionError))
        this.#store.boundary.contain(error, { work: "sweep" });
      return hasFailed;
    }
  }

  /**
   * Handles the error of a unit that the store has run for a key. The key stays as it is: it can be restored if it is damaged,
   * and deleted in any case. Throws SUSPENDED, and errors that end the process.
   */
  contain(error: unknown, space: number, key: Buffer): void {
    if (error === SUSPENDED) throw error;
    if (error instanceof CorruptionError) {
      this.#parts.lsm.noteDamage(error);
      return;
    }
    const text = latin1Of(key, 0, key.length);
    const database = this.#store.databases.numberOf(space);
    this.#store.boundary.contain(error, { work: "sweep", database, key: text });
    const name = qualifiedKey(space, text);
    this.#forget(name);
    this.#passed.set(name, this.#parts.options.clock.monotonicMs() + PASSED_MS);
    this.#passedBytes += name.length + PASSED_KEY_BYTES;
    while (this.#passedBytes > PASSED_BYTES_MAX) this.#forget(this.#passed.keys().next().value!);
  }

  #isPassed(space: number, key: Buffer): boolean {
    const nowMs = this.#parts.options.clock.monotonicMs();
    for (const [name, untilMs] of this.#passed) {
      if (untilMs > nowMs) break;
      this.#forget(name);
    }
    return this.#passed.has(qualifiedKey(space, latin1Of(key, 0, key.length)));
  }

  #forget(name: string): void {
    if (this.#passed.delete(name)) this.#passedBytes -= name.length + PASSED_KEY_BYTES;
  }
}

function unitEnd({ ends }: FoundKeys, start: number): number {
  const last = Math.min(ends.length, start + UNIT_KEYS_MAX);
  let end = start + 1;
  while (end < last && ends[end]! - (ends[start - 1] ?? 0) <= UNIT_KEY_BYTES) end++;
  return end;
}
