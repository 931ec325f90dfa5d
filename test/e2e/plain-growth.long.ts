/** A directory that has served alone becomes a plain set of three. The tests are steps of one story, on one cluster. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { askAll, type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { DKV } from "../support/dkv-program.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: clusters with a real ZooKeeper: ${MISSING}`);
const step = test.skipIf(MISSING !== "");

setDefaultTimeout(120_000);

const PAGE = "p".repeat(50_000);
const PAGES = 400;
let cluster: DkvCluster | undefined;
let founder: ClusterProcess;
/** The value of the key `name`, by database. */
const names = ["of one", "of zero", "of two"];
/** The last answer to INCR in database 2. */
let counter = 0;

beforeAll(async () => {
  if (MISSING !== "") return;
  const flags = ["--cluster-mode", "plain"];
  cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3, flags });
});
afterAll(() => cluster?.stop());

async function infoOf(node: ClusterProcess, field: string): Promise<string | undefined> {
  return new RegExp(`${field}:(.*)\r`).exec(`${await node.ask("INFO", "dkv", "keyspace")}`)?.[1];
}

async function increment(node: ClusterProcess): Promise<void> {
  const [, reply] = await node.pipeline([
    ["SELECT", "2"],
    ["INCR", "counter"],
  ]);
  expect(reply).toBe(++counter);
}

/** Waits until every running node shows all databases from its own copy. */
async function untilAllShow(): Promise<void> {
  const commands = [
    ["READONLY"],
    ...names.flatMap((_, database) => [
      ["SELECT", `${database}`],
      ["GET", "name"],
    ]),
    ...[
      ["GET", "counter"],
      ["SELECT", "3"],
      ["DBSIZE"],
      ["STRLEN", "page0"],
      ["HGET", "hash", "field"],
    ],
  ];
  const expected = [
    "OK",
    ...names.flatMap((name) => ["OK", name]),
    counter,
    "OK",
    PAGES + 1,
    PAGE.length,
    "value",
  ];
  for (const node of cluster!.nodes.filter(({ isRunning }) => isRunning)) {
    let shown = "";
    const isShown = async () => {
      shown = (await node.pipeline(commands)).join();
      return shown === expected.join();
    };
    await until("all databases are shown", isShown, () => `${shown}\n${node.output.slice(-3000)}`);
    expect(await infoOf(node, "db3")).toStartWith("keys=");
  }
}

step("a directory with swapped databases serves at once as the first node", async () => {
  founder = cluster!.prepare();
  const { directory } = founder;
  const alone = await DkvProcess.start({
    directory,
    arguments: ["--maxmemory", "64mb", "--engine-segment-bytes", "4mb"],
  });
  await askAll(alone.port, [
    ...["of zero", "of one", "of two"].flatMap((name, at) => [
      ["SELECT", `${at}`],
      ["SET", "name", name],
    ]),
    ...[
      ["SWAPDB", "0", "1"],
      ["SELECT", "3"],
      ["HSET", "hash", "field", "value"],
    ],
    // More than the log keeps: the other nodes need a checkpoint.
    ...Array.from({ length: PAGES }, (_, at) => ["SET", `page${at}`, PAGE]),
  ]);
  await alone.kill();
  founder.launch();
  await cluster!.untilServing();
  await increment(founder);
  await untilAllShow();
  expect(await infoOf(founder, "cluster_write_quorum")).toBe("1");
  await founder.untilLogged("has not reached its write quorum");
});

step("two empty nodes become members under writes, and the write quorum rises to 2", async () => {
  const others = [cluster!.add(), cluster!.add()];
  await until("three members", async () => {
    await increment(founder);
    return (await infoOf(founder, "cluster_members")) === "3";
  });
  expect(await infoOf(founder, "cluster_write_quorum")).toBe("2");
  await untilAllShow();
  for (const node of others) await node.untilLogged("became a copy");
  for (const node of cluster!.nodes) expect(node.output).not.toContain("formed with other values");
});

step("all databases and a later swap survive a kill of the first node", async () => {
  expect(await founder.ask("SWAPDB", "0", "1")).toBe("OK");
  names.splice(0, 2, names[1]!, names[0]!);
  await founder.kill();
  const other = cluster!.nodes[1]!;
  await until("another writer", async () => (await other.ask("SET", "name", names[0]!)) === "OK");
  await increment(other);
  await untilAllShow();
});

step("they survive a kill of all nodes, whose directories pass `dkv check`", async () => {
  for (const node of cluster!.nodes) await node.kill();
  const checks = cluster!.nodes
    .slice(0, 2)
    .map(({ directory }) => Bun.spawn([...DKV, "check", directory]));
  for (const check of checks) {
    const report = await check.stdout.text();
    expect(await check.exited, report).toBe(0);
  }
  for (const node of cluster!.nodes) node.launch(node === founder ? ["--databases", "32"] : []);
  await cluster!.untilServing();
  await untilAllShow();
});

step("every node has the 32 databases that one of them was started with", async () => {
  for (const node of cluster!.nodes) {
    await until("database 31", async () => (await node.ask("SELECT", "31")) === "OK");
    expect(await node.ask("SELECT", "32")).toBe("-ERR DB index is out of range");
    expect(await node.ask("CONFIG", "GET", "databases")).toEqual(["databases", "32"]);
  }
});
