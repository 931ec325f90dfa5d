/**
 * The log: segments of frames, appended in the active segment's arena and written once a turn.
 *
 *   reserve(bytes) → the caller fills the record in place → closeFrame(clock) → write() → sync()
 *
 *   index:     … durable <= written <= closed < open frame
 *
 * Frames of another node come in with appendFrames(), verbatim; where segments end is each node's own affair. What the
 * node that made them did not get committed goes again with truncateAfter().
 *
 * An own record, and the frame that begins an epoch, raise an earlier format to WRITTEN_FORMAT first. Opening and reading raise nothing.
 *
 * Records of an unfinished unit lie after `unitStart`; rollback() takes them back. Frames of one segment are
 * contiguous, so writing is one write of [writtenEnd, end). A sync covers every file with unsynced frames,
 * oldest first, then the names of new files. A write or sync that fails is final: it is thrown, never retried.
 */

import { assert } from "../base/assert.ts";
import type { FileSystem } from "../base/disk/file-system.ts";
import { CorruptionError, fitsDisk, StoreFault } from "../base/errors.ts";
import { takeBytes } from "../base/memory/loans.ts";
import { WRITTEN_FORMAT } from "../base/record/formats.ts";
import type { HashSeed } from "../base/record/order-hash.ts";
import { findMalformed } from "../base/record/record-form.ts";
import { type EpochRun, EpochRuns } from "./epoch-runs.ts";
import {
  FRAME_HEADER_BYTES,
  type FrameFields,
  readFrame,
  SEGMENT_HEADER_BYTES,
  sealFrame,
  writeSegmentHeader,
} from "./frame.ts";
import { LogFiles, type LogKeeper, type Retention } from "./log-files.ts";
import { type FrameBytes, LogReader } from "./log-reader.ts";
import { LogRoom } from "./log-room.ts";
import { endBehind, positionAfter, type ReceivedFrame, verifyFrames } from "./received-frames.ts";
import { type Arena, type LogPosition, Segment, segmentFileName } from "./segment.ts";

export const LOG_START: LogPosition = {
  nextIndex: 1,
  nextSequence: 1,
  previousChecksum: 0n,
  clockMs: 0,
  epoch: 0,
  format: 1,
};

const KEPT_LOG_DAMAGED =
  "log that is kept for other nodes is damaged: a node that needs it gets a copy";

export interface LogOptions {
  readonly seed: HashSeed;
  readonly position: LogPosition;
  /** What recovery has kept. */
  readonly segments: readonly Segment[];
  readonly epochs?: EpochRuns | undefined;
  /** Earlier frames count as deleted, since one of them is malformed. A node that lacks them gets a checkpoint. */
  readonly firstSendable?: number;
  /** Records that a segment takes at most when they come from another node. */
  readonly segmentRecordsMax?: number;
  /** See LogRoom. */
  readonly reserveBytes?: number | undefined;
  /** Before the first frame of a higher format: makes the directory say so, durably. May throw DiskFullError. */
  onFormat?(format: number): void;
  /** Called when a file that is kept for other nodes cannot be read. Tables have its records. */
  readonly onDamage?: ((error: CorruptionError) => void) | undefined;
}

/** Whom received frames are given to. */
export interface AppendEffects {
  /** An arena of at least `bytes` for the next segment; undefined when there is none now. */
  nextArena(bytes: number): Arena | undefined;
  /** Whether the active segment takes no more frames, though it has room for them. */
  isFull?(segment: Segment): boolean;
  /** Takes back the arena of a segment for which there is no file. */
  returnArena?(arena: Arena): void;
  onSegment(segment: Segment): void;
  /** The frame at segment.bytes[start, end). */
  onFrame(segment: Segment, start: number, end: number, fields: FrameFields): void;
}

