/** Real processes: a busy writer keeps its role, and one that hangs or dies loses it. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { field, replicasOf, writerOf } from "../../support/cluster-view.ts";
import { DkvCluster, until } from "../../support/dkv-cluster.ts";

setDefaultTimeout(300_000);

/** Longer than a link may be silent, and than the session with ZooKeeper. */
const TURN_MS = 8000;

let cluster: DkvCluster;

beforeAll(async () => {
  cluster = await DkvCluster.start({
    sets: 1,
    nodesPerSet: 3,
    writeQuorum: 2,
    flags: ["--cluster-mode", "plain"],
    preload: join(import.meta.dirname, "long-turn.ts"),
  });
});

afterAll(() => cluster.stop());

const logs = () => cluster.nodes.map(({ output }) => output.slice(-4000)).join("\n---\n");

test("LATENCY of a replica has the time of day, although the clock of its log stands still", async () => {
  const [replica] = await replicasOf(cluster);
  await Bun.sleep(1000);
  const seconds = Math.floor(Date.now() / 1000);
  await replica!.ask("CONFIG", "SET", "latency-monitor-threshold", "1");
  await replica!.ask("COMMAND", "DOCS");
  const samples = (await replica!.ask("LATENCY", "HISTORY", "command")) as number[][];
  expect(samples[0]![0]).toBeGreaterThanOrEqual(seconds);
});

test("a writer answers a forwarded write of one long turn, in the same epoch", async () => {
  const writer = await writerOf(cluster);
  const [replica] = await replicasOf(cluster);
  await until("a replica forwards", async () => (await replica!.ask("SET", "a", "1")) === "OK");
  const epoch = await field(writer, "dkv", "cluster_epoch");
  expect(await replica!.ask("SET", `busy:${TURN_MS}`, "1")).toBe("OK");
  expect(await writer.ask("INCR", "a")).toBe(2);
  await writer.untilLogged(/"ms":\d{4}.*the event loop stalled/);
  expect(await field(writer, "dkv", "cluster_epoch"), logs()).toBe(epoch);
});

const SLOW_KEYS = Array<string>(4500).fill("slow");

test.each([
  ["PFCOUNT", [["PFCOUNT", ...SLOW_KEYS]], 0],
  ["a handler without steps", [["EXISTS", ...SLOW_KEYS]], 0],
  [
    "the last step of a long transaction",
    [
      ["MULTI"],
      ["PFCOUNT", ...SLOW_KEYS.slice(0, 99)],
      ["INCR", "reports"],
      ["EXISTS", ...SLOW_KEYS],
      ["EXEC"],
    ],
    [0, 1, 0],
  ],
])(
  "%s outlasts the writer timeout, and is answered in the same epoch",
  async (_, requests, reply) => {
    const writer = await writerOf(cluster);
    const [replica] = await replicasOf(cluster);
    const epoch = await field(writer, "dkv", "cluster_epoch");
    expect((await replica!.pipeline(requests)).at(-1)).toEqual(reply);
    expect(await field(writer, "dkv", "cluster_epoch"), logs()).toBe(epoch);
  },
);

test("a transaction swaps in a hash beyond the limit of a write, and replicas have it", async () => {
  const writer = await writerOf(cluster);
  const [replica] = await replicasOf(cluster);
  const value = "v".repeat(100_000);
  for (let at = 0; at < 450; at++) await writer.ask("HSET", "next", `${at}`, value);
  const swap = [
    ["MULTI"],
    ["INCR", "version"],
    ["HSET", "next", "7", "late"],
    ["RENAME", "next", "catalog"],
    ["EXEC"],
  ];
  expect((await replica!.pipeline(swap)).at(-1)).toEqual([1, 0, "OK"]);
  const reads = [["READONLY"], ["HMGET", "catalog", "7", "449"], ["EXISTS", "next"]];
  expect(await replica!.pipeline(reads)).toEqual(["OK", ["late", value], 0]);
});

test("a transaction changes and renames strings that do not fit its memory together", async () => {
  const writer = await writerOf(cluster);
  const keys = ["s0", "s1", "s2"];
  for (const key of keys) await writer.ask("SET", key, "v".repeat(24_000_000));
  const renames = keys.flatMap((key) => [
    ["APPEND", key, key],
    ["RENAME", key, `new:${key}`],
  ]);
  await writer.pipeline([["MULTI"], ...renames, ["EXEC"]]);
  const ends = await writer.pipeline(keys.map((key) => ["GETRANGE", `new:${key}`, "-3", "-1"]));
  expect(ends).toEqual(["vs0", "vs1", "vs2"]);
});

test("replicas that were stopped together keep their writer", async () => {
  const writer = await writerOf(cluster);
  const replicas = await replicasOf(cluster);
  const epoch = await field(writer, "dkv", "cluster_epoch");
  for (const node of replicas) node.signal("SIGSTOP");
  await Bun.sleep(5500);
  for (const node of replicas) node.signal("SIGCONT");
  await Bun.sleep(4500);
  expect(await writer.ask("SET", "b", "1")).toBe("OK");
  expect(await field(writer, "dkv", "cluster_epoch"), logs()).toBe(epoch);
});

test.each(["stopped", "killed"])("a writer that is %s is replaced", async (fate) => {
  await until("the set is whole", async () => {
    const counts = cluster.nodes.map((node) => field(node, "dkv", "cluster_members"));
    return (await Promise.all(counts)).every((count) => count === "3");
  });
  const writer = await writerOf(cluster);
  const nodes = await replicasOf(cluster);
  expect(await writer.ask("SET", "last", fate)).toBe("OK");
  if (fate === "stopped") writer.signal("SIGSTOP");
  else await writer.kill();
  expect(await (await writerOf({ nodes })).ask("GET", "last")).toBe(fate);
  if (fate === "killed") return;
  writer.signal("SIGCONT");
  await until("it follows", async () => (await field(writer, "dkv", "cluster_role")) === "replica");
});
