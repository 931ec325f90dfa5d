/**
 * One node of a deployment, through all its starts and kills.
 *
 *     <directory>/        its data        <directory>.conf    its directives        <directory>.log    its output
 */
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { LocalProcess } from "./local-process.ts";
import { HOST } from "./ports.ts";
import { happensWithin } from "./waiting.ts";

export interface NodeProcessOptions {
  readonly directory: string;
  /** The text of its configuration file. */
  readonly configuration: string;
  readonly port: number;
  readonly httpPort: number | undefined;
  readonly flags: readonly string[];
  readonly isGateway?: boolean;
  onExit(): void;
}

const MAIN = join(import.meta.dir, "../../src/main.ts");
/** The node ends even if the supervisor is killed. */
const NO_ORPHANS = "--no-orphans";
const ROUTINE_LINE = /^\{"level":"(debug|info)"/;
const COMPLAINTS_MAX = 20;
const PROBE_MS_MAX = 5000;

export class NodeProcess extends LocalProcess {
  readonly directory: string;
  readonly port: number;
  readonly httpPort: number | undefined;
  readonly #options: NodeProcessOptions;
  /** Where the output of the latest process begins in the log. */
  #logOffset = 0;

  constructor(options: NodeProcessOptions) {
    super(`${options.directory}.log`);
    this.#options = options;
    this.directory = options.directory;
    this.port = options.port;
    this.httpPort = options.httpPort;
    writeFileSync(`${options.directory}.conf`, options.configuration);
  }

  /** Resolves when the node listens for clients. Rejects with its own message if it ends before. */
  async start(waitMsMax: number): Promise<void> {
    const ready = Promise.withResolvers<void>();
    this.#logOffset = statSync(this.logFile, { throwIfNoEntry: false })?.size ?? 0;
    // The only message is that of reportReady() in src/base/process/background.ts.
    const { exited } = this.spawn(this.#commandLine(), { ipc: () => ready.resolve() });
    const ended = exited.then(() => this.#options.onExit());
    if (!(await happensWithin(waitMsMax, Promise.race([ready.promise, ended])))) {
      await this.kill();
      throw this.#errorOf(`the server was not ready after ${waitMsMax / 1000} s`);
    }
    if (!this.isRunning) throw this.#endError();
  }

  /** Asks /readyz. Rejects if the node has ended. REQUIRES: it has an HTTP port. */
  async isReady(): Promise<boolean> {
    if (!this.isRunning) throw this.#endError();
    try {
      const signal = AbortSignal.timeout(PROBE_MS_MAX);
      const response = await fetch(`http://${HOST}:${this.httpPort}/readyz`, { signal });
      await response.text();
      return response.ok;
    } catch {
      return false;
    }
  }

  /** Returns the last warnings and errors of the latest process. */
  complaints(): string {
    const output = readFileSync(this.logFile).subarray(this.#logOffset).toString();
    const lines = output.split("\n").filter((line) => line !== "" && !ROUTINE_LINE.test(line));
    return lines
      .slice(-COMPLAINTS_MAX)
      .join("\n")
      .replace(/^dkv: /gm, "");
  }

  #endError(): Error {
    const how = this.howItEnded.replace("code", "status");
    return this.#errorOf(`the server has ended before it was ready (${how})`);
  }

  #errorOf(problem: string): Error {
    return new Error(`${problem}\n${this.complaints()}`.trim());
  }

  #commandLine(): string[] {
    const { directory, port, httpPort = 0, flags, isGateway } = this.#options;
    return [
      ...[process.execPath, ...process.execArgv, NO_ORPHANS, MAIN],
      ...[isGateway ? "gateway" : "server", `${directory}.conf`],
      ...["--dir", directory, "--bind", HOST, "--port", `${port}`, "--http-port", `${httpPort}`],
      ...flags,
    ];
  }
}
