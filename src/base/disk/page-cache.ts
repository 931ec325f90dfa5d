/**
 * Reads that never wait for the disk: preadv2(2) with RWF_NOWAIT, on Linux. overlayfs and tmpfs refuse that flag.
 * There mincore(2) tells whether an ordinary read would wait.
 *
 * Hot: once for each block that the block cache lacks.
 */
import { FFIType, ptr } from "bun:ffi";
import { loadFunctions } from "../c-library.ts";
import { putAddress } from "../ring/io-uring.ts";
import { Errno, lastErrno, systemCalls } from "../ring/system-calls.ts";

/** After ABSENT the kernel has begun to read the bytes. UNKNOWN: nothing was read, and no wait is known. */
export const Cached = { READ: 0, ABSENT: 1, UNKNOWN: 2 } as const;
export type Cached = (typeof Cached)[keyof typeof Cached];

export const RWF_NOWAIT = 8;
const IS_LINUX = process.platform === "linux";
const SYS_PREADV2 = process.arch === "x64" ? 327 : 286;

/** struct iovec */
const vector = new Int32Array(new ArrayBuffer(16));
const vectorAddress = ptr(vector);

const PROT_NONE = 0;
const MAP_SHARED = 1;
const FADV_WILLNEED = 3;
const FADV_DONTNEED = 4;
/** A byte for each page of a read. The longest block has fewer pages. */
const residence = new Uint8Array(new ArrayBuffer(256));

const { i32, i64 } = FFIType;
const load = () =>
  loadFunctions({
    mincore: { args: [i64, i64, FFIType.ptr], returns: i32 },
    munmap: { args: [i64, i64], returns: i32 },
    posix_fadvise: { args: [i32, i64, i64, i32], returns: i32 },
    getpagesize: { args: [], returns: i32 },
  });
let library: ReturnType<typeof load> | undefined;

/**
 * Fills `into` if the page cache has all its bytes. Returns undefined if the file system refuses such reads.
 * REQUIRES: `into` is a view of an ArrayBuffer, so that it does not move.
 */
export const readCached = (
  descriptor: number,
  into: Uint8Array,
  position: number,
): Cached | undefined => {
  if (!IS_LINUX) return Cached.UNKNOWN;
  putAddress(vector, 0, ptr(into));
  vector[2] = into.length;
  const { syscall } = systemCalls();
  const count = syscall(SYS_PREADV2, descriptor, vectorAddress, 1, position, 0, RWF_NOWAIT);
  if (count === into.length) return Cached.READ;
  const errno = count >= 0 ? Errno.EAGAIN : lastErrno();
  if (errno === Errno.EAGAIN) return Cached.ABSENT;
  return errno === Errno.EOPNOTSUPP ? undefined : Cached.UNKNOWN;
};

/** Drops the clean pages of a file from the page cache. */
export const dropCached = (descriptor: number): void => {
  if (!IS_LINUX) return;
  library ??= load();
  library.posix_fadvise(descriptor, 0, 0, FADV_DONTNEED);
};

/** Tells which pages of a file the page cache lacks. The mapping is never accessed, so it takes no memory. */
export class PageResidence {
  readonly #calls: ReturnType<typeof load>;
  readonly #pageBytes: number;
  readonly #descriptor: number;
  readonly #address: number;
  /** 0 if the file cannot be mapped. */
  readonly #mappedBytes: number;

  constructor(descriptor: number, fileBytes: number) {
    library ??= load();
    this.#calls = library;
    this.#pageBytes = library.getpagesize();
    this.#descriptor = descriptor;
    this.#address = Number(
      systemCalls().mmap(null, fileBytes, PROT_NONE, MAP_SHARED, descriptor, 0),
    );
    this.#mappedBytes = this.#address === -1 ? 0 : fileBytes;
  }

  /** Returns ABSENT or UNKNOWN. Some sandboxes report every page as resident, so the caller still has to time its read. */
  probe(position: number, length: number): Cached {
    const start = position - (position % this.#pageBytes);
    const end = position + length;
    const pageCount = Math.ceil((end - start) / this.#pageBytes);
    if (end > this.#mappedBytes || pageCount > residence.length) return Cached.UNKNOWN;
    if (this.#calls.mincore(this.#address + start, end - start, residence) !== 0)
      return Cached.UNKNOWN;
    for (let page = 0; page < pageCount; page++) {
      if ((residence[page]! & 1) !== 0) continue;
      this.#calls.posix_fadvise(this.#descriptor, position, length, FADV_WILLNEED);
      return Cached.ABSENT;
    }
    return Cached.UNKNOWN;
  }

  /** A mapping would keep the blocks of a removed file. */
  close(): void {
    if (this.#mappedBytes > 0) this.#calls.munmap(this.#address, this.#mappedBytes);
  }
}
