/**
 * A port with TLS, for data or for Sentinel. It hands over only connections whose handshake and certificate are good.
 *
 *     open ─► takes a client's place ─► handshake, within 10 s ─► gives the place back ─► onSecure: admission and session
 *
 * A few connections may shake hands without a place, so that they can be told that the server is full.
 *
 * The runtime's `handshake` reports success for a foreign or expired certificate too. Only `socket.authorized` counts.
 */

import type { Socket } from "bun";
import type { Timer } from "../../base/clock.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import type { SocketEvents } from "../../base/net/stream-socket.ts";
import type { TlsCredentials } from "../../base/net/tls-credentials.ts";
import { endMsOf } from "../../base/net/tls-files.ts";
import {
  type OpenSocket,
  type RenewalParts,
  RenewedListener,
} from "../../base/net/tls-listening.ts";
import type { Config } from "../../config/config.ts";
import { listenOnAll, type TcpPlace, tuneSocket } from "./network.ts";
import { TlsSocket } from "./tls-socket.ts";

export const HANDSHAKE_MS_MAX = 10_000;
/** Handshakes beyond `maxclients`. Their files come from those that are kept for the server itself. */
export const PLACELESS_MAX = 16;
/** Each reason is logged once in this time. */
const LOG_MS = 60_000;

const TOO_SLOW = `it has not finished its handshake in ${HANDSHAKE_MS_MAX / 1000} s`;
const NO_CERTIFICATE = "it has no certificate: give it one, or set tls-auth-clients optional";
const EXPIRED = "its certificate has expired: renew it";
/** By the runtime's code or message. */
const REASONS: readonly (readonly [RegExp, string])[] = [
  [/PEER_DID_NOT_RETURN_A_CERTIFICATE/, NO_CERTIFICATE],
  [/CERT_HAS_EXPIRED/, EXPIRED],
  [/CERT_NOT_YET_VALID/, "its certificate is not valid yet: check the clocks"],
  [
    /UNABLE_TO_(VERIFY|GET_ISSUER)|SELF_SIGNED|CERT_SIGNATURE_FAILURE/,
    "its certificate is not signed by an authority of tls-ca-cert-file or tls-ca-cert-dir: they need the root of its chain, and it has to send the intermediates that they lack",
  ],
  [/INVALID_PURPOSE/, "its certificate is not for clients: issue it with the usage clientAuth"],
  [/WRONG_VERSION_NUMBER|HTTP_REQUEST/, "it does not speak TLS: turn TLS on in the client"],
  [/UNSUPPORTED_PROTOCOL/, "it speaks no version of tls-protocols"],
  [/NO_SHARED_CIPHER/, "it has no cipher of tls-ciphers that fits the server's key"],
  [
    /ALERT_(UNKNOWN_CA|BAD_CERTIFICATE|CERTIFICATE_)/,
    "it does not accept the server's certificate: check its authorities, and the name that it dials",
  ],
];

export interface TlsListenerOptions extends RenewalParts {
  readonly credentials: TlsCredentials;
  readonly config: Config;
  readonly port: number;
  /** For the error if the port cannot be used. */
  readonly directives: string;
  /** Counts a handshake as a client. Returns false if there is no room. */
  takePlace(): boolean;
  returnPlace(): void;
  /** Returns the receiver of the socket's events; undefined if it has refused the client. */
  onSecure(socket: TlsSocket): SocketEvents | undefined;
}

type AcceptedSocket = Socket<SocketEvents | undefined>;

interface Handshake {
  readonly hasPlace: boolean;
  readonly address: string;
  readonly deadline: Timer;
}

function reasonOf(error: NodeJS.ErrnoException | null): string {
  const text = `${error?.code} ${error?.message}`;
  const known = REASONS.find(([pattern]) => pattern.test(text));
  return known?.[1] ?? `its handshake has failed (${error?.message})`;
}

export class TlsListener {
  readonly #options: TlsListenerOptions;
  readonly #listeners: readonly RenewedListener[];
  readonly #handshakes = new Map<AcceptedSocket, Handshake>();
  #placeless = 0;
  /** By reason, of which the runtime has a fixed set. */
  readonly #logged = new Map<string, { atMs: number; skipped: number }>();

