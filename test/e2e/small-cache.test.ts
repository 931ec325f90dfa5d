/** The command line of a small Redis cache starts dkv, and the log says what it means here. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../support/dkv-cluster.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";

test("the log says how large the cache may get, at the start and after each change", async () => {
  const home = mkdtempSync(join(tmpdir(), "dkv-small-cache-"));
  const dkv = await DkvProcess.start({
    directory: join(home, "data"),
    arguments: ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"],
  });
  try {
    const sizes = () => dkv.output.match(/the cache may grow to [^"]*/g) ?? [];
    const connection = await RawConnection.open(dkv.port);
    expect(await askValue(connection, "SET", "k", "v")).toBe("OK");
    expect(dkv.output).toContain("counts as 128mb");
    await askValue(connection, "CONFIG", "SET", "lfu-log-factor", "9");
    await askValue(connection, "CONFIG", "SET", "max-data", "100mb");
    await until("the new size is logged", async () => sizes().length > 1);
    expect(sizes()).toEqual([
      expect.stringMatching(/to \d+mb on disk, all that min-free-disk leaves.*Set max-data/),
      "the cache may grow to 100mb on disk",
    ]);
    connection.close();
  } finally {
    await dkv.kill();
    rmSync(home, { recursive: true });
  }
}, 120_000);
