/** The faults of the soak, in their order. The first node never ends, so that a leak has the whole time to show. */
import { rmSync } from "node:fs";
import { type ClusterProcess, type DkvCluster, until } from "../support/dkv-cluster.ts";
import { untilServing } from "../support/zookeeper.ts";

const OUTAGE_MS = 5000;

export async function makePrimary(node: ClusterProcess): Promise<void> {
  await until("a handover", async () => {
    if (`${await node.ask("ROLE")}`.startsWith("master")) return true;
    await node.ask("CLUSTER", "FAILOVER");
    await Bun.sleep(1000);
    return false;
  });
}

async function startAgain(node: ClusterProcess): Promise<void> {
  await Bun.sleep(OUTAGE_MS);
  node.launch();
}

export const FAULTS: Record<string, (cluster: DkvCluster) => Promise<void>> = {
  async "kill -9 of the primary"({ nodes: [, node] }) {
    await makePrimary(node!);
    await node!.kill();
    await startAgain(node!);
  },
  async "a pause of the primary"({ nodes: [node] }) {
    await makePrimary(node!);
    node!.signal("SIGSTOP");
    await Bun.sleep(OUTAGE_MS);
    node!.signal("SIGCONT");
  },
  async "a replica loses its disk"({ nodes: [first, , node] }) {
    await makePrimary(first!);
    await node!.kill();
    rmSync(node!.directory, { recursive: true });
    await startAgain(node!);
  },
  async "SIGTERM of the primary"({ nodes: [, node] }) {
    await makePrimary(node!);
    await node!.stop();
    await startAgain(node!);
  },
  async "kill -9 of ZooKeeper"({
    zookeeper: {
      servers: [server],
    },
  }) {
    await server!.kill();
    await Bun.sleep(OUTAGE_MS);
    server!.launch();
    await untilServing(server!);
  },
};

/** Waits for all nodes, and gives each period the same primary. */
export async function recover(cluster: DkvCluster): Promise<void> {
  await cluster.untilServing();
  await makePrimary(cluster.nodes[0]!);
}
