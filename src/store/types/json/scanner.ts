/**
 * Checks JSON (RFC 8259), and rewrites it in normal form (json-text.ts). It makes no JavaScript values, and can pause.
 *
 *     │ output │ gap │ input that stays as it is │ input that is left │ 0 │      one buffer: only numbers such as 1e9 get longer
 *     start          kept                        at                  end
 *
 * Bytes move across the gap only when something after them changes. So a text in normal form is only read.
 *
 * A repeated name keeps its first place and its last value. The scanner does that in objects of up to TEXT_BYTES_MAX. Longer
 * ones keep their repetitions until they become trees, so the scanner needs no memory for their names.
 *
 * Hot: the 0 after the input ends each loop. Methods take an offset in the input, and return the one after what they have read.
 */
import { copyBytes } from "../../../base/bytes/bytes.ts";
import {
  allocateText,
  BACKSLASH,
  COLON,
  COMMA,
  childrenOfText,
  ESCAPE_BYTES_MAX,
  isContainer,
  isSpace,
  JsonKind,
  JsonText,
  MEMBER_NAME_BYTES_MAX,
  QUOTE,
  TEXT_BYTES_MAX,
  TO_CLOSER,
  UNESCAPED,
} from "../../../base/json/json-text.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import { EXACT_DIGITS, isDigit, MINUS, normalNumber, ZERO } from "./numbers.ts";

const SPACE = 0x20;
const PLUS = 0x2b;
const DOT = 0x2e;
const SLASH = 0x2f;
/** The marks of UTF-8 and UTF-16 begin with 0xef, 0xfe and 0xff. */
const BYTE_ORDER_MARK_MIN = 0xef;
/** The scanner cannot pause within a number, a name or white space. */
const NUMBER_BYTES_MAX = 4096;
const SPACE_BYTES_MAX = 1 << 20;
const GIVEN_NAME_BYTES_MAX = ESCAPE_BYTES_MAX * (MEMBER_NAME_BYTES_MAX + 2);
const GROWTH_BYTES_MIN = 64;

/** The next thing in the input. */
const Next = { VALUE: 0, STRING_REST: 1, SEPARATOR: 2 } as const;

/** 1 for each byte that a string has as it is, and that is a whole character. */
const IS_PLAIN = new Uint8Array(256).fill(1, SPACE, 0x80);
IS_PLAIN[QUOTE] = IS_PLAIN[BACKSLASH] = 0;
const HEX_VALUES = Int8Array.from({ length: 256 }, (_, byte) =>
  "0123456789abcdef".indexOf(String.fromCharCode(byte).toLowerCase()),
);
const ASCII_FORMS = Array.from({ length: 0x80 }, (_, code) =>
  JSON.stringify(String.fromCharCode(code)).slice(1, -1),
);

/** Returns the length of the UTF-8 sequence of several bytes at `at`; 0 if there is none. */
const sequenceLength = (bytes: Buffer, at: number): number => {
  const lead = bytes[at]!;
  const second = bytes[at + 1]!;
  if (lead < 0xc2 || lead > 0xf4) return 0;
  const length = Math.clz32(~(lead << 24));
  for (let i = 1; i < length; i++) if ((bytes[at + i]! & 0xc0) !== 0x80) return 0;
  const isOverlong = (lead === 0xe0 && second < 0xa0) || (lead === 0xf0 && second < 0x90);
  const isNoCharacter = (lead === 0xed && second >= 0xa0) || (lead === 0xf4 && second >= 0x90);
  return isOverlong || isNoCharacter ? 0 : length;
};

const hashWith = (hash: number, byte: number): number => (Math.imul(hash, 257) + byte) | 0;

/** A container that is not closed yet. */
interface Open {
  readonly outer: Open | undefined;
  readonly kind: number;
  readonly depth: number;
  /** Its offset from the start of the output. */
  readonly offset: number;
  /** The index of the hash of its first name. */
  readonly firstHash: number;
  mayRepeat: boolean;
}

export interface ParsedJson {
  readonly text: JsonText;
  /** Levels of containers; 0 for a scalar. */
  readonly depth: number;
}

