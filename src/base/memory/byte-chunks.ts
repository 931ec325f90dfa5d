/**
 * Room for many short byte strings that end together, without an object for each: a string is a range of a chunk.
 *
 * A full chunk is left to the strings that are in it, and the collector frees it after the last of them. Hot.
 */
import { freeBuffer } from "./slab-pool.ts";

const CHUNK_BYTES_MIN = 512;
const CHUNK_BYTES_MAX = 64 * 1024;
const NO_BYTES = Buffer.alloc(0);

export class ByteChunks {
  /** The chunk of the last take(). */
  chunk: Buffer = NO_BYTES;
  /** `[chunk]`, for interfaces that take a list of buffers. */
  list: readonly Buffer[] = [NO_BYTES];
  readonly #keptBytesMax: number;
  readonly #chunkBytesMax: number;
  #used = 0;
  /** Bytes in the chunks that have filled up since clear(). */
  #earlierBytes = 0;
  /** Bytes that were in use at the last clear(). */
  #lastBytes = 0;

  /** clear() keeps a chunk of up to `keptBytesMax`. Only a single string gets a chunk beyond `chunkBytesMax`. */
  constructor(keptBytesMax: number, chunkBytesMax = CHUNK_BYTES_MAX) {
    this.#chunkBytesMax = chunkBytesMax;
    this.#keptBytesMax = keptBytesMax;
  }

  /** Takes `count` bytes of `chunk`, which may be a new one. Returns where they start. */
  take(count: number): number {
    if (this.#used + count > this.chunk.length) this.#renew(count);
    const start = this.#used;
    this.#used = start + count;
    return start;
  }

  /** Makes the next chunk long enough for `bytes`, as far as it could be kept. Growing there would take three times the memory. */
  expect(bytes: number): void {
    this.#lastBytes = Math.max(this.#lastBytes, Math.min(bytes, this.#keptBytesMax / 2));
  }

  /** Gives back chunk[end, …). REQUIRES: those bytes are of the last take(). */
  trim(end: number): void {
    this.#used = end;
  }

  /** As trim(), for a string that was given away: a chunk that is too long to keep is left to it. */
  release(end: number): void {
    this.#used = end;
    if (this.chunk.length <= this.#keptBytesMax && this.chunk.length > 0) return;
    this.#used = 0;
    this.#use(NO_BYTES);
  }

  /** REQUIRES: no string is in use any more. */
  clear(mayKeep = true): void {
    this.#lastBytes = this.#earlierBytes + this.#used;
    this.#earlierBytes = this.#used = 0;
    if (mayKeep && this.chunk.length <= this.#keptBytesMax) return;
    if (this.chunk.length > this.#chunkBytesMax) freeBuffer(this.chunk);
    this.#use(NO_BYTES);
  }

  #renew(count: number): void {
    this.#earlierBytes += this.#used;
    this.#used = 0;
    const wanted = Math.max(CHUNK_BYTES_MIN, 2 * this.#earlierBytes, this.#lastBytes + count);
    this.#use(Buffer.allocUnsafeSlow(Math.max(count, Math.min(wanted, this.#chunkBytesMax))));
  }

  #use(chunk: Buffer): void {
    this.chunk = chunk;
    this.list = [chunk];
  }
}
