/**
 * Tells systemd how this process is, as sd_notify(3) does: a datagram to the Unix socket that NOTIFY_SOCKET names. It has to
 * come from the service's main process, so no helper program can send it.
 */
import { FFIType, ptr } from "bun:ffi";
import { loadFunctions } from "../c-library.ts";

const AF_UNIX = 1;
const SOCK_DGRAM = 2;
const SOCK_CLOEXEC = 0o2000000;
const { i32, u32, i64, u64, ptr: pointer } = FFIType;
const FUNCTIONS = {
  socket: { args: [i32, i32, i32], returns: i32 },
  sendto: { args: [i32, pointer, u64, i32, pointer, u32], returns: i64 },
  close: { args: [i32], returns: i32 },
} as const;

/** struct sockaddr_un. A name that begins with `@` is no file but one of the abstract namespace, which begins with 0. */
function encodeAddress(name: string): Buffer {
  const family = Buffer.alloc(2);
  family.writeUInt16LE(AF_UNIX);
  return Buffer.concat([family, Buffer.from(name.replace(/^@/, "\0"))]);
}

export class ServiceManager {
  readonly #socketName: string;

  /** `socketName`: the value of NOTIFY_SOCKET. */
  constructor(socketName: string) {
    this.#socketName = socketName;
  }

  /** `state`: lines such as `READY=1`. Throws when they cannot be sent. */
  notify(state: string): void {
    const { socket, sendto, close } = loadFunctions(FUNCTIONS);
    const descriptor = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    const message = Buffer.from(state);
    const address = encodeAddress(this.#socketName);
    const sent = sendto(descriptor, ptr(message), message.length, 0, ptr(address), address.length);
    close(descriptor);
    if (Number(sent) !== message.length)
      throw new Error(`nothing takes messages at NOTIFY_SOCKET ${this.#socketName}`);
  }
}
