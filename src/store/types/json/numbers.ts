/**
 * The numbers of documents. One without fraction and exponent is an exact integer from −2^63 to 2^64 − 1. All others are doubles.
 *
 * A double has its shortest digits. It has a fraction from 0.00001 to below 1e16, and an exponent otherwise: 1.0, -0.0, 1e-6, 1.5e16.
 */

import { doubleText } from "../../../base/json/floats.ts";
import { asciiText, type JsonText } from "../../../base/json/json-text.ts";
import { CommandError } from "../../../base/reply-errors.ts";

/** A double keeps any number of so many digits. */
export const EXACT_DIGITS = 15;
export const MINUS = 0x2d;
export const ZERO = 0x30;
const INTEGER = /^-?[1-9]\d{0,19}$/;
const NOT_A_NUMBER = new CommandError("ERR result is not a number");
const OVERFLOW = new CommandError(
  "ERR result is beyond a signed 64-bit integer: use a double, such as 1.0",
);

export const isDigit = (byte: number): boolean => byte >= ZERO && byte <= ZERO + 9;
export const isInt64 = (value: bigint): boolean => BigInt.asIntN(64, value) === value;

/** Returns the normal form of a number of JSON other than 0; undefined if it is too large for a double. */
export function normalNumber(text: string): string | undefined {
  if (INTEGER.test(text) && BigInt(text) >= -(2n ** 63n) && BigInt(text) < 2n ** 64n) return text;
  const value = Number(text);
  return Number.isFinite(value) ? doubleText(value) : undefined;
}

export function isInteger({ bytes, start, end }: JsonText): boolean {
  for (let at = start + 1; at < end; at++) if (!isDigit(bytes[at]!)) return false;
  return true;
}

/** Returns a bigint only for an integer that a double might round. */
export function numberOf(text: JsonText): number | bigint {
  if (!isInteger(text)) return Number(text.toString());
  if (text.textBytes > EXACT_DIGITS) return BigInt(text.toString());
  const { bytes, start, end, kind } = text;
  let size = 0;
  for (let at = kind === MINUS ? start + 1 : start; at < end; at++)
    size = size * 10 + bytes[at]! - ZERO;
  return kind === MINUS ? -size : size;
}

export type Arithmetic = "add" | "multiply" | "power";

function roundedResult(operation: Arithmetic, left: number, right: number): number {
  if (operation === "add") return left + right;
  return operation === "multiply" ? left * right : left ** right;
}

function exactResult(operation: Arithmetic, left: bigint, right: bigint): bigint {
  if (operation === "add") return left + right;
  if (operation === "multiply") return left * right;
  // Higher powers overflow, or depend only on whether the exponent is odd.
  return left ** (right > 64n ? 64n + (right & 1n) : right);
}

/** Two integers give an integer, except with a negative exponent. Throws a CommandError if the result is out of range. */
export function calculate(
  operation: Arithmetic,
  leftText: JsonText,
  rightText: JsonText,
): JsonText {
  const left = numberOf(leftText);
  const right = numberOf(rightText);
  const rounded = roundedResult(operation, Number(left), Number(right));
  if (!isInteger(leftText) || !isInteger(rightText) || (operation === "power" && right < 0)) {
    if (!Number.isFinite(rounded)) throw NOT_A_NUMBER;
    return asciiText(doubleText(rounded));
  }
  const areShort = typeof left === "number" && typeof right === "number";
  if (areShort && operation !== "power" && Number.isSafeInteger(rounded))
    return asciiText(`${rounded}`);
  const exact = exactResult(operation, BigInt(left), BigInt(right));
  if (!isInt64(exact)) throw OVERFLOW;
  return asciiText(`${exact}`);
}

/** Redis Stack takes the lowest 32 bits of the exponent. */
function wrappedPower(base: bigint, exponent: bigint): bigint {
  let result = 1n;
  for (const bit of BigInt.asUintN(32, exponent).toString(2))
    result = BigInt.asIntN(64, result * result * (bit === "1" ? base : 1n));
  return result;
}

/** Calculates as Redis Stack does: signed 64-bit integers wrap around, and a larger integer counts as a double. */
export function calculateWrapping(
  operation: Arithmetic,
  leftText: JsonText,
  rightText: JsonText,
): JsonText {
  if (!isInteger(leftText) || !isInteger(rightText))
    return calculate(operation, leftText, rightText);
  const left = BigInt(numberOf(leftText));
  const right = BigInt(numberOf(rightText));
  if (!isInt64(left) || !isInt64(right))
    return calculate(operation, asciiText(doubleText(Number(left))), rightText);
  const result =
    operation === "power" ? wrappedPower(left, right) : exactResult(operation, left, right);
  return asciiText(`${BigInt.asIntN(64, result)}`);
}
