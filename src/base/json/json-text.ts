/**
 * JSON in normal form: the text that JSON.GET returns, and that is stored. scanner.ts makes it. This form is part of the format:
 *
 *   - UTF-8 without white space, and with members in the order of their insertion
 *   - a string escapes only `"`, `\` and the bytes below 0x20: as \b \f \n \r \t, else as \u00xx in lower case
 *   - numbers are written as in numbers.ts
 *
 * So equal names have equal bytes, and a reader only has to skip. The functions here trust their text.
 *
 * Hot: they work on offsets, and short texts share their buffers.
 */
import { copyFewBytes, equalBytes } from "../bytes/bytes.ts";
import { allocatePassing } from "../memory/passing-buffer.ts";

export const QUOTE = 0x22;
export const COMMA = 0x2c;
export const COLON = 0x3a;
export const BACKSLASH = 0x5c;
/** The first byte of a value. A number has any other. */
export const JsonKind = {
  STRING: QUOTE,
  ARRAY: 0x5b,
  OBJECT: 0x7b,
  TRUE: 0x74,
  FALSE: 0x66,
  NULL: 0x6e,
} as const;
/** The distance from an opening bracket to its closing one. */
export const TO_CLOSER = 2;
/** A longer value is stored as a tree. */
export const TEXT_BYTES_MAX = 4096;
export const DEPTH_MAX = 512;
export const ARGUMENT_DEPTH_MAX = 127;
export const ESCAPE_BYTES_MAX = 6;
export const MEMBER_NAME_BYTES_MAX = 64 * 1024;
export const PATH_BYTES_MAX = 128 * 1024;

const CASE_BIT = 0x20;
const LETTER_U = 0x75;
const SHARED_BYTES = 64 * 1024;

export const isContainer = (kind: number): boolean => (kind | CASE_BIT) === JsonKind.OBJECT;
export const isCloser = (byte: number): boolean =>
  (byte | CASE_BIT) === JsonKind.OBJECT + TO_CLOSER;
export const isSpace = (byte: number): boolean =>
  byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09;
export const isNumber = (kind: number): boolean => kind > QUOTE && kind < COLON;

/** The range bytes[start, end): a value, a name without its quotes, or a piece of a string. */
export class JsonText {
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;

  constructor(bytes: Buffer, start = 0, end = bytes.length) {
    this.bytes = bytes;
    this.start = start;
    this.end = end;
  }

  get kind(): number {
    return this.bytes[this.start]!;
  }

  get textBytes(): number {
    return this.end - this.start;
  }

  /** The text within the quotes or brackets. */
  get inner(): JsonText {
    return new JsonText(this.bytes, this.start + 1, this.end - 1);
  }

  isAt(bytes: Uint8Array, start: number, end: number): boolean {
    return (
      end - start === this.textBytes &&
      equalBytes(this.bytes, this.start, bytes, start, end - start)
    );
  }

  /** Returns the offset after the copy. */
  copyTo(target: Uint8Array, at: number): number {
    copyFewBytes(this.bytes, this.start, this.end, target, at);
    return at + this.textBytes;
  }

  toString(): string {
    return this.bytes.toString("utf8", this.start, this.end);
  }
}

/** An index in an array, or the name of a member. */
export type ChildStep = number | JsonText;

let shared: Buffer = Buffer.alloc(0);
let sharedEnd = 0;

/** Returns a range to be filled. A short one keeps its whole buffer alive, so it is not for caches. */
export const allocateText = (length: number): JsonText => {
  if (length > SHARED_BYTES / 4) return new JsonText(allocatePassing(length));
  if (sharedEnd + length > shared.length) {
    shared = allocatePassing(SHARED_BYTES);
    sharedEnd = 0;
  }
  sharedEnd += length;
  return new JsonText(shared, sharedEnd - length, sharedEnd);
};

/** Runs `action`, and uses the memory of its short texts again unless it throws. REQUIRES: none of them outlives its return. */
export const withPassingTexts = <T>(action: (argument: T) => void, argument: T): void => {
  const buffer = shared;
  const end = sharedEnd;
  action(argument);
  sharedEnd = shared === buffer ? end : 0;
};

export const copyText = (bytes: Uint8Array, start: number, end: number): JsonText => {
  const text = allocateText(end - start);
  copyFewBytes(bytes, start, end, text.bytes, text.start);
  return text;
};

export const asciiText = (ascii: string): JsonText => {
  const text = allocateText(ascii.length);
  for (let i = 0; i < ascii.length; i++) text.bytes[text.start + i] = ascii.charCodeAt(i);
  return text;
};

/** Returns a text with a buffer of its own. */
export const lastingText = (text: string): JsonText => new JsonText(Buffer.from(text));

