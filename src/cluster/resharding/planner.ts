/**
 * Plans moves of slots so that each replica set gets its share. It moves as few slots as possible: only from sets that have
 * more than their share, and only to sets that have less.
 *
 *     shares: by weight, 1 by default; weight 0 drains a set. Slots that do not divide evenly stay with sets that have them.
 *
 * Each run of slots with one owner lengthens CLUSTER SLOTS. So a set takes slots next to its own, whole runs, and the ends of
 * two runs that meet. Many runs remain: a set that is added alone needs slots of many others, and only more moves could avoid that.
 */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { rangesOfSlots, type SlotRange, slotsOf } from "../../base/slots/slot-ranges.ts";

export interface PlannedSet {
  readonly id: string;
  readonly slots: readonly SlotRange[];
  /** Those of `slots` that are on their way to the set. They are the last that it gives. */
  readonly arriving?: readonly SlotRange[];
  readonly weight: number;
}

export interface PlannedMove {
  readonly source: string;
  readonly destination: string;
  readonly slots: readonly SlotRange[];
}

interface Share {
  readonly id: string;
  readonly slots: readonly number[];
  readonly arriving: readonly number[];
  /** The number of slots that the set has after the moves that are planned so far, and that it should have. */
  count: number;
  target: number;
}

/** Slots that one set could give to another. */
interface Piece extends SlotRange {
  readonly giver: Share;
  readonly cost: number;
}

/** Weights in the cost of a piece. Each outweighs all below it; last comes the length of the giver's run. */
const COST_OF_NEIGHBOUR = 2 * SLOT_COUNT;
const COST_OF_RUN = 5 * COST_OF_NEIGHBOUR;
const COST_OF_ARRIVING = 5 * COST_OF_RUN;

const byId = (a: { readonly id: string }, b: { readonly id: string }) => (a.id < b.id ? -1 : 1);

/** Returns undefined if all weights are 0, so that no set could have the slots. */
export function planShares(sets: readonly PlannedSet[]): PlannedMove[] | undefined {
  const shares = sharesOf(sets);
  return shares && movesBetween(shares);
}

/**
 * Sets of weight 0 give all of their slots away, and no other set gives any. The others get slots in proportion to those
 * they have, since operators may have chosen these numbers. A set without slots counts as an average one. Returns undefined
 * if all weights are 0.
 */
export function planDrain(sets: readonly PlannedSet[]): PlannedMove[] | undefined {
  const drained = sets.filter(({ weight }) => weight === 0).map(shareOf);
  const takers = sets.filter(({ weight }) => weight > 0).map(shareOf);
  if (takers.length === 0) return undefined;
  takers.sort(byId);
  const used = takers.filter(({ slots }) => slots.length > 0);
  const average = countSlots(used) / used.length || 1;
  const grown = ({ slots, target }: Share) => (target + 1) / (slots.length || average);
  for (const taker of takers) taker.target = taker.slots.length;
  for (let left = countSlots(drained); left > 0; left--)
    takers.reduce((best, each) => (grown(each) < grown(best) ? each : best)).target++;
  return movesBetween([...drained, ...takers]);
}

/** Plans moves of given slots to one set. Slots that the set already has, or that have no owner, are left out. */
export function planMove(
  sets: readonly Omit<PlannedSet, "weight">[],
  slots: readonly SlotRange[],
  destination: string,
): PlannedMove[] {
  const wanted = new Set(slotsOf(slots));
  return sets
    .filter(({ id }) => id !== destination)
    .map(({ id, slots: owned }) => ({
      source: id,
      destination,
      slots: rangesOfSlots(slotsOf(owned).filter((slot) => wanted.has(slot))),
    }))
    .filter(({ slots: found }) => found.length > 0);
}

function shareOf({ id, slots: ranges, arriving = [] }: PlannedSet): Share {
  const slots = slotsOf(ranges);
  return { id, slots, arriving: slotsOf(arriving), count: slots.length, target: 0 };
}

