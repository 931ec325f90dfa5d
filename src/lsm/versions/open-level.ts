/**
 * The open tables of one level or flush, with their sums. Immutable: the next one is made from it, and reads only the tables that differ.
 *
 * Hot: tableAt.
 */
import { sharedEnds, type TableMeta } from "../manifest/version-edit.ts";
import type { TableProperties } from "../table/table-format.ts";
import type { TableReader } from "../table/table-reader.ts";
import { plainBytes } from "./plain-bytes.ts";

export class OpenLevel {
  readonly tables: readonly TableMeta[];
  readonly bytes: number;
  /** The same before compression. */
  readonly plainBytes: number;
  readonly recordCount: number;
  /** The tables that list far parts, and those in which something expires, in no order. */
  readonly withFarParts: readonly TableMeta[];
  readonly expiring: readonly TableMeta[];
  readonly #readers: readonly TableReader[];
  readonly #minPositions: Float64Array;
  readonly #maxPositions: Float64Array;

  constructor(
    tables: readonly TableMeta[],
    readerOf: (table: TableMeta) => TableReader,
    before?: OpenLevel,
  ) {
    const old = before?.tables ?? [];
    const { head, tail } = sharedEnds(tables, old);
    const oldEnd = old.length - tail;
    const removed = new Set(old.slice(head, oldEnd));
    const added = tables.slice(head, tables.length - tail);
    const changeOf = (sizeOf: (table: TableMeta) => number) =>
      sumOf(added, sizeOf) - sumOf(removed, sizeOf);
    const positions = (
      name: "minPosition" | "maxPosition",
      known: Float64Array = new Float64Array(),
    ) => {
      const all = new Float64Array(tables.length);
      all.set(known.subarray(0, head));
      all.set(
        added.map((table) => table[name]),
        head,
      );
      all.set(known.subarray(oldEnd), head + added.length);
      return all;
    };
    this.tables = tables;
    this.bytes = (before?.bytes ?? 0) + changeOf((table) => table.bytes);
    this.plainBytes = (before?.plainBytes ?? 0) + changeOf(plainBytes);
    this.recordCount = (before?.recordCount ?? 0) + changeOf((table) => table.recordCount);
    const chosen = (
      isChosen: (properties: TableProperties) => boolean,
      known: readonly TableMeta[] = [],
    ) => [
      ...known.filter((table) => !removed.has(table)),
      ...added.filter((table) => isChosen(readerOf(table).properties)),
    ];
    this.withFarParts = chosen(({ farParts = [] }) => farParts.length > 0, before?.withFarParts);
    this.expiring = chosen(
      ({ expiringCount, minExpiryMs = 0 }) => expiringCount + minExpiryMs > 0,
      before?.expiring,
    );
    const [readers, min, max] = before
      ? [before.#readers, before.#minPositions, before.#maxPositions]
      : [[]];
    this.#readers = readers.slice(0, head).concat(added.map(readerOf), readers.slice(oldEnd));
    this.#minPositions = positions("minPosition", min);
    this.#maxPositions = positions("maxPosition", max);
  }

  /** Returns the table that spans a position. REQUIRES: the tables are in position order, and do not overlap. */
  tableAt(position: number): TableReader | undefined {
    const max = this.#maxPositions;
    let low = 0;
    let high = max.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (max[middle]! < position) low = middle + 1;
      else high = middle;
    }
    if (low === max.length || this.#minPositions[low]! > position) return undefined;
    return this.#readers[low];
  }
}

const sumOf = (tables: Iterable<TableMeta>, sizeOf: (table: TableMeta) => number): number => {
  let sum = 0;
  for (const table of tables) sum += sizeOf(table);
  return sum;
};
