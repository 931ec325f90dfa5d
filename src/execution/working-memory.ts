/**
 * Working memory of a command that takes several turns. It comes out of the budget for large values, which all clients share,
 * in addition to the memory for arguments, copied values and the reply.
 */
import { forceLarge, holdLarge } from "../store/units/large-hold.ts";
import type { CommandContext } from "./handler.ts";

/** Interrupts the unit until it holds `bytes`, or the whole budget if that is less. They are given back after the command. */
export function admitWork({ server, store, client }: CommandContext, bytes: number): void {
  const { largeBytes } = server;
  const held = Math.min(Math.ceil(bytes), largeBytes.capacity);
  if (store.hasWaitedEnough) forceLarge(largeBytes, client.work, held);
  else store.prepare(() => holdLarge(largeBytes, client.work, held), `work ${held}`);
}
