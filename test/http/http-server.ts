/** dkv with its HTTP port, as a process, for tests. */

import * as net from "node:net";
import { DKV } from "../support/dkv-program.ts";
import { freePort } from "../support/ports.ts";
import { decodeReply, encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { type ServerProcess, startServer } from "../support/server-process.ts";

export class HttpServer {
  readonly httpPort: number;
  readonly #process: ServerProcess;

  private constructor(httpPort: number, process: ServerProcess) {
    this.httpPort = httpPort;
    this.#process = process;
  }

  static async start(...flags: string[]): Promise<HttpServer> {
    const httpPort = freePort();
    const server = await startServer((port, directory) => [
      ...[...DKV, "--port", `${port}`, "--dir", directory, "--bind", "127.0.0.1"],
      ...["--http-port", `${httpPort}`, "--maxmemory", "256mb", "--loglevel", "warning"],
      ...flags,
    ]);
    return new HttpServer(httpPort, server);
  }

  get port(): number {
    return this.#process.port;
  }

  fetch(path: string, options: RequestInit = {}): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.httpPort}${path}`, options);
  }

  async text(path: string, options: RequestInit = {}): Promise<string> {
    return await (await this.fetch(path, options)).text();
  }

  /** Sends bytes as they are; what comes back until the server ends the connection, or `waitMs` have passed. */
  raw(bytes: string, waitMs = 3000): Promise<string> {
    return new Promise((resolve) => {
      let answer = "";
      const socket = net.connect(this.httpPort, "127.0.0.1", () => socket.write(bytes, "latin1"));
      const timer = setTimeout(() => socket.destroy(), waitMs);
      socket.on("data", (chunk: Buffer) => {
        answer += chunk.toString("latin1");
      });
      socket.on("error", () => undefined);
      socket.on("close", () => {
        clearTimeout(timer);
        resolve(answer);
      });
    });
  }

  /** One command over RESP. */
  async ask(...words: string[]) {
    const connection = await RawConnection.open(this.port);
    try {
      connection.send(encodeRequest(words));
      return decodeReply((await connection.reply())!, 0)[0];
    } finally {
      connection.close();
    }
  }

  stop(): Promise<void> {
    return this.#process.stop();
  }
}
