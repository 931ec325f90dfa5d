/** Figures for people. Bytes, counts and seconds read as in dkv's tools. */
import { countText, durationText, bytesText as ofWholeBytes } from "../../../base/text/figures.ts";

export { countText, durationText };

export const bytesText = (bytes: number): string => ofWholeBytes(Math.round(bytes));

/** 850 µs, 12.3 ms, 1.25 s. */
export function microsText(micros: number): string {
  if (micros < 999.5) return `${Math.round(micros)} µs`;
  const [value, unit] = micros < 999_500 ? [micros / 1000, "ms"] : [micros / 1_000_000, "s"];
  return `${Number(value.toPrecision(3))} ${unit}`;
}

/** `just now`, `2m 5s ago`. */
export function ageText(ageMs: number): string {
  return ageMs < 1000 ? "just now" : `${durationText(ageMs / 1000)} ago`;
}

/** `1 client`, `1,200 clients`. */
export function countOf(count: number, noun: string): string {
  return `${countText(count)} ${noun}${count === 1 ? "" : "s"}`;
}
