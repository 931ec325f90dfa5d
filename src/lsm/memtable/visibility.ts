/**
 * Decides which positions of the memtable still count.
 *
 * A position whose region is gone, or that lies before `floor` (a deletion of all keys) or before the floor of its slot (a deletion
 * of slots), is stale: lookups pass over it, inserts reuse it, and `sweep` removes it long before positions wrap. A floor goes with
 * its segment: everything before it is no longer resident either. A dirty image counts as lying where its last patch does.
 *
 * Hot: isStale, isVisible and matches.
 */
import { equalBytes, equalWords } from "../../base/bytes/bytes.ts";
import { keyStartAt, slotAt } from "../../base/record/record.ts";
import type { KeyQuery } from "../keys/order-key.ts";
import type { MemorySegment, Regions } from "./memory-segment.ts";
import type { IndexedRecords } from "./position-index.ts";
import { PLACE_SHIFT } from "./region.ts";
import { SlotFloors } from "./slot-floors.ts";

export class Visibility implements IndexedRecords {
  readonly #regions: Regions;
  #floor = 0;
  #hasFloor = false;
  readonly #slotFloors = new SlotFloors();
  /** True while a deletion may still be undone: hidden records keep their entries. */
  #mayUnhide = false;

  constructor(regions: Regions) {
    this.#regions = regions;
  }

  /** Hides everything written before `position`: all keys were deleted. Returns what undoes it. */
  hideBefore(position: number): () => void {
    this.#mayUnhide = true;
    const floor = this.#floor;
    const hasFloor = this.#hasFloor;
    this.#floor = position;
    this.#hasFloor = true;
    return () => {
      this.#floor = floor;
      this.#hasFloor = hasFloor;
    };
  }

  /** The same for the records of slots [startSlot, endSlot). */
  hideSlotsBefore(startSlot: number, endSlot: number, position: number): () => void {
    this.#mayUnhide = true;
    return this.#slotFloors.raise(startSlot, endSlot, position);
  }

  /** Called when no deletion so far can be undone any more. */
  settle(): void {
    this.#mayUnhide = false;
  }

  /** Called before `segment` leaves the regions. */
  dropFloorsIn(segment: MemorySegment): void {
    // Positions are compared within half of their range: a floor must not outlive what it hides.
    const isThere = (floor: number) => this.#regions[floor >>> PLACE_SHIFT]!.segment === segment;
    if (this.#hasFloor && isThere(this.#floor)) this.#hasFloor = false;
    this.#slotFloors.drop(isThere);
  }

  isStale(position: number): boolean {
    if (this.#regions[position >>> PLACE_SHIFT] === undefined) return true;
    if (!this.#hasFloor && this.#slotFloors.isEmpty) return false;
    return !this.#mayUnhide && this.#isHidden(position);
  }

  /** Whether the region of `position` is resident, and no deletion hides its record. */
  isVisible(position: number): boolean {
    if (this.#regions[position >>> PLACE_SHIFT] === undefined) return false;
    return (!this.#hasFloor && this.#slotFloors.isEmpty) || !this.#isHidden(position);
  }

  #isHidden(position: number): boolean {
    const region = this.#regions[position >>> PLACE_SHIFT]!;
    const logged = region.loggedAt(position);
    if (logged === 0) return false;
    if (this.#hasFloor && ((logged - this.#floor) | 0) < 0) return true;
    if (this.#slotFloors.isEmpty) return false;
    return this.#slotFloors.hides(slotAt(region.words, region.offsetOf(position)), logged);
  }

  matches(position: number, query: KeyQuery): boolean {
    if (!this.isVisible(position)) return false;
    const region = this.#regions[position >>> PLACE_SHIFT]!;
    const offset = region.offsetOf(position);
    const words = region.words;
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    if (words[(offset >>> 2) + 3] !== (keyBytes | (subKeyBytes << 16))) return false;
    const keyStart = keyStartAt(words, offset);
    if (!equalWords(words, keyStart, query.bytes, query.keyStart, keyBytes)) return false;
    return (
      subKeyBytes === 0 ||
      equalBytes(region.bytes, keyStart + keyBytes, query.subBytes, query.subKeyStart, subKeyBytes)
    );
  }
}