export class Log {
  readonly #directory: string;
  readonly #seed: HashSeed;
  readonly #files: LogFiles;
  /** Oldest first; the last one is active. Their files exist. */
  readonly #segments: Segment[];
  #active!: Segment;
  #epoch: number;
  readonly #epochs: EpochRuns;
  readonly #segmentRecordsMax: number;
  #firstSendable: number;
  readonly #onFormat: ((format: number) => void) | undefined;
  #format: number;
  readonly #reader: LogReader;
  #previousChecksum: bigint;
  #frameStart = 0;
  #frameRecords = 0;
  #unitStart = 0;
  #unitRecords = 0;
  /** reserve() gives out the active segment up to this offset, as far as its file gets blocks. */
  #roomEnd = 0;
  /** See FrameFields; for the open frame. */
  #endsImages = false;
  /** Bytes written to log files since the start, for statistics. */
  writtenBytes = 0;
  syncCount = 0;
  readonly room: LogRoom;
  /** Index that the open frame will have. */
  openIndex: number;
  /** Sequence that the next record will have. */
  nextSequence: number;
  writtenIndex: number;
  durableIndex: number;
  /** The newest frame's clock. */
  clockMs: number;
  /**
   * New frames call frames durable up to here and up to durableIndex. Others may append these frames before they have
   * synced what is called durable, and would take an unsynced tail that a power failure has torn for damage: the
   * cluster says here what is durable on all members.
   */
  durableEverywhere = Number.POSITIVE_INFINITY;
  /** Frames behind it may be truncated, so the log keeps one before them to go on from. */
  commitIndex = Number.POSITIVE_INFINITY;

