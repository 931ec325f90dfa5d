/**
 * Decides the owner of each slot from the best log of each set. A move leaves these marks there (store/log/slot-moves.ts):
 *
 *     source        no mark ──────────────► frozen ─────────────────┬─► left      if aborted: no mark
 *     destination   no mark ─► importing ───────────► complete ─────┴─► no mark   if aborted: left
 *
 * 1. A set without a mark owns the slot if it has keys there, or if a document has ever listed the slot for it: it could not have
 *    lost the slot without a mark. Any frozen or complete copy in another set is then left over from a decided move.
 * 2. Frozen and importing in the same move: neither set has served the slot since the freeze, so the source has everything. The
 *    destination gets the slots only if it is complete and a kept document shows the flip.
 * 3. Frozen or complete alone: the other side has ended the move. It has deleted its keys, and then this copy is the only one. Or it
 *    has kept the slots, and is found by 1, since a writer keeps its set's document before it ends a move. Without such documents,
 *    a set that has since deleted the slots' last key looks like a bystander: that is a doubt.
 * 4. A slot that is left has no keys anywhere. Any set without a mark can own it.
 *
 * The slots of one move are decided together, since both sides end a move as a whole.
 */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import {
  hasAll,
  hasNone,
  hasSlot,
  rangesOfSlots,
  rangesWhere,
  rangeText,
  removeSlots,
  type SlotRange,
  slotsOf,
} from "../../base/slots/slot-ranges.ts";
import type { SlotMove } from "../../store/log/slot-moves.ts";
import type { FoundSet } from "./found-set.ts";
import { shortName, type Verdict } from "./verdict.ts";

/** A move that a log shows as under way. */
export interface EndedMove {
  readonly slots: readonly SlotRange[];
  /** The set that has its first slot from now on. */
  readonly owner: string;
}

export interface SlotOwners {
  readonly slots: ReadonlyMap<FoundSet, SlotRange[]>;
  readonly moves: readonly EndedMove[];
}

/** All keys of some slots, as of their freeze. */
interface HeldCopy {
  readonly set: FoundSet;
  readonly move: SlotMove;
  /** True if the other side's log has the move, too. */
  readonly isPaired: boolean;
}

/** By slot. */
type Owners = (FoundSet | undefined)[];

export function decideOwners(
  sets: readonly FoundSet[],
  hasLostSet: boolean,
  verdict: Verdict,
): SlotOwners {
  const copies = heldCopies(sets);
  const owners = openOwners(sets, copies, verdict);
  for (const copy of copies) {
    if (!copy.isPaired && isOutdated(copy, { sets, copies, owners, hasLostSet }, verdict)) continue;
    const slots = slotsOf(copy.move.slots);
    const rival = slots.map((slot) => owners[slot]).find(Boolean);
    if (rival === undefined) for (const slot of slots) owners[slot] = copy.set;
    else reportRivals(copy.move.slots, [rival, copy.set], verdict);
  }
  if (!verdict.isRefused && sets.length > 0) giveEmptySlots(sets, owners, hasLostSet, verdict);
  const open = sets.flatMap(({ best }) => best.slotMoves).filter(({ kind }) => kind !== "left");
  return {
    slots: new Map(sets.map((set) => [set, rangesWhere((slot) => owners[slot] === set)])),
    moves: [...new Map(open.map(({ id, slots }) => [id, slots])).values()].map((slots) => ({
      slots,
      owner: owners[slots[0]!.start]?.id ?? "",
    })),
  };
}

function markedSlots({ best }: FoundSet): SlotRange[] {
  return best.slotMoves.flatMap(({ slots }) => slots);
}

function isComplete(move: SlotMove): boolean {
  return move.kind === "importing" && move.sourceClockMs !== undefined;
}

function slotsText(slots: readonly SlotRange[]): string {
  return `slots ${slots.map(rangeText).join(" ")}`;
}

/** Rule 2. Returns at most one copy for each move: paired ones first, then those whose set's document lists the slots. */
function heldCopies(sets: readonly FoundSet[]): HeldCopy[] {
  const sides = sets.flatMap((set) =>
    set.best.slotMoves.filter(({ kind }) => kind !== "left").map((move) => ({ set, move })),
  );
  const lists = ({ set, move }: (typeof sides)[number]) => hasAll(set.listedSlots, move.slots);
  const copies = [...Map.groupBy(sides, ({ move }) => move.id).values()].flatMap((both) => {
    const source = both.find(({ move }) => move.kind === "frozen");
    const destination = both.find(({ move }) => isComplete(move));
    const isFlipped =
      source === undefined ||
      (source.set.isListCurrent && !lists(source)) ||
      (destination?.set.isListCurrent === true && lists(destination));
    const side = (isFlipped ? destination : undefined) ?? source;
    return side === undefined ? [] : [{ ...side, isPaired: both.length > 1 }];
  });
  const rank = (copy: HeldCopy) => 2 * Number(copy.isPaired) + Number(lists(copy));
  return copies.sort((a, b) => rank(b) - rank(a));
}

