/** Calls to the console's routes, as its page makes them. */
import { expect } from "bun:test";
import { SystemClock } from "../../src/base/clock.ts";
import { createLogger } from "../../src/base/logger.ts";
import { slotCount } from "../../src/base/slots/slot-ranges.ts";
import { Config } from "../../src/config/config.ts";
import type { ActionCluster } from "../../src/console/api/actions-answers.ts";
import type { ConsoleReply, RunOptions } from "../../src/console/api/answers.ts";
import { openConsolePort } from "../../src/console/console-port.ts";
import type { HttpPort } from "../../src/http/http-port.ts";
import { until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/ports.ts";

const DRAIN_STEP_SLOTS = 128;

/** Opens an HTTP port in this process. It has no server yet. */
export function openHttpPort(...flags: string[]): HttpPort {
  const argv = ["--bind", "127.0.0.1", "--http-port", `${freePort()}`, ...flags];
  return openConsolePort({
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

/** Waits for the end of a drain. It waits in steps, since a whole drain can outlast one `until` on a busy machine. */
export async function untilRetired(calls: ConsoleCalls, setId: string): Promise<void> {
  const find = async () =>
    (await calls.call<ActionCluster>("action-cluster")).sets.find(({ id }) => id === setId);
  const countLeft = async () => slotCount((await find())?.slots ?? []);
  for (let bound = await countLeft(); bound > 0; bound -= DRAIN_STEP_SLOTS)
    await until(`at most ${bound} slots are left`, async () => (await countLeft()) <= bound);
  await until("the set is gone", async () => (await find()) === undefined);
}

/** Matches an error reply. */
export const errorWith = (text: string) => ({ error: expect.stringContaining(text) });
