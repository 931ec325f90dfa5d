/**
 * Replies appended to one buffer per connection, in RESP2 or RESP3
 * (https://redis.io/docs/latest/develop/reference/protocol-spec/).
 *
 * Hot: a reply costs a few stores into the buffer; no object is made per reply. Buffers come from a pool and
 * go back once their bytes have left, so an idle connection holds none.
 */

import { assert } from "../base/assert.ts";
import { copyFewBytes } from "../base/bytes/bytes.ts";
import {
  giveBuffer,
  POOLED_BYTES,
  POOLED_BYTES_MAX,
  takeBuffer,
} from "../base/memory/buffer-pool.ts";
import { releasePages } from "../base/memory/memory-pages.ts";
import { ObjectPool } from "../base/memory/object-pool.ts";
import { freeBuffer, moveBytes } from "../base/memory/slab-pool.ts";
import { countBytes } from "../base/progress.ts";

/** A longer buffer gets all that the guard admits: memory counts once it is written, and each move holds the reply twice. */
const DOUBLED_BYTES_MAX = 2 * 1024 * 1024;
/** Shorter pieces are copied. */
const PIECE_BYTES_MIN = 16 * 1024;
/** Up to this length a loop copies a text faster than the runtime does. */
const LOOPED_TEXT_MAX = 48;
const NO_BYTES = Buffer.alloc(0);

const CR = 0x0d;
const LF = 0x0a;
const ZERO = 0x30;
/** A marker, a number and CRLF. */
const HEADER_BYTES_MAX = 24;
const INTEGER_MAX = 2 ** 63;
const COLON = 0x3a;
const DOLLAR = 0x24;
const ASTERISK = 0x2a;
const PLUS = 0x2b;
const MINUS = 0x2d;
const UNSAFE_IN_ERRORS = /[\r\n\u0100-\uffff]/;

/** A reply encoded once, for replies that never change: `OK`, error words. */
export const encodeReply = (text: string): Buffer => Buffer.from(text, "latin1");

const OK = encodeReply("+OK\r\n");
const NULL_BULK_2 = encodeReply("$-1\r\n");
const NULL_ARRAY_2 = encodeReply("*-1\r\n");
const NULL_3 = encodeReply("_\r\n");
const TRUE_3 = encodeReply("#t\r\n");
const FALSE_3 = encodeReply("#f\r\n");

/** Bytes that are sent from where they lie, before buffer[at]. */
export interface Piece {
  at: number;
  bytes: Buffer;
  /** A whole reply that comes from elsewhere: "open" until its bytes are there. "none": an ordinary piece. */
  hole: "none" | "open" | "filled";
  /** Memory that only this piece uses: it is freed once the bytes have left, or will not. */
  own?: Buffer | undefined;
  /** If `end` is set, the piece is only bytes[start, end). A filled hole may be such a range. */
  start?: number | undefined;
  end?: number | undefined;
}

export const pieceLength = ({ bytes, start = 0, end = bytes.length }: Piece): number => end - start;

export const freePiece = ({ own }: Piece): void => {
  if (own !== undefined) freeBuffer(own);
};

const freeHoles = new ObjectPool<Piece>();

export const newHole = (at: number): Piece => {
  const hole = freeHoles.take();
  if (hole === undefined)
    return { at, bytes: NO_BYTES, hole: "open", own: undefined, start: 0, end: 0 };
  hole.at = at;
  return hole;
};

/** Called when a piece has left, or has become part of another one. REQUIRES: nothing refers to it any more. */
export const retirePiece = (piece: Piece): void => {
  freePiece(piece);
  if (piece.hole !== "filled") return;
  piece.hole = "open";
  piece.bytes = NO_BYTES;
  piece.own = undefined;
  piece.start = piece.end = 0;
  freeHoles.give(piece);
};

