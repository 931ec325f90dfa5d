/**
 * The tools that create documents in a real ZooKeeper, run without the nodes' logins. ZooKeeper admits them by the nodes'
 * certificate. A stranger has another certificate of the same authority, and must find the documents closed in the end.
 */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { loadToolConfig, withToolSession } from "../../src/app/node/open-coordinator.ts";
import { SystemClock } from "../../src/base/clock.ts";
import type { Coordinator } from "../../src/cluster/coordination/coordinator.ts";
import {
  CLUSTER_PATH,
  FOLDER_PATHS,
  RESTORE_PATH,
  USERS_PATH,
} from "../../src/cluster/coordination/paths.ts";
import { serverFlags, testCertificates } from "../support/certificates.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { runTool } from "../support/tool.ts";

setDefaultTimeout(300_000);

const { server, client } = testCertificates();
const WITHOUT_AUTH = ["--zookeeper-tls", "yes", ...serverFlags(server)];
const WITH_AUTH = [...WITHOUT_AUTH, "--zookeeper-auth", "dkv:secret"];
const STRANGER = ["--zookeeper-tls", "yes", ...serverFlags(client)];
const root = mkdtempSync(join(tmpdir(), "dkv-tool-access-"));
const repository = join(root, "backup");
let cluster: DkvCluster;
let node: ClusterProcess;

const addressOf = (path: string) => `127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}${path}`;

function configFile(path: string, flags: readonly string[]): string {
  const file = join(root, "tool.conf");
  const text = ["--zookeeper", addressOf(path), ...flags].join(" ").replace(/(^| )--/g, "\n");
  writeFileSync(file, `${text}\n`);
  return file;
}

function withSession<T>(config: string, action: (coordinator: Coordinator) => Promise<T>) {
  const parts = { clock: new SystemClock(), random: Math.random };
  return withToolSession(loadToolConfig({ config }, {}), parts, action);
}

/** Returns those of the paths that the stranger can read. */
function openAmong(chroot: string, paths: readonly string[]): Promise<string[]> {
  return withSession(configFile(chroot, STRANGER), async (coordinator) => {
    const reads = await Promise.all(paths.map((path) => coordinator.read(path)));
    return paths.filter((_, at) => reads[at]!.kind === "ok");
  });
}

function restore(chroot: string, flags: readonly string[], ...words: string[]) {
  return runTool([
    "restore",
    repository,
    "--cluster",
    "--config",
    configFile(chroot, flags),
    ...words,
  ]);
}

function resetAll(flags: readonly string[]) {
  return runTool([
    "users",
    "reset",
    configFile("/dkv", flags),
    "--cluster-enabled",
    "yes",
    "--all",
  ]);
}

function untilAnswered(target: ClusterProcess, reply: string, ...words: string[]): Promise<void> {
  const isAnswered = async () => (await target.ask(...words)) === reply;
  return until(words.join(" "), isAnswered, () => target.output.slice(-1500));
}

beforeAll(async () => {
  cluster = await DkvCluster.start({
    ...{ sets: 1, nodesPerSet: 1, writeQuorum: 1, zookeeperCertificate: server },
    flags: [...WITH_AUTH, "--backup-to", repository, "--backup-interval", "200ms"],
  });
  node = cluster.nodes[0]!;
  await untilAnswered(node, "OK", "ACL", "SETUSER", "app", "on", ">secret");
  await untilAnswered(node, "OK", "SET", "key", "value");
  await untilAnswered(node, "OK", "SAVE");
  node.signal("SIGTERM");
  await node.exited();
});

afterAll(async () => {
  await cluster?.stop();
  rmSync(root, { recursive: true, force: true });
});

test("users reset gives a new document the access list of the cluster's", async () => {
  await withSession(configFile("/dkv", WITH_AUTH), async (coordinator) => {
    const { version } = (await coordinator.read(USERS_PATH)) as { version: number };
    expect((await coordinator.remove(USERS_PATH, version)).kind).toBe("ok");
  });
  const refused = await resetAll(STRANGER);
  expect([refused.status, refused.stderr]).toEqual([2, expect.stringContaining("denies access")]);
  const reset = await resetAll(WITHOUT_AUTH);
  expect([reset.status, reset.stderr]).toEqual([0, ""]);
  expect(await openAmong("/dkv", [USERS_PATH])).toEqual([]);
  node.launch();
  await untilAnswered(node, "value", "GET", "key");
});

const untilClosed = (chroot: string, paths: readonly string[]) =>
  until("the documents are closed", async () => (await openAmong(chroot, paths)).length === 0);

test("after a recovery the node protects the path that a run without a login has made", async () => {
  await node.kill();
  await cluster.zookeeper.loseData();
  const recover = (flags: readonly string[], ...words: string[]) =>
    runTool(["cluster", "recover", "--yes", "--config", configFile("/dkv", flags), ...words]);
  expect((await recover(WITHOUT_AUTH, "--timeout", "1")).stderr).toContain("no node waits");
  expect(await openAmong("/dkv", ["/"])).toEqual(["/"]);
  node.launch();
  expect((await recover(WITH_AUTH)).stderr).toBe("");
  await untilClosed("/dkv", ["/", CLUSTER_PATH, USERS_PATH, ...FOLDER_PATHS]);
  await node.kill();
});

test("a node protects the documents of a restore that had no login", async () => {
  const paths = ["/", CLUSTER_PATH, RESTORE_PATH, ...FOLDER_PATHS];
  const restored = cluster.prepare();
  expect((await restore("/new", WITHOUT_AUTH, "--dir", restored.directory)).status).toBe(0);
  expect(await openAmong("/new", paths)).toEqual(paths);
  restored.launch(["--zookeeper", addressOf("/new"), "--backup-to", ""]);
  await untilAnswered(restored, "value", "GET", "key");
  await untilClosed("/new", paths);
  expect((await restore("/new", WITH_AUTH)).status).toBe(0);
});
