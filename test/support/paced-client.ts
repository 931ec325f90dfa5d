/** A client whose link the test controls: how much of its requests has been sent, and whether it reads. */
import type { Socket, TLSOptions } from "bun";
import { setSocketBuffers } from "../../bench/memory/load-client.ts";
import { ReplySplitter } from "../../src/resp/reply-splitter.ts";
import { encodeCommand, type Words } from "../../src/resp/request-encoder.ts";

/** Returns a short reply as it is, without its last line end, and a digest of a long one. */
const shown = (reply: Buffer): string =>
  reply.length < 300 ? reply.toString("latin1").trimEnd() : `${reply.length}#${Bun.hash(reply)}`;

/** Returns what PacedClient shows of a reply with this value. */
export const shownBulk = (value: Buffer): string =>
  shown(Buffer.concat([Buffer.from(`$${value.length}\r\n`), value, Buffer.from("\r\n")]));

export class PacedClient {
  #socket!: Socket;
  readonly #splitter = new ReplySplitter((reply) => this.#due.shift()!(shown(reply)));
  readonly #due: ((reply: string) => void)[] = [];
  #unsent = Buffer.alloc(0);
  #sendBytes = Infinity;
  #readBytes = Infinity;
  isClosed = false;

  static async open(port: number, tls?: TLSOptions): Promise<PacedClient> {
    const client = new PacedClient();
    await client.#connect(port, tls);
    await client.ask(["PING"]);
    return client;
  }

  async #connect(port: number, tls?: TLSOptions): Promise<void> {
    this.#socket = await Bun.connect({
      ...{ hostname: "127.0.0.1", port, tls },
      socket: {
        data: (_, chunk) => this.#onData(chunk),
        drain: () => this.#write(),
        close: () => {
          this.isClosed = true;
          for (const resolve of this.#due.splice(0)) resolve("closed");
        },
      },
    });
    setSocketBuffers(this.#socket, true);
  }

  /** From now on the client sends so many bytes, and reads about so many. */
  allow(sendBytes = Infinity, readBytes = Infinity): this {
    [this.#sendBytes, this.#readBytes] = [sendBytes, readBytes];
    if (readBytes > 0) this.#socket.resume();
    else this.#socket.pause();
    this.#write();
    return this;
  }

  ask(...commands: Words[]): Promise<string[]> {
    this.#unsent = Buffer.concat([this.#unsent, ...commands.map(encodeCommand)]);
    this.#write();
    const reply = () => new Promise<string>((resolve) => this.#due.push(resolve));
    return Promise.all(commands.map(() => (this.isClosed ? "closed" : reply())));
  }

  vanish(): void {
    this.#socket.terminate();
  }

  /** Sends a FIN, as a client does that gives up before any reply has come. */
  leave(): void {
    this.#socket.end();
  }

  #write(): void {
    const count = Math.min(this.#unsent.length, this.#sendBytes);
    const written = count === 0 ? 0 : Math.max(0, this.#socket.write(this.#unsent, 0, count));
    this.#unsent = this.#unsent.subarray(written);
    this.#sendBytes -= written;
  }

  #onData(chunk: Buffer): void {
    this.#readBytes -= chunk.length;
    if (this.#readBytes <= 0) this.#socket.pause();
    this.#splitter.push(chunk);
  }
}
