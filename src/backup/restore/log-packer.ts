/**
 * Packs frames of a backup into the files of a log. Where files end is each directory's own affair, within the rules that a replica
 * keeps as well (Log.appendFrames):
 *
 *   - a file has at most the bytes and the records of a segment, unless one frame has more
 *   - its records have consecutive sequences
 *   - it ends where the writer ended a segment with images, so that recovery needs no more memory for those than the writer did
 *
 * The base's frame is alone in the first file, since a flush takes whole segments. Each later frame has to continue the one before
 * it by index and checksum.
 */

import type { FileSystem } from "../../base/disk/file-system.ts";
import type { HashSeed } from "../../base/record/order-hash.ts";
import { segmentRecordsMax } from "../../lsm/memtable/memory-segment.ts";
import { CHECKPOINT_SEGMENT } from "../../store/directory/checkpoint.ts";
import { readSegmentFile } from "../../store/log/segment-file.ts";
import {
  frameChecksumAt,
  frameLengthAt,
  newViews,
  readFrame,
  SEGMENT_HEADER_BYTES,
  writeSegmentHeader,
} from "../../wal/frame.ts";
import { LOG_START } from "../../wal/log.ts";
import { positionAfter, type ReceivedFrame, verifyFrames } from "../../wal/received-frames.ts";
import { type LogPosition, segmentFileName, segmentNumberOf } from "../../wal/segment.ts";
import { RestoreError } from "./restore-error.ts";
import { WholeFile } from "./whole-file.ts";

const LENGTH_OFFSET = 4;
const INDEX_OFFSET = 32;

export interface PackerOptions {
  readonly fileSystem: FileSystem;
  /** The log's folder. */
  readonly directory: string;
  /** True if it has the file with a base's frame. Otherwise the log begins with frame 1. */
  readonly hasBaseFrame: boolean;
  readonly seed: HashSeed;
  readonly segmentBytes: number;
  /** Later frames are left out. */
  readonly lastIndex: number;
}

export class LogPacker {
  readonly #options: PackerOptions;
  /** The number of the last file; 0 if there is none. */
  #number: number;
  #file: WholeFile | undefined = undefined;
  /** Bytes and records of the open file, with the frames that add() has not written yet. */
  #bytes = 0;
  #records = 0;
  /** Where the frames that have been added end. */
  position: LogPosition;

  /** Continues after the files that are there without a hole, and removes the others. */
  constructor(options: PackerOptions) {
    const { fileSystem, directory } = options;
    this.#options = options;
    this.#number = options.hasBaseFrame ? CHECKPOINT_SEGMENT : 0;
    while (fileSystem.exists(this.#pathOf(this.#number + 1))) this.#number++;
    for (const name of fileSystem.list(directory))
      if ((segmentNumberOf(name) ?? 0) > this.#number) fileSystem.remove(`${directory}/${name}`);
    fileSystem.syncDirectory(directory);
    this.position = this.#number === 0 ? LOG_START : this.#readEnd();
  }

  /** Takes whole frames, and passes over those that it has. Throws BadFrameError if the others do not continue the log. */
  async add(frames: Buffer): Promise<void> {
    const start = offsetOf(frames, this.position.nextIndex);
    const bytes = frames.subarray(start, offsetOf(frames, this.#options.lastIndex + 1));
    let written = 0;
    for (const frame of verifyFrames(bytes, this.position)) {
      if (!this.#fits(frame)) {
        this.#file?.append(bytes.subarray(written, frame.start));
        written = frame.start;
        await this.finish();
        this.#begin(frame.fields.index);
      }
      this.#bytes += frame.end - frame.start;
      this.#records += frame.fields.recordCount;
      this.position = positionAfter(frame.fields, frame.checksum);
    }
    this.#file?.append(bytes.subarray(written));
  }

  /** Ends the open file. */
  async finish(): Promise<void> {
    await this.#file?.finish();
    this.#file = undefined;
  }

  close(): void {
    this.#file?.close();
  }

  #fits({ start, end, fields }: ReceivedFrame): boolean {
    const { segmentBytes } = this.#options;
    if (this.#file === undefined || fields.firstSequence !== this.position.nextSequence)
      return false;
    const isFull = this.#records + fields.recordCount > segmentRecordsMax(segmentBytes);
    if (this.#records > 0 && (isFull || fields.endsImages === true)) return false;
    return this.#bytes + end - start <= segmentBytes;
  }

  #begin(firstIndex: number): void {
    const { fileSystem, seed } = this.#options;
    const header = newViews(SEGMENT_HEADER_BYTES);
    this.#number++;
    writeSegmentHeader(header, { number: this.#number, seed, firstIndex });
    this.#file = new WholeFile(fileSystem, this.#pathOf(this.#number));
    this.#file.append(header.bytes);
    this.#bytes = SEGMENT_HEADER_BYTES;
    this.#records = 0;
  }

  #readEnd(): LogPosition {
    const { fileSystem, directory } = this.#options;
    const name = segmentFileName(this.#number);
    const { arena, size, path } = readSegmentFile(fileSystem, directory, name, newViews);
    for (let offset = SEGMENT_HEADER_BYTES; ;) {
      const length = frameLengthAt(arena, offset, size);
      if (length === 0)
        throw new RestoreError(`${path} is damaged: empty the directory, and restore again`);
      if (offset + length === size)
        return positionAfter(readFrame(arena, offset), frameChecksumAt(arena, offset));
      offset += length;
    }
  }

  #pathOf(number: number): string {
    return `${this.#options.directory}/${segmentFileName(number)}`;
  }
}

/** Returns the offset of the first frame from `index` on, or of the first bytes that are no frame. */
function offsetOf(frames: Buffer, index: number): number {
  let offset = 0;
  while (offset + INDEX_OFFSET + 8 <= frames.length) {
    const length = frames.readUInt32LE(offset + LENGTH_OFFSET);
    if (length === 0 || frames.readUIntLE(offset + INDEX_OFFSET, 6) >= index) return offset;
    offset += length;
  }
  return frames.length;
}
