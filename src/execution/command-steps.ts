/**
 * Commands whose work within their unit may take long. Such a handler returns steps, and the unit can pause between two of them.
 *
 *     steps ─┬─ end in time
 *            ├─ late, in an ordinary unit ─► TAKES_LONG: the unit runs again from its start, held (scripts/long-command.ts)
 *            └─ late, in a held unit ──────► PAUSED: the next call of the handler continues the steps
 *
 * No data changes during a pause. The selected key and the open JSON document stay; anything else has to be opened again.
 * The steps write their reply after their last `yield`.
 */
import { assert } from "../base/assert.ts";
import type { Steps } from "../store/jobs/job.ts";
import { PAUSED, TAKES_LONG } from "./executor.ts";
import type { CommandContext, Handler } from "./handler.ts";

/** Returns undefined if it has replied without steps. */
export type SteppedHandler = (context: CommandContext) => Steps | undefined;

/** Counts from the first step of a batch, so the commands of a script or a pipeline share it. */
const AT_ONCE_MS_MAX = 20;
const NO_KEY = Buffer.alloc(0);

/** Called after the work of one step. Throws TAKES_LONG if the unit is not held, and should be. */
export function endStep({ client, server, store }: CommandContext): void {
  if (client.slices !== undefined) return;
  const nowMs = server.clock.monotonicMs();
  store.stepsEndMs ||= nowMs + AT_ONCE_MS_MAX;
  if (nowMs > store.stepsEndMs) throw TAKES_LONG;
}

function runSteps(context: CommandContext, steps: Steps): void {
  const { client, store, reply } = context;
  const start = reply.length;
  try {
    for (let step = steps.next(); step.done !== true; step = steps.next()) {
      if (typeof step.value === "function") step.value();
      assert(reply.length === start, "a reply comes after the last step");
      endStep(context);
      if (client.slices?.isDue() !== true) continue;
      client.slices.paused = { steps, takeUp: store.held.setSelectionAside() };
      throw PAUSED;
    }
  } catch (error) {
    if (error !== PAUSED) steps.return();
    throw error;
  }
}

export const inSteps =
  (handler: SteppedHandler): Handler =>
  (context) => {
    const { slices } = context.client;
    const paused = slices?.paused;
    if (slices !== undefined) {
      slices.paused = undefined;
      // A pause copies the selected key, and that of an earlier command may have been freed.
      if (paused === undefined) context.store.select(NO_KEY, 0, 0);
      else paused.takeUp();
    }
    const steps = paused?.steps ?? handler(context);
    if (steps !== undefined) runSteps(context, steps);
  };
