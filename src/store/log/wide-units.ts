/**
 * Decides what becomes of a unit whose next record does not fit the active segment.
 *
 *     the unit is short ───────────────────────► SEGMENT_FULL: it runs again in the next segment
 *     it is long ──────────────────────────────► SEGMENT_NARROW: it runs again in a wide segment (segments.ts)
 *     it begins a frame of a wide segment ─────► it continues beyond the size of a segment
 *     it exceeds the limit or the disk ────────► a Refusal; a unit that may fit an ordinary segment tries that first
 *
 * A unit stays within one frame however long it is. So commit, truncation, elections and checkpoints never meet a part of one.
 */
import { notePassing } from "../../base/memory/passing-buffer.ts";
import { Refusal, TooLarge } from "../../base/reply-errors.ts";
import type { Log } from "../../wal/log.ts";
import type { StoreOptions } from "../store-options.ts";
import { SEGMENT_FULL, SEGMENT_NARROW } from "../units/interrupt.ts";
import type { Segments } from "./segments.ts";

/** Each record of a wide unit counts this much more, for its entries in the index, the undo log and the flush. */
export const RECORD_INDEX_BYTES = 64;
/** A unit is long beyond this share of a segment. Other units may get into the next segment before it runs again. */
const LONG_SHARE = 0.75;
/** The images of a segment have room for the longest value, with the gaps in their arenas. */
const IMAGE_BYTES_PER_VALUE_BYTE = 1.25;
/** More arenas for one segment could use up the places of images (lsm/memtable/region.ts). */
const IMAGE_ARENAS_MAX = 576;

const NO_DISK_ROOM = new Refusal(
  "MISCONF The disk has no room for so large a write (min-free-disk), and nothing was written. Write or delete less at once, or free some space.",
);

type WideOptions = Pick<
  StoreOptions,
  "directory" | "fileSystem" | "minFreeDiskBytes" | "replication" | "unitBytesMax" | "valueBytesMax"
>;

export class WideUnits {
  readonly #log: Log;
  readonly #segments: Pick<Segments, "isDiskFull" | "residents">;
  readonly #options: WideOptions;
  /** Bytes that the disk had for the open unit when it went beyond a segment. */
  #diskBytes = 0;

  constructor(
    log: Log,
    segments: Pick<Segments, "isDiskFull" | "residents">,
    options: WideOptions,
  ) {
    this.#log = log;
    this.#segments = segments;
    this.#options = options;
  }

  /** Most bytes that one unit can write now. */
  get bytesMax(): number {
    return Math.max(this.#log.unitBytesMax, this.#options.unitBytesMax ?? 0);
  }

  /** As bytesMax, as far as the disk has room. */
  measureRoom(): number {
    return Math.max(this.#log.unitBytesMax, Math.min(this.bytesMax, this.#measureDisk()));
  }

  /** Whether the open unit may copy another record for an edit. */
  get hasRoomForImage(): boolean {
    const { isHeavy, images, imageBytes } = this.#segments.residents.at(-1)!.memory;
    const bytesMax = this.#options.valueBytesMax * IMAGE_BYTES_PER_VALUE_BYTE;
    return !isHeavy || (imageBytes < bytesMax && images.length < IMAGE_ARENAS_MAX);
  }

  /** Called after Log.reserve(bytes) has failed. Returns the offset of the record, or throws an Interrupt or a Refusal. */
  reserve(bytes: number): number {
    const log = this.#log;
    const { arena, end } = log.active;
    if (log.room.isLacking) this.#refuse(NO_DISK_ROOM, bytes);
    if (!log.canExtendRoom || end <= arena.segmentBytes) this.#enter(bytes);
    else this.#refuse(this.#refusalOfSize(bytes), bytes);
    // maxmemory may have been raised since the wide arena was taken.
    if (log.unitBytes + bytes > arena.bytes.length - arena.segmentBytes) throw SEGMENT_NARROW;
    // Commands often leave a copy of what they write.
    notePassing(bytes);
    log.extendRoom(bytes);
    const offset = log.reserve(bytes);
    if (offset < 0) throw NO_DISK_ROOM;
    return offset;
  }

  /** Throws if the open unit is wide and the disk no longer has room for it and its tables. */
  checkDisk(unitBytes: number): void {
    if (unitBytes > this.#log.unitBytesMax && unitBytes > this.#measureDisk()) throw NO_DISK_ROOM;
  }

  /** Returns the most bytes of a wide unit that the disk has room for. */
  #measureDisk(): number {
    const { fileSystem, directory, minFreeDiskBytes } = this.#options;
    // A wide segment leaves memory only by a flush, and its file goes only after its tables are written.
    if (this.#segments.isDiskFull) return 0;
    const { file, allocatedEnd, writtenEnd } = this.#log.active;
    const ownBytes = file.allocate === undefined ? 0 : Math.max(0, allocatedEnd - writtenEnd);
    return (fileSystem.freeBytes(directory) + ownBytes - minFreeDiskBytes()) / 2;
  }

  /** Throws unless the open unit may go beyond the size of a segment. */
  #enter(bytes: number): void {
    const log = this.#log;
    if (log.unitBytes + bytes <= log.unitBytesMax * LONG_SHARE) throw SEGMENT_FULL;
    this.#diskBytes = this.#measureDisk();
    this.#refuse(this.#refusalOfSize(bytes), bytes);
    if (!log.canExtendRoom) throw SEGMENT_NARROW;
  }

  /** Throws `refusal` if there is one, or SEGMENT_FULL if the unit may still fit an ordinary segment. */
  #refuse(refusal: Error | undefined, bytes: number): void {
    if (refusal === undefined) return;
    throw this.#log.unitBytes + bytes <= this.#log.unitBytesMax ? SEGMENT_FULL : refusal;
  }

  #refusalOfSize(bytes: number): Refusal | undefined {
    const log = this.#log;
    const unitBytes = log.unitBytes + bytes;
    const limit = this.#options.unitBytesMax ?? 0;
    if (unitBytes + log.unitRecords * RECORD_INDEX_BYTES > limit) return this.#tooLarge();
    return unitBytes > this.#diskBytes ? NO_DISK_ROOM : undefined;
  }

  #tooLarge(): Refusal {
    const most = this.#options.replication === undefined ? "1 GiB" : "64 MiB in a cluster";
    return new TooLarge(
      `OOM the command, transaction or script writes more than ${this.bytesMax} bytes, and nothing was written: divide its work, or raise maxmemory (the limit grows with it up to ${most})`,
    );
  }
}
