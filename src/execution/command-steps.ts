/**
 * The way in which a handler takes turns: it returns steps, and its unit can pause between two of them.
 *
 *     steps ─┬─ end in time
 *            ├─ late, in an ordinary unit ─► TAKES_LONG: the unit runs again from its start, held (scripts/long-command.ts)
 *            └─ late, in a held unit ──────► PAUSED: the next call of the command continues the steps
 *
 * No data changes during a pause. The selected key and the open JSON document stay; anything else has to be opened again.
 * The steps write at most the header of their reply before their last `yield`.
 */
import { assert } from "../base/assert.ts";
import { showProgress } from "../base/progress.ts";
import type { Steps } from "../store/jobs/job.ts";
import { Interrupt } from "../store/units/interrupt.ts";
import type { UnitSlices } from "./client.ts";
import type { CommandContext, Handler, HandlerResult } from "./handler.ts";

/** The command runs again from its start, in slices of a held unit (scripts/long-command.ts). */
export const TAKES_LONG = new Interrupt("the command continues in slices");
/** A command of a held unit continues in the next slice, and nothing is taken back. */
export const PAUSED = new Interrupt("the command pauses");

/** Counts from the first step of a batch, so the commands of a script or a pipeline share it. */
const AT_ONCE_MS_MAX = 20;
const NO_KEY = Buffer.alloc(0);

/** Called after the work of one step. Throws TAKES_LONG if the unit is not held, and should be. */
export function endStep({ client, server, store }: CommandContext): void {
  showProgress();
  if (client.slices !== undefined) return;
  const nowMs = server.clock.monotonicMs();
  store.stepsEndMs ||= nowMs + AT_ONCE_MS_MAX;
  if (nowMs > store.stepsEndMs) throw TAKES_LONG;
}

/** `start`: where the command's reply begins. */
export function runSteps(context: CommandContext, steps: Steps, start: number): void {
  const { client, store, reply } = context;
  const pieceCount = reply.pieces.length;
  try {
    for (let step = steps.next(); step.done !== true; step = steps.next()) {
      if (typeof step.value === "function") step.value();
      assert(reply.pieces.length === pieceCount, "a long reply comes after the last step");
      endStep(context);
      if (client.slices?.isDue() !== true) continue;
      const header = Buffer.from(reply.buffer.subarray(start, reply.length));
      reply.length = start;
      client.slices.paused = { steps, header, takeUp: store.held.setSelectionAside() };
      throw PAUSED;
    }
  } catch (error) {
    if (error !== PAUSED) steps.return();
    throw error;
  }
}

/** Calls a handler within a held unit, or returns the steps of the command that has paused. */
export function callHeld(
  context: CommandContext,
  handler: Handler,
  slices: UnitSlices,
): HandlerResult {
  const { paused } = slices;
  if (paused === undefined) {
    // A pause copies the selected key, and that of an earlier command may have been freed.
    context.store.select(NO_KEY, 0, 0);
    return handler(context);
  }
  slices.paused = undefined;
  paused.takeUp();
  context.reply.raw(paused.header);
  return paused.steps;
}
