/** Equality, order and patterns for the values of documents. */
import type { RE2JS } from "re2js";
import {
  childrenOfText,
  isContainer,
  isNumber,
  JsonKind,
  type JsonText,
  unescaped,
} from "../../../base/json/json-text.ts";
import { numberOf } from "./numbers.ts";

const PATTERN_BYTES_MAX = 512;
export const PATTERN_STATES_MAX = 2048;
const TOO_MANY_STATES = `a pattern has at most ${PATTERN_STATES_MAX} states`;
/** The compiler takes about 400 bytes a state. The margin is for estimates that are too high. */
const ESTIMATED_STATES_MAX = 16 * PATTERN_STATES_MAX;
/** A quotation, an escape, a class, a repetition with its bounds, or a character. */
const PATTERN_TOKENS =
  /\\Q.*?\\E|\\[pPx]\{\w*\}|\\.|\[\^?\]?(?:\\.|[^\]\\])*\]|\{(\d{1,4})(?:,(\d{0,4}))?\}|./gs;
const CACHED_PATTERNS_MAX = 16;

/** The order of members does not count, and 1 is not 1.0. So equal values have texts of the same length. */
export function areEqualTexts(left: JsonText, right: JsonText): boolean {
  if (left.kind !== right.kind || left.textBytes !== right.textBytes) return false;
  if (left.isAt(right.bytes, right.start, right.end)) return true;
  if (!isContainer(left.kind)) return false;
  const others = childrenOfText(right);
  const byName =
    left.kind === JsonKind.OBJECT
      ? new Map(Array.from(others, ({ step, value }) => [`${step}`, value]))
      : undefined;
  for (const { step, value } of childrenOfText(left)) {
    const other: JsonText | undefined = byName ? byName.get(`${step}`) : others.next().value?.value;
    if (other === undefined || !areEqualTexts(value, other)) return false;
  }
  return true;
}

export const isBoolean = (kind: number): boolean =>
  kind === JsonKind.TRUE || kind === JsonKind.FALSE;

/** Returns a negative number, 0 or a positive one for two scalars of one type; NaN for any other values. */
export function orderOf(left: JsonText, right: JsonText): number {
  if (isNumber(left.kind) && isNumber(right.kind)) {
    const one = numberOf(left);
    const other = numberOf(right);
    return Number(one > other) - Number(one < other);
  }
  if (isBoolean(left.kind) && isBoolean(right.kind)) return left.kind - right.kind;
  if (left.kind !== right.kind || isContainer(left.kind)) return Number.NaN;
  return unescaped(left.inner).compare(unescaped(right.inner));
}

/** Returns about the length of a pattern with its repetitions written out. */
function estimateStates(source: string): number {
  const groupStarts: number[] = [];
  let count = 0;
  let operandStart = 0;
  for (const [token, least, most] of source.matchAll(PATTERN_TOKENS)) {
    if (least !== undefined)
      count += (count - operandStart) * Math.max(0, Number(most || least) - 1);
    else if (token === "(") groupStarts.push(count);
    else if (token === ")") operandStart = groupStarts.pop() ?? 0;
    else {
      operandStart = count;
      count += token.startsWith("\\Q") ? token.length : 1;
    }
  }
  return count;
}

const patterns = new Map<string, RE2JS>();

/** Returns the pattern in a string, or the reason why there is none. Matching takes linear time. */
export function patternOf(string: JsonText, onCompiled?: (states: number) => void): RE2JS | string {
  if (string.inner.textBytes > PATTERN_BYTES_MAX)
    return `a pattern has at most ${PATTERN_BYTES_MAX} bytes`;
  const source = unescaped(string.inner).toString();
  let pattern = patterns.get(source);
  if (pattern !== undefined) return pattern;
  if (estimateStates(source) > ESTIMATED_STATES_MAX) return TOO_MANY_STATES;
  // Most servers never need the library.
  const library: typeof import("re2js") = require("re2js");
  try {
    pattern = library.RE2JS.compile(source);
  } catch (error) {
    if (error instanceof library.RE2JSException) return error.message;
    throw error;
  }
  onCompiled?.(pattern.programSize());
  if (pattern.programSize() > PATTERN_STATES_MAX) return TOO_MANY_STATES;
  if (patterns.size === CACHED_PATTERNS_MAX) patterns.delete(patterns.keys().next().value!);
  patterns.set(source, pattern);
  return pattern;
}
