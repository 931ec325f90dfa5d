/**
 * The Sentinel port: it listens on the addresses of `bind`, admits connections, bounds their memory, and sends them events.
 *
 * It is not the port for data: clients take the kind of server from INFO and HELLO, and `default` has a password of its own.
 */

import type { Socket, SocketListener } from "bun";
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { SocketEvents, StreamSocket } from "../../base/net/stream-socket.ts";
import type { TlsCredentials } from "../../base/net/tls-credentials.ts";
import { redisVersion } from "../../base/redis-version.ts";
import { acceptedSecrets } from "../../base/secrets.ts";
import type { Config } from "../../config/config.ts";
import type { SentinelFollowers } from "../../execution/shown-role.ts";
import type { CommandNames } from "../../execution/table/command-names.ts";
import { type ConnectionAdmission, MAX_CLIENTS_REPLY } from "../ports/admission.ts";
import { clientTermsOf, TERMS_TEXT } from "../ports/client-terms.ts";
import { isLoopback, listenOnAll, type TcpPlace, tuneSocket } from "../ports/network.ts";
import { TlsListener } from "../ports/tls-listener.ts";
import type { TlsSocket } from "../ports/tls-socket.ts";
import { CLUSTER_FAILOVER, type SentinelService } from "./sentinel-client.ts";
import { SentinelSession, type SentinelSessionHost } from "./sentinel-session.ts";
import type { SentinelEvent } from "./sentinel-view.ts";

/** Memory for all connections together. One of a client library holds about a kilobyte, or nothing. */
const HELD_BYTES_MAX = 16 * 1024 * 1024;
const PROTECTED_REPLY = Buffer.from(
  "-DENIED dkv is running in protected mode because protected mode is enabled and no password is set for the Sentinel port. " +
    "In this mode connections are only accepted from the loopback interface. " +
    "If you want to connect from external computers, set sentinel-password, or turn protected mode off with protected-mode no.\r\n",
);
const HIDDEN_FAILOVER =
  "DENIED rename-command hides CLUSTER FAILOVER: send it to a replica under its new name, or remove that line";

export interface SentinelPortOptions
  extends Pick<SentinelService, "nodeId" | "users" | "monitored" | "failOver"> {
  readonly config: Config;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly followers: SentinelFollowers;
  readonly commandNames: Pick<CommandNames, "hasOwnName">;
  /** Needed for `sentinel-tls yes`. */
  readonly tls?: TlsCredentials | undefined;
  /** Shares the files for connections with the port for data. */
  readonly admission: Pick<ConnectionAdmission, "takeFile" | "returnFile">;
}

export class SentinelPort {
  readonly #options: SentinelPortOptions;
  readonly #host: SentinelSessionHost;
  readonly #listeners: readonly { stop(closesConnections: boolean): void }[];
  /** All sessions, with the bytes that each held when it was last counted. */
  readonly #sessions = new Map<SentinelSession, number>();
  #heldBytes = 0;
  /** Connections that have a file, but no session yet. */
  #handshakes = 0;
  #nextId = 1;

