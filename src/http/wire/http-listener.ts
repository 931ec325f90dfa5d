/**
 * The sockets of the HTTP port. Each connection counts from its accept on, before a TLS handshake and before any request. Without
 * room for a new one, the connection that has waited longest for a request is closed, so idle connections cannot keep a probe
 * out. If all are answering, the new one is closed.
 *
 * node:http gets each connection from here and does not listen itself, so that TLS and a new certificate work as on the other ports.
 * Why not Bun.serve: it accepts without a limit, and reports no connection before its first request.
 */
import type { Socket, TCPSocketListener } from "bun";
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { TlsCredentials } from "../../base/net/tls-credentials.ts";
import { type OpenSocket, RenewedListener } from "../../base/net/tls-listening.ts";
import { listenOnAll, type TcpPlace } from "../../server/ports/network.ts";
import type { HttpRoutes } from "./exchange.ts";
import { HttpConnection, type HttpConnectionHost } from "./http-connection.ts";

/** A connection without traffic is closed after this time. A forwarded command takes less. */
export const IDLE_MS = 60_000;
const SWEEP_MS = 4000;
const LOG_MS = 60_000;

export interface HttpListenerOptions {
  readonly bind: readonly string[];
  readonly port: number;
  /** Undefined: in clear. */
  readonly credentials: TlsCredentials | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly routes: HttpRoutes;
  /** Returns true if the port may have another connection beside `count`. */
  hasRoom(count: number): boolean;
}

type AcceptedSocket = Socket<HttpConnection | undefined>;

export class HttpListener implements HttpConnectionHost {
  readonly clock: Clock;
  readonly routes: HttpRoutes;
  readonly #options: HttpListenerOptions;
  readonly #listeners: readonly (TCPSocketListener<HttpConnection | undefined> | RenewedListener)[];
  readonly #connections = new Set<HttpConnection>();
  /** The connections that answer no request, longest waiting first. */
  readonly #waiting = new Set<HttpConnection>();
  /** Runs while there are connections. */
  #sweep: Timer | undefined = undefined;
  #loggedAtMs = Number.NEGATIVE_INFINITY;

  /** Listens on each address of `bind`. Throws StartupError if one cannot be used. */
  constructor(options: HttpListenerOptions) {
    const { bind, port, credentials, clock, logger } = options;
    this.#options = options;
    this.clock = clock;
    this.routes = options.routes;
    this.#listeners = listenOnAll({ bind, port, directives: "http-port and http-bind" }, (place) =>
      credentials === undefined
        ? this.#listenOn(place)
        : new RenewedListener({ credentials, clock, logger }, (socket) =>
            this.#listenOn(socket ?? place),
          ),
    );
  }

  get port(): number {
    return this.#listeners[0]!.port!;
  }

  get connectionCount(): number {
    return this.#connections.size;
  }

  /** Ends all connections. */
  stop(): void {
    for (const listener of this.#listeners) listener.stop(false);
    for (const connection of [...this.#connections]) connection.destroy();
  }

  onAnswering(connection: HttpConnection, isAnswering: boolean): void {
    if (isAnswering) this.#waiting.delete(connection);
    else this.#waiting.add(connection);
  }

  onClosed(connection: HttpConnection): void {
    this.#connections.delete(connection);
    this.#waiting.delete(connection);
    if (this.#connections.size > 0) return;
    this.#sweep?.cancel();
    this.#sweep = undefined;
  }

  #listenOn(place: TcpPlace | OpenSocket): TCPSocketListener<HttpConnection | undefined> {
    const { credentials } = this.#options;
    return Bun.listen<HttpConnection | undefined>({
      ...(place as TcpPlace),
      ...(credentials && { tls: credentials.forListening("no") }),
      data: undefined,
      socket: {
        open: (socket) => this.#onOpen(socket),
        // With this handler, `open` comes before the handshake.
        ...(credentials && { handshake: () => undefined }),
        data: (socket, chunk) => socket.data?.onData(chunk),
        drain: (socket) => socket.data?.onDrain(),
        close: (socket) => void socket.data?.destroy(),
        error: () => undefined,
      },
    });
  }

  #onOpen(socket: AcceptedSocket): void {
    if (!this.#options.hasRoom(this.#connections.size)) {
      this.#logFull();
      const [oldest] = this.#waiting;
      if (oldest === undefined) {
        socket.terminate();
        return;
      }
      // A reset would discard the end of its last answer, which a slow reader may not have yet.
      oldest.destroy();
    }
    socket.setNoDelay(true);
    const connection = new HttpConnection(socket, this);
    socket.data = connection;
    this.#connections.add(connection);
    this.#waiting.add(connection);
    this.#sweep ??= this.clock.every(SWEEP_MS, () => this.#closeSilent());
  }

  #closeSilent(): void {
    const sinceMs = this.clock.monotonicMs() - IDLE_MS;
    for (const connection of this.#connections)
      if (connection.activeAtMs <= sinceMs) connection.destroy();
  }

  #logFull(): void {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.#loggedAtMs < LOG_MS) return;
    this.#loggedAtMs = nowMs;
    this.#options.logger.warn(
      { connections: this.#connections.size },
      "the HTTP port is full, and closes connections, idle ones first: if they are wanted, raise maxclients and the limit of open files (ulimit -Hn)",
    );
  }
}
