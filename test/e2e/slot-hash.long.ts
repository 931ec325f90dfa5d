/** `cluster-slot-hash crc16` with real processes: a directory keeps it, and a stock cluster client needs one hop. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Cluster } from "ioredis";
import { askAll, type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { DKV } from "../support/dkv-program.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: a cluster with crc16: ${MISSING}`);

setDefaultTimeout(300_000);

const CRC16 = ["--cluster-slot-hash", "crc16"];
const KEYS = Array.from({ length: 600 }, (_, i) => `key:${i}`);

async function runTool(...words: string[]): Promise<{ status: number; output: string }> {
  const tool = Bun.spawn([...DKV, ...words], { stdout: "pipe", stderr: "pipe" });
  const texts = await Promise.all(
    [tool.stdout, tool.stderr].map((each) => new Response(each).text()),
  );
  return { status: await tool.exited, output: texts.join("") };
}

test("a directory keeps its keys in tables and log, passes check, and refuses the other hash", async () => {
  const root = mkdtempSync(join(tmpdir(), "dkv-slot-hash-"));
  const directory = join(root, "data");
  const value = "v".repeat(30_000);
  let server = await DkvProcess.start({ directory, arguments: CRC16 });
  try {
    const sets = KEYS.map((key) => ["SET", key, value]);
    const other = [
      ["SELECT", "1"],
      ["HSET", "h", "f", "1"],
      ["SWAPDB", "1", "2"],
      ["SELECT", "0"],
    ];
    await askAll(server.port, [...other, ...sets]);
    const isFlushed = async () =>
      /\nflushes:[1-9]/.test(`${await askAll(server.port, [["INFO", "dkv"]])}`);
    await until("a flush", isFlushed);
    await server.kill();
    expect(await runTool("check", directory)).toMatchObject({ status: 0 });
    await expect(DkvProcess.start({ directory, arguments: [] })).rejects.toThrow(
      "was made with cluster-slot-hash crc16, and this node has crc32: set cluster-slot-hash crc16",
    );
    server = await DkvProcess.start({ directory, arguments: CRC16 });
    expect(
      await askAll(server.port, [
        ["EXISTS", ...KEYS],
        ["SELECT", "2"],
        ["HGET", "h", "f"],
      ]),
    ).toEqual([KEYS.length, expect.anything(), "1"]);
  } finally {
    await server.kill();
    rmSync(root, { recursive: true });
  }
});

describe.skipIf(MISSING !== "")(
  "ioredis's stock cluster client on three sets has no command forwarded",
  () => {
    let cluster: DkvCluster;
    let client: Cluster;
    let rounds = 0;

    beforeAll(async () => {
      cluster = await DkvCluster.start({
        sets: 3,
        nodesPerSet: 3,
        writeQuorum: 2,
        slotHash: "crc16",
      });
      client = new Cluster(cluster.nodes.map(({ port }) => ({ host: "127.0.0.1", port })));
      client.on("error", () => undefined);
    });

    afterAll(async () => {
      client?.disconnect();
      await cluster?.stop();
    });

    const running = () => cluster.nodes.filter(({ isRunning }) => isRunning);

    async function counted(
      field: string,
      nodes: readonly ClusterProcess[] = running(),
    ): Promise<number> {
      const texts = await Promise.all(nodes.map((node) => node.ask("INFO", "everything")));
      const counts = texts.map((text) =>
        Number(new RegExp(`\\n${field}:(\\d+)`).exec(`${text}`)![1]),
      );
      return counts.reduce((sum, count) => sum + count);
    }

    async function incrementAll(): Promise<void> {
      rounds++;
      expect(await Promise.all(KEYS.map((key) => client.incr(key)))).toEqual(
        KEYS.map(() => rounds),
      );
    }

    test("and none redirected, while the map stays as it is", async () => {
      await incrementAll();
      await client.mset("{a}1", "x", "{a}2", "y");
      expect(await client.multi().get("{a}1").get("{a}2").exec()).toEqual([
        [null, "x"],
        [null, "y"],
      ]);
      expect([await counted("cluster_forwards"), await counted("cluster_redirects")]).toEqual([
        0, 0,
      ]);
    });

    test("nor have the tools", async () => {
      const port = ["-p", `${cluster.nodes[0]!.port}`];
      const { output } = await runTool("cli", ...port, "slot", "foo");
      const owner = await cluster.writerOf("foo");
      expect(output).toContain(
        `slot 761 of 1024 (12182 for clients): primary 127.0.0.1:${owner.port}`,
      );
      expect(await runTool("bench", ...port, "-t", "get", "-n", "300", "-c", "2")).toMatchObject({
        status: 0,
      });
      expect([await counted("cluster_forwards"), await counted("cluster_redirects")]).toEqual([
        0, 0,
      ]);
    });

    test("while slots move, and after that", async () => {
      const [source, target] = [await cluster.writerOf("b"), await cluster.writerOf("foo")];
      // The key b has slot 206.
      await source.ask(
        "CLUSTER",
        "MOVE",
        "200-231",
        "TO",
        `${await target.ask("CLUSTER", "MYID")}`,
      );
      await until("the slots have moved", async () => {
        await incrementAll();
        return `${await source.ask("CLUSTER", "MOVES")}` === "";
      });
      await incrementAll();
      expect(await cluster.writerOf("b")).toBe(target);
      expect(await counted("cluster_redirects")).toBeGreaterThan(0);
      expect(await counted("cluster_forwards")).toBe(0);
    });

    test("after a writer was killed", async () => {
      const writer = await cluster.writerOf("foo");
      await writer.kill();
      await until("every node knows the next writer", async () => {
        const maps = await Promise.all(running().map((node) => node.ask("CLUSTER", "NODES")));
        return (
          maps.every(
            (map) =>
              `${map}`.match(/[ ,]master - /g)?.length === 3 && !/master,fail/.test(`${map}`),
          ) && (await cluster.writerOf("foo")) !== writer
        );
      });
      await cluster.untilServing();
      await incrementAll();
      const redirects = await counted("cluster_redirects");
      await incrementAll();
      expect(await counted("cluster_redirects")).toBe(redirects);
      expect(await counted("cluster_forwards")).toBe(0);
    });

    test("but a client of one node has, which shows that forwards are counted", async () => {
      const gets = KEYS.map((key) => ["GET", key]);
      const replies = await running()[0]!.pipeline([
        ["CLIENT", "SETINFO", "LIB-NAME", "alone"],
        ...gets,
      ]);
      expect(replies.slice(1)).toEqual(KEYS.map(() => `${rounds}`));
      expect(await counted("cluster_forwards")).toBeGreaterThan(0);
    });

    test("and a node with crc32 is refused", async () => {
      const stranger = cluster.prepare();
      stranger.launch(["--cluster-slot-hash", "crc32"]);
      expect(await stranger.exited()).toBe(1);
      expect(stranger.output).toContain("the cluster was made with cluster-slot-hash crc16");
    });
  },
);
