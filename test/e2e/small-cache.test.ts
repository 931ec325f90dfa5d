/** The command line of a small Redis cache starts dkv, and the log says what it means here. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../support/dkv-cluster.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { askText, askValue, RawConnection } from "../support/raw-connection.ts";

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

test("CONFIG SET maxmemory changes the limits of values and writes, and keeps the data", async () => {
  const home = mkdtempSync(join(tmpdir(), "dkv-small-cache-"));
  const dkv = await DkvProcess.start({
    directory: join(home, "data"),
    arguments: ["--maxmemory", "128mb"],
  });
  try {
    const connection = await RawConnection.open(dkv.port);
    const ask = (...words: string[]) => askText(connection, ...words);
    const fill =
      "local v = string.rep('v', 30000) for i = 1, 1200 do redis.call('set', i, v) end return 1";
    expect(await ask("SETRANGE", "long", "20000000", "v")).toStartWith("-ERR");
    expect(await ask("EVAL", fill, "0")).toStartWith("-OOM");
    expect(await ask("CONFIG", "SET", "maxmemory", "512mb")).toStartWith("+OK");
    expect(await ask("SETRANGE", "long", "20000000", "v")).toStartWith(":20000001");
    expect(await ask("EVAL", fill, "0")).toStartWith(":1");
    expect(await ask("CONFIG", "SET", "maxmemory", "130mb")).toStartWith("+OK");
    expect(await ask("INFO", "memory")).toContain(`maxmemory:${130 << 20}`);
    expect(await ask("STRLEN", "1200")).toStartWith(":30000");
    await until("the log warns", async () => dkv.output.includes("192mb that this process needs"));
    connection.close();
  } finally {
    await dkv.kill();
    rmSync(home, { recursive: true, force: true });
  }
});
