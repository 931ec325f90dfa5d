/** The values in the rows of replies and of FT.AGGREGATE's stages. Undefined stands for a missing value, and for JSON's null. */

import { numberOfText } from "../../base/text/double.ts";

const SHOWN_DIGITS = 12;
const LONG_LIMIT = 2 ** 63;

type SingleValue = string | number | undefined;
export type PlainValue = SingleValue | readonly RowValue[];
export type RowValue = PlainValue | ShownValue;
export type ValueRow = Map<string, RowValue>;

/** A value of JSON with another text in replies: all digits of a number, or all matches of a path in dialect 3. */
export class ShownValue {
  readonly value: SingleValue;
  readonly text: string;

  constructor(value: SingleValue, text: string) {
    this.value = value;
    this.text = text;
  }
}

export function plainOf(value: RowValue): PlainValue {
  return value instanceof ShownValue ? value.value : value;
}

/** Returns NaN for a value that is no number. */
export function toNumber(given: RowValue): number {
  const value = typeof given === "number" ? given : plainOf(given);
  if (typeof value === "number") return value;
  return (typeof value === "string" ? numberOfText(value) : undefined) ?? Number.NaN;
}

export function numberText(number: number): string {
  if (Number.isSafeInteger(number)) return `${number}`;
  if (Number.isNaN(number)) return "nan";
  if (!Number.isFinite(number)) return number > 0 ? "inf" : "-inf";
  if (!Number.isInteger(number)) return `${Number(number.toPrecision(SHOWN_DIGITS))}`;
  return `${Math.abs(number) < LONG_LIMIT ? BigInt(number) : number}`;
}

/** Compares as numbers if one is a number and the other can be read as one. A missing value is below all others. */
export function compareRowValues(one: PlainValue, other: PlainValue): number {
  if (one === undefined || other === undefined)
    return Number(one !== undefined) - Number(other !== undefined);
  const difference =
    typeof one === "number" || typeof other === "number"
      ? toNumber(one) - toNumber(other)
      : Number.NaN;
  if (!Number.isNaN(difference)) return difference;
  return `${one}` < `${other}` ? -1 : Number(`${one}` > `${other}`);
}

/** Missing values come last in both directions. */
export function compareForSort(one: RowValue, other: RowValue, isDescending: boolean): number {
  const left = plainOf(one);
  const right = plainOf(other);
  const order = compareRowValues(left, right);
  return isDescending || left === undefined || right === undefined ? -order : order;
}

/** An empty list counts as a missing value, and a single value as a list of one. */
export function elementsOf(value: RowValue): readonly RowValue[] {
  if (!Array.isArray(value)) return [value];
  return value.length > 0 ? value : [undefined];
}

function comparedOf(given: RowValue): PlainValue {
  if (!(given instanceof ShownValue)) return given;
  const { value, text } = given;
  const isRounded = typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return isRounded ? text : value;
}

/** Returns a text that only equal values have. A number equals its text. */
export function identityOf(given: RowValue): string {
  const value = comparedOf(given);
  return typeof value === "number" ? `"${value}"` : (JSON.stringify(value) ?? "");
}

/** As identityOf(), among the values of one property. A text stands for itself, so it is not copied. */
export function bareIdentityOf(value: RowValue): string {
  const compared = comparedOf(value);
  return typeof compared === "object" ? identityOf(compared) : `${compared}`;
}