export class JsonScanner implements ParsedJson {
  readonly #depthMax: number;
  readonly #inputBytes: number;
  readonly #admit: ((bytes: number) => void) | undefined;
  readonly #pieces: readonly Uint8Array[];
  #copiedCount = 0;
  #bytes: Buffer;
  #start: number;
  #gap = 0;
  #kept: number;
  #at: number;
  #end: number;
  #next: number = Next.VALUE;
  #open: Open | undefined = undefined;
  readonly #hashes: number[] = [];
  #hashCount = 0;
  depth = 0;
  /** Whether any text may follow the value, as in Redis Stack. */
  ignoresRest = false;

  /** Borrows the input until scan() has copied it. `admit` is called with the bytes of memory that the scanner is about to add. */
  constructor(pieces: readonly Uint8Array[], depthMax: number, admit?: (bytes: number) => void) {
    let length = 0;
    for (const piece of pieces) length += piece.length;
    admit?.(length);
    const { bytes, start } = allocateText(length + 1);
    this.#depthMax = depthMax;
    this.#inputBytes = length;
    this.#admit = admit;
    this.#bytes = bytes;
    this.#start = this.#kept = this.#at = this.#end = start;
    this.#pieces = pieces;
    bytes[start + length] = 0;
  }

  /** Copies about `byteCount` more bytes of the input. Returns true if none is left. */
  #copy(byteCount: number): boolean {
    const stop = this.#end + byteCount;
    while (this.#copiedCount < this.#pieces.length) {
      if (this.#end > stop) return false;
      const piece = this.#pieces[this.#copiedCount++]!;
      this.#bytes.set(piece, this.#end);
      this.#end += piece.length;
    }
    return true;
  }

