/** Changes the slots of restored sets: ends the moves that a cut has left open, and copies the slots of one set into another. */
import { stoppedAt } from "../../base/clock.ts";
import { hasAll, hasNone, rangeText, type SlotRange } from "../../base/slots/slot-ranges.ts";
import { NO_CHAIN } from "../../store/log/slot-moves.ts";
import { recordBytesOf } from "../../store/slots/slot-records.ts";
import type { Store } from "../../store/store.ts";
import type { CutSet } from "./cluster-plan.ts";
import { RestoreError } from "./restore-error.ts";
import { type RestoredPlace, withRestoredStore } from "./restored-store.ts";

/** A piece is one unit, of at most this share of the largest one. */
const PIECE_SHARE = 1 / 4;

/** Names the import of a set's copy. A restore that continues with another cut takes nothing of the earlier one. */
function copyIdOf({ point: { set, line, index }, slots }: CutSet): string {
  return `${set} ${line} ${index} ${Bun.hash.xxHash64(JSON.stringify(slots))}`;
}

/** Opens a set whose files are restored, ends its moves, and runs `action`. See withRestoredStore() and endMoves(). */
export function withCutStore(
  place: RestoredPlace,
  { point, slots }: CutSet,
  copied: readonly CutSet[] = [],
  action?: (store: Store) => Promise<void>,
): Promise<void> {
  return withRestoredStore(
    { ...place, clock: stoppedAt(place.clock, point.timeMs ?? 0) },
    async (store) => {
      await endMoves(store, slots, copied);
      await action?.(store);
    },
  );
}

/**
 * Ends all moves, so that the set has exactly `owned`: it thaws those slots, and drops the others. The imports of `copied` stay.
 * A second call changes nothing. Throws RestoreError if the log contradicts the cut.
 */
async function endMoves(
  { slots: data }: Store,
  owned: readonly SlotRange[],
  copied: readonly CutSet[],
): Promise<void> {
  for (const { kind, id, slots } of data.moves.all) {
    if (copied.some((set) => copyIdOf(set) === id)) continue;
    const isKept = kind === "frozen" && hasAll(owned, slots);
    if (!isKept && !hasNone(owned, slots))
      throw new RestoreError(
        `the backup lists slots ${slots.map(rangeText).join(", ")} for a replica set whose log does not have them: check it with dkv backup verify, and restore another moment`,
      );
    if (kind !== "left") await data.end(id, !isKept);
  }
}

/** Returns true if copySlots() has copied all of that set, and openCopies() has not run. */
export function hasCopy({ slots }: Store, set: CutSet): boolean {
  return slots.moves.importing(copyIdOf(set))?.sourceClockMs !== undefined;
}

/** Copies the keys of a set's slots as a move does, from the start. They stay hidden until openCopies(). */
export async function copySlots(
  source: Store,
  target: Store,
  set: CutSet,
  onPiece: (bytes: number) => void,
): Promise<void> {
  const id = copyIdOf(set);
  const { slots } = set;
  const snapshot = source.slots.snapshot(slots, undefined);
  await target.slots.begin(id, slots);
  for (let number = 0, isLast = false; !isLast; number++) {
    const { records, search, next } = await snapshot.next(target.log.unitBytesMax * PIECE_SHARE);
    isLast = next === undefined;
    await target.slots.importPiece(id, {
      number,
      before: target.slots.moves.importing(id)?.chain ?? NO_CHAIN,
      records: recordBytesOf(records),
      resume: { phase: "log", index: 0, skip: 0 },
      sourceClockMs: isLast ? source.log.clockMs : undefined,
      format: source.log.format,
      search,
    });
    onPiece(records.length);
    await target.nextTurn();
  }
}

/** Shows the keys of all copies. */
export async function openCopies({ slots: data }: Store): Promise<void> {
  for (const { kind, id } of data.moves.all) if (kind === "importing") await data.end(id, false);
}
