/** Lists the records of tables that cannot be read, by their slots and as far as possible by their keys. Changes nothing. */
import { spaceOfSlot } from "../../base/slots/database.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { prefixOf, slotOfPosition } from "../../lsm/keys/order-key.ts";
import { Findings } from "../check/findings.ts";
import { type DamagedTable, findDamagedTables } from "./damaged-tables.ts";
import { databasesBySpace, type GivenUpKey } from "./given-up.ts";
import type { RepairedDirectory } from "./plan-cut.ts";

export interface UnreadableTable {
  readonly path: string;
  readonly database: number;
  /** From the first damaged block to the last. Only the first key space is ordered by all slots. */
  readonly slots: readonly [first: number, last: number];
  /** Empty if the table has no name blocks. Large keys with only a part in such a block are missing. */
  readonly keys: readonly GivenUpKey[];
  /** Undefined if the properties are damaged. */
  readonly createdMs: number | undefined;
}

export function* listUnreadable(
  repaired: RepairedDirectory,
  damaged: readonly DamagedTable[] = findDamagedTables(repaired),
): Generator<UnreadableTable> {
  const databaseOf = new Findings().attempt(() => databasesBySpace(repaired));
  for (const each of damaged) {
    const { path, holes, names = [], properties } = each;
    if (holes.length === 0) continue;
    const space = spaceOfDamage(each);
    const database = databaseOf?.(space) ?? space;
    yield {
      path,
      database,
      slots: space === 0 ? slotsOfDamage(each) : [0, SLOT_COUNT - 1],
      keys: names.map((name) => ({ database, name })),
      createdMs: properties?.createdMs,
    };
  }
}

export function spaceOfDamage({ table }: DamagedTable): number {
  return spaceOfSlot(slotOfPosition(table.minPosition));
}

/** REQUIRES: the table has holes, and is of the first key space. */
export function slotsOfDamage({ holes, table }: DamagedTable): [first: number, last: number] {
  const slotOf = (prefix: number) => Math.floor(prefix / prefixOf(1, 0));
  return [
    Math.max(slotOf(holes[0]!.from), slotOfPosition(table.minPosition)),
    Math.min(slotOf(holes.at(-1)!.to), slotOfPosition(table.maxPosition)),
  ];
}
