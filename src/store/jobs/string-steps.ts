/** Reads and writes strings of any length in the steps of a job. */

import { copyBytes } from "../../base/bytes/bytes.ts";
import { chainChecksum } from "../../base/bytes/checksum.ts";
import { CHUNK_BYTES } from "../../base/record/record.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import type { StagedString } from "../types/strings/strings.ts";
import type { ByteRange } from "../types/strings/values.ts";
import { type Job, NO_OUTLET, type Steps } from "./job.ts";

const found = new RecordView();

/**
 * Passes a range of a string to `take`, slice by slice, until that returns false. The slices are borrowed from the store.
 * REQUIRES: the key is a source of the job, and its value has the range.
 */
export function readString(
  job: Job,
  key: Buffer,
  range: ByteRange,
  take: (bytes: Uint8Array, at: number) => unknown,
): Steps {
  const { records, values } = job.parts;
  const loop = {
    from: Math.floor(range.from / CHUNK_BYTES),
    to: Math.ceil(range.to / CHUNK_BYTES),
    open: () => job.select(key),
    visit(_: unknown, index: number): void {
      const from = Math.max(range.from, index * CHUNK_BYTES);
      const to = Math.min(range.to, (index + 1) * CHUNK_BYTES);
      records.find(found);
      if (take(values.borrow(found, { from, to }), from) === false) loop.to = 0;
    },
  };
  return job.each(loop, NO_OUTLET);
}

/** Returns a copy of a string in one buffer. REQUIRES: as readString(). */
export function* wholeString(job: Job, key: Buffer, length: number): Steps<Buffer> {
  const whole = Buffer.allocUnsafeSlow(length);
  yield* readString(job, key, { from: 0, to: length }, (bytes, at) => whole.set(bytes, at));
  return whole;
}

/** Stages `pieces` as the chunks of the job's target. */
export function* stageString(job: Job, pieces: readonly Uint8Array[]): Steps<StagedString> {
  const chunk = Buffer.allocUnsafe(CHUNK_BYTES);
  let [index, filled, checksum] = [0, 0, "0"];
  const write = (): void => job.stageChunk(index, chunk, 0, filled);
  for (const piece of pieces) {
    checksum = chainChecksum(checksum, piece);
    for (let at = 0; at < piece.length;) {
      if (filled === CHUNK_BYTES) {
        yield write;
        index++;
        filled = 0;
      }
      const count = Math.min(CHUNK_BYTES - filled, piece.length - at);
      copyBytes(piece, at, at + count, chunk, filled);
      filled += count;
      at += count;
    }
  }
  yield write;
  return { job, source: new WeakRef(pieces), checksum };
}
