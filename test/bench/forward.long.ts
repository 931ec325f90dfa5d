/** `bench forward`, `ordinary` and `cores` as tools, in smoke size; figures are not judged. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ownPorts } from "../support/ports.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const BENCH = join(import.meta.dir, "../../bench/main.ts");
const missing = Bun.which("redis-benchmark") === null ? "no redis-benchmark" : whyNoZookeeper();
if (missing !== "") console.log(`skipped: the smoke benchmark of forwarding: ${missing}`);

test.skipIf(missing !== "")(
  "bench forward --smoke measures both nodes",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "dkv-bench-test-"));
    const out = join(directory, "results.json");
    const flags = ["forward", "--smoke", "--only", "plain", "--pipeline", "16"];
    const run = Bun.spawnSync(
      [process.execPath, BENCH, ...flags, ...ownPorts(), "--out", out, "--dir", directory],
      {
        timeout: 280_000,
      },
    );
    expect(run.exitCode, run.stderr.toString()).toBe(0);
    expect(run.stdout.toString()).toMatch(/^plain GET P16 .* forwarded [\d.]+ \+ [\d.]+ µs/m);
    const { cells } = await Bun.file(out).json();
    rmSync(directory, { recursive: true });
    expect(cells).toHaveLength(2);
    expect(cells[0].forwarded.entryMicros).toBeGreaterThan(0);
  },
  300_000,
);

test.skipIf(missing !== "").each([
  ["ordinary", 1],
  ["cores", 8],
])("bench %s --smoke measures each figure", async (name, rowCount) => {
  const directory = mkdtempSync(join(tmpdir(), "dkv-bench-test-"));
  const out = join(directory, "results.json");
  const flags = ["--smoke", "--peer", "none", ...ownPorts(), "--out", out, "--dir", directory];
  const run = Bun.spawnSync([process.execPath, BENCH, name, ...flags], { timeout: 280_000 });
  expect(run.exitCode, run.stderr.toString()).toBe(0);
  const { rows } = await Bun.file(out).json();
  rmSync(directory, { recursive: true });
  expect(rows).toHaveLength(rowCount);
  expect(rows.flatMap(Object.values)).not.toContain(null);
});
