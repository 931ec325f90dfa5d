/** A machine or a part of the network is lost that held the writer of a set and one of the ZooKeeper servers. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { type ClusterProcess, DkvCluster, IMPATIENT, until } from "../support/dkv-cluster.ts";
import { modeOf, whyNoZookeeper, type ZookeeperProcess } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: a lost ZooKeeper server: ${MISSING}`);

/** Two thirds of the survivors' sessions are longer than the whole session of the writer. */
const SURVIVOR_FLAGS = ["--cluster-zookeeper-session-timeout", "60000", "--loglevel", "debug"];
const WRITER_FLAGS = ["--cluster-zookeeper-session-timeout", "20000"];

setDefaultTimeout(300_000);

describe.skipIf(MISSING !== "")("a cluster of one set with three ZooKeeper servers", () => {
  let cluster: DkvCluster;

  beforeAll(async () => {
    cluster = await DkvCluster.start({
      sets: 1,
      nodesPerSet: 3,
      writeQuorum: 2,
      zookeepers: 3,
      flags: IMPATIENT,
    });
  });

  afterAll(async () => {
    await cluster?.stop();
  });

  async function restart(node: ClusterProcess, flags: readonly string[]): Promise<void> {
    node.signal("SIGTERM");
    await node.exited();
    node.launch(flags);
    await cluster.untilServing();
    expect(node.isRunning, node.output.slice(-3000)).toBe(true);
  }

  /** Starts the node anew until it has chosen this server. */
  async function connectTo(server: ZookeeperProcess, node: ClusterProcess): Promise<void> {
    const isThere = () => {
      const last = node.output.split("\n").findLast((line) => line.includes("connecting to Zoo"));
      return last?.includes(`${server.clientPort}`) === true;
    };
    do await restart(node, SURVIVOR_FLAGS);
    while (!isThere());
  }

  test("the replicas that were connected to that server go to the next one, and replace the writer", async () => {
    const [writer, ...survivors] = cluster.nodes as [ClusterProcess, ...ClusterProcess[]];
    const modes = await Promise.all(cluster.zookeeper.servers.map(modeOf));
    const server = cluster.zookeeper.servers[modes.indexOf("follower")]!;
    await restart(writer, WRITER_FLAGS);
    for (const node of survivors) await connectTo(server, node);
    await until(
      "the writer is the one that is to be lost",
      async () => {
        await writer.ask("CLUSTER", "FAILOVER");
        return (await cluster.writerOf("key")) === writer;
      },
      () => cluster.nodes.map(({ output }) => output.slice(-3000)).join("\n---\n"),
    );
    const writerId = await writer.ask("CLUSTER", "MYID");

    server.pause();
    writer.signal("SIGSTOP");
    const [asked] = survivors as [ClusterProcess];
    await until("a write is answered", async () => (await asked.ask("SET", "key", "1")) === "OK");

    // ZooKeeper has not even given up the session of the one that was replaced.
    const nodes = (await asked.ask("CLUSTER", "NODES")) as string;
    const line = nodes.split("\n").find((each) => each.startsWith(`${writerId}`));
    expect(line?.split(" ")[2]).toBe("slave");
    server.go();
  });
});
