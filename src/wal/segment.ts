/**
 * A segment of the log: an arena in memory and the file that its used prefix is written to.
 *
 * Arenas come from a fixed pool and are recycled: a SharedArrayBuffer is freed only when the collectors of
 * all threads that saw it agree.
 *
 * A wide arena is for a frame that is longer than a segment. Only the pages that are used take memory.
 *
 *   arena  | header | frames begin here … | only the last frame's records … |
 *                                         └ segmentBytes
 *
 *   file   | header | frames … writtenEnd | zeros … |
 *
 * A sync that makes a file longer also has to record its new blocks and size, which doubles its cost. So the active segment's
 * file can have zeros behind its frames. They are cut off when the segment ends. Recovery passes over zeros that are left if the
 * next file begins with the next frame.
 */

import { assert } from "../base/assert.ts";
import { firstNotBefore } from "../base/binary-search.ts";
import type { File } from "../base/disk/file-system.ts";
import { DiskFullError } from "../base/errors.ts";
import { Lender } from "../base/memory/loans.ts";
import { releasePages } from "../base/memory/memory-pages.ts";
import type { SwappedMemory } from "../base/memory/swapped-memory.ts";
import { SEGMENT_HEADER_BYTES } from "./frame.ts";

/** Of the frames in so many bytes one is marked, so that the others are near. */
export const MARK_BYTES = 16 * 1024;
/** A new arena is touched ahead once this many bytes are used, so that a store with few writes stays small. */
const TOUCH_FROM_BYTES = 256 * 1024;
/** Bytes that are touched at a time, and the least lead over the writes. */
const TOUCH_BYTES = 2 * 1024 * 1024;
/** Written ahead at a time, but no more than a sixteenth of the arena. */
const ZEROS = new Uint8Array(256 * 1024);
const ZERO_STEPS_MIN = 16;
/** Zeros double the bytes that are written. That pays if one step serves at least this many syncs. */
const SYNCS_PER_STEP_MIN = 4;
/** The size of a wide arena is a multiple of this. */
const WIDE_STEP = 4096;

/** Where the log goes on: after recovery, or at the start of an empty directory. */
export interface LogPosition {
  readonly nextIndex: number;
  readonly nextSequence: number;
  readonly previousChecksum: bigint;
  readonly clockMs: number;
  readonly epoch: number;
  /** Of the newest frame. */
  readonly format: number;
}

/** Has another thread take the page faults of `bytes`. */
export type PageToucher = (bytes: Uint8Array) => void;

export class Arena {
  readonly shared: SharedArrayBuffer;
  readonly bytes: Buffer;
  readonly words: Int32Array;
  readonly words64: BigUint64Array;
  /** The size of an ordinary arena. */
  readonly segmentBytes: number;
  readonly isWide: boolean;
  /** Only a wide arena has one: its frame is shipped from where it lies. */
  readonly lender: Lender | undefined;
  readonly #touch: PageToucher | undefined;
  #touchedEnd = 0;
  /** Defined while a file backs a wide arena, because the process has no room for it. */
  swap: SwappedMemory | undefined = undefined;

  constructor(segmentBytes: number, touch?: PageToucher, bytes = segmentBytes) {
    this.segmentBytes = segmentBytes;
    this.isWide = bytes > segmentBytes;
    this.#touch = touch;
    this.shared = new SharedArrayBuffer(bytes);
    this.lender = this.isWide ? new Lender(this.shared) : undefined;
    this.bytes = Buffer.from(this.shared);
    this.words = new Int32Array(this.shared);
    this.words64 = new BigUint64Array(this.shared);
  }

