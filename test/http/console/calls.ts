/** Calls to the console's routes, as its page makes them. */
import { expect } from "bun:test";
import { SystemClock } from "../../../src/base/clock.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { Config } from "../../../src/config/config.ts";
import type { ConsoleReply, RunOptions } from "../../../src/http/console/api/answers.ts";
import { HttpPort } from "../../../src/http/http-port.ts";
import { freePort } from "../../support/ports.ts";

/** Opens an HTTP port in this process. It has no server yet. */
export function openHttpPort(...flags: string[]): HttpPort {
  const argv = ["--bind", "127.0.0.1", "--http-port", `${freePort()}`, ...flags];
  return new HttpPort({
    config: Config.load({ argv, environment: {} }),
    clock: new SystemClock(),
    logger: createLogger({ level: "nothing", file: "" }),
    onFatal: (error) => {
      throw error;
    },
  });
}

export class ConsoleCalls {
  readonly #origin: string;
  readonly headers: Readonly<Record<string, string>>;

  /** `login` is `name:password`. */
  constructor(httpPort: number, login?: string) {
    this.#origin = `http://127.0.0.1:${httpPort}`;
    this.headers =
      login === undefined
        ? { "x-dkv-console": "any" }
        : {
            "x-dkv-console": `user=${btoa(login.split(":")[0]!)}`,
            authorization: `Basic ${btoa(login)}`,
          };
  }

  post(name: string, body: unknown = {}, options: RequestInit = {}): Promise<Response> {
    const request = { method: "POST", headers: this.headers, body: JSON.stringify(body) };
    return fetch(`${this.#origin}/console/api/${name}`, { ...request, ...options });
  }

  /** Throws the status and the text of a refusal. */
  async call<T>(name: string, body: unknown = {}): Promise<T> {
    const response = await this.post(name, body);
    if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
    return (await response.json()) as T;
  }

  /** The words of each line are separated by spaces. */
  run(lines: readonly string[], options: RunOptions = {}): Promise<ConsoleReply[]> {
    return this.call("run", { commands: lines.map((line) => line.split(" ")), ...options });
  }
}

/** Matches an error reply. */
export const errorWith = (text: string) => ({ error: expect.stringContaining(text) });
