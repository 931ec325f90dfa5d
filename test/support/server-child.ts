/**
 * A server of a test, which is ready when its port takes connections. Every wait has a deadline,
 * since a test that runs out of time takes its children with it and says nothing.
 *
 * Tests use it through one of three front ends, which differ in the owner of the directory:
 *
 *     startServer()   any server; its directory lasts for one run
 *     ManagedDkv      dkv; its directory and port last for several runs
 *     DkvProcess      dkv with small segments; the test owns the directory
 */
import { rmSync } from "node:fs";
import { LocalProcess } from "../../scripts/start/local-process.ts";
import { isListening } from "../../scripts/start/ports.ts";
import { happensWithin } from "../../scripts/start/waiting.ts";
import { freePort } from "./ports.ts";

export const START_TIMEOUT_MS = 60_000;
export const EXIT_TIMEOUT_MS = 60_000;
const POLL_MS = 10;

/** Returns the result of `promise`; throws with `what` if it takes longer than `ms`. */
export async function within<T>(ms: number, what: string, promise: Promise<T>): Promise<T> {
  if (!(await happensWithin(ms, promise))) throw new Error(`${what} took longer than ${ms} ms`);
  return await promise;
}

export class ServerChild extends LocalProcess {
  readonly directory: string;
  readonly port: number;

  /** Its output goes to a file beside `directory`. */
  constructor(directory: string, port = freePort()) {
    super(`${directory}.log`);
    this.directory = directory;
    this.port = port;
  }

  /** Resolves once the server takes connections. If it does not, kills it and throws with its output. */
  ready(): Promise<void> {
    return this.untilAnswering(START_TIMEOUT_MS, () => isListening(this.port), POLL_MS);
  }

  /** Sends SIGTERM, and resolves with the exit code. */
  terminate(): Promise<number> {
    this.signal("SIGTERM");
    return within(EXIT_TIMEOUT_MS, "the end after SIGTERM", this.exited());
  }

  /** Returns the exit code once the process has ended by itself; undefined after `waitMs`. */
  async exitCode(waitMs: number): Promise<number | undefined> {
    return (await happensWithin(waitMs, this.exited())) ? await this.exited() : undefined;
  }

  /** Kills the server, and removes its directory and its log. */
  async dispose(): Promise<void> {
    this.signal("SIGKILL");
    await this.exited();
    for (const path of [this.directory, this.logFile])
      rmSync(path, { recursive: true, force: true });
  }
}
