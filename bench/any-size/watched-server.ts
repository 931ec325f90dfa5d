/** Runs work on a server while another client measures how long it is held up, and samples the server's memory. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { encodeCommand } from "../client.ts";
import { type ServerProcess, Violation } from "../harness.ts";
import { memorySample } from "../process-stats.ts";

const END = "end of the replies";
const END_REQUEST = encodeCommand(["ECHO", END]);
const END_REPLY = `$${END.length}\r\n${END}\r\n`;
const PROBE_INTERVAL_MS = 2;
const MEMORY_INTERVAL_MS = 50;

/** A connection that receives replies without parsing them. */
export class BulkConnection {
  readonly #socket: Socket;
  #chunks: Buffer[] = [];
  #tail = "";
  #answer: PromiseWithResolvers<Buffer[]> | undefined = undefined;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("error", (error) => this.#answer?.reject(error));
    socket.on("close", () => this.#answer?.reject(new Violation("the server closed a connection")));
    socket.on("data", (chunk: Buffer) => {
      this.#chunks.push(chunk);
      const end = chunk.subarray(-END_REPLY.length).toString("latin1");
      this.#tail = (this.#tail + end).slice(-END_REPLY.length);
      if (this.#tail === END_REPLY) this.#answer!.resolve(this.#chunks);
    });
  }

  static async open(port: number): Promise<BulkConnection> {
    const socket = connect({ host: "127.0.0.1", port, noDelay: true });
    await once(socket, "connect");
    return new BulkConnection(socket);
  }

  /** Sends encoded requests. Throws unless the first reply begins with `expected`. Returns the chunks for repliesOf(). */
  async ask(requests: Buffer, expected: string): Promise<Buffer[]> {
    this.#chunks = [];
    this.#answer = Promise.withResolvers();
    this.#socket.write(requests);
    this.#socket.write(END_REQUEST);
    const chunks = await this.#answer.promise;
    const start = chunks[0]!.toString("latin1", 0, 200);
    if (start.startsWith(expected)) return chunks;
    throw new Violation(`expected ${JSON.stringify(expected)}, got ${JSON.stringify(start)}`);
  }

  close(): void {
    this.#socket.destroy();
  }
}

export const repliesOf = (chunks: readonly Buffer[]): Buffer =>
  Buffer.concat(chunks).subarray(0, -END_REPLY.length);

export interface Watched {
  readonly what: string;
  readonly seconds: number;
  readonly cpuSeconds: number;
  /** The longest that the other client has waited for a reply. */
  readonly waitMs: number;
  readonly rssBytes: number;
}

/** The other client sends `probe` again and again. */
export async function watch(
  server: ServerProcess,
  what: string,
  probe: string,
  work: () => Promise<unknown>,
): Promise<Watched> {
  const other = await BulkConnection.open(server.port);
  const request = encodeCommand(probe.split(" "));
  let waitMs = 0;
  let rssBytes = 0;
  let seconds: number | undefined;
  const sample = (): void => {
    rssBytes = Math.max(rssBytes, memorySample(server.pid)?.rssBytes ?? 0);
  };
  const sampling = setInterval(sample, MEMORY_INTERVAL_MS);
  const cpuBefore = server.cpuSeconds();
  const startMs = performance.now();
  const working = work().finally(() => {
    seconds = (performance.now() - startMs) / 1000;
    clearInterval(sampling);
  });
  const probing = async (): Promise<void> => {
    while (seconds === undefined) {
      const sentMs = performance.now();
      await other.ask(request, "");
      waitMs = Math.max(waitMs, performance.now() - sentMs);
      await Bun.sleep(PROBE_INTERVAL_MS);
    }
  };
  await Promise.all([working, probing()]);
  other.close();
  sample();
  return { what, seconds: seconds!, cpuSeconds: server.cpuSeconds() - cpuBefore, waitMs, rssBytes };
}
