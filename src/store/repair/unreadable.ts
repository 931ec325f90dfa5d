/** Lists the records of tables that cannot be read, by their slots and as far as possible by their keys. Changes nothing. */
import { latin1Of } from "../../base/bytes/bytes.ts";
import { spaceOfSlot } from "../../base/slots/database.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { prefixOf, slotOfPosition } from "../../lsm/keys/order-key.ts";
import type { TableMeta } from "../../lsm/manifest/version-edit.ts";
import { openBlock } from "../../lsm/table/block.ts";
import type { TableIndex } from "../../lsm/table/table-index.ts";
import { SequentialBlocks, TableIterator } from "../../lsm/table/table-iterator.ts";
import { readSection } from "../../lsm/table/table-reader.ts";
import { tablePath } from "../../lsm/table/table-writer.ts";
import { Findings } from "../check/findings.ts";
import { readTableParts, type TableParts } from "../check/table-parts.ts";
import { databasesBySpace, type GivenUpKey } from "./given-up.ts";
import type { RepairedDirectory } from "./plan-cut.ts";

const READ_AHEAD_BYTES = 64 * 1024;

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

export function* listUnreadable(repaired: RepairedDirectory): Generator<UnreadableTable> {
  const { fileSystem, tables } = repaired;
  const directory = `${repaired.path}/tables`;
  const findings = new Findings();
  const context = { fileSystem, directory, findings, seed: undefined, onRead: () => undefined };
  const databaseOf = findings.attempt(() => databasesBySpace(repaired));
  for (const table of tables.levels.flat()) {
    const parts = readTableParts(context, table);
    const lost = parts?.index && parts.properties ? lostIn(parts, parts.index, findings) : ALL;
    parts?.file.close();
    if (lost.ranges.length === 0) continue;
    const space = spaceOfSlot(slotOfPosition(table.minPosition));
    const database = databaseOf?.(space) ?? space;
    yield {
      path: tablePath(directory, table.id),
      database,
      slots: space === 0 ? slotsOf(lost.ranges, table) : [0, SLOT_COUNT - 1],
      keys: lost.names.map((name) => ({ database, name })),
      createdMs: parts?.properties?.createdMs,
    };
  }
}

interface Lost {
  /** The prefixes of each damaged block, ascending. Both ends are included. */
  readonly ranges: { readonly from: number; readonly to: number }[];
  readonly names: string[];
}

const ALL: Lost = { ranges: [{ from: 0, to: Number.POSITIVE_INFINITY }], names: [] };

function lostIn({ file }: TableParts, index: TableIndex, findings: Findings): Lost {
  const { ranges, names }: Lost = { ranges: [], names: [] };
  for (let block = 0; block < index.blockCount; block++) {
    const place = { path: file.path, offset: index.offsetOf(block) };
    const section = { offset: place.offset, bytes: index.storedBytesOf(block) };
    if (findings.attempt(() => openBlock(readSection(file, section), block, place))) continue;
    const isLast = block + 1 === index.blockCount;
    const to = isLast ? Number.POSITIVE_INFINITY : index.prefixOfBlock(block + 1);
    ranges.push({ from: index.prefixOfBlock(block), to });
  }
  if (ranges.length === 0 || index.names === undefined) return { ranges, names };
  const all = new TableIterator(new SequentialBlocks(file, index, READ_AHEAD_BYTES), index.names);
  findings.attempt(() => {
    all.seek(0);
    for (const { from, to } of ranges)
      for (; all.isValid(); all.next()) {
        const { slot, hash, bytes, keyStart, keyEnd } = all.current;
        if (prefixOf(slot, hash) > to) break;
        if (prefixOf(slot, hash) >= from) names.push(latin1Of(bytes, keyStart, keyEnd));
      }
  });
  return { ranges, names };
}

function slotsOf(ranges: Lost["ranges"], table: TableMeta): [number, number] {
  const slotOf = (prefix: number) => Math.floor(prefix / prefixOf(1, 0));
  return [
    Math.max(slotOf(ranges[0]!.from), slotOfPosition(table.minPosition)),
    Math.min(slotOf(ranges.at(-1)!.to), slotOfPosition(table.maxPosition)),
  ];
}
