/** The benchmark of memory as a tool, and its plainest promise: clients with large values are served within maxmemory. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../support/dkv-process.ts";

const BENCH = join(import.meta.dir, "../../bench/main.ts");

test("bench memory serves 200 slow readers and 16 writers of several values within 256mb, with epoll", async () => {
  const directory = mkdtempSync(join(tmpdir(), "dkv-memory-"));
  const out = join(directory, "results.json");
  const loads = [
    "--only",
    "get-900kb,several",
    "--via",
    "standalone",
    "--multiplexing-api",
    "epoll",
  ];
  const flags = ["--quick", "--maxmemory", "256mb", "--port-base", `${freePort()}`, "--out", out];
  // The limit has to hold with the JIT.
  await Bun.$`env -u DKV_TEST_COMPILED ${process.execPath} ${BENCH} memory ${loads} ${flags}`.quiet();
  const { results } = (await Bun.file(out).json()) as { results: { peakBytes: number[] }[] };
  rmSync(directory, { recursive: true });
  expect(results).toHaveLength(2);
  for (const { peakBytes } of results) expect(peakBytes[0]).toBeWithin(100 << 20, 256 << 20);
}, 300_000);
