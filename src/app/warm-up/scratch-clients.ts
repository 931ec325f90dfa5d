/** The clients of scratch servers. */
import type { Socket } from "bun";
import { ReplyScanner } from "../../resp/reply-splitter.ts";
import type { Server } from "../../server/server.ts";
import type { SocketPairs } from "./socket-pairs.ts";

export class ScratchClients {
  readonly #pairs: SocketPairs;
  readonly #connections: { readonly socket: Socket; readonly server: Server }[] = [];
  #awaitedCount = 0;
  #onAnswered: (() => void) | undefined = undefined;
  #failure: Error | undefined = undefined;

  constructor(pairs: SocketPairs) {
    this.#pairs = pairs;
  }

  async connect(server: Server): Promise<void> {
    const scanner = new ReplyScanner();
    const handler: Bun.SocketHandler<undefined> = {
      data: (_, chunk) => this.#countReplies(scanner, chunk),
      close: (closed) => {
        if (this.#connections.some(({ socket }) => socket === closed))
          this.fail(new Error("a connection has ended"));
      },
    };
    const socket = await this.#pairs.join(handler, server.socketHandler());
    this.#connections.push({ socket, server });
  }

  /** Sends each list of requests on a connection of its own, and waits for all replies. Rejects if one is an error. */
  async exchange(pipelines: readonly (readonly string[])[]): Promise<void> {
    this.throwFailure();
    await new Promise<void>((resolve) => {
      this.#onAnswered = resolve;
      for (const [index, requests] of pipelines.entries()) {
        const text = requests.join("");
        this.#awaitedCount += requests.length;
        if (this.#connections[index]!.socket.write(text) < text.length)
          this.fail(new Error("a socket has no room for a request"));
      }
    });
    this.throwFailure();
    if (this.#connections.some(({ server }) => server.context.statistics.errorReplies > 0))
      throw new Error("a command has failed");
  }

  disconnect(): void {
    for (const { socket } of this.#connections.splice(0)) socket.terminate();
  }

  /** Makes the running exchange reject, and all later ones. */
  fail(error: Error): void {
    this.#failure ??= error;
    this.#onAnswered?.();
  }

  throwFailure(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  #countReplies(scanner: ReplyScanner, chunk: Buffer): void {
    const end = chunk.length;
    for (let at = scanner.scan(chunk, 0, end); at >= 0; at = scanner.scan(chunk, at, end))
      if (--this.#awaitedCount === 0) this.#onAnswered?.();
  }
}
