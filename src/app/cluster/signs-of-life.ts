/**
 * Turns the progress of a long step (base/progress.ts) into heartbeats. Those end after BUSY_MS_MAX, since the step may be an endless
 * loop. So a command is refused before that, and its writer keeps the role.
 */
import type { Clock } from "../../base/clock.ts";
import { watchProgress } from "../../base/progress.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { BUSY_MS_MAX } from "../../cluster/transport/transport-limits.ts";

const SIGN_MS = 10;
/** A longer time without progress was a pause of the process, and not the command's work. */
const GAP_MS_MAX = 1000;
/** Leaves time to take the unit back, and to answer a node that has forwarded it. */
const STEP_MS_MAX = BUSY_MS_MAX - 5000;
const TOO_LONG = new Refusal(
  `ERR the command has stopped the primary for ${STEP_MS_MAX / 1000} seconds, and nothing was written: divide its work`,
);

interface BusyNode {
  /** Sends the heartbeats and pings that are due. */
  showLife(willPause: boolean): void;
  /** Grows with work of which a turn cannot have an endless amount, such as the commands of clients. */
  doneCount(): number;
  /** Begins BUSY_MS_MAX again. */
  renew(): void;
  /** Tells the running unit from others. */
  work(): object;
  refuseStep(refusal: Refusal): void;
}

/** Returns the function that ends the signs. */
export function giveSignsOfLife(
  clock: Pick<Clock, "monotonicMs" | "immediate">,
  node: BusyNode,
): () => void {
  let signMs = 0;
  let stepMs = 0;
  let doneCount = 0;
  /** The work that had the last sign; undefined once its turn is over. */
  let work: object | undefined;
  const endTurn = (): void => {
    work = undefined;
  };
  return watchProgress((willPause) => {
    const gapMs = clock.monotonicMs() - signMs;
    if (gapMs < SIGN_MS && !willPause) return;
    signMs += gapMs;
    const hasAdvanced = node.doneCount() !== doneCount;
    doneCount = node.doneCount();
    if (hasAdvanced) node.renew();
    node.showLife(willPause);
    if (work === undefined) clock.immediate(endTurn);
    stepMs = work === node.work() && !hasAdvanced ? stepMs + Math.min(gapMs, GAP_MS_MAX) : 0;
    work = node.work();
    if (stepMs < STEP_MS_MAX) return;
    stepMs = 0;
    node.refuseStep(TOO_LONG);
  });
}
