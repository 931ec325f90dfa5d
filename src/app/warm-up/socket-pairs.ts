/** Connections within this process, which no other one can reach. They are real sockets, so they run the same code as those of a port. */
import { FFIType } from "bun:ffi";
import type { Socket, SocketHandler } from "bun";
import { loadFunctions } from "../../base/c-library.ts";
import type { Clock } from "../../base/clock.ts";
import type { HostConnection } from "../../base/net/connect-host.ts";
import type { PeerNetwork } from "../../cluster/transport/socket-transport.ts";

const AF_UNIX = 1;
/** SOCK_STREAM, SOCK_NONBLOCK and SOCK_CLOEXEC. */
const SOCKET_TYPE = 0x80801;

/** The runtime's types lack this form of connect(). */
function socketOf<Data>(fd: number, socket: SocketHandler<Data>): Promise<Socket<Data>> {
  return Bun.connect({ fd, socket } as unknown as Bun.UnixSocketOptions<Data>);
}

export class SocketPairs implements PeerNetwork {
  readonly #calls = loadFunctions({
    socketpair: {
      args: [FFIType.i32, FFIType.i32, FFIType.i32, FFIType.ptr],
      returns: FFIType.i32,
    },
  });
  /** A port is only a key of this map. */
  readonly #listeners = new Map<number, SocketHandler<unknown>>();

  /** Returns the client's end. */
  async join<Own, Other>(
    client: SocketHandler<Own>,
    server: SocketHandler<Other>,
  ): Promise<Socket<Own>> {
    const ends = new Int32Array(2);
    if (this.#calls.socketpair(AF_UNIX, SOCKET_TYPE, 0, ends) !== 0)
      throw new Error("cannot create a pair of sockets");
    await socketOf(ends[1]!, server);
    return await socketOf(ends[0]!, client);
  }

  listen<Data>({ port, socket }: Bun.TCPSocketListenOptions<Data>) {
    this.#listeners.set(port, socket as SocketHandler<unknown>);
    return { port, stop: () => void this.#listeners.delete(port) };
  }

  async connect<Data>(_: Clock, { port, socket }: HostConnection<Data>): Promise<Socket<Data>> {
    const server = this.#listeners.get(port);
    if (server === undefined) throw new Error("the scratch node has stopped");
    return await this.join(socket, server);
  }
}
