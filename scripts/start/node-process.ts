/**
 * One node of a deployment, through all its starts and kills.
 *
 *     <directory>/        its data        <directory>.conf    its directives        <directory>.log    its output
 */
import { closeSync, fstatSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { HOST } from "./ports.ts";

export interface NodeProcessOptions {
  readonly directory: string;
  /** The text of its configuration file. */
  readonly configuration: string;
  readonly port: number;
  readonly httpPort: number | undefined;
  readonly flags: readonly string[];
  onExit(): void;
}

const MAIN = join(import.meta.dir, "../../src/main.ts");
/** The node ends even if the supervisor is killed. */
const NO_ORPHANS = "--no-orphans";
const ROUTINE_LINE = /^\{"level":"(debug|info)"/;
const COMPLAINTS_MAX = 20;
const PROBE_MS_MAX = 5000;

export class NodeProcess {
  readonly directory: string;
  readonly logFile: string;
  readonly port: number;
  readonly httpPort: number | undefined;
  readonly #options: NodeProcessOptions;
  #child: Bun.Subprocess | undefined;
  /** Settles after the latest process has ended and onExit was called. */
  #ended: Promise<void> = Promise.resolve();
  #isRunning = false;
  /** Where the output of the latest process begins in the log. */
  #logOffset = 0;

  constructor(options: NodeProcessOptions) {
    this.#options = options;
    this.directory = options.directory;
    this.logFile = `${options.directory}.log`;
    this.port = options.port;
    this.httpPort = options.httpPort;
    writeFileSync(`${options.directory}.conf`, options.configuration);
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Resolves when the node listens for clients. Rejects with its own message if it ends before. */
  async start(waitMsMax: number): Promise<void> {
    const ready = Promise.withResolvers<void>();
    const log = openSync(this.logFile, "a");
    this.#logOffset = fstatSync(log).size;
    this.#child = Bun.spawn(this.#commandLine(), {
      stdio: ["ignore", log, log],
      // The only message is that of reportReady() in src/base/process/background.ts.
      ipc: () => ready.resolve(),
    });
    closeSync(log);
    this.#isRunning = true;
    this.#ended = this.#child.exited.then(() => {
      this.#isRunning = false;
      this.#options.onExit();
    });
    const late = Promise.withResolvers<"late">();
    const timer = setTimeout(late.resolve, waitMsMax, "late");
    const outcome = await Promise.race([ready.promise, this.#ended, late.promise]);
    clearTimeout(timer);
    if (outcome === "late") {
      await this.kill();
      throw this.#errorOf(`the server was not ready after ${waitMsMax / 1000} s`);
    }
    if (!this.#isRunning) throw this.#endError();
  }

  kill(): Promise<void> {
    this.#child?.kill("SIGKILL");
    return this.#ended;
  }

  /** Asks /readyz. Rejects if the node has ended. REQUIRES: it has an HTTP port. */
  async isReady(): Promise<boolean> {
    if (!this.#isRunning) throw this.#endError();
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
    const { signalCode, exitCode } = this.#child!;
    const how = signalCode ?? `exit status ${exitCode}`;
    return this.#errorOf(`the server has ended before it was ready (${how})`);
  }

  #errorOf(problem: string): Error {
    return new Error(`${problem}\n${this.complaints()}`.trim());
  }

  #commandLine(): string[] {
    const { directory, port, httpPort = 0, flags } = this.#options;
    return [
      ...[process.execPath, ...process.execArgv, NO_ORPHANS, MAIN, `${directory}.conf`],
      ...["--dir", directory, "--bind", HOST, "--port", `${port}`, "--http-port", `${httpPort}`],
      ...flags,
    ];
  }
}
