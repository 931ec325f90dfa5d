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
 *        0     1  count    of commands from its number on that have this reply; 1 to 127
 *        1     3  length   of the reply; 0 if it was too long to be logged
 *        4     6  number   of a command, as the sender counts them
 *       10     …  reply    in RESP
 *
 * A short entry is for the one command whose number follows those of the entry before it. It halves what a pipeline of INCR adds.
 *
 *        0     1  128 + the length of the reply
 *        1     …  reply
 *
 * All integers are little-endian. Replay does not decode the value, so a wrong one costs only the outcome of its commands.
 *
 * Hot: putEntry(), putShortEntry() or joinEntry() runs for each forwarded write.
 */
import { copyFewBytes, equalBytes, putWord, uint48At, wordAt } from "../bytes/bytes.ts";

export const NUMBER_BYTES = 6;
export const ENTRY_HEAD_BYTES = 10;
export const RECEIPT_BYTES_MIN = NUMBER_BYTES + ENTRY_HEAD_BYTES;
export const SHORT_REPLY_BYTES_MAX = 127;

const NUMBER_OFFSET = 4;
const COUNT_MAX = 127;
const SHORT = 128;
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

const lengthAt = (bytes: Uint8Array, at: number): number => wordAt(bytes, at) >>> 8;

/** Writes the entry of one command. Returns where it ends. */
export const putEntry = (target: Uint8Array, at: number, reply: NumberedReply): number => {
  const { number, bytes, start, end } = reply;
  putWord(target, at, 1 | ((end - start) << 8));
  putNumber48(target, at + NUMBER_OFFSET, number);
  copyFewBytes(bytes, start, end, target, at + ENTRY_HEAD_BYTES);
  return at + ENTRY_HEAD_BYTES + end - start;
};

/** As putEntry(). REQUIRES: the command follows those of the entry before `at`; at most SHORT_REPLY_BYTES_MAX. */
export const putShortEntry = (target: Uint8Array, at: number, reply: NumberedReply): number => {
  const { bytes, start, end } = reply;
  target[at] = SHORT + end - start;
  copyFewBytes(bytes, start, end, target, at + 1);
  return at + 1 + end - start;
};

/** Counts a command in the entry at `at`. Returns false if that is short or full, or has another reply. REQUIRES: the command follows that entry's. */
export const joinEntry = (target: Uint8Array, at: number, reply: NumberedReply): boolean => {
  const { bytes, start, end } = reply;
  const count = target[at]!;
  if (count >= COUNT_MAX || lengthAt(target, at) !== end - start) return false;
  if (!equalBytes(target, at + ENTRY_HEAD_BYTES, bytes, start, end - start)) return false;
  target[at] = count + 1;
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
    const head = at < this.#limit ? bytes[at]! : 0;
    if (head === 0) return false;
    const isShort = head >= SHORT;
    const isFirst = this.count === 0;
    this.number = isShort ? this.number + this.count : uint48At(bytes, at + NUMBER_OFFSET);
    this.count = isShort ? 1 : head;
    this.start = at + (isShort ? 1 : ENTRY_HEAD_BYTES);
    this.end = this.start + (isShort ? head - SHORT : lengthAt(bytes, at));
    this.isMalformed = this.end > this.#limit || (isShort && isFirst);
    return !this.isMalformed;
  }
}

/** Returns true if all entries of the value bytes[start, end) fit. */
export const isSoundReceipt = (bytes: Uint8Array, start: number, end: number): boolean => {
  const entries = new ReceiptEntries(bytes, start + NUMBER_BYTES, end);
  while (entries.next());
  return !entries.isMalformed;
};
