/** A queue of bytes. They are in memory until spill() moves them to the disk. It owns the buffers that it gets. */
import { releasePages } from "../memory/memory-pages.ts";
import { freeBuffer, OLD_FREED_BYTES_MIN } from "../memory/slab-pool.ts";
import { SPILL_BLOCK_BYTES, type SpillBlock, type SpillFile } from "./spill-file.ts";

/** Memory of a buffer besides its bytes. */
const BUFFER_OVERHEAD_BYTES = 256;
/** About a third of a millisecond of work. */
export const SPILL_STEP_BYTES = 256 * 1024;

type Entry = Buffer | SpillBlock;

const isResident = (entry: Entry): entry is Buffer => entry instanceof Uint8Array;
const lengthOf = (entry: Entry): number =>
  isResident(entry) ? entry.length : entry.end - entry.start;

export class ByteSpool {
  /** Undefined: all bytes stay in memory. */
  readonly #file: SpillFile | undefined;
  #entries: Entry[] = [];
  /** So many entries at the front are known to be on the disk. */
  #spilledCount = 0;
  length = 0;
  residentBytes = 0;

  constructor(file: SpillFile | undefined) {
    this.#file = file;
  }

  push(bytes: Buffer): void {
    if (bytes.length > 0) this.#entries.push(this.#count(bytes, 1));
  }

  unshift(parts: readonly Buffer[]): void {
    const added = parts.filter(({ length }) => length > 0).map((part) => this.#count(part, 1));
    this.#entries = [...added, ...this.#entries];
    this.#spilledCount = 0;
  }

  /** Appends a copy of `bytes` on the disk. Returns how many have found room. */
  write(bytes: Buffer): number {
    return this.#writeAt(this.#entries.length, bytes);
  }

  /** Returns some bytes from `offset` on, which are borrowed. May throw a DiskError. REQUIRES: offset < length. */
  peek(offset: number, bytesMax = Number.POSITIVE_INFINITY): Buffer {
    let index = offset === 0 ? 0 : this.#entries.length;
    let start = offset === 0 ? 0 : this.length;
    while (start > offset) start -= lengthOf(this.#entries[--index]!);
    const entry = this.#entries[index]!;
    const from = offset - start;
    const count = Math.min(bytesMax, lengthOf(entry) - from);
    return isResident(entry)
      ? entry.subarray(from, from + count)
      : this.#file!.read(entry, from, count);
  }

  /** Removes the first bytes, and gives them to the caller: a whole buffer or a copy. May throw a DiskError. REQUIRES: length > 0. */
  shift(bytesMax?: number): Buffer {
    const first = this.#entries[0]!;
    const bytes = this.peek(0, bytesMax);
    this.drop(bytes.length);
    if (!isResident(first)) return bytes;
    return bytes.length === first.buffer.byteLength ? first : Buffer.from(bytes);
  }

  /** Removes the first `count` bytes. REQUIRES: peek(0) has returned that many. */
  drop(count: number): void {
    this.#dropAt(0, count);
  }

  /** Moves a step of bytes to the disk. Returns false if none are in memory, or if the disk has no room. */
  spill(): boolean {
    if (this.residentBytes === 0) return false;
    const entries = this.#entries;
    while (!isResident(entries[this.#spilledCount]!)) this.#spilledCount++;
    const entry = entries[this.#spilledCount] as Buffer;
    const step = entry.length <= 2 * SPILL_STEP_BYTES ? entry : entry.subarray(0, SPILL_STEP_BYTES);
    const written = this.#writeAt(this.#spilledCount, step);
    this.#dropAt(entries.indexOf(entry, this.#spilledCount), written);
    if (written < step.length) return false;
    releasePages(step);
    freeBuffer(step, OLD_FREED_BYTES_MIN);
    return true;
  }

  clear(): void {
    for (const entry of this.#entries.splice(0)) if (!isResident(entry)) this.#file!.give(entry);
    this.length = this.residentBytes = this.#spilledCount = 0;
  }

  /** Inserts `bytes` before an entry. Returns how many have found room. */
  #writeAt(index: number, bytes: Buffer): number {
    let written = 0;
    for (let at = index; written < bytes.length;) {
      const last = this.#entries[at - 1];
      const isOpen = last !== undefined && !isResident(last) && last.end < SPILL_BLOCK_BYTES;
      const block = isOpen ? last : this.#file?.take();
      if (block === undefined) break;
      written += this.#appendTo(block, bytes.subarray(written));
      if (block.end === 0) this.#file!.give(block);
      else if (!isOpen) this.#entries.splice(at++, 0, block);
      if (block.end < SPILL_BLOCK_BYTES) break;
    }
    return written;
  }

  #appendTo(block: SpillBlock, bytes: Buffer): number {
    const count = this.#file!.append(block, bytes);
    this.length += count;
    return count;
  }

  #dropAt(index: number, count: number): void {
    const entry = this.#count(this.#entries[index]!, -1);
    if (count < lengthOf(entry)) {
      if (!isResident(entry)) entry.start += count;
      this.#entries[index] = this.#count(isResident(entry) ? entry.subarray(count) : entry, 1);
      return;
    }
    if (!isResident(entry)) this.#file!.give(entry);
    if (index === 0) this.#entries.shift();
    else this.#entries.splice(index, 1);
    if (index < this.#spilledCount) this.#spilledCount--;
  }

  #count(entry: Entry, sign: 1 | -1): Entry {
    this.length += sign * lengthOf(entry);
    if (isResident(entry)) this.residentBytes += sign * (entry.length + BUFFER_OVERHEAD_BYTES);
    return entry;
  }
}
