/**
 * Checks JSON (RFC 8259), and rewrites it in normal form (json-text.ts). It makes no JavaScript values, and can pause.
 *
 *     │ output so far │ free │ input that is left │ 0 │      one buffer: only numbers such as 1e9 get longer
 *     start          out     at                  end
 *
 * A repeated name keeps its first place and its last value. The scanner does that in objects of up to TEXT_BYTES_MAX. Longer
 * ones keep their repetitions until they become trees, so the scanner needs no memory for their names.
 *
 * Hot: the 0 after the input ends each loop.
 */
import { copyBytes } from "../../../base/bytes/bytes.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import {
  allocateText,
  BACKSLASH,
  COLON,
  COMMA,
  childrenOfText,
  isContainer,
  JsonKind,
  JsonText,
  MEMBER_NAME_BYTES_MAX,
  QUOTE,
  TEXT_BYTES_MAX,
  TO_CLOSER,
  UNESCAPED,
} from "./json-text.ts";
import { EXACT_DIGITS, isDigit, MINUS, normalNumber, ZERO } from "./numbers.ts";

const SPACE = 0x20;
const PLUS = 0x2b;
const DOT = 0x2e;
const SLASH = 0x2f;
const NUMBER_BYTES_MAX = 4096;
const GROWTH_BYTES_MIN = 64;

