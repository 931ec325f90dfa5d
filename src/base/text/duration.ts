/** Lengths of time as people type them: `10s`, `1.5h`, `1h30m`, `7 days`. A number needs its unit. */

/** From the largest unit to the smallest. The first name of each is the one that is printed. */
const UNITS: readonly (readonly [ms: number, names: readonly string[]])[] = [
  [365 * 86_400_000, ["y", "yr", "yrs", "year", "years"]],
  [30 * 86_400_000, ["mo", "month", "months"]],
  [7 * 86_400_000, ["w", "wk", "week", "weeks"]],
  [86_400_000, ["d", "day", "days"]],
  [3_600_000, ["h", "hr", "hrs", "hour", "hours"]],
  [60_000, ["min", "m", "mins", "minute", "minutes"]],
  [1000, ["s", "sec", "secs", "second", "seconds"]],
  [1, ["ms", "millisecond", "milliseconds"]],
];
const PRINTED = UNITS.filter(([ms]) => ms <= 86_400_000);
const TERM = /\s*(\d+(?:\.\d+)?)\s*([a-z]+)\s*/gy;

/** Returns whole milliseconds, or undefined if the text is no duration. A month has 30 days, a year 365. */
export function parseDuration(text: string): number | undefined {
  let totalMs = 0;
  let length = 0;
  for (const [term, amount, unit] of text.toLowerCase().matchAll(TERM)) {
    const unitMs = UNITS.find(([, names]) => names.includes(unit!))?.[0] ?? Number.NaN;
    totalMs += Math.round(Number(amount) * unitMs);
    length += term.length;
  }
  const isWhole = length > 0 && length === text.length;
  return isWhole && Number.isSafeInteger(totalMs) ? totalMs : undefined;
}

/** Prints whole milliseconds in the largest unit, up to days, that divides them. */
export function formatDuration(ms: number): string {
  if (ms === 0) return "0s";
  const [unitMs, [name]] = PRINTED.find(([each]) => ms % each === 0)!;
  return `${ms / unitMs}${name}`;
}
