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

/** Libraries send INFO on each connection, and a sample is most of its CPU (`bench commands --only info`). */
const KEPT_MS = 100;
/** The estimate for fewer keys is never kept, so it shows each write at once. */
const KEPT_KEYS_MIN = 2048;
/** An estimate is not kept beyond this change in the size of a database. */
const KEPT_CHANGE_SHARE = 0.01;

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

/** Keeps the estimate for a moment, as Redis does with `avg_ttl`. */
export class RecentExpiring {
  readonly #parts: Parts;
  #kept: { atMs: number; sizes: readonly number[]; estimate: ExpirySummary } | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** `sizes` are the present numbers of keys by database. */
  at(nowMs: number, sizes: readonly number[]): ExpirySummary {
    const kept = this.#kept;
    const isRecent =
      kept !== undefined &&
      Math.abs(nowMs - kept.atMs) < KEPT_MS &&
      kept.sizes.every((size, at) => Math.abs(sizes[at]! - size) <= size * KEPT_CHANGE_SHARE);
    if (isRecent) return kept.estimate;
    const estimate = estimateExpiring(this.#parts, nowMs);
    const hasMany = sizes.some((size) => size >= KEPT_KEYS_MIN);
    this.#kept = hasMany ? { atMs: nowMs, sizes, estimate } : undefined;
    return estimate;
  }
}
