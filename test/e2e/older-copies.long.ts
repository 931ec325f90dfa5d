/** Real nodes and a real ZooKeeper after a clone has started, and after directories have gone back to snapshots. */

import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { ownSetOf } from "../migration/export/export-support.ts";
import { type ClusterProcess, DkvCluster, runWithSecret, until } from "../support/dkv-cluster.ts";
import { runTool } from "../support/tool.ts";
import { untilServing, whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: clusters with a real ZooKeeper: ${MISSING}`);

setDefaultTimeout(240_000);

const LATER = Array.from({ length: 100 }, (_, at) => `{a}later:${at}`);
const HOST = `${import.meta.dirname}/../../src/base/process/host.ts`;
const LACKS = "the replica set lacks acknowledged writes that this node has";
const OLDER = "metadata is older than what this node has seen";

const snapshot = (directory: string) => cpSync(directory, `${directory}.old`, { recursive: true });

function goBack(directory: string): void {
  rmSync(directory, { recursive: true });
  cpSync(`${directory}.old`, directory, { recursive: true });
}

async function write(node: ClusterProcess, keys: readonly string[]): Promise<void> {
  for (const key of keys) await until(key, async () => (await node.ask("SET", key, "1")) === "OK");
}

describe.skipIf(MISSING !== "")("a replica set", () => {
  let cluster: DkvCluster;
  let nodes: [ClusterProcess, ClusterProcess, ClusterProcess];
  const tool = (...words: string[]) => runWithSecret([...words, "-p", `${nodes[0].port}`]);
  const status = async () => (await tool("cluster", "status")).stdout;

  beforeAll(async () => {
    const flags = ["--cluster-mode", "plain", "--cluster-zookeeper-session-timeout", "3000"];
    cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags });
    nodes = [...cluster.nodes] as typeof nodes;
    await write(nodes[0], ["first"]);
    for (const node of nodes) {
      node.signal("SIGSTOP");
      snapshot(node.directory);
      node.signal("SIGCONT");
    }
    await write(nodes[0], LATER);
  });
  afterAll(() => cluster?.stop());

  test("is not joined by a clone that announces a member's address, and that clone ends", async () => {
    const original = nodes[1];
    const clone = cluster.prepare();
    cpSync(`${original.directory}.old`, clone.directory, { recursive: true });
    clone.preload = `${clone.directory}.boot.ts`;
    writeFileSync(
      clone.preload,
      `import { SystemHost } from ${JSON.stringify(HOST)};
      Object.defineProperty(SystemHost.prototype, "bootId", { value: "${crypto.randomUUID()}" });`,
    );
    clone.launch([
      ...["--bind", "127.0.0.2", "--cluster-announce-ip", "127.0.0.1"],
      ...["--port", `${original.port}`, "--peer-port", `${original.peerPort}`],
    ]);
    expect(await clone.exited()).toBe(1);
    expect(clone.output).toContain("this process takes no part until");
    expect(clone.output).toContain("running from another copy of this directory");
    expect(nodes.map(({ isRunning }) => isRunning)).toEqual([true, true, true]);
    expect(await original.ask("EXISTS", ...LATER)).toBe(LATER.length);
  });

  test("keeps and names the writes that two snapshots lack, and takes them back as it says", async () => {
    const [first, second, current] = nodes;
    await until("the writes are there", async () => {
      const replies = await current.pipeline([["CLIENT", "READS", "STALE"], ["DBSIZE"]]);
      return replies[1] === LATER.length + 1;
    });
    current.signal("SIGTERM");
    await current.exited();
    await Promise.all([first.kill(), second.kill()]);
    for (const node of [first, second]) {
      goBack(node.directory);
      node.launch();
    }
    await write(first, ["probe"]);
    current.launch();
    await current.untilLogged(LACKS);
    await until("the status tells", async () =>
      (await status()).includes(`${current.port}: ${LACKS}`),
    );
    expect(await status()).toStartWith("cluster degraded");
    expect(await first.ask("EXISTS", ...LATER)).toBe(0);

    current.signal("SIGTERM");
    expect(await current.exited()).toBe(0);
    const saved = `${current.directory}.rdb`;
    expect(
      await runTool(["export", current.directory, saved, ...ownSetOf(current.directory)]),
    ).toMatchObject({ status: 0 });
    expect(await tool("import", saved, "--keep-existing")).toMatchObject({ status: 0 });
    expect(await first.ask("EXISTS", ...LATER)).toBe(LATER.length);
  });

  test("says that ZooKeeper has gone back, and is recovered as it says", async () => {
    const [first, second, third] = nodes;
    rmSync(third.directory, { recursive: true });
    third.launch();
    await until("a whole set", async () => (await status()).startsWith("cluster ok"));
    const server = cluster.zookeeper.servers[0]!;
    server.pause();
    snapshot(server.dataDirectory);
    server.go();
    const writer = await cluster.writerOf("first");
    const successor = writer === first ? second : first;
    await until("a handover", async () => {
      await successor.ask("CLUSTER", "FAILOVER");
      return `${await successor.ask("INFO", "dkv")}`.includes("cluster_writes:accept");
    });
    await server.kill();
    goBack(server.dataDirectory);
    server.launch();
    await untilServing(server);
    await successor.untilLogged(OLDER);
    expect(await status()).toContain(OLDER);
    const refused = await tool("cluster", "recover", "--yes");
    expect([refused.status, refused.stderr]).toEqual([1, expect.stringContaining("version-2")]);

    await cluster.zookeeper.loseData();
    expect(await tool("cluster", "recover", "--yes")).toMatchObject({ status: 0 });
    await write(first, ["recovered"]);
    expect(await first.ask("EXISTS", ...LATER)).toBe(LATER.length);
  });
});
