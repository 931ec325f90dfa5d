/**
 * One session with a ZooKeeper ensemble: node-zookeeper-client with its traps closed. The library, as it is,
 *
 * - keeps requests made while it is disconnected and sends them after the reconnect, long after the caller gave up:
 *   here nothing is handed to it unless connected, and its queue is emptied when the connection ends;
 * - never notices a connection that went silent, nor a server that accepts one and says nothing: here heartbeats,
 *   a few of which may stay unanswered, and a limit for each connection attempt;
 * - prefixes the first bytes of a new connection with the torn reply of the old one: the rest is dropped here;
 * - throws in the middle of a reply at error codes that it does not know (a moved session is one), which would end
 *   the process: here that ends the connection;
 * - forgets the newest transaction it saw when a reply carries none, and with a new session, so that a lagging server
 *   could show it the past: here the newest is kept and handed on;
 * - drives its timers and choice of server by itself, without back-off: here the clock and the random numbers given;
 * - sends its watches again after a reconnect, in one packet that may be too large for the server: here they are
 *   forgotten, because the Coordinator has everybody read again;
 * - reads version 0 in a transaction as any version: here operations are put into the transaction as they are;
 * - has each connection wait for DNS: here the addresses are those of host-names.ts;
 * - knows no TLS, and drops the errors of its socket: here the socket is ours if TLS is wanted.
 *
 * The session ends when the ensemble says so. Its own deadline is the business of SessionTracker; end() then makes
 * the next connection serve only to close the session, so that nothing of it can take effect afterwards.
 */
import { isIP, type LookupFunction } from "node:net";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import zookeeper from "node-zookeeper-client";
import { AssertionError } from "../../base/assert.ts";
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { DNS_ADVICE, hostNames, LookupError } from "../../base/net/host-names.ts";
import type { ZookeeperTlsFile } from "../../base/reports/ensemble-report.ts";
import type { ZookeeperServer } from "./zookeeper-address.ts";

/** Returns the authorities, and the certificate with its key if there is one. Called for each connection. */
export type ZookeeperTls = () => ConnectionOptions & {
  readonly files?: readonly ZookeeperTlsFile[];
};

export interface ZookeeperSessionOptions {
  readonly servers: readonly ZookeeperServer[];
  /** Asked for; the ensemble may grant another. */
  readonly timeoutMs: number;
  /** Each is `user:password`. */
  readonly logins: readonly string[];
  readonly tls?: ZookeeperTls | undefined;
  readonly clock: Clock;
  /** From [0, 1). */
  readonly random: () => number;
  readonly logger: Logger;
  /** Of the session before: no server that has seen less is talked to. */
  readonly newestZxid: Buffer | undefined;
  readonly events: ZookeeperSessionEvents;
}

export interface ZookeeperSessionEvents {
  /** `sentMs`: not later than the request that opened or resumed the session was sent. */
  onConnected(sentMs: number, timeoutMs: number): void;
  onAnswered(sentMs: number): void;
  onDisconnected(): void;
  /** The ensemble has ended the session, or it never began. The object is done with. */
  onEnded(): void;
}

/** `lost`: no answer, and there will be none. `failed`: the ensemble's error code. */
export type Reply<T> =
  | { readonly kind: "ok"; readonly value: T }
  | { readonly kind: "failed"; readonly code: number }
  | { readonly kind: "lost" };

type Callback<T> = (error: Error | null | undefined, value: T) => void;

/** From one try of all servers to the next: doubled each time, of which a random half to whole is waited. */
const RETRY_MS_MIN = 50;
/** Short, because a replica set whose writer died may wait for the ensemble to elect its leader. */
const RETRY_MS_MAX = 500;
/**
 * A connection that does not lead to a session in this time is given up. The limit doubles with each try of all
 * servers, so that busy ones get their time, and a lost machine costs little.
 */
const CONNECT_MS_MIN = 500;
/** With TLS the first limit is longer: a server that has just started takes long over its first handshake. */
const CONNECT_TLS_MS_MIN = 1500;
const CONNECT_MS_MAX = 5000;
/** How often servers may close the connection instead of answering before that is worth a warning. */
const REFUSALS_TO_WARN = 20;
/** Between heartbeats, unless a sixth of the session's timeout is less. */
const BEAT_MS = 250;
/**
 * Heartbeats without an answer after which the next server is tried. The number doubles each time that happens, as far
 * as the session's timeout allows, and is this one again once a server has answered for a whole timeout: an ensemble
 * that is slow is not made slower by nodes that go from server to server.
 */
const UNANSWERED_MAX = 4;

const TLS_FAILED =
  "no TLS connection to ZooKeeper: check that this is its secureClientPort, that its certificate has this host's name and is from an authority in zookeeper-tls-ca-cert-file or else tls-ca-cert-file, and that it trusts this node's certificate";

