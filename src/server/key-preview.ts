/**
 * Fetches the memory of the keys that the clients of one turn are about to use. A lookup waits twice for memory, and the
 * processor can wait for many lookups at once. A session does this for its own pipeline; this is for clients without one.
 *
 * It takes the second word of each chunk for a key. A wrong guess costs only time.
 *
 * Hot: once a chunk.
 */
import type { InputPreview } from "../base/net/stream-socket.ts";
import { KeyBatch } from "../store/records/key-batch.ts";

const ASTERISK = 0x2a;
const CR = 0x0d;
const ZERO = 0x30;

export class KeyPreview implements InputPreview {
  readonly #warm: (keys: KeyBatch) => void;
  readonly #keys = new KeyBatch();
  /** Where the line of the last #readLength() ends. */
  #lineEnd = 0;

  constructor(warm: (keys: KeyBatch) => void) {
    this.#warm = warm;
  }

  add(bytes: Uint8Array, start: number, end: number): void {
    const keys = this.#keys;
    if (keys.isFull || bytes[start] !== ASTERISK) return;
    if (this.#readLength(bytes, start, end) < 2) return;
    const nameBytes = this.#readLength(bytes, this.#lineEnd, end);
    if (nameBytes < 0) return;
    const keyBytes = this.#readLength(bytes, this.#lineEnd + nameBytes + 2, end);
    if (keyBytes < 0 || this.#lineEnd + keyBytes > end) return;
    keys.bytes = bytes;
    keys.add(this.#lineEnd, this.#lineEnd + keyBytes);
  }

  finish(): void {
    if (this.#keys.count > 1) this.#warm(this.#keys);
    this.#keys.count = 0;
  }

  /** Reads a line such as `$12` at `at`. Returns −1 unless it has one or two digits. */
  #readLength(bytes: Uint8Array, at: number, end: number): number {
    if (at + 4 > end) return -1;
    const first = bytes[at + 1]! - ZERO;
    const second = bytes[at + 2]! - ZERO;
    if (first < 0 || first > 9) return -1;
    this.#lineEnd = at + 4;
    if (bytes[at + 2] === CR) return first;
    this.#lineEnd = at + 5;
    return second >= 0 && second <= 9 && bytes[at + 3] === CR ? 10 * first + second : -1;
  }
}
