/**
 * The buffers that the kernel receives into, shared by all sockets: a socket that waits has no memory of its own.
 *
 *   entry of the list, 4 words   0–1 address   2 length   3 number of the buffer (16 bits); in entry 0 also the list's tail
 *
 * Hot: once a chunk.
 */
import { ptr } from "bun:ffi";
import { copyBytes } from "../bytes/bytes.ts";
import type { InputPreview, SocketEvents } from "../net/stream-socket.ts";
import { ChunkPool } from "./chunk-pool.ts";
import { type IoUring, mapMemory, putAddress } from "./io-uring.ts";
import { Errno } from "./system-calls.ts";
import type { Transfers } from "./transfers.ts";

const BUFFER_COUNT = 128;
const BUFFER_BYTES = 8 * 1024;
/** The longest chunk; the same as on the runtime's sockets. */
const CHUNK_BYTES_MAX = 512 * 1024;
/** The sockets that have more than a buffer to read share these bytes, so that a turn stays short … */
const TURN_BYTES = 1024 * 1024;
/** … but each of them gets this many. */
const SHARE_BYTES_MIN = 16 * 1024;
/** Fewer chunks are not worth a preview. */
const PREVIEWED_MIN = 3;

const REGISTER_PBUF_RING = 22;
const REGISTRATION_WORDS = 10;
const CQE_BUFFER = 1;
const ENTRY_WORDS = 4;
const NUMBER_HALF = 6;
const TAIL_HALF = 7;

const offsetOf = (number: number): number => CHUNK_BYTES_MAX + number * BUFFER_BYTES;
const hasMore = (result: number): boolean => result === BUFFER_BYTES || result === -Errno.ENOBUFS;

export class ReceiveBuffers {
  /** The outcome of the last take(): a length, 0 at the end of the stream, or −errno. */
  result = 0;
  preview: InputPreview | undefined = undefined;
  readonly chunks = new ChunkPool();
  readonly #ring: IoUring;
  readonly #transfers: Transfers;
  readonly #entries = new Int32Array(mapMemory(BUFFER_COUNT * ENTRY_WORDS * 4));
  readonly #halves = new Uint16Array(this.#entries.buffer);
  /** Room for one long chunk, and the buffers behind it. */
  readonly #bytes = Buffer.from(mapMemory(offsetOf(BUFFER_COUNT)));
  readonly #address: number = ptr(this.#bytes);
  /** The longest chunk of this turn. */
  #shareBytes = CHUNK_BYTES_MAX;

  constructor(ring: IoUring, transfers: Transfers) {
    this.#ring = ring;
    this.#transfers = transfers;
    const registration = new Int32Array(REGISTRATION_WORDS);
    putAddress(registration, 0, ptr(this.#entries));
    registration[2] = BUFFER_COUNT;
    ring.register(REGISTER_PBUF_RING, registration);
    for (let number = 0; number < BUFFER_COUNT; number++) this.#provide(number);
  }

  /** Looks at the ring's first `count` completions before they are taken. */
  beginTurn(count: number): void {
    const ring = this.#ring;
    const preview = count < PREVIEWED_MIN ? undefined : this.preview;
    let longCount = 0;
    for (let index = 0; index < count; index++) {
      ring.peek(index);
      if (hasMore(ring.result)) longCount++;
      if (preview === undefined || (ring.flags & CQE_BUFFER) === 0) continue;
      const start = offsetOf(ring.flags >>> 16);
      preview.add(this.#bytes, start, start + ring.result);
    }
    preview?.finish();
    const share = (TURN_BYTES / Math.max(1, longCount)) | 0;
    this.#shareBytes = Math.max(SHARE_BYTES_MIN, Math.min(CHUNK_BYTES_MAX, share));
  }

  /**
   * Returns a copy of the bytes of a completed receive, from `chunks`, if there are any. If the buffer is full, or none was
   * free, also reads what else has arrived on `descriptor`; −1 reads nothing more.
   */
  take(
    result: number,
    flags: number,
    descriptor: number,
    events?: SocketEvents,
  ): Buffer | undefined {
    // The kernel fills the buffer again only in the next call of its ring.
    const start = (flags & CQE_BUFFER) === 0 ? 0 : this.#provide(flags >>> 16);
    const length = Math.max(0, result);
    const isReadOn = descriptor >= 0 && hasMore(result);
    const wanted = isReadOn ? (events?.readBytesMax?.() ?? CHUNK_BYTES_MAX) : 0;
    const room = Math.min(this.#shareBytes, wanted) - length;
    const more = room > 0 ? this.#transfers.receive(descriptor, this.#address, room) : 0;
    this.result = isReadOn && length === 0 ? more : result + Math.max(0, more);
    if (this.result <= 0) return undefined;
    const chunk = this.chunks.take(this.result);
    copyBytes(this.#bytes, start, start + length, chunk, 0);
    if (more > 0) copyBytes(this.#bytes, 0, more, chunk, length);
    return chunk;
  }

  /** Returns a chunk of the bytes that have arrived on `descriptor`, if there are any. REQUIRES: it has no receive under way. */
  takeNow(descriptor: number): Buffer | undefined {
    return this.take(-Errno.ENOBUFS, 0, descriptor);
  }

  /** Hands a buffer to the kernel, and returns its offset. */
  #provide(number: number): number {
    const start = offsetOf(number);
    const at = (this.#halves[TAIL_HALF]!++ & (BUFFER_COUNT - 1)) * ENTRY_WORDS;
    putAddress(this.#entries, at, this.#address + start);
    this.#entries[at + 2] = BUFFER_BYTES;
    this.#halves[2 * at + NUMBER_HALF] = number;
    return start;
  }
}
