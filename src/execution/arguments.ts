/**
 * Reads the arguments of a request as integers (base/text/integer.ts), options, times and keys, by the rules of Redis.
 *
 * Hot: integerArgument, isWord, selectKey.
 */

import { equalBytes } from "../base/bytes/bytes.ts";
import { countWork } from "../base/progress.ts";
import { EXPIRY_MAX, KEY_BYTES_MAX } from "../base/record/record.ts";
import { exactlyIntegerAt, INT64_MAX, INT64_MIN, integerAt } from "../base/text/integer.ts";
import type { Request } from "../resp/request.ts";
import type { CommandContext } from "./handler.ts";

export const NOT_AN_INTEGER = "ERR value is not an integer or out of range";
export const SYNTAX_ERROR = "ERR syntax error";
export const KEY_TOO_LONG = `ERR key is too long: a key has at most ${KEY_BYTES_MAX} bytes`;

/** A time up to here can be multiplied by 1000 and added to another one, and is still an exact number. */
const EASY_TIME_MAX = 1e12;
const LAST_TIME = BigInt(EXPIRY_MAX);
/** Several times the length of all commands' names, or of all directives' names. */
const NAMES_BYTES_MAX = 16_384;

/** Reads argument `index` with integerAt; NaN for a large argument. */
export const integerArgument = (request: Request, index: number): number => {
  countWork(1);
  if (request.isLarge(index)) return Number.NaN;
  return integerAt(request.bytes, request.starts[index]!, request.ends[index]!);
};

/** Reads argument `index` with exactlyIntegerAt; undefined for a large argument. */
export const bigintArgument = (request: Request, index: number): bigint | undefined => {
  if (request.isLarge(index)) return undefined;
  return exactlyIntegerAt(request.bytes, request.starts[index]!, request.ends[index]!);
};

/**
 * Whether a range is empty because both its ends count from the end of the value and `first` lies behind `last`. They are
 * what integerArgument returned for arguments `index` and `index` + 1. If both lie before the value's start, they would look
 * equal once they are cut to it.
 */
export const isReversedFromEnd = (
  request: Request,
  index: number,
  first: number,
  last: number,
): boolean => {
  if (first >= 0 || last >= 0) return false;
  if (first !== last || first !== Number.NEGATIVE_INFINITY) return first > last;
  return bigintArgument(request, index)! > bigintArgument(request, index + 1)!;
};

/** Whether argument `index` is `word`, ignoring case. REQUIRES: `word` is in lower case. */
export const isWord = (request: Request, index: number, word: string): boolean => {
  countWork(1);
  const start = request.starts[index]!;
  if (start < 0 || request.ends[index]! - start !== word.length) return false;
  const bytes = request.bytes;
  for (let i = 0; i < word.length; i++) {
    const code = word.charCodeAt(i);
    const byte = bytes[start + i]!;
    if (byte !== code && (code < 0x61 || code > 0x7a || byte !== code - 0x20)) return false;
  }
  return true;
};

/** REQUIRES: neither argument is large. */
export const isSameKey = ({ request }: CommandContext, one: number, other: number): boolean => {
  const { bytes, starts, ends } = request;
  const length = ends[one]! - starts[one]!;
  if (ends[other]! - starts[other]! !== length) return false;
  return equalBytes(bytes, starts[one]!, bytes, starts[other]!, length);
};

/** Selects argument `index` as the key. Returns false if it is too long for one; the error has then been replied. */
export const selectKey = ({ request, store, reply }: CommandContext, index: number): boolean => {
  const start = request.starts[index]!;
  const end = request.ends[index]!;
  if (start < 0 || end - start > KEY_BYTES_MAX) {
    reply.error(KEY_TOO_LONG);
    return false;
  }
  store.select(request.bytes, start, end);
  return true;
};

/**
 * Whether the arguments first, first + step … before `end` are short enough for keys. If not, the error has been replied.
 * A command of many keys checks them all before it writes or replies anything.
 */
