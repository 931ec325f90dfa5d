/** A program that somebody starts in a terminal and follows by what it prints. */
import { expect } from "bun:test";
import { until } from "./dkv-cluster.ts";

export class FollowedProcess {
  readonly child: Bun.Subprocess<"pipe", "pipe", "pipe">;
  output = "";
  readonly #read: Promise<void>;

  constructor(command: readonly string[]) {
    const pipes = { stdin: "pipe", stdout: "pipe", stderr: "pipe" } as const;
    this.child = Bun.spawn([...command], pipes);
    this.#read = this.#readAll();
  }

  async says(text: string | RegExp): Promise<void> {
    const pattern = typeof text === "string" ? RegExp.escape(text) : text;
    await until(
      `it says ${text}`,
      async () => this.output.search(pattern) >= 0 || this.child.exitCode !== null,
      () => this.output,
    );
    if (this.child.exitCode !== null && this.output.search(pattern) < 0) await this.#read;
    expect(this.output).toMatch(text);
  }

  async end(signal: "SIGINT" | "SIGTERM" | "SIGKILL"): Promise<number> {
    this.child.kill(signal);
    return await this.exited();
  }

  async exited(): Promise<number> {
    const code = await this.child.exited;
    await this.#read;
    return code;
  }

  async #readAll(): Promise<void> {
    const decoder = new TextDecoder();
    for await (const chunk of this.child.stdout) this.output += decoder.decode(chunk);
    this.output += await this.child.stderr.text();
  }
}
