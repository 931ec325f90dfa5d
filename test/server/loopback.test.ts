/** The servers that tests start cannot be reached from other machines. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DkvProcess } from "../support/dkv-process.ts";
import { DKV } from "../support/dkv-program.ts";
import { START_TIMEOUT_MS, startServer } from "../support/server-process.ts";
import { runTool } from "../support/tool.ts";

async function boundAddresses(port: number): Promise<string> {
  return (await runTool(["cli", "-p", `${port}`, "CONFIG", "GET", "bind"])).stdout;
}

test(
  "startServer and DkvProcess bind 127.0.0.1",
  async () => {
    const home = mkdtempSync(join(tmpdir(), "dkv-loopback-"));
    const [started, dkv] = await Promise.all([
      startServer((port, dir) => [...DKV, "--port", `${port}`, "--dir", dir]),
      DkvProcess.start({ directory: join(home, "data"), arguments: [] }),
    ]);
    try {
      for (const { port } of [started, dkv])
        expect(await boundAddresses(port)).toBe("bind\n127.0.0.1\n");
    } finally {
      await Promise.all([started.stop(), dkv.kill()]);
      rmSync(home, { recursive: true });
    }
  },
  START_TIMEOUT_MS,
);
