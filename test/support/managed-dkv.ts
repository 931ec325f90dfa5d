/**
 * A dkv process under a test's control: started on a directory that outlives it, signalled, killed and started again on
 * the same port.
 */
import { existsSync, mkdtempSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DKV } from "./dkv-program.ts";
import { EXIT_TIMEOUT_MS, ServerChild, within } from "./server-child.ts";
import { LOOPBACK } from "./server-process.ts";
import { runProgram } from "./tool.ts";

const TCP_TABLE = "/proc/net/tcp";
const KILL_DELAY_MS = 100;

export interface RunResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Like runProgram, but throws if the command takes longer than `msMax`. */
export async function runCommand(
  words: readonly string[],
  { input = "" as string | Uint8Array, msMax = EXIT_TIMEOUT_MS } = {},
): Promise<RunResult> {
  const running = runProgram(words, { input, timeoutMs: msMax + KILL_DELAY_MS });
  const { status, stdout, stderr } = await within(msMax, words.join(" "), running);
  return { exitCode: status, stdout, stderr };
}

/** Runs dkv with arguments that make it end by itself. */
export function runDkv(args: readonly string[]): Promise<RunResult> {
  return runCommand([...DKV, ...args]);
}

export class ManagedDkv extends ServerChild {
  readonly #args: readonly string[];

  private constructor(args: readonly string[]) {
    super(mkdtempSync(join(tmpdir(), "dkv-process-")));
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
    this.spawn([...DKV, ...place, ...this.#args]);
    await this.ready();
  }

  /** Bytes of memory that the process has resident. */
  async residentBytes(): Promise<number> {
    const statm = await Bun.file(`/proc/${this.pid}/statm`).text();
    return Number(statm.split(" ")[1]) * 4096;
  }

  override async kill(): Promise<void> {
    await super.kill();
    // The kernel closes the connections of an io_uring some milliseconds after its process has ended.
    const port = this.port.toString(16).padStart(4, "0");
    const established = new RegExp(`^ *\\d+: \\w+:${port} \\S+ 01 `, "im");
    while (existsSync(TCP_TABLE) && established.test(readFileSync(TCP_TABLE, "latin1")))
      await Bun.sleep(2);
  }
}