  constructor(fileSystem: FileSystem, directory: string, options: LogOptions) {
    this.room = new LogRoom(fileSystem, directory, options.reserveBytes);
    this.room.keepReserve();
    this.#directory = directory;
    this.#seed = options.seed;
    this.#epochs = options.epochs ?? new EpochRuns();
    this.#files = new LogFiles(fileSystem, directory, options.segments, this.#epochs);
    this.#segments = this.#files.segments;
    const { onDamage } = options;
    this.#reader = new LogReader(this.#segments, ({ lastIndex, file }) => {
      if (lastIndex < this.#firstSendable) return;
      onDamage?.(new CorruptionError(KEPT_LOG_DAMAGED, { path: file.path }));
      this.#firstSendable = lastIndex + 1;
      this.#files.giveUpBefore(this.#firstSendable, this.#deletableIndex);
    });
    this.#segmentRecordsMax = options.segmentRecordsMax ?? Number.POSITIVE_INFINITY;
    this.#firstSendable = options.firstSendable ?? 0;
    const position = options.position;
    this.#format = position.format;
    this.#onFormat = options.onFormat;
    this.#epoch = position.epoch;
    this.#previousChecksum = position.previousChecksum;
    this.openIndex = position.nextIndex;
    this.nextSequence = position.nextSequence;
    this.writtenIndex = position.nextIndex - 1;
    this.durableIndex = position.nextIndex - 1;
    this.clockMs = position.clockMs;
  }

  /** Of the newest frame; new frames get it too. */
  get epoch(): number {
    return this.#epoch;
  }

  /** Which epoch each frame has, those that are deleted included. */
  get epochRuns(): readonly EpochRun[] {
    if (this.openIndex === 1) return [];
    // Closing a frame does not look at it: only the first one of an epoch is noted.
    const runs = this.#epochs.all;
    return runs.length === 0 ? [{ epoch: 0, first: 1 }] : runs;
  }

  /** Index of the first frame that is not deleted, or will be written. */
  get firstIndex(): number {
    return Math.max(this.#segments[0]?.firstIndex ?? this.openIndex, this.#firstSendable);
  }

  /** Returns true if the file EPOCHS was damaged, and has been written again. */
  repairEpochs(): boolean {
    return this.#files.repairEpochs();
  }

  get #position(): LogPosition {
    return {
      nextIndex: this.openIndex,
      nextSequence: this.nextSequence,
      previousChecksum: this.#previousChecksum,
      clockMs: this.clockMs,
      epoch: this.#epoch,
      format: this.#format,
    };
  }

  /** The latest format that its records may have. */
  get format(): number {
    return this.#format;
  }

  /** Returns the error for own records of `format`, while another node of the cluster would not read them. */
  refusalOfFormat: (format: number) => Error | undefined = () => undefined;

  /** The own records that follow have this format. Throws refusalOfFormat(), unless the log has that format or all nodes read it. */
  raiseFormat(format: number): void {
    if (format <= this.#format) return;
    const refusal = format > WRITTEN_FORMAT ? this.refusalOfFormat(format) : undefined;
    if (refusal !== undefined) throw refusal;
    this.#takeFormat(format);
  }

  #takeFormat(format: number): void {
    if (format <= this.#format) return;
    this.#onFormat?.(format);
    this.#format = format;
  }

  /** Returns false if the disk has no room to raise the log to `format`. */
  #tryFormat(format: number): boolean {
    return this.room.attempt(() => this.#takeFormat(format));
  }

  get active(): Segment {
    return this.#active;
  }

  get segments(): readonly Segment[] {
    return this.#segments;
  }

  /** Number of the segment that roll() would create. */
  get nextSegmentNumber(): number {
    const last = this.#segments.at(-1);
    return last === undefined ? 1 : last.number + 1;
  }

  /** True when the open frame holds a record. */
  get hasOpenRecords(): boolean {
    return this.#frameRecords > 0;
  }

  /** Index of the newest frame that has records: the open one, or the one before it. */
  get newestIndex(): number {
    return this.hasOpenRecords ? this.openIndex : this.openIndex - 1;
  }

  /** Offset at which the open frame starts in the active segment. */
  get openFrameStart(): number {
    return this.#frameStart;
  }

  /** Most bytes of records that one unit can have in an ordinary segment. */
  get unitBytesMax(): number {
    return this.#active.arena.segmentBytes - SEGMENT_HEADER_BYTES - FRAME_HEADER_BYTES;
  }

  /** Offset at which the records of the open unit begin in the active segment. */
  get unitStart(): number {
    return this.#unitStart;
  }

  /** Bytes of records in the open unit. */
  get unitBytes(): number {
    return this.#active.end - this.#unitStart;
  }

  /** Number of records in the open unit. */
  get unitRecords(): number {
    return this.#frameRecords - this.#unitRecords;
  }

  /** Whether extendRoom() may be called: the open unit is the first of a frame that begins within a wide segment. */
  get canExtendRoom(): boolean {
    return this.#active.arena.isWide && this.#unitRecords === 0 && this.hasRoomForFrame;
  }

  /** Lets the open unit have `bytes` more, beyond the size of a segment. No later unit gets room there. */
  extendRoom(bytes: number): void {
    assert(this.canExtendRoom, "room beyond a segment for a unit that may have none");
    this.#roomEnd = this.#active.end + bytes;
    assert(this.#roomEnd <= this.#active.bytes.length, "room beyond the arena");
  }

  /**
   * Starts a new active segment in `arena`. REQUIRES: no open records; what was closed is written.
   * The new file's name becomes durable with the next sync. `endsImages` is for the next own frame. Throws DiskFullError.
   */
  roll(arena: Arena, endsImages = false, isUrgent = true): Segment {
    assert(this.#frameRecords === 0, "the log rolls with an open frame");
    const number = this.nextSegmentNumber;
    const { file, bytes } = this.room.create(this.#nextPath, isUrgent);
    // The segment that ends may have no frame that has told it.
    this.#endsImages ||= endsImages;
    this.#segments.at(-1)?.cutFile();
    const segment = new Segment({ number, start: this.#position }, arena, file, false);
    segment.allocatedEnd = bytes;
    writeSegmentHeader(arena, { number, seed: this.#seed, firstIndex: this.openIndex });
    this.#segments.push(segment);
    this.resume(segment);
    return segment;
  }

  /** As roll(). Returns undefined if the disk has no room for another file; the active segment then stays. */
  tryRoll(arena: Arena, endsImages = false, isUrgent = false): Segment | undefined {
    if (this.room.isLacking && !isUrgent) return undefined;
    return fitsDisk(() => this.roll(arena, endsImages, isUrgent)) ? this.#active : undefined;
  }

  /** Looks whether a lack of room has ended. */
  probeRoom(): void {
    this.room.probe(this.#nextPath);
    this.#allocateOpenFrame();
  }

  get #nextPath(): string {
    return `${this.#directory}/${segmentFileName(this.nextSegmentNumber)}`;
  }

  /** Goes on in the last segment. */
  resume(segment: Segment): void {
    this.#files.syncs.activate(segment);
    this.#active = segment;
    this.#openFrame();
  }

  /** Remembers where a unit starts, so that rollback() can take it back. */
  beginUnit(): void {
    this.#unitStart = this.#active.end;
    this.#unitRecords = this.#frameRecords;
  }

  /** Drops the records reserved since beginUnit(). */
  rollback(): void {
    this.nextSequence -= this.#frameRecords - this.#unitRecords;
    const { arena, end } = this.#active;
    this.#active.end = this.#unitStart;
    this.#frameRecords = this.#unitRecords;
    if (end > arena.segmentBytes && this.#unitStart <= arena.segmentBytes) {
      arena.release(arena.segmentBytes);
      this.#roomEnd = arena.segmentBytes;
      this.#releaseBlocks();
    }
  }

  /** Gives back the blocks after the end of the active file. */
  #releaseBlocks(): void {
    const segment = this.#active;
    if (segment.file.allocate === undefined) return;
    // Its header may not be written yet.
    this.write();
    segment.file.truncate(segment.file.size());
    segment.allocatedEnd = segment.writtenEnd;
    this.#allocateOpenFrame();
  }

  /** Room for a record of `bytes` (a multiple of 8) in the open frame: its offset, or −1 when it does not fit the segment or the disk. */
  reserve(bytes: number): number {
    if (this.#format < WRITTEN_FORMAT && !this.#tryFormat(WRITTEN_FORMAT)) return -1;
    const segment = this.#active;
    const offset = segment.end;
    const end = offset + bytes;
    if (end > this.#roomEnd) return -1;
    if (end > segment.allocatedEnd && !this.room.extend(segment, end)) {
      this.#roomEnd = segment.arena.segmentBytes;
      return -1;
    }
    segment.end = end;
    this.#frameRecords++;
    this.nextSequence++;
    return offset;
  }

  /** Seals the open frame, even an empty one; write() takes it to the file. Throws StoreFault if a record is malformed. */
  closeFrame(clockMs: number): void {
    const segment = this.#active;
    assert(clockMs >= this.clockMs, "the log's clock goes back");
    const recordsStart = this.#frameStart + FRAME_HEADER_BYTES;
    if (segment.end > segment.arena.segmentBytes) segment.arena.swap?.prepareReturn();
    const malformed = findMalformed(segment.bytes, recordsStart, segment.end, this.#frameRecords);
    if (malformed !== undefined)
      throw new StoreFault(
        `frame ${this.openIndex} is malformed, and is neither written nor sent: ${malformed.message}. Start dkv again`,
      );
    this.clockMs = clockMs;
    if (this.#frameStart >= segment.markFrom) segment.mark(this.openIndex, this.#frameStart);
    this.#previousChecksum = sealFrame(
      segment.arena,
      this.#frameStart,
      segment.end,
      this.#previousChecksum,
      {
        epoch: this.#epoch,
        index: this.openIndex,
        durableIndex: Math.min(this.durableIndex, this.durableEverywhere),
        clockMs,
        firstSequence: this.nextSequence - this.#frameRecords,
        recordCount: this.#frameRecords,
        format: this.#format,
        endsImages: this.#endsImages,
      },
    );
    this.#endsImages = false;
    segment.lastIndex = this.openIndex;
    segment.recordCount += this.#frameRecords;
    this.openIndex++;
    this.#openFrame();
  }

  /**
   * Begins an epoch with an empty frame; the frames after it are of that epoch. False when there is no arena that it
   * fits in. REQUIRES: no open records.
   */
  appendEpochStart(epoch: number, clockMs: number, effects: AppendEffects): boolean {
    assert(this.#frameRecords === 0, "an epoch starts within a frame");
    assert(epoch > this.#epoch || this.openIndex === 1, "an epoch that is not a later one");
    if (!this.hasRoomForFrame && !this.#rollFor(effects, FRAME_HEADER_BYTES)) return false;
    // So the whole epoch has receipts. If the raise finds no room, the primary still serves reads.
    this.#tryFormat(WRITTEN_FORMAT);
    const start = this.#frameStart;
    this.#epoch = epoch;
    this.#epochs.note(epoch, this.openIndex);
    this.closeFrame(clockMs);
    const end = this.#frameStart;
    effects.onFrame(this.#active, start, end, readFrame(this.#active.arena, start));
    return true;
  }

  /**
   * Puts frames of another node behind the log's last one; write() and sync() as for its own. Returns how many bytes of
   * them: fewer than there are when an arena or room on the disk is missing. Throws BadFrameError when one of them is not whole or does not
   * follow; then none is appended. REQUIRES: no open records.
   */
  appendFrames(bytes: Buffer, effects: AppendEffects): number {
    assert(this.#frameRecords === 0, "frames arrive within a frame");
    const frames = verifyFrames(bytes, this.#position);
    for (const frame of frames) {
      const frameBytes = frame.end - frame.start;
      const { format } = frame.fields;
      if (format > this.#format && !this.#tryFormat(format)) return frame.start;
      if (!this.#fits(frame, effects) && !this.#rollFor(effects, frameBytes)) return frame.start;
      if (!this.room.extend(this.#active, this.#frameStart + frameBytes)) return frame.start;
      this.#appendFrame(bytes, frame, effects);
    }
    return bytes.length;
  }

  #fits({ start, end, fields }: ReceivedFrame, effects: AppendEffects): boolean {
    const segment = this.#active;
    // A segment's records have consecutive sequences.
    if (fields.firstSequence !== this.nextSequence) return false;
    const records = segment.recordCount + fields.recordCount;
    if (segment.recordCount > 0 && records > this.#segmentRecordsMax) return false;
    if (segment.recordCount > 0 && (fields.endsImages || effects.isFull?.(segment))) return false;
    return this.hasRoomForFrame && this.#frameStart + end - start <= segment.bytes.length;
  }

  #rollFor(effects: AppendEffects, frameBytes: number): boolean {
    const arena = effects.nextArena(SEGMENT_HEADER_BYTES + frameBytes);
    if (arena === undefined) return false;
    this.write();
    // An election needs one empty frame.
    const segment = this.tryRoll(arena, false, frameBytes === FRAME_HEADER_BYTES);
    if (segment === undefined) effects.returnArena?.(arena);
    else effects.onSegment(segment);
    return segment !== undefined;
  }

  #appendFrame(bytes: Buffer, frame: ReceivedFrame, effects: AppendEffects): void {
    const { fields } = frame;
    const segment = this.#active;
    const start = this.#frameStart;
    takeBytes(bytes, frame.start, frame.end, segment.bytes, start);
    if (start >= segment.markFrom) segment.mark(fields.index, start);
    if (fields.epoch !== this.#epoch || fields.index === 1)
      this.#epochs.note(fields.epoch, fields.index);
    this.#goOnAt(positionAfter(fields, frame.checksum));
    segment.lastIndex = fields.index;
    segment.recordCount += fields.recordCount;
    segment.end = start + frame.end - frame.start;
    this.#openFrame();
    effects.onFrame(segment, start, this.#frameStart, fields);
  }

  #goOnAt(position: LogPosition): void {
    this.openIndex = position.nextIndex;
    this.nextSequence = position.nextSequence;
    this.#previousChecksum = position.previousChecksum;
    this.clockMs = position.clockMs;
    this.#epoch = position.epoch;
  }

  /**
   * Drops all frames behind `index`, durably: files newest first, so that whatever a crash leaves is a log without a gap.
   * Returns the segments that are gone. REQUIRES: no sync is on, no open records; all that is behind is resident.
   */
  truncateAfter(index: number): readonly Segment[] {
    assert(index >= this.commitIndex, "a truncation of what is committed");
    assert(index < this.openIndex, "a truncation behind the end");
    assert(
      !this.#files.syncs.isRunning && this.#frameRecords === 0,
      "a truncation of a log in use",
    );
    this.write();
    const segments = this.#segments;
    let kept = segments.findLastIndex((segment) => segment.firstIndex <= index);
    if (segments[kept + 1]?.firstIndex === index + 1) kept++;
    const removed = this.#files.removeBehind(kept + 1);
    this.#cut(segments[kept]!, index);
    this.#epochs.truncate(index);
    this.write();
    this.syncNow();
    return removed;
  }

  /** Makes the frames of `segment` up to `index` the log's last ones. */
  #cut(segment: Segment, index: number): void {
    assert(segment.isResident, "a truncation of a segment that is not in memory");
    const { position, offset, records } = endBehind(segment, index);
    segment.cutFile(offset);
    segment.forgetMarks(offset);
    segment.recordCount = records;
    segment.lastIndex = index >= segment.firstIndex ? index : 0;
    segment.end = offset;
    this.#goOnAt(position);
    this.resume(segment);
  }

  /**
   * Frames from `from` to `to` for another node, of those that are written: as many as fit `bytesMax`, at least one.
   * Undefined: the log does not hold `from`, or, after a wait, no longer.
   */
  readFrames(
    from: number,
    to: number,
    bytesMax: number,
  ): FrameBytes | Promise<FrameBytes | undefined> | undefined {
    if (from < this.#firstSendable) return undefined;
    return this.#reader.read(from, Math.min(to, this.writtenIndex), bytesMax);
  }

  /** True when the open frame's header lies within the size of a segment, and has its block; otherwise the caller rolls before anything else. */
  get hasRoomForFrame(): boolean {
    const { arena, allocatedEnd } = this.#active;
    return this.#frameStart + FRAME_HEADER_BYTES <= Math.min(arena.segmentBytes, allocatedEnd);
  }

  /** Writes all closed frames to the active segment's file. */
  write(): void {
    const segment = this.#active;
    const end = this.#frameStart;
    if (end > segment.writtenEnd) {
      segment.arena.touchAhead(end);
      segment.file.write(segment.bytes.subarray(segment.writtenEnd, end), segment.writtenEnd);
      this.writtenBytes += end - segment.writtenEnd;
      segment.writtenEnd = end;
    }
    this.writtenIndex = this.openIndex - 1;
  }

  /**
   * Makes everything written so far durable; resolves with the index up to which it is. REQUIRES: canSync.
   * `isBlocking`: this thread waits for the files itself.
   */
  async sync(isBlocking = false): Promise<number> {
    const target = this.writtenIndex;
    if (target === this.durableIndex) return target;
    await this.#files.syncs.begin(isBlocking);
    this.#files.closeDeleted();
    this.syncCount++;
    this.durableIndex = Math.max(this.durableIndex, target);
    this.#files.deleteOld(this.#deletableIndex);
    return target;
  }

  /** Whether a sync may begin beside those that run (log-syncs.ts). */
  get canSync(): boolean {
    return this.#files.syncs.canBegin;
  }

  /** See LogSyncs. */
  get syncingNames(): Promise<void> | undefined {
    return this.#files.syncs.syncingNames;
  }

  /** As sync(), on this thread; for shutdown and recovery. Leaves no zeros behind the last frame. */
  syncNow(): void {
    this.#active.cutFile();
    this.#files.syncs.syncNow();
    this.durableIndex = this.writtenIndex;
  }

  /** Tells the next start that frames up to `index` were durable. REQUIRES: they are, and no truncation will drop them. */
  markSynced(index: number): Promise<void> {
    assert(index <= this.durableIndex, "a mark of frames that are not durable");
    return this.#files.markSynced(index);
  }

  /** Tells the next start that frames up to `index` are committed, if no loss of power comes first. */
  markCommitted(index: number): void {
    this.#files.markCommitted(index);
  }

  /**
   * Lets the files up to that of `last` be deleted without a sync on this thread. Returns undefined if they need none.
   * REQUIRES: their frames are committed and durable; no other call is running.
   */
  prepareDeletion(last: Segment): Promise<void> | undefined {
    return this.#files.prepareDeletion(Math.max(last.firstIndex, last.lastIndex + 1));
  }

  /** The records of all segments before `segment` are in tables: their files go. */
  deleteBefore(segment: Segment): void {
    this.#files.deleteBefore(segment.number, this.#deletableIndex);
  }

  /** What is kept of those files for other nodes. */
  retain(retention: Retention | undefined, keeper: LogKeeper = "nodes"): void {
    this.#files.retain(keeper, retention, this.#deletableIndex);
  }

  get kept(): LogFiles["kept"] {
    return this.#files.kept;
  }

  /** Told when files have been deleted: the first frame that is left, and whether one to be kept has gone. */
  set onDeleted(action: (firstIndex: number, wasToBeKept: boolean) => void) {
    this.#files.onDeleted = (_first, wasToBeKept) => action(this.firstIndex, wasToBeKept);
  }

  close(): void {
    this.#files.close();
  }

  get #deletableIndex(): number {
    return Math.min(this.durableIndex, this.commitIndex);
  }

  #openFrame(): void {
    this.#frameStart = this.#active.end;
    this.#frameRecords = 0;
    this.#roomEnd = this.#active.arena.segmentBytes;
    this.#active.end += FRAME_HEADER_BYTES;
    this.#allocateOpenFrame();
    this.beginUnit();
  }

  #allocateOpenFrame(): void {
    const segment = this.#active;
    if (segment.end <= segment.arena.segmentBytes) this.room.extend(segment, segment.end);
  }
}
