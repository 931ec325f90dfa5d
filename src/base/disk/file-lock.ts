/**
 * flock(2).
 *
 * The lock belongs to the open file, not to the process: opening and closing the file elsewhere leaves it alone, and
 * the kernel ends it when the descriptor is closed, however its process dies. Descriptors are closed on exec, so no
 * child keeps it.
 */
import { FFIType, read } from "bun:ffi";
import { loadFunctions } from "../c-library.ts";

export const LockMode = { SHARED: 1, EXCLUSIVE: 2 } as const;
export type LockMode = (typeof LockMode)[keyof typeof LockMode];

/** Fail instead of waiting. */
const LOCK_NB = 4;
const FLOCK = { args: [FFIType.i32, FFIType.i32], returns: FFIType.i32 } as const;
const ERRNO = { args: [], returns: FFIType.ptr } as const;

interface Library {
  flock(descriptor: number, operation: number): number;
  errno(): number;
  /** The errno of a lock that somebody else has. */
  readonly wouldBlock: number;
}

let library: Library | undefined;

/** Locks the open file `descriptor` if nobody else's lock forbids it; false: one does. Throws when it cannot be locked. */
export function tryLock(descriptor: number, mode: LockMode): boolean {
  library ??= load();
  if (library.flock(descriptor, mode | LOCK_NB) === 0) return true;
  const errno = library.errno();
  if (errno === library.wouldBlock) return false;
  throw new Error(`flock failed with error ${errno}`);
}

function load(): Library {
  if (process.platform === "darwin") {
    const { flock, __error: errno } = loadFunctions({ flock: FLOCK, __error: ERRNO });
    return { flock, errno: () => read.i32(errno()!, 0), wouldBlock: 35 };
  }
  const { flock, __errno_location: errno } = loadFunctions({
    flock: FLOCK,
    __errno_location: ERRNO,
  });
  return { flock, errno: () => read.i32(errno()!, 0), wouldBlock: 11 };
}
