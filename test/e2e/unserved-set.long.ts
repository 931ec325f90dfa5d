/**
 * The documents name a writer that runs and is connected, but too few members of its set are there to elect it again: a
 * node that forwards to it must not say that all is well.
 */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: a set that is not served: ${MISSING}`);

setDefaultTimeout(300_000);

describe.skipIf(MISSING !== "")("a cluster of one set with three nodes and a spare", () => {
  let cluster: DkvCluster;

  beforeAll(async () => {
    cluster = await DkvCluster.start({
      ...{ sets: 1, nodesPerSet: 3, writeQuorum: 2, spares: 1, hasHttp: true },
    });
  });

  afterAll(async () => {
    await cluster?.stop();
  });

  const readiness = async (node: ClusterProcess) => {
    const response = await fetch(`http://127.0.0.1:${node.httpPort}/readyz`);
    return { status: response.status, text: await response.text() };
  };

  test("slots are served, and the set's nodes ready, only while its writer says so", async () => {
    const roles = await Promise.all(cluster.nodes.map((node) => node.ask("ROLE")));
    const spare = cluster.nodes.find((_, at) => (roles[at] as unknown[])[4] === -1)!;
    const writer = await cluster.writerOf("key");
    const writerId = `${await writer.ask("CLUSTER", "MYID")}`;
    const replicas = cluster.nodes.filter((node) => node !== writer && node !== spare);
    // Together, so that none of them replaces another one.
    for (const node of [writer, ...replicas]) node.signal("SIGSTOP");
    for (const node of [writer, ...replicas]) await node.kill();
    // The writer's last report counts until the spare asks again, and a start can be quicker than that.
    await until("the spare has missed the writer", async () =>
      `${await spare.ask("CLUSTER", "INFO")}`.includes("cluster_state:fail"),
    );
    writer.launch();

    await until("the spare is connected to the writer that the documents name", async () =>
      JSON.stringify(await spare.ask("CLUSTER", "LINKS")).includes(`"to","node","${writerId}"`),
    );
    for (let asked = 0; asked < 20; asked++) {
      expect(`${await spare.ask("CLUSTER", "INFO")}`).toContain("cluster_state:fail");
      await Bun.sleep(100);
    }
    await until("the writer's node has waited for its set", async () => {
      const { status, text } = await readiness(writer);
      expect(status).toBe(503);
      return !text.includes("starting");
    });
    const { status, text } = await readiness(writer);
    expect({ status, text }).toEqual({ status: 503, text: expect.stringContaining("no primary") });

    replicas[0]!.launch();
    await cluster.untilServing();
    await until("the writer's node is ready", async () => (await readiness(writer)).status === 200);
  });
});
