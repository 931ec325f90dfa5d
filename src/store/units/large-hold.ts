/** Takes memory for one unit from the budget for large values and replies. The owner of the unit's work gives it back. */
import type { ByteBudget } from "../../base/byte-budget.ts";
import { OUT_OF_MEMORY } from "../../base/reply-errors.ts";
import type { UnitWork } from "./interrupt.ts";

/** Waits until the memory is free. */
export async function holdLarge(budget: ByteBudget, work: UnitWork, bytes: number): Promise<void> {
  // A unit that already holds memory must not wait: the others may wait for that.
  if (work.heldBytes > 0) {
    forceLarge(budget, work, bytes);
    return;
  }
  if (bytes > budget.capacity) throw OUT_OF_MEMORY;
  await budget.acquire(bytes);
  work.heldBytes += bytes;
}

/** Takes the memory at once, if necessary beyond the budget. Throws a Refusal if it is too much. */
export function forceLarge(budget: ByteBudget, work: UnitWork, bytes: number): void {
  if (!budget.tryForce(bytes)) throw OUT_OF_MEMORY;
  work.heldBytes += bytes;
}
