/** Slots that move between replica sets, as the command line and the console read them from replies and follow them. */
import { parseRange, type SlotRange, slotCount, slotsOf } from "./slot-ranges.ts";

/** Sets by their ids. */
export interface Pair {
  readonly source: string;
  readonly destination: string;
}

export interface ShownMove extends Pair {
  readonly slots: readonly SlotRange[];
}

export type Plan = readonly ShownMove[];

/** A move that has not ended. Each has a document of its own. */
export interface OpenMove extends ShownMove {
  readonly id: string;
  /** MIGRATING, FREEZING: not decided. FLIPPED, ABORTED: decided, and about to be cleared away. */
  readonly state: string;
}

export interface PairProgress extends Pair {
  readonly total: number;
  readonly done: number;
}

interface Owners {
  readonly sets: readonly { readonly id: string; readonly slots: readonly SlotRange[] }[];
}

function rangesIn(text: unknown): SlotRange[] {
  return `${text}`.split(",").flatMap((word) => parseRange(word) ?? []);
}

/** Reads one row of the reply to CLUSTER MOVE, REBALANCE or DRAIN. */
export function shownMoveOf(row: unknown): ShownMove {
  const [source, destination, slots] = row as readonly unknown[];
  return { source: `${source}`, destination: `${destination}`, slots: rangesIn(slots) };
}

/** Reads one element of the reply to CLUSTER MOVES: names and values in turn. */
export function openMoveOf(element: unknown): OpenMove {
  const words = element as readonly unknown[];
  const field = (name: string) => `${words[words.indexOf(name) + 1]}`;
  const move = shownMoveOf(["source", "destination", "slots"].map(field));
  return { id: field("id"), ...move, state: field("state") };
}

export function isUndecided({ state }: OpenMove): boolean {
  return state === "MIGRATING" || state === "FREEZING";
}

export function countOf(plan: Plan): number {
  return plan.reduce((sum, { slots }) => sum + slotCount(slots), 0);
}

/** `100 slots`, `1 slot`. */
export function slotsPhrase(count: number): string {
  return `${count} slot${count === 1 ? "" : "s"}`;
}

/** Returns the slots of the plan that their destination does not own. */
export function slotsLeft(plan: Plan, { sets }: Owners): number[] {
  return plan.flatMap(({ destination, slots }) => {
    const owner = sets.find(({ id }) => id === destination);
    const owned = new Set(slotsOf(owner?.slots ?? []));
    return slotsOf(slots).filter((slot) => !owned.has(slot));
  });
}

export function planProgress(plan: Plan, owners: Owners): PairProgress[] {
  return plan.map((move) => {
    const total = slotCount(move.slots);
    const done = total - slotsLeft([move], owners).length;
    return { source: move.source, destination: move.destination, total, done };
  });
}
