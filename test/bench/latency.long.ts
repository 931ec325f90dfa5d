/** `bench latency` as a tool, in smoke size; figures are not judged. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { LatencyRow } from "../../bench/latency/latency-report.ts";
import { ownPorts } from "../support/ports.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const BENCH = join(import.meta.dir, "../../bench/main.ts");
const missing = whyNoZookeeper();
if (missing !== "") console.log(`skipped: the smoke benchmark of growth: ${missing}`);

async function smoke(...flags: string[]) {
  const directory = mkdtempSync(join(tmpdir(), "dkv-bench-test-"));
  const out = join(directory, "results.json");
  const common = ["--smoke", "--peer", "none", ...ownPorts(), "--out", out, "--dir", directory];
  try {
    const run = Bun.spawnSync([process.execPath, BENCH, "latency", ...common, ...flags], {
      timeout: 280_000,
    });
    expect(await Bun.file(out).exists(), run.stderr.toString()).toBeTrue();
    const chart = Bun.file(join(directory, "results.svg"));
    return {
      exitCode: run.exitCode,
      results: await Bun.file(out).json(),
      chart: (await chart.exists()) ? await chart.text() : "",
    };
  } finally {
    rmSync(directory, { recursive: true });
  }
}

test("bench latency measures the parts of a standalone server, and draws the steady one", async () => {
  const { exitCode, results, chart } = await smoke("--only", "everysec,restart,beside,load");
  expect(results.failures).toEqual([]);
  expect(exitCode).toBe(0);
  const measured = (results.rows as LatencyRow[]).filter(({ reads }) => reads[50] > 0);
  expect(measured.map(({ part }) => part).join()).toBe(
    "everysec,restart,keys,backup,expiry,maxmemory,backfill,load",
  );
  expect(chart).toContain("writes, appendfsync everysec");
  expect(chart).not.toContain("NaN");
}, 300_000);

test.skipIf(missing !== "")(
  "the part growth reads all writes back, and fails a set that stays below the rate",
  async () => {
    const { exitCode, results } = await smoke(
      ...[
        "--only",
        "growth",
        "--growth-maxmemory",
        "512mb",
        "--growth-rate",
        "1e7",
        "--minutes",
        "0.001",
      ],
    );
    expect(results.failures.join()).toContain("lower --growth-rate");
    expect(exitCode).toBe(1);
    expect(results.growth["acknowledged writes"]).toBeGreaterThan(0);
    expect(results.growth["lost writes"]).toBe(0);
  },
  300_000,
);
