/** The cursor of SCAN and its relatives. */
import { integerAt } from "../../base/text/integer.ts";

export const INVALID_CURSOR = "ERR invalid cursor";
/** The largest number that strtoul() reads. */
const UINT64_MAX = 2n ** 64n - 1n;
const UINT64_DIGITS = 20;
const BLANKS = [0x20, 0x09, 0x0a, 0x0b, 0x0c, 0x0d];
const PLUS = 0x2b;
const MINUS = 0x2d;
const ZERO = 0x30;
const NINE = 0x39;

/**
 * Reads bytes[start, end) as a cursor, as strtoul() does: a sign and any number of digits, with nothing behind them but a NUL.
 * Returns −1 if it is not a cursor, and infinity if it is one that no scan can have returned.
 */
export function cursorAt(bytes: Uint8Array, start: number, end: number): number {
  const plain = integerAt(bytes, start, end);
  if (plain >= 0 && plain < Infinity) return plain;
  if (start < end && BLANKS.includes(bytes[start]!)) return -1;
  const isNegative = bytes[start] === MINUS && start < end;
  const first = start < end && (isNegative || bytes[start] === PLUS) ? start + 1 : start;
  let figures = first;
  while (figures < end && bytes[figures] === ZERO) figures++;
  let at = figures;
  while (at < end && bytes[at]! >= ZERO && bytes[at]! <= NINE) {
    at++;
    if (at - figures > UINT64_DIGITS) return -1;
  }
  const value = BigInt(Buffer.from(bytes.subarray(figures, at)).toString("latin1"));
  if (value > UINT64_MAX) return -1;
  // Without digits, strtoul() does not read the sign either.
  const stop = at === first ? start : at;
  if (stop < end && bytes[stop] !== 0) return -1;
  if (value === 0n) return 0;
  return isNegative ? Number.POSITIVE_INFINITY : Number(value);
}
