/** Takes memory for one unit from the account. The owner of the unit's work gives it back. */
import type { MemoryAccount } from "../../base/memory/memory-account.ts";
import { OUT_OF_MEMORY } from "../../base/reply-errors.ts";
import type { UnitWork } from "./interrupt.ts";

/** What admitLarge() needs of the store. */
export interface LargeHost {
  readonly work: UnitWork;
  readonly account: MemoryAccount;
  readonly hasWaitedEnough: boolean;
  prepare<T>(start: () => Promise<T>, kind: string): T;
}

/** Interrupts the open unit until it holds the memory. A later run that needs more takes only the difference. */
export function admitLarge(store: LargeHost, bytes: number): void {
  const { account, work } = store;
  if (bytes > account.portionBytes && work.heldBytes === 0) throw OUT_OF_MEMORY;
  const hold = () => holdLarge(account, work, bytes).then(() => bytes);
  const held = store.hasWaitedEnough ? 0 : store.prepare(hold, "memory");
  if (bytes > held) takeLarge(account, work, bytes - held);
}

/** Waits until the memory is free. Throws a Refusal if it is too much for one request. */
export async function holdLarge(
  account: MemoryAccount,
  work: UnitWork,
  bytes: number,
): Promise<void> {
  if (!account.couldFit(work, bytes)) throw OUT_OF_MEMORY;
  await account.take(work, bytes);
}

/** Takes memory for the current run of a unit. If there is none, the unit runs again once it may overdraw. */
export function takeLarge(account: MemoryAccount, work: UnitWork, bytes: number): void {
  if (!account.couldFit(work, bytes)) throw OUT_OF_MEMORY;
  if (account.tryTake(work, bytes)) return;
  const leastBytes = 2 * (work.heldBytes + bytes);
  const wait = (): Promise<void> => {
    work.atEnd(() => {
      if (!account.cancel(work)) account.give(work, Math.min(1, work.heldBytes));
    });
    return account.takeOverdraft(work, leastBytes);
  };
  throw work.postponeForMemory(wait);
}
