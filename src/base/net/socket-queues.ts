/** Asks the kernel about the queues of a socket. Other systems than Linux give no answers. */
import { FFIType } from "bun:ffi";
import { loadFunctions } from "../c-library.ts";

const SOL_SOCKET = 1;
const SO_MEMINFO = 55;
const SK_MEMINFO_DROPS = 8;
const SIOCOUTQ = 0x5411;
const SIOCINQ = 0x541b;

const { i32, u64, ptr } = FFIType;
const load = () =>
  loadFunctions({
    getsockopt: { args: [i32, i32, i32, ptr, ptr], returns: i32 },
    ioctl: { args: [i32, u64, ptr], returns: i32 },
  });
let calls: ReturnType<typeof load> | undefined;

/** Returns the bytes that the kernel has taken and the peer has not. */
export const unacknowledgedBytes = (descriptor: number): number => queued(descriptor, SIOCOUTQ);
export const unreadBytes = (descriptor: number): number => queued(descriptor, SIOCINQ);

function queued(descriptor: number, queue: number): number {
  if (descriptor < 0 || process.platform !== "linux") return 0;
  calls ??= load();
  const count = new Int32Array(1);
  calls.ioctl(descriptor, queue, count);
  return count[0]!;
}

/** The kernel drops packets while all sockets together have too much input. */
export function hasDroppedPackets(descriptor: number): boolean {
  if (descriptor < 0 || process.platform !== "linux") return false;
  calls ??= load();
  const counters = new Uint32Array(SK_MEMINFO_DROPS + 1);
  calls.getsockopt(
    descriptor,
    SOL_SOCKET,
    SO_MEMINFO,
    counters,
    Uint32Array.of(counters.byteLength),
  );
  return counters[SK_MEMINFO_DROPS]! > 0;
}
