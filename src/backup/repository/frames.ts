/** Reads a run of frames for the repository: whether it is one chain, where it begins and ends, and its flushes and moves. */
import { DATABASE_COUNT_MAX, spaceOfSlot } from "../../base/slots/database.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import { readFrameSteps } from "../../store/slots/frame-steps.ts";
import {
  type ArenaViews,
  frameChecksumAt,
  frameLengthAt,
  framePreviousAt,
  newViews,
  readFrame,
} from "../../wal/frame.ts";
import type { ArchivedFlush, ArchivedMoveStep } from "./documents.ts";
import { RepositoryError } from "./format.ts";

export interface ChainEnds {
  readonly first: number;
  readonly last: number;
  readonly firstMs: number;
  readonly lastMs: number;
  /** The checksums of the frame before the first, and of the last. */
  readonly previous: bigint;
  readonly checksum: bigint;
}

/** All that the repository has to know of frames besides their bytes. A Worker can be sent it. */
export interface LogSummary extends ChainEnds {
  readonly bytes: number;
  readonly flushes: readonly ArchivedFlush[];
  readonly steps: readonly ArchivedMoveStep[];
}

/** The store's DatabaseSpaces: byte n of `value` is the space of database n since the frame `swapIndex`. */
export interface KnownSpaces {
  readonly value: Uint8Array;
  readonly swapIndex: number;
}

/** Copies the bytes only if they are not aligned. */
export function viewsOfFrames(bytes: Uint8Array): ArenaViews {
  const { buffer, byteOffset, length } = bytes;
  if (byteOffset % 8 === 0)
    return {
      bytes: Buffer.from(buffer, byteOffset, length),
      words: new Int32Array(buffer, byteOffset, Math.floor(length / 4)),
      words64: new BigUint64Array(buffer, byteOffset, Math.floor(length / 8)),
    };
  const views = newViews(length);
  views.bytes.set(bytes);
  return views;
}

/** Calls `visit` with the bounds of each frame. REQUIRES: chainEnds() has accepted the frames. */
export function eachArchivedFrame(
  frames: ArenaViews,
  visit: (start: number, end: number) => void,
): void {
  for (let start = 0; start < frames.bytes.length;) {
    const end = start + (frames.words[(start >>> 2) + 1]! >>> 0);
    visit(start, end);
    start = end;
  }
}

/** Returns undefined unless the bytes are one or more whole frames, each of which follows the one before it. */
export function chainEnds(frames: ArenaViews): ChainEnds | undefined {
  const end = frames.bytes.length;
  let lastStart = 0;
  let count = 0;
  for (let start = 0; start < end; count++) {
    const length = frameLengthAt(frames, start, end);
    if (length === 0) return undefined;
    if (start > 0 && framePreviousAt(frames, start) !== frameChecksumAt(frames, lastStart))
      return undefined;
    lastStart = start;
    start += length;
  }
  if (count === 0) return undefined;
  const first = readFrame(frames, 0);
  const last = readFrame(frames, lastStart);
  if (last.index !== first.index + count - 1) return undefined;
  return {
    first: first.index,
    last: last.index,
    firstMs: first.clockMs,
    lastMs: last.clockMs,
    previous: framePreviousAt(frames, 0),
    checksum: frameChecksumAt(frames, lastStart),
  };
}

/** Without `spaces`, each database has the space of its number. Throws RepositoryError unless the frames are one chain. */
export function summarizeLog(bytes: Uint8Array, spaces?: KnownSpaces): LogSummary {
  const frames = viewsOfFrames(bytes);
  const ends = chainEnds(frames);
  if (ends === undefined)
    throw new RepositoryError(
      "frames of the log are damaged and are not archived: run `dkv check` on the directory",
    );
  const flushes: ArchivedFlush[] = [];
  const steps: ArchivedMoveStep[] = [];
  eachArchivedFrame(frames, (start, end) => {
    const found = readFrameSteps(frames, start, end);
    if (found === undefined) return;
    const { index, clockMs } = readFrame(frames, start);
    const { flushed, moves } = found;
    if (flushed.length > 0)
      flushes.push({ index, clockMs, databases: databasesOf(flushed, index, spaces) });
    if (moves !== undefined && !Bun.deepEquals(moves, steps.at(-1)?.moves))
      steps.push({ index, clockMs, moves });
  });
  return { ...ends, bytes: bytes.length, flushes, steps };
}

/** Returns the number of parts of at most `partBytesMax` that `bytes` of frames need. */
export function partsFor(bytes: number, partBytesMax: number): number {
  return Math.ceil(bytes / partBytesMax);
}

/** Returns the start and the end of a part. Writers that choose the same number of parts cut at the same places. */
export function partBounds(bytes: number, parts: number, number: number): [number, number] {
  const partBytes = Math.ceil(bytes / parts);
  return [Math.min(bytes, number * partBytes), Math.min(bytes, (number + 1) * partBytes)];
}

function databasesOf(
  flushed: readonly SlotRange[],
  index: number,
  known: KnownSpaces | undefined,
): ArchivedFlush["databases"] {
  const spaces = new Set<number>();
  for (const { start, end } of flushed)
    for (let space = spaceOfSlot(start); space <= spaceOfSlot(end); space++) spaces.add(space);
  if (spaces.size >= DATABASE_COUNT_MAX) return "all";
  if (known !== undefined && known.swapIndex >= index) return [];
  const numbers = [...spaces].map((space) => known?.value.indexOf(space) ?? space);
  return numbers.filter((number) => number >= 0).sort((left, right) => left - right);
}
