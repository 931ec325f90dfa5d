/** A connection as two streams of bytes with back-pressure, and one over TCP or TLS. The node's LocalClient is another. */
import type { TLSOptions } from "bun";
import type { Clock } from "../../base/clock.ts";
import { DialedSocket } from "../../base/net/dialed-socket.ts";

export interface ByteConnection {
  /** Takes `bytes`, and may overwrite them. Resolves to true when more may be sent, to false if the connection has ended. */
  send(bytes: Buffer): Promise<boolean>;
  /** Returns the next bytes, or undefined after the last ones. REQUIRES: no other read() is waiting. */
  read(): Promise<Buffer | undefined>;
  close(): void;
}

export interface DialedServer {
  /** A path is that of a Unix socket. */
  readonly host: string;
  readonly port: number;
  readonly tls?: TLSOptions | undefined;
  /** Undefined: `default`. */
  readonly user?: string | undefined;
  /** Empty: none. */
  readonly password: string;
}

const CONNECT_MS = 10_000;
/** Most bytes that wait to be read before the socket pauses. */
const WINDOW_BYTES = 1024 * 1024;
const KEEP_ALIVE_MS = 15_000;

/** Returns the words of AUTH; none without user and password. */
export function authWords({ user, password }: Pick<DialedServer, "user" | "password">): string[] {
  if (user !== undefined && user !== "") return ["AUTH", user, password];
  return password === "" ? [] : ["AUTH", password];
}

/** The error for an unknown command quotes its arguments, which may be values or a password. */
export function withoutArguments(error: string): string {
  return error.replace(/, with args beginning with:.*/s, "");
}

class SocketConnection implements ByteConnection {
  readonly wire = new DialedSocket();
  readonly #received: Buffer[] = [];
  #receivedBytes = 0;
  #isPaused = false;
  #hasEnded = false;
  #wake: (() => void) | undefined = undefined;

  send(bytes: Buffer): Promise<boolean> {
    if (this.#hasEnded) return Promise.resolve(false);
    return new Promise((done) => this.wire.send(bytes, done));
  }

  async read(): Promise<Buffer | undefined> {
    if (this.#received.length === 0 && !this.#hasEnded)
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    const chunk = this.#received.shift();
    this.#receivedBytes -= chunk?.length ?? 0;
    if (this.#isPaused && this.#receivedBytes === 0) {
      this.#isPaused = false;
      this.wire.socket?.resume();
    }
    return chunk;
  }

  close(): void {
    this.#received.length = 0;
    this.onClose();
    this.wire.socket?.terminate();
  }

  onData(chunk: Buffer): void {
    if (this.#hasEnded) return;
    this.#received.push(chunk);
    this.#receivedBytes += chunk.length;
    if (this.#receivedBytes >= WINDOW_BYTES && !this.#isPaused) {
      this.#isPaused = true;
      this.wire.socket?.pause();
    }
    this.#wake?.();
  }

  onClose(): void {
    this.#hasEnded = true;
    this.wire.dropUnsent();
    this.#wake?.();
  }
}

/** Connects, without AUTH. Throws an Error that says why it could not. */
export async function dial(
  { host, port, tls }: DialedServer,
  clock: Clock,
): Promise<ByteConnection> {
  const connection = new SocketConnection();
  try {
    await connection.wire.connect(clock, {
      host,
      port,
      tls,
      withinMs: CONNECT_MS,
      closedMessage: "it has closed the connection during the TLS handshake",
      onData: (chunk) => connection.onData(chunk),
      onClose: () => connection.onClose(),
    });
    connection.wire.socket!.setKeepAlive(true, KEEP_ALIVE_MS);
    return connection;
  } catch (cause) {
    throw new Error(`cannot connect to ${host}:${port}: ${(cause as Error).message}`, { cause });
  }
}
