/** The built program, started without a launcher. */
import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../../support/dkv-process.ts";
import { runCommand } from "../../support/managed-dkv.ts";

const NAME = "BUN_GC_TIMER_DISABLE";
const directory = mkdtempSync(join(tmpdir(), "dkv-timer-"));
afterAll(() => rmSync(directory, { recursive: true }));

const built = process.env["DKV_TEST_PROGRAM"] || join(directory, "dkv");
if (built.startsWith(directory))
  await runCommand([
    "node",
    join(import.meta.dir, "../../../scripts/build.mjs"),
    `--outfile=${built}`,
  ]);
symlinkSync(built, join(directory, "redis-server"));

test.each([
  ["turns the runtime's timer off", `unset ${NAME}`, "1"],
  ["leaves the user's choice of that timer", `export ${NAME}=0`, "0"],
])(
  "the built server %s, and keeps its name, arguments and descriptors",
  async (_, setting, value) => {
    const port = freePort();
    const line = `${setting}; exec ./redis-server <(echo port ${port}) --save "" --bind 127.0.0.1 --maxmemory 256mb --dir "dä ${value}"`;
    const server = Bun.spawn(["bash", "-c", line], { cwd: directory, timeout: 100_000 });
    const read = (name) => readFileSync(`/proc/${server.pid}/${name}`, "utf8").split("\0");
    try {
      const ping = async () => (await runCommand([built, "cli", "-p", `${port}`, "PING"])).stdout;
      while ((await ping()) !== "PONG\n") expect(server.killed).toBe(false);
      expect(read("environ")).toContain(`${NAME}=${value}`);
      expect(read("comm")).toEqual(["redis-server\n"]);
      expect(read("cmdline").slice(2).join()).toBe(
        `--save,,--bind,127.0.0.1,--maxmemory,256mb,--dir,dä ${value},`,
      );
      server.kill("SIGTERM");
      expect(await server.exited).toBe(0);
    } finally {
      server.kill("SIGKILL");
    }
  },
);