  /** Listens on each address of `bind`. Throws StartupError if one cannot be used. */
  constructor(options: TlsListenerOptions) {
    this.#options = options;
    const { config, port, directives } = options;
    this.#listeners = listenOnAll(
      { bind: config.get("bind"), port, directives },
      (place) => new RenewedListener(options, (socket) => this.#listenOn(socket ?? place)),
    );
  }

  /** Accepts no more connections, and ends the handshakes. Connections that were handed over stay. */
  stop(): void {
    for (const listener of this.#listeners) listener.stop(false);
    for (const socket of [...this.#handshakes.keys()]) this.#cut(socket);
  }

  #listenOn(place: TcpPlace | OpenSocket) {
    const { credentials } = this.#options;
    return Bun.listen<SocketEvents | undefined>({
      ...(place as TcpPlace),
      tls: credentials.forListening(credentials.clientCertificates),
      allowHalfOpen: true,
      data: undefined,
      socket: {
        open: (socket) => this.#onOpen(socket),
        handshake: (socket, isDone, error) => this.#onHandshake(socket, isDone, error),
        data: (socket, chunk) => {
          if (socket.data?.onData(chunk) === false) freeBuffer(chunk);
        },
        drain: (socket) => socket.data?.onDrain(),
        end: (socket) => socket.data?.onEnd(),
        close: (socket) => {
          this.#endHandshake(socket);
          socket.data?.onClose();
        },
        error: () => undefined,
      },
    });
  }

  #onOpen(socket: AcceptedSocket): void {
    const { clock, config } = this.#options;
    const address = socket.remoteAddress ?? "";
    const hasPlace = this.#options.takePlace();
    if (!hasPlace && this.#placeless >= PLACELESS_MAX) {
      this.#logRefusal(address, "clients and unfinished handshakes have reached maxclients");
      socket.terminate();
      return;
    }
    if (!hasPlace) this.#placeless++;
    tuneSocket(socket, config.get("tcp-keepalive"));
    const deadline = clock.after(HANDSHAKE_MS_MAX, () => {
      this.#logRefusal(address, TOO_SLOW);
      this.#cut(socket);
    });
    this.#handshakes.set(socket, { hasPlace, address, deadline });
  }

  #onHandshake(socket: AcceptedSocket, isDone: boolean, error: NodeJS.ErrnoException | null): void {
    const handshake = this.#endHandshake(socket);
    if (handshake === undefined) return;
    const reason = isDone ? this.#refusalOfCertificate(socket, error) : reasonOf(error);
    if (reason === undefined) {
      socket.data = this.#options.onSecure(new TlsSocket(socket));
      return;
    }
    // A probe of the port connects and closes.
    if (error?.code !== "ECONNRESET") this.#logRefusal(handshake.address, reason);
    // After a failed handshake the runtime sends its alert, and closes the socket itself.
    if (isDone) socket.terminate();
  }

  #refusalOfCertificate(socket: AcceptedSocket, error: Error | null): string | undefined {
    const { credentials, clock } = this.#options;
    if (credentials.clientCertificates === "no") return undefined;
    if (socket.authorized && !socket.isSessionReused()) return undefined;
    const certificate = socket.getPeerX509Certificate();
    if (certificate === undefined)
      return credentials.clientCertificates === "yes" ? NO_CERTIFICATE : undefined;
    if (!socket.authorized) return reasonOf(error);
    // A resumed session has the verdict of its first handshake.
    return endMsOf(certificate) < clock.wallMs() ? EXPIRED : undefined;
  }

  #cut(socket: AcceptedSocket): void {
    this.#endHandshake(socket);
    socket.terminate();
  }

  /** Returns undefined if the handshake has ended before. */
  #endHandshake(socket: AcceptedSocket): Handshake | undefined {
    const handshake = this.#handshakes.get(socket);
    if (handshake === undefined) return undefined;
    this.#handshakes.delete(socket);
    handshake.deadline.cancel();
    if (handshake.hasPlace) this.#options.returnPlace();
    else this.#placeless--;
    return handshake;
  }

  #logRefusal(address: string, reason: string): void {
    const { clock, logger, port } = this.#options;
    const atMs = clock.monotonicMs();
    const last = this.#logged.get(reason);
    if (last !== undefined && atMs - last.atMs < LOG_MS) {
      last.skipped++;
      return;
    }
    this.#logged.set(reason, { atMs, skipped: 0 });
    logger.warn({ address, port, skipped: last?.skipped ?? 0 }, `TLS client refused: ${reason}`);
  }
}
