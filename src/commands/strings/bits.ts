/**
 * SETBIT, GETBIT, BITCOUNT, BITPOS (https://redis.io/docs/latest/commands/?group=bitmap). Bit 0 of a value is the
 * highest bit of its first byte.
 *
 * A value longer than SYNC_BYTES_MAX is counted or searched in slices, over several turns of the event loop.
 */

import { countSetBits, skipBytes } from "../../base/bytes/word-loops.ts";
import { CHUNK_BYTES } from "../../base/record/record.ts";
import { CommandError } from "../../base/reply-errors.ts";
import {
  integerArgument,
  isReversedFromEnd,
  isWord,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
  selectKey,
} from "../../execution/arguments.ts";
import type { CommandContext, HandlerResult, Handlers } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { sizeOfBytes } from "../../store/jobs/jobs.ts";
import { readString } from "../../store/jobs/string-steps.ts";
import type { Store } from "../../store/store.ts";
import { jobSteps, keyAt } from "../shared/long-replies.ts";
import { findForRead } from "../shared/lookups.ts";
import { tooLong } from "../shared/string-length.ts";

export const NOT_AN_OFFSET = "ERR bit offset is not an integer or out of range";
const NOT_A_BIT = "ERR bit is not an integer or out of range";
const BIT_MUST_BE = "ERR The bit argument must be 1 or 0.";

/** Number of set bits, by byte. */
const BIT_COUNTS = new Uint8Array(256);
for (let i = 1; i < 256; i++) BIT_COUNTS[i] = BIT_COUNTS[i >> 1]! + (i & 1);

/** So many bytes of a range are read without a job, which costs as much as searching them. */
const HEAD_BYTES = 4 * CHUNK_BYTES;

const scratch = Buffer.alloc(1);

/** Returns whether a bit offset lies within the longest value that Redis would hold. */
export function isBitOffset({ server }: CommandContext, offset: number): boolean {
  return offset >= 0 && Math.floor(offset / 8) < server.config.get("proto-max-bulk-len");
}

/** Returns byte `index` of the found value. REQUIRES: index < store.strings.length. */
function byteAt(store: Store, index: number): number {
  if (store.strings.isInline) return store.found.bytes[store.found.valueStart + index]!;
  store.strings.read(index, index + 1, scratch, 0);
  return scratch[0]!;
}

function setbit(context: CommandContext): void {
  const { store, request, reply } = context;
  const offset = integerArgument(request, 2);
  if (!isBitOffset(context, offset)) {
    reply.error(NOT_AN_OFFSET);
    return;
  }
  const bit = integerArgument(request, 3);
  if (bit !== 0 && bit !== 1) {
    reply.error(NOT_A_BIT);
    return;
  }
  const index = Math.floor(offset / 8);
  if (index >= store.valueBytesMax) {
    reply.error(tooLong(context, index + 1));
    return;
  }
  if (!selectKey(context, 1)) return;
  let exists = store.find();
  const isWithin = exists && index < store.strings.length;
  const old = isWithin ? byteAt(store, index) : 0;
  const shift = 7 - (offset % 8);
  const oldBit = (old >> shift) & 1;
  if (!isWithin || oldBit !== bit) {
    // Reading a value in chunks has selected other records, so the key's own has to be found again.
    if (exists && !store.strings.isInline) exists = store.find();
    scratch[0] = bit === 1 ? old | (1 << shift) : old & ~(1 << shift);
    store.strings.patch(exists, index, scratch, 0, 1);
  }
  reply.integer(oldBit);
}

function getbit(context: CommandContext): void {
  const { store, request, reply } = context;
  const offset = integerArgument(request, 2);
  if (!isBitOffset(context, offset)) {
    reply.error(NOT_AN_OFFSET);
    return;
  }
  if (!selectKey(context, 1)) return;
  const index = Math.floor(offset / 8);
  const isWithin = findForRead(context) && index < store.strings.length;
  reply.integer(isWithin ? (byteAt(store, index) >> (7 - (offset % 8))) & 1 : 0);
}

