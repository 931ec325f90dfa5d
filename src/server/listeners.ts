/**
 * The listening sockets for RESP. A connection that is admitted gets a session, and its socket's events go there.
 *
 *     accept ─► admission ─► the ring adopts the socket, if there is one ─► SessionFactory of the port ─► client registry
 */
import type { Socket, SocketListener, UnixSocketOptions } from "bun";
import { StartupError } from "../base/errors.ts";
import type { SocketRing } from "../base/ring/socket-ring.ts";
import type { StreamSocket } from "../base/stream-socket.ts";
import type { Config } from "../config/config.ts";
import type { ClientRegistry } from "../execution/client-registry.ts";
import type { Statistics } from "../execution/statistics/statistics.ts";
import type { ConnectionAdmission } from "./admission.ts";
import { keepAliveMsOf, LOOPBACK, listenOnAll, listenOnSocket, type TcpPlace } from "./network.ts";
import type { Session } from "./session.ts";

/** Makes the session of an admitted connection. Each port has its own factory. */
export type SessionFactory = (socket: StreamSocket) => Session;

export interface ListenersOptions {
  readonly config: Config;
  readonly admission: ConnectionAdmission;
  readonly clients: ClientRegistry<Session>;
  readonly statistics: Statistics;
  /** Undefined: the runtime serves the sockets. */
  readonly ring: SocketRing | undefined;
  readonly listen: typeof Bun.listen;
  /** Passes a chunk to its session. Returns true if the session keeps the chunk. */
  onData(session: Session, chunk: Buffer): boolean;
}

export class Listeners {
  readonly #options: ListenersOptions;
  readonly #listeners: SocketListener<Session | undefined>[] = [];
  #isStopped = false;

  constructor(options: ListenersOptions) {
    this.#options = options;
  }

  /** Listens on `port` and `unixsocket`. Throws StartupError if an address cannot be used. */
  listen(makeSession: SessionFactory): void {
    const { config } = this.#options;
    this.listenOnPort(config.get("port"), "port and bind", makeSession);
    const path = config.get("unixsocket");
    const mode = config.get("unixsocketperm");
    if (path !== "")
      this.#listeners.push(
        listenOnSocket(path, mode, (unix) => this.#listenOn({ unix }, makeSession)),
      );
    if (this.#listeners.length === 0 && config.get("http-port") === 0)
      throw new StartupError("there is nowhere to listen: set port and bind, or unixsocket");
  }

  /** Listens on each address of `bind`, unless `port` is 0. Throws a StartupError that names the `directives`. */
  listenOnPort(port: number, directives: string, makeSession: SessionFactory): void {
    if (port === 0) return;
    const tcp = { bind: this.#options.config.get("bind"), port, directives };
    this.#listeners.push(...listenOnAll(tcp, (place) => this.#listenOn(place, makeSession)));
  }

  /** Accepts no more connections. Those that are open stay. */
  stop(): void {
    this.#isStopped = true;
    for (const listener of this.#listeners) listener.stop();
  }

  #listenOn(
    place: TcpPlace | { unix: string },
    makeSession: SessionFactory,
  ): SocketListener<Session | undefined> {
    const { listen, onData } = this.#options;
    const isLocal = "unix" in place;
    const options: Omit<UnixSocketOptions<Session | undefined>, "unix"> = {
      // A client may close its sending side and still read its replies.
      allowHalfOpen: true,
      data: undefined,
      socket: {
        open: (socket) => this.#onOpen(socket as Socket<Session>, isLocal, makeSession),
        data: ({ data: session }, chunk) => {
          if (session !== undefined) onData(session, chunk);
        },
        drain: (socket) => socket.data?.onDrain(),
        end: (socket) => socket.data?.onEnd(),
        close: (socket) => socket.data?.onClose(),
        error: () => undefined,
      },
    };
    return isLocal ? listen({ ...options, ...place }) : listen({ ...options, ...place });
  }

  #onOpen(socket: Socket<Session>, isLocal: boolean, makeSession: SessionFactory): void {
    const { config, admission, clients, statistics, ring, onData } = this.#options;
    statistics.connections++;
    const refusal = admission.refusalOf(isLocal ? LOOPBACK : socket.remoteAddress);
    if (refusal !== undefined || this.#isStopped) {
      statistics.rejectedConnections++;
      socket.end(refusal);
      return;
    }
    socket.setNoDelay(true);
    const keepAliveMs = keepAliveMsOf(config.get("tcp-keepalive"));
    if (keepAliveMs > 0) socket.setKeepAlive(true, keepAliveMs);
    const adopted = ring?.adopt(socket);
    const session = makeSession(adopted ?? socket);
    if (adopted === undefined) socket.data = session;
    adopted?.start({
      onData: (chunk) => onData(session, chunk),
      onDrain: () => session.onDrain(),
      onEnd: () => session.onEnd(),
      onClose: () => session.onClose(),
    });
    clients.add(session);
  }
}