/** Bounds the memory of long replies. */
export interface ReplyGuard {
  /** Whether it is asked for all but the smallest buffers. */
  readonly isStrict?: boolean;
  /**
   * Called before the current reply takes `bytes` more. Returns how many it may take without asking again, at least `bytes`.
   * Throws if it may not grow now.
   */
  admit(bytes: number): number;
}

export class ReplyWriter {
  /** 2 or 3 (HELLO). */
  protocol: 2 | 3 = 2;
  buffer: Buffer = NO_BYTES;
  /** Bytes written so far: buffer[0, length). */
  length = 0;
  /** In order. */
  readonly pieces: Piece[] = [];
  /** Replies that have their place here and are not there yet. */
  openHoles = 0;
  /** The number of calls of openHole(). */
  holeCount = 0;
  /** Bytes that the last batch had, as far as a pooled buffer holds them. */
  #expected = 0;
  /** Asked when the buffer grows beyond the pooled ones, and for pieces. */
  guard: ReplyGuard | undefined = undefined;
  /** Bytes that the guard has admitted and the writer has not taken yet. */
  #admitted = 0;

  /** Bytes written and not sent, pieces included. */
  get pendingBytes(): number {
    return this.length + this.pieceBytes;
  }

  /** The memory of the buffer. A pooled one has been written before; a longer one counts as far as it is used. */
  get residentBytes(): number {
    return this.buffer.length > POOLED_BYTES_MAX ? this.length : this.buffer.length;
  }

  /** Pending bytes that lie outside the buffer. */
  get pieceBytes(): number {
    let bytes = 0;
    if (this.pieces.length === this.openHoles) return 0;
    for (const piece of this.pieces) bytes += pieceLength(piece);
    return bytes;
  }

  /** Room for `count` more bytes. */
  ensure(count: number): void {
    countBytes(count);
    if (this.buffer.length - this.length >= count) return;
    this.#grow(count);
  }

  #grow(count: number): void {
    assert(Number.isFinite(count), "the length of a reply is not finite");
    // A batch is as long as the one before, most of the time: then nothing is copied from one buffer to the next.
    let needed = Math.max(this.length + count, this.#expected);
    if (needed <= POOLED_BYTES_MAX) {
      if (needed > POOLED_BYTES && this.guard?.isStrict === true) {
        needed = this.length + count;
        this.guard.admit(count);
      }
      this.#moveTo(takeBuffer(needed));
      return;
    }
    this.#take(count);
    const wanted = needed > DOUBLED_BYTES_MAX ? Infinity : this.buffer.length * 2 - needed;
    const spare = Math.max(0, Math.min(this.#admitted, wanted));
    this.#admitted -= spare;
    this.#moveTo(Buffer.allocUnsafeSlow(needed + spare));
  }

  #take(bytes: number): void {
    if (bytes > this.#admitted) this.#admitted = this.guard?.admit(bytes) ?? bytes + this.length;
    this.#admitted -= bytes;
  }

  /** Has the guard admit `bytes` beside the reply so far: for a reply of a known least length, or to put one together. */
  expect(bytes: number): void {
    if (bytes > POOLED_BYTES_MAX) this.guard?.admit(bytes);
  }

  #moveTo(buffer: Buffer): void {
    moveBytes(this.buffer, 0, this.length, buffer);
    giveBuffer(this.buffer);
    this.buffer = buffer;
  }

  /** Drops what was written after `length`: a command runs again from its start. */
  truncate(length: number): void {
    this.length = length;
    // The command may have to wait before it runs again.
    this.shrink();
    // A hole at the end belongs to a command before.
    while (this.pieces.length > 0 && this.pieces.at(-1)!.at >= length) {
      if (this.pieces.at(-1)!.hole !== "none") return;
      freePiece(this.pieces.pop()!);
    }
  }

  /** Gives back a buffer that is far longer than the replies in it. */
  shrink(): void {
    const { length } = this;
    this.#admitted = 0;
    if (length === 0) this.#dropBuffer();
    else if (this.buffer.length > 4 * Math.max(length, POOLED_BYTES_MAX))
      this.#moveTo(Buffer.allocUnsafeSlow(Math.max(length, POOLED_BYTES_MAX)));
  }

  #dropBuffer(): void {
    giveBuffer(this.buffer);
    this.buffer = NO_BYTES;
  }

