/** Nodes of a made-up later release, which has one more format, in one cluster with nodes of today's. */
import { afterEach, describe, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { DKV_VERSION } from "../../src/commands/shared/version.ts";
import { FORMAT_MAX } from "../../src/wal/frame.ts";
import {
  type ClusterProcess,
  DkvCluster,
  type DkvClusterOptions,
  until,
} from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: nodes of a later release: ${MISSING}`);

const LATER_RELEASE = join(import.meta.dirname, "../support/later-release.ts");
const LATER = FORMAT_MAX + 1;

setDefaultTimeout(300_000);

const formatOf = ({ directory }: ClusterProcess): number =>
  JSON.parse(readFileSync(join(directory, "IDENTITY"), "utf8")).format;

const textOf = async (node: ClusterProcess, ...words: string[]): Promise<string> =>
  JSON.stringify(await node.ask(...words)) ?? "";

describe.skipIf(MISSING !== "")("a log of a later format", () => {
  let cluster: DkvCluster;
  afterEach(() => cluster?.stop());

  const upgrade = async (node: ClusterProcess) => {
    await node.kill();
    node.preload = LATER_RELEASE;
    node.launch();
  };

  /** A cluster that the later release had formed would have its format from the start. */
  const startUpgraded = async (options: DkvClusterOptions) => {
    cluster = await DkvCluster.start(options);
    await until("a write", async () => (await cluster.nodes[0]!.ask("SET", "first", "1")) === "OK");
    for (const node of cluster.nodes) await upgrade(node);
    for (const node of cluster.nodes)
      await until("a write", async () => (await node.ask("DEL", "first")) === 0);
  };

  /** Waits until `writer` has refused something to `old`, and returns how it names that node. */
  const untilRefused = async (writer: ClusterProcess, old: ClusterProcess): Promise<string> => {
    const words = `at 127.0.0.1:${old.port} runs dkv ${DKV_VERSION}, which cannot read format ${LATER}: upgrade it first`;
    await until(
      "the writer names the old node",
      async () => writer.output.includes(words) || !old.isRunning,
    );
    expect(old.isRunning).toBe(true);
    return `node ${await old.ask("CLUSTER", "MYID")} ${words}`;
  };

  test("waits for an old spare, and reaches an old learner only after its upgrade", async () => {
    await startUpgraded({ sets: 1, nodesPerSet: 2, writeQuorum: 1 });
    const writer = await cluster.writerOf("key");
    const replica = cluster.nodes.find((node) => node !== writer)!;
    const old = cluster.add();
    const isNamed = async () =>
      /cluster_nodes_to_upgrade:\w{40}@/.test(await textOf(writer, "CLUSTER", "INFO"));
    await until("the spare is known", isNamed);
    await until("the spare answers", async () => (await old.ask("CLUSTER", "MYID")) !== undefined);
    const id = await old.ask("CLUSTER", "MYID");
    expect(await textOf(writer, "SET", "key", "later")).toContain(
      `runs dkv ${DKV_VERSION}, which has no later values: upgrade it first (node ${id} at 127.0.0.1:${old.port})`,
    );
    expect([await writer.ask("EXISTS", "key"), formatOf(writer)]).toEqual([0, FORMAT_MAX]);

    await Promise.all([old.kill(), replica.kill()]);
    await until("the spare is gone", async () => !(await isNamed()));
    expect(await textOf(writer, "SET", "key", "later")).toContain("OK");
    expect(formatOf(writer)).toBe(LATER);

    old.launch();
    await untilRefused(writer, old);
    expect(await textOf(writer, "SET", "other", "later")).toContain("OK");
    // The writer may hear of the learner before the learner does.
    let refusal = "";
    await until("the old node knows its set", async () => {
      refusal = await textOf(old, "CLUSTER", "FAILOVER");
      return !refusal.includes("to a replica");
    });
    expect(refusal).toContain("not a member");
    expect([old.isRunning, formatOf(old)]).toEqual([true, FORMAT_MAX]);

    await upgrade(old);
    await until("the upgraded node is the writer", async () => {
      await old.ask("CLUSTER", "FAILOVER");
      return (await textOf(old, "ROLE")).includes("master");
    });
    expect([await textOf(old, "GET", "key"), formatOf(old)]).toEqual(['"later"', LATER]);
  });

  test("gives slots to a set of old nodes only after their upgrade, and raises its format", async () => {
    await startUpgraded({
      ...{ sets: 1, nodesPerSet: 1, writeQuorum: 1 },
      flags: ["--cluster-auto-rebalance", "yes"],
    });
    const source = cluster.nodes[0]!;
    expect(await textOf(source, "SET", "key", "later")).toContain("OK");
    // It forms a set, and asks for its share by itself.
    const old = cluster.add();
    const problem = await untilRefused(source, old);
    const [sourceId, oldId] = [
      `${await source.ask("CLUSTER", "MYID")}`,
      `${await old.ask("CLUSTER", "MYID")}`,
    ];
    expect(await textOf(source, "CLUSTER", "MOVE", "0", "TO", oldId)).toContain(problem);
    expect(await textOf(source, "CLUSTER", "DRAIN", sourceId)).toContain(problem);
    expect(source.output).not.toContain("slots begin to move away");

    await upgrade(old);
    await until("slots have moved", async () => source.output.includes("slots have moved away"));
    expect(formatOf(old)).toBe(LATER);
  });
});
