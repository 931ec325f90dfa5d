/** Planned handovers of a real plain cluster, while the clients of every node read and write keys that expire. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { Redis } from "ioredis";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";

const HANDOVERS = 9;
const KEYS = 100;

let cluster: DkvCluster;

beforeAll(async () => {
  // On a busy machine a handover must not pass for a lost primary.
  const flags = [
    ...["--cluster-mode", "plain", "--cluster-quorum-timeout", "30000"],
    ...["--cluster-writer-timeout", "10000"],
  ];
  cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags });
});

afterAll(() => cluster?.stop());

/** A reader finds the writer's keys expired, so its reads would remove them. */
const LOADS: Record<string, (client: Redis, key: string) => Promise<unknown>> = {
  writer: (client, key) =>
    Promise.all(Array.from({ length: KEYS }, (_, at) => client.set(`${key}:${at}`, "1", "PX", 1))),
  reader: (client, key) => client.get(`${key}:${Math.floor(Math.random() * KEYS)}`),
};

/** Returns the failures of all clients. */
async function underLoad(action: () => Promise<void>): Promise<string[]> {
  const failures: string[] = [];
  let isRunning = true;
  const clients = cluster.nodes.flatMap(({ port }) =>
    Object.entries(LOADS).map(async ([name, operate]) => {
      const client = new Redis({ port, retryStrategy: null }).on("error", () => undefined);
      try {
        while (isRunning) await operate(client, `${port}`);
      } catch (error) {
        failures.push(`the ${name} at ${port}: ${error}`);
      }
      client.disconnect();
    }),
  );
  await action().finally(() => {
    isRunning = false;
  });
  await Promise.all(clients);
  return failures;
}

async function handOverTo(node: ClusterProcess): Promise<void> {
  await until("the node is the primary", async () => {
    if ((await cluster.writerOf("any")) === node) return true;
    await node.ask("CLUSTER", "FAILOVER");
    return false;
  });
  expect(await node.ask("SET", "served", "1")).toBe("OK");
}

test.each(["lease", "quorum"])("handovers fail no command with read-mode %s", async (mode) => {
  for (const node of cluster.nodes)
    expect(await node.ask("CONFIG", "SET", "read-mode", mode)).toBe("OK");
  const failures = await underLoad(async () => {
    for (let turn = 0; turn < HANDOVERS; turn++) await handOverTo(cluster.nodes[turn % 3]!);
  });
  expect(failures).toEqual([]);
});
