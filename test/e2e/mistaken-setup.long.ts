/** One cluster, set up with one mistake after another: log and status name each, and correcting it is enough. */
import { afterAll, expect, test } from "bun:test";
import { toolEnvironment } from "../../src/app/tool-environment.ts";
import { runTool } from "../../src/tools/run-tool.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/ports.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: clusters with a real ZooKeeper: ${MISSING}`);

let cluster: DkvCluster;
afterAll(() => cluster?.stop());

async function untilStatus(part: string): Promise<void> {
  let text = "";
  const output = { write: (more: unknown) => (text += more) };
  const environment = toolEnvironment({ command: "dkv", variables: {}, random: Math.random });
  const words = ["cluster", "status", "-p", cluster.nodes.map(({ port }) => port).join()];
  const isShown = async () => {
    text = "";
    await runTool(words, { ...environment, stdout: output, stderr: output });
    return text.includes(part);
  };
  await until(`the status has: ${part}`, isShown, () => text);
}

async function restart(node: ClusterProcess, ...flags: string[]): Promise<void> {
  await node.stop();
  node.launch(flags);
}

test.skipIf(MISSING !== "")(
  "a cluster that does not serve says why",
  async () => {
    const flags = ["--cluster-redirect", "forward"];
    cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 2, writeQuorum: 2, absent: 2, flags });
    const [first, second] = [cluster.prepare(), cluster.prepare()];
    const untilTold = (cause: string) =>
      Promise.all([untilStatus(cause), first.untilLogged(cause)]);
    await untilStatus("only after it has reached ZooKeeper");
    first.launch(["--user", "app on nopass +get ~*"]);
    await untilTold(`waiting for more nodes: 1 of 2 have joined (127.0.0.1:${first.port})`);
    await untilStatus(`:${second.port} does not answer`);

    const mistyped = `127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}/dvk`;
    second.launch(["--zookeeper", mistyped]);
    await untilStatus(`:${second.port} has zookeeper ${mistyped}`);
    // By then it has kept the documents, which show that its cluster has not formed.
    await second.untilLogged("waiting for more nodes");
    expect(await second.ask("CONFIG", "SET", "maxclients", "999")).toBe("OK");

    // As when separate servers are made one ensemble. The first node is never restarted by the test.
    await cluster.zookeeper.loseData();
    await first.untilLogged("it joins as a new node");
    await second.untilLogged("had not formed: restart this node");

    await restart(second, "--cluster-secret", "not that of the first node");
    await second.untilLogged("check cluster-secret");

    const closed = freePort();
    await restart(second, "--cluster-announce-peer-port", `${closed}`);
    await untilTold(`no connection to peer port 127.0.0.1:${closed}`);

    await restart(second);
    await untilStatus("cluster ok");
    await until("a write", async () => (await first.ask("SET", "key", "value")) === "OK");
    expect(await first.ask("GET", "key")).toBe("value");
  },
  600_000,
);
