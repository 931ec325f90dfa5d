/** `bench tls` as a tool, in smoke size; figures are not judged. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../support/ports.ts";

const BENCH = join(import.meta.dir, "../../bench/main.ts");
const isMissing = Bun.which("redis-benchmark") === null;
if (isMissing) console.log("skipped: the smoke benchmark of TLS: no redis-benchmark");

test.skipIf(isMissing)(
  "bench tls --smoke measures commands and connections",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "dkv-bench-test-"));
    const out = join(directory, "results.json");
    const flags = [
      "tls",
      "--smoke",
      "--peer",
      "none",
      "--connections",
      "2",
      "--port-base",
      `${freePorts(1, [500])}`,
    ];
    const run = Bun.spawnSync(
      [process.execPath, BENCH, ...flags, "--out", out, "--dir", directory],
      { timeout: 280_000 },
    );
    expect(run.exitCode, run.stderr.toString()).toBe(0);
    const { cells, connections } = await Bun.file(out).json();
    rmSync(directory, { recursive: true });
    expect(cells).toHaveLength(8);
    expect(connections[0].micros).toBeGreaterThan(0);
  },
  300_000,
);
