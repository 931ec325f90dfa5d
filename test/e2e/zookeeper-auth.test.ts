/** A cluster's documents in a real ZooKeeper belong to its secret. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { DkvCluster, runWithSecret } from "../support/dkv-cluster.ts";
import { runTool } from "../support/tool.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: clusters with a real ZooKeeper: ${MISSING}`);

setDefaultTimeout(120_000);

describe.skipIf(MISSING !== "")("a cluster with zookeeper-auth", () => {
  let cluster: DkvCluster;
  beforeAll(async () => {
    cluster = await DkvCluster.start({
      ...{ sets: 1, nodesPerSet: 1, writeQuorum: 1 },
      flags: ["--zookeeper-auth", "dkv:secret"],
    });
  });
  afterAll(() => cluster?.stop());

  test.each([
    ["dkv:wrong", "check cluster-secret and zookeeper-auth"],
    ["dkv:secret", "has another cluster-secret"],
  ])("refuses a node with another secret and the login %s", async (login, reason) => {
    const node = cluster.nodes[0]!;
    const stranger = cluster.prepare();
    stranger.launch([
      ...["--zookeeper-auth", login, "--cluster-secret", "that of another cluster"],
      ...["--user", "trial on >test +@all"],
    ]);
    expect(await stranger.exited()).toBe(1);
    expect(stranger.output).toContain(reason);
    expect(await node.ask("ACL", "USERS")).toEqual(["default"]);
    expect(node.output).toContain("no replicas: what is on a lost disk is lost");
    expect(stranger.output + node.output).not.toContain("dkv:secret");
  });

  test("admits a tool by the secret alone", async () => {
    const words = [
      "users",
      "reset",
      "--zookeeper",
      `127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}/dkv`,
    ];
    const [refused, admitted] = await Promise.all([runTool(words), runWithSecret(words)]);
    expect([refused.status, refused.stderr]).toEqual([2, expect.stringContaining("denies access")]);
    expect([admitted.status, admitted.stderr]).toEqual([0, ""]);
  });
});
