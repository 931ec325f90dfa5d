/** The users of a cluster of real processes, with a real ZooKeeper. The tests build on each other. */

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type ClusterProcess, DkvCluster, runWithSecret, until } from "../support/dkv-cluster.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";
import { runTool } from "../support/tool.ts";
import { untilServing, whyNoZookeeper } from "../support/zookeeper.ts";

const TEST_MS_MAX = 300_000;
const ADMIN = ["AUTH", "admin", "of-admin"];
const READ = "return redis.call('get', ARGV[1])";
/** The errors that a slow machine causes. */
const PASSING = /(^|,)-(TRYAGAIN|UNKNOWN|CLUSTERDOWN|NOREPLICAS|NOAUTH)/;
const why = whyNoZookeeper();
if (why !== "") console.warn(`skipped: the users of a cluster: ${why}`);

describe.skipIf(why !== "")("the users of a cluster", () => {
  let cluster: DkvCluster;
  let nodes: ClusterProcess[];
  /** The first writer. */
  let writer: ClusterProcess;

  const logIn = (name: string) => ["AUTH", name, `of-${name}`];
  const admits = async (node: ClusterProcess, name: string) =>
    (await node.ask(...logIn(name))) === "OK";
  const admitting = async (name: string) =>
    (await Promise.all(nodes.map((node) => admits(node, name)))).filter(Boolean).length;
  /** Repeats a command of admin while a slow machine keeps it from a definite answer. */
  const order = async (node: ClusterProcess, ...words: string[]) => {
    let reply: unknown;
    await until(words.join(" "), async () => {
      [, reply] = await node.pipeline([ADMIN, words]);
      return reply !== undefined && !PASSING.test(`${reply}`);
    });
    return reply;
  };
  const addUser = async (node: ClusterProcess, name: string) => {
    const rules = ["on", `>of-${name}`, `~${name}:*`, "+@all"];
    expect(await order(node, "ACL", "SETUSER", name, ...rules)).toBe("OK");
  };
  const untilAdmitted = (name: string, count = nodes.length) =>
    until(`${count} nodes admit ${name}`, async () => (await admitting(name)) === count);
  const connectAs = async ({ port }: ClusterProcess, name: string) => {
    let connection: RawConnection | undefined;
    await until(`${name} is logged in`, async () => {
      connection?.close();
      connection = await RawConnection.open(port);
      return (await askValue(connection, ...logIn(name))) === "OK";
    });
    return connection!;
  };
  const zookeeper = () => cluster.zookeeper.servers[0]!;

  beforeAll(async () => {
    const flags = ["--cluster-mode", "plain", "--cluster-quorum-timeout", "1000"];
    // A node that seems absent is no witness. The tests need all of them when they pause a node or end ZooKeeper.
    flags.push("--cluster-zookeeper-session-timeout", "20000");
    const shape = { sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3, hasHttp: true };
    cluster = await DkvCluster.start({ ...shape, flags });
    ({ nodes } = cluster);
  }, TEST_MS_MAX);
  afterAll(() => cluster.stop());

  test(
    "are those of the server whose directory has begun it, and those of a node that joins",
    async () => {
      const founder = cluster.prepare();
      founder.launch(["--cluster-enabled", "no"]);
      const rules = ["on", ">of-admin", "~*", "&*", "+@all"];
      await until("it serves", async () => (await founder.ask("PING")) === "PONG");
      expect(await founder.ask("ACL", "SETUSER", "admin", ...rules)).toBe("OK");
      await founder.kill();
      founder.launch();
      await untilAdmitted("admin");
      cluster.add();
      cluster.prepare().launch(["--user", "joiner on >of-joiner +@all"]);
      await untilAdmitted("admin");
      await cluster.untilServing();
      await untilAdmitted("joiner");
    },
    TEST_MS_MAX,
  );

  test(
    "keep a script that comes through any node from a foreign key",
    async () => {
      await addUser(nodes[1]!, "alice");
      expect(await order(nodes[0]!, "MSET", "alice:1", "mine", "secret", "hidden")).toBe("OK");
      for (const node of nodes) {
        const reads = ["alice:1", "secret"].map((key) => ["EVAL", READ, "1", "alice:1", key]);
        let replies: unknown[] = [];
        await until("the scripts are answered", async () => {
          replies = await node.pipeline([logIn("alice"), ...reads]);
          return replies.length === 3 && !PASSING.test(replies.join());
        });
        expect(replies).toEqual([
          "OK",
          "mine",
          expect.stringContaining("No permissions to access a key"),
        ]);
        const file = readFileSync(`${node.directory}/USERS`, "latin1");
        expect([file.includes("alice:*"), file.includes("of-alice")]).toEqual([true, false]);
      }
    },
    TEST_MS_MAX,
  );

  test(
    "lose a deleted one everywhere, also at a writer that hangs and wakes without ZooKeeper",
    async () => {
      await until("a node names the writer", async () => {
        writer = await cluster.writerOf("k").catch(() => writer);
        return writer !== undefined;
      });
      const other = nodes.find((node) => node !== writer)!;
      const open = await Promise.all(nodes.map((node) => connectAs(node, "alice")));
      writer.signal("SIGSTOP");
      expect(await order(other, "ACL", "DELUSER", "alice")).toBeNumber();
      await zookeeper().kill();
      // These requests are there when the process wakes, before any news.
      const early = [admits(writer, "alice"), ...open.map((each) => askValue(each, "PING"))];
      writer.signal("SIGCONT");
      const [isAdmitted, ...replies] = await Promise.all(early);
      expect([isAdmitted, await admitting("alice")]).toEqual([false, 0]);
      for (const reply of replies) expect(reply).toMatch(/^(\(closed\)|-TRYAGAIN|-NOAUTH)/);
      for (const each of open) each.close();
    },
    TEST_MS_MAX,
  );

  test(
    "work without ZooKeeper, but do not change; a node that restarts admits no one",
    async () => {
      const restarted = writer;
      const others = nodes.filter((node) => node !== restarted);
      await restarted.kill();
      restarted.launch();
      // Longer than a lease.
      await Bun.sleep(3500);
      await untilAdmitted("admin", 2);
      expect(await restarted.ask(...ADMIN)).toBeUndefined();
      const admin = await connectAs(others[0]!, "admin");
      expect(await askValue(admin, "ACL", "DELUSER", "admin")).toStartWith("-TRYAGAIN");
      admin.close();
      zookeeper().launch();
      await untilServing(zookeeper());
      await untilAdmitted("admin");
      expect(await admitting("alice")).toBe(0);
    },
    TEST_MS_MAX,
  );

  test(
    "let an operator back in by `users reset`",
    async () => {
      const pings = () => Promise.all(nodes.map((node) => node.ask("PING")));
      expect(await order(nodes[0]!, "ACL", "SETUSER", "default", "off")).toBe("OK");
      expect(await pings()).not.toContain("PONG");
      const address = ["--zookeeper", `127.0.0.1:${zookeeper().clientPort}/dkv`];
      const reset = await runWithSecret(["users", "reset", ...address]);
      expect([reset.status, reset.stderr]).toEqual([0, ""]);
      await until("default is back", async () => (await pings()).every((each) => each === "PONG"));
      await untilAdmitted("admin");
      const refused = await runTool(["users", "reset", "--dir", nodes[0]!.directory]);
      expect([refused.status, refused.stderr]).toEqual([2, expect.stringContaining("--zookeeper")]);
    },
    TEST_MS_MAX,
  );

  test(
    "stay with a directory that leaves the cluster, until a reset of its damaged file",
    async () => {
      const [node] = nodes as [ClusterProcess];
      for (const each of nodes) await each.kill();
      const path = `${node.directory}/USERS`;
      const reset = (...more: string[]) =>
        runTool(["users", "reset", "--dir", node.directory, ...more]);
      rmSync(`${node.directory}/MEMBER`);
      node.launch(["--cluster-enabled", "no"]);
      await untilAdmitted("admin", 1);
      expect((await reset("--all")).stderr).toContain("in use");
      await node.kill();
      expect((await runTool(["check", node.directory])).stdout).not.toContain("USERS");
      writeFileSync(path, readFileSync(path, "latin1").replace("admin", "admim"));
      const check = await runTool(["check", node.directory]);
      expect([check.status, check.stdout]).toEqual([
        1,
        expect.stringContaining("users is damaged"),
      ]);
      node.launch(["--cluster-enabled", "no"]);
      expect(await node.exited()).toBe(1);
      expect(node.output).toContain("the file of users is damaged");
      expect([(await reset()).status, (await reset("--all")).status]).toEqual([2, 0]);
      node.launch(["--cluster-enabled", "no"]);
      await until("it serves", async () => (await node.ask("PING")) === "PONG");
      expect([await node.ask("ACL", "USERS"), existsSync(path)]).toEqual([["default"], true]);
    },
    TEST_MS_MAX,
  );
});
