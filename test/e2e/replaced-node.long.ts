/** A node is lost with its disk, and an empty one is started in its place, at the same address. */

import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { mkdirSync, rmSync } from "node:fs";
import { DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: a node that is replaced: ${MISSING}`);

setDefaultTimeout(300_000);

describe.skipIf(MISSING !== "")("a cluster of one set with three nodes", () => {
  let cluster: DkvCluster;

  beforeAll(async () => {
    cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2 });
  });

  afterAll(async () => {
    await cluster?.stop();
  });

  test("the lost node leaves by itself, and is not shown beside the one that has its address", async () => {
    const lost = await cluster.writerOf("key");
    const asked = cluster.nodes.find((node) => node !== lost)!;
    const lostId = `${await lost.ask("CLUSTER", "MYID")}`;
    await lost.kill();
    rmSync(lost.directory, { recursive: true });
    mkdirSync(lost.directory);
    lost.launch();

    const linesAt = async () => {
      const nodes = `${await asked.ask("CLUSTER", "NODES")}`.split("\n");
      return nodes.filter((line) => line.includes(`:${lost.port}@`));
    };
    await until("the empty node has the place", async () => {
      const lines = await linesAt();
      expect(lines.length).toBeLessThanOrEqual(1);
      return lines.some((line) => !line.startsWith(lostId));
    });
    await until("the lost one is forgotten", () =>
      Promise.resolve(lost.output.includes("forgot a node that is gone")),
    );
    expect(`${await asked.ask("CLUSTER", "FORGET", lostId)}`).toContain("Unknown node");

    await until("the new node is the writer", async () => {
      await lost.ask("CLUSTER", "FAILOVER");
      return (await cluster.writerOf("key")) === lost;
    });
    expect(JSON.stringify(await asked.ask("CLUSTER", "SHARDS"))).not.toContain("fail");
  });
});
