/** A cluster of a version that is too old for a rolling upgrade. The tests build on each other. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Redis } from "ioredis";
import { WRITTEN_FORMAT } from "../../src/base/record/formats.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { runTool } from "../support/tool.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: nodes that are too old: ${MISSING}`);

const EARLIER = join(import.meta.dirname, "../support/earlier-version.ts");
const REFUSAL =
  "runs dkv 0.11.0, and this version works only with 0.14.0 or later. Upgrade all nodes to 0.14.0 first, or stop them all and upgrade them together";
const CLIENTS = 8;

setDefaultTimeout(300_000);

const fileOf = ({ directory }: ClusterProcess, name: string) =>
  readFileSync(join(directory, name), "latin1");
const formatOf = (node: ClusterProcess): number => JSON.parse(fileOf(node, "IDENTITY")).format;

function launch(node: ClusterProcess, preload?: string): void {
  node.preload = preload;
  node.launch();
}

const untilReads = (node: ClusterProcess, value: string) =>
  until(
    `the node reads ${value}`,
    async () => (await node.ask("GET", "key")) === value,
    () => node.lastWords,
  );

describe.skipIf(MISSING !== "")("a cluster of dkv 0.11.0", () => {
  let cluster: DkvCluster;
  beforeAll(async () => {
    const shape = { sets: 1, nodesPerSet: 3, writeQuorum: 2, preload: EARLIER };
    cluster = await DkvCluster.start({ ...shape, flags: ["--cluster-mode", "plain"] });
    await until("a write", async () => (await cluster.nodes[0]!.ask("SET", "key", "old")) === "OK");
  });
  afterAll(() => cluster?.stop());

  const primary = async () => {
    const roles = await Promise.all(cluster.nodes.map((node) => node.ask("ROLE")));
    return cluster.nodes[roles.findIndex((role) => `${role}`.startsWith("master"))]!;
  };

  test("refuses an upgraded node and a gateway, and that node can go back", async () => {
    const first = await primary();
    const node = cluster.nodes.find((each) => each !== first)!;
    await node.stop();
    const before = [fileOf(node, "IDENTITY"), fileOf(node, "MEMBER")];
    const gateway = cluster.prepareGateway();
    for (const each of [node, gateway]) launch(each);
    for (const each of [node, gateway]) {
      await until("the start ends", async () => !each.isRunning);
      expect(each.output).toContain(REFUSAL);
    }
    expect([fileOf(node, "IDENTITY"), fileOf(node, "MEMBER")]).toEqual(before);
    launch(node, EARLIER);
    await untilReads(node, "old");
  });

  test("is refused by cluster recover", async () => {
    const zookeeper = `127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}/dkv`;
    const words = ["cluster", "recover", "--zookeeper", zookeeper, "--dry-run"];
    const { stderr } = await runTool([...words, "-p", `${cluster.nodes[0]!.port}`]);
    expect(stderr).toContain("runs dkv 0.11.0, and this version works only with 0.14.0 or later");
  });

  test("opens after all nodes were killed, though one is not upgraded yet", async () => {
    expect(cluster.nodes.map(formatOf).every((format) => format <= 10)).toBe(true);
    await until(
      "all have the write",
      async () => (await (await primary()).ask("WAIT", "2", "100")) === 2,
    );
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    const upgraded = cluster.nodes.slice(0, 2);
    for (const node of upgraded) launch(node);
    for (const node of upgraded) await untilReads(node, "old");
    await until("a write", async () => (await upgraded[0]!.ask("SET", "key", "new")) === "OK");
    expect(upgraded.map(formatOf)).toEqual([WRITTEN_FORMAT, WRITTEN_FORMAT]);
  });

  test("gives no link to the node that returns with its old version, until that is upgraded", async () => {
    const [node, , old] = cluster.nodes as [ClusterProcess, ClusterProcess, ClusterProcess];
    const gateway = await cluster.addGateway();
    launch(old, EARLIER);
    for (const each of [node, gateway])
      await each.untilLogged(new RegExp(`gets no link: .*:${old.port} ${REFUSAL}`));
    await gateway.stop();
    await until("it is refused", async () => old.output.includes("protocol version"));
    expect(await old.ask("SET", "key", "refused")).not.toBe("OK");
    await untilReads(node, "new");
    await old.stop();
    launch(old);
    await untilReads(old, "new");
  });

  test("gives no link to a gateway with the old version", async () => {
    const gateway = cluster.prepareGateway();
    launch(gateway, EARLIER);
    const refusal = `:${gateway.port} runs dkv 0.11.0, and this version works only with 0.14.0 or later. Upgrade the gateway`;
    await until(
      "a node names it",
      async () => cluster.nodes.some(({ output }) => output.includes(refusal)),
      () => gateway.lastWords,
    );
    expect(await gateway.readiness()).not.toStartWith("ok");
    await gateway.kill();
  });

  test("counts each forwarded write once in a failover, without finalize", async () => {
    const first = await primary();
    await until("the set is whole", async () => (await first.ask("WAIT", "2", "100")) === 2);
    const replica = cluster.nodes.find((each) => each !== first)!;
    const replies: (number | string)[] = [];
    let isOver = false;
    const counting = Array.from({ length: CLIENTS }, async () => {
      const client = new Redis(replica.port);
      while (!isOver) replies.push(await client.incr("counter").catch(String));
      client.disconnect();
    });
    await until("the load runs", async () => replies.length > 500);
    await first.kill();
    const countAtKill = replies.length;
    await until("the load continues", async () => replies.length > countAtKill + 500);
    isOver = true;
    await Promise.all(counting);
    // A write that was held for too long is refused, and has not run.
    const counts = replies.filter((reply) => !/TRYAGAIN|CLUSTERDOWN/.test(`${reply}`));
    expect(counts.filter((reply) => typeof reply === "string")).toEqual([]);
    expect(await replica.ask("GET", "counter")).toBe(`${counts.length}`);
  });
});
