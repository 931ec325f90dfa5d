/** A replica that has lost its directory, when the writer's log no longer has the beginning. */
import { afterAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { existsSync, mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { segmentFileName } from "../../src/wal/segment.ts";
import { DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: an emptied replica: ${MISSING}`);

const LIBRARY = `#!lua name=kept\nredis.register_function('kept', function() return 42 end) --${"x".repeat(40_000)}`;

setDefaultTimeout(300_000);

describe.skipIf(MISSING !== "")("an emptied replica", () => {
  let cluster: DkvCluster;
  afterAll(() => cluster?.stop());

  test("gets a library by a checkpoint, is ready only as a member, and runs it as the writer", async () => {
    // The new node has caught up long before the writer counts the old one as lost.
    const flags = ["--cluster-writer-timeout", "7000"];
    cluster = await DkvCluster.start({
      sets: 1,
      nodesPerSet: 3,
      writeQuorum: 2,
      hasHttp: true,
      flags,
    });
    const writer = await cluster.writerOf("key");
    const replica = cluster.nodes.find((node) => node !== writer)!;
    await until(
      "the library is loaded",
      async () => (await writer.ask("FUNCTION", "LOAD", "REPLACE", LIBRARY)) === "kept",
    );
    const firstFile = join(writer.directory, "wal", segmentFileName(1));
    expect(existsSync(firstFile)).toBe(true);
    // A store at rest flushes this much log, and deletes it once all members have it.
    for (let count = 0; count < 24; count++)
      await writer.ask("SET", "key", `${count}`.repeat(400_000));
    await until("the log's first file is deleted", async () => !existsSync(firstFile));

    await replica.kill();
    rmSync(replica.directory, { recursive: true });
    mkdirSync(replica.directory);
    replica.launch();
    const reasons = new Set<string>();
    await until("the replica is ready", async () => {
      const reason = await replica.readiness();
      reasons.add(reason);
      return reason === "ok\n";
    });
    await replica.untilLogged("became a copy");
    expect([...reasons].join()).toContain("starting");
    expect([...reasons].join()).not.toContain("recovery.md");
    // Only a member may ask for this.
    expect(await replica.ask("CLUSTER", "FAILOVER")).toBe("OK");
    await until("the handover", async () => {
      await replica.ask("CLUSTER", "FAILOVER");
      return `${await replica.ask("ROLE")}`.startsWith("master");
    });
    expect(await replica.ask("FCALL", "kept", "1", "key")).toBe(42);
  });
});
