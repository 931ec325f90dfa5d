/** The backup of one replica set of real processes, in a directory. The tests share the cluster and build on each other. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { runTool } from "../support/tool.ts";

const TEST_MS_MAX = 900_000;
const VALUE_BYTES = 20_000;
/** Several segments, so that a node deletes log unless the backup needs it. */
const KEYS_PER_STEP = 300;
const STEP_FILES = 6;
const SMALL = ["--engine-segment-bytes", "1mb", "--engine-segment-pool-percent", "2"];

const root = mkdtempSync(join(tmpdir(), "dkv-set-backup-"));
const mount = join(root, "mount");
const repository = join(mount, "backup");
let cluster: DkvCluster;
let keyCount = 0;

beforeAll(async () => {
  mkdirSync(mount);
  const backup = ["--backup-to", repository, "--backup-interval", "200ms"];
  const flags = ["--cluster-mode", "plain", ...SMALL, ...backup];
  cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags });
  await untilArchived(await writerAmong(cluster.nodes));
}, TEST_MS_MAX);

afterAll(async () => {
  await cluster?.stop();
  rmSync(root, { recursive: true, force: true });
});

const valueAt = (index: number) => `${index}`.padEnd(VALUE_BYTES, "x");
const othersThan = (node: ClusterProcess) => cluster.nodes.filter((each) => each !== node);
const logFilesOf = ({ directory }: ClusterProcess) =>
  readdirSync(join(directory, "wal")).filter((name) => name.endsWith(".log")).length;

async function writerAmong(nodes: readonly ClusterProcess[]): Promise<ClusterProcess> {
  let writer: ClusterProcess | undefined;
  await until("a node is the writer", async () => {
    for (const node of nodes) {
      const role = await node.ask("ROLE");
      if (Array.isArray(role) && role[0] === "master") writer = node;
    }
    return writer !== undefined;
  });
  return writer!;
}

async function write(node: ClusterProcess): Promise<void> {
  for (const end = keyCount + KEYS_PER_STEP; keyCount < end; keyCount++) {
    const words = ["SET", `key-${keyCount}`, valueAt(keyCount)];
    await until("a write is answered", async () => (await node.ask(...words)) === "OK");
  }
}

async function untilArchived(writer: ClusterProcess): Promise<void> {
  await until("SAVE succeeds", async () => (await writer.ask("SAVE")) === "OK");
}

async function untilWhole(): Promise<void> {
  await until("both replicas have all writes", async () => {
    const writer = await writerAmong(cluster.nodes);
    const [, holders] = await writer.pipeline([
      ["SET", "key-0", valueAt(0)],
      ["WAIT", "2", "1000"],
    ]);
    return holders === 2;
  });
}

/** A line for each unbroken chain of frames. */
function lines(): string[] {
  const history = readdirSync(join(repository, "histories"))[0]!;
  const [set] = readdirSync(join(repository, history, "bases"));
  return readdirSync(join(repository, history, "bases", set!));
}

test(
  "the successor of a killed writer archives the log of a time without the repository",
  async () => {
    const writer = await writerAmong(cluster.nodes);
    renameSync(mount, `${mount}-away`);
    await write(writer);
    await untilWhole();
    for (const node of cluster.nodes) expect(logFilesOf(node)).toBeGreaterThanOrEqual(STEP_FILES);
    await writer.kill();
    renameSync(`${mount}-away`, mount);
    const successor = await writerAmong(othersThan(writer));
    await untilArchived(successor);
    expect(lines()).toHaveLength(1);
    writer.launch();
    await untilWhole();
    await until("all nodes have deleted the log", async () =>
      cluster.nodes.every((node) => logFilesOf(node) < STEP_FILES),
    );
  },
  TEST_MS_MAX,
);

test(
  "a writer that wakes after its successor has archived begins no line",
  async () => {
    const writer = await writerAmong(cluster.nodes);
    writer.signal("SIGSTOP");
    const successor = await writerAmong(othersThan(writer));
    await write(successor);
    await untilArchived(successor);
    writer.signal("SIGCONT");
    await until("the former writer follows", async () => {
      const role = await writer.ask("ROLE");
      return Array.isArray(role) && role[0] !== "master";
    });
    await untilWhole();
    expect(lines()).toHaveLength(1);
  },
  TEST_MS_MAX,
);

test(
  "a writer without backup-to is warned of, and the next one archives its log",
  async () => {
    const plain = othersThan(await writerAmong(cluster.nodes))[0]!;
    plain.signal("SIGTERM");
    await plain.exited();
    plain.launch(["--backup-to", ""]);
    await plain.untilLogged("makes a backup, which stops if this node becomes the primary");
    await until("the role is handed over", async () => {
      await plain.ask("CLUSTER", "FAILOVER");
      return (await writerAmong(cluster.nodes)) === plain;
    });
    await write(plain);
    for (const node of othersThan(plain)) await node.untilLogged("makes no backup, so this node");
    await untilWhole();
    await plain.kill();
    await untilArchived(await writerAmong(othersThan(plain)));
    expect(lines()).toHaveLength(1);
    plain.launch();
    await untilWhole();
  },
  TEST_MS_MAX,
);

test(
  "the backup has all writes and the users after the nodes have stopped together",
  async () => {
    const writer = await writerAmong(cluster.nodes);
    expect(await writer.ask("ACL", "SETUSER", "kept", "on", "nopass")).toBe("OK");
    const layouts = join(repository, readdirSync(join(repository, "histories"))[0]!, "layouts");
    await until("the users are archived", async () => readdirSync(layouts).length > 1);
    await write(writer);
    await untilArchived(writer);
    for (const node of cluster.nodes) node.signal("SIGTERM");
    for (const node of cluster.nodes) expect(await node.exited()).toBe(0);
    await cluster.stop();
    const server = new ClusterProcess(join(root, "restored"), ["--bind", "127.0.0.1"]);
    const { status, stderr } = await runTool(["restore", repository, "--dir", server.directory]);
    expect(status === 0 ? "" : stderr).toBe("");
    server.launch();
    try {
      await until("the server answers", async () => (await server.ask("DBSIZE")) === keyCount);
      const indexes = Array.from({ length: keyCount }, (_, index) => index);
      const values = await server.pipeline(indexes.map((index) => ["GET", `key-${index}`]));
      expect(indexes.filter((index) => values[index] !== valueAt(index))).toEqual([]);
      expect(await server.ask("ACL", "USERS")).toEqual(["default", "kept"]);
    } finally {
      await server.kill();
    }
  },
  TEST_MS_MAX,
);
