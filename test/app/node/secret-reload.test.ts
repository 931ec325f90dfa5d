/** Real nodes take new passwords and secrets at SIGHUP. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { toBytes } from "../../../src/base/bytes/byte-text.ts";
import { fingerprintOf, SECRET_NAMES } from "../../../src/base/secrets.ts";
import { quoteArgument } from "../../../src/config/quoting.ts";
import { askAll, type ClusterProcess, DkvCluster, until } from "../../support/dkv-cluster.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";

const OLD = "the old one, long enough";
const NEW = `it's "new", and costs $5 \\ ü`;
const WRONG = "neither of the two";
const folder = mkdtempSync(join(tmpdir(), "dkv-secrets-"));
let cluster: DkvCluster;

const fileOf = (node: ClusterProcess) => join(folder, `${node.port}.conf`);
const launch = (node: ClusterProcess) => node.launch(["--include", fileOf(node)]);

const secrets = (first: string, second = "") =>
  ["requirepass", "sentinel-password", "cluster-secret"]
    .map((name) => `${name} ${quoteArgument(first)}\n${name}-also ${quoteArgument(second)}\n`)
    .join("");

/** Resolves once the node has logged `outcome` one more time. */
async function reload(node: ClusterProcess, text: string, outcome = "secrets loaded") {
  const count = () => node.output.split(outcome).length;
  const before = count();
  writeFileSync(fileOf(node), text);
  node.signal("SIGHUP");
  await until(outcome, async () => count() > before);
}

async function ask(node: ClusterProcess, password: string, ...words: string[]): Promise<string> {
  return `${(await node.pipeline([["AUTH", toBytes(password)], words]))[1]}`;
}

/** Returns the passwords that work, which have to be the same at each port. */
async function passwordsAt(node: ClusterProcess): Promise<string[]> {
  const accepted: string[] = [];
  for (const password of [OLD, NEW, WRONG]) {
    const authorization = `Basic ${Buffer.from(`default:${password}`).toString("base64")}`;
    const page = await fetch(`http://127.0.0.1:${node.httpPort}/metrics`, {
      headers: { authorization },
    });
    for (const port of [node.port, node.sentinelPort])
      expect((await askAll(port, [["AUTH", toBytes(password)]]))[0] === "OK").toBe(page.ok);
    if (page.ok) accepted.push(password);
  }
  return accepted;
}

/** The write needs both nodes, and so their link. */
const untilLinked = (node: ClusterProcess, password: string) =>
  until("a write", async () => (await ask(node, password, "SET", "k", "v")) === "OK");

beforeAll(async () => {
  const shape = { sets: 1, nodesPerSet: 2, writeQuorum: 2, absent: 2 };
  cluster = await DkvCluster.start({ ...shape, hasHttp: true, hasSentinel: true });
  for (const node of [cluster.prepare(), cluster.prepare()]) {
    writeFileSync(fileOf(node), secrets(OLD));
    launch(node);
  }
  for (const node of cluster.nodes) await untilLinked(node, OLD);
});

afterAll(async () => {
  await cluster?.stop();
  rmSync(folder, { recursive: true });
});

test("SIGHUP with a broken file changes nothing, and logs no secret", async () => {
  const node = cluster.nodes[0]!;
  const broken = [
    "",
    `requirepass ${quoteArgument(NEW)}\n`,
    `${secrets(NEW)}lost-its-name\n`,
    `${secrets(NEW)}requirepass "lost-its-quote\n`,
    secrets(NEW, "too-short"),
  ];
  for (const text of broken) {
    // The flag of the tests' nodes would stand in for a missing cluster-secret, but not for the passwords.
    await reload(node, text, "the secrets stay as they were");
    expect(await passwordsAt(node)).toEqual([OLD]);
  }
  expect(node.output).toContain(`${fileOf(node)}:7 is not valid`);
  expect(node.output).not.toMatch(/lost-its|too-short|costs/);
});

