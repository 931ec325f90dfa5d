/** The calls of Linux that the ring and the reads of blocks need. Their numbers and constants are the same on x86-64 and arm64. */
import { FFIType, read } from "bun:ffi";
import { getSystemErrorName } from "node:util";
import { loadFunctions } from "../c-library.ts";

export const Errno = {
  EINTR: 4,
  EAGAIN: 11,
  ENOMEM: 12,
  EBUSY: 16,
  EINVAL: 22,
  ETIME: 62,
  EOPNOTSUPP: 95,
  ENOBUFS: 105,
} as const;

export const O_NONBLOCK = 0x800;
export const O_CLOEXEC = 0x80000;

/** The system has no usable io_uring, or a call that the ring depends on has failed. */
export class RingError extends Error {
  override readonly name = "RingError";
}

const { i32, i64, ptr } = FFIType;

const load = () =>
  loadFunctions({
    // Every argument fills a register or a word of the stack: as i32 its upper half would be garbage.
    syscall: { args: [i64, i64, i64, i64, i64, i64, i64], returns: i32 },
    mmap: { args: [ptr, i64, i32, i32, i32, i64], returns: FFIType.i64_fast },
    fcntl: { args: [i32, i32, i64], returns: i32 },
    setsockopt: { args: [i32, i32, i32, ptr, i32], returns: i32 },
    eventfd: { args: [i32, i32], returns: i32 },
    epoll_create1: { args: [i32], returns: i32 },
    epoll_ctl: { args: [i32, i32, i32, ptr], returns: i32 },
    epoll_wait: { args: [i32, ptr, i32, i32], returns: i32 },
    close: { args: [i32], returns: i32 },
    __errno_location: { args: [], returns: ptr },
  });

export type SystemCalls = ReturnType<typeof load>;

let loaded: SystemCalls | undefined;

export function systemCalls(): SystemCalls {
  if (process.platform !== "linux") throw new RingError("only Linux has io_uring");
  loaded ??= load();
  return loaded;
}

export function lastErrno(): number {
  return read.i32(systemCalls().__errno_location()!, 0);
}

/** Returns the `result` of `call`, or throws RingError if it is negative. */
export function checked(call: string, result: number): number {
  if (result >= 0) return result;
  throw new RingError(`${call} failed with ${getSystemErrorName(-lastErrno())}`);
}
