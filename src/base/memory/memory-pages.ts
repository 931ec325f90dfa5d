/**
 * Has the system supply pages of memory before their first use, so that another thread does not wait for page faults, and
 * gives pages back without a wait for the collectors. Needs Linux, and does nothing elsewhere.
 */
import { FFIType, ptr } from "bun:ffi";
import { readFileSync } from "node:fs";
import { loadFunctions } from "../c-library.ts";

/** Addresses, which all threads share. Unlike a buffer in a message, they keep no memory alive. */
export interface PageRange {
  readonly start: number;
  readonly end: number;
}

const MADV_DONTNEED = 4;
const MADV_POPULATE_WRITE = 23;
/** A multiple of every page size. Other threads cannot map memory during a step. */
const STEP_BYTES = 64 * 1024;

const load = () =>
  loadFunctions({
    madvise: { args: [FFIType.u64, FFIType.u64, FFIType.i32], returns: FFIType.i32 },
    getpagesize: { args: [], returns: FFIType.i32 },
  });
let library: ReturnType<typeof load> | undefined;

export function pagesOf(bytes: Uint8Array): PageRange {
  const start = ptr(bytes);
  return { start, end: start + bytes.length };
}

/** Gives the memory of `bytes` back to the system. Their content is unspecified afterwards. */
export function releasePages(bytes: Uint8Array): void {
  if (process.platform !== "linux" || bytes.length < 2 * STEP_BYTES) return;
  library ??= load();
  const { start, end } = pagesOf(bytes);
  const pageBytes = library.getpagesize();
  const first = Math.ceil(start / pageBytes) * pageBytes;
  library.madvise(first, Math.floor(end / pageBytes) * pageBytes - first, MADV_DONTNEED);
}

let code: PageRange[] = [];

/** Hands the runtime's machine code and constants back to the page cache. A quarter of it has run only at the start, and does not return. */
export function releaseCode(): void {
  if (process.platform !== "linux") return;
  library ??= load();
  if (code.length === 0) code = codeRanges();
  for (const { start, end } of code) library.madvise(start, end - start, MADV_DONTNEED);
}

/** Of the read-only mappings only the file's first is unchanged: the loader has written addresses into the others. */
function codeRanges(): PageRange[] {
  try {
    const lines = readFileSync("/proc/self/maps", "utf8").matchAll(
      /^(\w+)-(\w+) (?:r-xp|r--p 0+) [^/\n]*(.*)/gm,
    );
    return [...lines]
      .filter(([, , , path]) => path === process.execPath)
      .map(([, start, end]) => ({ start: Number(`0x${start}`), end: Number(`0x${end}`) }));
  } catch {
    // There may be no /proc, or no file left to ask with.
    return [];
  }
}

/** Keeps the content, even if another thread writes meanwhile. Harmless if the memory has been freed. Needs Linux 5.14. */
export function touchPages({ start, end }: PageRange): void {
  if (process.platform !== "linux") return;
  library ??= load();
  for (let at = Math.ceil(start / STEP_BYTES) * STEP_BYTES; at < end; at += STEP_BYTES)
    if (library.madvise(at, Math.min(STEP_BYTES, end - at), MADV_POPULATE_WRITE) !== 0) return;
}
