/**
 * Transport over TCP: the peer port, in clear or with TLS (peer-tls.ts). Its sockets stay on Bun's loop; the ring never gets them.
 *
 *     listener ─► handshaking (few, short) ─► incoming links, one per peer and purpose: a newer one replaces the older
 *     PeerDialer per peer and purpose ─► outgoing links
 *
 * All that is sent within a turn of the event loop leaves at its end, or at flush(). The system's socket takes what
 * fits and calls `drain`; the rest stays in the connection's OutQueue.
 */

import type { Socket, TCPSocketListener } from "bun";
import { assert } from "../../base/assert.ts";
import type { Clock, Timer } from "../../base/clock.ts";
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { connectHost } from "../../base/net/connect-host.ts";
import { DNS_ADVICE, hostNames } from "../../base/net/host-names.ts";
import { type OpenSocket, RenewedListener } from "../../base/net/tls-listening.ts";
import {
  AcceptorHandshake,
  DialerHandshake,
  type HandshakeOptions,
  type HandshakeRefusal,
  type LinkIdentity,
  NONCE_BYTES,
  type PeerIdentity,
} from "./handshake.ts";
import { LimitedLog } from "./limited-log.ts";
import { type ConnectionHost, PeerConnection, type Wire } from "./peer-connection.ts";
import { type DialerHost, type OnStanding, PeerDialer } from "./peer-dialer.ts";
import {
  bindingOf,
  CLOSED_BY_ACCEPTOR,
  type DialedAddress,
  type PeerTls,
  routeTo,
  tlsProblemOf,
  withAdvice,
} from "./peer-tls.ts";
import {
  type Address,
  type Link,
  type LinkHandlers,
  type PeerTarget,
  PURPOSES,
  type Purpose,
  type Transport,
} from "./transport.ts";
import { BUSY_MS_MAX, TRANSPORT_LIMITS, type TransportLimits } from "./transport-limits.ts";

export interface TransportRandom {
  /** Unpredictable. */
  bytes(count: number): Uint8Array;
  /** At least 0, less than 1. */
  fraction(): number;
}

/** Makes the sockets of links. */
export interface PeerNetwork {
  listen<Data>(options: Bun.TCPSocketListenOptions<Data>): PeerListener;
  readonly connect: typeof connectHost;
}

const TCP: PeerNetwork = { listen: (options) => Bun.listen(options), connect: connectHost };

export interface SocketTransportOptions {
  readonly identity: LinkIdentity;
  /** Returns the secrets that links may have by now, at least one. An empty one admits every process that reaches the port. */
  secrets(): readonly Uint8Array[];
  /** To listen on; port 0 lets the system choose. */
  readonly address: Address;
  /** Beside the address's own, on the same port. */
  readonly otherHosts?: readonly string[];
  /** Undefined: all links are in clear. */
  readonly tls?: PeerTls | undefined;
  /** By default TCP. */
  readonly network?: PeerNetwork | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly random: TransportRandom;
  readonly limits?: Partial<TransportLimits>;
  /** A handler has thrown. */
  onFatal(error: Error): void;
}

/** A connection that is to be closed once its last bytes are sent is not waited for longer. */
const LINGER_MS = 1000;
const TICKS_PER_PING = 4;
/** A tick that comes later than so many of its intervals: the process slept. */
const LATE_TICKS = 4;

type PeerSocket = Socket<PeerConnection | undefined>;
type PeerListener = Pick<TCPSocketListener, "port" | "stop">;

export class SocketTransport implements Transport, ConnectionHost, DialerHost {
  readonly clock: Clock;
  readonly limits: TransportLimits;
  readonly #options: SocketTransportOptions;
  readonly #network: PeerNetwork;
  readonly #log: LimitedLog;
  readonly #handlers = new Map<Purpose, LinkHandlers>();
  readonly #dialers = new Map<string, PeerDialer>();
  readonly #connections = new Set<PeerConnection>();
  /** Accepted, oldest first. */
  readonly #handshaking = new Set<PeerConnection>();
  readonly #incoming = new Map<string, PeerConnection>();
  #peers: ReadonlyMap<string, PeerTarget> = new Map();
  /** The reason, by node id. */
  #refused: ReadonlyMap<string, string> = new Map();
  #unflushed: PeerConnection[] = [];
  #plainListeners: PeerListener[] = [];
  readonly #tlsListeners: RenewedListener[] = [];
  #ticker: Timer | undefined;
  #lastTickMs = 0;
  #generation = 0;
  #isStopped = false;

