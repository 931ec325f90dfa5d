/** Finds the end of a request that is still arriving, and keeps nothing of it. It reads only the lines with the lengths. */

const CR = 0x0d;
const DOLLAR = 0x24;
const ZERO = 0x30;

export interface ArrivedBytes {
  readonly length: number;
  /** Returns at least one byte from `offset` on. */
  peek(offset: number): Buffer;
}

export class RequestEnd {
  /** The next byte to read. The request has at least so many. */
  offset: number;
  #argumentsLeft: number;
  /** The length as far as its digits have come; −1 before its marker. */
  #bulkBytes = -1;

  /** The line of the first of `argumentsLeft` begins at `offset` of the request. */
  constructor(offset: number, argumentsLeft: number) {
    this.offset = offset;
    this.#argumentsLeft = argumentsLeft;
  }

  /** Returns true if a parser needs no more than `arrived`: the request is whole, malformed, or longer than `bytesMax`. */
  isWithin(arrived: ArrivedBytes, bytesMax: number): boolean {
    while (this.#argumentsLeft > 0 && this.offset < arrived.length)
      if (!this.#scan(arrived.peek(this.offset), bytesMax)) return true;
    return this.offset > bytesMax || (this.#argumentsLeft === 0 && this.offset <= arrived.length);
  }

  /** Returns false at a line that the parser will refuse. */
  #scan(bytes: Buffer, bytesMax: number): boolean {
    let at = 0;
    while (at < bytes.length && this.#argumentsLeft > 0) {
      const byte = bytes[at++]!;
      if (this.#bulkBytes < 0) {
        if (byte !== DOLLAR) return false;
        this.#bulkBytes = 0;
      } else if (byte === CR) {
        at += 1 + this.#bulkBytes + 2;
        this.#bulkBytes = -1;
        this.#argumentsLeft--;
      } else {
        this.#bulkBytes = 10 * this.#bulkBytes + byte - ZERO;
        if (byte < ZERO || byte > ZERO + 9 || this.#bulkBytes > bytesMax) return false;
      }
    }
    this.offset += at;
    return true;
  }
}
