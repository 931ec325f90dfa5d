/**
 * Memory for received chunks. Most chunks are not needed after their handler has returned, so the next one of about that
 * length gets the same memory. New memory costs page faults, and is not in the processor's cache.
 *
 * There is one spare for each class of lengths. Each short length is a class, which needs no view. Above that there are four
 * classes for each power of two, so a chunk that is kept wastes at most a quarter. Such a chunk never fills its memory:
 * freeBuffer() then leaves the spare alone.
 *
 * Hot: once a chunk.
 */
import { newSpareList } from "../memory/slab-pool.ts";

const SHORT_BYTES_MAX = 512;

export class ChunkPool {
  readonly #spares = newSpareList<Buffer | undefined>();
  #taken: Buffer | undefined = undefined;
  #takenClass = 0;

  /** Returns a buffer of `length` bytes with any content. The caller may keep it. */
  take(length: number): Buffer {
    if (length <= SHORT_BYTES_MAX) return this.#takeSpare(length, length);
    const shift = 29 - Math.clz32(length);
    // The three highest bits: 4 to 7.
    const quarters = length >>> shift;
    const index = SHORT_BYTES_MAX + 4 * shift + quarters;
    return this.#takeSpare(index, (quarters + 1) << shift).subarray(0, length);
  }

  /** Takes back the buffer of the last take(). REQUIRES: nothing uses it any more. */
  giveBack(): void {
    this.#spares[this.#takenClass] = this.#taken;
  }

  #takeSpare(index: number, bytes: number): Buffer {
    while (this.#spares.length <= index) this.#spares.push(undefined);
    this.#taken = this.#spares[index] ?? Buffer.allocUnsafeSlow(bytes);
    this.#takenClass = index;
    this.#spares[index] = undefined;
    return this.#taken;
  }
}
