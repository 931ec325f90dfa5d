/** A connection that collects all that a server sends, as text, without waiting for any of it. */
import { encodeRequest, replyEnd } from "../support/raw-connection.ts";

const PUSH = 0x3e;

function textOf(bytes: Buffer): string {
  const text = bytes.toString("latin1").replace(/(?<=^|\n)([$=])\d+\r\n/g, "$1");
  return text.replaceAll("\r\n", " ").trimEnd();
}

/**
 * Returns the first reply, or undefined if it is incomplete. Redis 7.0 writes a client's own pushes between the elements of the
 * reply to EXEC, without counting them. They become parts of their own.
 */
function firstFrame(bytes: Buffer): { parts: Buffer[]; end: number } | undefined {
  const header = /^\*(\d+)\r\n/.exec(bytes.toString("latin1", 0, 16));
  let end = header?.[0].length ?? 0;
  const [reply, pushes] = [[bytes.subarray(0, end)], [] as Buffer[]];
  while (reply.length <= Number(header?.[1] ?? 1)) {
    const start = end;
    end = replyEnd(bytes, start);
    if (end < 0) return undefined;
    (header !== null && bytes[start] === PUSH ? pushes : reply).push(bytes.subarray(start, end));
  }
  return { parts: [Buffer.concat(reply), ...pushes], end };
}

export class Wire {
  /** Replies and pushes that have arrived. Line ends are spaces, and strings have no lengths. */
  readonly frames: string[] = [];
  isClosed = false;
  address = "";
  #socket!: Bun.Socket;
  #unread: Buffer = Buffer.alloc(0);
  #wake: () => void = () => undefined;

  static async open(port: number): Promise<Wire> {
    const wire = new Wire();
    await wire.#connect(port);
    return wire;
  }

  async #connect(port: number): Promise<void> {
    this.#socket = await Bun.connect({
      hostname: "127.0.0.1",
      port,
      socket: {
        data: (_, chunk) => this.#take(chunk),
        close: () => {
          this.isClosed = true;
          this.#wake();
        },
        error: () => undefined,
      },
    });
    this.address = `127.0.0.1:${this.#socket.localPort}`;
  }

  #take(chunk: Buffer): void {
    this.#unread = Buffer.concat([this.#unread, chunk]);
    for (;;) {
      const frame = firstFrame(this.#unread);
      if (frame === undefined) break;
      this.frames.push(...frame.parts.map(textOf));
      this.#unread = this.#unread.subarray(frame.end);
    }
    this.#wake();
  }

  send(requests: readonly (readonly string[])[]): void {
    this.#socket.write(Buffer.concat(requests.map(encodeRequest)));
  }

  /** REQUIRES: the connection gets replies only. */
  async ask(request: string): Promise<string> {
    this.send([request.split(" ")]);
    while (this.frames.length === 0) {
      if (this.isClosed) throw new Error(`the connection has ended at ${request}`);
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return this.frames.shift()!;
  }

  close(): void {
    this.#socket.end();
  }
}
