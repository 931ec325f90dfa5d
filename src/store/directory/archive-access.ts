/**
 * A writer's store as a backup reads it. Frames and tables are named by their files, so that another thread can read them.
 *
 * Only settled frames may be archived: those that are committed and synced. A loss of power could give any other index new
 * contents.
 */

import type { FileSystem } from "../../base/disk/file-system.ts";
import { CorruptionError } from "../../base/errors.ts";
import {
  type ArenaViews,
  FRAME_HEADER_BYTES,
  FRAME_MAGIC,
  frameChecksumAt,
  newViews,
  readFrame,
} from "../../wal/frame.ts";
import { MARK_BYTES, type Segment } from "../../wal/segment.ts";
import type { StoreParts } from "../store-parts.ts";
import { type Checkpoint, captureCheckpoint } from "./checkpoint.ts";
import { BACKUP_DIRECTORY } from "./layout.ts";

/** Removes the second names that a base has given to tables. */
export function removeTableLinks(place: { fileSystem: FileSystem; directory: string }): void {
  const { fileSystem } = place;
  const folder = `${place.directory}/${BACKUP_DIRECTORY}`;
  if (!fileSystem.exists(folder) || !fileSystem.status(folder).isDirectory) return;
  for (const name of fileSystem.list(folder))
    if (/^\d+\.table$/.test(name)) fileSystem.remove(`${folder}/${name}`);
}

/** Frames in one file of the log. They end at or before `end`. */
export interface LogPlace {
  readonly path: string;
  /** The frame `index` starts at `offset`. It may be some frames before the first one that is wanted. */
  readonly index: number;
  readonly offset: number;
  readonly end: number;
  readonly lastIndex: number;
}

/** The end of a chain of frames. The next frame continues it only with this checksum and this sequence. */
export interface ChainLink {
  readonly index: number;
  readonly checksum: bigint;
  readonly nextSequence: number;
  readonly clockMs: number;
}

/** Returns the link after the frame whose header is at `start`. */
export function linkOf(views: ArenaViews, start: number): ChainLink {
  const { index, firstSequence, recordCount, clockMs } = readFrame(views, start);
  return {
    index,
    checksum: frameChecksumAt(views, start),
    nextSequence: firstSequence + recordCount,
    clockMs,
  };
}

export class ArchiveAccess {
  readonly #parts: StoreParts;
  readonly #housekeeping: { readonly mayWrite: boolean };

  constructor(parts: StoreParts, housekeeping: { readonly mayWrite: boolean }) {
    this.#parts = parts;
    this.#housekeeping = housekeeping;
  }

  get facts() {
    const { seed, slotHash, options, log } = this.#parts;
    return { seed, slotHash, segmentBytes: options.segmentBytes, format: log.format };
  }

  /** Which key space each database number means, and since which frame. */
  get spaces() {
    const { value, swapIndex } = this.#parts.spaces;
    return { value, swapIndex };
  }

  /** The oldest frame that the log still has. */
  get firstIndex(): number {
    return this.#parts.log.firstIndex;
  }

  /** The newest frame that is closed. */
  get lastIndex(): number {
    return this.#parts.log.openIndex - 1;
  }

  get durableIndex(): number {
    return this.#parts.log.durableIndex;
  }

  get settledIndex(): number {
    const { log, pipeline } = this.#parts;
    return Math.min(pipeline.committed, log.durableIndex);
  }

  get epoch(): number {
    return this.#parts.log.epoch;
  }

  /** No frame after `lastIndex` gets an earlier clock while this store is open. */
  nowMs(): number {
    return this.#parts.pipeline.time.fixNowMs();
  }

  /** No later frame gets an earlier clock than this, on any node that has the frames up to `lastIndex`. */
  get loggedMs(): number {
    return this.#parts.log.clockMs;
  }

  /** No later frame of this store gets an earlier clock than `timeMs`. */
  raiseTime(timeMs: number): void {
    this.#parts.pipeline.time.raiseTo(timeMs);
  }

