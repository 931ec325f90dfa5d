/** `bench move-rate` as a tool, in smoke size; figures are not judged. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ownPorts } from "../support/ports.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const BENCH = join(import.meta.dir, "../../bench/main.ts");
const missing = whyNoZookeeper();
if (missing !== "") console.log(`skipped: the smoke benchmark of the rate of a move: ${missing}`);

test.skipIf(missing !== "")(
  "bench move-rate --smoke moves all keys, with and without delay",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "dkv-bench-test-"));
    const out = join(directory, "results.json");
    const flags = ["move-rate", "--smoke"];
    const run = Bun.spawnSync(
      [process.execPath, BENCH, ...flags, ...ownPorts(), "--out", out, "--dir", directory],
      {
        timeout: 280_000,
      },
    );
    expect(run.exitCode, run.stderr.toString()).toBe(0);
    const { cells } = await Bun.file(out).json();
    rmSync(directory, { recursive: true });
    expect(cells).toMatchObject([{ delayMs: 0 }, { delayMs: 20 }]);
    for (const { bytes } of cells) expect(bytes).toBeGreaterThan(4_000_000);
    // The freeze takes a round trip at least.
    expect(cells[1].frozenMs).toBeGreaterThanOrEqual(40);
  },
  300_000,
);
