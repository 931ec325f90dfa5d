/** A server as a process of its own, for tests over a socket: dkv, or redis-server to learn what it answers. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "./ports.ts";
import { ServerChild, START_TIMEOUT_MS } from "./server-child.ts";

export { START_TIMEOUT_MS };

/** Flags for dkv and redis-server. By default both listen on all addresses. */
export const LOOPBACK = ["--bind", "127.0.0.1"];

export interface ServerProcess {
  readonly port: number;
  /** Kills the process and removes its directory. */
  stop(): Promise<void>;
}

/** DKV_TEST_PORT, or a free port of this worker's range. */
function choosePort(): number {
  const fixed = process.env["DKV_TEST_PORT"];
  return fixed === undefined ? freePort() : Number(fixed);
}

/** How to start redis-server without persistence, and so that DUMP answers as dkv does. */
export function redisCommand(port: number, directory: string): string[] {
  const settings = ["--save", "", "--rdbcompression", "no"];
  return ["redis-server", "--port", `${port}`, "--dir", directory, ...settings];
}

/**
 * Starts `command(port, directory)` with an empty directory; resolves once it takes connections. The server listens on
 * 127.0.0.1, unless the command has `--bind`.
 */
export async function startServer(
  command: (port: number, directory: string) => string[],
): Promise<ServerProcess> {
  const directory = mkdtempSync(join(tmpdir(), "dkv-test-"));
  const port = choosePort();
  const given = command(port, directory);
  const words = given.includes("--bind") ? given : [...given, ...LOOPBACK];
  const child = new ServerChild(words, port, "shown");
  const stop = async (): Promise<void> => {
    await child.kill();
    rmSync(directory, { recursive: true, force: true });
  };
  try {
    await child.ready();
  } catch (error) {
    await stop();
    throw error;
  }
  return { port, stop };
}
