/**
 * A frame that is longer than the sender's buffer. One unit may take a quarter of the memory budget, so the frame is never read
 * whole. It passes through the buffer three times: for its checksum, for its flushes and moves, and to be sent in parts.
 */

import type { XXHashAPI } from "xxhash-wasm";
import type { File } from "../../base/disk/file-system.ts";
import { CorruptionError } from "../../base/errors.ts";
import {
  RECORD_HEADER_BYTES,
  RecordType,
  recordBytesAt,
  typeAt,
} from "../../base/record/record.ts";
import {
  type ArenaViews,
  FRAME_HEADER_BYTES,
  frameChecksumAt,
  framePreviousAt,
  newViews,
  readFrame,
  sealFrame,
} from "../../wal/frame.ts";
import { type KnownSpaces, type LogSummary, summarizeLog } from "../repository/frames.ts";

/** A frame's checksum covers its bytes from here on. */
const COVERED_FROM = 16;
/** xxhash-wasm copies its input into a memory that never shrinks. */
const HASHED_BYTES_MAX = 256 * 1024;

export class LongFrame {
  readonly header = newViews(FRAME_HEADER_BYTES);
  readonly bytes: number;
  readonly #file: File;
  readonly #offset: number;
  readonly #buffer: ArenaViews;

  /** Takes over the file. */
  constructor(
    file: File,
    { offset, bytes }: { offset: number; bytes: number },
    buffer: ArenaViews,
  ) {
    this.#file = file;
    this.#offset = offset;
    this.bytes = bytes;
    this.#buffer = buffer;
    this.#fill(this.header.bytes, 0);
  }

  hasItsChecksum(xxhash: XXHashAPI): boolean {
    const checksum = xxhash.create64();
    for (let at = COVERED_FROM; at < this.bytes;) {
      const piece = this.read(at, Math.min(this.bytes, at + HASHED_BYTES_MAX));
      checksum.update(piece);
      at += piece.length;
    }
    return checksum.digest() === frameChecksumAt(this.header, 0);
  }

  /** Summarizes a short frame that has only the records of which a summary tells. REQUIRES: hasItsChecksum(). */
  summarize(spaces: KnownSpaces): LogSummary {
    const { header } = this;
    const { words } = this.#buffer;
    const kept: Uint8Array[] = [header.bytes];
    for (let start = FRAME_HEADER_BYTES; start < this.bytes;) {
      const { length } = this.read(start, this.bytes);
      let at = 0;
      for (; at + RECORD_HEADER_BYTES <= length; at += recordBytesAt(words, at)) {
        const type = typeAt(words, at);
        if (type === RecordType.RANGE_DELETION || type === RecordType.SLOT_MOVES)
          kept.push(this.#fill(new Uint8Array(recordBytesAt(words, at)), start + at));
      }
      start += Math.max(at, RECORD_HEADER_BYTES);
    }
    const content = Buffer.concat(kept);
    const short = newViews(content.length);
    short.bytes.set(content);
    sealFrame(short, 0, content.length, framePreviousAt(header, 0), readFrame(header, 0));
    const summary = summarizeLog(short.bytes, spaces);
    return { ...summary, checksum: frameChecksumAt(header, 0), bytes: this.bytes };
  }

  /** Returns as much of the frame's bytes [start, end) as the buffer takes. They are valid until the next call. */
  read(start: number, end: number): Uint8Array {
    return this.#fill(this.#buffer.bytes.subarray(0, end - start), start);
  }

  close(): void {
    this.#file.close();
  }

  #fill(into: Uint8Array, start: number): Uint8Array {
    const offset = this.#offset + start;
    if (this.#file.read(into, offset) === into.length) return into;
    throw new CorruptionError("the log is cut short", { path: this.#file.path, offset });
  }
}
