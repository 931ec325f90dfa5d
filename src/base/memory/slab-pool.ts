/**
 * Reuses equal pieces of memory, slabs, for large values in transit. A buffer that has become garbage keeps its memory
 * until the next collection. At hundreds of megabytes a second that is too late.
 *
 * A slab belongs to the code that has taken it until it is given back. After that nothing may refer to it. A slab that
 * is never given back is collected like any other buffer.
 */
import { releasePages } from "./memory-pages.ts";

export const SLAB_BYTES = 256 * 1024;
/** Shorter buffers are left to the collector: freeing one, and allocating the next, costs some microseconds each. */
const FREED_BYTES_MIN = 64 * 1024;
/** The same for buffers of requests that have waited. Only a full collection would free them, and thousands of clients may have one. */
export const OLD_FREED_BYTES_MIN = 4096;
/** The allocator keeps freed memory for a while, and seldom finds a use for so long a range. */
const RELEASED_BYTES_MIN = 2 << 20;

/** Frees the memory of a buffer at once instead of at the next collection. REQUIRES: nothing uses the buffer any more. */
export function freeBuffer(view: ArrayBufferView, bytesMin = FREED_BYTES_MIN): void {
  // Reading `buffer` of a short view allocates one.
  if (view.byteLength < bytesMin) return;
  const memory = view.buffer;
  const isOwn = memory instanceof ArrayBuffer && memory.byteLength === view.byteLength;
  if (!isOwn) return;
  if (view.byteLength >= RELEASED_BYTES_MIN) releasePages(new Uint8Array(memory));
  memory.transfer(0);
}

/** Copies source[start, end) to the start of `target`. Long sources give up their pages as they go, so the bytes are in memory once. */
export function moveBytes(source: Buffer, start: number, end: number, target: Buffer): void {
  for (let at = start; at < end; at += RELEASED_BYTES_MIN) {
    const stepEnd = Math.min(end, at + RELEASED_BYTES_MIN);
    source.copy(target, at - start, at, stepEnd);
    if (stepEnd < end) releasePages(source.subarray(at, stepEnd));
  }
}

const spareLists: (Buffer | undefined)[][] = [];

/** Returns a list for unused buffers, which freeSpares() may empty at any time. It lives as long as the process. */
export function newSpareList<T extends Buffer | undefined = Buffer>(): T[] {
  const list: T[] = [];
  spareLists.push(list);
  return list;
}

export function freeSpares(): void {
  for (const list of spareLists)
    for (const spare of list.splice(0))
      if (spare !== undefined) freeBuffer(spare, OLD_FREED_BYTES_MIN);
}

export class SlabPool {
  readonly #free: Buffer[] = [];
  #keptMax = 0;

  constructor(keptBytes: number) {
    this.keep(keptBytes);
  }

  /** The pool keeps at most `bytes` of unused slabs. */
  keep(bytes: number): void {
    this.#keptMax = Math.ceil(bytes / SLAB_BYTES);
    this.giveAll(this.#free.splice(this.#keptMax));
  }

  take(): Buffer {
    return this.#free.pop() ?? Buffer.allocUnsafeSlow(SLAB_BYTES);
  }

  /** Takes back all of `slabs`, and empties the list. */
  giveAll(slabs: Buffer[]): void {
    for (const slab of slabs) {
      if (this.#free.length < this.#keptMax) this.#free.push(slab);
      else {
        releasePages(slab);
        freeBuffer(slab);
      }
    }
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
    for (let at = start; at < end;) {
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
