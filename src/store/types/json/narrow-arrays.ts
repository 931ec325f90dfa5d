/**
 * JSON.SET … FPHA of Redis 8.8 rounds the numbers with which an array begins. If the array has nothing else, they print with the
 * digits of their width. Otherwise they become doubles again.
 */

import { type FloatWidth, floatText, narrowFloat } from "../../../base/json/floats.ts";
import {
  BACKSLASH,
  COMMA,
  isCloser,
  isNumber,
  JsonKind,
  JsonText,
  QUOTE,
  valueEnd,
} from "../../../base/json/json-text.ts";
import { allocatePassing } from "../../../base/memory/passing-buffer.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import type { Steps } from "../../jobs/job.ts";

const STEP_BYTES = 4096;
const OUT_OF_RANGE = new CommandError("ERR value out of range for the type of FPHA");

/** Yields the new text of the numbers from `start` on, and an empty one for each pause. Returns the offset after them. */
function* narrowRun(
  { bytes, end }: JsonText,
  start: number,
  width: FloatWidth,
): Generator<string, number> {
  let last = valueEnd(bytes, start, end);
  while (bytes[last] === COMMA && isNumber(bytes[last + 1]!)) {
    last = valueEnd(bytes, last + 1, end);
    yield "";
  }
  const printed = isCloser(bytes[last]!) ? width : "fp64";
  for (let at = start; at < last;) {
    const to = valueEnd(bytes, at, end);
    const value = narrowFloat(Number(bytes.toString("latin1", at, to)), width);
    if (!Number.isFinite(value)) throw OUT_OF_RANGE;
    yield floatText(value, printed) + (to < last ? "," : "");
    at = to + 1;
  }
  return last;
}

/** Yields the new text in short pieces, one character per byte. */
function* narrowedPieces(text: JsonText, width: FloatWidth): Generator<string> {
  const { bytes, start, end } = text;
  let isInString = false;
  for (let at = start, kept = start; at < end;) {
    const byte = bytes[at]!;
    at += byte === BACKSLASH ? 2 : 1;
    if (byte === QUOTE) isInString = !isInString;
    const beginsRun = !isInString && byte === JsonKind.ARRAY && isNumber(bytes[at]!);
    if (!beginsRun && at < end && at - kept < STEP_BYTES) continue;
    yield bytes.toString("latin1", kept, at);
    if (beginsRun) at = yield* narrowRun(text, at, width);
    kept = at;
  }
}

/** Measures the result first, and calls `admit` with its bytes. */
export function* narrowArrays(
  text: JsonText,
  width: FloatWidth,
  admit: (bytes: number) => void,
): Steps<JsonText> {
  let length = 0;
  for (const piece of narrowedPieces(text, width)) {
    length += piece.length;
    yield;
  }
  admit(length);
  const bytes = allocatePassing(length);
  let at = 0;
  for (const piece of narrowedPieces(text, width)) {
    at += bytes.write(piece, at, "latin1");
    yield;
  }
  return new JsonText(bytes);
}
