/** Requests as the bytes that clients send, for another node or server: arrays of bulk strings. */
import { copyFewBytes } from "../base/bytes/bytes.ts";
import { releasePages } from "../base/memory/memory-pages.ts";
import { countWork } from "../base/progress.ts";
import type { Request } from "./request.ts";

const CRLF = Buffer.from("\r\n");
const CR = 0x0d;
const LF = 0x0a;
const ZERO = 0x30;
const DOLLAR = 0x24;
const ASTERISK = 0x2a;
/** Of a marker, a number below 2^31 and a line end. */
const PREFIX_BYTES_MAX = 13;
const MOVED_STEP_BYTES = 2 << 20;

/** The words of a command. Strings are sent as UTF-8, so binary data has to be bytes. */
export type Words = readonly (string | Uint8Array)[];

/** Returns the request in pieces. A word may be bytes in pieces, too. Bytes are not copied. */
export function encodePieces<Bytes extends Uint8Array>(
  words: readonly (string | Bytes | readonly Bytes[])[],
): (Buffer | Bytes)[] {
  const pieces: (Buffer | Bytes)[] = [];
  let text = `*${words.length}\r\n`;
  for (const word of words) {
    if (typeof word === "string") {
      text += `$${Buffer.byteLength(word)}\r\n${word}\r\n`;
      continue;
    }
    const own = (Array.isArray(word) ? word : [word]) as readonly Bytes[];
    const length = own.reduce((sum, piece) => sum + piece.length, 0);
    pieces.push(Buffer.from(`${text}$${length}\r\n`));
    for (const piece of own) pieces.push(piece);
    text = "\r\n";
  }
  pieces.push(Buffer.from(text));
  return pieces;
}

export function encodeCommand(words: Words): Buffer {
  const pieces = encodePieces<Uint8Array>(words);
  return pieces.length === 1 ? (pieces[0] as Buffer) : Buffer.concat(pieces);
}

/** For a few words. A long list would overflow the stack: give it to encodeCommand(). */
export function encodeWords(...words: Words): Buffer {
  return encodeCommand(words);
}

/** The words and the result have one character for each byte. */
export function encodeLatin1(words: readonly string[]): string {
  let text = `*${words.length}\r\n`;
  for (const word of words) text += `$${word.length}\r\n${word}\r\n`;
  return text;
}

/**
 * The request, or those of its arguments that `indexes` names; a text among them is a word. Small ones are copied; pieces of large arguments are
 * passed on as they lie, and must stay until the bytes have been used.
 */
export function encodeRequest(request: Request, indexes?: readonly (number | string)[]): Buffer[] {
  if (indexes === undefined && request.large.length === 0) return [encodeSmall(request)];
  const chosen = indexes ?? Array.from({ length: request.count }, (_, index) => index);
  const parts: Buffer[] = [];
  let small: Uint8Array[] = [Buffer.from(`*${chosen.length}\r\n`)];
  for (const index of chosen) {
    countWork(1);
    if (typeof index === "string") {
      small.push(Buffer.from(`$${index.length}\r\n${index}\r\n`, "latin1"));
      continue;
    }
    small.push(Buffer.from(`$${request.byteLength(index)}\r\n`));
    if (request.isLarge(index)) {
      parts.push(Buffer.concat(small));
      for (const piece of request.pieces(index))
        parts.push(Buffer.from(piece.buffer, piece.byteOffset, piece.byteLength));
      small = [];
    } else {
      small.push(request.bytes.subarray(request.starts[index]!, request.ends[index]!));
    }
    small.push(CRLF);
  }
  parts.push(Buffer.concat(small));
  return parts;
}

/** The request with other texts for some arguments, by index. */
export function encodeReplacing(request: Request, texts: ReadonlyMap<number, string>): Buffer {
  const words = Array.from(
    { length: request.count },
    (_, at) => texts.get(at) ?? request.latin1(at),
  );
  return Buffer.from(encodeLatin1(words), "latin1");
}

function encodeSmall(request: Request): Buffer {
  const encoded = Buffer.allocUnsafe(encodedBytesMax(request));
  return encoded.subarray(0, writeRequest(request, encoded, 0));
}

/** Returns the room that writeRequest() needs. */
export const encodedBytesMax = ({ count, starts, ends }: Request): number => {
  let length = PREFIX_BYTES_MAX;
  for (let i = 0; i < count; i++) length += PREFIX_BYTES_MAX + ends[i]! - starts[i]! + 2;
  return length;
};

/** Writes a request without large arguments at `from`. Returns where it ends. Hot: every forwarded command. */
export const writeRequest = (request: Request, target: Buffer, from: number): number => {
  const at = writePrefix(target, from, ASTERISK, request.count);
  return writeArguments(request, 0, request.count, target, at);
};

/** As writeRequest(), but a long request gives up its pages, so it is in memory once. Its arguments must not be read again. */
export const moveRequest = (request: Request, target: Buffer, from: number): number => {
  const { bytes, count, starts, ends } = request;
  if (bytes.length < MOVED_STEP_BYTES) return writeRequest(request, target, from);
  let at = writePrefix(target, from, ASTERISK, count);
  let first = 0;
  for (let last = 0; last < count; last++) {
    if (ends[last]! - starts[first]! < MOVED_STEP_BYTES) continue;
    at = writeArguments(request, first, last + 1, target, at);
    releasePages(bytes.subarray(starts[first]!, ends[last]!));
    first = last + 1;
  }
  return writeArguments(request, first, count, target, at);
};

const writeArguments = (
  { bytes, starts, ends }: Request,
  first: number,
  end: number,
  target: Buffer,
  from: number,
): number => {
  let at = from;
  for (let i = first; i < end; i++) {
    countWork(1);
    const start = starts[i]!;
    const size = ends[i]! - start;
    at = writePrefix(target, at, DOLLAR, size);
    copyFewBytes(bytes, start, start + size, target, at);
    at += size;
    target[at++] = CR;
    target[at++] = LF;
  }
  return at;
};

/** Writes a marker, a number and a line end; where they end. */
const writePrefix = (target: Buffer, start: number, marker: number, value: number): number => {
  let digits = 1;
  for (let rest = value; rest >= 10; rest = (rest / 10) | 0) digits++;
  const end = start + 1 + digits;
  target[start] = marker;
  let rest = value;
  for (let at = end - 1; at > start; at--) {
    target[at] = ZERO + (rest % 10);
    rest = (rest / 10) | 0;
  }
  target[end] = CR;
  target[end + 1] = LF;
  return end + 2;
};

/** Yields the request as RESP. Its arguments are borrowed, so no step copies a long request. */
export function* requestPieces(request: Request): Generator<Uint8Array> {
  yield Buffer.from(`*${request.count}\r\n`);
  for (let index = 0; index < request.count; index++) {
    countWork(1);
    yield Buffer.from(`$${request.byteLength(index)}\r\n`);
    yield* request.pieces(index);
    yield CRLF;
  }
}