const NO_ADDRESS = `DNS gives no address for a server of ZooKeeper. ${DNS_ADVICE}`;

/** The state of the library's connection manager. */
const CONNECTING = 1;
const CLOSE_SESSION = -11;
const XID_MAX = 2 ** 30;
const { CONNECTION_LOSS, SESSION_EXPIRED, OPERATION_TIMEOUT } = zookeeper.Exception;
const LOST = { kind: "lost" } as const;

export class ZookeeperSession {
  readonly #options: ZookeeperSessionOptions;
  readonly #client: zookeeper.Client;
  readonly #pending = new Set<() => void>();
  #heartbeat: Timer | undefined;
  #attemptTimer: Timer | undefined;
  #newestZxid: Buffer;
  #nextServer: number;
  #lastServer: ZookeeperServer | undefined;
  #attempts = 0;
  #sentMs = 0;
  /** Heartbeats since something was heard. Counted, not timed: a process that slept has not listened. */
  #unanswered = 0;
  #unansweredMax = UNANSWERED_MAX;
  #connectedMs = 0;
  #timeoutMs: number;
  #isConnected = false;
  #isEnding = false;
  #isOver = false;
  /** The last error of TLS that was logged for each server, since the last session began or resumed. */
  readonly #tlsProblems = new Map<ZookeeperServer, string>();
  /** The servers whose lack of an address was logged since then. */
  readonly #unresolved = new Set<ZookeeperServer>();

