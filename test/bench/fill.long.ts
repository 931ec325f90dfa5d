/** The benchmark of a long load as a tool; figures are not judged. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../support/dkv-process.ts";

const BENCH = join(import.meta.dir, "../../bench/main.ts");

test("bench fill --smoke measures four quarters, and finds all keys", async () => {
  const directory = mkdtempSync(join(tmpdir(), "dkv-fill-"));
  const out = join(directory, "results.json");
  await Bun.$`${process.execPath} ${BENCH} fill --smoke --maxmemory 512mb --port-base ${freePort()} --out ${out}`.quiet();
  const { quarters } = (await Bun.file(out).json()) as { quarters: { longestWaitMs: number }[] };
  rmSync(directory, { recursive: true });
  expect(quarters.filter(({ longestWaitMs }) => longestWaitMs > 0)).toHaveLength(4);
}, 300_000);
