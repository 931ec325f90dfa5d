/** Takes memory for one unit from the budget for large values and replies. The owner of the unit's work gives it back. */
import type { ByteBudget } from "../../base/memory/byte-budget.ts";
import { OUT_OF_MEMORY } from "../../base/reply-errors.ts";
import type { UnitWork } from "./interrupt.ts";

/** What admitLarge() needs of the store. */
export interface LargeHost {
  readonly work: UnitWork;
  readonly largeBytes: ByteBudget;
  readonly hasWaitedEnough: boolean;
  prepare<T>(start: () => Promise<T>, kind: string): T;
}

/** Interrupts the open unit until it holds the memory. A later run that needs more takes only the difference. */
export function admitLarge(store: LargeHost, bytes: number): void {
  const { largeBytes, work } = store;
  const hold = () => holdLarge(largeBytes, work, bytes).then(() => bytes);
  const held = store.hasWaitedEnough ? 0 : store.prepare(hold, "memory");
  if (bytes > held) forceLarge(largeBytes, work, bytes - held);
}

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
