/** A server as a process of its own, for tests over a socket: dkv, or redis-server to learn what it answers. */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "./ports.ts";
import { ServerChild, START_TIMEOUT_MS } from "./server-child.ts";

export { START_TIMEOUT_MS };

/** Flags for dkv and redis-server. By default both listen on all addresses. */
export const LOOPBACK = ["--bind", "127.0.0.1"];

/** Flags for a dkv whose replies are compared with those of Debian's Redis 7.0. */
export const AS_REDIS_70 = ["--redis-compatibility", "7.0"];

export interface ServerProcess {
  readonly port: number;
  readonly directory: string;
  /** Kills the process and removes its directory. */
  stop(): Promise<void>;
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
  const port = Number(process.env["DKV_TEST_PORT"] ?? freePort());
  const given = command(port, directory);
  const words = given.includes("--bind") ? given : [...given, ...LOOPBACK];
  const child = new ServerChild(directory, port);
  child.spawn(words, { stderr: "inherit" });
  const stop = () => child.dispose();
  try {
    await child.ready();
  } catch (error) {
    await stop();
    throw error;
  }
  return { port, directory, stop };
}
