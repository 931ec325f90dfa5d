/**
 * Finds where replies end in a stream of RESP2 or RESP3, without decoding them.
 *
 *   *2\r\n $3\r\nabc\r\n :1\r\n │ +OK\r\n │ $5\r\nab            two whole replies, and the start of one
 *
 * What has been looked at is not looked at again: a reply of megabytes in thousands of chunks costs each byte once.
 */
import { unreachable } from "../base/assert.ts";
import { countWork } from "../base/progress.ts";

const LF = 0x0a;
const ZERO = 0x30;
const MINUS = 0x2d;
const NO_MARKER = -1;

/** What the number behind a marker counts. */
const NOTHING = 1;
const BYTES = 2;
const VALUES = 3;
const PAIRS = 4;
const COUNTED = new Uint8Array(256);
for (const [markers, counted] of [
  ["+-:_,#(", NOTHING],
  ["$=!", BYTES],
  ["*~>", VALUES],
  ["%|", PAIRS],
] as const)
  for (const marker of Buffer.from(markers)) COUNTED[marker] = counted;

/** Hot: once for each forwarded command. */
export class ReplyScanner {
  /** The unfinished line: its marker and the number behind it. */
  #marker = NO_MARKER;
  #number = 0;
  #isNegative = false;
  /** Bytes of a bulk, its line end included, that are still to come. */
  #bulkBytes = 0;
  /** Values that the current reply still lacks. */
  #values = 1;

  /** Continues with bytes[start, end). Returns where the current reply ends, or −1 if it needs more bytes. */
  scan(bytes: Uint8Array, start: number, end: number): number {
    let at = start;
    while (at < end) {
      countWork(1);
      at = this.#bulkBytes > 0 ? this.#skipBulk(at, end) : this.#readLine(bytes, at, end);
      if (this.#values > 0) continue;
      this.#values = 1;
      return at;
    }
    return -1;
  }

  /** Forgets the unfinished reply. */
  reset(): void {
    this.#marker = NO_MARKER;
    this.#number = this.#bulkBytes = 0;
    this.#isNegative = false;
    this.#values = 1;
  }

  #skipBulk(at: number, end: number): number {
    const skipped = Math.min(this.#bulkBytes, end - at);
    this.#bulkBytes -= skipped;
    if (this.#bulkBytes === 0) this.#values--;
    return at + skipped;
  }

  #readLine(bytes: Uint8Array, from: number, end: number): number {
    let at = from;
    if (this.#marker === NO_MARKER) this.#marker = bytes[at++]!;
    const isCounted = COUNTED[this.#marker] !== NOTHING;
    for (; at < end; at++) {
      const byte = bytes[at]!;
      if (byte === LF) {
        this.#endLine();
        return at + 1;
      }
      if (byte === MINUS) this.#isNegative = true;
      else if (isCounted && byte >= ZERO) this.#number = this.#number * 10 + byte - ZERO;
    }
    return at;
  }

  #endLine(): void {
    const count = this.#isNegative ? -1 : this.#number;
    const marker = this.#marker;
    const counted = COUNTED[marker];
    this.#marker = NO_MARKER;
    this.#number = 0;
    this.#isNegative = false;
    if (counted === NOTHING || count < 0) this.#values--;
    else if (counted === BYTES) this.#bulkBytes = count + 2;
    else if (counted === VALUES) this.#values += count - 1;
    else if (counted === PAIRS) this.#values += count * 2 - 1;
    else unreachable(`a reply starts with ${JSON.stringify(String.fromCharCode(marker))}`);
  }
}

export class ReplySplitter {
  readonly #onReply: (reply: Buffer) => void;
  readonly #scanner = new ReplyScanner();
  /** Chunks of the unfinished reply. */
  #parts: Buffer[] = [];

  constructor(onReply: (reply: Buffer) => void) {
    this.#onReply = onReply;
  }

  /** Takes `chunk`: replies may be views of it. */
  push(chunk: Buffer): void {
    for (let start = 0; start < chunk.length;) {
      const end = this.#scanner.scan(chunk, start, chunk.length);
      if (end < 0) {
        this.#parts.push(chunk.subarray(start));
        return;
      }
      const last = chunk.subarray(start, end);
      const reply = this.#parts.length === 0 ? last : Buffer.concat([...this.#parts, last]);
      this.#parts = [];
      this.#onReply(reply);
      start = end;
    }
  }
}

/** The elements of a reply that is an array, encoded. */
export function elementsOf(reply: Buffer): Buffer[] {
  const elements: Buffer[] = [];
  const splitter = new ReplySplitter((element) => void elements.push(element));
  splitter.push(reply.subarray(reply.indexOf(LF) + 1));
  return elements;
}

/** The bytes of a reply that is a bulk string. */
export function bulkOf(reply: Buffer): Buffer {
  return reply.subarray(reply.indexOf(LF) + 1, -2);
}
