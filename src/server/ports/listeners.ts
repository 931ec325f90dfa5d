/**
 * The listening sockets for RESP. A connection that is admitted gets a session, and its socket's events go there.
 *
 *     accept ─► admission ─► the ring adopts the socket, if there is one ─► SessionFactory of the port ─► client registry
 *
 * A connection to `tls-port` comes here after its handshake (tls-listener.ts), and the ring never adopts it.
 */
import type { Socket, SocketHandler, SocketListener, UnixSocketOptions } from "bun";
import type { Clock } from "../../base/clock.ts";
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import type { SocketEvents, StreamSocket } from "../../base/net/stream-socket.ts";
import type { TlsCredentials } from "../../base/net/tls-credentials.ts";
import type { SocketRing } from "../../base/ring/socket-ring.ts";
import type { Config } from "../../config/config.ts";
import type { Users } from "../../execution/access/users.ts";
import type { ClientRegistry } from "../../execution/clients/client-registry.ts";
import type { Statistics } from "../../execution/statistics/statistics.ts";
import type { Session } from "../session/session.ts";
import type { ConnectionAdmission } from "./admission.ts";
import { LOOPBACK, listenOnAll, listenOnSocket, type TcpPlace, tuneSocket } from "./network.ts";
import { TlsListener } from "./tls-listener.ts";
import type { TlsSocket } from "./tls-socket.ts";

/** Makes the session of an admitted connection. Each port has its own factory. */
export type SessionFactory = (socket: StreamSocket) => Session;

export interface ListenersOptions {
  readonly config: Config;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Undefined: nothing uses TLS. */
  readonly tls: TlsCredentials | undefined;
  readonly users: Pick<Users, "logInByCertificate">;
  readonly admission: ConnectionAdmission;
  readonly clients: ClientRegistry<Session>;
  readonly statistics: Statistics;
  /** Undefined: the runtime serves the sockets. */
  readonly ring: SocketRing | undefined;
  readonly listen: typeof Bun.listen;
  /** Passes a chunk to its session. Returns true if the session keeps the chunk. */
  onData(session: Session, chunk: Buffer): boolean;
}

/** One object for each connection, where closures would be seven. */
class SessionEvents implements SocketEvents {
  readonly #session: Session;
  readonly #pass: ListenersOptions["onData"];

  constructor(session: Session, pass: ListenersOptions["onData"]) {
    this.#session = session;
    this.#pass = pass;
  }

  onData(chunk: Buffer): boolean {
    return this.#pass(this.#session, chunk);
  }

  readBytesMax(): number {
    return this.#session.memory.readBytesMax;
  }

  onDrain(): void {
    this.#session.onDrain();
  }

  onEnd(): void {
    this.#session.closer.onEnd();
  }

  onClose(): void {
    this.#session.closer.onClose();
  }
}

export class Listeners {
  readonly #options: ListenersOptions;
  readonly #listeners: SocketListener<Session | undefined>[] = [];
  #tlsListener: TlsListener | undefined = undefined;
  #isStopped = false;

  constructor(options: ListenersOptions) {
    this.#options = options;
  }

  /** Listens on `port`, `tls-port` and `unixsocket`. Throws StartupError if an address cannot be used. */
  listen(makeSession: SessionFactory): void {
    const { config } = this.#options;
    this.listenOnPort(config.get("port"), "port and bind", makeSession);
    this.#tlsListener = this.#listenWithTls(makeSession);
    const path = config.get("unixsocket");
    const mode = config.get("unixsocketperm");
    if (path !== "")
      this.#listeners.push(
        listenOnSocket(path, mode, (unix) => this.#listenOn({ unix }, makeSession)),
      );
    const isListening = this.#listeners.length > 0 || this.#tlsListener !== undefined;
    if (!isListening && config.get("http-port") === 0)
      throw new StartupError("there is nowhere to listen: set port and bind, or unixsocket");
  }

