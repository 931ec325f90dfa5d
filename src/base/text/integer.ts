/**
 * Integers as Redis's string2ll takes them: decimal, an optional minus, no plus, blank or leading zero, in the range of
 * int64. One comes as a number where that is exact; one beyond 2^53 comes as ±Infinity, which is what offsets and limits want
 * of it, and exactlyIntegerAt() gives it as a bigint. NaN: no integer.
 *
 * Hot: integerAt.
 */
import { compareBytes, latin1Of } from "../bytes/bytes.ts";

export const INT64_MAX = 0x7fff_ffff_ffff_ffffn;
export const INT64_MIN = -0x8000_0000_0000_0000n;

const MINUS = 0x2d;
const ZERO = 0x30;
/** Every integer of fewer digits is exact as a number. */
const SAFE_DIGITS_MAX = 16;
const INT32_DIGITS_MAX = 9;
const INT64_DIGITS_MAX = 19;

/** bytes[start, end) as an integer: NaN when it is none, ±Infinity when it is one beyond 2^53. */
export const integerAt = (bytes: Uint8Array, start: number, end: number): number => {
  const isNegative = bytes[start] === MINUS;
  const first = isNegative ? start + 1 : start;
  const digits = end - first;
  if (digits <= 0 || digits > INT64_DIGITS_MAX) return Number.NaN;
  if (bytes[first] === ZERO) return digits === 1 && !isNegative ? 0 : Number.NaN;
  if (digits > INT32_DIGITS_MAX) return longIntegerAt(bytes, start, first, end);
  let value = 0;
  for (let i = first; i < end; i++) {
    const digit = bytes[i]! - ZERO;
    if (digit < 0 || digit > 9) return Number.NaN;
    value = value * 10 + digit;
  }
  return isNegative ? -value : value;
};

/** The digits begin at `first`. With one loop for all, a timestamp would turn each later index into a double. */
const longIntegerAt = (bytes: Uint8Array, start: number, first: number, end: number): number => {
  const isNegative = first > start;
  const digits = end - first;
  let value = 0;
  for (let i = first; i < end; i++) {
    const digit = bytes[i]! - ZERO;
    if (digit < 0 || digit > 9) return Number.NaN;
    value = value * 10 + digit;
  }
  if (digits > SAFE_DIGITS_MAX || value > Number.MAX_SAFE_INTEGER) {
    if (digits === INT64_DIGITS_MAX && exactlyIntegerAt(bytes, start, end) === undefined) {
      return Number.NaN;
    }
    value = Number.POSITIVE_INFINITY;
  }
  return isNegative ? -value : value;
};

/** As integerAt, exactly, for what lies beyond 2^53; undefined when it is no integer. Slow: bigint. */
export const exactlyIntegerAt = (
  bytes: Uint8Array,
  start: number,
  end: number,
): bigint | undefined => {
  if (end - start > INT64_DIGITS_MAX + 1) return undefined;
  const text = latin1Of(bytes, start, end);
  if (!/^(?:0|-?[1-9][0-9]*)$/.test(text)) return undefined;
  const value = BigInt(text);
  return value > INT64_MAX || value < INT64_MIN ? undefined : value;
};

/** bytes[start, end) as a number, or as a bigint where a number is not exact; undefined when it is no integer. */
export const exactInteger = (
  bytes: Uint8Array,
  start: number,
  end: number,
): number | bigint | undefined => {
  const value = integerAt(bytes, start, end);
  if (Number.isNaN(value)) return undefined;
  return Number.isFinite(value) ? value : exactlyIntegerAt(bytes, start, end);
};

/** Compares two integers by their texts. Any other text is equal only to itself. */
// biome-ignore lint/complexity/useMaxParams: hot, and a view of each range costs more than the comparison.
export const compareIntegers = (
  a: Uint8Array,
  aStart: number,
  aEnd: number,
  b: Uint8Array,
  bStart: number,
  bEnd: number,
): number => {
  const isNegative = a[aStart] === MINUS;
  if (isNegative !== (b[bStart] === MINUS)) return isNegative ? -1 : 1;
  const length = bEnd - bStart;
  const order = aEnd - aStart - length || compareBytes(a, aStart, b, bStart, length);
  return isNegative ? 0 - order : order;
};
