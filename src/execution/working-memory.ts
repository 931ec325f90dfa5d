/**
 * Working memory of a command that takes several turns. It comes out of the account,
 * in addition to the memory for arguments, copied values and the reply.
 */
import { admitLarge } from "../store/units/large-hold.ts";
import type { CommandContext } from "./handler.ts";

/** Interrupts the unit until it holds `bytes`, or a portion of the account if that is less. They are given back after the command. */
export function admitWork({ store }: CommandContext, bytes: number): void {
  admitLarge(store, Math.min(Math.ceil(bytes), store.account.portionBytes));
}