  /** Listens on each address of `bind`, unless `port` is 0. Throws a StartupError that names the `directives`. */
  listenOnPort(port: number, directives: string, makeSession: SessionFactory): void {
    if (port === 0) return;
    const tcp = { bind: this.#options.config.get("bind"), port, directives };
    this.#listeners.push(...listenOnAll(tcp, (place) => this.#listenOn(place, makeSession)));
  }

  /** Returns the handler for the sockets of a port without TLS. */
  handlerOf(isLocal: boolean, makeSession: SessionFactory): SocketHandler<Session | undefined> {
    const { onData } = this.#options;
    return {
      open: (socket) => this.#onOpen(socket as Socket<Session>, isLocal, makeSession),
      data: ({ data: session }, chunk) => {
        if (session !== undefined && !onData(session, chunk)) freeBuffer(chunk);
      },
      drain: (socket) => socket.data?.onDrain(),
      end: (socket) => socket.data?.closer.onEnd(),
      close: (socket) => socket.data?.closer.onClose(),
      error: () => undefined,
    };
  }

  /** Accepts no more connections. Those that are open stay. */
  stop(): void {
    this.#isStopped = true;
    for (const listener of this.#listeners) listener.stop();
    this.#tlsListener?.stop();
  }

  #listenWithTls(makeSession: SessionFactory): TlsListener | undefined {
    const { config, clock, logger, tls, admission } = this.#options;
    const port = config.get("tls-port");
    if (port === 0) return undefined;
    if (port === config.get("port"))
      throw new StartupError(`port and tls-port are both ${port}: set port 0 to serve TLS only`);
    return new TlsListener({
      config,
      clock,
      logger,
      port,
      credentials: tls!,
      directives: "tls-port and bind",
      takePlace: () => admission.beginHandshake(),
      returnPlace: () => admission.endHandshake(),
      onSecure: (socket) => this.#onSecure(socket, makeSession),
    });
  }

  #listenOn(
    place: TcpPlace | { unix: string },
    makeSession: SessionFactory,
  ): SocketListener<Session | undefined> {
    const { listen } = this.#options;
    const isLocal = "unix" in place;
    const options: Omit<UnixSocketOptions<Session | undefined>, "unix"> = {
      // A client may close its sending side and still read its replies.
      allowHalfOpen: true,
      data: undefined,
      socket: this.handlerOf(isLocal, makeSession),
    };
    return isLocal ? listen({ ...options, ...place }) : listen({ ...options, ...place });
  }

  #onOpen(socket: Socket<Session>, isLocal: boolean, makeSession: SessionFactory): void {
    const { config, clients, ring } = this.#options;
    if (!this.#admit(isLocal ? LOOPBACK : socket.remoteAddress, (reply) => socket.end(reply)))
      return;
    tuneSocket(socket, config.get("tcp-keepalive"));
    const adopted = ring?.adopt(socket);
    const session = makeSession(adopted ?? socket);
    if (adopted === undefined) socket.data = session;
    adopted?.start(new SessionEvents(session, this.#options.onData));
    clients.add(session);
  }

  #onSecure(socket: TlsSocket, makeSession: SessionFactory): SocketEvents | undefined {
    const { config, clients, users } = this.#options;
    if (!this.#admit(socket.remoteAddress, (reply) => socket.refuse(reply))) return undefined;
    const session = makeSession(socket);
    session.isOnTls = true;
    const field = config.get("tls-auth-clients-user");
    for (const name of field === "off" ? [] : socket.verifiedNames(field))
      if (users.logInByCertificate(session, name)) break;
    clients.add(session);
    return new SessionEvents(session, this.#options.onData);
  }

  /** Returns false if it has called `refuse`. */
  #admit(remoteAddress: string, refuse: (reply: Buffer | undefined) => void): boolean {
    const { admission, statistics } = this.#options;
    statistics.connections++;
    const refusal = admission.refusalOf(remoteAddress);
    if (refusal === undefined && !this.#isStopped) return true;
    statistics.rejectedConnections++;
    refuse(refusal);
    return false;
  }
}
