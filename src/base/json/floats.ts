/** The text of doubles, and of the narrower floats in which Redis 8.8 keeps an array of numbers. */

export const FLOAT_WIDTHS = ["bf16", "fp16", "fp32", "fp64"] as const;
export type FloatWidth = (typeof FLOAT_WIDTHS)[number];

const FP32_NORMAL_MIN = 2 ** -126;
/** A normal float of 32 bits keeps any number of so many digits. */
const FP32_EXACT_DIGITS = 6;
const scratch = new DataView(new ArrayBuffer(4));

/** REQUIRES: the value is finite. */
export function doubleText(value: number): string {
  if (value === 0) return Object.is(value, -0) ? "-0.0" : "0.0";
  const size = Math.abs(value);
  if (size < 1e-5 || size >= 1e16) return value.toExponential().replace("+", "");
  return Number.isInteger(value) ? `${value}.0` : `${value}`;
}

/** A bfloat16 is the upper half of a float of 32 bits. */
export function bfloat16Of(bits: number): number {
  scratch.setUint32(0, bits << 16);
  return scratch.getFloat32(0);
}

/** Rounds to the nearest float of the width; a tie goes to the even one. */
export function narrowFloat(value: number, width: FloatWidth): number {
  if (width === "fp64") return value;
  if (width === "fp32") return Math.fround(value);
  if (width === "fp16") return Math.f16round(value);
  scratch.setFloat32(0, value);
  const bits = scratch.getUint32(0);
  // The first rounding may have made a tie.
  const excess = Math.abs(value) - Math.abs(scratch.getFloat32(0));
  const carry = excess === 0 ? (bits >>> 16) & 1 : Number(excess > 0);
  return bfloat16Of((bits + 0x7fff + carry) >>> 16);
}

/** Returns the candidate with the even last digit if the value is halfway between two of so many digits. */
function evenOfTie(value: number, digits: number): number | undefined {
  const text = value.toExponential(digits);
  const isTie = /[02468]5e/.test(text) && Number(text) === value;
  return isTie ? Number(text.replace("5e", "e")) : undefined;
}

/** Returns the fewest digits that give the float again. As in Redis, a whole number of 16 bits keeps all. REQUIRES: it is finite. */
export function floatText(value: number, width: FloatWidth): string {
  const isSingle = width === "fp32";
  if (width === "fp64" || value === 0 || (!isSingle && Number.isInteger(value)))
    return doubleText(value);
  let digits = isSingle && Math.abs(value) >= FP32_NORMAL_MIN ? FP32_EXACT_DIGITS : 1;
  let short = Number(value.toPrecision(digits));
  while (short !== value && narrowFloat(short, width) !== value)
    short = Number(value.toPrecision(++digits));
  const even = isSingle ? evenOfTie(value, digits) : undefined;
  return doubleText(even !== undefined && Math.fround(even) === value ? even : short);
}
