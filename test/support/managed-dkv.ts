/**
 * A dkv process under a test's control: started on a directory that outlives it, signalled, killed and started again on
 * the same port.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DKV } from "./dkv-program.ts";
import { freePort } from "./ports.ts";
import { EXIT_TIMEOUT_MS, ServerChild, within } from "./server-child.ts";
import { LOOPBACK } from "./server-process.ts";

const TCP_TABLE = "/proc/net/tcp";

export interface RunResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a command to its end. `input` goes to its standard input. */
export async function runCommand(
  words: readonly string[],
  options: { readonly input?: Uint8Array; readonly msMax?: number } = {},
): Promise<RunResult> {
  const child = Bun.spawn([...words], {
    stdin: options.input ?? "ignore",
    stdout: "pipe",
    stderr: "pipe",
  });
  try {
    const [stdout, stderr, exitCode] = await within(
      options.msMax ?? EXIT_TIMEOUT_MS,
      words.join(" "),
      Promise.all([child.stdout.text(), child.stderr.text(), child.exited]),
    );
    return { exitCode, stdout, stderr };
  } finally {
    child.kill("SIGKILL");
  }
}

/** Runs dkv with arguments that make it end by itself. */
export function runDkv(args: readonly string[]): Promise<RunResult> {
  return runCommand([...DKV, ...args]);
}

export class ManagedDkv {
  readonly port: number;
  readonly directory: string;
  readonly #args: readonly string[];
  #child: ServerChild | undefined;

  private constructor(args: readonly string[]) {
    this.port = freePort();
    this.directory = mkdtempSync(join(tmpdir(), "dkv-process-"));
    this.#args = args;
  }

  /** Starts a server with `args` behind port and directory; resolves once it takes connections. */
  static async start(args: readonly string[] = []): Promise<ManagedDkv> {
    const server = new ManagedDkv(args);
    await server.restart();
    return server;
  }

  /** One that is yet to be started, by restart(): a test fills its directory before. */
  static prepare(args: readonly string[] = []): ManagedDkv {
    return new ManagedDkv(args);
  }

  /** Starts it again. REQUIRES: it has ended. */
  async restart(): Promise<void> {
    const place = [...LOOPBACK, "--port", `${this.port}`, "--dir", this.directory];
    this.#child = new ServerChild([...DKV, ...place, ...this.#args], this.port, "piped");
    await this.#child.ready();
  }

  get pid(): number {
    return this.#child!.pid;
  }

  /** Bytes of memory that the process has resident. */
  async residentBytes(): Promise<number> {
    const statm = await Bun.file(`/proc/${this.pid}/statm`).text();
    return Number(statm.split(" ")[1]) * 4096;
  }

  /** Ends it with SIGTERM; its exit code. */
  async terminate(): Promise<number> {
    return await this.#child!.terminate();
  }

  /** kill -9. */
  async kill(): Promise<void> {
    await this.#child?.kill();
    // The kernel closes the connections of an io_uring some milliseconds after its process has ended.
    const port = this.port.toString(16).padStart(4, "0");
    const established = new RegExp(`^ *\\d+: \\w+:${port} \\S+ 01 `, "im");
    while (existsSync(TCP_TABLE) && established.test(readFileSync(TCP_TABLE, "latin1")))
      await Bun.sleep(2);
  }

  /** Kills it and removes its directory. */
  async dispose(): Promise<void> {
    await this.#child?.kill();
    rmSync(this.directory, { recursive: true, force: true });
  }
}
