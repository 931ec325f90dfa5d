/** The benchmark of collections as a tool: it runs in smoke size and saves every cell; figures are not judged. */

import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Comparison } from "../../bench/report.ts";
import { ownPorts } from "../support/ports.ts";

const BENCH = join(import.meta.dir, "../../bench/main.ts");
const REDIS_AS_TARGET =
  "redis-server --bind 127.0.0.1 --port {port} --dir {dir} --appendonly yes --appendfsync {fsync}";
const SMOKE_DEADLINE_MS = 300_000;

const missing = ["redis-server", "redis-benchmark"].filter((name) => Bun.which(name) === null);
if (missing.length > 0) console.log(`skipped: the smoke benchmark needs ${missing.join(", ")}`);

test.skipIf(missing.length > 0)(
  "bench collections --smoke measures small, hot and large collections on both servers",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "dkv-bench-test-"));
    const out = join(directory, "results.json");
    const flags = [
      "--smoke",
      "--only",
      "hset,rpop",
      "--parts",
      "small,hot,large",
      "--out",
      out,
      "--dir",
      directory,
    ];
    const bench = Bun.spawn(
      [
        process.execPath,
        BENCH,
        "collections",
        ...flags,
        ...ownPorts(),
        "--target",
        REDIS_AS_TARGET,
      ],
      { stdout: "pipe", stderr: "pipe" },
    );
    const [output, errors] = await Promise.all([
      new Response(bench.stdout).text(),
      new Response(bench.stderr).text(),
      bench.exited,
    ]);
    expect(bench.exitCode, errors).toBe(0);
    expect(output).toMatch(/hset small +16 +\d+ +\d+/);
    const results = await Bun.file(out).json();
    rmSync(directory, { recursive: true });
    const cells = results.cells as Comparison[];
    expect(cells.map((cell) => cell.workload)).toEqual([
      "hset small",
      "rpop small",
      "hset hot",
      "rpop hot",
      "hset large",
    ]);
    for (const cell of cells) expect(cell.target.operationsPerSecond).toBeGreaterThan(0);
  },
  SMOKE_DEADLINE_MS,
);
