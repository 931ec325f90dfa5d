/**
 * Estimates how many keys have an expiry, and how long they live on average. No exact count exists.
 *
 * The estimate samples the records of each unflushed segment, and counts those that have an expiry and are the newest of
 * their key. It adds the numbers that each table has in its properties.
 */

import {
  expiryAt,
  hashAt,
  keyBytesAt,
  keyStartAt,
  RecordType,
  slotAt,
  subKeyBytesAt,
  typeAt,
} from "../../base/record/record.ts";
import { spaceOfSlot } from "../../base/slots/database.ts";
import { emptyQuery, isLiveType } from "../../lsm/keys/order-key.ts";
import type { Lsm } from "../../lsm/lsm.ts";
import type { ExpirySummary } from "../../lsm/manifest/expiry-summary.ts";
import { OFFSET_COUNT_UNKNOWN } from "../../lsm/memtable/flush-source.ts";
import { eachSample } from "../../lsm/memtable/memory-segment.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import type { Resident } from "../log/resident.ts";
import type { Segments } from "../log/segments.ts";

interface Parts {
  readonly lsm: Lsm;
  readonly memtable: Memtable;
  readonly segments: Segments;
}

/** Extrapolates from a sample of the records of one segment. */
function sampleSegment(
  memtable: Memtable,
  { segment, memory }: Resident,
  nowMs: number,
  into: ExpirySummary,
): void {
  const { words, bytes } = segment;
  const query = emptyQuery();
  eachSample(0, memory.recordCount, (ordinal, weight) => {
    const offset = memory.offsets[ordinal]! & ~OFFSET_COUNT_UNKNOWN;
    const expiry = expiryAt(words, offset);
    const type = typeAt(words, offset);
    if (expiry === 0 || subKeyBytesAt(words, offset) !== 0) return;
    if (!isLiveType(type) && type !== RecordType.PATCH) return;
    query.bytes = bytes;
    query.keyStart = keyStartAt(words, offset);
    query.keyEnd = query.keyStart + keyBytesAt(words, offset);
    query.slot = slotAt(words, offset);
    query.hash = hashAt(words, offset);
    const newest = memtable.originOf(memtable.find(query, query.hash));
    if (newest !== memory.positionOf(offset)) return;
    const space = spaceOfSlot(query.slot);
    into.keys[space]! += weight;
    into.leftMs[space]! += weight * Math.max(0, expiry - nowMs);
  });
}

export function estimateExpiring(parts: Parts, nowMs: number): ExpirySummary {
  const estimate = parts.lsm.expiring(nowMs);
  for (const resident of parts.segments.unflushed)
    if (resident.memory.expiringCount > 0) sampleSegment(parts.memtable, resident, nowMs, estimate);
  return estimate;
}