  constructor(options: SocketTransportOptions) {
    this.#options = options;
    this.clock = options.clock;
    this.#network = options.network ?? TCP;
    this.limits = { ...TRANSPORT_LIMITS, ...options.limits };
    this.#log = new LimitedLog(options.logger, options.clock);
  }

  /** Accepts peers. Throws StartupError when an address cannot be used. */
  listen(): void {
    const { address, tls } = this.#options;
    if (tls === undefined || tls.secondPort !== undefined)
      this.#plainListeners = this.#hosts.map((host) => this.#listenOn(host, address.port));
    if (tls !== undefined) this.#listenForTls(tls);
    this.#startTicks();
  }

  get #hosts(): string[] {
    const { address, otherHosts = [] } = this.#options;
    return [address.host, ...otherHosts];
  }

  #listenForTls(tls: PeerTls): void {
    const { address, clock, logger } = this.#options;
    const parts = { credentials: tls.credentials, clock, logger };
    for (const host of this.#hosts) {
      // After port 0, a renewal keeps the port that the system has chosen.
      const listen = (socket?: OpenSocket) =>
        this.#listenOn(host, this.tlsPort ?? tls.secondPort ?? address.port, tls, socket);
      this.#tlsListeners.push(new RenewedListener(parts, listen));
    }
  }

  #listenOn(host: string, port: number, tls?: PeerTls, open?: OpenSocket): PeerListener {
    const isTls = tls !== undefined;
    // Or the socket of `::` would take IPv4's port as well, which has one of its own.
    const place = { hostname: host, port, ipv6Only: host.includes(":") };
    try {
      return this.#network.listen<PeerConnection | undefined>({
        ...((open ?? place) as typeof place),
        data: undefined,
        ...(isTls && { tls: tls.credentials.forListening("yes") }),
        socket: this.#socketHandlers((socket) => this.#onAccepted(socket, isTls), isTls),
      });
    } catch (cause) {
      const reason = (cause as Error).message;
      const directive = tls?.secondPort === undefined ? "peer-port" : "tls-peer-port";
      throw new StartupError(
        `cannot listen for peers on ${host}:${port}: ${reason}. The port may be taken, or the address not this machine's: see ${directive} and bind`,
        { cause },
      );
    }
  }

  get port(): number {
    const port = this.#plainListeners[0]?.port ?? this.tlsPort;
    assert(port !== undefined, "the port before listen()");
    return port;
  }

  /** Undefined without TLS, and before listen(). */
  get tlsPort(): number | undefined {
    return this.#tlsListeners[0]?.port;
  }

  /** Connections in any state. */
  get connectionCount(): number {
    return this.#connections.size;
  }

  handle(purpose: Purpose, handlers: LinkHandlers): void {
    this.#handlers.set(purpose, handlers);
  }

  setPeers(peers: ReadonlyMap<string, PeerTarget>): void {
    if (this.#isStopped) return;
    this.#startTicks();
    this.#peers = peers;
    const wanted = new Set<string>();
    for (const [peer, target] of peers) {
      if (peer === this.#options.identity.nodeId || this.#refused.has(peer)) continue;
      const route = routeTo(target, this.#options.tls);
      if (typeof route === "string") {
        this.#log.warn(`route ${peer}`, { peer, remote: `${target.host}:${target.port}` }, route);
        continue;
      }
      hostNames().prepare(route.host);
      for (const purpose of target.purposes) {
        wanted.add(keyOf(peer, purpose));
        this.#setTarget(peer, purpose, route);
      }
    }
    for (const [key, dialer] of this.#dialers) {
      if (wanted.has(key)) continue;
      this.#dialers.delete(key);
      dialer.stop();
      dialer.disconnect("not a peer any more");
    }
  }

  /** Sets the nodes that get no link in either direction, each with the reason. Closes the links that they have. */
  setRefused(refused: ReadonlyMap<string, string>): void {
    if (refused.size + this.#refused.size === 0) return;
    this.#refused = refused;
    for (const connection of [...this.#incoming.values()])
      if (refused.has(connection.peer)) connection.closeNow("not a peer any more");
    this.setPeers(this.#peers);
  }

  link(peer: string, purpose: Purpose): Link | undefined {
    return this.#dialers.get(keyOf(peer, purpose))?.link;
  }

  /** Returns why the peer cannot be reached, with advice; undefined if no attempt has failed since its links were up. */
  problemWith(peer: string): string | undefined {
    const target = this.#peers.get(peer);
    if (target === undefined || this.#refused.has(peer)) return this.#refused.get(peer);
    const route = routeTo(target, this.#options.tls);
    if (typeof route === "string") return `${target.host}:${target.port}: ${route}`;
    return PURPOSES.map((each) => this.#dialers.get(keyOf(peer, each))?.problem).find(Boolean);
  }

  send(
    peer: string,
    purpose: Purpose,
    channel: number,
    parts: readonly Uint8Array[],
    release?: () => void,
  ): boolean {
    return this.link(peer, purpose)?.send(channel, parts, release) ?? false;
  }

  flush(): void {
    const unflushed = this.#unflushed;
    if (unflushed.length === 0) return;
    this.#unflushed = [];
    for (const connection of unflushed) connection.flush();
  }

  keepAlive(renewedMs = 0): void {
    const nowMs = this.clock.monotonicMs();
    const busyMs = nowMs - this.#lastTickMs;
    if (busyMs < this.limits.pingMs || Math.min(busyMs, nowMs - renewedMs) > BUSY_MS_MAX) return;
    for (const connection of this.#connections) connection.keepAlive(nowMs);
  }

  stop(): void {
    if (this.#isStopped) return;
    this.flush();
    this.#isStopped = true;
    for (const listener of [...this.#plainListeners, ...this.#tlsListeners]) listener.stop(false);
    this.#ticker?.cancel();
    for (const dialer of this.#dialers.values()) dialer.stop();
    for (const connection of [...this.#connections]) connection.closeNow("stopped");
    this.#dialers.clear();
  }

  admit(connection: PeerConnection, peer: PeerIdentity): number | HandshakeRefusal {
    if (this.#refused.has(peer.nodeId)) return "protocol version";
    const key = keyOf(peer.nodeId, peer.purpose);
    if (connection.isOutgoing) {
      this.#dialers.get(key)?.onUp();
      return ++this.#generation;
    }
    const older = this.#incoming.get(key);
    if (older !== undefined && peer.incarnation < older.incarnation) return "incarnation";
    const linksMax = this.limits.linksMax + PURPOSES.length * this.#peers.size;
    if (older === undefined && this.#incoming.size >= linksMax) return "too many links";
    older?.closeNow("replaced by a newer connection");
    this.#handshaking.delete(connection);
    this.#incoming.set(key, connection);
    for (const purpose of PURPOSES) this.#dialers.get(keyOf(peer.nodeId, purpose))?.hurry();
    this.#wakeLinks(peer.nodeId);
    return ++this.#generation;
  }

  mayRest(peer: string): boolean {
    return this.#peers.get(peer)?.mayRest === true;
  }

  /** Called when a link of the peer begins or ends. It may have restarted or been cut off, which its resting links do not show. */
  #wakeLinks(peer: string): void {
    for (const purpose of PURPOSES) {
      const key = keyOf(peer, purpose);
      this.#dialers.get(key)?.link?.wake();
      this.#incoming.get(key)?.wake();
    }
  }

  handlersOf(purpose: Purpose): LinkHandlers {
    const handlers = this.#handlers.get(purpose);
    assert(handlers !== undefined, "a link of a purpose that nobody handles");
    return handlers;
  }

  flushSoon(connection: PeerConnection): void {
    if (connection.isFlushDue) return;
    connection.isFlushDue = true;
    if (this.#unflushed.push(connection) === 1) this.clock.immediate(() => this.flush());
  }

  onClosed(
    connection: PeerConnection,
    reason: string,
    refusal: HandshakeRefusal | undefined,
  ): void {
    this.#connections.delete(connection);
    this.#handshaking.delete(connection);
    if (!this.#isStopped) this.#wakeLinks(connection.peer);
    if (connection.isOutgoing) {
      for (const dialer of this.#dialers.values()) dialer.onClosed(connection, reason);
      return;
    }
    if (connection.generation === 0) {
      const kind = `incoming ${refusal ?? reason}`;
      const { remote } = connection;
      this.#log.warn(
        kind,
        { remote, reason },
        withAdvice("connection to the peer port closed", reason),
      );
      return;
    }
    const key = keyOf(connection.peer, connection.purpose);
    if (this.#incoming.get(key) === connection) this.#incoming.delete(key);
  }

  randomFraction(): number {
    return this.#options.random.fraction();
  }

  connect(
    address: DialedAddress,
    onStanding: OnStanding,
    onFailed: (reason: string) => void,
  ): void {
    const { host, port, tlsName } = address;
    const isTls = tlsName !== undefined;
    let isOver = false;
    const fail = (reason: string): void => {
      if (isOver) return;
      isOver = true;
      this.#guard(() => onFailed(reason));
    };
    const onOpen = (socket: PeerSocket): void => {
      isOver = true;
      const slot = onStanding();
      if (slot === undefined || this.#isStopped) {
        socket.terminate();
        return;
      }
      const options = this.#handshakeOptions(socket, isTls, slot.refusedSecrets);
      const handshake = new DialerHandshake(options, slot.peer, slot.purpose);
      const connection = new PeerConnection(this, this.#wireOf(socket), handshake);
      slot.take(connection);
      this.#adopt(socket, connection);
    };
    this.#network
      .connect<PeerConnection | undefined>(this.clock, {
        host,
        port,
        tls: isTls ? this.#options.tls!.credentials.forDialling(tlsName) : undefined,
        data: undefined,
        socket: this.#socketHandlers(onOpen, isTls),
      })
      .catch((error: Error) => fail(error.message));
  }

  onFailed(dialer: PeerDialer, failure: string): void {
    const { peer, purpose, address } = dialer;
    // The next attempt has the next secret.
    if (isSecretRefusal(failure) && ++dialer.refusedSecrets % this.#options.secrets().length !== 0)
      return;
    const reason = hostNames().whyUnknown(address.host) ?? failure;
    const remote = `${address.host}:${address.port}`;
    const kind = `outgoing ${peer} ${reason}`;
    dialer.problem = explainFailure(remote, reason);
    this.#log.warn(
      kind,
      { peer, purpose, remote, reason },
      withAdvice("no connection to a peer", reason),
    );
  }

  #setTarget(peer: string, purpose: Purpose, address: DialedAddress): void {
    const key = keyOf(peer, purpose);
    const dialer = this.#dialers.get(key);
    if (dialer === undefined) {
      const fresh = new PeerDialer(this, peer, purpose, address);
      this.#dialers.set(key, fresh);
      fresh.start();
    } else if (!isSameAddress(dialer.address, address)) {
      dialer.moveTo(address);
    }
  }

  #onAccepted(socket: PeerSocket, isTls: boolean): void {
    if (this.#isStopped) {
      socket.terminate();
      return;
    }
    if (this.#handshaking.size >= this.limits.handshakesMax) {
      // A peer needs milliseconds, so the oldest is the least likely to be one.
      const [oldest] = this.#handshaking;
      oldest!.closeNow("too many handshakes");
    }
    const handshake = new AcceptorHandshake(this.#handshakeOptions(socket, isTls));
    const connection = new PeerConnection(this, this.#wireOf(socket), handshake);
    this.#handshaking.add(connection);
    this.#adopt(socket, connection);
  }

  #adopt(socket: PeerSocket, connection: PeerConnection): void {
    socket.setNoDelay(true);
    socket.data = connection;
    this.#connections.add(connection);
  }

  #handshakeOptions(socket: PeerSocket, isTls: boolean, turn = 0): HandshakeOptions {
    const { identity, random } = this.#options;
    const secrets = this.#options.secrets();
    const secret = secrets[turn % secrets.length]!;
    const otherSecrets = secrets.filter((other) => other !== secret);
    const nonce = random.bytes(NONCE_BYTES);
    const binding = isTls ? () => bindingOf(socket) : undefined;
    const { windowBytes } = this.limits;
    return { identity, secret, otherSecrets, nonce, binding, windowBytes };
  }

  /** With TLS, `open` comes before the TLS handshake, so the limits for handshakes cover that, too. */
  #socketHandlers(onOpen: (socket: PeerSocket) => void, isTls: boolean) {
    return {
      open: (socket: PeerSocket) =>
        this.#guard(() => {
          onOpen(socket);
          if (!isTls) socket.data?.begin();
        }),
      ...(isTls && {
        handshake: (socket: PeerSocket, _isDone: boolean, error: Error | null) =>
          this.#guard(() => this.#onTlsHandshake(socket, error)),
      }),
      data: (socket: PeerSocket, chunk: Buffer) => {
        this.#guard(() => socket.data?.onData(chunk));
        freeBuffer(chunk);
      },
      drain: (socket: PeerSocket) => this.#guard(() => socket.data?.onDrain()),
      close: (socket: PeerSocket) => this.#guard(() => this.#onSocketClosed(socket, isTls)),
      error: () => undefined,
    };
  }

  #onTlsHandshake(socket: PeerSocket, error: Error | null): void {
    const problem = tlsProblemOf(socket, error);
    if (problem === undefined) socket.data?.begin();
    else socket.data?.closeNow(problem);
  }

  #onSocketClosed({ data: connection }: PeerSocket, isTls: boolean): void {
    const isRefused = isTls && connection?.isOutgoing === true && !connection.isUp;
    connection?.onWireClosed(isRefused ? CLOSED_BY_ACCEPTOR : undefined);
  }

  /** The runtime would tell a socket's `error` handler and go on. */
  #guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.#options.onFatal(error as Error);
    }
  }

  #wireOf(socket: PeerSocket): Wire {
    return {
      // Of a connection that has ended already the system does not say.
      remote: `${socket.remoteAddress ?? "closed"}:${socket.remotePort ?? 0}`,
      write: (bytes, offset, length) => socket.write(bytes, offset, length),
      terminate: () => socket.terminate(),
      end: () => {
        socket.end();
        this.clock.after(LINGER_MS, () => socket.terminate());
      },
    };
  }

  #startTicks(): void {
    if (this.#ticker !== undefined) return;
    this.#lastTickMs = this.clock.monotonicMs();
    const intervalMs = this.limits.pingMs / TICKS_PER_PING;
    this.#ticker = this.clock.every(intervalMs, () => this.#guard(() => this.#tick(intervalMs)));
  }

  #tick(intervalMs: number): void {
    const nowMs = this.clock.monotonicMs();
    const lateMs = nowMs - this.#lastTickMs - intervalMs;
    this.#lastTickMs = nowMs;
    for (const connection of [...this.#connections]) {
      if (lateMs > intervalMs * LATE_TICKS) connection.forgiveSilence(lateMs);
      connection.tick(nowMs);
    }
  }
}

const isSecretRefusal = (reason: string) => reason.endsWith(": secret");

function explainFailure(remote: string, reason: string): string {
  if (isSecretRefusal(reason))
    return `the node with peer port ${remote} has another cluster-secret. Give all nodes the same one`;
  const problem = `no connection to peer port ${remote} (${reason})`;
  if (/\bDNS /.test(reason)) return `${problem}. ${DNS_ADVICE}`;
  return withAdvice(
    `${problem}. Open that port, and check its node's bind and cluster-announce-ip`,
    reason,
  );
}

function isSameAddress(a: DialedAddress, b: DialedAddress): boolean {
  return a.host === b.host && a.port === b.port && a.tlsName === b.tlsName;
}

function keyOf(peer: string, purpose: Purpose): string {
  return `${purpose} ${peer}`;
}
