/**
 * The actions that this tab follows. They are kept across a reload, and their progress is read from the cluster:
 *
 *     a handover is done when its successor is the writer
 *     a slot has moved when its destination owns it; one that no open move names any more will not move
 *
 * Moves that were begun elsewhere are followed from the moment at which the page sees them.
 */
import { type Plan, type ShownMove, slotsLeft } from "../../../base/slots/slot-moves.ts";
import { addSlots, removeSlots } from "../../../base/slots/slot-ranges.ts";
import type { ActionCluster, ActionNode } from "../../api/actions-answers.ts";

/** A handover takes a fraction of a second. After this time the page says that it has not happened. */
const HANDOVER_MS_MAX = 15_000;
/** The list of moves and the owners of slots are read at different times. */
const GRACE_MS = 3000;

export type FollowedState = "running" | "done" | "incomplete";

export interface FollowedHandover {
  readonly successor: ActionNode;
  /** On the wall clock. */
  readonly begunMs: number;
  readonly state: FollowedState;
}

export interface FollowedMoves {
  readonly plan: Plan;
  readonly drainedId?: string | undefined;
  /** When an open move last named a slot that is left, on the wall clock. */
  readonly namedMs: number;
  readonly state: FollowedState;
  /** The slots that had not moved at the last look. */
  readonly leftCount: number;
}

export function advanceHandover(
  followed: FollowedHandover,
  { sets }: ActionCluster,
  nowMs: number,
): FollowedHandover {
  if (followed.state === "done") return followed;
  if (sets.some(({ writer }) => writer?.id === followed.successor.id))
    return { ...followed, state: "done" };
  return nowMs - followed.begunMs > HANDOVER_MS_MAX
    ? { ...followed, state: "incomplete" }
    : followed;
}

/** Returns one move for each pair of sets. A slot that both name goes where `added` sends it. */
function merge(plan: Plan, added: Plan): Plan {
  const taken = added.flatMap(({ slots }) => slots);
  const kept = plan.map((move) => ({ ...move, slots: removeSlots(move.slots, taken) }));
  const pairs = new Map<string, ShownMove>();
  for (const { source, destination, slots } of [...kept, ...added]) {
    const key = `${source} ${destination}`;
    pairs.set(key, { source, destination, slots: addSlots(pairs.get(key)?.slots ?? [], slots) });
  }
  return [...pairs.values()].filter(({ slots }) => slots.length > 0);
}

/** Adds moves that have just begun to those that are still running. */
export function beginMoves(
  followed: FollowedMoves | undefined,
  { plan, drainedId }: Pick<FollowedMoves, "plan" | "drainedId">,
  nowMs: number,
): FollowedMoves {
  const running = followed?.state === "running" ? followed : undefined;
  return {
    plan: merge(running?.plan ?? [], plan),
    drainedId: drainedId ?? running?.drainedId,
    namedMs: nowMs,
    state: "running",
    leftCount: 0,
  };
}

/** `open` has the undecided moves, as they were listed at `listedMs` or later. */
export function advanceMoves(
  followed: FollowedMoves | undefined,
  cluster: ActionCluster,
  { open, listedMs }: { readonly open: Plan; readonly listedMs: number },
): FollowedMoves | undefined {
  const isFresh = listedMs >= (followed?.namedMs ?? 0);
  const unfinished = isFresh ? open.filter((move) => slotsLeft([move], cluster).length > 0) : [];
  const next =
    unfinished.length > 0 ? beginMoves(followed, { plan: unfinished }, listedMs) : followed;
  if (next === undefined || next.state === "done") return next;
  const leftCount = slotsLeft(next.plan, cluster).length;
  if (leftCount === 0) return { ...next, leftCount, state: "done" };
  if (next.state === "incomplete") return next;
  return {
    ...next,
    leftCount,
    state: listedMs - next.namedMs > GRACE_MS ? "incomplete" : "running",
  };
}
