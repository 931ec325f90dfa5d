/** Real processes, one of which finds a wrong bit in a table. */
import { afterAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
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
      preload: join(import.meta.dirname, "..", "support", "rangeless-members.ts"),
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

  test("that cannot open its store after a step-down heals without an exit", async () => {
    // A node does not restart itself after CONFIG SET.
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    for (const node of cluster.nodes) node.launch(["--replica-priority", "100"]);
    await cluster.untilServing();
    await until(
      "a write",
      async () => (await (await cluster.writerOf("key")).ask("SET", "key", "value")) === "OK",
    );
    const sick = await cluster.writerOf("key");
    await until(
      "three copies",
      async () =>
        (
          await sick.pipeline([
            ["SET", "key", "value"],
            ["WAIT", "2", "100"],
          ])
        )[1] === 2,
    );
    const others = cluster.nodes.filter((node) => node !== sick);
    // Only a writer with a frame that is not committed opens its store again.
    for (const node of others) node.signal("SIGSTOP");
    const doubtful = sick.ask("SET", "other", "not committed");
    const wal = `${sick.directory}/wal`;
    const hasFrame = (name: string) =>
      name.endsWith(".log") && readFileSync(`${wal}/${name}`).includes("not committed");
    await until("a frame", async () => readdirSync(wal).some(hasFrame));
    flipBitAt(new DiskFileSystem(), `${wal}/${readdirSync(wal).find(hasFrame)}`, 50);
    sick.signal("SIGSTOP");
    await Promise.all(others.map((node) => node.kill()));
    for (const node of others) node.launch(["--replica-priority", "100"]);
    await until("the next writer", async () => {
      for (const node of others)
        if (`${await node.ask("ROLE")}`.startsWith("master"))
          return (await node.ask("SET", "key", "later")) === "OK";
      return false;
    });
    sick.signal("SIGCONT");
    await doubtful;
    await until(
      "the key",
      async () =>
        !sick.isRunning || (await askAll(sick.port, [["READONLY"], ["GET", "key"]]))[1] === "later",
    );
    expect(sick.output).toContain("has set its damaged data aside");
    expect(sick.isRunning).toBe(true);
  });
});
