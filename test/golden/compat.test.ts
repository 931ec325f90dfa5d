/**
 * Replays the scripts of test/golden/compat against dkv (`bun src/main.ts`), byte for byte.
 *
 *     DKV_COMPAT_TARGET=redis   plays them against redis-server (7.0) instead, to check the scripts themselves
 *     DKV_REWRITE_GOLDEN=1      the same, and writes what it answers into the scripts; `!override` replies stay
 *     DKV_TEST_PORT=n           the port to start the server on, instead of any free one
 *
 * A script whose first line says "Needs Redis 8" is played against that version of redis-server alone, and no other script is.
 *
 * The form of the scripts: compat-script.ts.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DKV } from "../support/dkv-program.ts";
import {
  redisCommand,
  type ServerProcess,
  START_TIMEOUT_MS,
  startServer,
} from "../support/server-process.ts";
import { parseScript, run } from "./compat-script.ts";

const REWRITES = process.env["DKV_REWRITE_GOLDEN"] === "1";
const USES_REDIS = REWRITES || process.env["DKV_COMPAT_TARGET"] === "redis";
const IS_REDIS_8 =
  USES_REDIS && Bun.spawnSync(["redis-server", "--version"]).stdout.includes(" v=8.");
const FOLDER = join(import.meta.dir, "compat");
const SECTION_TIMEOUT_MS = 60_000;

let server: ServerProcess | undefined;

async function start(): Promise<void> {
  server = await startServer((port, directory) =>
    USES_REDIS ? redisCommand(port, directory) : [...DKV, "--port", `${port}`, "--dir", directory],
  );
}

function playFile(name: string): void {
  const path = join(FOLDER, name);
  const { head, sections } = parseScript(readFileSync(path, "utf8"));
  const played = [...head];
  const needsRedis8 = head[0]?.includes("Needs Redis 8") === true;
  describe.skipIf(USES_REDIS && needsRedis8 !== IS_REDIS_8)(name, () => {
    for (const section of sections) {
      test(
        section.title,
        async () => {
          let lines = section.lines;
          try {
            lines = await run(section, {
              ports: [server!.port],
              isExempt: (_, isOverride) => isOverride && USES_REDIS,
            });
          } finally {
            played.push(...lines);
          }
          if (!REWRITES) expect(lines.join("\n")).toBe(section.lines.join("\n"));
        },
        SECTION_TIMEOUT_MS,
      );
    }
    if (REWRITES && needsRedis8 === IS_REDIS_8)
      afterAll(() => writeFileSync(path, `${played.join("\n")}\n`));
  });
}

beforeAll(start, START_TIMEOUT_MS + 1000);
afterAll(() => server?.stop());
for (const name of readdirSync(FOLDER).sort()) if (name.endsWith(".txt")) playFile(name);