/** The next thing in the input. */
const Next = { VALUE: 0, STRING_REST: 1, SEPARATOR: 2, NOTHING: 3 } as const;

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
  #bytes: Buffer;
  #start: number;
  #out: number;
  #at: number;
  #end: number;
  #next: number = Next.VALUE;
  #open: Open | undefined = undefined;
  readonly #hashes: number[] = [];
  #hashCount = 0;
  depth = 0;

  /** Copies the input. `admit` is called with the bytes of memory that the scanner is about to add. */
  constructor(pieces: readonly Uint8Array[], depthMax: number, admit?: (bytes: number) => void) {
    let length = 0;
    for (const piece of pieces) length += piece.length;
    admit?.(length);
    const { bytes, start } = allocateText(length + 1);
    this.#depthMax = depthMax;
    this.#inputBytes = length;
    this.#admit = admit;
    this.#bytes = bytes;
    this.#start = this.#out = this.#at = this.#end = start;
    for (const piece of pieces) {
      bytes.set(piece, this.#end);
      this.#end += piece.length;
    }
    bytes[this.#end] = 0;
  }

  get text(): JsonText {
    return new JsonText(this.#bytes, this.#start, this.#out);
  }

  /** Reads about `byteCount` more bytes. Returns true at the end. Throws a CommandError with the offset of a mistake. */
  scan(byteCount = this.#inputBytes): boolean {
    const left = Math.max(0, this.#end - this.#at - byteCount);
    while (this.#next !== Next.NOTHING) {
      if (this.#end - this.#at < left) return false;
      if (this.#next === Next.VALUE) this.#value();
      if (this.#next === Next.STRING_REST && this.#stringRest(this.#end - left))
        this.#next = Next.SEPARATOR;
      if (this.#next === Next.SEPARATOR) this.#separator();
    }
    return true;
  }

  #fail(problem: string, at = this.#at): never {
    const offset = this.#inputBytes - (this.#end - at);
    throw new CommandError(`ERR invalid JSON at offset ${offset}: ${problem}`);
  }

  /** Skips white space, and returns the next byte. */
  #peek(): number {
    let byte = this.#bytes[this.#at]!;
    while (byte <= SPACE && (byte === SPACE || byte === 0x0a || byte === 0x0d || byte === 0x09))
      byte = this.#bytes[++this.#at]!;
    return byte;
  }

  #keepByte(): void {
    this.#bytes[this.#out++] = this.#bytes[this.#at++]!;
  }

  #keepUpTo(end: number): void {
    if (this.#out === this.#at) this.#out = this.#at = end;
    while (this.#at < end) this.#keepByte();
  }

  #put(ascii: string): void {
    for (let i = 0; i < ascii.length; i++) this.#bytes[this.#out++] = ascii.charCodeAt(i);
  }

  #value(): void {
    const byte = this.#peek();
    this.#next = byte === QUOTE ? Next.STRING_REST : Next.SEPARATOR;
    if (byte === QUOTE) this.#keepByte();
    else if (isContainer(byte)) this.#enter(byte);
    else if (byte === MINUS || isDigit(byte)) this.#number();
    else if (byte === JsonKind.TRUE) this.#word("true");
    else this.#word(byte === JsonKind.FALSE ? "false" : "null");
  }

  #word(word: string): void {
    for (let i = 0; i < word.length; i++)
      if (this.#bytes[this.#at + i] !== word.charCodeAt(i)) this.#fail("expected a value");
    this.#keepUpTo(this.#at + word.length);
  }

  #enter(kind: number): void {
    const outer = this.#open;
    const depth = (outer?.depth ?? 0) + 1;
    if (depth > this.#depthMax) this.#fail(`more than ${this.#depthMax} levels of nesting`);
    this.depth = Math.max(this.depth, depth);
    const offset = this.#out - this.#start;
    this.#open = { outer, kind, depth, offset, firstHash: this.#hashCount, mayRepeat: false };
    this.#keepByte();
    if (this.#peek() !== kind + TO_CLOSER) this.#beginChild(this.#open);
  }

  #separator(): void {
    const byte = this.#peek();
    const open = this.#open;
    if (open === undefined) {
      if (this.#at < this.#end) this.#fail("expected the end of the text");
      this.#next = Next.NOTHING;
      return;
    }
    if (byte !== COMMA && byte !== open.kind + TO_CLOSER)
      this.#fail(`expected ',' or '${String.fromCharCode(open.kind + TO_CLOSER)}'`);
    this.#keepByte();
    if (byte === COMMA) this.#beginChild(open);
    else this.#leave(open);
  }

  #beginChild(open: Open): void {
    this.#next = Next.VALUE;
    if (open.kind === JsonKind.ARRAY) return;
    if (this.#peek() !== QUOTE) this.#fail("expected a name in double quotes");
    const nameAt = this.#at;
    this.#keepByte();
    const from = this.#out;
    this.#stringRest(this.#end);
    if (this.#out - 1 - from > MEMBER_NAME_BYTES_MAX)
      this.#fail(`a name has at most ${MEMBER_NAME_BYTES_MAX} bytes`, nameAt);
    if (this.#isShort(open)) this.#noteName(open, from);
    if (this.#peek() !== COLON) this.#fail("expected ':'");
    this.#keepByte();
  }

  #isShort({ offset }: Open): boolean {
    return this.#out - this.#start - offset <= TEXT_BYTES_MAX;
  }

  #noteName(open: Open, from: number): void {
    const hashes = this.#hashes;
    let hash = 0;
    for (let at = from; at < this.#out; at++) hash = (Math.imul(hash, 257) + this.#bytes[at]!) | 0;
    for (let i = open.firstHash; i < this.#hashCount; i++)
      if (hashes[i] === hash) open.mayRepeat = true;
    hashes[this.#hashCount++] = hash;
  }

  #leave(open: Open): void {
    this.#open = open.outer;
    this.#hashCount = open.firstHash;
    if (!open.mayRepeat || !this.#isShort(open)) return;
    const start = this.#start + open.offset;
    const members = new Map<string, string>();
    for (const { step, value } of childrenOfText(new JsonText(this.#bytes, start, this.#out)))
      members.set(`${step}`, `"${step}":${value}`);
    this.#out = start + this.#bytes.write(`{${[...members.values()].join(",")}}`, start);
  }

  /** Returns false if it has passed `last` before the closing quote. */
  #stringRest(last: number): boolean {
    const bytes = this.#bytes;
    while (this.#at <= last) {
      let at = this.#at;
      let out = this.#out;
      let byte = bytes[at]!;
      for (; IS_PLAIN[byte] === 1 && at <= last; byte = bytes[++at]!) bytes[out++] = byte;
      this.#at = at;
      this.#out = out;
      if (byte === QUOTE) {
        this.#keepByte();
        return true;
      }
      if (byte === BACKSLASH) this.#escape();
      else if (byte >= 0x80)
        this.#keepUpTo(at + (sequenceLength(bytes, at) || this.#fail("expected UTF-8")));
      else if (byte < SPACE)
        this.#fail(
          at === this.#end ? "the string has no end" : "a control character needs an escape",
        );
    }
    return false;
  }

  #escape(): void {
    const at = this.#at;
    const byte = UNESCAPED[this.#bytes[at + 1]!]!;
    if (byte === SLASH) this.#at++;
    if (byte !== 0) {
      this.#keepUpTo(at + 2);
      return;
    }
    let code = this.#codeUnit("an unknown escape");
    if (code >= 0xd800 && code < 0xe000) {
      const low = code < 0xdc00 ? this.#codeUnit("a lone surrogate") : 0;
      if (low < 0xdc00 || low >= 0xe000) this.#fail("a lone surrogate", at);
      code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
    }
    if (code < 0x80) this.#put(ASCII_FORMS[code]!);
    else this.#out += this.#bytes.write(String.fromCodePoint(code), this.#out);
  }

  /** Reads \uXXXX. */
  #codeUnit(problem: string): number {
    const bytes = this.#bytes;
    if (bytes[this.#at] !== BACKSLASH || bytes[this.#at + 1] !== 0x75) this.#fail(problem);
    let code = 0;
    for (let i = 2; i < 6; i++) {
      const digit = HEX_VALUES[bytes[this.#at + i]!]!;
      if (digit < 0) this.#fail("expected a hexadecimal digit", this.#at + i);
      code = code * 16 + digit;
    }
    this.#at += 6;
    return code;
  }

  #digitsEnd(from: number): number {
    let at = from;
    while (isDigit(this.#bytes[at]!)) at++;
    if (at === from) this.#fail("expected a digit", at);
    return at;
  }

  #number(): void {
    const bytes = this.#bytes;
    const first = bytes[this.#at] === MINUS ? this.#at + 1 : this.#at;
    const isBelowOne = bytes[first] === ZERO;
    let end = isBelowOne ? first + 1 : this.#digitsEnd(first);
    let isNormal = !isBelowOne || first === this.#at;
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
    if (isNormal && end - first <= EXACT_DIGITS) this.#keepUpTo(end);
    else this.#rewriteNumber(end);
  }

  #rewriteNumber(end: number): void {
    if (end - this.#at > NUMBER_BYTES_MAX)
      this.#fail(`a number has at most ${NUMBER_BYTES_MAX} bytes`);
    const text = normalNumber(this.#bytes.toString("latin1", this.#at, end));
    if (text === undefined) this.#fail("the number is out of range");
    this.#at = end;
    if (this.#out + text.length > end) this.#grow();
    this.#put(text);
  }

  #grow(): void {
    const length = this.#end + 1 - this.#start;
    const growth = GROWTH_BYTES_MIN + (length >>> 2);
    this.#admit?.(growth);
    const { bytes, start } = allocateText(length + growth);
    const shift = start - this.#start;
    copyBytes(this.#bytes, this.#start, this.#out, bytes, start);
    copyBytes(this.#bytes, this.#at, this.#end + 1, bytes, this.#at + shift + growth);
    this.#bytes = bytes;
    this.#start = start;
    this.#out += shift;
    this.#at += shift + growth;
    this.#end += shift + growth;
  }
}

/** Scans all input at once. */
export const parseJson = (
  pieces: readonly Uint8Array[],
  depthMax: number,
  admit?: (bytes: number) => void,
): ParsedJson => {
  const scanner = new JsonScanner(pieces, depthMax, admit);
  scanner.scan();
  return scanner;
};
