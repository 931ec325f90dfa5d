/** The memory in which iterators hold their blocks. */
import { copyBytes } from "../../base/bytes/bytes.ts";

const KEPT_MAX = 16;

/** Memory that holds one payload, at offset 0. Grows, never shrinks. */
export class BlockBuffer {
  bytes: Uint8Array;
  words: Uint32Array;

  constructor() {
    const buffer = new ArrayBuffer(8 * 1024);
    this.bytes = new Uint8Array(buffer);
    this.words = new Uint32Array(buffer);
  }

  /** Copies from[start, end) here. */
  set(from: Uint8Array, start: number, end: number): void {
    const bytes = end - start;
    if (bytes > this.bytes.length) {
      const buffer = new ArrayBuffer((bytes * 2 + 7) & ~7);
      this.bytes = new Uint8Array(buffer);
      this.words = new Uint32Array(buffer);
    }
    copyBytes(from, start, end, this.bytes, 0);
  }
}

/** Lends buffers to the iterators of one page of a scan. New ones would cost a third of a short page. */
export class BlockBuffers {
  readonly #buffers: BlockBuffer[] = [];
  #lentCount = 0;

  lend(): BlockBuffer {
    if (this.#lentCount === KEPT_MAX) return new BlockBuffer();
    if (this.#lentCount === this.#buffers.length) this.#buffers.push(new BlockBuffer());
    return this.#buffers[this.#lentCount++]!;
  }

  /** REQUIRES: the iterators so far are not used any more. */
  reclaim(): void {
    this.#lentCount = 0;
  }
}