/** Bytes [from, to) of a value. The masks have the bits of the first and the last byte that lie outside the range. */
interface BitRange {
  readonly from: number;
  readonly to: number;
  readonly firstMask: number;
  readonly lastMask: number;
}

/** Returns the range from `first` to `last` of a value of `length` bytes. Negative positions count from the end. */
function bitRange({ first, last, isBits }: RangeArguments, length: number): BitRange {
  const total = isBits ? length * 8 : length;
  const start = Math.max(0, first < 0 ? total + first : first);
  const end = Math.min(total - 1, Math.max(0, last < 0 ? total + last : last));
  if (start > end) return { from: 0, to: 0, firstMask: 0, lastMask: 0 };
  if (!isBits) return { from: start, to: end + 1, firstMask: 0, lastMask: 0 };
  return {
    from: Math.floor(start / 8),
    to: Math.floor(end / 8) + 1,
    firstMask: ~((1 << (8 - (start % 8))) - 1) & 0xff,
    lastMask: (1 << (7 - (end % 8))) - 1,
  };
}

/** Returns true if argument `index` is BIT, false if it is BYTE, and else undefined. */
function isBitsAt(request: Request, index: number): boolean | undefined {
  if (isWord(request, index, "bit")) return true;
  return isWord(request, index, "byte") ? false : undefined;
}

/** Computes a number from the slices of a range. */
interface RangeFold {
  readonly initial: number;
  /** Whether the first other result ends the fold. */
  readonly isSearch: boolean;
  /** Returns the result after the slice that starts at byte `at` of the value. */
  take(result: number, bytes: Uint8Array, at: number): number;
}

/** Replies the fold of a range of the found value, whose key is argument 1. */
function replyFold(context: CommandContext, range: BitRange, fold: RangeFold): HandlerResult {
  const { store, reply } = context;
  if (!fold.isSearch && range.to - range.from > HEAD_BYTES)
    return replyLongFold(context, range, fold);
  let result = fold.initial;
  for (let { from } = range; from < range.to && !isDecided(fold, result);) {
    if (from - range.from >= HEAD_BYTES) return replyLongFold(context, range, fold);
    // The lookup of a chunk may have replaced the block that has the key's own record.
    if (from > range.from) store.find();
    const to = Math.min(range.to, from - (from % CHUNK_BYTES) + CHUNK_BYTES);
    result = fold.take(result, store.strings.borrow({ from, to }), from);
    from = to;
  }
  reply.integer(result);
}

const isDecided = (fold: RangeFold, result: number): boolean =>
  fold.isSearch && result !== fold.initial;

function* replyLongFold(context: CommandContext, range: BitRange, fold: RangeFold): Steps {
  const key = keyAt(context, 1);
  function* steps(job: Job): Steps<number> {
    let result = fold.initial;
    yield* readString(job, key, range, (bytes, at) => {
      result = fold.take(result, bytes, at);
      return !isDecided(fold, result);
    });
    return result;
  }
  const size = sizeOfBytes(range.to - range.from);
  context.reply.integer(yield* jobSteps(context, { sources: [key], size, steps }));
}

function bitCounter({ from, to, firstMask, lastMask }: BitRange): RangeFold {
  const take: RangeFold["take"] = (before, bytes, at) => {
    let count = before + countSetBits(bytes);
    if (at === from) count -= BIT_COUNTS[bytes[0]! & firstMask]!;
    if (at + bytes.length === to) count -= BIT_COUNTS[bytes.at(-1)! & lastMask]!;
    return count;
  };
  return { initial: 0, isSearch: false, take };
}

/** The range that a request names. */
interface RangeArguments {
  readonly first: number;
  readonly last: number;
  readonly isBits: boolean;
}

