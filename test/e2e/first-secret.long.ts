/** A cluster on loopback begins without a secret, and gets one node by node. */
import { afterAll, expect, test } from "bun:test";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { runTool } from "../support/tool.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: clusters with a real ZooKeeper: ${MISSING}`);

const NONE = ["--cluster-secret", ""];
const NEEDS_SECRET = /^-ERR .*needs a secret/;

let cluster: DkvCluster;
afterAll(() => cluster?.stop());

const untilReady = (node: ClusterProcess) =>
  until(
    "ready",
    async () => (await node.readiness()).startsWith("ok"),
    () => node.lastWords,
  );

/** Another node counts meanwhile, and each of its commands has to succeed. */
async function restart(node: ClusterProcess, flags: readonly string[]): Promise<void> {
  const other = cluster.nodes.find((each) => each !== node)!;
  let isOver = false;
  const restarted = (async () => {
    await node.stop();
    node.launch(flags);
    await untilReady(node);
  })().finally(() => {
    isOver = true;
  });
  for (let count = Number(await other.ask("INCR", "n")); !isOver; await Bun.sleep(20))
    expect(await other.ask("INCR", "n")).toBe(++count);
  await restarted;
}

test.skipIf(MISSING !== "")(
  "clients get no password or user until the cluster has a secret",
  async () => {
    const shape = { sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3, hasHttp: true };
    cluster = await DkvCluster.start({ ...shape, flags: ["--cluster-mode", "plain"] });
    const nodes = [cluster.prepare(), cluster.prepare(), cluster.prepare()] as const;
    for (const node of nodes) node.launch(NONE);
    for (const node of nodes) await untilReady(node);
    const [first, second] = nodes;
    expect(await first.ask("CONFIG", "SET", "requirepass", "sesame")).toMatch(NEEDS_SECRET);
    for (const node of nodes)
      expect(await node.ask("ACL", "SETUSER", "default", ">sesame")).toMatch(NEEDS_SECRET);

    await restart(first, ["--cluster-secret-optional", "yes"]);
    expect(await first.ask("ACL", "SETUSER", "app", "on", ">pw")).toBe("OK");
    await second.stop();
    second.launch(NONE);
    await second.untilLogged("the cluster has stored users, so the cluster needs a secret");
    expect(await second.exited()).toBe(1);
    second.launch(["--cluster-secret-optional", "yes"]);
    await untilReady(second);
    await restart(nodes[2], ["--cluster-secret-optional", "yes"]);
    for (const node of nodes) await restart(node, []);

    const address = `127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}/dkv`;
    const reset = () => runTool(["users", "reset", "--zookeeper", address]);
    await until("ZooKeeper is closed", async () =>
      (await reset()).stderr.includes("denies access"),
    );
  },
  600_000,
);
