/**
 * One run of a server process: spawned, polled until it takes connections, and ended by a signal. Every wait has a deadline,
 * since a test that runs out of time takes its children with it and says nothing.
 *
 * Tests use it through one of three front ends, which differ in the owner of the directory:
 *
 *     startServer()   any server; its directory lasts for one run
 *     ManagedDkv      dkv; its directory and port last for several runs
 *     DkvProcess      dkv with small segments; the test owns the directory
 */
import { closeSync, openSync, readFileSync } from "node:fs";
import { RawConnection } from "./raw-connection.ts";

export const START_TIMEOUT_MS = 60_000;
export const EXIT_TIMEOUT_MS = 60_000;
const POLL_MS = 10;

/** "shown": stderr goes to the test's. "piped": collected until the process ends. A file can be read while it runs. */
type Destination = "shown" | "piped" | { readonly file: string };

/** Returns the result of `promise`; throws with `what` if it takes longer than `ms`. */
export async function within<T>(ms: number, what: string, promise: Promise<T>): Promise<T> {
  let timer: Timer | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`${what} took longer than ${ms} ms`)), ms);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
}

export class ServerChild {
  readonly port: number;
  readonly #words: string[];
  readonly #child: Bun.Subprocess;
  readonly #file: string | undefined;
  readonly #piped: Promise<string[]> | undefined;

  /** `words` is a command that listens on `port`. Does not wait until it answers: see ready(). */
  constructor(words: string[], port: number, destination: Destination) {
    this.port = port;
    this.#words = words;
    if (destination === "shown") {
      this.#child = Bun.spawn(words, { stdout: "ignore", stderr: "inherit" });
    } else if (destination === "piped") {
      const child = Bun.spawn(words, { stdout: "pipe", stderr: "pipe" });
      this.#child = child;
      this.#piped = Promise.all([child.stdout.text(), child.stderr.text()]);
    } else {
      this.#file = destination.file;
      const output = openSync(destination.file, "w");
      this.#child = Bun.spawn(words, { stdout: output, stderr: output });
      closeSync(output);
    }
  }

  get pid(): number {
    return this.#child.pid;
  }

  /** The output so far; empty unless its destination is a file. */
  get output(): string {
    return this.#file === undefined ? "" : readFileSync(this.#file, "utf8");
  }

  /** Resolves once the server takes connections. If it does not, kills it and throws with its output. */
  async ready(): Promise<void> {
    const deadline = performance.now() + START_TIMEOUT_MS;
    for (;;) {
      try {
        (await RawConnection.open(this.port)).close();
        return;
      } catch (cause) {
        const hasEnded = this.#child.exitCode !== null || this.#child.signalCode !== null;
        if (hasEnded || performance.now() > deadline) {
          await this.kill();
          const output = (await this.#piped)?.join("\n") ?? this.output;
          throw new Error(`${this.#words.join(" ")} does not start: ${output}`, { cause });
        }
        await Bun.sleep(POLL_MS);
      }
    }
  }

  /** Sends SIGTERM. Returns the exit code, or -1 if a signal ended the process. */
  async terminate(): Promise<number> {
    await this.#end("SIGTERM");
    return this.#child.exitCode ?? -1;
  }

  /** Sends SIGKILL; resolves when the process is gone. */
  async kill(): Promise<void> {
    await this.#end("SIGKILL");
  }

  /** Returns the exit code once the process has ended by itself; undefined after `waitMs`. */
  async exitCode(waitMs: number): Promise<number | undefined> {
    const wait = Bun.sleep(waitMs).then(() => undefined);
    return await Promise.race([this.#child.exited, wait]);
  }

  async #end(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    this.#child.kill(signal);
    const ended = Promise.all([this.#child.exited, this.#piped]);
    await within(EXIT_TIMEOUT_MS, `the end after ${signal}`, ended);
  }
}
