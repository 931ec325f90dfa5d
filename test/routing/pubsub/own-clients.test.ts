/** Shard channels with the clients that dkv brings. */
import { expect, test } from "bun:test";
import { Cluster } from "dkv/clients/ioredis";
import { createCluster } from "dkv/clients/node-redis";
import { until } from "../../support/dkv-cluster.ts";
import type { ClusterMember } from "../../support/static-cluster.ts";
import { PubsubFixture } from "./pubsub-fixture.ts";

const COUNT = 8;
const lab = new PubsubFixture();
/** Channels of the first set. By Redis's slots, some belong to the second. */
const channels = () => Array.from({ length: COUNT }, (_, index) => lab.cluster.keyOf(0, index));
const countAt = ({ server }: ClusterMember) => server.context.broker.topics.of("shard").size;

test("node-redis subscribes and unsubscribes at the owner of a shard channel", async () => {
  const client = createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${lab.writer.port}` }] });
  await client.connect();
  try {
    for (const name of channels()) await client.sSubscribe(name, () => undefined);
    expect(countAt(lab.writer)).toBe(COUNT);
    for (const name of channels()) await client.sUnsubscribe(name);
    expect(countAt(lab.writer)).toBe(0);
  } finally {
    client.destroy();
  }
});

test("ioredis subscribes to all shard channels again at the next writer", async () => {
  const nodes = [{ host: "127.0.0.1", port: lab.writer.port }];
  const client = new Cluster(nodes, { shardedSubscribers: true });
  try {
    for (const name of channels()) await client.ssubscribe(name);
    expect(countAt(lab.writer)).toBe(COUNT);
    lab.cluster.elect(0, 1);
    await until("the next writer has all channels", async () => {
      await new Promise((resolve) => client.refreshSlotsCache(resolve));
      return countAt(lab.replica) === COUNT;
    });
  } finally {
    client.disconnect();
  }
});
