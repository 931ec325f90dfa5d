/**
 * A client inside this process, for the HTTP port: a session without a real socket. Its requests are parsed, routed, parked,
 * gated and answered exactly like those of a connection.
 *
 *     send(bytes) ──► Session ──► replies ──► at most WINDOW_BYTES wait here ──► read()
 *
 * Back-pressure works in both directions: send() waits while the session takes no more bytes (a large argument needs memory),
 * and the session stops writing while no replies are read. close() before the end has the effect of a broken connection.
 *
 * Commands for other nodes' slots are always forwarded, since an HTTP client cannot follow a redirect.
 */

import type { StreamSocket } from "../base/net/stream-socket.ts";
import type { User } from "../execution/access/user.ts";
import { ClientRouting } from "../routing/client-routing.ts";
import { Session } from "./session/session.ts";
import type { SessionHost } from "./session/session-state.ts";

/** Most bytes of replies that wait to be read. */
const WINDOW_BYTES = 256 * 1024;

export interface LocalClientParts {
  readonly id: number;
  readonly host: SessionHost;
  readonly user: User;
  /** Address and port of the HTTP client. */
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly onInput: (() => void) | undefined;
  /** Called once, when the client is closed. */
  onClose(): void;
}

/** Takes the place of the socket for the session. */
class LocalSocket implements StreamSocket {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localAddress = "http";
  readonly localPort = 0;
  readonly #chunks: Buffer[] = [];
  #waitingBytes = 0;
  #reader: (() => void) | undefined = undefined;
  #resume: (() => void) | undefined = undefined;
  readonly #onTerminate: () => void;
  isBlocked = false;
  isPaused = false;
  isEnded = false;

  constructor({ remoteAddress, remotePort }: LocalClientParts, onTerminate: () => void) {
    this.#onTerminate = onTerminate;
    this.remoteAddress = remoteAddress;
    this.remotePort = remotePort;
  }

  write(bytes: Buffer, start: number, count: number): number {
    const taken = Math.min(count, WINDOW_BYTES - this.#waitingBytes);
    this.isBlocked = taken < count;
    if (taken === 0) return 0;
    // Copy the bytes: the session reuses its buffer.
    const copy = Buffer.allocUnsafeSlow(taken);
    copy.set(bytes.subarray(start, start + taken));
    this.#chunks.push(copy);
    this.#waitingBytes += taken;
    this.#reader?.();
    return taken;
  }

  take(): Buffer | undefined {
    const chunk = this.#chunks.shift();
    this.#waitingBytes -= chunk?.length ?? 0;
    return chunk;
  }

  /** Resolves when there is a chunk to take, or when the connection has ended. */
  readable(): Promise<void> {
    if (this.#chunks.length > 0 || this.isEnded) return Promise.resolve();
    return new Promise((resolve) => {
      this.#reader = resolve;
    });
  }

  resumed(): Promise<void> {
    if (!this.isPaused || this.isEnded) return Promise.resolve();
    return new Promise((resolve) => {
      this.#resume = resolve;
    });
  }

  end(): void {
    this.isEnded = true;
    this.#reader?.();
    this.#resume?.();
  }

  terminate(): void {
    this.#onTerminate();
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
    this.#resume?.();
  }
}

export class LocalClient {
  readonly #socket: LocalSocket;
  readonly #session: Session;
  readonly #onInput: (() => void) | undefined;
  readonly #onClose: () => void;

  constructor(parts: LocalClientParts) {
    this.#onInput = parts.onInput;
    this.#onClose = parts.onClose;
    this.#socket = new LocalSocket(parts, () => this.close());
    this.#session = new Session(parts.id, this.#socket, parts.host, parts.user);
    this.#session.routing = new ClientRouting("local");
  }

  /** Whether the session has ended. Replies that are already here can still be read. */
  get hasEnded(): boolean {
    return this.#socket.isEnded;
  }

  /** Has the effect of CLIENT SETNAME. */
  setName(name: string): void {
    this.#session.name = name;
  }

  /** Sends a part of a request. Resolves to true when the next part may be sent, to false if the session takes no more. */
  async send(bytes: Buffer): Promise<boolean> {
    await this.#socket.resumed();
    if (this.#socket.isEnded || this.#session.isClosing) return false;
    this.#onInput?.();
    this.#session.onData(bytes);
    await this.#socket.resumed();
    return !this.#socket.isEnded;
  }

  /** Returns the next bytes of replies, or undefined after the last ones. REQUIRES: no other read() is waiting. */
  async read(): Promise<Buffer | undefined> {
    await this.#socket.readable();
    const chunk = this.#socket.take();
    if (chunk !== undefined && this.#socket.isBlocked && !this.#session.isClosed) {
      this.#socket.isBlocked = false;
      this.#session.onDrain();
    }
    return chunk;
  }

  close(): void {
    if (this.#session.isClosed) return;
    this.#socket.end();
    this.#session.closer.close();
    this.#session.context.server.watchedKeys.removeAll(this.#session);
    this.#onClose();
  }
}