  /** Keeps a place for a whole reply that comes later; fill() ends it. */
  openHole(): Piece {
    const hole = newHole(this.length);
    this.pieces.push(hole);
    this.openHoles++;
    this.holeCount++;
    return hole;
  }

  /** Returns true if nothing has been written after `hole`. */
  endsWith(hole: Piece): boolean {
    return hole.at === this.length && this.pieces[this.pieces.length - 1] === hole;
  }

  /** Opens `count` more holes right after an open one. Returns all of them. */
  divideHole(hole: Piece, count: number): Piece[] {
    const more = Array.from({ length: count }, () => newHole(hole.at));
    const index = this.pieces.indexOf(hole);
    // The connection may have closed.
    if (index >= 0) {
      this.pieces.splice(index + 1, 0, ...more);
      this.openHoles += count;
    }
    return [hole, ...more];
  }

  /** The writer keeps encoded[start, end). */
  fill(hole: Piece, encoded: Buffer, start = 0, end = encoded.length): void {
    hole.bytes = encoded;
    hole.start = start;
    hole.end = end;
    hole.hole = "filled";
    this.openHoles--;
  }

  /** Whether the reply that starts at `start` is an error. */
  isErrorAt(start: number): boolean {
    return this.buffer[start] === MINUS && this.length > start;
  }

  /** The first line of the reply at `start`, without its marker. */
  lineAt(start: number): string {
    const end = this.buffer.indexOf(CR, start);
    return this.buffer.toString("latin1", start + 1, end < 0 ? this.length : end);
  }

  /** Removes the line at `start`, such as the header of an array. */
  removeLine(start: number): void {
    const end = this.buffer.indexOf(LF, start) + 1;
    this.buffer.copyWithin(start, end, this.length);
    this.length -= end - start;
    for (let i = this.pieces.length - 1; i >= 0 && this.pieces[i]!.at >= end; i--)
      this.pieces[i]!.at -= end - start;
  }

  /** Forgets buffer[0, count), which has left through the socket. */
  consume(count: number): void {
    if (count === this.length) {
      this.#expected = Math.min(count, POOLED_BYTES_MAX);
      this.length = this.#admitted = 0;
      this.#dropBuffer();
    } else if (this.length - count > DOUBLED_BYTES_MAX) {
      // Moving the rest after each write would cost the square of its length.
      releasePages(this.buffer.subarray(0, count));
      this.buffer = this.buffer.subarray(count);
      this.length -= count;
    } else {
      this.buffer.copyWithin(0, count, this.length);
      this.length -= count;
      // The next command could fill a long buffer without asking the guard.
      this.shrink();
    }
    for (const piece of this.pieces) piece.at -= count;
  }

  ok(): void {
    this.raw(OK);
  }

  /** Appends an encoded reply, or any bytes. */
  raw(encoded: Buffer): void {
    this.ensure(encoded.length);
    copyFewBytes(encoded, 0, encoded.length, this.buffer, this.length);
    this.length += encoded.length;
  }

  /** As raw(), with one byte per character. */
  rawLatin1(encoded: string): void {
    this.ensure(encoded.length);
    this.length = writeLatin1(this.buffer, this.length, encoded);
  }

  simple(text: string): void {
    this.#line(PLUS, text);
  }

  /**
   * Error reply; `text` starts with its code (ERR, WRONGTYPE …), a byte a character. Nothing in it can break the protocol:
   * line ends become spaces, or go at the end, as in Redis, and what is no byte a question mark.
   */
  error(text: string): void {
    this.#line(MINUS, UNSAFE_IN_ERRORS.test(text) ? safeError(text) : text);
  }

