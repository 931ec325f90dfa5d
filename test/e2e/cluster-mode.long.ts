/** A real cluster goes from plain to sharded, grows by a set, and goes back, by the tools. The tests depend on each other. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { range, replicasOf, slotOfKey, slotsAt, writerOf } from "../support/cluster-view.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { runTool } from "../support/tool.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: the mode of a real cluster: ${MISSING}`);

setDefaultTimeout(180_000);

const KEYS = range(300).map((at) => `key:${at}`);

describe.skipIf(MISSING !== "")("a plain cluster of two nodes", () => {
  let cluster: DkvCluster;
  let writer: ClusterProcess;
  let replica: ClusterProcess;
  let spare: ClusterProcess;

  const tool = (words: string, node = replica) =>
    runTool([...words.split(" "), "-p", `${node.port}`]);
  const http = (path: string, init?: RequestInit) =>
    fetch(`http://127.0.0.1:${replica.httpPort}${path}`, init);
  const shards = async () => (await writer.askMap("SHARDS")) as unknown[];
  const untilAll = (mode: string) =>
    until(`all nodes are ${mode}`, async () => {
      const modes = await Promise.all(cluster.nodes.map((node) => node.ask("CLUSTER", "MODE")));
      return modes.every((each) => each === mode);
    });

  async function expectKeys(node: ClusterProcess): Promise<void> {
    const gets = KEYS.map((key) => ["GET", key]);
    expect(await node.pipeline(gets)).toEqual(KEYS);
  }

  beforeAll(async () => {
    const flags = [
      "--cluster-mode",
      "plain",
      "--cluster-auto-rebalance",
      "yes",
      "--cluster-redirect",
      "forward",
    ];
    cluster = await DkvCluster.start({
      sets: 1,
      nodesPerSet: 2,
      writeQuorum: 2,
      hasHttp: true,
      flags,
    });
    writer = await writerOf(cluster);
    [replica] = (await replicasOf(cluster)) as [ClusterProcess];
  });
  afterAll(() => cluster?.stop());

  test("works with the tools and over HTTP", async () => {
    expect(await replica.ask("MSET", ...KEYS.flatMap((key) => [key, key]))).toBe("OK");
    expect(
      (await runTool(["cli", "-p", `${replica.port}`, "-n", "3"], "SET other 1\nslot a\n")).stdout,
    ).toMatch(new RegExp(`^OK\nslot \\d+ of 1024: primary 127.0.0.1:${writer.port},`));
    expect((await tool("cluster status")).stdout).toMatch(
      /^cluster (ok|degraded): .*, plain mode\n[\s\S]* primary .* 301 /,
    );
    expect(await tool("cluster rebalance --yes")).toMatchObject({
      status: 1,
      stderr: expect.stringContaining("moves no slots"),
    });
    expect(await (await http("/kv/key:1")).text()).toBe("key:1");
    expect(await (await http("/cluster")).json()).toMatchObject({ state: "ok", mode: "plain" });
    expect(await (await http("/metrics")).text()).toContain(
      'dkv_cluster_mode_info{mode="plain"} 1',
    );
    await until("ready", async () => (await http("/readyz")).ok);
  });

  test("forms no second set of spares, and stays plain while another database has a key", async () => {
    cluster.add();
    spare = cluster.add();
    await cluster.untilServing();
    await expectKeys(spare);
    expect(await replica.ask("CLUSTER", "MODE", "SHARDED")).toContain(
      `send this to 127.0.0.1:${writer.port}`,
    );
    expect(await tool("cluster mode sharded")).toMatchObject({
      status: 1,
      stderr: expect.stringContaining("1 with keys of several slots, 1 with another database"),
    });
    expect(await writer.ask("CLUSTER", "MODE", "SHARDED")).toContain(
      "there are keys in database 3,",
    );
    expect(await replica.pipeline([["SELECT", "3"], ["SET", "more", "1"], ["FLUSHDB"]])).toEqual([
      "OK",
      "OK",
      "OK",
    ]);
    expect(await shards()).toHaveLength(1);
  });

  test("stays plain while a rule of a time series would stop", async () => {
    await writer.ask("TS.CREATE", "heat");
    for (const key of ["{heat}:near", "far"]) {
      await writer.ask("TS.CREATE", key);
      await writer.ask("TS.CREATERULE", "heat", key, "AGGREGATION", "avg", "10");
    }
    await writer.ask("CONFIG", "RESETSTAT");
    expect(await tool("cluster mode sharded")).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('slots: "heat" -> "far"\n'),
    });
    // The next test has to pass a count, too.
    await writer.ask("DEL", "one", "other");
  });

  test("becomes sharded, closes its clients, and grows by a set", async () => {
    const client = await RawConnection.open(spare.port);
    client.send(encodeRequest(["PING"]));
    await client.reply();
    expect(await tool("cluster mode sharded --force")).toMatchObject({
      status: 0,
      stdout: expect.stringContaining("sharded now"),
      stderr: expect.stringContaining('"heat" -> "far"'),
    });
    expect(await client.reply()).toBeUndefined();
    client.close();
    await untilAll("sharded");
    expect(await replica.ask("SELECT", "1")).toContain("not allowed in cluster mode");
    await until("a second set", async () => (await shards()).length === 2);
    // A few slots are enough, and much cheaper than half of them.
    await Promise.all(
      cluster.nodes.map((node) => node.ask("CONFIG", "SET", "cluster-auto-rebalance", "no")),
    );
    await writer.ask("CLUSTER", "ABORT", "ALL");
    const slot = slotOfKey(KEYS[0]!);
    const spareId = `${await spare.ask("CLUSTER", "MYID")}`;
    expect(await writer.ask("CLUSTER", "MOVE", `${slot}`, "TO", spareId)).toBeArray();
    await until("a slot has moved", async () => (await slotsAt(writer)).length > 1);
    await expectKeys(replica);
    expect(await writer.ask("CLUSTER", "MODE", "PLAIN")).toContain("this one has 2");
  });

  test("becomes plain again after a drain, and stays so through a restart", async () => {
    const setId = `${await spare.ask("CLUSTER", "MYSHARDID")}`;
    expect(await writer.ask("CLUSTER", "DRAIN", setId)).toBeArray();
    await until("one set is left", async () => (await shards()).length === 1);
    expect(await tool("cluster mode plain", spare)).toMatchObject({ status: 0 });
    await untilAll("plain");
    expect(await spare.ask("MGET", ...KEYS)).toEqual(KEYS);
    await replica.kill();
    replica.launch(["--cluster-mode", "sharded"]);
    await cluster.untilServing();
    expect(await replica.pipeline([["SELECT", "3"], ["SET", "a", "1"], ["DBSIZE"]])).toEqual([
      "OK",
      "OK",
      1,
    ]);
    await replica.untilLogged(
      /"configured":"sharded","mode":"plain".*follows the mode of its cluster/,
    );
  });
});