  /** Closes the open frame. Then puts the present time into the log, by an empty frame, if the store can write now. */
  tellTime(): void {
    const { segments, log, pipeline } = this.#parts;
    pipeline.endTurn();
    if (!this.#housekeeping.mayWrite || pipeline.hold.isTaken) return;
    if (log.clockMs >= pipeline.time.nowMs()) return;
    if (log.hasRoomForFrame || segments.roll()) pipeline.tellTime();
  }

  hasRecordsAfter({ nextSequence }: ChainLink): boolean {
    return this.#parts.log.nextSequence !== nextSequence;
  }

  /** Returns the clock of the first written frame with records after `link`; undefined if there is none. REQUIRES: the log has `link`. */
  firstRecordsMsAfter(link: ChainLink): number | undefined {
    let found: number | undefined;
    for (let low = link.index + 1, high = this.#parts.log.writtenIndex; low <= high;) {
      const middle = Math.floor((low + high) / 2);
      const { nextSequence, clockMs } = this.linkAt(middle)!;
      if (nextSequence === link.nextSequence) low = middle + 1;
      else [found, high] = [clockMs, middle - 1];
    }
    return found;
  }

  get tableBytes(): number {
    const { state, release } = this.#parts.lsm.snapshot();
    release();
    return state.levels.flat().reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Closes the open frame, unless a held unit has it. */
  endTurn(): void {
    this.#parts.pipeline.endTurn();
  }

  /** Starts a sync unless one runs. Returns undefined if there is nothing to sync. */
  sync(): Promise<void> | undefined {
    const { pipeline } = this.#parts;
    pipeline.requestSync();
    return pipeline.syncing;
  }

  /** Returns the size of the written frames after `index`, with up to MARK_BYTES too much. */
  bytesAfter(index: number): number {
    return this.placesFrom(index + 1).reduce((sum, { offset, end }) => sum + end - offset, 0);
  }

  /** Returns the files with the written frames from `first` on, as far as the log has them. */
  placesFrom(first: number): LogPlace[] {
    const { segments, writtenIndex } = this.#parts.log;
    if (first > writtenIndex) return [];
    return segments
      .filter(({ lastIndex }) => lastIndex >= Math.max(1, first))
      .map((segment) => ({
        ...segment.markBefore(Math.max(first, segment.firstIndex)),
        path: segment.file.path,
        end: segment.writtenEnd,
        lastIndex: Math.min(segment.lastIndex, writtenIndex),
      }));
  }

  /** Returns undefined unless the log has written that frame and still has it. No checksum covers this read. */
  linkAt(index: number, isPastCache = false): ChainLink | undefined {
    const { log } = this.#parts;
    if (index < log.firstIndex || index > log.writtenIndex) return undefined;
    const segment = log.segments.find(({ lastIndex }) => lastIndex >= index)!;
    if (isPastCache) segment.file.dropCached?.();
    return readLink(segment, index);
  }

  /**
   * Writes an empty frame if the last one does not end where the store's records do. A new store has no frame, and after a loss
   * of power the tables may have records that the log has lost. REQUIRES: this node is the writer.
   */
  showPosition(): void {
    const { log, pipeline } = this.#parts;
    if (log.hasOpenRecords || pipeline.hold.isTaken || !log.hasRoomForFrame) return;
    if (this.linkAt(log.writtenIndex)?.nextSequence !== log.nextSequence) pipeline.tellTime();
  }

  /**
   * Leaves an active segment with just one empty frame, if the store can write now. A checkpoint copies that frame: any other may
   * be long, or be before the start of the line.
   */
  endSegment(): void {
    const { segments, memtable, log, pipeline } = this.#parts;
    pipeline.endTurn();
    if (!this.#housekeeping.mayWrite || pipeline.hold.isTaken) return;
    const { firstIndex, lastIndex } = log.active;
    if (lastIndex === firstIndex && memtable.active.recordCount === 0) return;
    if (lastIndex === 0 || segments.roll()) pipeline.tellTime();
  }

  /** Moves the segments that have ended and are settled into tables, as far as the disk has room. */
  async flush(): Promise<void> {
    const { segments } = this.#parts;
    const last = segments.unflushed.at(-2);
    for (let left = segments.unflushed.length; left > 0; left--) {
      if (last === undefined || last.phase === "flushed") return;
      if (segments.isClosing || segments.isDiskFull) return;
      await segments.flush();
    }
  }

  /** Returns undefined if there can be none now: ask again. */
  checkpoint(): Promise<Checkpoint | undefined> {
    return captureCheckpoint(this.#parts, true);
  }
}

/** Reads only headers: the frame may be far longer than a segment. */
function readLink(segment: Segment, index: number): ChainLink {
  const mark = segment.markBefore(index);
  const views = newViews(MARK_BYTES + FRAME_HEADER_BYTES);
  segment.file.read(views.bytes, mark.offset);
  let at = 0;
  for (let skipped = mark.index; skipped < index; skipped++) at += views.words[(at >>> 2) + 1]!;
  if (views.words[at >>> 2] !== FRAME_MAGIC) {
    const place = { path: segment.file.path, offset: mark.offset };
    throw new CorruptionError(`frame ${index} of the log is damaged`, place);
  }
  return linkOf(views, at);
}