export const keysFit = (
  { request, reply }: CommandContext,
  first: number,
  end: number,
  step: number,
): boolean => {
  for (let index = first; index < end; index += step) {
    if (request.byteLength(index) > KEY_BYTES_MAX) {
      reply.error(KEY_TOO_LONG);
      return false;
    }
  }
  return true;
};

/**
 * Whether the arguments from `first` on, which name commands or directives, are short enough. If not, the error has been
 * replied. The limit is needed because each argument is compared with all names, or has a long reply.
 */
export const namesFit = ({ request, reply }: CommandContext, first: number): boolean => {
  let bytes = 0;
  for (let index = first; index < request.count; index++) bytes += request.byteLength(index) + 1;
  if (bytes <= NAMES_BYTES_MAX) return true;
  reply.error(`ERR the names are longer than ${NAMES_BYTES_MAX} bytes`);
  return false;
};

export interface TimeForm {
  /** Seconds if true, else milliseconds. */
  readonly isSeconds: boolean;
  /** Counted from now if true, else since the epoch. */
  readonly isRelative: boolean;
}

export const EX: TimeForm = { isSeconds: true, isRelative: true };
export const PX: TimeForm = { isSeconds: false, isRelative: true };
export const EXAT: TimeForm = { isSeconds: true, isRelative: false };
export const PXAT: TimeForm = { isSeconds: false, isRelative: false };

/**
 * Reads argument `index` as a time on the log's clock, in milliseconds since the epoch. The time may lie in the past.
 * Returns NaN if the argument is no integer, Infinity if int64 milliseconds cannot hold it, and EXPIRY_MAX for later times.
 */
export const timeArgument = (context: CommandContext, index: number, form: TimeForm): number => {
  const { request, store } = context;
  const time = namedTime(request, index, form, store.nowMs);
  if (!Number.isFinite(time) || time === EXPIRY_MAX) return time;
  if (form.isRelative) return store.nowMs + store.pipeline.time.fromDuration(time - store.nowMs);
  return store.pipeline.time.fromSystem(time, store.nowMs);
};

const namedTime = (request: Request, index: number, form: TimeForm, nowMs: number): number => {
  const value = integerArgument(request, index);
  const base = form.isRelative ? nowMs : 0;
  if (value <= EASY_TIME_MAX && value >= -EASY_TIME_MAX) {
    return Math.min(EXPIRY_MAX, (form.isSeconds ? value * 1000 : value) + base);
  }
  const exact = bigintArgument(request, index);
  if (exact === undefined) return Number.NaN;
  const millis = form.isSeconds ? exact * 1000n : exact;
  const time = millis + BigInt(base);
  if (millis < INT64_MIN || time > INT64_MAX) return Number.POSITIVE_INFINITY;
  return Number(time > LAST_TIME ? LAST_TIME : time < -LAST_TIME ? -LAST_TIME : time);
};

/**
 * Reads argument `index` as the time at which a value expires, for commands like SET: it must be positive. Returns 0 if it
 * is not valid; the error, which names `command`, has then been replied.
 */
export const expiryArgument = (
  context: CommandContext,
  index: number,
  form: TimeForm,
  command: string,
): number => {
  const { request, reply } = context;
  const time = timeArgument(context, index, form);
  if (Number.isNaN(time)) {
    reply.error(NOT_AN_INTEGER);
    return 0;
  }
  if (time === Number.POSITIVE_INFINITY || integerArgument(request, index) <= 0) {
    reply.error(invalidExpireTime(command));
    return 0;
  }
  return time;
};

export const invalidExpireTime = (command: string): string =>
  `ERR invalid expire time in '${command}' command`;

/** Returns a hash of all arguments. */
export const digestOfRequest = (request: Request): bigint => {
  let hash = 0n;
  for (let index = 0; index < request.count; index++)
    for (const piece of request.pieces(index)) hash = Bun.hash.xxHash64(piece, hash);
  return hash;
};
