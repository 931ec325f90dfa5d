/**
 * Puts a new record of the selection into log, memtable and counts.
 *
 * A record is checked before anything changes (base/record/record-form.ts). A key that is too long is a Refusal, and any other
 * malformed record an AssertionError. The unit can be taken back after either.
 *
 * Hot: allocates nothing.
 */
import { assert } from "../../base/assert.ts";
import { copyBytes, copyFewBytes } from "../../base/bytes/bytes.ts";
import {
  alignRecord,
  EXPIRY_MAX,
  earliestFieldExpiry,
  KEY_BYTES_MAX,
  RECORD_EXPIRY_BYTES,
  RECORD_HEADER_BYTES,
  RecordFlag,
  RecordType,
} from "../../base/record/record.ts";
import { isWellFormed, isWellFormedValue } from "../../base/record/record-form.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { SYSTEM_DATABASE } from "../../base/slots/database.ts";
import { isLiveType, type KeyQuery } from "../../lsm/keys/order-key.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import type { Log } from "../../wal/log.ts";
import type { KeyCounts } from "../log/key-counts.ts";
import type { OpenUnit, UnitParts } from "./open-unit.ts";
import type { WrittenKeys } from "./written-keys.ts";

const TWO_32 = 0x1_0000_0000;
const LONG_KEY = new Refusal(`ERR key is too long: a key has at most ${KEY_BYTES_MAX} bytes`);

/** Whether [start, end) is a range of `bytes`. */
export const isRangeOf = (bytes: Uint8Array, start: number, end: number): boolean =>
  (start | 0) === start && (end | 0) === end && start >= 0 && start <= end && end <= bytes.length;

/** The key or part that the next record is for. */
interface Selection {
  readonly query: KeyQuery;
  readonly indexHash: number;
  readonly space: number;
  /** False while no table exists: then memory knows every key. */
  readonly tablesMayHoldKeys: boolean;
  readonly writtenKeys: WrittenKeys | undefined;
}

export class RecordWriter {
  readonly #selection: Selection;
  readonly #query: KeyQuery;
  readonly #unit: OpenUnit;
  readonly #log: Log;
  readonly #memtable: Memtable;
  readonly #counts: KeyCounts;

  constructor(parts: UnitParts, unit: OpenUnit, selection: Selection) {
    this.#selection = selection;
    this.#query = selection.query;
    this.#unit = unit;
    this.#log = parts.log;
    this.#memtable = parts.memtable;
    this.#counts = parts.counts;
  }

  /** Throws if the record would be malformed. Returns its flags, including that of the expiry. */
  // biome-ignore lint/complexity/useMaxParams: as Records.append().
  check(
    type: number,
    flags: number,
    value: Uint8Array,
    start: number,
    end: number,
    expiry: number,
  ): number {
    const query = this.#query;
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    if (keyBytes > KEY_BYTES_MAX) throw LONG_KEY;
    assert(isRangeOf(query.bytes, query.keyStart, query.keyEnd), "a key is no range of its buffer");
    assert(isRangeOf(value, start, end), "a value is no range of its buffer");
    assert(type !== RecordType.RANGE_DELETION, "a range deletion has no key");
    assert(flags === 0 || flags === RecordFlag.EXPIRED, "a record has impossible flags");
    const allFlags = expiry === 0 ? flags : flags | RecordFlag.EXPIRES;
    assert(
      isWellFormed(type, allFlags, keyBytes, subKeyBytes, end - start),
      "a record is malformed",
    );
    assert(isWellFormedValue(type, value, start, end), "a record's value is malformed");
    if (expiry !== 0)
      assert(
        Number.isInteger(expiry) && expiry > 0 && expiry <= EXPIRY_MAX,
        "an impossible expiry",
      );
    if (subKeyBytes !== 0)
      assert(
        isRangeOf(query.subBytes, query.subKeyStart, query.subKeyEnd),
        "a sub-key is no range of its buffer",
      );
    return allFlags;
  }

  /** Writes the record, with `room` zeros after its value. REQUIRES: check() has passed, and the query has its slot. */
  // biome-ignore lint/complexity/useMaxParams: as Records.append().
  lay(
    type: number,
    flags: number,
    value: Uint8Array,
    start: number,
    end: number,
    expiry: number,
    room: number,
  ): void {
    const query = this.#query;
    const memtable = this.#memtable;
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    const valueBytes = end - start + room;
    const headerBytes = RECORD_HEADER_BYTES + (expiry === 0 ? 0 : RECORD_EXPIRY_BYTES);
    const bytes = alignRecord(headerBytes + keyBytes + subKeyBytes + valueBytes);
    const offset = this.#unit.reserve(bytes);
    const segment = this.#log.active;
    const words = segment.words;
    const word = offset >>> 2;
    // The padding is part of the record's bytes, so it is always zero.
    words[(offset + bytes - 8) >>> 2] = 0;
    words[(offset + bytes - 4) >>> 2] = 0;
    words[word] = type | (flags << 8) | (query.slot << 16);
    words[word + 1] = query.hash;
    words[word + 2] = valueBytes;
    words[word + 3] = keyBytes | (subKeyBytes << 16);
    if (expiry !== 0) {
      words[word + 4] = expiry | 0;
      words[word + 5] = (expiry / TWO_32) | 0;
      memtable.active.noteExpiry(expiry);
    }
    if (type === RecordType.PAGED) memtable.active.noteDue(earliestFieldExpiry(type, value, start));
    const keyAt = offset + headerBytes;
    copyFewBytes(query.bytes, query.keyStart, query.keyEnd, segment.bytes, keyAt);
    if (subKeyBytes !== 0) {
      copyFewBytes(
        query.subBytes,
        query.subKeyStart,
        query.subKeyEnd,
        segment.bytes,
        keyAt + keyBytes,
      );
    }
    const valueAt = keyAt + keyBytes + subKeyBytes;
    copyBytes(value, start, end, segment.bytes, valueAt);
    if (room !== 0) segment.bytes.fill(0, valueAt + end - start, valueAt + valueBytes);
    const previous = memtable.insert(query, this.#selection.indexHash, offset);
    if (subKeyBytes === 0) this.#count(isLiveType(type) ? 1 : 0, previous);
  }

  #count(live: number, previous: number): void {
    const query = this.#query;
    const { writtenKeys, space, tablesMayHoldKeys } = this.#selection;
    const isNew =
      writtenKeys !== undefined && space !== SYSTEM_DATABASE && writtenKeys.add(query.hash);
    if (previous !== 0) {
      const delta = live - (isLiveType(this.#memtable.typeAt(previous)) ? 1 : 0);
      if (delta !== 0) this.#counts.add(query.slot, delta);
    } else if (tablesMayHoldKeys && !isNew) {
      this.#memtable.markUnknown();
    } else if (live === 1) {
      this.#counts.add(query.slot, 1);
    }
  }
}
