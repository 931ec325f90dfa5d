/** Copies a large collection or string to another key: its parts byte for byte under a new version, then its own record. */

import { uint48At } from "../../base/bytes/bytes.ts";
import { CHUNK_BYTES, RecordType, VERSION_BYTES } from "../../base/record/record.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import { partsUnderOtherKey, refuseLongKey, refuseMoreParts } from "../records/long-keys.ts";
import { LEAF_BYTES } from "../types/collections/ordered-pages.ts";
import { PageContent } from "../types/collections/page.ts";
import { decodeRoot, hasSparseParts, partCount, partNumberAt } from "../types/collections/root.ts";
import type { BuiltCollection } from "./builders.ts";
import type { Job } from "./job.ts";
import type { JobPlan } from "./jobs.ts";
import { StagedParts } from "./staged-parts.ts";

/** Reading or writing so many bytes counts as the work for one element. */
export const ELEMENT_BYTES = 64;
const STRING_RECORD_BYTES = 16 * 1024;
const ONE_ZERO = Buffer.alloc(1);

/** Returns the work for all bytes of the collection whose record `found` shows, in elements. An estimate. */
export function bulkOf(found: RecordView): number {
  if (found.type !== RecordType.PAGED) return 0;
  const { hashed, ordered, strings, content } = decodeRoot(found.bytes, found.valueStart);
  // These parts of a vector set are its elements, whose bytes the root counts.
  const stringBytes = content === PageContent.VECTOR_SET ? ELEMENT_BYTES : STRING_RECORD_BYTES;
  const bytes = hashed.bytes + ordered.given * LEAF_BYTES + strings.given * stringBytes;
  return Math.ceil(bytes / ELEMENT_BYTES);
}

/** Brings a copy up to date with the open unit's writes of its source. Returns the value of the source's own record. */
function catchUp(job: Job, source: Buffer, version: number): Buffer {
  const { records } = job.parts;
  const isBehind = job.isInTurns && records.hasWrites;
  const done = new Set<number>();
  for (const { part } of isBehind
    ? records.frame.recordsOf(job.space, (key) => key.equals(source))
    : []) {
    if (part?.version !== version || done.has(part.number)) continue;
    done.add(part.number);
    job.select(source);
    const { bytes, valueStart, valueEnd } = records.parts.find(version, part.number)!;
    const value = Buffer.from(bytes.subarray(valueStart, valueEnd));
    job.selectTarget();
    records.parts.write(job.stagedVersion, part.number, value, 0, value.length);
  }
  const own = new RecordView();
  job.select(source);
  records.find(own);
  return Buffer.from(own.bytes.subarray(own.valueStart, own.valueEnd));
}

/** `found` shows the PAGED or CHUNKED record of `source`. */
export function copyPlan(
  found: RecordView,
  source: Buffer,
  target: Buffer,
): JobPlan<Pick<BuiltCollection, "save">> {
  if (found.type === RecordType.CHUNKED) return stringCopyPlan(found, source, target);
  const root = decodeRoot(found.bytes, found.valueStart);
  // A filter writes its empty parts later, without another check.
  if (hasSparseParts(root.content)) refuseMoreParts(target.length, 0, partCount(root));
  return {
    sources: [source],
    target,
    size: bulkOf(found),
    copied: {
      version: root.version,
      shape: `${partCount(root)} ${root.ordered.given} ${root.strings.given}`,
    },
    partsBefore: partsUnderOtherKey(partCount(root), source.length, target.length),
    *steps(job) {
      const parts = new StagedParts(job);
      const visit = (_: unknown, index: number): void => {
        const number = partNumberAt(root, index);
        const part = job.parts.records.parts.find(root.version, number);
        if (part !== undefined) parts.add(number, part.bytes, part.valueStart, part.valueEnd);
      };
      yield* job.each(
        { from: 0, to: partCount(root), open: () => job.select(source), visit },
        parts,
      );
      yield* parts.flush();
      return { save: (expiry) => parts.publish(catchUp(job, source, root.version), expiry) };
    },
  };
}

/** Copies a string chunk by chunk, so it may be longer than memory allows for a value. `found` shows the CHUNKED record of `source`. */
function stringCopyPlan(
  found: RecordView,
  source: Buffer,
  target: Buffer,
): JobPlan<Pick<BuiltCollection, "save">> {
  const length = uint48At(found.bytes, found.valueStart);
  const sourceVersion = uint48At(found.bytes, found.valueStart + VERSION_BYTES);
  refuseLongKey(target.length, length);
  return {
    sources: [source],
    target,
    size: Math.ceil(length / ELEMENT_BYTES),
    copied: { version: sourceVersion, shape: "" },
    *steps(job) {
      const copyChunk = (index: number): void => {
        job.select(source);
        const chunk = job.parts.records.parts.find(sourceVersion, index);
        if (chunk !== undefined)
          job.stageChunk(index, chunk.bytes, chunk.valueStart, chunk.valueEnd);
        // An absent chunk stands for zeros. The first is written all the same, so that no other value gets this version.
        else if (index === 0) job.stageChunk(0, ONE_ZERO, 0, 1);
      };
      for (let index = 0; index * CHUNK_BYTES < length; index++) yield () => copyChunk(index);
      const save = (expiry: number): void =>
        job.publishString(uint48At(catchUp(job, source, sourceVersion), 0), expiry);
      return { save };
    },
  };
}
