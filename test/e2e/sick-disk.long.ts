/** Real processes, one of which finds a wrong bit in a table. */
import { afterAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { readdirSync } from "node:fs";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { flipBitAt } from "../support/disk-damage.ts";
import { askAll, DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: a corrupt writer: ${MISSING}`);

setDefaultTimeout(300_000);

describe.skipIf(MISSING !== "")("a corrupt writer", () => {
  let cluster: DkvCluster;
  afterAll(() => cluster?.stop());

  test("shows what its scrub has found, hands over when it can, and gets its key back", async () => {
    const flags = ["--replica-priority", "0"];
    cluster = await DkvCluster.start({
      sets: 1,
      nodesPerSet: 3,
      writeQuorum: 2,
      hasHttp: true,
      flags,
    });
    const sick = await cluster.writerOf("key");
    const shows = (text: string) =>
      until(text, async () => `${await sick.ask("INFO", "everything")}`.includes(text));
    await sick.ask("CONFIG", "SET", "replica-priority", "100");
    await until("a write", async () => (await sick.ask("SET", "key", "value")) === "OK");
    await sick.ask("COMPACT");
    await sick.untilLogged("COMPACT is done");
    const tables = `${sick.directory}/tables`;
    for (const name of readdirSync(tables).filter((each) => each.endsWith(".table")))
      flipBitAt(new DiskFileSystem(), `${tables}/${name}`, 10);
    await sick.ask("CONFIG", "SET", "engine-scrub-seconds", "1");
    await shows("disk_health:corrupt");
    const metrics = await fetch(`http://127.0.0.1:${sick.httpPort}/metrics`);
    expect(await metrics.text()).toMatch(/^dkv_disk_corrupt_tables [1-9]/m);

    for (const node of cluster.nodes) await node.ask("CONFIG", "SET", "replica-priority", "100");
    await sick.untilLogged("became a copy");
    await shows("disk_health:sound");
    await until(
      "the key",
      async () => (await askAll(sick.port, [["READONLY"], ["GET", "key"]]))[1] === "value",
    );
  });
});