/** Reads the range of BITCOUNT, or returns the error. With 7.4 a start alone is valid, as in Valkey. */
function countedRange({ server, request }: CommandContext): RangeArguments | string {
  const { count } = request;
  const { isRedis74 } = server.config;
  if ((count === 3 && !isRedis74) || count > 5) return SYNTAX_ERROR;
  const first = count > 2 ? integerArgument(request, 2) : 0;
  const last = count > 3 ? integerArgument(request, 3) : -1;
  if (Number.isNaN(first) || Number.isNaN(last)) return NOT_AN_INTEGER;
  const isBits = count === 5 ? isBitsAt(request, 4) : false;
  if (isBits !== undefined) return { first, last, isBits };
  // Redis 7.0 does not check BYTE or BIT for such a range.
  const isUnchecked = !isRedis74 && isReversedFromEnd(request, 2, first, last);
  return isUnchecked ? { first, last, isBits: false } : SYNTAX_ERROR;
}

/** Finds the selected key, and returns `range`; undefined if there is no key. Throws an error of the range: with 7.4 before the lookup. */
function findWithRange(
  context: CommandContext,
  range: RangeArguments | string,
): RangeArguments | undefined {
  const isChecked = typeof range === "string" && context.server.config.isRedis74;
  if (!isChecked && !findForRead(context)) return undefined;
  if (typeof range === "string") throw new CommandError(range);
  return range;
}

function bitcount(context: CommandContext): HandlerResult {
  if (!selectKey(context, 1)) return;
  const { store, request, reply } = context;
  const named = findWithRange(context, countedRange(context));
  if (named === undefined || isReversedFromEnd(request, 2, named.first, named.last)) {
    reply.integer(0);
    return;
  }
  const range = bitRange(named, store.strings.length);
  return replyFold(context, range, bitCounter(range));
}

/** The fold's result is the position of the first such bit, or else `initial`. */
function bitFinder(
  { from, to, firstMask, lastMask }: BitRange,
  bit: number,
  initial: number,
): RangeFold {
  // To find a 0, the search inverts each byte and looks for a 1.
  const flip = bit === 1 ? 0 : 0xff;
  const take: RangeFold["take"] = (none, bytes, at) => {
    for (let i = skipBytes(bytes, 0, flip); i < bytes.length; i = skipBytes(bytes, i + 1, flip)) {
      let byte = bytes[i]! ^ flip;
      if (at + i === from) byte &= ~firstMask;
      if (at + i === to - 1) byte &= ~lastMask;
      if (byte !== 0) return (at + i) * 8 + Math.clz32(byte) - 24;
    }
    return none;
  };
  return { initial, isSearch: true, take };
}

/** Reads the range of BITPOS, or returns the error. */
function searchedRange(request: Request): RangeArguments | string {
  const { count } = request;
  if (count > 6) return SYNTAX_ERROR;
  const first = count > 3 ? integerArgument(request, 3) : 0;
  if (Number.isNaN(first)) return NOT_AN_INTEGER;
  const isBits = count === 6 ? isBitsAt(request, 5) : false;
  if (isBits === undefined) return SYNTAX_ERROR;
  const last = count > 4 ? integerArgument(request, 4) : -1;
  return Number.isNaN(last) ? NOT_AN_INTEGER : { first, last, isBits };
}

function bitpos(context: CommandContext): HandlerResult {
  const { store, request, reply } = context;
  const bit = integerArgument(request, 2);
  if (bit !== 0 && bit !== 1) {
    reply.error(Number.isNaN(bit) ? NOT_AN_INTEGER : BIT_MUST_BE);
    return;
  }
  if (!selectKey(context, 1)) return;
  const named = findWithRange(context, searchedRange(request));
  // Redis treats a missing key as endless zeros.
  if (named === undefined) {
    reply.integer(bit === 1 ? -1 : 0);
    return;
  }
  const range = bitRange(named, store.strings.length);
  // If the request gives no end, Redis treats the value as followed by zeros.
  const isOpen = bit === 0 && request.count < 5 && range.from < range.to;
  return replyFold(context, range, bitFinder(range, bit, isOpen ? range.to * 8 : -1));
}

export const BIT_HANDLERS: Handlers = { setbit, getbit, bitcount, bitpos };
