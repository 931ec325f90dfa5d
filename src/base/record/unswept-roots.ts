/**
 * Tells from the root of a large value whether a sweep may have work left (store/types/collections/key-sweeps.ts). Tables and the
 * replay of the log note such roots, so that a sweep continues after a restart or a failover. The offsets are those of the roots'
 * formats in store/types.
 *
 * Hot: mayBeUnswept.
 */
import { uint48At, wordAt } from "../bytes/bytes.ts";
import { RecordType } from "./record.ts";

const Content = { LIST: 1, HASH: 4, STREAM: 5, JSON: 7, SERIES: 11 } as const;
const Offset = {
  CONTENT: 18,
  HASHED_BYTES: 22,
  HASHED_PAGES: 28,
  PIECES: 44,
  FREE_PIECE: 48,
  GARBAGE: 72,
  STREAM_GARBAGE: 76,
} as const;
/** A root does not say whether its free pieces are empty. Up to this number they are not worth a look at each start. */
const FEW_PIECES = 32;
/** Hashed pages are joined while their mean size is below this. */
const SPARSE_PAGE_BYTES = 102.4;

export const areSparse = (pageCount: number, bytes: number, elementCount: number): boolean =>
  pageCount > 1 && (bytes < pageCount * SPARSE_PAGE_BYTES || 2 * elementCount < pageCount);

/** The record's value begins at bytes[start]. */
export const mayBeUnswept = (type: number, bytes: Uint8Array, start: number): boolean => {
  if (type !== RecordType.PAGED) return false;
  const content = bytes[start + Offset.CONTENT]!;
  if (content === Content.STREAM) return wordAt(bytes, start + Offset.STREAM_GARBAGE) !== 0;
  if (content === Content.JSON || content === Content.SERIES)
    return wordAt(bytes, start + Offset.GARBAGE) !== 0;
  if (content < Content.LIST || content > Content.HASH) return false;
  const hasFreePiece = wordAt(bytes, start + Offset.FREE_PIECE) !== 0;
  if (hasFreePiece && wordAt(bytes, start + Offset.PIECES) > FEW_PIECES) return true;
  const pageCount = wordAt(bytes, start + Offset.HASHED_PAGES);
  return areSparse(pageCount, uint48At(bytes, start + Offset.HASHED_BYTES), uint48At(bytes, start));
};
