/**
 * Puts the replies of forwarded commands into the open frame (base/record/receipt.ts).
 *
 * A record for each command would double the records of a pipeline, and so the flushes. So a sender's second record in a frame gets
 * spare room, each further one twice as much, and later units add their entries in place.
 *
 * Hot: allocates nothing.
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import { RECEIPT_FORMAT } from "../../base/record/formats.ts";
import {
  ENTRY_HEAD_BYTES,
  joinEntry,
  NUMBER_BYTES,
  type NumberedReply,
  putEntry,
  putNumber48,
  putShortEntry,
  SHORT_REPLY_BYTES_MAX,
} from "../../base/record/receipt.ts";
import { alignRecord, RECORD_HEADER_BYTES, RecordType } from "../../base/record/record.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import type { Log } from "../../wal/log.ts";
import { faultOf, type OpenUnit, type UnitParts } from "./open-unit.ts";

/** Both together fit one record. */
const REPLY_BYTES_MAX = 192 * 1024;
const EARLIER_BYTES_MAX = 60 * 1024;
const ROOM_BYTES_MIN = 128;
const ROOM_BYTES_MAX = 2048;
/** Each of the three takes at most this share of a segment. */
const SEGMENT_SHIFT = 3;

export interface Receipt extends NumberedReply {
  readonly sender: number;
  /** The entries of earlier commands that have written nothing are earlier[0, earlierBytes). */
  readonly earlier: Uint8Array;
  readonly earlierBytes: number;
}

export class ReceiptWriter {
  readonly #log: Log;
  readonly #memtable: Memtable;
  readonly #records: { readonly unit: OpenUnit; isFreeing: boolean };
  /** The frame and the sender of the newest record, and the length of its value. */
  #frameIndex = 0;
  #sender = 0;
  #valueBytes = 0;
  /** Offsets in the active segment: of that record's last entry, and of the start and the end of its spare room. */
  #last = 0;
  #free = 0;
  #end = 0;
  /** The number after those of the last entry. */
  #nextNumber = 0;

  constructor(parts: UnitParts, records: { readonly unit: OpenUnit; isFreeing: boolean }) {
    this.#log = parts.log;
    this.#memtable = parts.memtable;
    this.#records = records;
  }

  /** Whether the log has the format of receipts. */
  get isOn(): boolean {
    return this.#log.format >= RECEIPT_FORMAT;
  }

  /** Whether the open unit has written. */
  get isDue(): boolean {
    return this.#records.unit.hasWrites;
  }

  get replyBytesMax(): number {
    return Math.min(REPLY_BYTES_MAX, this.#log.unitBytesMax >> SEGMENT_SHIFT);
  }

  get earlierBytesMax(): number {
    return Math.min(EARLIER_BYTES_MAX, this.#log.unitBytesMax >> SEGMENT_SHIFT);
  }

  /**
   * Logs the receipt of the open unit. With `isFreeing` it may use the last room on the disk. Throws as Records.append().
   * REQUIRES: isOn; the unit ends next, or is held. An entry in an earlier unit's record is not taken back.
   */
  append(receipt: Receipt, isFreeing: boolean): void {
    const log = this.#log;
    const { sender, number, earlier, earlierBytes } = receipt;
    const isOpen = this.#frameIndex === log.openIndex && this.#sender === sender;
    if (!isOpen || earlierBytes > 0 || number !== this.#nextNumber || !this.#addNext(receipt)) {
      const bytes = earlierBytes + ENTRY_HEAD_BYTES + receipt.end - receipt.start;
      if (!isOpen) this.#lay(sender, bytes, isFreeing);
      else if (this.#free + bytes > this.#end)
        this.#lay(sender, Math.max(bytes, this.#nextRoomBytes), isFreeing);
      if (earlierBytes > 0) copyBytes(earlier, 0, earlierBytes, log.active.bytes, this.#free);
      this.#last = this.#free + earlierBytes;
      this.#free = putEntry(log.active.bytes, this.#last, receipt);
    }
    this.#nextNumber = number + 1;
    this.#records.unit.tagAtLeast(log.openIndex);
  }

  /** Adds the reply of the command that follows those of the last entry. Returns false if it needs an entry with its number. */
  #addNext(reply: NumberedReply): boolean {
    const { bytes } = this.#log.active;
    if (joinEntry(bytes, this.#last, reply)) return true;
    const length = reply.end - reply.start;
    if (length > SHORT_REPLY_BYTES_MAX || this.#free + 1 + length > this.#end) return false;
    this.#last = this.#free;
    this.#free = putShortEntry(bytes, this.#last, reply);
    return true;
  }

  get #nextRoomBytes(): number {
    const bytes = Math.max(ROOM_BYTES_MIN, 2 * this.#valueBytes);
    return Math.min(bytes, ROOM_BYTES_MAX, this.#log.unitBytesMax >> SEGMENT_SHIFT);
  }

  /** Appends a record with room for `entryBytes`. */
  #lay(sender: number, entryBytes: number, isFreeing: boolean): void {
    const records = this.#records;
    const bytes = alignRecord(RECORD_HEADER_BYTES + NUMBER_BYTES + entryBytes);
    records.isFreeing = isFreeing;
    try {
      const offset = records.unit.reserve(bytes);
      const { words, bytes: arena } = this.#log.active;
      const word = offset >>> 2;
      this.#valueBytes = bytes - RECORD_HEADER_BYTES;
      words.fill(0, word, word + (bytes >>> 2));
      words[word] = RecordType.RECEIPT;
      words[word + 2] = this.#valueBytes;
      putNumber48(arena, offset + RECORD_HEADER_BYTES, sender);
      this.#memtable.insertPatch(offset, false);
      this.#free = offset + RECORD_HEADER_BYTES + NUMBER_BYTES;
      this.#end = offset + bytes;
    } catch (error) {
      throw faultOf(error);
    }
    records.isFreeing = false;
    records.unit.addUndo(this.#forget);
    this.#frameIndex = this.#log.openIndex;
    this.#sender = sender;
  }

  readonly #forget = (): void => {
    this.#frameIndex = 0;
  };
}
