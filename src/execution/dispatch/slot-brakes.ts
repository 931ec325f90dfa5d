/** Finds the brake that a command has to wait for: it may write slots whose move has fallen behind. */
import { type SlotHash, slotOf } from "../../base/slots/slot.ts";
import { hasSlot } from "../../base/slots/slot-ranges.ts";
import type { Request } from "../../resp/request.ts";
import type { SlotBrake } from "../../store/slots/slot-data.ts";
import type { RunningClient } from "../handler.ts";
import { placesOfKeys } from "../table/command-keys.ts";
import type { CommandSpec } from "../table/command-table.ts";

/** Returns undefined if the client's command may run now. The commands of a transaction wait together, at EXEC. */
export function brakeFor(
  brakes: readonly SlotBrake[],
  { transaction, request }: Pick<RunningClient, "transaction" | "request">,
  spec: CommandSpec,
  hash: SlotHash,
): SlotBrake | undefined {
  if (transaction === undefined) return brakes.find((brake) => holds(brake, spec, request, hash));
  if (spec.name !== "exec") return undefined;
  for (const [index, queued] of transaction.requests.entries()) {
    const found = brakes.find((brake) => holds(brake, transaction.specs[index]!, queued, hash));
    if (found !== undefined) return found;
  }
  return undefined;
}

function holds(brake: SlotBrake, spec: CommandSpec, request: Request, hash: SlotHash): boolean {
  if (!spec.mayWrite) return false;
  if (spec.isScript && brake.holdsScripts) return true;
  const { bytes, starts, ends } = request;
  return placesOfKeys(spec, request).some(
    (at) => starts[at]! >= 0 && hasSlot(brake.slots, slotOf(bytes, starts[at]!, ends[at]!, hash)),
  );
}
