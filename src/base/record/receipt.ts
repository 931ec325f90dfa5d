/**
 * The value of a RECEIPT record: the replies of commands that another node has forwarded. It is in the frame of their writes, so
 * a log has both or neither. The record has no key, and is in logs only.
 *
 *   offset  size
 *        0     6  sender   the process that has forwarded the commands
 *        6     …  entries, and then zeros
 *
 * An entry:
 *
 *        0     6  number   of a command, as the sender counts them
 *        6     1  count    of commands from that number on that have this reply; at least 1
 *        7     3  length   of the reply; 0 if it was too long to be logged
 *       10     …  reply    in RESP
 *
 * All integers are little-endian. Replay does not decode the value, so a wrong one costs only the outcome of its commands.
 *
 * Hot: putEntry() or joinEntry() runs for each forwarded write.
 */
import { copyFewBytes, equalBytes, putWord, uint48At } from "../bytes/bytes.ts";

export const NUMBER_BYTES = 6;
export const ENTRY_HEAD_BYTES = 10;
export const RECEIPT_BYTES_MIN = NUMBER_BYTES + ENTRY_HEAD_BYTES;

const COUNT_OFFSET = 6;
const COUNT_MAX = 255;
const TWO_32 = 0x1_0000_0000;

/** Writes a whole number below 2^48. */
export const putNumber48 = (bytes: Uint8Array, at: number, number: number): void => {
  const high = number < TWO_32 ? 0 : Math.floor(number / TWO_32);
  putWord(bytes, at, number);
  bytes[at + 4] = high;
  bytes[at + 5] = high >>> 8;
};

/** The reply to one command: bytes[start, end). */
export interface NumberedReply {
  readonly number: number;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

const lengthAt = (bytes: Uint8Array, at: number): number =>
  bytes[at + 7]! | (bytes[at + 8]! << 8) | (bytes[at + 9]! << 16);

/** Writes the entry of one command. Returns where it ends. */
export const putEntry = (target: Uint8Array, at: number, reply: NumberedReply): number => {
  const { number, bytes, start, end } = reply;
  putNumber48(target, at, number);
  putWord(target, at + COUNT_OFFSET, 1 | ((end - start) << 8));
  copyFewBytes(bytes, start, end, target, at + ENTRY_HEAD_BYTES);
  return at + ENTRY_HEAD_BYTES + end - start;
};

/** Counts a command in the entry at `at`. Returns false unless it follows that entry's commands, and has their reply. */
export const joinEntry = (target: Uint8Array, at: number, reply: NumberedReply): boolean => {
  const { number, bytes, start, end } = reply;
  const count = target[at + COUNT_OFFSET]!;
  if (count === COUNT_MAX || lengthAt(target, at) !== end - start) return false;
  if (!equalBytes(target, at + ENTRY_HEAD_BYTES, bytes, start, end - start)) return false;
  if (uint48At(target, at) + count !== number) return false;
  target[at + COUNT_OFFSET] = count + 1;
  return true;
};

/** Reads the entries in bytes[start, end), one at a time. */
export class ReceiptEntries implements NumberedReply {
  readonly bytes: Uint8Array;
  number = 0;
  count = 0;
  start = 0;
  end: number;
  isMalformed = false;
  readonly #limit: number;

  constructor(bytes: Uint8Array, start: number, end: number) {
    this.bytes = bytes;
    this.end = start;
    this.#limit = end;
  }

  /** Returns false at the end, and at an entry that does not fit. */
  next(): boolean {
    const { bytes, end: at } = this;
    if (at + ENTRY_HEAD_BYTES > this.#limit || bytes[at + COUNT_OFFSET] === 0) return false;
    this.number = uint48At(bytes, at);
    this.count = bytes[at + COUNT_OFFSET]!;
    this.start = at + ENTRY_HEAD_BYTES;
    this.end = this.start + lengthAt(bytes, at);
    this.isMalformed = this.end > this.#limit;
    return !this.isMalformed;
  }
}

/** Returns true if all entries of the value bytes[start, end) fit. */
export const isSoundReceipt = (bytes: Uint8Array, start: number, end: number): boolean => {
  const entries = new ReceiptEntries(bytes, start + NUMBER_BYTES, end);
  while (entries.next());
  return !entries.isMalformed;
};
