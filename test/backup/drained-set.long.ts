/** Replica sets of real processes are drained while their backup does not work. The tests share the cluster and build on each other. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { runTool } from "../support/tool.ts";

const TEST_MS_MAX = 900_000;
const RETIRED = "its replica set has been retired";
const KEYS = Array.from({ length: 30 }, (_, at) => `key-${at}`);

const root = mkdtempSync(join(tmpdir(), "dkv-drained-backup-"));
const mount = join(root, "mount");
const repository = join(mount, "backup");
let cluster: DkvCluster;

beforeAll(async () => {
  mkdirSync(mount);
  const backup = ["--backup-to", repository, "--backup-interval", "200ms"];
  const flags = [...backup, "--cluster-auto-rebalance", "no"];
  const preload = join(import.meta.dirname, "../scale/wide-moves.ts");
  cluster = await DkvCluster.start({ sets: 3, nodesPerSet: 1, writeQuorum: 1, flags, preload });
  await writeAll("first");
  for (const node of cluster.nodes) await untilArchived(node);
}, TEST_MS_MAX);

afterAll(async () => {
  await cluster?.stop();
  rmSync(root, { recursive: true, force: true });
});

async function untilOk(node: ClusterProcess, ...words: string[]): Promise<void> {
  await until(`${words[0]} succeeds`, async () => (await node.ask(...words)) === "OK");
}

const untilArchived = (node: ClusterProcess) => untilOk(node, "SAVE");

async function writeAll(value: string): Promise<void> {
  for (const key of KEYS) await untilOk(cluster.nodes[0]!, "SET", key, value);
}

async function drain(node: ClusterProcess): Promise<void> {
  await until("the drain begins", async () => {
    const reply = await node.ask("CLUSTER", "DRAIN", `${await node.ask("CLUSTER", "MYSHARDID")}`);
    return reply !== undefined && !`${reply}`.startsWith("-");
  });
}

/** Returns the distinct values of all keys at the newest moment. */
async function restoredValues(name: string): Promise<unknown[]> {
  const server = new ClusterProcess(join(root, name), ["--bind", "127.0.0.1"]);
  const { status, stderr } = await runTool(["restore", repository, "--dir", server.directory]);
  expect(status === 0 ? "" : stderr).toBe("");
  server.launch();
  try {
    await until("the server answers", async () => typeof (await server.ask("DBSIZE")) === "number");
    return [...new Set(await server.pipeline(KEYS.map((key) => ["GET", key])))];
  } finally {
    await server.kill();
  }
}

test(
  "a drained set gives its slots away without the repository, and retires when that is back",
  async () => {
    const drained = cluster.nodes[2]!;
    renameSync(mount, `${mount}-away`);
    await drain(drained);
    await drained.untilLogged(new RegExp(`is not retired yet|${RETIRED}`));
    expect(drained.output).not.toContain(RETIRED);
    renameSync(`${mount}-away`, mount);
    await drained.untilLogged(RETIRED);
  },
  TEST_MS_MAX,
);

test(
  "the newest moment passes the end of a set that has retired without its last writes",
  async () => {
    const [kept, drained] = cluster.nodes as [ClusterProcess, ClusterProcess];
    await drained.kill();
    drained.launch(["--backup-to", ""]);
    await writeAll("second");
    await drain(drained);
    await drained.untilLogged(RETIRED);
    await writeAll("third");
    await untilArchived(kept);
    expect(await restoredValues("restored")).toEqual(["third"]);
  },
  TEST_MS_MAX,
);