  /** Throws StartupError if an address cannot be used. */
  constructor(options: SentinelPortOptions) {
    this.#options = options;
    const { config, clock, logger } = options;
    this.#host = {
      service: this.#service(),
      clock,
      followers: options.followers,
      onHeld: (session) => this.#count(session),
      onClosed: (session) => this.#forget(session),
      onError: (error) => logger.error({ error }, "client closed after an internal error"),
    };
    const tcp = {
      bind: config.get("bind"),
      port: config.get("sentinel-port"),
      directives: "sentinel-port and bind",
    };
    this.#listeners = config.get("sentinel-tls")
      ? [this.#listenWithTls(tcp)]
      : listenOnAll(tcp, (place) => this.#listenOn(place));
  }

  publish(event: SentinelEvent): void {
    for (const session of this.#sessions.keys()) session.send(event);
  }

  /** Closes idle connections of changed users. A subscriber would otherwise end just when it needs an event. */
  checkUsers(): void {
    for (const session of this.#sessions.keys()) session.checkUser();
  }

  /** Closes all connections. Their clients continue with another node's port. */
  stop(): void {
    for (const listener of this.#listeners) listener.stop(true);
    for (const session of this.#sessions.keys()) {
      // A TlsListener leaves open what it has handed over.
      if (this.#options.config.get("sentinel-tls")) session.kill();
      else session.onClose();
    }
  }

  #service(): SentinelService {
    const { config, clock, nodeId, users, commandNames, monitored, failOver } = this.#options;
    const startedMs = clock.monotonicMs();
    const sessions = this.#sessions;
    return {
      nodeId,
      port: config.get("sentinel-port"),
      get passwords() {
        return acceptedSecrets(config, "sentinel-password");
      },
      users,
      get whyNoFailover() {
        const terms = clientTermsOf(config);
        if (terms !== "none" && (terms === "socket" || !config.get("sentinel-tls")))
          return `DENIED ${TERMS_TEXT[terms]}, and this port has no such check: send CLUSTER FAILOVER to a replica`;
        return commandNames.hasOwnName(CLUSTER_FAILOVER) ? undefined : HIDDEN_FAILOVER;
      },
      get redisVersion() {
        return redisVersion(config);
      },
      get uptimeMs() {
        return clock.monotonicMs() - startedMs;
      },
      get clientCount() {
        return sessions.size;
      },
      monitored,
      failOver,
    };
  }

  #listenOn(place: TcpPlace): SocketListener<SentinelSession | undefined> {
    return Bun.listen<SentinelSession | undefined>({
      ...place,
      allowHalfOpen: true,
      data: undefined,
      socket: {
        open: (socket) => this.#onOpen(socket),
        data: (socket, chunk) => {
          socket.data?.onData(chunk);
        },
        drain: (socket) => socket.data?.onDrain(),
        end: (socket) => socket.data?.onEnd(),
        close: (socket) => socket.data?.onClose(),
        error: () => undefined,
      },
    });
  }

  #onOpen(socket: Socket<SentinelSession | undefined>): void {
    const refusal = this.#admit(socket.remoteAddress ?? "");
    if (refusal !== undefined) {
      socket.end(refusal);
      return;
    }
    tuneSocket(socket, this.#options.config.get("tcp-keepalive"));
    socket.data = this.#open(socket);
  }

  #listenWithTls({ port, directives }: { port: number; directives: string }): TlsListener {
    const { config, clock, logger, tls, admission } = this.#options;
    return new TlsListener({
      config,
      clock,
      logger,
      port,
      directives,
      credentials: tls!,
      takePlace: () => {
        const hasRoom = this.#takeFile();
        if (hasRoom) this.#handshakes++;
        return hasRoom;
      },
      returnPlace: () => {
        this.#handshakes--;
        admission.returnFile();
      },
      onSecure: (socket) => this.#onSecure(socket),
    });
  }

  #onSecure(socket: TlsSocket): SocketEvents | undefined {
    const refusal = this.#admit(socket.remoteAddress);
    if (refusal === undefined) return this.#open(socket);
    socket.refuse(refusal);
    return undefined;
  }

  #open(socket: StreamSocket): SentinelSession {
    const session = new SentinelSession(this.#nextId++, socket, this.#host);
    this.#sessions.set(session, 0);
    return session;
  }

  /** Takes a file for the connection. Returns the error for a client that is refused. */
  #admit(remoteAddress: string): Buffer | undefined {
    const { config } = this.#options;
    const isProtected = config.get("protected-mode") && config.get("sentinel-password") === "";
    if (isProtected && !isLoopback(remoteAddress)) return PROTECTED_REPLY;
    return this.#takeFile() ? undefined : MAX_CLIENTS_REPLY;
  }

  #takeFile(): boolean {
    const { config, admission } = this.#options;
    return (
      this.#sessions.size + this.#handshakes < config.get("maxclients") && admission.takeFile()
    );
  }

  #count(session: SentinelSession): void {
    const { heldBytes } = session;
    this.#heldBytes += heldBytes - this.#sessions.get(session)!;
    this.#sessions.set(session, heldBytes);
    if (this.#heldBytes > HELD_BYTES_MAX) this.#evict();
  }

  /** Disconnects the clients that hold the most, until a quarter of the memory is free. */
  #evict(): void {
    const largestFirst = [...this.#sessions].sort(([, a], [, b]) => b - a);
    for (const [session] of largestFirst) {
      if (this.#heldBytes <= HELD_BYTES_MAX * 0.75) break;
      session.kill();
    }
    this.#options.logger.warn(
      { clients: largestFirst.length - this.#sessions.size, bytesMax: HELD_BYTES_MAX },
      "clients closed: their unfinished requests, unread replies, names and subscriptions took all memory of the Sentinel port",
    );
  }

  #forget(session: SentinelSession): void {
    this.#heldBytes -= this.#sessions.get(session)!;
    this.#sessions.delete(session);
    this.#options.admission.returnFile();
  }
}
