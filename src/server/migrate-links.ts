/**
 * The connections of MIGRATE. A command has one to itself, which is then kept for ten seconds, for the same address, password and
 * database. As in Redis, `tls-cluster yes` makes them use TLS.
 *
 * Requests are sent only after AUTH and SELECT have succeeded. Otherwise a key could arrive in the wrong database.
 */
import type { Socket, SocketHandler, TLSOptions } from "bun";
import type { Clock, Timer } from "../base/clock.ts";
import { connectHost } from "../base/net/connect-host.ts";
import { UNVERIFIED_AGE_MS_MAX } from "../base/net/host-names.ts";
import type { TlsCredentials } from "../base/net/tls-credentials.ts";
import type { Config } from "../config/config.ts";
import { diallingTls } from "../config/dialling-tls.ts";
import {
  type MigrateLinks,
  type MigrateTarget,
  type TargetReplies,
  targetError,
} from "../execution/other-servers.ts";
import { encodeLatin1 } from "../resp/request-encoder.ts";

const IDLE_MS = 10_000;
const IDLE_COUNT_MAX = 64;
const LINE_LENGTH_MAX = 4096;
const PORT_MAX = 65_535;
const FAILURES = {
  connecting: "IOERR error or timeout connecting to the client",
  writing: "IOERR error or timeout writing to target instance",
  reading: "IOERR error or timeout reading to target instance",
};

function encoded(...words: readonly string[]): Buffer[] {
  return [Buffer.from(encodeLatin1(words), "latin1")];
}

class TargetLink {
  readonly #clock: Clock;
  #socket: Socket | undefined = undefined;
  #isOpen = false;
  isClosed = false;
  #unsent: Buffer[] = [];
  #lines: string[] = [];
  #partLine = "";
  #awaitedCount = 0;
  /** Called after each progress, and when the link has closed. */
  #wake: (() => void) | undefined = undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns the error for the client if there is no connection in time. Unlike DialedSocket, it gives each step its own
   * `timeoutMs`, ends at close(), and never takes the client's host for the path of a Unix socket.
   */
  async open({ host, port, timeoutMs }: MigrateTarget, tls: TLSOptions | undefined) {
    if (host === "" || !(port > 0 && port <= PORT_MAX)) return FAILURES.connecting;
    let problem = "";
    const begin = (socket: Socket, isOpen: boolean): void => {
      this.#socket = socket;
      this.#isOpen = isOpen;
      if (this.isClosed) socket.terminate();
      this.#wake?.();
    };
    const handlers: SocketHandler<undefined> = {
      open: (socket) => begin(socket, tls === undefined),
      handshake: (socket, _, error) => {
        if (socket.authorized) return begin(socket, true);
        problem = ` (TLS: ${error?.message ?? "its certificate is not accepted"})`;
        this.close();
      },
      data: (_, chunk) => this.#take(chunk),
      drain: () => this.#write(),
      end: () => this.close(),
      close: () => this.close(),
      error: () => this.close(),
    };
    const connection = { host, port, tls, data: undefined, socket: handlers };
    connectHost(this.#clock, connection, UNVERIFIED_AGE_MS_MAX).catch(() => this.close());
    await this.#until(() => this.#isOpen, timeoutMs);
    return this.isClosed ? FAILURES.connecting + problem : undefined;
  }

  async ask(requests: readonly (readonly Buffer[])[], timeoutMs: number): Promise<TargetReplies> {
    const lines: string[] = [];
    this.#lines = lines;
    this.#awaitedCount = requests.length;
    this.#unsent = requests.flat().reverse();
    this.#write();
    await this.#until(() => lines.length === requests.length, timeoutMs);
    const failure = this.#unsent.length > 0 ? FAILURES.writing : FAILURES.reading;
    if (this.#unsent.splice(0).length > 0) this.close();
    return { lines, failure: lines.length < requests.length ? failure : undefined };
  }

  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#socket?.terminate();
    this.#wake?.();
  }

  /** Closes the link if there is no progress for `timeoutMs`. */
  async #until(isDone: () => boolean, timeoutMs: number): Promise<void> {
    while (!isDone() && !this.isClosed) {
      const timer = this.#clock.after(timeoutMs, () => this.close());
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      timer.cancel();
    }
  }

