/**
 * Ranges of records, and the records in them, as members of a replica set send them to each other (lsm/table-refetch.ts).
 *
 *     question   f64 since, f64 probes of the filter, bound `from`, bound `to`, the filter's words
 *     answer     f64 asOf, bound `to`, records in order
 *
 * A bound is a record without a value. Only its place in the order counts. A record is
 *
 *   offset  size
 *        0     1  type
 *        1     1  flags
 *        2     2  slot
 *        4     4  order hash
 *        8     4  value length
 *       12     2  key length
 *       14     2  sub-key length
 *       16     8  expiry, f64
 *       24     8  sequence, f64
 *       32     …  key, sub-key, value
 *
 * All numbers are little-endian. The message around these bytes has their checksum.
 */
import { EXPIRY_MAX, RecordFlag } from "../../base/record/record.ts";
import { isWellFormed } from "../../base/record/record-form.ts";
import { compareRecords, hashOfPosition, RecordView, slotOfPosition } from "./order-key.ts";

const HEADER_BYTES = 32;
const NUMBER_BYTES = 8;
const FILTER_LINE_BYTES = 64;
const FILTER_PROBES_MAX = 32;

/** The records from `from` up to, but without, `to`. */
export interface RecordRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/** A table's filter (table/filter.ts). Without bytes it passes every position. */
export interface RangeFilter {
  readonly bytes: Uint8Array;
  readonly probes: number;
}

export interface RangeQuestion extends RecordRange {
  /** The tables that answer must have every record before this sequence. */
  readonly since: number;
  /** Records at other positions are not wanted. */
  readonly filter: RangeFilter;
}

/** Has all wanted records from the question's `from` up to `to`, which may end before the question's range does. */
export interface RangeAnswer {
  /** No change from this sequence on has had an effect on the records. */
  readonly asOf: number;
  readonly to: Uint8Array;
  readonly records: Uint8Array;
}

export function encodeRecord(record: RecordView): Uint8Array {
  const { bytes, keyStart, keyEnd, subKeyStart, subKeyEnd, valueStart, valueEnd } = record;
  const header = Buffer.alloc(HEADER_BYTES);
  header[0] = record.type;
  header[1] = record.flags;
  header.writeUInt16LE(record.slot, 2);
  header.writeUInt32LE(record.hash, 4);
  header.writeUInt32LE(valueEnd - valueStart, 8);
  header.writeUInt16LE(keyEnd - keyStart, 12);
  header.writeUInt16LE(subKeyEnd - subKeyStart, 14);
  header.writeDoubleLE(record.expiry, 16);
  header.writeDoubleLE(record.sequence, 24);
  return joinBytes([
    header,
    bytes.subarray(keyStart, keyEnd),
    bytes.subarray(subKeyStart, subKeyEnd),
    bytes.subarray(valueStart, valueEnd),
  ]);
}

/** Returns a view of the record at `start`. It ends at `valueEnd`, which is beyond `bytes` if they are cut short. */
export function recordAt(bytes: Uint8Array, start = 0): RecordView {
  const record = new RecordView();
  record.bytes = bytes;
  record.valueEnd = record.keyStart = start + HEADER_BYTES;
  if (record.valueEnd > bytes.length) return record;
  const header = new DataView(bytes.buffer, bytes.byteOffset + start, HEADER_BYTES);
  record.type = header.getUint8(0);
  record.flags = header.getUint8(1);
  record.slot = header.getUint16(2, true);
  record.hash = header.getUint32(4, true);
  record.expiry = header.getFloat64(16, true);
  record.sequence = header.getFloat64(24, true);
  record.keyEnd = record.subKeyStart = record.keyStart + header.getUint16(12, true);
  record.subKeyEnd = record.valueStart = record.subKeyStart + header.getUint16(14, true);
  record.valueEnd = record.valueStart + header.getUint32(8, true);
  return record;
}

export function* recordsIn(bytes: Uint8Array): Generator<RecordView, void> {
  for (let at = 0; at < bytes.length;) {
    const record = recordAt(bytes, at);
    at = record.valueEnd;
    yield record;
  }
}

/** Returns the bound before all records of a position. */
export function boundOfPosition(position: number): Uint8Array {
  const record = new RecordView();
  record.slot = slotOfPosition(position);
  record.hash = hashOfPosition(position);
  return encodeRecord(record);
}

