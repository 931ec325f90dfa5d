/** Copies a large collection to another key: its parts byte for byte under a new version, then its root. */

import { RecordType } from "../../base/record/record.ts";
import type { RecordView } from "../../lsm/keys/order-key.ts";
import { partsUnderOtherKey, refuseMoreParts } from "../records/long-keys.ts";
import { LEAF_BYTES } from "../types/collections/ordered-pages.ts";
import { PageContent } from "../types/collections/page.ts";
import { decodeRoot, partCount, partNumberAt } from "../types/collections/root.ts";
import type { BuiltCollection } from "./builders.ts";
import type { JobPlan } from "./jobs.ts";
import { StagedParts } from "./staged-parts.ts";

/** Reading or writing so many bytes counts as the work for one element. */
export const ELEMENT_BYTES = 64;
const STRING_RECORD_BYTES = 16 * 1024;

/** Returns the work for all bytes of the collection whose record `found` shows, in elements. An estimate. */
export function bulkOf(found: RecordView): number {
  if (found.type !== RecordType.PAGED) return 0;
  const { hashed, ordered, strings } = decodeRoot(found.bytes, found.valueStart);
  const bytes = hashed.bytes + ordered.given * LEAF_BYTES + strings.given * STRING_RECORD_BYTES;
  return Math.ceil(bytes / ELEMENT_BYTES);
}

/** `found` shows the PAGED record of `source`. */
export function copyPlan(
  found: RecordView,
  source: Buffer,
  target: Buffer,
): JobPlan<BuiltCollection> {
  const value = Buffer.from(found.bytes.subarray(found.valueStart, found.valueEnd));
  const root = decodeRoot(value, 0);
  // A filter writes its empty parts later, without another check.
  if (root.content === PageContent.BLOOM) refuseMoreParts(target.length, 0, partCount(root));
  return {
    sources: [source],
    target,
    size: bulkOf(found),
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
      return { count: root.count, save: (expiry) => parts.publish(value, expiry) };
    },
  };
}
