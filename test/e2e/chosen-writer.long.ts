/**
 * An operator chooses the writer of a real plain cluster, whose nodes all present themselves as the primary. The tests build on each
 * other.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { GlideClient, Logger } from "@valkey/valkey-glide";
import { askAll, type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { dkvWith } from "../support/dkv-program.ts";

const TEST_MS = 180_000;
const FLAGS = [
  ...["--cluster-mode", "plain", "--cluster-announce-role", "primary", "--appendfsync", "no"],
  // These outlast the stalls of a busy machine.
  ...["--cluster-zookeeper-session-timeout", "10000", "--cluster-writer-timeout", "10000"],
  ...["--cluster-quorum-timeout", "30000"],
];

let cluster: DkvCluster;
/** The nodes with the priorities 0, 1 and 100. */
let never: ClusterProcess;
let first: ClusterProcess;
let second: ClusterProcess;

beforeAll(async () => {
  const shape = { sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3 };
  cluster = await DkvCluster.start({ ...shape, hasSentinel: true, hasHttp: true, flags: FLAGS });
  [never, first, second] = [cluster.prepare(), cluster.prepare(), cluster.prepare()];
  never.launch(["--replica-priority", "0"]);
  first.launch(["--replica-priority", "1"]);
  second.launch();
  await cluster.untilServing();
}, TEST_MS);
afterAll(() => cluster?.stop());

/** Waits until `node` is the writer of three members that have its log. */
function untilWriter(node: ClusterProcess): Promise<void> {
  return until("the writer has two members", async () => {
    const roles = await Promise.all(cluster.nodes.map((each) => each.ask("ROLE")));
    if (roles.filter((role) => `${role}`.includes("connected")).length < 2) return false;
    const info = `${await node.ask("INFO", "dkv")}`;
    const members = info.match(/kind=member,state=online,matched=[1-9].*lag_frames=0/g);
    return info.includes("cluster_writes:accept") && members?.length === 2;
  });
}

/** Waits until a node with a priority above 0 is the writer. At a slow start the third node may lead first, and then hands over. */
async function preferredWriter(): Promise<ClusterProcess> {
  let writer: ClusterProcess | undefined;
  await until("a node with a priority is the writer", async () => {
    for (const node of [first, second])
      if (`${await node.ask("ROLE")}`.startsWith("master")) writer = node;
    return writer !== undefined;
  });
  return writer!;
}

async function askSentinel(node: ClusterProcess, subcommand: string) {
  return (await askAll(node.sentinelPort, [["SENTINEL", subcommand, "mymaster"]]))[0];
}

const timesWriter = ({ output }: ClusterProcess) =>
  output.split("the primary of its replica set").length - 1;

test(
  "GLIDE writes at every node, while ROLE and the metrics show the actual role",
  async () => {
    await preferredWriter();
    Logger.init("off");
    const roles: unknown[] = [];
    for (const node of cluster.nodes) {
      const glide = await GlideClient.createClient({
        addresses: [{ host: "127.0.0.1", port: node.port }],
        requestTimeout: 30_000,
        advancedConfiguration: { connectionTimeout: 30_000 },
      });
      expect(await glide.incr("glide")).toBe(roles.length + 1);
      glide.close();
      expect(await node.ask("INFO", "replication")).toContain("master\r\nconnected_slaves:0");
      expect(await node.ask("HELLO")).toContain("master");
      const [role] = (await node.ask("ROLE")) as string[];
      const metrics = await fetch(`http://127.0.0.1:${node.httpPort}/metrics`);
      expect(await metrics.text()).toContain(`role="${role}"`);
      roles.push(role);
    }
    expect(roles.sort()).toEqual(["master", "slave", "slave"]);
  },
  TEST_MS,
);

test(
  "dkv cluster failover waits for the actual writer, and a node with priority 0 refuses",
  async () => {
    const failOver = async ({ port }: ClusterProcess) => {
      const words = ["cluster", "failover", `127.0.0.1:${port}`, "-p", `${port}`];
      const tool = Bun.spawn([...dkvWith(undefined), ...words], {
        stdout: "ignore",
        stderr: "pipe",
      });
      return await tool.stderr.text();
    };
    await untilWriter(await preferredWriter());
    await failOver(second);
    expect(await second.ask("ROLE")).toContain("master");
    expect(await failOver(never)).toContain("this node has replica-priority 0");
    await never.ask("CONFIG", "SET", "cluster-announce-role", "actual");
    expect(await never.ask("INFO", "replication")).toMatch(/role:slave[\s\S]*slave_priority:0/);
  },
  TEST_MS,
);

test(
  "SENTINEL FAILOVER chooses by priority, and ends the pause before it",
  async () => {
    await untilWriter(second);
    const replicas = (await askSentinel(second, "replicas")) as string[][];
    const priorities = replicas.map((fields) => fields[fields.indexOf("slave-priority") + 1]);
    expect(priorities.sort()).toEqual(["0", "1"]);
    expect(await second.ask("CLIENT", "PAUSE", "600000", "WRITE")).toBe("OK");
    const held = second.ask("INCR", "held");
    await until("a failover", async () => (await askSentinel(never, "failover")) === "OK");
    expect(await held).toBe(1);
    await untilWriter(first);
    expect(await first.ask("INCR", "held")).toBe(2);
  },
  TEST_MS,
);

test(
  "a stop and a kill pass over the node with priority 0",
  async () => {
    const before = timesWriter(never);
    first.signal("SIGTERM");
    expect(await first.exited()).toBe(0);
    first.launch(["--replica-priority", "1"]);
    await untilWriter(second);
    await second.kill();
    await preferredWriter();
    expect(await first.ask("INCR", "held")).toBe(3);
    second.launch();
    await untilWriter(first);
    expect(timesWriter(never)).toBe(before);
  },
  TEST_MS,
);

test(
  "a writer with priority 0 warns, and hands over when another node gets a priority",
  async () => {
    expect(await second.ask("CONFIG", "SET", "replica-priority", "0")).toBe("OK");
    await until(
      "no replica may lead",
      async () => `${await askSentinel(first, "replicas")}`.split("slave-priority,0").length === 3,
    );
    await first.ask("CONFIG", "SET", "replica-priority", "0");
    await first.untilLogged("despite replica-priority 0");
    expect(await first.ask("INCR", "held")).toBe(4);
    await never.ask("CONFIG", "SET", "slave-priority", "5");
    await untilWriter(never);
    expect(await never.ask("GET", "held")).toBe("4");
  },
  TEST_MS,
);