export function boundBefore(record: RecordView): Uint8Array {
  return encodeRecord({ ...record, valueEnd: record.valueStart });
}

/** Returns the first bound after `bound`: its sub-key has one more byte, a zero. */
export function boundAfter(bound: Uint8Array): Uint8Array {
  const record = recordAt(joinBytes([bound, new Uint8Array(1)]));
  record.subKeyEnd++;
  return encodeRecord(record);
}

export function isEmptyRange({ from, to }: RecordRange): boolean {
  return compareRecords(recordAt(from), recordAt(to)) >= 0;
}

export function encodeQuestion({ since, from, to, filter }: RangeQuestion): Uint8Array {
  return joinBytes([numberBytes(since), numberBytes(filter.probes), from, to, filter.bytes]);
}

/** Copies what it returns. Returns undefined if the bytes are no question. */
export function decodeQuestion(bytes: Uint8Array): RangeQuestion | undefined {
  const fromEnd = recordAt(bytes, 2 * NUMBER_BYTES).valueEnd;
  const toEnd = recordAt(bytes, fromEnd).valueEnd;
  if (toEnd > bytes.length || (bytes.length - toEnd) % FILTER_LINE_BYTES !== 0) return undefined;
  const [since, probes] = [numberAt(bytes, 0), numberAt(bytes, NUMBER_BYTES)];
  if (!isCount(since) || !isCount(probes) || probes > FILTER_PROBES_MAX) return undefined;
  return {
    since,
    from: copyOf(bytes, 2 * NUMBER_BYTES, fromEnd),
    to: copyOf(bytes, fromEnd, toEnd),
    filter: { bytes: copyOf(bytes, toEnd, bytes.length), probes },
  };
}

export function encodeAnswer({ asOf, to, records }: RangeAnswer): Uint8Array {
  return joinBytes([numberBytes(asOf), to, records]);
}

/** Copies what it returns. Returns undefined unless the bytes answer at least the beginning of `question`. */
export function decodeAnswer(bytes: Uint8Array, question: RangeQuestion): RangeAnswer | undefined {
  const toEnd = recordAt(bytes, NUMBER_BYTES).valueEnd;
  if (toEnd > bytes.length) return undefined;
  const asOf = numberAt(bytes, 0);
  const to = copyOf(bytes, NUMBER_BYTES, toEnd);
  const records = copyOf(bytes, toEnd, bytes.length);
  if (!isCount(asOf) || asOf < question.since) return undefined;
  if (isEmptyRange({ from: question.from, to })) return undefined;
  if (!isEmptyRange({ from: question.to, to })) return undefined;
  return fillsRange(records, { from: question.from, to }) ? { asOf, to, records } : undefined;
}

/** Returns true if a table could hold the records, and they ascend within the range. */
function fillsRange(records: Uint8Array, { from, to }: RecordRange): boolean {
  let last: RecordView | undefined;
  for (const record of recordsIn(records)) {
    if (record.valueEnd > records.length || !isStorable(record)) return false;
    if (last === undefined && compareRecords(record, recordAt(from)) < 0) return false;
    if (last !== undefined && compareRecords(record, last) <= 0) return false;
    last = record;
  }
  return last === undefined || compareRecords(last, recordAt(to)) < 0;
}

function isStorable(record: RecordView): boolean {
  const { type, flags, expiry, keyStart, keyEnd, subKeyEnd, valueEnd } = record;
  if (!isCount(record.sequence) || !isCount(expiry) || expiry > EXPIRY_MAX) return false;
  if (((flags & RecordFlag.EXPIRES) === 0) !== (expiry === 0)) return false;
  return isWellFormed(type, flags, keyEnd - keyStart, subKeyEnd - keyEnd, valueEnd - subKeyEnd);
}

/** The result has a buffer of its own, so that a message to a Worker copies nothing else. */
export function joinBytes(parts: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

function copyOf(bytes: Uint8Array, start: number, end: number): Uint8Array {
  return new Uint8Array(bytes.subarray(start, end));
}

function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}

function numberBytes(value: number): Uint8Array {
  const bytes = Buffer.alloc(NUMBER_BYTES);
  bytes.writeDoubleLE(value);
  return bytes;
}

function numberAt(bytes: Uint8Array, start: number): number {
  return new DataView(bytes.buffer, bytes.byteOffset).getFloat64(start, true);
}
