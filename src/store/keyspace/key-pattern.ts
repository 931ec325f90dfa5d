/** A pattern during one page of a scan: the positions at which its keys can be, and the work that matching has taken. */
import { type HashSeed, orderHash } from "../../base/record/order-hash.ts";
import { hashInSpace, storedSlotOf } from "../../base/slots/database.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import type { Glob } from "../../base/text/glob.ts";
import type { KeySieve } from "../../lsm/keys/iterator.ts";
import { positionOf } from "../../lsm/keys/order-key.ts";

/** A page ends after this many steps of matching. */
const STEPS_MAX = 1 << 19;
/** Dropping a key takes about a tenth of the time of returning it, so a page may drop more keys than its count. */
const DROPS_PER_KEY = 8;
const DROPS_MIN = 4096;

export class KeyPattern implements KeySieve {
  readonly #glob: Glob;
  readonly #stepsMax: number;
  #dropsLeft: number;

  constructor(glob: Glob, count: number) {
    this.#glob = glob;
    this.#stepsMax = glob.steps + STEPS_MAX;
    this.#dropsLeft = Math.max(DROPS_MIN, count * DROPS_PER_KEY);
  }

  /** Whether the page has to end at the next position. */
  get isOverdue(): boolean {
    return this.#glob.steps > this.#stepsMax;
  }

  /** Whether the page should read no more. */
  get isSpent(): boolean {
    return this.#dropsLeft <= 0 || this.isOverdue;
  }

  matches(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#glob.matches(bytes, start, end);
  }

  drops(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.isOverdue || this.#glob.matches(bytes, start, end)) return false;
    this.#dropsLeft--;
    return true;
  }

  /** Returns the positions of all keys that can match: one for a literal, a slot for a literal hash tag, or else all. */
  placeIn(space: number, seed: HashSeed, slotHash: SlotHash): [start: number, end: number] {
    const { prefix, isWhole } = this.#glob.literalStart();
    const open = prefix.indexOf("{");
    const hasTag = open >= 0 && prefix.indexOf("}", open) > open + 1;
    if (!isWhole && !hasTag) return [0, Number.POSITIVE_INFINITY];
    const slot = storedSlotOf(space, prefix, 0, prefix.length, slotHash);
    if (!isWhole) return [positionOf(slot, 0), positionOf(slot + 1, 0)];
    const hash = hashInSpace(space, orderHash(prefix, 0, prefix.length, seed.low, seed.high));
    return [positionOf(slot, hash), positionOf(slot, hash) + 1];
  }
}