/** Fills the sets that have too few slots, one after the other, each time with the cheapest piece. */
function movesBetween(shares: readonly Share[]): PlannedMove[] {
  const owners: (Share | undefined)[] = new Array(SLOT_COUNT).fill(undefined);
  for (const share of shares) for (const slot of share.slots) owners[slot] = share;
  const before = [...owners];
  const arriving = new Set(shares.flatMap((share) => share.arriving));
  for (const taker of shares) {
    while (taker.count < taker.target) {
      const piece = cheapestPiece(owners, arriving, taker);
      // Documents of different times may show a slot in two sets, which have then counted it twice.
      if (piece === undefined) break;
      const { giver, start, end } = piece;
      owners.fill(taker, start, end + 1);
      giver.count -= end - start + 1;
      taker.count += end - start + 1;
    }
  }
  return shares.flatMap((source) => {
    const given = Map.groupBy(
      source.slots.filter((slot) => before[slot] === source),
      (slot) => owners[slot],
    );
    return shares
      .filter((destination) => destination !== source && given.has(destination))
      .map((destination) => ({
        source: source.id,
        destination: destination.id,
        slots: rangesOfSlots(given.get(destination)!),
      }));
  });
}

/** Compares both ends of each run that a set can give of. */
function cheapestPiece(
  owners: readonly (Share | undefined)[],
  arriving: ReadonlySet<number>,
  taker: Share,
): Piece | undefined {
  let best: Piece | undefined;
  for (let first = 0, last = 0; first < SLOT_COUNT; first = ++last) {
    const giver = owners[first];
    if (giver === undefined || giver.count <= giver.target) continue;
    const isArriving = arriving.has(first);
    while (owners[last + 1] === giver && arriving.has(last + 1) === isArriving) last++;
    const runLength = last - first + 1;
    const length = Math.min(runLength, giver.count - giver.target, taker.target - taker.count);
    for (const start of [last - length + 1, first]) {
      const cost =
        (isArriving ? COST_OF_ARRIVING : 0) +
        costOfBorder(owners[start - 1], giver, taker) +
        costOfBorder(owners[start + length], giver, taker) +
        runLength;
      if (best === undefined || cost < best.cost)
        best = { giver, start, end: start + length - 1, cost };
    }
  }
  return best;
}

function costOfBorder(neighbour: Share | undefined, giver: Share, taker: Share): number {
  if (neighbour === giver) return COST_OF_RUN;
  if (neighbour === taker) return -COST_OF_RUN;
  if (neighbour === undefined) return 0;
  // A neighbour with too many slots can give the next piece. One with too few may want this one.
  return COST_OF_NEIGHBOUR * Math.sign(neighbour.target - neighbour.count);
}

function countSlots(shares: readonly Share[]): number {
  return shares.reduce((sum, { slots }) => sum + slots.length, 0);
}

function sharesOf(sets: readonly PlannedSet[]): Share[] | undefined {
  const sorted = [...sets].sort(byId);
  const weights = sorted.reduce((sum, { weight }) => sum + weight, 0);
  if (weights === 0) return undefined;
  const shares = sorted.map(shareOf);
  const total = countSlots(shares);
  const exact = sorted.map(({ weight }) => (total * weight) / weights);
  const targets = exact.map(Math.floor);
  const runs = shares.map(({ slots }) => rangesOfSlots(slots).length);
  let rest = total - targets.reduce((sum, target) => sum + target, 0);
  // The remaining slots go first to sets that have them already, then to those that lost most by rounding, then to those
  // with the fewest runs. Sets that lost nothing get none.
  const order = sorted
    .map((_, index) => index)
    .filter((index) => exact[index]! > targets[index]!)
    .sort((a, b) => {
      const excess = (index: number) => (shares[index]!.count > targets[index]! ? 1 : 0);
      const lost = (index: number) => exact[index]! - targets[index]!;
      return excess(b) - excess(a) || lost(b) - lost(a) || runs[a]! - runs[b]! || a - b;
    });
  for (let at = 0; rest > 0; at = (at + 1) % order.length, rest--) targets[order[at]!]!++;
  return shares.map((share, index) => ({ ...share, target: targets[index]! }));
}
