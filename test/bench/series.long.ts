/** The benchmark of time series as a tool; figures are not judged. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../support/dkv-process.ts";

const BENCH = join(import.meta.dir, "../../bench/main.ts");

test("bench series --smoke has a figure for each budget", async () => {
  const directory = mkdtempSync(join(tmpdir(), "dkv-series-"));
  const out = join(directory, "results.json");
  await Bun.$`${process.execPath} ${BENCH} series --smoke --port-base ${freePort()} --out ${out}`.quiet();
  const { budgets } = await Bun.file(out).json();
  rmSync(directory, { recursive: true });
  expect(budgets.filter(({ measured }) => measured > 0)).toHaveLength(6);
}, 300_000);

test("bench labels --smoke has a figure for each query", async () => {
  const directory = mkdtempSync(join(tmpdir(), "dkv-labels-"));
  const out = join(directory, "results.json");
  await Bun.$`${process.execPath} ${BENCH} labels --smoke --port-base ${freePort()} --out ${out}`.quiet();
  const { millis } = await Bun.file(out).json();
  rmSync(directory, { recursive: true });
  expect(Object.values(millis).filter(Number.isFinite)).toHaveLength(6);
}, 300_000);
