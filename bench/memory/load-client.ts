/** A well-behaved client that costs its own process little: it copies no value, and keeps only the start of each reply. */
import { FFIType } from "bun:ffi";
import type { Socket } from "bun";
import { loadFunctions } from "../../src/base/c-library.ts";
import { ReplyScanner } from "../../src/resp/reply-splitter.ts";
import { encodePieces } from "../../src/resp/request-encoder.ts";
import { Violation } from "../harness.ts";

export type LoadCommand = readonly (string | Buffer)[];

const START_BYTES = 160;
/** Shorter parts of a pipeline are joined into one write. */
const JOINED_BYTES_MAX = 16 * 1024;

const SOL_SOCKET = 1;
const SO_SNDBUF = 7;
const SO_RCVBUF = 8;
const BUFFER_BYTES = Int32Array.of(64 * 1024);
const { i32, ptr } = FFIType;

/**
 * Real clients have other machines. Here the unsent values of thousands would use up the kernel's memory for TCP, and stall all sockets.
 * `isReadingSlowly`: the same for their unread replies.
 */
export function setSocketBuffers(socket: Socket, isReadingSlowly = false): void {
  calls ??= load();
  for (const option of isReadingSlowly ? [SO_SNDBUF, SO_RCVBUF] : [SO_SNDBUF])
    calls.setsockopt((socket as Socket & { fd: number }).fd, SOL_SOCKET, option, BUFFER_BYTES, 4);
}

const load = () => loadFunctions({ setsockopt: { args: [i32, i32, i32, ptr, i32], returns: i32 } });
let calls: ReturnType<typeof load> | undefined;

export class LoadClient {
  #socket!: Socket;
  readonly #scanner = new ReplyScanner();
  /** The next one is last. */
  #unsent: Buffer[] = [];
  #allowedBytes = Infinity;
  /** The longest time from the last byte of a pipeline to its last reply. */
  longestMs = 0;
  #sentMs = 0;
  #dueCount = 0;
  #start = "";
  #answer: PromiseWithResolvers<string> | undefined = undefined;

  static async open(port: number): Promise<LoadClient> {
    const client = new LoadClient();
    await client.#connect(port);
    return client;
  }

  async #connect(port: number): Promise<void> {
    this.#socket = await Bun.connect({
      hostname: "127.0.0.1",
      port,
      socket: {
        data: (_socket, chunk) => this.#onData(chunk),
        drain: () => this.#write(),
        close: () => this.#answer?.reject(new Violation("a client was disconnected")),
      },
    });
    setSocketBuffers(this.#socket);
  }

  /** Sends a pipeline. Throws if a reply is an error, or the last does not begin with `expected`. */
  async ask(commands: readonly LoadCommand[], expected = "", readDelayMs = 0): Promise<string> {
    const parts = commands.flatMap((words) => encodePieces(words));
    const isShort = parts.every(({ length }) => length < JOINED_BYTES_MAX);
    this.#unsent = isShort ? [Buffer.concat(parts)] : parts.reverse();
    this.#dueCount = commands.length;
    this.#answer = Promise.withResolvers();
    this.#write();
    if (readDelayMs > 0) {
      this.#socket.pause();
      setTimeout(() => this.#socket.resume(), readDelayMs);
    }
    const start = await this.#answer.promise;
    this.longestMs = Math.max(this.longestMs, performance.now() - this.#sentMs);
    if (start.startsWith(expected)) return start;
    throw new Violation(`expected ${JSON.stringify(expected)}, got ${JSON.stringify(start)}`);
  }

  /** Sends only so many bytes of the next pipeline at once, and the rest after `delayMs`. */
  stallAfter(bytes: number, delayMs: number): this {
    this.#allowedBytes = bytes;
    setTimeout(() => {
      this.#allowedBytes = Infinity;
      this.#write();
    }, delayMs);
    return this;
  }

  close(): void {
    this.#socket.terminate();
  }

  #write(): void {
    for (let part = this.#unsent.pop(); part !== undefined; part = this.#unsent.pop()) {
      const written = this.#socket.write(part.subarray(0, this.#allowedBytes));
      this.#allowedBytes -= written;
      this.#sentMs = performance.now();
      if (written === part.length) continue;
      if (written < 0) this.#answer!.reject(new Violation("a client was disconnected"));
      else this.#unsent.push(part.subarray(written));
      return;
    }
  }

  #onData(chunk: Buffer): void {
    for (let at = 0; at < chunk.length;) {
      const end = this.#scanner.scan(chunk, at, chunk.length);
      const shownEnd = Math.min(
        end < 0 ? chunk.length : end,
        at + START_BYTES - this.#start.length,
      );
      this.#start += chunk.toString("latin1", at, shownEnd);
      if (end < 0) return;
      if (this.#start.startsWith("-")) this.#answer!.reject(new Violation(this.#start.trim()));
      if (--this.#dueCount === 0) this.#answer!.resolve(this.#start);
      this.#start = "";
      at = end;
    }
  }
}
