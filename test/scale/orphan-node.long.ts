/**
 * Real nodes whose real ZooKeeper has lost its data: what they tell, whom they let in, and how they take up new documents. The
 * recovery runs in this process, so that the test can look at the nodes between its steps.
 */

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { copyFileSync, rmSync } from "node:fs";
import { SystemClock } from "../../src/base/clock.ts";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { createLogger } from "../../src/base/logger.ts";
import { CLUSTER_PATH, ORPHANS_PATH } from "../../src/cluster/coordination/paths.ts";
import { loginsOf } from "../../src/cluster/coordination/zookeeper-access.ts";
import { parseZookeeperAddress } from "../../src/cluster/coordination/zookeeper-address.ts";
import { ZookeeperCoordinator } from "../../src/cluster/coordination/zookeeper-coordinator.ts";
import type { NodeReport, RecoverableNode } from "../../src/cluster/orphan/node-report.ts";
import { recoverCluster } from "../../src/cluster/recovery/recover-cluster.ts";
import { writeUsersFile } from "../../src/store/directory/users-file.ts";
import { CLUSTER_SECRET, type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";

setDefaultTimeout(300_000);

const ADVICE = "dkv cluster recover";
let cluster: DkvCluster;
let writer: ClusterProcess;
let restarted: ClusterProcess;
let spare: ClusterProcess;
let coordinator: ZookeeperCoordinator;

async function askAs(user: string, node: ClusterProcess, ...words: string[]): Promise<string> {
  const [login, reply] = await node.pipeline([["AUTH", user, "secret"], words]);
  return `${login === "OK" || login === "+OK" ? reply : login}`;
}

const ask = (node: ClusterProcess, ...words: string[]) => askAs("admin", node, ...words);

function recoverable(node: ClusterProcess): RecoverableNode {
  const run = async (...words: string[]): Promise<NodeReport> => {
    const text = await ask(node, "CLUSTER", "RECOVER", ...words);
    if (!text.startsWith("{")) throw new Error(text);
    return JSON.parse(text);
  };
  return { report: () => run("REPORT"), fence: (epoch) => run("FENCE", `${epoch}`) };
}

async function connect(): Promise<ZookeeperCoordinator> {
  const next = new ZookeeperCoordinator({
    address: parseZookeeperAddress(`127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}/dkv`),
    logins: loginsOf("", [CLUSTER_SECRET]),
    sessionTimeoutMs: 30_000,
    clock: new SystemClock(),
    random: Math.random,
    logger: createLogger({ level: "nothing", file: "" }),
  });
  await until("a session", async () => next.session.state === "connected");
  return next;
}

async function loseEnsemble(nodes: readonly ClusterProcess[]): Promise<void> {
  await coordinator?.close();
  await cluster.zookeeper.loseData();
  coordinator = await connect();
  await untilOrphans(nodes);
}

function untilOrphans(nodes: readonly ClusterProcess[]): Promise<void> {
  const isOrphan = async (node: ClusterProcess) =>
    (await ask(node, "CLUSTER", "RECOVER", "REPORT")).includes('"standing":"lost"');
  return until("orphans", async () => (await Promise.all(nodes.map(isOrphan))).every(Boolean));
}

async function recover(nodes: readonly ClusterProcess[]): Promise<void> {
  const decision = await recoverCluster({
    coordinator,
    clock: new SystemClock(),
    nodes: nodes.map(recoverable),
    wish: { without: [], isTakeover: false },
  });
  expect(decision).not.toHaveProperty("refusals");
}

function untilAnswered(node: ClusterProcess, reply: string, ...words: string[]): Promise<void> {
  const isAnswered = async () => (await ask(node, ...words)).endsWith(reply);
  return until(words.join(" "), isAnswered, () => node.output.slice(-1500));
}

beforeAll(async () => {
  cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2, hasHttp: true });
  writer = await cluster.writerOf("key");
  restarted = cluster.nodes.find((node) => node !== writer)!;
  await writer.pipeline([
    ["ACL", "SETUSER", "admin", "on", ">secret", "~*", "&*", "+@all"],
    ["ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-@admin"],
    ["ACL", "SETUSER", "default", "off"],
  ]);
  await untilAnswered(writer, "OK", "SET", "key", "before");
});

afterAll(async () => {
  await coordinator?.close();
  await cluster?.stop();
});