/** Rule 1. */
function openOwners(
  sets: readonly FoundSet[],
  copies: readonly HeldCopy[],
  verdict: Verdict,
): Owners {
  const held = copies.flatMap(({ move }) => move.slots);
  const holders = Array.from({ length: SLOT_COUNT }, (): FoundSet[] => []);
  for (const set of sets) {
    // A log that has lost its end may have lost the import, too. The other side's copy is better than nothing.
    const listed = set.mayHaveLost ? removeSlots(set.listedSlots, held) : set.listedSlots;
    const open = removeSlots([...listed, ...set.best.slotsWithKeys], markedSlots(set));
    for (const slot of slotsOf(open)) holders[slot]!.push(set);
  }
  for (const [slot, each] of holders.entries()) {
    const rank = ({ best, listedSlots }: FoundSet) =>
      2 * Number(hasSlot(best.slotsWithKeys, slot)) + Number(hasSlot(listedSlots, slot));
    each.sort((a, b) => rank(b) - rank(a));
  }
  const disputed = [...holders.keys()].filter((slot) => holders[slot]!.length > 1);
  const rivalsOf = (slot: number) => holders[slot]!.map(({ id }) => id).join();
  for (const slots of Map.groupBy(disputed, rivalsOf).values())
    reportRivals(rangesOfSlots(slots), holders[slots[0]!]!, verdict);
  return holders.map(([first]) => first);
}

function reportRivals(
  slots: readonly SlotRange[],
  rivals: readonly FoundSet[],
  verdict: Verdict,
): void {
  const names = rivals.map(({ id, best }) => `${shortName(id)} at ${verdict.nameOf(best.node.id)}`);
  verdict.doubt(
    `${slotsText(slots)} have two owners: replica sets ${names.join(" and ")}`,
    "One of them has an outdated log. Start the missing nodes of both sets, and stop nodes that run from an old copy of a directory. To keep the first set's keys and give up the other's: --takeover",
  );
}

interface Situation {
  readonly sets: readonly FoundSet[];
  readonly copies: readonly HeldCopy[];
  readonly owners: Owners;
  readonly hasLostSet: boolean;
}

/** Rule 3. Returns true if the other side of the move has kept the slots. */
function isOutdated(copy: HeldCopy, situation: Situation, verdict: Verdict): boolean {
  const { sets, copies, owners, hasLostSet } = situation;
  const { slots } = copy.move;
  const isOpenElsewhere = slotsOf(slots).some((slot) => {
    const owner = owners[slot];
    return owner !== undefined && !hasSlot(markedSlots(owner), slot);
  });
  if (isOpenElsewhere) return true;
  if (copies.some(({ move, isPaired }) => isPaired && !hasNone(move.slots, slots))) return true;
  if (hasLostSet || sets.some(({ mayHaveLost }) => mayHaveLost)) return false;
  const others = sets.filter((set) => set !== copy.set);
  const suspects = others.filter((set) => !set.isListCurrent && hasNone(markedSlots(set), slots));
  if (suspects.length === 0) return false;
  // A side that has deleted its keys has a mark on all slots.
  if (!others.some((set) => hasAll(markedSlots(set), slots))) return true;
  verdict.doubt(
    `${slotsText(slots)} were being moved, and no kept document shows the outcome: replica set ${shortName(copy.set.id)} has their keys, which clients may since have deleted in ${suspects.map(({ id }) => shortName(id)).join(" or ")}`,
    "No key is lost by keeping them, but deleted ones may return. To keep them: --takeover",
  );
  return false;
}

/** Rule 4. A cluster that has never moved a slot gets its first layout again. */
function giveEmptySlots(
  sets: readonly FoundSet[],
  owners: Owners,
  hasLostSet: boolean,
  verdict: Verdict,
): void {
  const empty = rangesWhere((slot) => owners[slot] === undefined);
  if (empty.length === 0) return;
  if (!hasLostSet && sets.every(({ isListCurrent }) => isListCurrent))
    verdict.doubt(
      `no replica set has ${slotsText(empty)}, so a set is missing of which no node knows`,
      "Start its nodes. If they are gone for good, restore the backup, or give up these keys: --takeover",
    );
  const staying = sets.filter(({ isDraining }) => !isDraining);
  const marks = new Map(sets.map((set) => [set, markedSlots(set)]));
  for (const slot of slotsOf(empty)) {
    const first = staying[Math.ceil(((slot + 1) * staying.length) / SLOT_COUNT) - 1];
    const choice = [...(first === undefined ? [] : [first]), ...staying, ...sets];
    owners[slot] = choice.find((set) => !hasSlot(marks.get(set)!, slot));
  }
  const stranded = rangesWhere((slot) => owners[slot] === undefined);
  if (stranded.length > 0)
    verdict.refuse(
      `all replica sets that answer have given ${slotsText(stranded)} away, and cannot take them back without their owner`,
      "Start a node of the set that has them. If all are gone for good, restore the backup, or copy the other keys into a new cluster with `dkv export` and `dkv import`.",
    );
}
