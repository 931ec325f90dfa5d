/** Doubles as text, read and written as Redis does it. */

export const FLOAT_BYTES_MAX = 512;
/** With a power of two beyond this, no figures make a double. */
const HEXADECIMAL_POWER_MAX = 4 * FLOAT_BYTES_MAX + 1100;
/** Powers of ten are exact up to here. */
const SCALE_MAX = 1e22;
const MINUS = 0x2d;
const POINT = 0x2e;
const ZERO = 0x30;
const NINE = 0x39;

const DECIMAL = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const HEXADECIMAL = /^[+-]?0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const INFINITE = /^[+-]?inf(?:inity)?$/i;

/** Reads a text as strtod() does. Returns undefined if it is not a number, NaN, or too large. */
export function parseDouble(text: string): number | undefined {
  const isNegative = text.startsWith("-");
  if (INFINITE.test(text)) return isNegative ? -Infinity : Infinity;
  const value = DECIMAL.test(text) ? Number(text) : parseHexadecimal(text) * (isNegative ? -1 : 1);
  return Number.isFinite(value) ? value : undefined;
}

/** Reads a text like `0x1.8p+1`, without regard to its sign. Returns NaN if it is no such number, or too close to zero. */
function parseHexadecimal(text: string): number {
  const match = text.length <= FLOAT_BYTES_MAX ? HEXADECIMAL.exec(text) : null;
  if (match === null) return Number.NaN;
  const [, whole, fraction = "", exponent = 0] = match;
  const figures = BigInt(`0x${whole}${fraction}`);
  if (figures === 0n) return 0;
  const power = Number(exponent) - 4 * fraction.length;
  if (Math.abs(power) > HEXADECIMAL_POWER_MAX) return Number.NaN;
  // 2^−n is 5^n × 10^−n, so the decimal text is exact, and Number() rounds once.
  const decimal =
    power < 0 ? `${figures * 5n ** BigInt(-power)}e${power}` : `${figures << BigInt(power)}`;
  return Number(decimal) || Number.NaN;
}

/** Reads bytes[start, end) as strtod() does. Returns NaN if it is not a number, or too large. */
export const doubleAt = (bytes: Buffer, start: number, end: number): number => {
  const first = start < end && bytes[start] === MINUS ? start + 1 : start;
  let digits = 0;
  let scale = 0;
  let at = first;
  for (; at < end; at++) {
    const byte = bytes[at]!;
    if (byte >= ZERO && byte <= NINE) {
      digits = digits * 10 + (byte - ZERO);
      scale *= 10;
    } else if (byte === POINT && scale === 0 && at > first) scale = 1;
    else break;
  }
  if (at < end || at === first || digits > Number.MAX_SAFE_INTEGER || scale > SCALE_MAX)
    return parseDouble(bytes.toString("latin1", start, end)) ?? Number.NaN;
  // The quotient of two exact numbers is rounded correctly.
  const value = scale === 0 ? digits : digits / scale;
  return first > start ? -value : value;
};

/** Returns true if a text that doubleAt() reads as 0 means another number, as `1e-400` does. */
export const isUnderflow = (bytes: Buffer, start: number, end: number): boolean =>
  end - start >= "1e-400".length && /^[+-]?[0.]*[1-9]/.test(bytes.toString("latin1", start, end));

/** Formats as printf's %.17g, as Redis 7.0 does for scores. */
export function formatDouble(value: number): string {
  if (!Number.isFinite(value)) return value > 0 ? "inf" : "-inf";
  if (Object.is(value, -0)) return "-0";
  if (Number.isSafeInteger(value)) return String(value);
  // String() would show the shortest text that means the number, which ends with zeros.
  if (Number.isInteger(value) && Math.abs(value) < 1e17) return BigInt(value).toString();
  if (Math.abs(value) >= 1e-4 && Math.abs(value) < 1e17) return withoutZeros(value.toPrecision(17));
  const [mantissa = "", exponent = 0] = value.toExponential(16).split("e");
  const order = Number(exponent);
  const digits = String(Math.abs(order)).padStart(2, "0");
  return `${withoutZeros(mantissa)}e${order < 0 ? "-" : "+"}${digits}`;
}

/** Redis prints integers up to here with all their digits. */
const WHOLE_MAX = 2 ** 62;

/** Formats with the fewest digits that mean the number, and with an exponent where Redis 7.2 and later use one. */
export function formatShortest(value: number): string {
  if (!Number.isFinite(value) || value === 0) return formatDouble(value);
  const size = Math.abs(value);
  if (Number.isInteger(value) && size <= WHOLE_MAX) return BigInt(value).toString();
  if (size >= 1e-3 && size < 1e4) return String(value);
  const exponential = value.toExponential();
  const [mantissa = "", exponent] = exponential.split("e");
  const digits = mantissa.replace(".", "");
  // The power of ten of the last digit.
  const power = Number(exponent) + 1 - (digits.length - Number(value < 0));
  if (power < -6 || power > 7) return exponential;
  return power < 0 ? String(value) : digits + "0".repeat(power);
}

const withoutZeros = (text: string): string =>
  text.includes(".") ? text.replace(/\.?0+$/, "") : text;

/** Returns undefined if the text is no number. */
export function numberOfText(text: string): number | undefined {
  const number = text === "" ? undefined : parseDouble(text);
  return Number.isNaN(number) ? undefined : number;
}
