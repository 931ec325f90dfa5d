/** The part of the data that an export takes: the keys that are in the named sets, and in the slots, and match the pattern. */

import { SLOT_COUNT, type SlotHash, slotOf } from "../../base/slots/slot.ts";
import { hasSlot, type SlotRange } from "../../base/slots/slot-ranges.ts";
import { Glob } from "../../base/text/glob.ts";
import { ExportError } from "./export-error.ts";

const ALL_SLOTS = [{ start: 0, end: SLOT_COUNT - 1 }];
const NAMED_SETS_MAX = 8;

/** Undefined selects all. */
export interface SelectionWish {
  /** Beginnings of ids, in lower case. */
  readonly set?: readonly string[] | undefined;
  readonly slots?: readonly SlotRange[] | undefined;
  readonly match?: string | undefined;
}

export class KeySelection {
  readonly wish: SelectionWish;
  readonly #glob: Glob | undefined;

  constructor(wish: SelectionWish) {
    this.wish = wish;
    this.#glob = wish.match === undefined ? undefined : new Glob(Buffer.from(wish.match));
  }

  /** REQUIRES: the key is of a set that is selected. */
  hasKey(key: Uint8Array, hash: SlotHash): boolean {
    const { slots } = this.wish;
    const glob = this.#glob;
    if (slots !== undefined && !hasSlot(slots, slotOf(key, 0, key.length, hash))) return false;
    return glob === undefined || glob.isEverything || glob.matches(key, 0, key.length);
  }

  /** Returns the slots in which selected keys can be. A pattern has one slot if it is a plain key, or has a {tag} before its first wildcard. */
  slotsBy(hash: SlotHash): readonly SlotRange[] {
    const { slots = ALL_SLOTS, match = "*" } = this.wish;
    const [start] = /^[^*?[\\]*/.exec(match)!;
    if (start !== match && !/^[^{]*\{[^}]+\}/.test(start)) return slots;
    const bytes = Buffer.from(start);
    const slot = slotOf(bytes, 0, bytes.length, hash);
    return hasSlot(slots, slot) ? [{ start: slot, end: slot }] : [];
  }

  /** Returns the named ones of `ids`; undefined if no set is named. Throws ExportError unless each name fits exactly one. */
  setsAmong(ids: readonly string[]): string[] | undefined {
    if (this.wish.set !== undefined && ids.length === 0)
      throw new ExportError(
        "--set is for a cluster, and this data has no replica sets: leave it out",
      );
    return this.wish.set?.map((name) => {
      const found = ids.filter((id) => id.startsWith(name));
      if (found.length === 1) return found[0]!;
      const known = found.length === 0 ? ids : found;
      const more = known.length > NAMED_SETS_MAX ? " and more" : "";
      throw new ExportError(
        `--set ${name} names ${found.length === 0 ? "no" : "more than one"} replica set: choose among ${known.slice(0, NAMED_SETS_MAX).join(", ")}${more}`,
      );
    });
  }
}
