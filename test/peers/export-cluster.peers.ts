/** Exports and MIGRATE of clusters. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { cpSync } from "node:fs";
import { slotOfName } from "../../src/base/slots/slot.ts";
import { ExportScene, exportHere, fetchRdb, run } from "../migration/export/export-support.ts";
import { Gate } from "../migration/export/gate.ts";
import { expectOneMoment, WriteSequence } from "../migration/export/write-sequence.ts";
import { askAll, type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/dkv-process.ts";
import { PlainCluster } from "../support/plain-cluster.ts";
import { PEERS } from "./peers.ts";

const TIME_MS = 300_000;
const PEER = PEERS[0]!.path;
const scene = new ExportScene();
afterAll(() => scene.stop());

async function loadFrom(node: ClusterProcess): Promise<number> {
  const fetched = await fetchRdb("redis-cli", node.port, scene.path("live.rdb"));
  expect(fetched.exitCode, fetched.stderr).toBe(0);
  return (await scene.redis(PEER, "live.rdb")).port;
}

async function loadDirectories(...directories: string[]): Promise<number> {
  const { status, errors } = await exportHere([...directories, scene.path("stopped.rdb")]);
  expect(status, errors).toBe(0);
  return (await scene.redis(PEER, "stopped.rdb")).port;
}

/** MIGRATE by itself, in a transaction and in a script, of keys with one tag. */
async function expectMigrations(port: number, tag: string): Promise<void> {
  const target = await scene.redis(PEER);
  const migrate = (key: string) => `MIGRATE 127.0.0.1 ${target.port} ${tag}${key} 0 30000`;
  const keys = ["a", "b", "c"].map((key) => tag + key).join(" ");
  const replies = await run(
    port,
    ...[
      `SET ${tag}a 1`,
      migrate("a"),
      "MULTI",
      `SET ${tag}b 2`,
      migrate("b"),
      "EXEC",
      `SET ${tag}c 3`,
    ],
    ...[`EVAL return(redis.call(unpack(ARGV))) 1 ${tag}c ${migrate("c")}`, `EXISTS ${keys}`],
  );
  expect(replies).toEqual(["OK", "OK", "OK", "QUEUED", "QUEUED", ["OK", "OK"], "OK", "OK", 0]);
  expect(await run(target.port, `MGET ${keys}`)).toEqual([["1", "2", "3"]]);
}

/** `change` gives the key another writer while MIGRATE waits for its target. A write there must not be lost. */
async function expectWriteKept(port: number, key: string, change: () => Promise<unknown>) {
  const target = await scene.redis(PEER);
  const gate = new Gate(target.port);
  await run(port, `SET ${key} v`);
  const migrate = `MIGRATE 127.0.0.1 ${gate.port} ${key} 0 200000`;
  const replies = await gate.during(port, [migrate], async () => {
    await change();
    expect(await run(port, `APPEND ${key} +`)).toEqual([2]);
  });
  gate.stop();
  expect(replies).toEqual([expect.stringContaining("BUSYKEY")]);
  expect(await run(port, `GETDEL ${key}`)).toEqual(["v+"]);
}

describe("a plain cluster", () => {
  let cluster: PlainCluster;
  beforeAll(async () => {
    cluster = await PlainCluster.start();
  }, TIME_MS);
  afterAll(() => cluster?.stop());

  test.each(["writer", "replica"] as const)(
    "gives one moment with all answered writes at its %s",
    async (role) => {
      const writes = new WriteSequence(cluster.writer.port);
      await until("all keys are written", async () => writes.hasAllKeys);
      const { answered } = writes;
      const port = await loadFrom(cluster[role]).finally(() => writes.stop());
      await expectOneMoment(port, answered);
    },
    TIME_MS,
  );

  test.each(["writer", "replica"] as const)("runs MIGRATE at its %s", (role) =>
    expectMigrations(cluster[role].port, role),
  );

  test("keeps a key that MIGRATE sends to another of its nodes", async () => {
    const migrate = `MIGRATE 127.0.0.1 ${cluster.replica.port} k 0 30000 REPLACE`;
    const replies = await run(cluster.writer.port, "SET k v", migrate, "GET k");
    expect(replies).toEqual(["OK", expect.stringContaining("this server is its target"), "v"]);
  });

  test(
    "keeps a key whose writer changes during MIGRATE",
    async () => {
      const { writer, replica } = cluster;
      const handTo = async (node: ClusterProcess): Promise<void> => {
        await until("it is the writer", async () => {
          if (`${await node.ask("ROLE")}`.startsWith("master")) return true;
          await node.ask("CLUSTER", "FAILOVER");
          return false;
        });
      };
      await expectWriteKept(writer.port, "changing", () => handTo(replica));
      await handTo(writer);
    },
    TIME_MS,
  );

  test(
    "is exported from its newest log, without a write that only a deposed writer has",
    async () => {
      const [writer, ...replicas] = cluster.nodes as [ClusterProcess, ...ClusterProcess[]];
      const lastFrame = async () =>
        /cluster_last_frame:(\d+)/.exec(`${await writer.ask("INFO", "everything")}`)![1];
      for (const node of replicas) node.signal("SIGSTOP");
      const before = await lastFrame();
      const unanswered = askAll(writer.port, [["SET", "unanswered", "1"]]);
      await until("it has a frame", async () => (await lastFrame()) !== before);
      await Promise.all(cluster.nodes.map((node) => node.kill()));
      await unanswered;
      for (const node of replicas) node.launch();
      await until(
        "a write is answered",
        async () => (await replicas[0]!.ask("SET", "later", "1")) === "OK",
      );
      await Promise.all(replicas.map((node) => node.kill()));
      const port = await loadDirectories(...cluster.nodes.map(({ directory }) => directory));
      expect(await run(port, "MGET k unanswered later")).toEqual([["v", null, "1"]]);
    },
    TIME_MS,
  );
});

