/**
 * Points the index at new records, and keeps an undo log of that for the open unit.
 *
 * A replaced record is marked as dead if it is in the flush group of the new one, so that the flush skips it (flush-source.ts).
 *
 * Hot: allocates only when the undo log grows.
 */
import type { KeyQuery } from "../keys/order-key.ts";
import { markDead, unmarkDead } from "./flush-source.ts";
import type { Regions } from "./memory-segment.ts";
import type { PositionIndex } from "./position-index.ts";
import {
  IMAGE_DEAD,
  IMAGE_PREFIX_BYTES,
  IMAGE_ROOM,
  IMAGE_ROOM_MASK,
  PLACE_SHIFT,
} from "./region.ts";

const UNDO_INITIAL = 64;
/** An undo log with more entries goes with the segment of the unit that needed it. */
const UNDO_KEPT = 1 << 16;

export class Replacements {
  readonly #regions: Regions;
  readonly #index: PositionIndex;
  /** For each insert of the open unit: index hash, position, and the key's position before. */
  #undo = new Int32Array(UNDO_INITIAL * 3);
  #undoCount = 0;

  constructor(regions: Regions, index: PositionIndex) {
    this.#regions = regions;
    this.#index = index;
  }

  /** The number of replacements since begin(). */
  get count(): number {
    return this.#undoCount;
  }

  begin(): void {
    this.#undoCount = 0;
  }

  /** Gives back the memory of a long undo log. REQUIRES: no open unit. */
  trim(): void {
    if (this.#undo.length > UNDO_KEPT * 3) this.#undo = new Int32Array(UNDO_INITIAL * 3);
  }

  /** Makes `position` that of the query. Returns the one that it had, or 0. */
  put(query: KeyQuery, indexHash: number, position: number, group: number): number {
    const previous = this.#index.put(query, indexHash, position);
    if (previous !== 0) this.#markReplaced(previous, group);
    this.#remember(indexHash, position, previous);
    return previous;
  }

  /** Takes back every put() since begin(). */
  undo(group: number): void {
    const undo = this.#undo;
    for (let entry = this.#undoCount - 1; entry >= 0; entry--) {
      const previous = undo[entry * 3 + 2]!;
      if (previous !== 0) this.#revive(previous, group);
      this.#index.restore(undo[entry * 3]!, undo[entry * 3 + 1]!, previous);
    }
    this.#undoCount = 0;
  }

  #markReplaced(position: number, group: number): void {
    const region = this.#regions[position >>> PLACE_SHIFT]!;
    const older = region.segment;
    if (older === undefined) return;
    const offset = region.offsetOf(position);
    const isInGroup = older.group === group;
    if (region.hasImages) {
      const word = (offset >>> 2) + IMAGE_ROOM;
      region.replacedBytes += IMAGE_PREFIX_BYTES + (region.words[word]! & IMAGE_ROOM_MASK);
      if (isInGroup) region.words[word]! |= IMAGE_DEAD;
    } else if (isInGroup) {
      markDead(older.dead, offset);
      older.deadCount++;
    }
  }

  /** The record at `position` may have been marked as overwritten by the unit that is taken back. */
  #revive(position: number, group: number): void {
    const region = this.#regions[position >>> PLACE_SHIFT];
    const segment = region?.segment;
    if (segment === undefined || segment.group !== group) return;
    const offset = region!.offsetOf(position);
    if (region!.hasImages) region!.words[(offset >>> 2) + IMAGE_ROOM]! &= ~IMAGE_DEAD;
    else if (unmarkDead(segment.dead, offset)) segment.deadCount--;
  }

  #remember(indexHash: number, position: number, previous: number): void {
    const entry = this.#undoCount++ * 3;
    if (entry === this.#undo.length) {
      const grown = new Int32Array(this.#undo.length * 2);
      grown.set(this.#undo);
      this.#undo = grown;
    }
    this.#undo[entry] = indexHash;
    this.#undo[entry + 1] = position;
    this.#undo[entry + 2] = previous;
  }
}
