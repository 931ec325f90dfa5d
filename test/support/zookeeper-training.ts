/**
 * The run in which Java records its ahead-of-time cache for ZooKeeper (scripts/test.mjs). A cluster forms,
 * so the cache has the classes of sessions, watches and transactions, too.
 */
import { DkvCluster } from "./dkv-cluster.ts";
import { whyNoZookeeper } from "./zookeeper.ts";

/** Java writes the cache after SIGTERM, which takes some seconds. */
const EXIT_MS_MAX = 300_000;

if (whyNoZookeeper() === "") {
  const cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 2, writeQuorum: 2 });
  await cluster.zookeeper.servers[0]!.stop(EXIT_MS_MAX);
  await cluster.stop();
}
