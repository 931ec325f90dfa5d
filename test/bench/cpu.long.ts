/** The benchmark cpu as a tool: it runs in smoke size, and its arithmetic is right; measured figures are not judged. */

import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { bestOf } from "../../bench/compare/rounds.ts";
import { GROUPS } from "../../bench/cpu/cells.ts";
import { type CpuSummary, cpuBudgets, summarize } from "../../bench/cpu/cpu-report.ts";
import { verdict } from "../../bench/report.ts";
import { ownPorts } from "../support/ports.ts";

const ROOT = join(import.meta.dir, "../..");

const missing = ["redis-server", "redis-benchmark"].filter((name) => Bun.which(name) === null);
if (missing.length > 0) console.log(`skipped: the smoke benchmark needs ${missing.join(", ")}`);

const sample = (cpuMicros: number, logBytes?: number) => ({
  operationsPerSecond: 1000 * cpuMicros,
  p50Ms: 1,
  p99Ms: 1,
  cpuMicros,
  otherCores: 0,
  logBytes,
});

test.skipIf(missing.length > 0)(
  "bench cpu --smoke measures the chosen cells, and writes results, a table and charts",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "dkv-bench-test-"));
    const flags = [
      ...["--smoke", "--only", "tables,small:rpop,large:zpopmin", "--maxmemory", "256mb"],
      ...["--out", join(directory, "run.json"), "--dir", directory],
    ];
    const bench = Bun.spawn(
      [process.execPath, join(ROOT, "bench/main.ts"), "cpu", ...flags, ...ownPorts()],
      {
        stdout: "ignore",
        stderr: "pipe",
      },
    );
    const errors = await new Response(bench.stderr).text();
    expect(await bench.exited, errors).toBe(0);
    const read = (ending: string) => Bun.file(join(directory, `run.${ending}`)).text();
    const { cells } = JSON.parse(await read("json")) as CpuSummary;
    expect(cells.map(({ name }) => name)).toEqual(["tables:get", "small:rpop", "large:zpopmin"]);
    expect(cells.map(({ logBytes }) => logBytes[0]! > 1)).toEqual([false, true, true]);
    for (const { ratios } of cells) expect(ratios[0]).toBeGreaterThan(0);
    expect(await read("md")).toMatch(/^\| small collections \| RPOP \| [\d.]+ \| [\d.]+ \|/m);
    expect(await read("cpu.svg")).toContain(">GET</text>");
    expect(await read("log.svg")).toContain(">RPOP</text>");
    rmSync(directory, { recursive: true });
  },
  300_000,
);

test.skipIf(missing.length > 0)(
  "bench --before compares strings and collections with another checkout",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "dkv-bench-test-"));
    const flags = ["--smoke", "--before", ROOT, "--fsync", "everysec", "--maxmemory", "256mb"];
    const places = ["--out", join(directory, "run.json"), "--dir", directory, ...ownPorts()];
    const text = await Bun.$`${process.execPath} ${ROOT}/bench/main.ts ${flags} ${places}`.text();
    const { peers, cells } = await Bun.file(join(directory, "run.json")).json();
    expect(peers.map(({ name }) => name)).toEqual(["before"]);
    expect(cells[0].peer.cpuMicros).toBeGreaterThan(0);
    expect(text).toMatch(/dkv \/ before.*large:zadd/s);
    rmSync(directory, { recursive: true });
  },
  300_000,
);

test("a cell is judged against its fastest peer, and never against the other checkout", () => {
  const group = GROUPS.find(({ name }) => name === "small")!;
  const dkv = [sample(3, 90), sample(30, 120), sample(2, 110)];
  const rounds = [dkv, [sample(1)], [sample(6)], [sample(4)]];
  const summary = summarize(
    [{ group, cell: group.cells[0]!, rounds }],
    ["dkv", "before", "a", "b"],
    2,
  );
  expect(cpuBudgets(summary).map((check) => [check.what, check.measured, verdict(check)])).toEqual([
    ["small:hset: CPU ratio", 0.75, "ok"],
    ["small:hset: log", 110, "MISSED"],
  ]);
});

test("bestOf takes each figure from the peer that is best in it", () => {
  expect(bestOf([sample(2), sample(3)])).toMatchObject({ cpuMicros: 2, operationsPerSecond: 3000 });
  expect(bestOf([])).toBeUndefined();
});
