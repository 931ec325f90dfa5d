/**
 * The client libraries of the campaign, each a script beside this file with the arguments PREFIX PASSWORD PORT…. A script sends
 * INCR PREFIX:0, INCR PREFIX:1 … to database 3, one at a time and each once, until it is killed. It prints
 *
 *     version VERSION        answered NUMBER        failed NUMBER MESSAGE
 */
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { PASSWORD } from "./deployments.ts";

export const DATABASE = 3;
/** Ends a script that has outlived the campaign. */
const LIFE_SECONDS_MAX = 900;

export type Phase = "start" | "handover" | "kill";

export interface Library {
  readonly name: string;
  readonly interpreter: string;
  readonly file: string;
}

export interface Attempt {
  readonly key: string;
  readonly phase: Phase;
  /** Undefined: the write was answered. */
  readonly error: string | undefined;
}

export function libraries(python: string): Library[] {
  return [
    { name: "ioredis", interpreter: "node", file: "ioredis.mjs" },
    { name: "node-redis", interpreter: "node", file: "node-redis.mjs" },
    { name: "redis-py", interpreter: python, file: "redis-py.py" },
    { name: "redis-rb", interpreter: "/usr/bin/ruby", file: "redis-rb.rb" },
    { name: "phpredis", interpreter: "php", file: "phpredis.php" },
  ];
}

export class LibraryWriter {
  readonly name: string;
  version = "";
  phase: Phase = "start";
  readonly attempts: Attempt[] = [];
  answeredCount = 0;
  readonly #child: Bun.Subprocess<"ignore", "pipe", "pipe">;
  readonly #errors: Promise<string>;
  readonly #read: Promise<void>;

  constructor({ name, interpreter, file }: Library, sentinelPorts: readonly number[]) {
    this.name = name;
    const script = [join(import.meta.dirname, file), name, PASSWORD, ...sentinelPorts.map(String)];
    this.#child = Bun.spawn(
      ["timeout", "--foreground", `${LIFE_SECONDS_MAX}`, interpreter, ...script],
      {
        stdout: "pipe",
        stderr: "pipe",
      },
    );
    this.#errors = this.#child.stderr.text();
    this.#read = this.#readLines();
  }

  /** Throws if the script has ended by itself. */
  async expectRunning(): Promise<void> {
    if (this.#child.exitCode === null && this.#child.signalCode === null) return;
    throw new Error(`${this.name} has ended:\n${(await this.#errors).slice(-2000)}`);
  }

  async stop(): Promise<void> {
    this.#child.kill("SIGTERM");
    await this.#read;
  }

  async #readLines(): Promise<void> {
    for await (const line of createInterface({ input: Readable.from(this.#child.stdout) })) {
      const [what, value = "", ...rest] = line.split(" ");
      if (what === "version") this.version = value;
      if (what === "answered") this.answeredCount++;
      if (what !== "answered" && what !== "failed") continue;
      const error = what === "failed" ? rest.join(" ") : undefined;
      this.attempts.push({ key: `${this.name}:${value}`, phase: this.phase, error });
    }
  }
}