  /** Called as the arena fills. The first write to a page costs ten times as much as a later one. */
  touchAhead(usedBytes: number): void {
    if (usedBytes + TOUCH_BYTES <= this.#touchedEnd || usedBytes < TOUCH_FROM_BYTES) return;
    const start = Math.max(usedBytes, this.#touchedEnd);
    this.#touchedEnd = usedBytes + 2 * TOUCH_BYTES;
    if (start < this.bytes.length) this.#touch?.(this.bytes.subarray(start, this.#touchedEnd));
  }

  /** Gives the memory from `offset` on back to the system. Its content is unspecified afterwards. */
  release(offset = 0): void {
    releasePages(this.bytes.subarray(offset));
    this.#touchedEnd = Math.min(this.#touchedEnd, offset);
  }
}

export class ArenaPool {
  readonly segmentBytes: number;
  readonly #free: Arena[] = [];
  /** Free arenas beyond `count`. They have no memory. */
  readonly #idle: Arena[] = [];
  /** Those too that are in use. */
  readonly #made = new Set<Arena>();
  #count: number;
  /** Arenas that there are beyond `count`. */
  #extra = 0;
  /** The wide arenas in use, and one that is not. They count nowhere else. */
  readonly #wide = new Set<Arena>();
  #spareWide: Arena | undefined = undefined;
  readonly #touch: PageToucher | undefined;

  constructor(segmentBytes: number, count: number, touch?: PageToucher) {
    this.#touch = touch;
    this.segmentBytes = segmentBytes;
    this.#count = count;
  }

  get freeCount(): number {
    return Math.max(0, -this.excessCount);
  }

  get count(): number {
    return this.#count;
  }

  /** The number of arenas in use beyond those that the pool has now. */
  get excessCount(): number {
    return this.#made.size - this.#free.length - this.#idle.length - this.#extra - this.#count;
  }

  /** With a lower `count`, arenas give up their memory as they become free. */
  resize(count: number): void {
    this.#count = count;
    while (this.#free.length > this.freeCount) {
      this.#free.at(-1)!.release();
      this.#idle.push(this.#free.pop()!);
    }
  }

  /** An arena whose content is unspecified, or undefined when all are in use. */
  take(): Arena | undefined {
    return this.freeCount === 0 ? undefined : (this.#free.pop() ?? this.#make());
  }

  get hasWideInUse(): boolean {
    return this.#wide.size > 0;
  }

  releaseFree(): void {
    for (const free of this.#free) free.release();
  }

  /** Returns a wide arena of at least `bytes`. The free arenas give up their memory for it. */
  takeWide(bytes: number): Arena {
    assert(bytes > this.segmentBytes, "a wide arena that is no longer than a segment");
    this.releaseFree();
    const spare = this.#spareWide;
    this.#spareWide = undefined;
    const arena =
      spare !== undefined && spare.bytes.length >= bytes
        ? spare
        : new Arena(this.segmentBytes, undefined, Math.ceil(bytes / WIDE_STEP) * WIDE_STEP);
    this.#wide.add(arena);
    return arena;
  }

  /** Takes all arenas back, for another log. REQUIRES: nobody uses one any more. */
  reclaim(): void {
    for (const arena of this.#wide) this.give(arena);
    this.#free.splice(0, this.#free.length, ...this.#made);
    this.#idle.length = this.#extra = 0;
    this.resize(this.#count);
  }

  #make(): Arena {
    const arena = this.#idle.pop() ?? new Arena(this.segmentBytes, this.#touch);
    this.#made.add(arena);
    return arena;
  }

  /** Makes one more arena than the pool was meant for: what waits for one would wait for ever. */
  extend(): Arena {
    this.#extra++;
    return this.#make();
  }

  get extraCount(): number {
    return this.#extra;
  }

  give(arena: Arena): void {
    if (this.#wide.delete(arena)) {
      arena.lender!.afterLoans(() => {
        arena.swap?.end();
        arena.swap = undefined;
        arena.release();
        this.#spareWide = arena;
      });
      return;
    }
    assert(arena.bytes.length === this.segmentBytes, "an arena of another pool");
    if (this.#extra > 0) this.#extra--;
    this.#free.push(arena);
    this.resize(this.#count);
  }
}

export class Segment {
  readonly number: number;
  readonly arena: Arena;
  /** The arena's views, one step nearer for hot code. */
  readonly shared: SharedArrayBuffer;
  readonly bytes: Buffer;
  readonly words: Int32Array;
  readonly file: File;
  /** Index that its first frame has, or will have. */
  readonly firstIndex: number;
  /** The end of the log before it. */
  readonly start: LogPosition;
  /** Used bytes. Invariant: syncedEnd <= writtenEnd <= end <= arena size. */
  end = SEGMENT_HEADER_BYTES;
  writtenEnd = 0;
  /** A sync has begun for the bytes up to here. */
  syncedEnd = 0;
  /** The file has blocks up to here (log-room.ts). */
  allocatedEnd = 0;
  /** True from a truncation of the file until the next sync begins. */
  #isCut = false;
  #zeroedEnd = 0;
  /** Index of the last closed frame in it; 0 while it has none. */
  lastIndex = 0;
  /** Records of all its frames. */
  recordCount = 0;
  /** False once its arena is used for something else. */
  isResident = true;
  /** Offset from which on the next frame is marked. */
  markFrom = SEGMENT_HEADER_BYTES;
  /** Indexes and offsets of marked frames, ascending. */
  readonly #marked: number[] = [];
  readonly #markedAt: number[] = [];
  #readers = 0;
  /** False until the directory entry of its file is durable. */
  isNameDurable: boolean;
  isFileOpen = true;

  constructor(
    header: { readonly number: number; readonly start: LogPosition },
    arena: Arena,
    file: File,
    isNameDurable: boolean,
  ) {
    this.number = header.number;
    this.start = header.start;
    this.firstIndex = header.start.nextIndex;
    this.arena = arena;
    this.shared = arena.shared;
    this.bytes = arena.bytes;
    this.words = arena.words;
    this.file = file;
    this.isNameDurable = isNameDurable;
  }

  /** Throws DiskFullError. */
  allocate(end: number): void {
    const start = Math.max(this.allocatedEnd, this.writtenEnd);
    if (start < end) this.file.allocate?.(start, end);
    this.allocatedEnd = end;
  }

  /** Called before a sync that clients wait for. Writes zeros for the next frames if this sync makes the file longer anyway. */
  zeroAhead(): void {
    const { writtenEnd } = this;
    const { segmentBytes } = this.arena;
    const step = Math.min(ZEROS.length, segmentBytes / ZERO_STEPS_MIN);
    const isShort = (writtenEnd - this.syncedEnd) * SYNCS_PER_STEP_MIN <= step;
    if (writtenEnd < this.#zeroedEnd || writtenEnd >= segmentBytes || !isShort) return;
    this.#zeroedEnd = Math.min(segmentBytes, writtenEnd + step);
    try {
      this.file.write(ZEROS.subarray(0, this.#zeroedEnd - writtenEnd), writtenEnd);
    } catch (error) {
      // The frames may still fit.
      if (!(error instanceof DiskFullError)) throw error;
    }
  }

  /** Ends the file at `end`, or at its last frame. The next sync makes that durable. */
  cutFile(end = this.writtenEnd): void {
    if (end >= Math.max(this.writtenEnd, this.#zeroedEnd)) return;
    this.file.truncate(end);
    this.writtenEnd = end;
    this.allocatedEnd = end;
    this.syncedEnd = Math.min(this.syncedEnd, end);
    this.#zeroedEnd = 0;
    this.#isCut = true;
  }

  /** Returns true if the file needs a sync, which the caller then has to begin. */
  beginSync(): boolean {
    const isNeeded = this.#isCut || this.syncedEnd < this.writtenEnd;
    this.#isCut = false;
    this.syncedEnd = this.writtenEnd;
    return isNeeded && this.isFileOpen;
  }

  /** REQUIRES: start >= markFrom. */
  mark(index: number, start: number): void {
    this.#marked.push(index);
    this.#markedAt.push(start);
    this.markFrom = start + MARK_BYTES;
  }

  /** The last marked frame at or before `index`. REQUIRES: the segment holds `index`. */
  markBefore(index: number): { readonly index: number; readonly offset: number } {
    const mark = firstNotBefore(this.#marked.length, (at) => this.#marked[at]! <= index) - 1;
    return { index: this.#marked[mark]!, offset: this.#markedAt[mark]! };
  }

  /** Its frames from offset `end` on are gone. */
  forgetMarks(end: number): void {
    while (this.#markedAt.length > 0 && this.#markedAt.at(-1)! >= end) {
      this.#marked.pop();
      this.#markedAt.pop();
    }
    this.markFrom =
      this.#markedAt.length === 0 ? SEGMENT_HEADER_BYTES : this.#markedAt.at(-1)! + MARK_BYTES;
  }

  /** Reads of the file in the background, which keep it open. */
  beginRead(): void {
    this.#readers++;
  }

  endRead(): void {
    this.#readers--;
    if (this.#readers === 0 && !this.isFileOpen) this.file.close();
  }

  closeFile(): void {
    if (!this.isFileOpen) return;
    this.isFileOpen = false;
    if (this.#readers === 0) this.file.close();
  }
}

/** Name of the file of segment `number`. */
export function segmentFileName(number: number): string {
  return `${String(number).padStart(12, "0")}.log`;
}

/** Segment number of a file name, or undefined for any other name. */
export function segmentNumberOf(name: string): number | undefined {
  return /^[0-9]{12}\.log$/.test(name) ? Number(name.slice(0, 12)) : undefined;
}