/** Returns a copy of `text` with `parts` in place of its bytes[from, to). */
export const splice = (
  text: JsonText,
  from: number,
  to: number,
  parts: readonly JsonText[],
): JsonText => {
  let length = text.textBytes - (to - from);
  for (const part of parts) length += part.textBytes;
  const result = allocateText(length);
  copyFewBytes(text.bytes, text.start, from, result.bytes, result.start);
  let at = result.start + from - text.start;
  for (const part of parts) at = part.copyTo(result.bytes, at);
  copyFewBytes(text.bytes, to, text.end, result.bytes, at);
  return result;
};

const stringEnd = (bytes: Buffer, start: number, limit: number): number => {
  for (let at = start + 1; at < limit; at++) {
    const byte = bytes[at]!;
    if (byte === QUOTE) return at + 1;
    if (byte === BACKSLASH) at++;
  }
  return limit;
};

/** Returns the end of the value at `start`, or `limit` if that comes first. */
export const valueEnd = (bytes: Buffer, start: number, limit: number): number => {
  const kind = bytes[start]!;
  if (kind === QUOTE) return stringEnd(bytes, start, limit);
  let at = start + 1;
  if (!isContainer(kind)) {
    while (at < limit && bytes[at] !== COMMA && !isCloser(bytes[at]!)) at++;
    return at;
  }
  for (let depth = 1; depth > 0 && at < limit;) {
    const byte = bytes[at]!;
    at = byte === QUOTE ? stringEnd(bytes, at, limit) : at + 1;
    if (isContainer(byte)) depth++;
    else if (isCloser(byte)) depth--;
  }
  return at;
};

/** Returns a range within `text`. REQUIRES: a name for an object, an index that is not negative for an array. */
export const childOfText = (
  { bytes, start, end }: JsonText,
  step: ChildStep,
): JsonText | undefined => {
  for (let at = start + 1, index = 0; at < end - 1; index++) {
    const isIndex = typeof step === "number";
    const from = isIndex ? at : stringEnd(bytes, at, end) + 1;
    const to = valueEnd(bytes, from, end);
    if (isIndex ? index === step : step.isAt(bytes, at + 1, from - 2))
      return new JsonText(bytes, from, to);
    at = to + 1;
  }
  return undefined;
};

export interface JsonChild<Value> {
  readonly step: ChildStep;
  readonly value: Value;
}

/** Yields the elements or members of a container. */
export function* childrenOfText({
  bytes,
  start,
  end,
  kind,
}: JsonText): Generator<JsonChild<JsonText>> {
  const isArray = kind === JsonKind.ARRAY;
  for (let at = start + 1, index = 0; at < end - 1; index++) {
    const from = isArray ? at : stringEnd(bytes, at, end) + 1;
    const value = new JsonText(bytes, from, valueEnd(bytes, from, end));
    yield { step: isArray ? index : new JsonText(bytes, at + 1, from - 2), value };
    at = value.end + 1;
  }
}

/** Returns the offset after the byte or the escape at `at` of a string. Either stands for one byte. */
export const afterStringByte = (bytes: Buffer, at: number): number => {
  if (bytes[at] !== BACKSLASH) return at + 1;
  return at + (bytes[at + 1] === LETTER_U ? ESCAPE_BYTES_MAX : 2);
};

/** Counts the elements, the members, or the bytes of a string. */
export const countOfText = ({ bytes, start, end, kind }: JsonText): number => {
  let count = 0;
  for (let at = start + 1; at < end - 1; count++)
    at = kind === QUOTE ? afterStringByte(bytes, at) : valueEnd(bytes, at, end) + 1;
  return kind === JsonKind.OBJECT ? count / 2 : count;
};

/** By the byte after a backslash: the byte that the two stand for, or 0. */
export const UNESCAPED = new Uint8Array(256);
for (const letter of '"\\/bfnrt')
  UNESCAPED[letter.charCodeAt(0)] = JSON.parse(`"\\${letter}"`).charCodeAt(0);

/** Returns the bytes that a name or the inside of a string stands for. */
export const unescaped = ({ bytes, start, end }: JsonText): Buffer => {
  const text = bytes.subarray(start, end);
  if (!text.includes(BACKSLASH)) return text;
  const plain = allocatePassing(text.length);
  let length = 0;
  for (let at = 0; at < text.length; at = afterStringByte(text, at)) {
    if (text[at] !== BACKSLASH) plain[length++] = text[at]!;
    else if (text[at + 1] !== LETTER_U) plain[length++] = UNESCAPED[text[at + 1]!]!;
    else plain[length++] = Number.parseInt(text.toString("latin1", at + 2, at + 6), 16);
  }
  return plain.subarray(0, length);
};