  integer(value: number): void {
    this.#header(COLON, value);
  }

  /** 64-bit integers beyond 2^53 (counters) come as bigint. */
  bigInteger(value: bigint): void {
    const number = Number(value);
    if (Number.isSafeInteger(number)) this.integer(number);
    else this.#line(COLON, value.toString());
  }

  bulk(bytes: Uint8Array, start: number, end: number): void {
    const count = (end - start) >>> 0;
    this.ensure(count + HEADER_BYTES_MAX + 2);
    const { buffer } = this;
    const at = writeHeader(buffer, this.length, DOLLAR, count);
    copyFewBytes(bytes, start, end, buffer, at);
    buffer[at + count] = CR;
    buffer[at + count + 1] = LF;
    this.length = at + count + 2;
  }

  /** A bulk whose bytes come in pieces: large ones are sent from where they lie. The writer keeps them. */
  bulkPieces(pieces: readonly Buffer[]): void {
    this.#header(
      DOLLAR,
      pieces.reduce((sum, piece) => sum + piece.length, 0),
    );
    for (const piece of pieces) this.rawPiece(piece);
    this.crlf();
  }

  /** A bulk of bytes that nobody else uses, or will. */
  bulkOwn(bytes: Buffer): void {
    if (bytes.length < PIECE_BYTES_MIN) {
      this.bulk(bytes, 0, bytes.length);
      return;
    }
    this.#take(bytes.length);
    this.#header(DOLLAR, bytes.length);
    this.pieces.push({ at: this.length, bytes, hole: "none", own: bytes });
    this.crlf();
  }

  /** Appends encoded bytes: long ones are sent from where they lie. The writer keeps them. */
  rawPiece(encoded: Buffer): void {
    if (encoded.length < PIECE_BYTES_MIN) {
      this.raw(encoded);
      return;
    }
    this.pieces.push({ at: this.length, bytes: encoded, hole: "none" });
    this.#admitted -= encoded.length;
    // The guard finds the piece among the others: its memory may have been counted already.
    this.#take(0);
  }

  bulkString(text: string): void {
    if (isAscii(text)) this.bulkLatin1(text);
    else this.bulkBytes(Buffer.from(text, "utf8"));
  }

  /** `text` holds one byte per character. */
  bulkLatin1(text: string): void {
    this.#header(DOLLAR, text.length);
    this.rawLatin1(text);
    this.crlf();
  }

  bulkBytes(bytes: Buffer): void {
    this.bulk(bytes, 0, bytes.length);
  }

  /** Header of a bulk whose `count` bytes and CRLF are appended by the caller. */
  bulkHeader(count: number): void {
    this.#header(DOLLAR, count);
  }

  /** Text for people: a verbatim string in RESP3, a bulk in RESP2 (INFO, CLIENT LIST). */
  verbatim(text: string, format = "txt"): void {
    if (this.protocol === 2) {
      this.bulkString(text);
      return;
    }
    const bytes = Buffer.from(`${format}:${text}`, "utf8");
    this.#line(0x3d, String(bytes.length));
    this.raw(bytes);
    this.crlf();
  }

  /** A double: RESP3 `,1.5`, RESP2 bulk. */
  double(text: string): void {
    if (this.protocol === 3) this.#line(0x2c, text);
    else this.bulkString(text);
  }

  boolean(value: boolean): void {
    if (this.protocol === 3) this.raw(value ? TRUE_3 : FALSE_3);
    else this.integer(value ? 1 : 0);
  }

  array(count: number): void {
    this.#header(ASTERISK, count);
  }

  map(entries: number): void {
    if (this.protocol === 3) this.#header(0x25, entries);
    else this.#header(ASTERISK, entries * 2);
  }

  set(count: number): void {
    this.#header(this.protocol === 3 ? 0x7e : ASTERISK, count);
  }

  push(count: number): void {
    this.#header(this.protocol === 3 ? 0x3e : ASTERISK, count);
  }

  nullBulk(): void {
    this.raw(this.protocol === 3 ? NULL_3 : NULL_BULK_2);
  }

  nullArray(): void {
    this.raw(this.protocol === 3 ? NULL_3 : NULL_ARRAY_2);
  }

  crlf(): void {
    this.ensure(2);
    const at = this.length >>> 0;
    this.buffer[at] = CR;
    this.buffer[at + 1] = LF;
    this.length = at + 2;
  }

  /** marker, decimal, CRLF. */
  #header(marker: number, value: number): void {
    this.ensure(HEADER_BYTES_MAX);
    this.length = writeHeader(this.buffer, this.length, marker, value);
  }

  /** `text` holds one byte per character: arguments echoed in errors keep theirs. */
  #line(marker: number, text: string): void {
    this.ensure(text.length + 3);
    this.buffer[this.length >>> 0] = marker;
    this.length = writeLatin1(this.buffer, this.length + 1, text);
    this.crlf();
  }
}