  #write(): void {
    const unsent = this.#unsent;
    while (unsent.length > 0 && !this.isClosed) {
      const piece = unsent.pop()!;
      const count = Math.max(0, this.#socket!.write(piece));
      if (count === piece.length) continue;
      unsent.push(piece.subarray(count));
      break;
    }
    this.#wake?.();
  }

  /** Anything but the awaited lines closes the link: the target is no server of this protocol. */
  #take(chunk: Buffer): void {
    const lines = (this.#partLine + chunk.toString("latin1")).split("\r\n");
    this.#partLine = lines.pop()!;
    for (const line of lines) {
      const isAwaited = this.#lines.length < this.#awaitedCount && /^[-+:]/.test(line);
      if (!isAwaited || this.isClosed) this.close();
      else this.#lines.push(line);
    }
    if (this.#partLine.length > LINE_LENGTH_MAX) this.close();
    this.#wake?.();
  }
}

interface IdleLink {
  readonly name: string;
  readonly link: TargetLink;
  readonly timer: Timer;
}

export interface MigrateLinkParts {
  readonly config: Config;
  readonly clock: Clock;
  readonly tls?: TlsCredentials | undefined;
}

export class MigrateLinkPool implements MigrateLinks {
  readonly #parts: MigrateLinkParts;
  /** Oldest first. */
  readonly #idle = new Set<IdleLink>();
  readonly #busy = new Set<TargetLink>();

  constructor(parts: MigrateLinkParts) {
    this.#parts = parts;
  }

  get idleCount(): number {
    return this.#idle.size;
  }

  async ask(target: MigrateTarget, requests: readonly (readonly Buffer[])[]) {
    const name = JSON.stringify([target.host, target.port, target.auth, target.database]);
    const kept = this.#takeIdle(name);
    const link = kept ?? new TargetLink(this.#parts.clock);
    this.#busy.add(link);
    const failure = kept === undefined ? await this.#prepare(link, target) : undefined;
    const replies =
      failure === undefined ? await link.ask(requests, target.timeoutMs) : { lines: [], failure };
    this.#busy.delete(link);
    if (failure === undefined && !link.isClosed) this.#keep(name, link);
    else link.close();
    return replies;
  }

  /** Closes all connections. Commands that use one get IOERR. */
  close(): void {
    for (const idle of this.#idle) this.#drop(idle);
    for (const link of this.#busy) link.close();
  }

  /** Connects, and sends AUTH and SELECT. Returns the error for the client if one of them fails. */
  async #prepare(link: TargetLink, target: MigrateTarget): Promise<string | undefined> {
    let tls: TLSOptions | undefined;
    try {
      tls = this.#tlsOptions();
    } catch (error) {
      return `${FAILURES.connecting} (TLS: ${(error as Error).message})`;
    }
    const unconnected = await link.open(target, tls);
    if (unconnected !== undefined) return unconnected;
    const auth = target.auth.length === 0 ? [] : [encoded("AUTH", ...target.auth)];
    const requests = [...auth, encoded("SELECT", target.database)];
    const { lines, failure } = await link.ask(requests, target.timeoutMs);
    const error = lines.find((line) => line.startsWith("-"));
    return error === undefined ? failure : targetError(error);
  }

  /** Throws TlsError. */
  #tlsOptions(): TLSOptions | undefined {
    const { config, clock, tls } = this.#parts;
    if (config.get("tls-cluster") !== "yes" || config.get("tls-migrate") === "no") return undefined;
    const hasAuthority = tls?.certificates.some(({ use }) => use === "authority") === true;
    return hasAuthority ? tls.forDialling() : diallingTls(config, clock.wallMs());
  }

  #takeIdle(name: string): TargetLink | undefined {
    for (const idle of this.#idle) {
      if (idle.name !== name || idle.link.isClosed) continue;
      idle.timer.cancel();
      this.#idle.delete(idle);
      return idle.link;
    }
    return undefined;
  }

  #keep(name: string, link: TargetLink): void {
    const [oldest] = this.#idle;
    if (this.#idle.size === IDLE_COUNT_MAX) this.#drop(oldest!);
    const timer = this.#parts.clock.after(IDLE_MS, () => this.#drop(idle));
    const idle: IdleLink = { name, link, timer };
    this.#idle.add(idle);
  }

  #drop(idle: IdleLink): void {
    idle.timer.cancel();
    idle.link.close();
    this.#idle.delete(idle);
  }
}
