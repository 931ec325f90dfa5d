/**
 * Numbers as text and back, with the results of C. The C library in WebAssembly computes with emulated 128-bit numbers, so the
 * usual cases are done here (`npm run bench -- scripts`).
 *
 * Hot: scripts get all their arguments as text, and build keys from numbers.
 */
import { formatShortest } from "../../base/text/double.ts";
import { Cell } from "./lua-layout.ts";
import type { LuaMemory } from "./lua-memory.ts";

const MINUS = 0x2d;
const DOT = 0x2e;
const ZERO = 0x30;
/** The longest text of one format of string.format: 309 digits, a dot and 99 more. */
export const PRINTED_BYTES_MAX = 512;
/** Every integer of so many digits is exact. */
const EXACT_DIGITS = 15;
const POWERS = Float64Array.from({ length: 18 }, (_, exponent) => Number(`1e${exponent}`));
const DECIMAL = /^-?\d+(\.\d*)?$/;
const HEX_WITHOUT_DIGITS = /^\s*[-+]?0x(?!\.?[\da-f])/i;
const TWO_63 = 2 ** 63;

/** Cuts a number to 64 bits as x86-64 does: a number that does not fit becomes −2^63. */
export const toLong = (number: number): number =>
  Math.abs(number) < TWO_63 ? Math.trunc(number) + 0 : -TWO_63;

/** The same for a cast to an unsigned type. */
export const toUnsignedLong = (number: number): bigint => {
  if (number >= 2 * TWO_63) return 0n;
  return BigInt.asUintN(64, BigInt(number >= TWO_63 ? number : toLong(number)));
};

/** Writes at least `width` digits of an int32 that is not negative. Returns their end. */
const writeDigits = (bytes: Buffer, at: number, integer: number, width: number): number => {
  let count = width;
  while (integer >= POWERS[count]!) count++;
  for (let i = count - 1, rest = integer | 0; i >= 0; i--) {
    const tenth = (rest / 10) | 0;
    bytes[at + i] = ZERO + rest - tenth * 10;
    rest = tenth;
  }
  return at + count;
};

/** Writes `number` as `%.{precision}g` does, and returns the end; −1 for exponents, ties and other rare cases. */
const writeUsual = (bytes: Buffer, start: number, number: number, precision: number): number => {
  const size = Math.abs(number);
  if (!(size < POWERS[precision]! && size <= Number.MAX_SAFE_INTEGER)) return -1;
  let at = start;
  if (number < 0 || Object.is(number, -0)) bytes[at++] = MINUS;
  if (Math.floor(size) === size) {
    if (size < 1e9) return writeDigits(bytes, at, size, 1);
    const high = Math.floor(size / 1e9);
    return writeDigits(bytes, writeDigits(bytes, at, high, 1), size - high * 1e9, 9);
  }
  if (size < 1e-4 || size >= POWERS[precision - 1]! - 1) return -1;
  const text = size.toPrecision(precision);
  // C rounds a tie to the even digit, JavaScript upwards.
  if ((size * (1 << (text.length - text.indexOf(".")))) % 2 === 1) return -1;
  for (let i = 0; i < text.length; i++) bytes[at++] = text.charCodeAt(i);
  while (bytes[at - 1] === ZERO) at--;
  return bytes[at - 1] === DOT ? at - 1 : at;
};

/** Appends to the scratch memory what sprintf makes of `format` and the argument at `argument`. */
export const appendPrinted = (lua: LuaMemory, format: string, argument: number): void => {
  lua.bytes.write(`${format}\0`, Cell.FORMAT, "latin1");
  const at = lua.reserve(PRINTED_BYTES_MAX);
  lua.c.sprintf(at, Cell.FORMAT, argument);
  lua.scratchLength += lua.bytes.indexOf(0, at) - at;
};

/** Appends the number of `value` to the scratch memory, as `%.{precision}g`. */
export const appendNumber = (lua: LuaMemory, value: number, precision: number): void => {
  const at = lua.reserve(PRINTED_BYTES_MAX);
  const end = writeUsual(lua.bytes, at, lua.numberOf(value), precision);
  if (end >= 0) lua.scratchLength += end - at;
  else appendPrinted(lua, `%.${precision}g`, value);
};

/** Appends the number of `value` as Redis 7.2 and later pass it to a command. */
export const appendShortest = (lua: LuaMemory, value: number): void => {
  const number = lua.numberOf(value);
  if (Number.isNaN(number) || (Number.isSafeInteger(number) && number !== 0)) {
    appendNumber(lua, value, 17);
    return;
  }
  const at = lua.reserve(PRINTED_BYTES_MAX);
  // The sum turns −0 into 0.
  lua.scratchLength += lua.bytes.write(formatShortest(number + 0), at, "latin1");
};

/** Uses the scratch memory. */
export const numberText = (lua: LuaMemory, value: number, precision: number): string => {
  lua.scratchLength = 0;
  appendNumber(lua, value, precision);
  return lua.bytes.toString("latin1", lua.scratch, lua.scratch + lua.scratchLength);
};

/** LuaImports.formatNumber. Lua's own formats are `%.14g` and `%p`. */
export const formatNumber = (
  lua: LuaMemory,
  target: number,
  format: number,
  argument: number,
): number => {
  if (format === Cell.FORMAT) return -1;
  const { bytes } = lua;
  if (bytes[format + 1] !== DOT)
    return lua.word(argument) === 0 ? bytes.write("(nil)\0", target) - 1 : -1;
  const end = writeUsual(bytes, target, lua.numberOf(argument), 14);
  if (end < 0) return -1;
  bytes[end] = 0;
  return end - target;
};

/** Reads a decimal number of at most 15 digits into `target`. Returns its end; −1 if there is none. */
export const readShortNumber = (lua: LuaMemory, start: number, target: number): number => {
  const { bytes } = lua;
  let at = bytes[start] === MINUS ? start + 1 : start;
  let integer = 0;
  let digits = 0;
  let dot = -1;
  for (; digits <= EXACT_DIGITS; at++) {
    const digit = bytes[at]! - ZERO;
    if (digit >= 0 && digit <= 9) {
      integer = integer * 10 + digit;
      digits++;
    } else if (digit === DOT - ZERO && dot < 0) dot = digits;
    else break;
  }
  if (digits === 0 || digits > EXACT_DIGITS) return -1;
  // Both operands are exact, so the quotient is rounded correctly.
  const size = dot < 0 ? integer : integer / POWERS[digits - dot]!;
  lua.setDouble(target, bytes[start] === MINUS ? -size : size);
  return at;
};

/** LuaImports.parseNumber. */
export const parseNumber = (lua: LuaMemory, start: number, target: number): number => {
  const end = readShortNumber(lua, start, target);
  if (end >= 0 && lua.bytes[end] === 0) return 1;
  const text = lua.textAt(start);
  if (!DECIMAL.test(text)) return HEX_WITHOUT_DIGITS.test(text) ? 0 : -1;
  lua.setDouble(target, Number(text));
  return 1;
};
