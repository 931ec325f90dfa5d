/**
 * Replays the golden scripts against dkv (`bun src/main.ts`), byte for byte: those of test/golden/compat with
 * `redis-compatibility 7.0`, and those of test/golden/redis-8 and valkey-9 with 7.4.
 *
 *     DKV_COMPAT_TARGET=redis   plays those of compat against redis-server (7.0) instead, to check the scripts themselves
 *     DKV_REWRITE_GOLDEN=1      the same, and writes what it answers into the scripts; `!override` replies stay
 *     DKV_TEST_PORT=n           the port to start the server on, instead of any free one
 *
 * test/peers/golden.peers.ts checks and records the other two folders.
 */
import { afterAll, beforeAll, describe, expect } from "bun:test";
import { DKV } from "../support/dkv-program.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";
import {
  AS_REDIS_70,
  redisCommand,
  type ServerProcess,
  START_TIMEOUT_MS,
  startServer,
} from "../support/server-process.ts";
import { NEEDS_REDIS_8, playScript, REWRITES, scriptsIn } from "./script-files.ts";

const USES_REDIS = REWRITES || process.env["DKV_COMPAT_TARGET"] === "redis";

let server: ServerProcess | undefined;
const target = { port: () => server!.port, isOracle: USES_REDIS };

beforeAll(async () => {
  server = await startServer((port, directory) =>
    USES_REDIS
      ? redisCommand(port, directory)
      : [...DKV, "--port", `${port}`, "--dir", directory, ...AS_REDIS_70],
  );
}, START_TIMEOUT_MS + 1000);
afterAll(() => server?.stop());

for (const name of scriptsIn("compat"))
  if (!USES_REDIS || name !== NEEDS_REDIS_8) playScript(name, target);

if (!USES_REDIS) {
  describe("redis-compatibility 7.4", () => {
    beforeAll(async () => {
      const connection = await RawConnection.open(target.port());
      expect(await askValue(connection, "CONFIG", "SET", "redis-compatibility", "7.4")).toBe("OK");
      connection.close();
    });
    for (const name of ["redis-8", "valkey-9"].flatMap(scriptsIn)) playScript(name, target);
  });
}
