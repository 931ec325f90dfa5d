/**
 * Replies scores without a string in between. The common ones take this way; scoreText() knows all.
 *
 * Hot: allocates nothing for those in RESP2.
 */

import { formatDouble, formatShortest } from "../../base/text/double.ts";
import type { CommandContext } from "../../execution/handler.ts";

const MINUS = 0x2d;
const POINT = 0x2e;
const ZERO = 0x30;
const NINE = 0x39;
/** Redis 7.0 prints scores as %.17g: so many digits, and an exponent below PLAIN_MIN. */
const DIGITS = 17;
const PLAIN_MIN = 1e-4;
/** A fraction of at most 49 bits can be multiplied by ten without rounding. */
const FRACTION_SCALE = 2 ** 49;

/** With at most six bits of fraction and nine digits before it, the exact text is also the shortest one. */
const shortScaleOf = (whole: number): number => (whole < 1e9 ? 64 : 1);

/** The whole part of a score ends at POINT_AT. */
const text = Buffer.alloc(48);
const POINT_AT = 20;

/** Writes `count` digits of a fraction, rounded to even, without zeros at the end. Returns the offset behind them. */
const writeFraction = (fraction: number, count: number): number => {
  let end = POINT_AT;
  let rest = fraction;
  text[end++] = POINT;
  for (let left = count; left > 0 && rest > 0;) {
    rest *= 10;
    const digit = rest | 0;
    rest -= digit;
    text[end++] = ZERO + digit;
    // Leading zeros do not count.
    if (digit > 0 || left < DIGITS) left--;
  }
  // 17 digits tell any two doubles apart, so a fraction is never rounded to 0 or 1.
  const roundsUp = rest > 0.5 || (rest === 0.5 && (text[end - 1]! & 1) === 1);
  while (text[end - 1] === (roundsUp ? NINE : ZERO)) end--;
  if (roundsUp) text[end - 1]!++;
  return end;
};

export const scoreText = ({ server }: CommandContext, score: number): string =>
  server.config.isRedis74 ? formatShortest(score) : formatDouble(score);

/** Replies a score: a double in RESP3, a bulk in RESP2. */
export const replyScore = (context: CommandContext, score: number, reply = context.reply): void => {
  const size = Math.abs(score);
  const isPlain = size >= PLAIN_MIN ? size <= Number.MAX_SAFE_INTEGER : Object.is(score, 0);
  let whole = Math.floor(size);
  const fraction = size - whole;
  const scale = context.server.config.isRedis74 ? shortScaleOf(whole) : FRACTION_SCALE;
  if (!isPlain || !Number.isInteger(fraction * scale)) {
    reply.double(scoreText(context, score));
    return;
  }
  let start = POINT_AT;
  do {
    const tens = Math.floor(whole / 10);
    text[--start] = ZERO + (whole - tens * 10);
    whole = tens;
  } while (whole > 0);
  const count = size < 1 ? DIGITS : DIGITS - (POINT_AT - start);
  const end = fraction === 0 ? POINT_AT : writeFraction(fraction, count);
  if (score < 0) text[--start] = MINUS;
  if (reply.protocol === 2) reply.bulk(text, start, end);
  else reply.double(text.toString("latin1", start, end));
};
