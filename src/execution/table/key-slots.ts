/** Finds the key slot that all keys of a request have (base/slots/slot.ts). */

import { countWork } from "../../base/progress.ts";
import { keySlotOf, type SlotHash, slotOfKeySlot } from "../../base/slots/slot.ts";
import type { Request } from "../../resp/request.ts";
import { placesOfKeys } from "./command-keys.ts";
import { type CommandSpec, FLAG_MOVABLEKEYS, lastKeyOf } from "./command-table.ts";

/** The command has no key, or a key that is too large for any command. */
export const NO_SLOT = -1;
export const SEVERAL_SLOTS = -2;

/** Returns the common key slot of the arguments at these places. */
function keySlotOfPlaces(places: readonly number[], request: Request, hash: SlotHash): number {
  let slot = NO_SLOT;
  for (const at of places) {
    countWork(1);
    if (request.isLarge(at)) continue;
    const each = keySlotOf(request.bytes, request.starts[at]!, request.ends[at]!, hash);
    if (slot !== each && slot !== NO_SLOT) return SEVERAL_SLOTS;
    slot = each;
  }
  return slot;
}

/** Returns the common key slot of all keys of a request. Hot. */
export function keySlotOfKeys(spec: CommandSpec, request: Request, hash: SlotHash): number {
  if (spec.has(FLAG_MOVABLEKEYS))
    return keySlotOfPlaces(placesOfKeys(spec, request), request, hash);
  const last = Math.min(lastKeyOf(spec, request.count), request.count - 1);
  let slot = NO_SLOT;
  for (let at = spec.firstKey; at <= last; at += spec.keyStep) {
    countWork(1);
    const start = request.starts[at]!;
    if (start < 0) return NO_SLOT;
    const each = keySlotOf(request.bytes, start, request.ends[at]!, hash);
    if (slot !== each && slot !== NO_SLOT) return SEVERAL_SLOTS;
    slot = each;
  }
  return slot;
}

/** Returns the slot of that key slot. Keys of one slot give SEVERAL_SLOTS if their key slots differ. Hot. */
export function slotOfKeys(spec: CommandSpec, request: Request, hash: SlotHash): number {
  return slotOfKeySlot(keySlotOfKeys(spec, request, hash), hash);
}
