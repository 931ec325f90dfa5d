/**
 * The questions by which a node learns what has become of its commands. Each is a unit of the named kind (unit-codec.ts).
 *
 *   kind       question                                answer
 *   floor      one byte, which is ignored              epoch, index: of the writer's newest frame. The index is 0 without receipts
 *   floor      an epoch that has ended                 the last frame of it that the set has kept. Version 0.14.0 answers its floor
 *   outcomes   sender, epoch, floor, command numbers   a verdict (1 byte), and an entry for each command that the log has
 *
 * Numbers have 6 bytes, little-endian. Entries are those of base/record/receipt.ts, with the count 1, and never short.
 * A node that cannot answer now refuses the unit.
 */
import { uint48At } from "../../base/bytes/bytes.ts";
import {
  ENTRY_HEAD_BYTES,
  NUMBER_BYTES,
  putEntry,
  putNumber48,
  ReceiptEntries,
} from "../../base/record/receipt.ts";

/** Most commands in one question. */
export const QUESTION_NUMBERS_MAX = 16_384;
const QUESTION_HEAD_NUMBERS = 3;

export interface ToldFloor {
  readonly epoch: number;
  readonly index: number;
}

export interface OutcomeQuestion {
  readonly sender: number;
  /** The epoch that the commands have named. */
  readonly epoch: number;
  /** A frame that the writer of that epoch had closed, with receipts on, before the commands were sent; 0 if none is known. */
  readonly floor: number;
  readonly numbers: readonly number[];
}

/**
 * What an answer says of the commands without an entry.
 *
 *   absent    they have written nothing, and never will
 *   unknown   the log cannot tell
 *   more      they may have entries that did not fit: ask again
 */
type Verdict = "absent" | "unknown" | "more";
const VERDICTS: readonly Verdict[] = ["absent", "unknown", "more"];

export interface OutcomeAnswer {
  readonly verdict: Verdict;
  /** By number. A reply that was too long to be logged is empty. */
  readonly replies: ReadonlyMap<number, Buffer>;
}

function encodeNumbers(numbers: readonly number[]): Buffer {
  const bytes = Buffer.alloc(numbers.length * NUMBER_BYTES);
  for (const [at, number] of numbers.entries()) putNumber48(bytes, at * NUMBER_BYTES, number);
  return bytes;
}

/** Returns undefined unless the bytes are from `min` to `max` numbers. */
function decodeNumbers(bytes: Buffer, min: number, max: number): number[] | undefined {
  const length = bytes.length / NUMBER_BYTES;
  if (!Number.isInteger(length) || length < min || length > max) return undefined;
  return Array.from({ length }, (_, at) => uint48At(bytes, at * NUMBER_BYTES));
}

export function encodeNumber(number: number): Buffer {
  return encodeNumbers([number]);
}

export function decodeNumber(bytes: Buffer): number | undefined {
  return decodeNumbers(bytes, 1, 1)?.[0];
}

export function encodeFloor({ epoch, index }: ToldFloor): Buffer {
  return encodeNumbers([epoch, index]);
}

export function decodeFloor(bytes: Buffer): ToldFloor | undefined {
  const numbers = decodeNumbers(bytes, 2, 2);
  return numbers && { epoch: numbers[0]!, index: numbers[1]! };
}

export function encodeQuestion({ sender, epoch, floor, numbers }: OutcomeQuestion): Buffer {
  return encodeNumbers([sender, epoch, floor, ...numbers]);
}

export function decodeQuestion(bytes: Buffer): OutcomeQuestion | undefined {
  const head = QUESTION_HEAD_NUMBERS;
  const all = decodeNumbers(bytes, head + 1, head + QUESTION_NUMBERS_MAX);
  return all && { sender: all[0]!, epoch: all[1]!, floor: all[2]!, numbers: all.slice(head) };
}

export function encodeAnswer({ verdict, replies }: OutcomeAnswer): Buffer {
  const length = replies.values().reduce((sum, reply) => sum + ENTRY_HEAD_BYTES + reply.length, 1);
  const answer = Buffer.alloc(length);
  let at = answer.writeUInt8(VERDICTS.indexOf(verdict));
  for (const [number, bytes] of replies)
    at = putEntry(answer, at, { number, bytes, start: 0, end: bytes.length });
  return answer;
}

/** Returns undefined if the bytes are no answer. The replies are copies. */
export function decodeAnswer(bytes: Buffer): OutcomeAnswer | undefined {
  const verdict = VERDICTS[bytes[0] ?? -1];
  const replies = new Map<number, Buffer>();
  const entries = new ReceiptEntries(bytes, 1, bytes.length);
  let at = 1;
  for (; entries.next(); at = entries.end) {
    if (bytes[at] !== 1 || replies.has(entries.number)) return undefined;
    replies.set(entries.number, Buffer.from(bytes.subarray(entries.start, entries.end)));
  }
  return verdict === undefined || at !== bytes.length ? undefined : { verdict, replies };
}
