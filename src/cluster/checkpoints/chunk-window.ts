/**
 * Keeps track of the chunks of several files: which have arrived, which are requested, and which to request next. A few are
 * requested at a time, in order. A chunk that has not come for long is requested again. Pure: the caller sends and writes.
 *
 *     file 0   ███████████▒▒░▒▒·······      █ arrived   ▒ requested   ░ requested and arrived   · not requested
 *     file 1   ·········
 *
 * Invariant: a chunk is requested once, unless it is overdue; it counts once, however often it arrives.
 */
import { assert } from "../../base/assert.ts";

export interface Chunk {
  readonly file: number;
  readonly offset: number;
  readonly length: number;
}

export interface ChunkWindowOptions {
  readonly chunkBytes: number;
  /** The number of chunks that may be requested at a time. */
  readonly chunksMax: number;
  readonly retryMs: number;
}

interface Asked extends Chunk {
  askedMs: number;
}

export class ChunkWindow {
  readonly #options: ChunkWindowOptions;
  readonly #sizes: number[] = [];
  /** Missing bytes of each file. */
  readonly #missing: number[] = [];
  /** The place of the next chunk that was never requested. */
  #file = 0;
  #offset = 0;
  readonly #asked: Asked[] = [];
  /** Bytes that have arrived. */
  doneBytes = 0;

  constructor(options: ChunkWindowOptions) {
    this.#options = options;
  }

  /** Adds a file. REQUIRES: it is not empty. */
  add(bytes: number, isHere = false): void {
    assert(bytes > 0, "a file without content");
    this.#sizes.push(bytes);
    this.#missing.push(isHere ? 0 : bytes);
    if (isHere) this.doneBytes += bytes;
    this.#skipDone();
  }

  #skipDone(): void {
    while (this.isFileDone(this.#file)) this.#file++;
  }

  /** True if all files have arrived completely. */
  get isDone(): boolean {
    return this.#asked.length === 0 && this.#file === this.#sizes.length;
  }

  sizeOf(file: number): number {
    return this.#sizes[file]!;
  }

  isFileDone(file: number): boolean {
    return this.#missing[file] === 0;
  }

  /** Returns the chunks to request now, and notes them as requested. */
  due(nowMs: number): Chunk[] {
    const { chunksMax, retryMs } = this.#options;
    const due: Chunk[] = [];
    for (const asked of this.#asked) {
      if (nowMs - asked.askedMs < retryMs) continue;
      asked.askedMs = nowMs;
      due.push(asked);
    }
    while (this.#asked.length < chunksMax && this.#file < this.#sizes.length) {
      const next = { ...this.#next(), askedMs: nowMs };
      this.#asked.push(next);
      due.push(next);
    }
    return due;
  }

  /** Returns true if these bytes were requested and are new, and notes them as arrived. */
  take(file: number, offset: number, length: number): boolean {
    const at = this.#asked.findIndex((asked) => asked.file === file && asked.offset === offset);
    if (at < 0 || this.#asked[at]!.length !== length) return false;
    this.#asked.splice(at, 1);
    this.#missing[file]! -= length;
    this.doneBytes += length;
    return true;
  }

  #next(): Chunk {
    const file = this.#file;
    const offset = this.#offset;
    const length = Math.min(this.#options.chunkBytes, this.#sizes[file]! - offset);
    this.#offset += length;
    if (this.#offset === this.#sizes[file]) {
      this.#file++;
      this.#offset = 0;
      this.#skipDone();
    }
    return { file, offset, length };
  }
}
