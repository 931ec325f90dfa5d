/** Reads strings of any length in the steps of a job. */
import { CHUNK_BYTES } from "../../base/record/record.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import type { ByteRange } from "../types/strings/values.ts";
import { type Job, NO_OUTLET, type Steps } from "./job.ts";

const found = new RecordView();
const slice = Buffer.allocUnsafeSlow(CHUNK_BYTES);

/**
 * Passes a range of a string to `take`, slice by slice, until that returns false. The slices are borrowed.
 * REQUIRES: the key is a source of the job, and its value has the range.
 */
export function readString(
  job: Job,
  key: Buffer,
  range: ByteRange,
  take: (bytes: Buffer, at: number) => unknown,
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
      values.read(found, { from, to }, slice, 0);
      if (take(slice.subarray(0, to - from), from) === false) loop.to = 0;
    },
  };
  return job.each(loop, NO_OUTLET);
}

/** Returns a copy of a string in one buffer. REQUIRES: as readString(). */
export function* wholeString(job: Job, key: Buffer, length: number): Steps<Buffer> {
  const whole = Buffer.allocUnsafeSlow(length);
  yield* readString(job, key, { from: 0, to: length }, (bytes, at) => bytes.copy(whole, at));
  return whole;
}
