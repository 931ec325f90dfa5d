/** Finds the slot that all keys of a request have. */
import { slotOf } from "../../base/slot.ts";
import type { Request } from "../../resp/request.ts";
import { placesOfKeys } from "./command-keys.ts";
import { type CommandSpec, FLAG_MOVABLEKEYS, lastKeyOf } from "./command-table.ts";

/** The command has no key, or a key that is too large for any command. */
export const NO_SLOT = -1;
export const SEVERAL_SLOTS = -2;

/** Returns the common slot of the arguments at these places. */
function slotOfPlaces(places: readonly number[], request: Request): number {
  const slots = places
    .filter((at) => request.starts[at]! >= 0)
    .map((at) => slotOf(request.bytes, request.starts[at]!, request.ends[at]!));
  const [first = NO_SLOT] = slots;
  return slots.every((slot) => slot === first) ? first : SEVERAL_SLOTS;
}

/** Returns the common slot of all keys of a request. Hot. */
export function slotOfKeys(spec: CommandSpec, request: Request): number {
  if (spec.has(FLAG_MOVABLEKEYS)) return slotOfPlaces(placesOfKeys(spec, request), request);
  const last = Math.min(lastKeyOf(spec, request.count), request.count - 1);
  let slot = NO_SLOT;
  for (let at = spec.firstKey; at <= last; at += spec.keyStep) {
    const start = request.starts[at]!;
    if (start < 0) return NO_SLOT;
    const each = slotOf(request.bytes, start, request.ends[at]!);
    if (slot !== each && slot !== NO_SLOT) return SEVERAL_SLOTS;
    slot = each;
  }
  return slot;
}
