/**
 * ioredis 5's cluster client with default options, in a cluster of one set. If it is idle while the writer is replaced, it then sends its
 * reads to any node, on connections that have said READONLY. They have to show every answered write all the same.
 * ioredis 6.2 asks for a new map instead.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Cluster } from "ioredis-5";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const TIMEOUT_MS = 300_000;
/** The test continues until a replica has answered so many of the client's reads itself. */
const REPLICA_READS = 100;
const why = whyNoZookeeper();
if (why !== "") console.warn(`skipped: an idle cluster client: ${why}`);

async function numberAt(node: ClusterProcess, field: string): Promise<number> {
  return Number(new RegExp(`^${field}:(\\d+)`, "m").exec(`${await node.ask("INFO")}`)?.[1] ?? 0);
}

describe.skipIf(why !== "")("ioredis 5's Cluster with default options", () => {
  let cluster: DkvCluster;

  beforeAll(async () => {
    cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2 });
  }, TIMEOUT_MS);
  afterAll(() => cluster.stop());

  /** Waits until a writer is followed by all other nodes that run. */
  async function settledWriter(): Promise<ClusterProcess> {
    const running = cluster.nodes.filter(({ isRunning }) => isRunning);
    let writer: ClusterProcess | undefined;
    await until("a writer has its replicas", async () => {
      const infos = await Promise.all(running.map((node) => node.ask("INFO", "replication")));
      const online = infos.map((info) => `${info}`.split("state=online").length - 1);
      writer = running[online.indexOf(running.length - 1)];
      return (await writer?.ask("SET", "k", "0")) === "OK";
    });
    return writer!;
  }

  /** Returns false if the client does not ask the replica: its map was read before that had caught up, or names the new writer. */
  async function readAfter(end: (node: ClusterProcess) => Promise<unknown>): Promise<boolean> {
    for (const node of cluster.nodes) if (!node.isRunning) node.launch();
    const former = await settledWriter();
    await cluster.untilServing();
    const client = new Cluster([{ host: "127.0.0.1", port: former.port }]);
    client.on("error", () => undefined);
    try {
      expect(await client.get("k")).toBe("0");
      await end(former);
      await former.exited();
      const writer = await settledWriter();
      const replica = cluster.nodes.find((node) => node !== former && node !== writer)!;
      const confirmed = () => numberAt(replica, "replica_reads_confirmed");
      const wanted = (await confirmed()) + REPLICA_READS;
      const mayAskReplica = () => {
        const [listedWriter, ...listed] = client.slots[0]!.map((each) =>
          Number(each.split(":")[1]),
        );
        return listedWriter === former.port && listed.includes(replica.port);
      };
      let value = 0;
      await until("the replica has answered the client's reads", async () => {
        for (let round = 0; round < REPLICA_READS; round++) {
          expect(await writer.ask("SET", "k", `${++value}`)).toBe("OK");
          expect(await client.get("k")).toBe(`${value}`);
        }
        return !mayAskReplica() || (await confirmed()) >= wanted;
      });
      return (await confirmed()) >= wanted;
    } finally {
      client.disconnect();
    }
  }

  test.each([
    ["kill -9", (node: ClusterProcess) => node.kill()],
    ["planned stop", async (node: ClusterProcess) => node.signal("SIGTERM")],
  ])(
    "reads each answered write after it was idle through a %s of the writer",
    (_, end) => until("a failover has left the client with the old map", () => readAfter(end)),
    TIMEOUT_MS,
  );
});
