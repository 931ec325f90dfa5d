/**
 * Reuses equal pieces of memory, slabs, for large values in transit. A buffer that has become garbage keeps its memory
 * until the next collection. At hundreds of megabytes a second that is too late.
 *
 * A slab belongs to the code that has taken it until it is given back. After that nothing may refer to it. A slab that
 * is never given back is collected like any other buffer.
 */

export const SLAB_BYTES = 256 * 1024;
/** Shorter buffers are left to the collector: freeing one, and allocating the next, costs some microseconds each. */
const FREED_BYTES_MIN = 64 * 1024;

/** Frees the memory of a buffer at once instead of at the next collection. REQUIRES: nothing uses the buffer any more. */
export function freeBuffer(view: ArrayBufferView): void {
  const memory = view.buffer;
  const isOwn = memory instanceof ArrayBuffer && memory.byteLength === view.byteLength;
  if (isOwn && view.byteLength >= FREED_BYTES_MIN) memory.transfer(0);
}

export class SlabPool {
  readonly #free: Buffer[] = [];
  readonly #keptMax: number;

  /** The pool keeps at most `keptBytes` of unused slabs. */
  constructor(keptBytes: number) {
    this.#keptMax = Math.ceil(keptBytes / SLAB_BYTES);
  }

  take(): Buffer {
    return this.#free.pop() ?? Buffer.allocUnsafeSlow(SLAB_BYTES);
  }

  /** Takes back all of `slabs`, and empties the list. */
  giveAll(slabs: Buffer[]): void {
    for (const slab of slabs) if (this.#free.length < this.#keptMax) this.#free.push(slab);
    slabs.length = 0;
  }
}

/** Writes bytes into slabs, one after the other. */
export class SlabWriter {
  readonly #pool: SlabPool;
  /** The owner of the list gives the slabs back. */
  readonly #slabs: Buffer[];
  /** Views of the written parts of the slabs. A write replaces the last view by a longer one. */
  readonly pieces: Buffer[] = [];
  #slab: Buffer | undefined = undefined;
  #filled = 0;

  constructor(pool: SlabPool, slabs: Buffer[]) {
    this.#pool = pool;
    this.#slabs = slabs;
  }

  write(source: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end; ) {
      if (this.#slab === undefined || this.#filled === SLAB_BYTES) this.#next();
      const count = Math.min(end - at, SLAB_BYTES - this.#filled);
      this.#slab!.set(source.subarray(at, at + count), this.#filled);
      this.#filled += count;
      at += count;
      this.pieces[this.pieces.length - 1] = this.#slab!.subarray(0, this.#filled);
    }
  }

  #next(): void {
    this.#slab = this.#pool.take();
    this.#slabs.push(this.#slab);
    this.#filled = 0;
    this.pieces.push(this.#slab.subarray(0, 0));
  }
}
