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
import { CommandError } from "../../../base/reply-errors.ts";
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
  return compile(unescaped(string.inner).toString(), onCompiled);
}

function compile(source: string, onCompiled?: (states: number) => void): RE2JS | string {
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

const WORD = String.raw`\p{Alphabetic}\p{M}\p{Nd}\p{Pc}\x{200c}\x{200d}`;
/** In Redis these classes cover all of Unicode, and in RE2 only ASCII. */
const UNICODE_CLASSES: Readonly<Record<string, string>> = {
  "\\w": WORD,
  "\\d": "\\p{Nd}",
  "\\D": "\\P{Nd}",
  "\\s": "\\p{White_Space}",
  "\\S": "\\P{White_Space}",
};
const WIDE_WORD = /(?!\w)[\p{Alphabetic}\p{M}\p{Nd}\p{Pc}\p{Join_Control}]/u;
const ESCAPES = /\\.|\[:\^?\w+:\]/gs;
const ESCAPES_AND_CLASSES = /\\b\{|\\.|\[\^?\]?(?:\\.|\[:\^?\w+:\]|[^\]\\])*\]/gs;
const OTHER_MEANING = new CommandError(
  "ERR dkv cannot match this pattern as Redis does: import a new copy of the source",
);

/** Returns an escape or a class of Redis in the syntax of RE2. Throws if it might match `text` differently. */
function translate(token: string, text: string): string {
  if (token === "\\W") return `[^${WORD}]`;
  // RE2 takes these boundaries, nested classes and operations on classes for plain characters.
  if (/^\\(?:[<>]|b\{)/.test(token) || /.(?:\[|&&|--|~~)/s.test(token.replace(ESCAPES, "x")))
    throw OTHER_MEANING;
  const translated = token.replace(ESCAPES, (each) => {
    if (/\\[bBW]/.test(each) && WIDE_WORD.test(text)) throw OTHER_MEANING;
    return UNICODE_CLASSES[each] ?? each;
  });
  return token === "\\w" ? `[${translated}]` : translated;
}

/** Returns a pattern that matches `text` as Redis would; undefined if the string is no pattern. Throws a CommandError if RE2 has none. */
export function sourcePatternOf(
  string: JsonText,
  text: string,
  onCompiled: (states: number) => void,
): RE2JS | undefined {
  if (string.inner.textBytes > PATTERN_BYTES_MAX) throw OTHER_MEANING;
  const source = unescaped(string.inner).toString();
  const pattern = compile(
    source.replace(ESCAPES_AND_CLASSES, (token) => translate(token, text)),
    onCompiled,
  );
  if (pattern === TOO_MANY_STATES) throw OTHER_MEANING;
  return typeof pattern === "string" ? undefined : pattern;
}
