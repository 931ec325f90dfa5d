/** Expired keys in memory, found by looking through the records of unflushed segments. */

import {
  dueMsOf,
  expiryAt,
  hashAt,
  keyBytesAt,
  keyStartAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
} from "../../base/record/record.ts";
import { type FoundKeys, KeyCollector } from "../../lsm/keys/found-keys.ts";
import { emptyQuery } from "../../lsm/keys/order-key.ts";
import { OFFSET_COUNT_UNKNOWN } from "../../lsm/memtable/flush-source.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import type { Segment } from "../../wal/segment.ts";
import type { Resident } from "../log/resident.ts";
import type { Segments } from "../log/segments.ts";

const GROUP_RECORDS = 32;
/** Groups that are read in one turn. */
const TURN_GROUPS = 64;
const NEVER = Number.POSITIVE_INFINITY;

/**
 * Keeps a timetable for each segment: the earliest expiry in each group of records. It reads only groups that are due. A key is
 * reported again until it has been removed.
 */
export class ExpirySweep {
  readonly #segments: Segments;
  readonly #memtable: Memtable;
  readonly #query = emptyQuery();
  /** Entries exist for complete groups only. */
  readonly #timetables = new WeakMap<Resident, number[]>();

  constructor(segments: Segments, memtable: Memtable) {
    this.#segments = segments;
    this.#memtable = memtable;
  }

  /** Yields the keys that have expired at `nowMs`, after each turn's worth of work. */
  *expired(nowMs: number): Generator<FoundKeys> {
    for (const resident of this.#segments.unflushed)
      if (resident.phase !== "flushed" && resident.memory.dueMs <= nowMs)
        yield* this.#readSegment(resident, nowMs);
  }

  *#readSegment(resident: Resident, nowMs: number): Generator<FoundKeys> {
    const { memory } = resident;
    const timetable = this.#timetables.get(resident) ?? [];
    this.#timetables.set(resident, timetable);
    let keys = new KeyCollector(TURN_GROUPS * GROUP_RECORDS);
    let dueMs = NEVER;
    for (let group = 0, read = 0; group * GROUP_RECORDS < memory.recordCount; group++) {
      if (read === TURN_GROUPS || keys.isFull) {
        yield keys.finish();
        // Its arena may hold another segment by now.
        if (resident.phase === "flushed") return;
        keys = new KeyCollector(TURN_GROUPS * GROUP_RECORDS);
        read = 0;
      }
      let groupMs = timetable[group] ?? 0;
      if (groupMs <= nowMs) {
        read++;
        groupMs = this.#readGroup(resident, group, nowMs, keys);
        if ((group + 1) * GROUP_RECORDS <= memory.recordCount) timetable[group] = groupMs;
      }
      dueMs = Math.min(dueMs, groupMs);
    }
    memory.dueMs = dueMs;
    yield keys.finish();
  }

  /** Collects the expired keys of a group. Returns when the group is due again. */
  #readGroup(
    { segment, memory }: Resident,
    group: number,
    nowMs: number,
    keys: KeyCollector,
  ): number {
    const end = Math.min(memory.recordCount, (group + 1) * GROUP_RECORDS);
    let dueMs = NEVER;
    for (let ordinal = group * GROUP_RECORDS; ordinal < end; ordinal++) {
      const offset = memory.offsets[ordinal]! & ~OFFSET_COUNT_UNKNOWN;
      const { words, bytes } = segment;
      const valueStart = keyStartAt(words, offset) + keyBytesAt(words, offset);
      const expiry = dueMsOf(expiryAt(words, offset), typeAt(words, offset), bytes, valueStart);
      if (expiry === 0 || subKeyBytesAt(segment.words, offset) !== 0) continue;
      if (expiry <= nowMs) {
        if (!this.#isNewest(segment, offset, memory.positionOf(offset))) continue;
        keys.add(this.#query);
      }
      dueMs = Math.min(dueMs, expiry);
    }
    return dueMs;
  }

  /** Patches that keep the expiry do not count. Leaves the record's key in #query. */
  #isNewest(segment: Segment, offset: number, position: number): boolean {
    const query = this.#query;
    query.bytes = segment.bytes;
    query.keyStart = keyStartAt(segment.words, offset);
    query.keyEnd = query.keyStart + keyBytesAt(segment.words, offset);
    query.slot = slotAt(segment.words, offset);
    query.hash = hashAt(segment.words, offset);
    return this.#memtable.originOf(this.#memtable.find(query, query.hash)) === position;
  }
}
