/**
 * The port for clients of a simulated node: what production's server takes for the system's sockets, over simulated
 * connections.
 */
import type { Socket, TCPSocketListener } from "bun";
import type { Connection } from "../connection.ts";
import type { Life } from "../process.ts";
import { type Answer, CLIENT_PORT } from "./cluster-protocol.ts";

export interface ClientPortOptions {
  readonly life: Life;
  /** Units that the node has forwarded for a session so far. */
  forwardsOf(session: number): number;
}

interface Handlers {
  open(socket: unknown): void;
  data(socket: unknown, chunk: Buffer): void;
  drain(socket: unknown): void;
  end(socket: unknown): void;
  close(socket: unknown): void;
}

/** In place of Bun.listen. */
export function listenOn(options: ClientPortOptions): typeof Bun.listen {
  const { life } = options;
  return ((listening: { readonly socket: unknown }) => {
    const handlers = listening.socket as Handlers;
    life.network.listen(life, CLIENT_PORT, (connection) => {
      new SimSocket(options, handlers, connection).open();
    });
    const listener: Pick<TCPSocketListener, "port" | "stop"> = { port: 1, stop: () => undefined };
    return listener;
  }) as unknown as typeof Bun.listen;
}

type Surface = Pick<
  Socket<{ readonly id: number } | undefined>,
  | "data"
  | "remoteAddress"
  | "remotePort"
  | "localAddress"
  | "localPort"
  | "pause"
  | "resume"
  | "terminate"
>;

class SimSocket implements Surface {
  /** Undefined for a connection that is refused. */
  data: { readonly id: number } | undefined = undefined;
  /** Each client has its own: servers remember whom they have redirected. */
  readonly remoteAddress: string;
  readonly remotePort = 1;
  readonly localAddress = "127.0.0.1";
  readonly localPort = 1;
  readonly #options: ClientPortOptions;
  readonly #handlers: Handlers;
  readonly #connection: Connection;
  /** Arrived while the server did not read. */
  readonly #unread: Buffer[] = [];
  #isPaused = false;
  #isClosed = false;

  constructor(options: ClientPortOptions, handlers: Handlers, connection: Connection) {
    this.#options = options;
    this.#handlers = handlers;
    this.#connection = connection;
    this.remoteAddress = `127.0.1.${/\d+$/.exec(connection.peerName)?.[0]}`;
  }

  open(): void {
    this.#connection.handlers = {
      onMessage: (message) => {
        this.#unread.push(message as Buffer);
        this.#read();
      },
      onDrain: () => {
        if (!this.#isClosed) this.#handlers.drain(this);
      },
      onClose: (reason) => {
        if (reason === "ended") this.#handlers.end(this);
        else this.#close();
      },
    };
    this.#handlers.open(this);
  }

  write(bytes: Buffer, start: number, count: number): number {
    if (this.#isClosed) return -1;
    const { forwardsOf, life } = this.#options;
    const answer: Answer = {
      // The session uses its buffer again.
      bytes: Buffer.from(bytes.subarray(start, start + count)),
      node: `${life.name}.${life.process.bootCount}`,
      forwards: forwardsOf(this.data?.id ?? 0),
    };
    // A peer that has closed its end reads nothing any more.
    const isTaken = this.#connection.isClosed || this.#connection.send(answer, count);
    return isTaken ? count : 0;
  }

  end(last?: Uint8Array): void {
    if (last !== undefined) this.write(Buffer.from(last), 0, last.length);
    this.#connection.close();
    this.#close();
  }

  terminate(): void {
    this.#connection.abort();
    this.#close();
  }

  setNoDelay(): void {}

  setKeepAlive(): void {}

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    if (this.#unread.length > 0) this.#options.life.clock.immediate(() => this.#read());
  }

  #read(): void {
    while (!this.#isPaused && !this.#isClosed) {
      const chunk = this.#unread.shift();
      if (chunk === undefined) return;
      this.#handlers.data(this, chunk);
    }
  }

  /** Never within a call of the server's own. */
  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#options.life.clock.immediate(() => this.#handlers.close(this));
  }
}
