/**
 * The open tables of one level or flush, with their sums. Immutable. Versions share its pieces (manifest/level-pieces.ts).
 *
 * Hot: tableAt.
 */

import { lowerBound } from "../../base/binary-search.ts";
import { cached, joined, piecesOf } from "../manifest/level-pieces.ts";
import { type TableMeta, totalBytes } from "../manifest/version-edit.ts";
import type { TableProperties } from "../table/table-format.ts";
import type { TableReader } from "../table/table-reader.ts";
import { totalPlainBytes } from "./plain-bytes.ts";

type ReaderOf = (table: TableMeta) => TableReader;

const openPiece = (tables: readonly TableMeta[], readerOf: ReaderOf) => {
  const readers = tables.map(readerOf);
  const chosen = (isChosen: (properties: TableProperties) => boolean) =>
    tables.filter((_, at) => isChosen(readers[at]!.properties));
  return {
    readers,
    minPositions: new Float64Array(tables.map((table) => table.minPosition)),
    maxPositions: new Float64Array(tables.map((table) => table.maxPosition)),
    maxPosition: tables.at(-1)!.maxPosition,
    bytes: totalBytes(tables),
    plainBytes: totalPlainBytes(tables),
    recordCount: tables.reduce((sum, table) => sum + table.recordCount, 0),
    withKeys: chosen(({ keyCount }) => keyCount > 0),
    withFarParts: chosen(({ farParts = [] }) => farParts.length > 0),
  };
};

type OpenPiece = ReturnType<typeof openPiece>;

const opened = new WeakMap<readonly TableMeta[], OpenPiece>();

export class OpenLevel {
  readonly tables: readonly TableMeta[];
  readonly bytes: number = 0;
  /** The same before compression. */
  readonly plainBytes: number = 0;
  readonly recordCount: number = 0;
  readonly #pieces: readonly OpenPiece[];
  readonly #maxPositions: Float64Array;

  constructor(tables: readonly TableMeta[], readerOf: ReaderOf) {
    const open = (piece: readonly TableMeta[]) => openPiece(piece, readerOf);
    this.tables = tables;
    this.#pieces = piecesOf(tables).map((piece) => cached(opened, piece, open));
    this.#maxPositions = new Float64Array(this.#pieces.map((piece) => piece.maxPosition));
    for (const piece of this.#pieces) {
      this.bytes += piece.bytes;
      this.plainBytes += piece.plainBytes;
      this.recordCount += piece.recordCount;
    }
  }

  /** The tables that hold more than parts. */
  get withKeys(): TableMeta[] {
    return joined(this.#pieces.map((piece) => piece.withKeys));
  }

  get withFarParts(): TableMeta[] {
    return joined(this.#pieces.map((piece) => piece.withFarParts));
  }

  /** Returns the table that spans a position. REQUIRES: the tables are in position order, and do not overlap. */
  tableAt(position: number): TableReader | undefined {
    const pieceAt = lowerBound(this.#maxPositions, this.#maxPositions.length, position);
    if (pieceAt === this.#pieces.length) return undefined;
    const piece = this.#pieces[pieceAt]!;
    const at = lowerBound(piece.maxPositions, piece.maxPositions.length, position);
    return piece.minPositions[at]! > position ? undefined : piece.readers[at];
  }
}