  get text(): JsonText {
    return new JsonText(this.#bytes, this.#start, this.#end - this.#gap);
  }

  /** Reads about `byteCount` more bytes. Returns true at the end. Throws a CommandError with the offset of a mistake. */
  scan(byteCount = this.#inputBytes): boolean {
    if (!this.#copy(byteCount)) return false;
    const left = Math.max(0, this.#end - this.#at - byteCount) | 0;
    let at = this.#at;
    while (this.#end - at >= left) {
      if (this.#next === Next.VALUE) at = this.#value(this.#skipSpace(at));
      if (this.#next === Next.STRING_REST) at = this.#stringRest(at, this.#end - left);
      if (this.#next !== Next.SEPARATOR) continue;
      at = this.#skipSpace(at);
      if (this.#open === undefined) {
        this.#finish(at);
        return true;
      }
      at =
        this.#bytes[at] === COMMA
          ? this.#beginChild(this.#open, at + 1)
          : this.#leave(this.#open, at);
    }
    this.#replace(at, at, "");
    this.#at = at;
    return false;
  }

  #finish(at: number): void {
    if (at < this.#end && !this.ignoresRest) this.#fail("expected the end of the text", at);
    this.#end = this.#replace(at, at, "");
  }

  #fail(problem: string, at: number): never {
    const offset = this.#inputBytes - (this.#end - at);
    const hasMark = offset === 0 && this.#bytes[at]! >= BYTE_ORDER_MARK_MIN;
    const advice = hasMark ? "; send UTF-8 without a byte order mark" : "";
    throw new CommandError(`ERR invalid JSON at offset ${offset}: ${problem}${advice}`);
  }

  /** Completes the output up to `to`, with `text` in place of the input from `from` on. REQUIRES: it fits. */
  #replace(from: number, to: number, text: string): number {
    const bytes = this.#bytes;
    const gap = this.#gap;
    if (gap > 0) for (let at = this.#kept; at < from; at++) bytes[at - gap] = bytes[at]!;
    this.#gap += to - from - (text === "" ? 0 : bytes.write(text, from - gap));
    this.#kept = to;
    return to;
  }

  #skipSpace(from: number): number {
    if (this.#bytes[from]! > SPACE) return from;
    let at = from;
    while (isSpace(this.#bytes[at]!))
      if (++at - from > SPACE_BYTES_MAX)
        this.#fail(`white space has at most ${SPACE_BYTES_MAX} bytes in a row`, from);
    return this.#replace(from, at, "");
  }

  #value(at: number): number {
    const byte = this.#bytes[at]!;
    this.#next = byte === QUOTE ? Next.STRING_REST : Next.SEPARATOR;
    if (byte === QUOTE) return at + 1;
    if (byte === MINUS || isDigit(byte)) return this.#number(at);
    if (isContainer(byte)) return this.#enter(byte, at);
    if (byte === JsonKind.TRUE) return this.#word("true", at);
    return this.#word(byte === JsonKind.FALSE ? "false" : "null", at);
  }

  #word(word: string, at: number): number {
    for (let i = 0; i < word.length; i++)
      if (this.#bytes[at + i] !== word.charCodeAt(i)) this.#fail("expected a value", at);
    return at + word.length;
  }

  #enter(kind: number, from: number): number {
    const outer = this.#open;
    const depth = (outer?.depth ?? 0) + 1;
    if (depth > this.#depthMax) this.#fail(`more than ${this.#depthMax} levels of nesting`, from);
    this.depth = Math.max(this.depth, depth);
    const offset = from - this.#gap - this.#start;
    const at = this.#skipSpace(from + 1);
    if (this.#bytes[at] === kind + TO_CLOSER) return at + 1;
    this.#open = { outer, kind, depth, offset, firstHash: this.#hashCount, mayRepeat: false };
    return this.#beginChild(this.#open, at);
  }

  #beginChild(open: Open, from: number): number {
    let at = from;
    if (open.kind === JsonKind.OBJECT) {
      at = this.#skipSpace(this.#name(open, this.#skipSpace(at)));
      if (this.#bytes[at++] !== COLON) this.#fail("expected ':'", at - 1);
    }
    this.#next = Next.VALUE;
    return at;
  }

  #name(open: Open, from: number): number {
    const bytes = this.#bytes;
    if (bytes[from] !== QUOTE) this.#fail("expected a name in double quotes", from);
    const gap = this.#gap;
    let at = from + 1;
    let hash = 0;
    const last = Math.min(this.#end, from + GIVEN_NAME_BYTES_MAX);
    for (let byte = bytes[at]!; IS_PLAIN[byte] === 1 && at < last; byte = bytes[++at]!)
      hash = hashWith(hash, byte);
    if (bytes[at] !== QUOTE) {
      const rest = at - gap;
      at = this.#stringRest(at, last) - 1;
      this.#replace(at, at, "");
      for (let out = rest; out < at - this.#gap; out++) hash = hashWith(hash, bytes[out]!);
    }
    if (at - this.#gap - (from + 1 - gap) > MEMBER_NAME_BYTES_MAX)
      this.#fail(`a name has at most ${MEMBER_NAME_BYTES_MAX} bytes`, from);
    if (this.#isShort(open, at)) {
      const hashes = this.#hashes;
      const count = this.#hashCount++;
      for (let i = open.firstHash; i < count; i++) if (hashes[i] === hash) open.mayRepeat = true;
      hashes[count] = hash;
    }
    return at + 1;
  }

  #isShort({ offset }: Open, at: number): boolean {
    return at - this.#gap - this.#start - offset <= TEXT_BYTES_MAX;
  }

  #leave(open: Open, at: number): number {
    const closer = open.kind + TO_CLOSER;
    if (this.#bytes[at] !== closer)
      this.#fail(`expected ',' or '${String.fromCharCode(closer)}'`, at);
    this.#open = open.outer;
    this.#hashCount = open.firstHash;
    if (open.mayRepeat && this.#isShort(open, at + 1)) this.#dropRepetitions(open, at + 1);
    return at + 1;
  }

  #dropRepetitions({ offset }: Open, end: number): void {
    this.#replace(end, end, "");
    const start = this.#start + offset;
    const members = new Map<string, string>();
    for (const { step, value } of childrenOfText(new JsonText(this.#bytes, start, end - this.#gap)))
      members.set(`${step}`, `"${step}":${value}`);
    this.#gap = end - start - this.#bytes.write(`{${[...members.values()].join(",")}}`, start);
  }

  /** Stops early once it has passed `last`. */
  #stringRest(from: number, last: number): number {
    const bytes = this.#bytes;
    let at = from;
    while (at <= last) {
      const byte = bytes[at]!;
      if (IS_PLAIN[byte] === 1) at++;
      else if (byte !== QUOTE) at = this.#specialCharacter(at);
      else {
        this.#next = Next.SEPARATOR;
        return at + 1;
      }
    }
    return at;
  }

  #specialCharacter(at: number): number {
    const bytes = this.#bytes;
    if (at === this.#end) this.#fail("the string has no end", at);
    if (bytes[at]! < SPACE) this.#fail("a control character needs an escape", at);
    if (bytes[at] !== BACKSLASH)
      return at + (sequenceLength(bytes, at) || this.#fail("expected UTF-8", at));
    if (bytes[at + 1] === SLASH) return this.#replace(at, at + 1, "");
    if (UNESCAPED[bytes[at + 1]!] !== 0) return at + 2;
    const code = this.#codeUnit(at, "an unknown escape");
    if (code < 0xd800 || code >= 0xe000)
      return this.#replace(at, at + 6, ASCII_FORMS[code] ?? String.fromCharCode(code));
    const low = code < 0xdc00 ? this.#codeUnit(at + 6, "a lone surrogate") : 0;
    if (low < 0xdc00 || low >= 0xe000) this.#fail("a lone surrogate", at);
    return this.#replace(at, at + 12, String.fromCharCode(code, low));
  }

  /** Returns the number in the \uXXXX at `at`. */
  #codeUnit(at: number, problem: string): number {
    const bytes = this.#bytes;
    if (bytes[at] !== BACKSLASH || bytes[at + 1] !== 0x75) this.#fail(problem, at);
    let code = 0;
    for (let i = 2; i < 6; i++) {
      const digit = HEX_VALUES[bytes[at + i]!]!;
      if (digit < 0) this.#fail("expected a hexadecimal digit", at + i);
      code = code * 16 + digit;
    }
    return code;
  }

  #digitsEnd(from: number): number {
    let at = from;
    while (isDigit(this.#bytes[at]!) && at - from <= NUMBER_BYTES_MAX) at++;
    if (at === from) this.#fail("expected a digit", at);
    return at;
  }

  #number(from: number): number {
    const bytes = this.#bytes;
    const first = bytes[from] === MINUS ? from + 1 : from;
    const isBelowOne = bytes[first] === ZERO;
    let end = isBelowOne ? first + 1 : this.#digitsEnd(first);
    let isNormal = !isBelowOne || first === from;
    if (bytes[end] === DOT) {
      const fraction = end + 1;
      end = this.#digitsEnd(fraction);
      const mayBeTiny = isBelowOne && bytes[fraction] === ZERO && end - fraction > 5;
      isNormal = !mayBeTiny && (bytes[end - 1] !== ZERO || end === fraction + 1);
    }
    if (bytes[end] === 0x65 || bytes[end] === 0x45) {
      const hasSign = bytes[end + 1] === PLUS || bytes[end + 1] === MINUS;
      end = this.#digitsEnd(end + (hasSign ? 2 : 1));
      isNormal = false;
    }
    return isNormal && end - first <= EXACT_DIGITS ? end : this.#rewriteNumber(from, end);
  }

  #rewriteNumber(from: number, to: number): number {
    if (to - from > NUMBER_BYTES_MAX)
      this.#fail(`a number has at most ${NUMBER_BYTES_MAX} bytes`, from);
    const given = this.#bytes.toString("latin1", from, to);
    const text = normalNumber(given) ?? this.#fail("the number is out of range", from);
    if (text === given) return to;
    const shift = text.length > given.length + this.#gap ? this.#widenGap() : 0;
    return this.#replace(from + shift, to + shift, text);
  }

  /** Returns how far the input has moved. */
  #widenGap(): number {
    const length = this.#end + 1 - this.#start;
    const growth = GROWTH_BYTES_MIN + (length >>> 2);
    this.#admit?.(growth);
    const { bytes, start } = allocateText(length + growth);
    const shift = start - this.#start + growth;
    copyBytes(this.#bytes, this.#start, this.#kept - this.#gap, bytes, start);
    copyBytes(this.#bytes, this.#kept, this.#end + 1, bytes, this.#kept + shift);
    this.#bytes = bytes;
    this.#start = start;
    this.#gap += growth;
    this.#kept += shift;
    this.#end += shift;
    return shift;
  }
}

/** Scans all input at once. */
export const parseJson = (
  pieces: readonly Uint8Array[],
  depthMax: number,
  admit?: (bytes: number) => void,
  ignoresRest = false,
): ParsedJson => {
  const scanner = new JsonScanner(pieces, depthMax, admit);
  scanner.ignoresRest = ignoresRest;
  scanner.scan();
  return scanner;
};