  constructor(options: ZookeeperSessionOptions) {
    this.#options = options;
    this.#timeoutMs = options.timeoutMs;
    this.#nextServer = Math.floor(options.random() * options.servers.length);
    this.#newestZxid = options.newestZxid ?? Buffer.alloc(8);
    // The library never sees the servers: findNextServer is ours.
    this.#client = zookeeper.createClient("ensemble:2181", {
      sessionTimeout: options.timeoutMs,
      spinDelay: 0,
      retries: 0,
    });
    this.#takeOver();
    for (const login of options.logins) this.logIn(login);
    this.#client.on("state", (state) => this.#onState(state));
  }

  get isConnected(): boolean {
    return this.#isConnected;
  }

  get newestZxid(): Buffer {
    return this.#newestZxid;
  }

  /** Adds a login, for this connection and all later ones. */
  logIn(login: string): void {
    if (!this.#isOver) this.#client.addAuthInfo("digest", Buffer.from(login));
  }

  connect(): void {
    for (const { host } of this.#options.servers) hostNames().prepare(host);
    this.#client.connect();
  }

  /** Hands a request to the library; `onOk` runs before the bytes behind the reply are looked at. */
  ask<T>(
    request: (client: zookeeper.Client, callback: Callback<T>) => void,
    onOk?: (value: T) => void,
  ): Promise<Reply<T>> {
    if (!this.#isConnected) return Promise.resolve(LOST);
    const sentMs = this.#options.clock.monotonicMs();
    return new Promise((resolve) => {
      const settleLost = () => resolve(LOST);
      this.#pending.add(settleLost);
      request(this.#client, (error, value) => {
        if (!this.#pending.delete(settleLost)) return;
        const reply = replyOf(error, value);
        if (reply.kind !== "lost") this.#options.events.onAnswered(sentMs);
        if (reply.kind === "ok") onOk?.(value);
        resolve(reply);
      });
    });
  }

  /** Ends the connection; another is tried unless the session is over. */
  disconnect(): void {
    this.#client.connectionManager.socket?.destroy();
  }

  /** The session is to end at the ensemble, now or with the next connection; onEnded follows once it has. */
  end(): void {
    if (this.#isEnding || this.#isOver) return;
    this.#isEnding = true;
    if (this.#isConnected) this.#closeSession();
  }

  /** Drops everything at once, whatever the ensemble thinks. No event follows. */
  abandon(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#heartbeat?.cancel();
    this.#attemptTimer?.cancel();
    this.#isConnected = false;
    this.#loseAll();
    this.disconnect();
  }

  #takeOver(): void {
    const manager = this.#client.connectionManager;
    manager.zxid = this.#newestZxid;
    manager.findNextServer = (callback) =>
      this.#attempt((server) => callback({ ...server, lookup: this.#lookup }));
    const { tls } = this.#options;
    if (tls !== undefined) {
      manager.connect = () => {
        manager.setState(CONNECTING);
        this.#attempt((server) => this.#connectTls(server, tls()));
      };
    }
    manager.onSocketConnectTimeout = () => undefined;
    manager.onSocketTimeout = () => undefined;
    const onSocketData = manager.onSocketData;
    manager.onSocketData = (received) => {
      this.#unanswered = 0;
      try {
        onSocketData.call(manager, received);
      } catch (error) {
        if (error instanceof AssertionError) throw error;
        this.#options.logger.warn({ error }, "a reply of ZooKeeper that is not understood");
        manager.pendingBuffer = null;
        this.disconnect();
      }
      this.#keepNewestZxid();
    };
  }

  /** A name may stand for several servers, so each attempt begins with another of its addresses. */
  readonly #lookup: LookupFunction = (host, options, callback) => {
    const turn = Math.floor(this.#nextServer / this.#options.servers.length);
    const answer = (addresses: readonly string[]): void => {
      const first = turn % addresses.length;
      const turned = [...addresses.slice(first), ...addresses.slice(0, first)];
      const all = turned.map((address) => ({ address, family: isIP(address) }));
      if (options.all === true) callback(null, all);
      else callback(null, all[0]!.address, all[0]!.family);
    };
    hostNames()
      .addressesOf(host)
      .then(answer, (error) => callback(error, []));
  };

  /** Called when a connection has failed or ended. */
  #logLookup(server: ZookeeperServer): void {
    const reason = hostNames().whyUnknown(server.host);
    if (reason === undefined || this.#unresolved.has(server)) return;
    this.#unresolved.add(server);
    this.#options.logger.warn({ ...server, reason }, NO_ADDRESS);
  }

  /** As the library's own connect(); the session begins once the server's certificate is accepted. */
  #connectTls(server: ZookeeperServer, options: ConnectionOptions): void {
    const manager = this.#client.connectionManager;
    const name = isIP(server.host) === 0 && { servername: server.host };
    const socket = connectTls({
      ...options,
      ...server,
      ...name,
      lookup: this.#lookup,
      rejectUnauthorized: true,
    });
    manager.socket = socket;
    socket.setNoDelay();
    socket.on("secureConnect", () => manager.onSocketConnected());
    socket.on("data", (bytes: Buffer) => manager.onSocketData(bytes));
    socket.on("drain", () => manager.onSocketDrain());
    socket.on("close", () => manager.onSocketClosed());
    socket.on("error", (error: NodeJS.ErrnoException) => this.#onTlsError(server, error));
  }

  /** A server that is down, or a session's connection that breaks, is no matter of TLS. */
  #onTlsError(server: ZookeeperServer, error: NodeJS.ErrnoException): void {
    const isUnreachable = error.syscall === "connect" || error instanceof LookupError;
    const reason = error.message;
    if (isUnreachable || this.#isConnected || this.#tlsProblems.get(server) === reason) return;
    this.#tlsProblems.set(server, reason);
    this.#options.logger.warn({ ...server, reason }, TLS_FAILED);
  }

  /** A transaction id is positive: 0 and negative ones are replies that carry none. */
  #keepNewestZxid(): void {
    const manager = this.#client.connectionManager;
    const seen = manager.zxid;
    const isPositive = seen.length === 8 && seen[0]! < 0x80;
    if (isPositive && Buffer.compare(seen, this.#newestZxid) > 0) this.#newestZxid = seen;
    else manager.zxid = this.#newestZxid;
  }

  /** The library asks for the server to connect to; it gets one when it is time, or never. */
  #attempt(callback: (server: ZookeeperServer) => void): void {
    if (this.#isOver) return;
    const { clock, random, servers, logger } = this.#options;
    const round = Math.floor(this.#attempts / servers.length);
    const limitMs = round === 0 ? 0 : Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** (round - 1));
    if (this.#lastServer !== undefined) this.#logLookup(this.#lastServer);
    this.#attempts++;
    if (this.#attempts % (REFUSALS_TO_WARN * servers.length) === 0) {
      logger.warn(
        { attempts: this.#attempts, servers },
        "no ZooKeeper server takes the session: do they run, can they be reached from here, and does zookeeper-tls fit their port? A server without a quorum takes none: check myid, the server lines of zoo.cfg, and their ports. A server takes only maxClientCnxns connections from one address, 60 by default: raise that for nodes behind NAT. If they have lost data that this node has seen, as after a restore, rebuild the metadata with `dkv cluster recover`",
      );
    }
    this.#attemptTimer?.cancel();
    this.#attemptTimer = clock.after(limitMs * (0.5 + random() / 2), () => {
      if (this.#isOver) return;
      const server = servers[this.#nextServer++ % servers.length]!;
      this.#lastServer = server;
      logger.debug({ ...server }, "connecting to ZooKeeper");
      this.#sentMs = clock.monotonicMs();
      this.#attemptTimer = clock.after(this.#connectMs(round), () => this.disconnect());
      this.#forgetPackets();
      callback(server);
    });
  }

  #connectMs(round: number): number {
    const firstMs = this.#options.tls === undefined ? CONNECT_MS_MIN : CONNECT_TLS_MS_MIN;
    return Math.min(CONNECT_MS_MAX, firstMs * 2 ** round);
  }

  #onState(state: zookeeper.State): void {
    if (this.#isOver) return;
    if (state === zookeeper.State.SYNC_CONNECTED) this.#onConnected();
    else if (state === zookeeper.State.EXPIRED) this.#onOver("ended by the ensemble");
    else if (state === zookeeper.State.AUTH_FAILED) this.#onOver("credentials refused");
    else if (state === zookeeper.State.DISCONNECTED) this.#onDisconnected();
  }

  #onConnected(): void {
    this.#attemptTimer?.cancel();
    this.#timeoutMs = this.#client.getSessionTimeout();
    this.#isConnected = true;
    this.#tlsProblems.clear();
    this.#unresolved.clear();
    this.#connectedMs = this.#options.clock.monotonicMs();
    this.#unanswered = 0;
    this.#heartbeat?.cancel();
    this.#heartbeat = this.#options.clock.every(this.#beatMs, () => this.#beat());
    if (this.#isEnding) this.#closeSession();
    else this.#options.events.onConnected(this.#sentMs, this.#timeoutMs);
  }

  /** The library adds the credentials with every attempt, and would send all of them in the end. */
  #forgetPackets(): void {
    const manager = this.#client.connectionManager;
    manager.pendingBuffer = null;
    manager.packetQueue.queue = [];
  }

  #onDisconnected(): void {
    const manager = this.#client.connectionManager;
    this.#forgetPackets();
    manager.watcherManager.dataWatchers = {};
    manager.watcherManager.childWatchers = {};
    manager.watcherManager.existenceWatchers = {};
    const wasConnected = this.#isConnected;
    this.#isConnected = false;
    this.#loseAll();
    if (wasConnected && !this.#isEnding) this.#options.events.onDisconnected();
  }

  /** Not the library's close(), which does not try again when the connection ends before the answer. */
  #closeSession(): void {
    const request = {
      header: { type: CLOSE_SESSION, xid: 0 },
      payload: null,
      toBuffer(): Buffer {
        const packet = Buffer.alloc(12);
        packet.writeInt32BE(8, 0);
        packet.writeInt32BE(this.header.xid, 4);
        packet.writeInt32BE(this.header.type, 8);
        return packet;
      },
    };
    this.#client.connectionManager.queue(request, (error) => {
      if (replyOf(error, undefined).kind !== "lost" && !this.#isOver) this.#onOver("closed");
    });
  }

  #onOver(reason: string): void {
    this.#options.logger.info({ reason }, "session with ZooKeeper ended");
    this.abandon();
    this.#options.events.onEnded();
  }

  #loseAll(): void {
    const lost = [...this.#pending];
    this.#pending.clear();
    for (const settleLost of lost) settleLost();
  }

  get #beatMs(): number {
    return Math.min(BEAT_MS, this.#timeoutMs / 6);
  }

  /** Asks something small, so that a server which is lost is noticed long before the session is at risk. */
  #beat(): void {
    if (!this.#isConnected) return;
    const manager = this.#client.connectionManager;
    // It has 31 bits, and the library does not let it begin again.
    if (manager.xid > XID_MAX) manager.xid = 0;
    const { clock, logger, servers } = this.#options;
    // Two thirds of the timeout: after that another server may be too late for the session.
    const beatsMax = Math.floor((this.#timeoutMs * 2) / 3 / this.#beatMs);
    const limit = servers.length === 1 ? beatsMax : Math.min(beatsMax, this.#unansweredMax);
    if (this.#unanswered >= limit) {
      const silentMs = Math.round(this.#unanswered * this.#beatMs);
      logger.warn({ silentMs }, "ZooKeeper is silent");
      this.#unansweredMax = Math.min(beatsMax, this.#unansweredMax * 2);
      this.disconnect();
      return;
    }
    if (clock.monotonicMs() - this.#connectedMs >= this.#timeoutMs)
      this.#unansweredMax = UNANSWERED_MAX;
    this.#unanswered++;
    const beat = this.ask<unknown>((client, callback) => client.exists("/", undefined, callback));
    void beat.then((reply) => {
      if (reply.kind !== "lost") this.#attempts = 0;
    });
  }
}

function replyOf<T>(error: Error | null | undefined, value: T): Reply<T> {
  if (error === null || error === undefined) return { kind: "ok", value };
  const { code } = error as { code?: unknown };
  const isAnswer = typeof code === "number" && code !== OPERATION_TIMEOUT;
  if (!isAnswer || code === CONNECTION_LOSS || code === SESSION_EXPIRED) return LOST;
  return { kind: "failed", code };
}
