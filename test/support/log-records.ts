/** Records for tests of the log itself, which takes only well-formed ones. */
import { RECORD_HEADER_BYTES, RecordType } from "../../src/base/record/record.ts";
import type { Log } from "../../src/wal/log.ts";

/** Reserves a record of `bytes`, a multiple of 8, and fills its value. Returns its offset, or −1 if it does not fit. */
export function addRecord(log: Log, bytes: number, fill: number | Uint8Array = 0): number {
  const offset = log.reserve(bytes);
  if (offset < 0) return offset;
  const arena = log.active.bytes;
  arena.fill(0, offset, offset + RECORD_HEADER_BYTES);
  arena[offset] = RecordType.VALUE;
  arena.writeUInt32LE(bytes - RECORD_HEADER_BYTES, offset + 8);
  arena.fill(fill, offset + RECORD_HEADER_BYTES, offset + bytes);
  return offset;
}
