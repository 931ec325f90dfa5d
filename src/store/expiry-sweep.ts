/** Expired keys in memory, found by looking through the records of unflushed segments. */
import {
  expiryAt,
  hashAt,
  keyBytesAt,
  keyStartAt,
  RecordType,
  slotAt,
  subKeyBytesAt,
  typeAt,
} from "../base/record.ts";
import { OFFSET_COUNT_UNKNOWN } from "../lsm/flush.ts";
import type { Memtable } from "../lsm/memtable.ts";
import { emptyQuery } from "../lsm/order-key.ts";
import type { Segment } from "../wal/segment.ts";
import type { Segments } from "./segments.ts";

/**
 * Looks through records that carry an expiry in unflushed segments, a bounded number per call, and tells of each
 * one whose time has come and that is still its key's newest: of others again and again, since nothing removes them.
 */
export class ExpirySweep {
  readonly #segments: Segments;
  readonly #memtable: Memtable;
  readonly #query = emptyQuery();
  #number = 0;
  #ordinal = 0;

  constructor(segments: Segments, memtable: Memtable) {
    this.#segments = segments;
    this.#memtable = memtable;
  }

  /** Looks at `count` records; `visit` gets the key of each that has expired at `nowMs`. */
  step(
    count: number,
    nowMs: number,
    visit: (bytes: Buffer, start: number, end: number, slot: number) => void,
  ): void {
    let left = count;
    for (const { segment, memory } of this.#segments.unflushed) {
      if (memory.expiringCount === 0 || segment.number < this.#number) continue;
      if (segment.number > this.#number) {
        this.#number = segment.number;
        this.#ordinal = 0;
      }
      for (; this.#ordinal < memory.recordCount; this.#ordinal++) {
        if (left-- === 0) return;
        const offset = memory.offsets[this.#ordinal]! & ~OFFSET_COUNT_UNKNOWN;
        const words = segment.words;
        const expiry = expiryAt(words, offset);
        if (expiry === 0 || expiry > nowMs || subKeyBytesAt(words, offset) !== 0) continue;
        if (typeAt(words, offset) === RecordType.RANGE_DELETION) continue;
        if (!this.#isNewest(segment, offset)) continue;
        const { keyStart, keyEnd, slot } = this.#query;
        visit(segment.bytes, keyStart, keyEnd, slot);
      }
    }
    this.#number = 0;
    this.#ordinal = 0;
  }

  /** Leaves the record's key in #query. */
  #isNewest(segment: Segment, offset: number): boolean {
    const query = this.#query;
    query.bytes = segment.bytes;
    query.keyStart = keyStartAt(segment.words, offset);
    query.keyEnd = query.keyStart + keyBytesAt(segment.words, offset);
    query.slot = slotAt(segment.words, offset);
    query.hash = hashAt(segment.words, offset);
    const position = this.#memtable.positionOf(segment.number, offset);
    return this.#memtable.find(query, query.hash) === position;
  }
}
