/** Timestamps and lengths of time of a series, as text. */
import { countText } from "../../ui/figures.ts";

/** A later timestamp is hardly in milliseconds, and Date does not take all of them. */
const DATE_MS_MAX = Date.UTC(9999, 0);
const UNITS = Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 });

export const isDate = (time: number): boolean => time <= DATE_MS_MAX;

/** `2026-03-01 14:05:00` in the browser's time zone, with milliseconds if there are any. */
export function sampleTimeText(time: number): string {
  if (!isDate(time)) return `${time}`;
  const local = new Date(time - new Date(time).getTimezoneOffset() * 60_000);
  return local
    .toISOString()
    .replace("T", " ")
    .replace(/(\.000)?Z/, "");
}

/** Uses the largest unit that needs no rounding: `7d`, `90m`, `1,500ms`. */
export function exactDurationText(ms: number): string {
  if (ms === 0) return "0ms";
  const [unit, size] = UNITS.find(([, each]) => ms % each === 0)!;
  return `${countText(ms / size)}${unit}`;
}
