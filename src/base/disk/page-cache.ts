/**
 * Reads that never wait for the disk: preadv2(2) with RWF_NOWAIT, on Linux.
 *
 * Hot: once for each block that the block cache lacks.
 */
import { ptr } from "bun:ffi";
import { putAddress } from "../ring/io-uring.ts";
import { Errno, lastErrno, systemCalls } from "../ring/system-calls.ts";

/** After ABSENT the kernel has begun to read the bytes. UNKNOWN: the file system cannot tell, or the read has failed. */
export const Cached = { READ: 0, ABSENT: 1, UNKNOWN: 2 } as const;
export type Cached = (typeof Cached)[keyof typeof Cached];

export const RWF_NOWAIT = 8;
const IS_LINUX = process.platform === "linux";
const SYS_PREADV2 = process.arch === "x64" ? 327 : 286;

/** struct iovec */
const vector = new Int32Array(new ArrayBuffer(16));
const vectorAddress = ptr(vector);

/** Fills `into` if the page cache has all its bytes. REQUIRES: `into` is a view of an ArrayBuffer, so that it does not move. */
export const readCached = (descriptor: number, into: Uint8Array, position: number): Cached => {
  if (!IS_LINUX) return Cached.UNKNOWN;
  putAddress(vector, 0, ptr(into));
  vector[2] = into.length;
  const { syscall } = systemCalls();
  const count = syscall(SYS_PREADV2, descriptor, vectorAddress, 1, position, 0, RWF_NOWAIT);
  if (count === into.length) return Cached.READ;
  return count >= 0 || lastErrno() === Errno.EAGAIN ? Cached.ABSENT : Cached.UNKNOWN;
};
