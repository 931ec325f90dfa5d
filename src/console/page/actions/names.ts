/** How the console names replica sets and slots. */
import { rangeText, type SlotRange } from "../../../base/slots/slot-ranges.ts";
import type { ActionSet } from "../../api/actions-answers.ts";

export const shortId = (id: string): string => id.slice(0, 8);

export const slotsText = (slots: readonly SlotRange[]): string => slots.map(rangeText).join(" ");

/** A set by its short id and its writer's address. */
export function setName(sets: readonly ActionSet[], id: string): string {
  const writer = sets.find((set) => set.id === id)?.writer;
  return writer === undefined ? shortId(id) : `${shortId(id)} (${writer.address})`;
}
