/** A plain cluster of three real processes, for tests that otherwise talk to a server by itself. */
import { field } from "./cluster-view.ts";
import { type ClusterProcess, DkvCluster, type GatewayProcess, until } from "./dkv-cluster.ts";

const NODES = 3;
const FLAGS = [
  ...["--cluster-mode", "plain", "--appendfsync", "no", "--loglevel", "notice"],
  // These outlast the stalls of a busy machine.
  ...["--cluster-zookeeper-session-timeout", "10000", "--cluster-quorum-timeout", "30000"],
  ...["--cluster-writer-timeout", "10000"],
];

async function roleOf(node: ClusterProcess): Promise<readonly unknown[]> {
  const reply = await node.ask("ROLE");
  return Array.isArray(reply) ? reply : [];
}

/**
 * A new replica forwards the reads of READONLY clients until it has heard its writer, and has applied the writer's offset.
 * The count of forwards cannot tell: other clients may be writing through the node.
 */
async function readsItself(node: ClusterProcess): Promise<boolean> {
  const reads = async () => Number(await field(node, "stats", "replica_reads_confirmed"));
  const before = await reads();
  await node.pipeline([["READONLY"], ["EXISTS", "any"]]);
  return (await reads()) > before;
}

export class PlainCluster {
  readonly #cluster: DkvCluster;
  /** The writer first. */
  nodes: readonly ClusterProcess[] = [];

  private constructor(cluster: DkvCluster) {
    this.#cluster = cluster;
  }

  static async start(flags: readonly string[] = [], hasHttp = false): Promise<PlainCluster> {
    const cluster = await DkvCluster.start({
      sets: 1,
      nodesPerSet: NODES,
      writeQuorum: 2,
      flags: [...FLAGS, ...flags],
      hasHttp,
    });
    const plain = new PlainCluster(cluster);
    await plain.#untilWhole().catch(async (error) => {
      await cluster.stop();
      throw error;
    });
    return plain;
  }

  /** One more gateway, ready. stop() ends it, too. */
  addGateway(flags: readonly string[] = []): Promise<GatewayProcess> {
    return this.#cluster.addGateway(flags);
  }

  get writer(): ClusterProcess {
    return this.nodes[0]!;
  }

  get replica(): ClusterProcess {
    return this.nodes[1]!;
  }

  /** Resolves once one node is the writer, and the others follow it, can forward to it and can answer reads. */
  async #untilWhole(): Promise<void> {
    const { nodes } = this.#cluster;
    const isWhole = async (): Promise<boolean> => {
      const roles = await Promise.all(nodes.map(roleOf));
      const writers = nodes.filter((_, at) => roles[at]![0] === "master");
      const replicas = nodes.filter((_, at) => roles[at]![3] === "connected");
      this.nodes = [...writers, ...replicas];
      if (writers.length !== 1 || replicas.length !== NODES - 1) return false;
      const replies = await Promise.all(nodes.map((node) => node.ask("EXISTS", "any")));
      if (!replies.every((reply) => typeof reply === "number")) return false;
      return (await Promise.all(replicas.map(readsItself))).every(Boolean);
    };
    await until("a writer has two replicas", isWhole, () =>
      nodes.map(({ output }) => output.slice(-1500)).join("\n---\n"),
    );
  }

  /** Kills the writer, and starts it again once another node has its role. */
  async failOver(): Promise<void> {
    const [writer, ...replicas] = this.nodes;
    await writer!.kill();
    await until("another node is the writer", async () => {
      const roles = await Promise.all(replicas.map(roleOf));
      return roles.some(([role]) => role === "master");
    });
    writer!.launch();
    await this.#untilWhole();
  }

  stop(): Promise<void> {
    return this.#cluster.stop();
  }
}
