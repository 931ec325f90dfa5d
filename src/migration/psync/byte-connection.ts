/** A connection as two streams of bytes with back-pressure, and one over TCP or TLS. The node's LocalClient is another. */
import type { Socket, SocketOptions, TLSOptions } from "bun";
import type { Clock } from "../../base/clock.ts";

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
  socket: Socket<undefined> | undefined = undefined;
  readonly #received: Buffer[] = [];
  readonly #unsent: { bytes: Buffer; readonly done: (isOpen: boolean) => void }[] = [];
  #receivedBytes = 0;
  #isPaused = false;
  #hasEnded = false;
  #wake: (() => void) | undefined = undefined;

  send(bytes: Buffer): Promise<boolean> {
    if (this.#hasEnded) return Promise.resolve(false);
    return new Promise((done) => {
      if (this.#unsent.push({ bytes, done }) === 1) this.onDrain();
    });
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
      this.socket?.resume();
    }
    return chunk;
  }

  close(): void {
    this.#received.length = 0;
    this.onClose();
    this.socket?.terminate();
  }

  onData(chunk: Buffer): void {
    if (this.#hasEnded) return;
    this.#received.push(chunk);
    this.#receivedBytes += chunk.length;
    if (this.#receivedBytes >= WINDOW_BYTES && !this.#isPaused) {
      this.#isPaused = true;
      this.socket?.pause();
    }
    this.#wake?.();
  }

  onDrain(): void {
    for (let first = this.#unsent[0]; first !== undefined; first = this.#unsent[0]) {
      const written = Math.max(0, this.socket!.write(first.bytes));
      if (written < first.bytes.length) {
        first.bytes = first.bytes.subarray(written);
        return;
      }
      this.#unsent.shift()?.done(true);
    }
  }

  onClose(): void {
    this.#hasEnded = true;
    for (const { done } of this.#unsent.splice(0)) done(false);
    this.#wake?.();
  }
}

/** Connects, without AUTH. Throws an Error that says why it could not. */
export async function dial(
  { host, port, tls }: DialedServer,
  clock: Clock,
): Promise<ByteConnection> {
  const connection = new SocketConnection();
  const late = Promise.withResolvers<never>();
  const timer = clock.after(CONNECT_MS, () => late.reject(new Error("no answer in time")));
  /** Resolves with the error, if there is one. */
  const handshake = Promise.withResolvers<Error | undefined>();
  const options = {
    data: undefined,
    socket: {
      handshake: (socket: Socket<undefined>, isDone: boolean, error: Error | null) => {
        const isGood = socket.authorized || (tls?.rejectUnauthorized === false && isDone);
        handshake.resolve(isGood ? undefined : (error ?? new Error("it is not trusted")));
      },
      data: (_socket: unknown, chunk: Buffer) => connection.onData(chunk),
      drain: () => connection.onDrain(),
      close: () => {
        handshake.resolve(new Error("it has closed the connection during the TLS handshake"));
        connection.onClose();
      },
      error: () => undefined,
    },
  } satisfies SocketOptions<undefined>;
  let connecting: Promise<Socket<undefined>> | undefined;
  try {
    connecting = host.startsWith("/")
      ? Bun.connect<undefined>({ ...options, unix: host })
      : Bun.connect<undefined>({ ...options, hostname: host, port, tls: tls ?? false });
    connection.socket = await Promise.race([connecting, late.promise]);
    connection.socket.setNoDelay(true);
    connection.socket.setKeepAlive(true, KEEP_ALIVE_MS);
    const failure = tls && (await Promise.race([handshake.promise, late.promise]));
    if (failure !== undefined) throw failure;
    return connection;
  } catch (cause) {
    connecting?.then(
      (socket) => socket.terminate(),
      () => undefined,
    );
    throw new Error(`cannot connect to ${host}:${port}: ${(cause as Error).message}`, { cause });
  } finally {
    timer.cancel();
  }
}
