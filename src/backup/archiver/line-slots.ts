/**
 * A restore learns a set's slots from a base and from the steps of moves after it. `dkv cluster recover` gives away the slots of a lost
 * set without such a step. A line that continued then would have keys of slots that no restore takes for the set's own.
 */
import { addSlots, type SlotRange } from "../../base/slots/slot-ranges.ts";
import { moveStepsOf, readLineCatalog } from "../repository/catalog.ts";
import type { LineRef } from "../repository/names.ts";
import { ignoreDamage, type Repository } from "../repository/repository.ts";

/** Returns the slots that the line's newest base or a later move names; undefined without a base, or after damage. */
export async function slotsNamedBy(
  repository: Repository,
  line: LineRef,
): Promise<SlotRange[] | undefined> {
  const base = (await repository.bases(line)).at(-1);
  const slots = base && (await repository.readBaseObject(base).catch(ignoreDamage))?.slots;
  if (slots === undefined) return undefined;
  const catalog = await readLineCatalog(repository, line, { fromIndex: base!.index });
  const steps = await moveStepsOf(repository, catalog, slots.index, Infinity).catch(ignoreDamage);
  const moves = steps && [slots, ...steps].flatMap((step) => step.moves);
  return (
    moves &&
    addSlots(
      slots.owned,
      moves.flatMap((move) => move.slots),
    )
  );
}
