/** The directory of a cluster's node, and a server that is not to be in that cluster. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { DkvProcess, freePort } from "../support/dkv-process.ts";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: clusters with a real ZooKeeper: ${MISSING}`);

setDefaultTimeout(120_000);

const EXIT_MS = 20_000;
let cluster: DkvCluster | undefined;
let directory = "";
let member: ClusterProcess;

/** A replica's directory, after a failover and an end in order. */
beforeAll(async () => {
  if (MISSING !== "") return;
  cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 2, writeQuorum: 2 });
  const first = await cluster.writerOf("greeting");
  const second = cluster.nodes.find((node) => node !== first)!;
  await first.ask("SET", "greeting", "hello");
  await until("the other one is the writer", async () => {
    await second.ask("CLUSTER", "FAILOVER");
    await Bun.sleep(500);
    return `${await second.ask("INFO", "dkv")}`.includes("cluster_role:writer");
  });
  expect(await second.ask("SET", "other", "value")).toBe("OK");
  first.signal("SIGTERM");
  await first.exited();
  member = first;
  ({ directory } = first);
});
afterAll(() => cluster?.stop());

async function ask(port: number, ...words: string[]): Promise<string> {
  const connection = await RawConnection.open(port);
  connection.send(encodeRequest(words));
  const reply = await connection.reply();
  connection.close();
  return `${reply}`;
}

test.skipIf(MISSING !== "")("a server by itself leaves it alone, and says what to do", async () => {
  const server = new DkvProcess({ directory, arguments: [] });
  expect(await server.exitCode(EXIT_MS)).toBe(1);
  expect(server.output).toContain("cluster-enabled yes");
  expect(server.output).toContain("remove MEMBER from the copy");
});

test.skipIf(MISSING !== "")(
  "a copy without MEMBER is a server's own, again and again",
  async () => {
    const copy = `${directory}-copy`;
    cpSync(directory, copy, { recursive: true });
    rmSync(join(copy, "MEMBER"));
    for (const value of ["hello", "1", "2"]) {
      const server = await DkvProcess.start({ directory: copy, arguments: [] });
      expect(await ask(server.port, "GET", "greeting")).toEndWith(`${value}\r\n`);
      expect(await ask(server.port, "GET", "other")).toEndWith("value\r\n");
      await ask(server.port, "SET", "greeting", value === "hello" ? "1" : "2");
      await server.kill();
    }
  },
);

test.skipIf(MISSING !== "")(
  "a directory with keys in another database begins no cluster",
  async () => {
    const own = `${directory}-databases`;
    const server = await DkvProcess.start({ directory: own, arguments: [] });
    await ask(server.port, "SET", "key", "value");
    await ask(server.port, "MOVE", "key", "3");
    await server.kill();
    const zookeeper = `127.0.0.1:${cluster!.zookeeper.servers[0]!.clientPort}/databases`;
    const node = new DkvProcess({
      directory: own,
      arguments: [
        "--cluster-enabled",
        "yes",
        "--zookeeper",
        zookeeper,
        "--peer-port",
        `${freePort()}`,
        "--cluster-secret",
        "of the tests' nodes",
      ],
    });
    const exitCode = await node.exitCode(EXIT_MS);
    await node.kill();
    expect(node.output).toContain("has keys in database 3");
    expect(exitCode).toBe(1);
  },
);

test.skipIf(MISSING !== "")(
  "a set keeps its shape: a member that asks for more is refused, and for less says so once",
  async () => {
    const warning = "its replica set was formed with other values";
    const count = () => member.output.split(warning).length - 1;
    member.launch(["--replication-factor", "3"]);
    expect(await member.exited()).toBe(1);
    expect(member.output).toContain("Set replication-factor 2.");
    member.launch(["--write-quorum", "1"]);
    await until("it has been said", () => Promise.resolve(count() > 0));
    // The document is read every two seconds.
    await Bun.sleep(2500);
    expect(count()).toBe(1);
    const line = member.output.split("\n").find((each) => each.includes(warning));
    expect(JSON.parse(line!)).toMatchObject({
      configured: { replicationFactor: 2, writeQuorum: 1 },
      formed: { replicationFactor: 2, writeQuorum: 2 },
    });
  },
);

test.skipIf(MISSING !== "")(
  "a node that slept while a copy took its place ends, and its directory is refused from then on",
  async () => {
    const other = cluster!.nodes.find((node) => node !== member)!;
    const isSeen = async ({ port }: ClusterProcess) => {
      const lines = `${await other.ask("CLUSTER", "NODES")}`.split("\n");
      return lines.some((line) => line.includes(`:${port}@`) && !line.includes("fail"));
    };
    await until("the node is there", () => isSeen(member));
    member.signal("SIGSTOP");
    await until("its session is over", async () => !(await isSeen(member)));
    const copy = cluster!.add(member);
    await until("the copy is there", () => isSeen(copy));
    member.signal("SIGCONT");
    expect(await member.exited()).toBe(1);
    expect(member.output).toContain("running from another copy of this directory");
    member.launch();
    expect(await member.exited()).toBe(1);
    expect(copy.isRunning).toBe(true);
  },
);
