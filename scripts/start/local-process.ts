/**
 * A server on this machine, through all its starts and kills. Its output is appended to one file.
 * start(), `npm run cluster`, tests and benchmarks run their nodes, ZooKeeper and other servers with this class.
 */
import { closeSync, openSync, readFileSync } from "node:fs";
import { type Condition, happensWithin, holdsWithin } from "./waiting.ts";

const LAST_WORDS_LENGTH = 4000;
/** More than a node waits for its requests in flight. */
const STOP_MS_MAX = 15_000;

type SpawnOptions = Bun.Spawn.SpawnOptions<"ignore", number | "pipe", number | "inherit">;

export class LocalProcess {
  readonly logFile: string;
  #command: readonly string[] = [];
  #child: Bun.Subprocess | undefined;

  constructor(logFile: string) {
    this.logFile = logFile;
  }

  /** Starts a process, and does not wait until it serves. */
  spawn(command: readonly string[], options: SpawnOptions = {}): Bun.Subprocess {
    const log = openSync(this.logFile, "a");
    try {
      this.#command = command;
      this.#child = Bun.spawn([...command], { stdout: log, stderr: log, ...options });
      return this.#child;
    } finally {
      closeSync(log);
    }
  }

  /** NaN before the first start. */
  get pid(): number {
    return this.#child?.pid ?? Number.NaN;
  }

  get isRunning(): boolean {
    return this.#child?.exitCode === null && this.#child.signalCode === null;
  }

  /** The signal that has ended the process, or else its exit code. */
  get howItEnded(): string {
    return String(this.#child?.signalCode ?? `exit code ${this.#child?.exitCode}`);
  }

  get output(): string {
    return readFileSync(this.logFile, "utf8");
  }

  get lastWords(): string {
    return this.output.slice(-LAST_WORDS_LENGTH);
  }

  /** Polls until `answers`. Throws with the output if the process ends before, or is killed for taking more than `msMax`. */
  async untilAnswering(msMax: number, answers: Condition, pauseMs?: number): Promise<void> {
    let hasAnswered = false;
    const isDecided = async () => {
      hasAnswered = await answers();
      return hasAnswered || !this.isRunning;
    };
    await holdsWithin(msMax, isDecided, pauseMs);
    if (hasAnswered) return;
    await this.kill();
    throw new Error(`${this.#command.join(" ")} does not start:\n${this.lastWords}`);
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  /** Resolves with the exit code once the process has ended. */
  async exited(): Promise<number> {
    return (await this.#child?.exited) ?? 0;
  }

  /** Sends SIGKILL at once, and resolves when the process is gone. */
  async kill(): Promise<void> {
    this.signal("SIGKILL");
    await this.exited();
  }

  /** Asks the process to end, and kills it after `msMax`. Resolves with false if it had to be killed. */
  async stop(msMax = STOP_MS_MAX, signal: NodeJS.Signals = "SIGTERM"): Promise<boolean> {
    this.signal(signal);
    const hasEnded = await happensWithin(msMax, this.exited());
    if (!hasEnded) await this.kill();
    return hasEnded;
  }
}
