/**
 * Divides a JSON text of any length into short parts, as it arrives. So a document enters the store, or is sent to a server,
 * without being in memory whole.
 *
 *     {"a":1,"b":"long…"}   ─►   open {   value "a" 1   open "b" "   piece "lo"   piece "ng…"   close   close
 *
 * This checks only the punctuation between the parts. Their texts and names are JSON for the scanner.
 */

import { notePassing } from "../memory/passing-buffer.ts";
import { CommandError } from "../reply-errors.ts";
import {
  ARGUMENT_DEPTH_MAX,
  afterStringByte,
  BACKSLASH,
  COLON,
  COMMA,
  DEPTH_MAX,
  ESCAPE_BYTES_MAX,
  isCloser,
  isContainer,
  isSpace,
  JsonKind,
  MEMBER_NAME_BYTES_MAX,
  QUOTE,
  TEXT_BYTES_MAX,
  TO_CLOSER,
  valueEnd,
} from "./json-text.ts";

/** A member has a name, with its quotes. A piece has quotes, too. The bytes stay valid. */
export type TextPart =
  | { readonly type: "value"; readonly name: Buffer | undefined; readonly text: Buffer }
  | { readonly type: "open"; readonly name: Buffer | undefined; readonly kind: number }
  | { readonly type: "piece"; readonly text: Buffer }
  | { readonly type: "close" };

const QUOTE_BYTE = Uint8Array.of(QUOTE);
const LOW_SURROGATE = /^\\ud[c-f]/i;

export const emptyTextOf = (kind: number): string =>
  String.fromCharCode(kind, kind === QUOTE ? QUOTE : kind + TO_CLOSER);

/** Whether an argument could not have the value for its levels. */
function isTooDeep(text: Buffer): boolean {
  for (let at = 0, depth = 0; at < text.length;) {
    depth += Number(isContainer(text[at]!)) - Number(isCloser(text[at]!));
    if (depth > ARGUMENT_DEPTH_MAX) return true;
    at = text[at] === QUOTE ? valueEnd(text, at, text.length) : at + 1;
  }
  return false;
}

class TextDivider {
  readonly #pieces: Iterator<Uint8Array>;
  readonly #partBytes: number;
  #bytes = Buffer.alloc(0);
  #at = 0;
  /** The offset of #bytes in the text. */
  #offset = 0;

  constructor(pieces: Iterable<Uint8Array>, partBytes: number) {
    this.#pieces = pieces[Symbol.iterator]();
    this.#partBytes = partBytes;
  }

  *parts(): Generator<TextPart> {
    const kinds: number[] = [];
    do {
      const name = kinds.at(-1) === JsonKind.OBJECT ? this.#name() : undefined;
      const kind = this.#peek() ?? this.#fail("expected a value");
      const text = this.#shortValue(this.#partBytes);
      if (text !== undefined) yield { type: "value", name, text };
      else {
        this.#enter(kind);
        yield { type: "open", name, kind };
        if (kind === QUOTE) yield* this.#stringRest();
        else if (kinds.push(kind) > DEPTH_MAX)
          this.#fail(`more than ${DEPTH_MAX} levels of nesting`);
        else if (this.#peek() !== kind + TO_CLOSER) continue;
      }
      yield* this.#afterValue(kinds);
    } while (kinds.length > 0);
    if (this.#peek() !== undefined) this.#fail("expected the end of the text");
  }

  #enter(kind: number): void {
    if (kind !== QUOTE && !isContainer(kind)) this.#fail("expected a value");
    this.#at++;
  }

  *#afterValue(kinds: number[]): Generator<TextPart> {
    while (kinds.length > 0 && !this.#take(COMMA)) {
      if (!this.#take(kinds.pop()! + TO_CLOSER)) this.#fail("expected ',' or a closing bracket");
      yield { type: "close" };
    }
  }

  #name(): Buffer {
    if (this.#peek() !== QUOTE) this.#fail("expected a name in double quotes");
    const name =
      this.#shortValue(TEXT_BYTES_MAX) ??
      this.#shortValue(ESCAPE_BYTES_MAX * MEMBER_NAME_BYTES_MAX + 2);
    if (name === undefined) this.#fail(`a name has at most ${MEMBER_NAME_BYTES_MAX} bytes`);
    return this.#take(COLON) ? name : this.#fail("expected ':'");
  }

  /** Returns undefined, and stays, if the next value has to be divided. */
  #shortValue(bytesMax: number): Buffer | undefined {
    const limit = this.#fill(bytesMax + 1);
    const text = this.#bytes.subarray(this.#at, valueEnd(this.#bytes, this.#at, limit));
    if (text.length > bytesMax || isTooDeep(text)) return undefined;
    this.#at += text.length;
    return text;
  }

  *#stringRest(): Generator<TextPart> {
    for (;;) {
      const limit = this.#fill(this.#partBytes + 3 * ESCAPE_BYTES_MAX);
      const bytes = this.#bytes;
      const from = this.#at;
      if (from >= limit) this.#fail("the string has no end");
      if (bytes[from] === QUOTE) break;
      let to = from;
      while (
        to < limit &&
        bytes[to] !== QUOTE &&
        (to - from < this.#partBytes || this.#isWithinCharacter(to))
      )
        to = afterStringByte(bytes, to);
      this.#at = Math.min(to, limit);
      yield {
        type: "piece",
        text: Buffer.concat([QUOTE_BYTE, bytes.subarray(from, this.#at), QUOTE_BYTE]),
      };
    }
    this.#at++;
    yield { type: "close" };
  }

  #isWithinCharacter(at: number): boolean {
    const bytes = this.#bytes;
    if (bytes[at] !== BACKSLASH) return (bytes[at]! & 0xc0) === 0x80;
    return LOW_SURROGATE.test(bytes.toString("latin1", at, at + ESCAPE_BYTES_MAX));
  }

  #take(byte: number): boolean {
    const isNext = this.#peek() === byte;
    if (isNext) this.#at++;
    return isNext;
  }

  /** Passes white space, and returns the byte after it. */
  #peek(): number | undefined {
    while (this.#fill(1) > this.#at && isSpace(this.#bytes[this.#at]!)) this.#at++;
    return this.#bytes[this.#at];
  }

  /** Reads the next `count` bytes, or all that are left. Returns their end. */
  #fill(count: number): number {
    while (this.#bytes.length - this.#at < count) {
      const { done, value } = this.#pieces.next();
      if (done === true) return this.#bytes.length;
      notePassing(value.length);
      this.#bytes = Buffer.concat([this.#bytes.subarray(this.#at), value]);
      this.#offset += this.#at;
      this.#at = 0;
    }
    return this.#at + count;
  }

  #fail(problem: string): never {
    throw new CommandError(`ERR invalid JSON at offset ${this.#offset + this.#at}: ${problem}`);
  }
}

/** Copies each piece before it asks for the next. A text has about `partBytes` at most. Throws a CommandError. */
export const textParts = (pieces: Iterable<Uint8Array>, partBytes: number): Generator<TextPart> =>
  new TextDivider(pieces, partBytes).parts();
