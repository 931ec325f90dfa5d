/**
 * The buffers that the kernel receives into, shared by all sockets: a socket that waits has no memory of its own.
 *
 *   entry of the list, 4 words   0–1 address   2 length   3 number of the buffer (16 bits); in entry 0 also the list's tail
 *
 * Hot: once a chunk.
 */
import { ptr } from "bun:ffi";
import { type IoUring, mapMemory, putAddress } from "./io-uring.ts";
import { Errno } from "./system-calls.ts";
import type { Transfers } from "./transfers.ts";

const BUFFER_COUNT = 128;
const BUFFER_BYTES = 8 * 1024;
/** The longest chunk; the same as on the runtime's sockets. */
const CHUNK_BYTES_MAX = 512 * 1024;

const REGISTER_PBUF_RING = 22;
const REGISTRATION_WORDS = 10;
const CQE_BUFFER = 1;
const ENTRY_WORDS = 4;
const NUMBER_HALF = 6;
const TAIL_HALF = 7;

export class ReceiveBuffers {
  /** The outcome of the last take(): a length, 0 at the end of the stream, or −errno. */
  result = 0;
  readonly #transfers: Transfers;
  readonly #entries = new Int32Array(mapMemory(BUFFER_COUNT * ENTRY_WORDS * 4));
  readonly #halves = new Uint16Array(this.#entries.buffer);
  /** Room for one long chunk, and the buffers behind it. */
  readonly #bytes = Buffer.from(mapMemory(CHUNK_BYTES_MAX + BUFFER_COUNT * BUFFER_BYTES));
  readonly #address: number = ptr(this.#bytes);

  constructor(ring: IoUring, transfers: Transfers) {
    this.#transfers = transfers;
    const registration = new Int32Array(REGISTRATION_WORDS);
    putAddress(registration, 0, ptr(this.#entries));
    registration[2] = BUFFER_COUNT;
    ring.register(REGISTER_PBUF_RING, registration);
    for (let number = 0; number < BUFFER_COUNT; number++) this.#provide(number);
  }

  /**
   * Returns a copy of the bytes of a completed receive, if there are any. If the buffer is full, or none was free, also
   * reads what else has arrived on `descriptor`; −1 reads nothing more.
   */
  take(result: number, flags: number, descriptor: number): Buffer | undefined {
    // The kernel fills the buffer again only in the next call of its ring.
    let start = (flags & CQE_BUFFER) === 0 ? 0 : this.#provide(flags >>> 16);
    this.result = result;
    if (descriptor >= 0 && (result === BUFFER_BYTES || result === -Errno.ENOBUFS)) {
      this.result = this.#readOn(descriptor, start, Math.max(0, result));
      start = 0;
    }
    if (this.result <= 0) return undefined;
    const chunk = Buffer.allocUnsafeSlow(this.result);
    this.#bytes.copy(chunk, 0, start, start + this.result);
    return chunk;
  }

  /** Makes the long chunk of `length` bytes from `start` and those in the socket. */
  #readOn(descriptor: number, start: number, length: number): number {
    this.#bytes.copyWithin(0, start, start + length);
    const room = CHUNK_BYTES_MAX - length;
    const more = this.#transfers.receive(descriptor, this.#address + length, room);
    return length === 0 ? more : length + Math.max(0, more);
  }

  /** Hands a buffer to the kernel, and returns its offset. */
  #provide(number: number): number {
    const start = CHUNK_BYTES_MAX + number * BUFFER_BYTES;
    const at = (this.#halves[TAIL_HALF]!++ & (BUFFER_COUNT - 1)) * ENTRY_WORDS;
    putAddress(this.#entries, at, this.#address + start);
    this.#entries[at + 2] = BUFFER_BYTES;
    this.#halves[2 * at + NUMBER_HALF] = number;
    return start;
  }
}
