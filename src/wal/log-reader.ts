/**
 * Frames as the bytes that they have in the log, for other nodes: out of an arena as long as it is there, without a copy,
 * else out of the file, off the event loop. Frames from a file are verified.
 */
import { isBadSector } from "../base/errors.ts";
import {
  type ArenaViews,
  FRAME_HEADER_BYTES,
  FRAME_MAGIC,
  frameLengthAt,
  newViews,
  readUint64,
} from "./frame.ts";
import type { Segment } from "./segment.ts";

export interface FrameBytes {
  /** Whole frames. Borrowed from an arena: valid until the end of the turn. */
  readonly bytes: Buffer;
  readonly first: number;
  readonly last: number;
}

/** Of a file so much is read at least: a marked frame before the wanted one, and that. */
const FILE_READ_BYTES_MIN = 64 * 1024;
/** A file is damaged if so many reads in a row are wrong. The later ones pass the page cache. */
const READS_MAX = 2;

export class LogReader {
  readonly #segments: readonly Segment[];
  readonly #onDamaged: (segment: Segment) => void;

  /** Segments whose files exist, oldest first; changes as the log does. */
  constructor(segments: readonly Segment[], onDamaged: (segment: Segment) => void) {
    this.#onDamaged = onDamaged;
    this.#segments = segments;
  }

  /**
   * Frames from `from` on, all of one segment: up to `to`, and as many as fit `bytesMax`, but at least one. Undefined:
   * the log does not hold `from`, or, after a wait, no longer.
   */
  read(
    from: number,
    to: number,
    bytesMax: number,
  ): FrameBytes | Promise<FrameBytes | undefined> | undefined {
    const segment = this.#segments.findLast(
      ({ firstIndex, lastIndex }) => firstIndex <= from && from <= lastIndex,
    );
    if (segment === undefined || to < from) return undefined;
    const last = Math.min(to, segment.lastIndex);
    if (!segment.isResident) return this.#readStored(segment, from, last, bytesMax);
    const mark = segment.markBefore(from);
    const wanted = { mark: mark.index, from, last, bytesMax };
    return framesIn(segment.arena, mark.offset, segment.writtenEnd, wanted);
  }

  async #readStored(
    segment: Segment,
    from: number,
    last: number,
    bytesMax: number,
  ): Promise<FrameBytes | undefined> {
    for (let tries = 0; tries < READS_MAX; tries++) {
      const frames = await readFile(segment, from, last, bytesMax);
      if (frames !== undefined || !segment.isFileOpen) return frames;
      segment.file.dropCached?.();
    }
    this.#onDamaged(segment);
    return undefined;
  }
}

interface Wanted {
  /** Index of the frame that comes first. */
  readonly mark: number;
  readonly from: number;
  readonly last: number;
  readonly bytesMax: number;
}

/** What is wanted of the frames arena[start, end). */
function framesIn(
  arena: ArenaViews,
  start: number,
  end: number,
  wanted: Wanted,
): FrameBytes | undefined {
  let at = start;
  for (let index = wanted.mark; index < wanted.from; index++) {
    const length = lengthAt(arena, at, end);
    if (length === 0) return undefined;
    at += length;
  }
  const first = at;
  let last = wanted.from - 1;
  while (last < wanted.last) {
    const length = lengthAt(arena, at, end);
    if (length === 0 || (at > first && at + length - first > wanted.bytesMax)) break;
    at += length;
    last++;
  }
  if (last < wanted.from || readUint64(arena.words, first + 32) !== wanted.from) return undefined;
  return { bytes: arena.bytes.subarray(first, at), first: wanted.from, last };
}

/** Length of the frame at `at`, 0 when it is not whole. */
function lengthAt(arena: ArenaViews, at: number, end: number): number {
  if (at + FRAME_HEADER_BYTES > end || arena.words[at >>> 2] !== FRAME_MAGIC) return 0;
  const length = arena.words[(at >>> 2) + 1]! >>> 0;
  return at + length > end ? 0 : length;
}

/** Returns where the frame after `skipped` others ends, as far as the headers in arena[0, end) tell. */
function announcedEnd(arena: ArenaViews, end: number, skipped: number): number {
  let at = 0;
  for (let i = 0; i <= skipped && at + FRAME_HEADER_BYTES <= end; i++)
    at += arena.words[(at >>> 2) + 1]! >>> 0;
  return at;
}

function isSound(views: ArenaViews, { bytes }: FrameBytes): boolean {
  const end = bytes.byteOffset + bytes.length;
  for (let at = bytes.byteOffset; ;) {
    const length = frameLengthAt(views, at, end);
    if (length === 0) return false;
    at += length;
    if (at === end) return true;
  }
}

/** Returns undefined if the file does not give the frames as they were written. */
async function readFile(
  segment: Segment,
  from: number,
  last: number,
  bytesMax: number,
): Promise<FrameBytes | undefined> {
  const mark = segment.markBefore(from);
  const wanted = { mark: mark.index, from, last, bytesMax };
  const rest = segment.writtenEnd - mark.offset;
  segment.beginRead();
  try {
    for (let size = Math.max(bytesMax, FILE_READ_BYTES_MIN); ;) {
      const views = newViews(Math.min(size, rest));
      const read = await segment.file.readAsync(views.bytes, mark.offset);
      const frames = framesIn(views, 0, read, wanted);
      if (frames !== undefined) return isSound(views, frames) ? frames : undefined;
      if (size >= rest) return undefined;
      // The frame may be as long as a wide segment.
      size = Math.max(2 * size, announcedEnd(views, read, from - mark.index));
    }
  } catch (error) {
    if (!isBadSector(error)) throw error;
    return undefined;
  } finally {
    segment.endRead();
  }
}
