/** Asks the kernel whether it has dropped packets for a socket, as it does while all sockets together have too much input. */
import { FFIType } from "bun:ffi";
import { loadFunctions } from "../c-library.ts";

const SOL_SOCKET = 1;
const SO_MEMINFO = 55;
const SK_MEMINFO_DROPS = 8;

const { i32, ptr } = FFIType;
const load = () => loadFunctions({ getsockopt: { args: [i32, i32, i32, ptr, ptr], returns: i32 } });
let calls: ReturnType<typeof load> | undefined;

/** Always false on other systems than Linux. */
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
