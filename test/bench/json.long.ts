/** The benchmarks of JSON, search, sketches and the disk in smoke size: they run, check their replies and save. Figures are not judged. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { ownPorts } from "../support/ports.ts";

const BENCH = `${import.meta.dir}/../../bench/main.ts`;
const SMOKE_DEADLINE_MS = 300_000;
const hasTools = Bun.which("redis-benchmark") !== null;
if (!hasTools) console.log("skipped: these benchmarks need redis-benchmark");

test
  .skipIf(!hasTools)
  .each(["json", "large-document", "search", "vectors", "vector-sets", "sketches", "disk"])(
  "bench %s --smoke measures each of its budgets",
  async (name) => {
    const directory = mkdtempSync(`${tmpdir()}/dkv-bench-test-`);
    const out = `${directory}/results.json`;
    const flags = ["--smoke", "--peer", "none", "--out", out, "--dir", directory, ...ownPorts()];
    const bench = Bun.spawn([process.execPath, BENCH, name, ...flags], { stdout: "ignore" });
    expect(await bench.exited).toBe(0);
    for (const { measured } of (await Bun.file(out).json()).budgets) expect(measured).toBeNumber();
    rmSync(directory, { recursive: true });
  },
  SMOKE_DEADLINE_MS,
);