test("a node whose ensemble has its cluster reports, and refuses the fence", async () => {
  const report = await recoverable(writer).report();
  expect(report.standing).toBe("found");
  expect(report.kept?.own?.document.writer).toBe(report.node.id);
  expect(await ask(writer, "CLUSTER", "RECOVER", "FENCE", "99")).toContain("nothing to recover");
  expect(await ask(writer, "CLUSTER", "RECOVER", "FENCE", "0")).toContain("out of range");
  expect(await ask(writer, "CLUSTER", "RECOVER", "FENCE")).toContain("syntax error");
});

test("running nodes get a session of the empty ensemble, and the writer continues to serve", async () => {
  await loseEnsemble(cluster.nodes);
  await untilAnswered(writer, "OK", "SET", "key", "meanwhile");
  await writer.untilLogged(ADVICE);
  expect(await restarted.readiness()).toContain(ADVICE);
  expect(await ask(writer, "CLUSTER", "RECOVER", "FENCE", "99")).toContain("no recovery runs");
});

test("a restarted node stays up, says what to do, and its stored users guard it", async () => {
  await restarted.kill();
  restarted.launch();
  await untilOrphans([restarted]);
  expect(await ask(restarted, "GET", "key")).toMatch(/^-CLUSTERDOWN .*dkv cluster recover/);
  expect(await ask(restarted, "KEYS", "*")).toStartWith("-CLUSTERDOWN");
  expect(await ask(restarted, "PING")).toEndWith("PONG");
  expect(await restarted.readiness()).toContain(ADVICE);
  expect(await restarted.ask("CLUSTER", "RECOVER", "REPORT")).toStartWith("-NOAUTH");
  expect(await askAs("app", restarted, "CLUSTER", "RECOVER", "REPORT")).toStartWith("-NOPERM");
  const { kept, users } = await recoverable(restarted).report();
  expect(kept?.own?.document.members).toHaveLength(3);
  expect(users?.users.map(([name]) => name).sort()).toEqual(["admin", "app", "default"]);
});

test("a restarted node without the file USERS admits no client, until it has another node's", async () => {
  const path = `${restarted.directory}/USERS`;
  await restarted.kill();
  rmSync(path);
  restarted.launch();
  await until("it answers", async () => (await restarted.ask("PING")) !== undefined);
  for (const words of [["CLUSTER", "RECOVER", "REPORT"], ["INFO"], ["SHUTDOWN"]])
    expect(await restarted.ask(...words)).toStartWith("-NOAUTH");
  expect(restarted.output).toContain("the file USERS of another node");
  await restarted.kill();
  copyFileSync(`${writer.directory}/USERS`, path);
  restarted.launch();
  await untilOrphans([restarted]);
});

test("a node reports the version that its rules have, also if DOCUMENTS has a later one", async () => {
  const { clusterId, users } = await recoverable(restarted).report();
  const lines = new Map(users!.users).set("deleted", "on nopass");
  const version = users!.usersVersion - 1;
  writeUsersFile(new DiskFileSystem(), restarted.directory, { clusterId, version, lines });
  expect((await recoverable(restarted).report()).users?.usersVersion).toBe(version);
});

test("an empty node founds no cluster beside orphans", async () => {
  await until("all orphans show themselves", async () => {
    const listed = await coordinator.list(ORPHANS_PATH);
    return listed.kind === "ok" && listed.names.length === 3;
  });
  spare = cluster.add();
  await spare.untilLogged(ADVICE);
  expect((await coordinator.read(CLUSTER_PATH, { fresh: true })).kind).toBe("missing");
});

test("all nodes take up the new documents without a restart, and do so a second time", async () => {
  await recover(cluster.nodes.filter((node) => node !== spare));
  for (const node of cluster.nodes) await untilAnswered(node, "meanwhile", "GET", "key");
  expect(await restarted.ask("GET", "key")).toStartWith("-NOAUTH");
  expect(await ask(restarted, "ACL", "USERS")).toBe("admin,app,default");
  await untilAnswered(restarted, "OK", "SET", "key", "after");
  await loseEnsemble(cluster.nodes);
  await recover(cluster.nodes);
  for (const node of cluster.nodes) await untilAnswered(node, "after", "GET", "key");
  await untilAnswered(spare, "OK", "ACL", "SETUSER", "app", "off");
  expect(await askAs("app", writer, "PING")).toStartWith("-WRONGPASS");
  for (const node of cluster.nodes)
    await until("ready", async () => (await node.readiness()).trim() === "ok");
});
