/** Asks the kernel whether the peer of a socket has closed it. A reader finds that out only after all the bytes before the end. */
import { FFIType } from "bun:ffi";
import { loadFunctions } from "../c-library.ts";

/** Linux alone has this event. poll() also reports errors and hang-ups, without being asked. */
const POLLRDHUP = 0x2000;

const MSG_TRUNC = 0x20;
const MSG_DONTWAIT = 0x40;
const ALL_BYTES = 1 << 30;

const { i32, i64, u64, ptr } = FFIType;
const load = () =>
  loadFunctions({
    poll: { args: [ptr, u64, i32], returns: i32 },
    recv: { args: [i32, ptr, u64, i32], returns: i64 },
  });
let calls: ReturnType<typeof load> | undefined;

/** Returns true if the peer has closed its sending side or reset the connection. Always false on other systems than Linux. */
export function hasPeerEnded(descriptor: number): boolean {
  if (descriptor < 0 || process.platform !== "linux") return false;
  calls ??= load();
  // struct pollfd, little-endian: the descriptor, then the wanted and the reported events in 16 bits each.
  return calls.poll(Int32Array.of(descriptor, POLLRDHUP), 1, 0) > 0;
}

/**
 * Drops the unread bytes of a TCP peer that has closed its sending side. With unread bytes close() would reset the connection,
 * and the kernel would drop the replies that are still on their way.
 */
export function dropLastBytes(descriptor: number): void {
  if (hasPeerEnded(descriptor)) calls!.recv(descriptor, null, ALL_BYTES, MSG_TRUNC | MSG_DONTWAIT);
}