describe("a sharded cluster", () => {
  const KEYS = Array.from({ length: 3000 }, (_, at) => `key:${at}`);
  const keysAt = async (port: number) => (await run(port, "KEYS key:*"))[0] as string[];
  let cluster: DkvCluster;
  let port = 0;

  beforeAll(async () => {
    const flags = [
      ...["--cluster-redirect", "forward", "--cluster-zookeeper-session-timeout", "10000"],
      ...["--cluster-writer-timeout", "10000", "--cluster-quorum-timeout", "30000"],
    ];
    cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 2, writeQuorum: 2, flags });
    port = cluster.nodes[0]!.port;
    const library = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    const writes = KEYS.map((key) => ["SET", key, key]);
    // A new cluster may still change its writers.
    await until("all is written", async () => {
      const writer = await cluster.writerOf("key:0");
      const replies = await writer.pipeline([["FUNCTION", "LOAD", "REPLACE", library], ...writes]);
      return replies.filter((reply) => reply === "lib" || reply === "OK").length > KEYS.length;
    });
  }, TIME_MS);
  afterAll(() => cluster?.stop());

  test("runs MIGRATE at each node, for keys of one slot", async () => {
    for (const node of cluster.nodes) await expectMigrations(node.port, "{t}");
    const [reply] = await run(port, "MIGRATE 127.0.0.1 0  0 1 KEYS key:1 key:2");
    expect(reply).toStartWith("-CROSSSLOT");
  });

  test.each(PEERS.map(({ name, path }) => [name, path]))(
    "takes MIGRATE from a cluster of %s",
    async (_, path) => {
      const flags = ["--cluster-enabled", "yes", "--cluster-port", `${freePort()}`];
      const source = await scene.redis(path, undefined, ...flags);
      await run(source.port, "CLUSTER ADDSLOTSRANGE 0 16383");
      await until("it serves", async () => (await run(source.port, "HSET h f v"))[0] === 1);
      expect(await run(source.port, `MIGRATE 127.0.0.1 ${port} h 0 30000`)).toEqual(["OK"]);
      expect(await run(port, "HGET h f", "DEL h")).toEqual(["v", 1]);
    },
  );

  test(
    "is exported into one file after slots have moved, and not with a directory from before",
    async () => {
      const from = await cluster.writerOf("key:0");
      const shardOf = (node: ClusterProcess) => node.ask("CLUSTER", "MYSHARDID");
      const shards = await Promise.all(cluster.nodes.map(shardOf));
      const own = await shardOf(from);
      const others = cluster.nodes.filter((_, at) => shards[at] !== own);
      from.signal("SIGSTOP");
      cpSync(from.directory, scene.path("before"), { recursive: true });
      from.signal("SIGCONT");
      const slot = slotOfName("key:0", cluster.slotHash);
      const setId = `${await shardOf(others[0]!)}`;
      await expectWriteKept(from.port, "{key:0}moving", async () => {
        expect(await from.ask("CLUSTER", "MOVE", `${slot}`, "TO", setId)).toBeArray();
        await until("the slot has moved", async () =>
          others.includes(await cluster.writerOf("key:0")),
        );
      });
      const hasEnded = async (node: ClusterProcess) =>
        !/cluster_moves_(away|here):[1-9]/.test(`${await node.ask("INFO", "everything")}`);
      await until("the move has ended", async () =>
        (await Promise.all(cluster.nodes.map(hasEnded))).every(Boolean),
      );
      await Promise.all(cluster.nodes.map((node) => node.kill()));
      const loaded = await loadDirectories(...cluster.nodes.map(({ directory }) => directory));
      expect((await keysAt(loaded)).sort()).toEqual(KEYS.toSorted());
      expect(await run(loaded, "FCALL one 0")).toEqual([1]);
      const half = await exportHere([...others.map(({ directory }) => directory), "-"]);
      expect(half).toMatchObject({
        status: 1,
        errors: expect.stringContaining("no directory has slots"),
      });
      const stale = await exportHere([
        scene.path("before"),
        ...others.map(({ directory }) => directory),
        "-",
      ]);
      expect([stale.status, stale.errors]).toEqual([
        1,
        expect.stringContaining("both have keys of slot"),
      ]);
    },
    TIME_MS,
  );
});