/** Writes a marker, a number and CRLF at `at`; returns where they end. */
const writeHeader = (buffer: Buffer, at: number, marker: number, value: number): number => {
  const small = value | 0;
  let end = at >>> 0;
  buffer[end++] = marker;
  if (small !== value || small < 0) end = writeDecimal(buffer, end, value) >>> 0;
  else if (small < 10) buffer[end++] = ZERO + small;
  else end = writeDigits(buffer, end, small);
  buffer[end] = CR;
  buffer[end + 1] = LF;
  return end + 2;
};

/** As writeDecimal(), from 10 up to 2^31. Large numbers would make the compiler use doubles for all. */
const writeDigits = (buffer: Buffer, at: number, value: number): number => {
  let end = at + 2;
  for (let rest = value; rest >= 100; rest = (rest / 10) | 0) end++;
  for (let i = end - 1, rest = value; i >= at; i--) {
    const tens = (rest / 10) | 0;
    buffer[i] = ZERO + rest - tens * 10;
    rest = tens;
  }
  return end;
};

/** Writes a byte for each character at `start`; returns where they end. */
const writeLatin1 = (buffer: Buffer, start: number, text: string): number => {
  const at = start >>> 0;
  if (text.length > LOOPED_TEXT_MAX) buffer.write(text, at, "latin1");
  else for (let i = 0; i < text.length; i++) buffer[at + i] = text.charCodeAt(i);
  return at + text.length;
};

const isAscii = (text: string): boolean => {
  if (text.length > LOOPED_TEXT_MAX) return Buffer.byteLength(text) === text.length;
  let bits = 0;
  for (let i = 0; i < text.length; i++) bits |= text.charCodeAt(i);
  return bits < 0x80;
};

const safeError = (text: string): string => {
  let end = text.length;
  // Not by a pattern: it would look for the end from each line end of a client's text.
  while (end > 0 && "\r\n".includes(text[end - 1]!)) end--;
  const line = text.slice(0, end).replace(/[\r\n]/g, " ");
  return line.replace(/[\u0100-\uffff]/g, "?");
};

/** Writes an integer in decimal at `at`; returns the position after it. */
const writeDecimal = (buffer: Buffer, at: number, value: number): number => {
  assert(Math.abs(value) <= INTEGER_MAX, "a number in a reply is not a 64-bit integer");
  let rest = value;
  let position = at;
  if (rest < 0) {
    buffer[position++] = MINUS;
    rest = -rest;
  }
  let digits = 1;
  for (let bound = 10; rest >= bound; bound *= 10) digits++;
  const end = position + digits;
  for (let i = end - 1; i >= position; i--) {
    const quotient = Math.floor(rest / 10);
    buffer[i] = ZERO + (rest - quotient * 10);
    rest = quotient;
  }
  return end;
};
