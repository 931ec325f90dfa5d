/**
 * Memory that a nameless file backs for a while. It keeps its address and content for all threads, but evict() hands its pages to
 * the page cache, which the kernel can reclaim. They return when they are touched. Needs Linux.
 */
import { FFIType } from "bun:ffi";
import { closeSync, openSync, unlinkSync, writeFileSync } from "node:fs";
import { assert } from "../assert.ts";
import { loadFunctions } from "../c-library.ts";
import { collectAll } from "./garbage-collector.ts";
import { pagesOf, releaseCode, releasePages } from "./memory-pages.ts";

const PROT_READ_WRITE = 3;
const MAP_SHARED = 0x01;
const MAP_PRIVATE_ANONYMOUS = 0x22;
const MAP_FIXED = 0x10;
/** A multiple of every page size. */
const ALIGNMENT_BYTES = 64 * 1024;

const { i32, u64 } = FFIType;
const load = () =>
  loadFunctions({
    mmap: { args: [u64, u64, i32, i32, i32, u64], returns: FFIType.i64_fast },
    munmap: { args: [u64, u64], returns: i32 },
  });
let library: ReturnType<typeof load> | undefined;

/** The allocator must not get memory back that a file still backs. */
const swapped = new Set<SwappedMemory>();

function mapAt(pages: Uint8Array, flags: number, descriptor: number): boolean {
  library ??= load();
  const { start } = pagesOf(pages);
  const fixed = flags | MAP_FIXED;
  return Number(library.mmap(start, pages.length, PROT_READ_WRITE, fixed, descriptor, 0)) === start;
}

/** Some file systems have no shared mappings. A failed mapAt() may already have dropped the memory. */
function canMap(descriptor: number): boolean {
  library ??= load();
  const address = library.mmap(0, ALIGNMENT_BYTES, PROT_READ_WRITE, MAP_SHARED, descriptor, 0);
  return Number(address) !== -1 && library.munmap(address, ALIGNMENT_BYTES) === 0;
}

export class SwappedMemory {
  readonly #pages: Uint8Array;

  private constructor(pages: Uint8Array) {
    this.#pages = pages;
    swapped.add(this);
  }

  /** Returns undefined if the system or the disk refuses. REQUIRES: no other thread writes to `bytes`. */
  static begin(bytes: Uint8Array, directory: string): SwappedMemory | undefined {
    if (process.platform !== "linux") return undefined;
    const { start, end } = pagesOf(bytes);
    const first = Math.ceil(start / ALIGNMENT_BYTES) * ALIGNMENT_BYTES - start;
    const pages = bytes.subarray(first, bytes.length - (end % ALIGNMENT_BYTES));
    const path = `${directory}/swap.tmp`;
    let descriptor: number | undefined;
    try {
      descriptor = openSync(path, "w+", 0o600);
      unlinkSync(path);
      // Unused pages are written too: a later store into a hole could find the disk full.
      writeFileSync(descriptor, pages);
      if (!canMap(descriptor)) return undefined;
      assert(mapAt(pages, MAP_SHARED, descriptor), "a file cannot take the place of memory");
      return new SwappedMemory(pages);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).syscall === undefined) throw error;
      return undefined;
    } finally {
      if (descriptor !== undefined) closeSync(descriptor);
    }
  }

  get byteLength(): number {
    return this.#pages.length;
  }

  evict(): void {
    releasePages(this.#pages);
  }

  /** Called before all pages are touched: frees the garbage and the machine code that have taken their room. */
  prepareReturn(): void {
    collectAll(true);
    releaseCode();
  }

  /** Deletes the file. The content of the memory is unspecified afterwards. */
  end(): void {
    assert(mapAt(this.#pages, MAP_PRIVATE_ANONYMOUS, -1), "memory cannot take the place of a file");
    swapped.delete(this);
  }
}
