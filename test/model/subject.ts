/** The dkv that a model compares with redis-server: a server by itself here, a replica in plain-cluster.long.ts. */
import { expect } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { DkvProcess } from "../support/dkv-process.ts";
import { runDkv } from "../support/managed-dkv.ts";
import { AS_REDIS_70, redisCommand, startServer } from "../support/server-process.ts";

export const HAS_REDIS = Bun.which("redis-server") !== null;
/** Long enough for a campaign. */
export const MODEL_MS_MAX = 24 * 3_600_000;

/** Returns the size of a model's run: DKV_MODEL_RUNS, or else the size that it has in CI. */
export function modelRuns(usual: number): number {
  return Number(process.env["DKV_MODEL_RUNS"] ?? usual);
}

export interface Subject {
  readonly port: number;
  /** Kills the process that writes, and resolves once dkv serves again. The port may have changed. */
  crash(): Promise<void>;
}

/** Runs `action` with the port of a new redis-server. */
export async function withRedis(
  flags: readonly string[],
  action: (port: number) => Promise<void>,
): Promise<void> {
  const redis = await startServer((port, directory) => [
    ...redisCommand(port, directory),
    ...flags,
  ]);
  await action(redis.port).finally(() => redis.stop());
}

/** Runs `action` with a new server by itself. Then `dkv check` reads the directory. */
export async function withKilledServer(
  flags: readonly string[],
  action: (subject: Subject) => Promise<void>,
): Promise<void> {
  const root = mkdtempSync(`${tmpdir()}/dkv-model-`);
  const options = { directory: `${root}/data`, arguments: [...AS_REDIS_70, ...flags] };
  let server = await DkvProcess.start(options);
  try {
    await action({
      get port() {
        return server.port;
      },
      async crash() {
        await server.kill();
        server = await DkvProcess.start(options);
      },
    });
    await server.kill();
    expect(await runDkv(["check", options.directory])).toMatchObject({ exitCode: 0 });
  } finally {
    await server.kill();
    rmSync(root, { recursive: true });
  }
}