test("three rounds change passwords and secret, and end no connection", async () => {
  const [first, second] = cluster.nodes as [ClusterProcess, ClusterProcess];
  const client = await RawConnection.open(first.port);
  expect(await askValue(client, "AUTH", OLD)).toBe("OK");
  for (const node of cluster.nodes) await reload(node, secrets(OLD, NEW));
  expect(await passwordsAt(first)).toEqual([OLD, NEW]);
  // New links are made between a node of the first round and one of the second.
  await second.stop();
  writeFileSync(fileOf(second), secrets(NEW, OLD));
  launch(second);
  await untilLinked(second, NEW);
  expect(await passwordsAt(second)).toEqual([OLD, NEW]);
  expect(await ask(second, NEW, "INFO", "secrets")).toContain(
    `cluster_secret:${fingerprintOf(NEW)}\r\ncluster_secret_also:${fingerprintOf(OLD)}\r\n`,
  );
  expect(await ask(second, NEW, "CONFIG", "GET", "*-also")).not.toContain(OLD);
  for (const node of cluster.nodes) await reload(node, secrets(NEW));
  expect(await passwordsAt(first)).toEqual([NEW]);
  await second.stop();
  launch(second);
  await untilLinked(second, NEW);
  expect(await askValue(client, "PING")).toBe("PONG");
  client.close();
  for (const { output } of cluster.nodes) expect(output).not.toMatch(/: secret|long enough|costs/);
});

test("INFO secrets answers only users that may read requirepass, and shows a stored default", async () => {
  const node = cluster.nodes[0]!;
  expect(await ask(node, NEW, "INFO", "everything")).not.toContain("cluster_secret");
  expect(await ask(node, NEW, "ACL", "SETUSER", "app", "on", ">app", "+info")).toBe("OK");
  const [, shown] = await node.pipeline([
    ["AUTH", "app", "app"],
    ["INFO", "secrets"],
  ]);
  expect(`${shown}`.trim()).toBe("# Secrets");
  expect(await ask(node, NEW, "INFO", "secrets")).toContain("default_user_stored:0");
  expect(await ask(node, NEW, "ACL", "SETUSER", "default", "-flushall")).toBe("OK");
  expect(await ask(node, NEW, "INFO", "secrets")).toContain("default_user_stored:1");
});

const loginsWith = async (password: string) => {
  const replies = await Promise.all(
    cluster.nodes.map((node) => node.ask("AUTH", toBytes(password))),
  );
  return replies.filter((reply) => reply === "OK").length;
};

test("CONFIG SET changes requirepass at all nodes, and neither SIGHUP nor a restart takes it back", async () => {
  const [first, second] = cluster.nodes as [ClusterProcess, ClusterProcess];
  expect(await ask(first, NEW, "CONFIG", "SET", "requirepass", WRONG)).toBe("OK");
  expect([await loginsWith(NEW), await loginsWith(WRONG)]).toEqual([0, 2]);
  await reload(first, `${secrets(NEW)}sentinel-password-also other\n`);
  await second.stop();
  launch(second);
  await untilLinked(second, WRONG);
  expect([await loginsWith(NEW), await loginsWith(WRONG)]).toEqual([0, 2]);
});

test("CONFIG SET changes nothing if the change would not hold at all nodes", async () => {
  const set = (...words: string[]) => ask(cluster.nodes[0]!, WRONG, "CONFIG", "SET", ...words);
  expect(await set("requirepass", "", "timeout", "77")).toContain(
    "remove that directive from all nodes",
  );
  expect(await set("requirepass", OLD, "timeout", "soon")).toContain("argument 'timeout'");
  expect(await set("requirepass", OLD, "tls-cert-file", "new.pem")).toContain("by another command");
  for (const pair of [
    ["protected-mode", "no"],
    ["tls-auth-clients", "no"],
    ["tls-auth-clients-user", "CN"],
    ["tls-ca-cert-file", "ca.pem"],
    ["tls-ca-cert-dir", "cas"],
  ])
    expect(await set("requirepass", OLD, ...pair)).toContain("restart them one by one");
  for (const name of SECRET_NAMES.filter((each) => each !== "requirepass"))
    expect(await set(name, OLD)).toContain("can't set immutable config");
  expect(await set("protected-mode", "yes")).toBe("OK");
  expect([await loginsWith(OLD), await loginsWith(WRONG)]).toEqual([0, 2]);
  expect(await ask(cluster.nodes[0]!, WRONG, "CONFIG", "GET", "timeout")).toBe("timeout,0");
});

test("SIGHUP at one node gives an edited requirepass to the stored default of all", async () => {
  await reload(cluster.nodes[0]!, `${secrets(NEW)}requirepass ${quoteArgument(OLD)}\n`);
  await until("both nodes take it", async () => (await loginsWith(OLD)) === 2);
  expect([await loginsWith(NEW), await loginsWith(WRONG)]).toEqual([0, 0]);
});
