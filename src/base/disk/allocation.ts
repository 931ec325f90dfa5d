/** Gives a file blocks before they are written, by fallocate(2). */
import { getSystemErrorName } from "node:util";
import { lastErrno, systemCalls } from "../ring/system-calls.ts";

const SYS_FALLOCATE = process.arch === "x64" ? 285 : 47;
const KEEP_SIZE = 1;
/** A signal may end the call, and the runtime may change errno before it is read. */
const TRIES = 2;

/** Returns the name of the error; undefined if the file has the blocks. */
export function allocateBlocks(descriptor: number, start: number, end: number): string | undefined {
  if (process.platform !== "linux") return "ENOSYS";
  const { syscall } = systemCalls();
  let errno = 0;
  for (let tries = 0; tries < TRIES; tries++) {
    if (syscall(SYS_FALLOCATE, descriptor, KEEP_SIZE, start, end - start, 0, 0) === 0)
      return undefined;
    errno = lastErrno();
  }
  return errno > 0 ? getSystemErrorName(-errno) : "EINTR";
}
