/**
 * An upgrade, the way back, and `cluster finalize`, with real processes. The old release is today's, and the new one a made-up
 * later one.
 */
import { afterEach, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { presencePath } from "../../src/cluster/coordination/paths.ts";
import { loginsOf } from "../../src/cluster/coordination/zookeeper-access.ts";
import { FORMAT_MAX } from "../../src/wal/frame.ts";
import { connect, connected } from "../cluster/coordination/zookeeper-harness.ts";
import {
  askAll,
  CLUSTER_SECRET,
  type ClusterProcess,
  DkvCluster,
  type DkvClusterOptions,
  until,
} from "../support/dkv-cluster.ts";
import { DKV, dkvWith } from "../support/dkv-program.ts";
import { ManagedDkv, runCommand, runDkv } from "../support/managed-dkv.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";

type Release = "old" | "new";

const LATER_RELEASE = join(import.meta.dirname, "../support/later-release.ts");
const NEW_FORMAT = FORMAT_MAX + 1;
const CLOSED = /The way back to versions before \d+\.\d+\.\d+ is closed\./;

/** Writes of each type and kind of record. `#` stands for the round. */
const WRITES = [
  ...["SETRANGE {a}text 999 #", "APPEND {a}text #", "EXPIRE {a}text 100000", "INCR {a}rounds"],
  ...["HSET {a}hash f# 1", "HEXPIRE {a}hash 100000 FIELDS 1 f#", "RPUSH {a}list a b"],
  ...["BLPOP {a}list 1", "SADD {a}set #", "ZADD {a}sorted # m#", "XADD {a}stream * a #"],
  ...[
    "PFADD {a}visitors #",
    "JSON.SET {a}doc $ [#]",
    "BF.ADD {a}filter #",
    "TS.ADD {a}series # nan",
  ],
  ...[
    "FT.CREATE index# PREFIX 1 {a}hash SCHEMA f1 NUMERIC",
    "COPY {a}set {a}copy#",
    "DEL {a}copy#",
  ],
  "EVAL return(redis.call('INCR',KEYS[1])) 1 {a}script",
  ...["MULTI", "INCR {a}transaction", "EXEC"],
];

setDefaultTimeout(600_000);

let cluster: DkvCluster;
afterEach(() => cluster?.stop());

const formatOf = ({ directory }: ClusterProcess): number =>
  JSON.parse(readFileSync(join(directory, "IDENTITY"), "utf8")).format;
const finalized = () => cluster.nodes.map((node) => formatOf(node) === NEW_FORMAT);
const tool = (name: string, ...flags: string[]) =>
  runDkv(["cluster", name, "-p", `${cluster.nodes[0]!.port}`, ...flags]);
const status = async () => JSON.parse((await tool("status", "--json")).stdout);
const portsTooOld = async () =>
  [...(await tool("status")).stdout.matchAll(/:(\d+) runs dkv [\d.]+, which cannot read/g)]
    .map(([, port]) => Number(port))
    .sort();

function launch(node: ClusterProcess, release: Release, flags: string[] = []): ClusterProcess {
  node.preload = release === "new" ? LATER_RELEASE : undefined;
  node.launch(flags);
  return node;
}

async function found(options: DkvClusterOptions, releases: readonly Release[]): Promise<void> {
  cluster = await DkvCluster.start({ ...options, absent: releases.length });
  for (const release of releases) launch(cluster.prepare(), release);
  await untilWritten();
}

/** Waits until each node takes a write for the keys of either half of the slots, and sees no node down. */
async function untilWritten(): Promise<void> {
  for (const node of cluster.nodes)
    await until("a node takes writes", async () => {
      const replies = await node.pipeline(["a", "b", "c", "d"].map((key) => ["SET", key, "1"]));
      return `${replies}` === "OK,OK,OK,OK" && !`${await node.askMap("NODES")}`.includes("fail");
    });
}

async function change(nodes: readonly ClusterProcess[], release: Release): Promise<void> {
  for (const node of nodes) {
    await node.kill();
    launch(node, release);
    await untilWritten();
  }
}

/** A killed node counts as down for a moment when its former session ends, and FINALIZE is then refused. This leaves no session behind. */
async function upgradeByStop(node: ClusterProcess): Promise<void> {
  expect(await node.stop()).toBe(true);
  launch(node, "new");
  await untilWritten();
}

/** Each node gets the writes, so most of them are forwarded. */
async function writeEverywhere(): Promise<void> {
  for (const node of cluster.nodes) {
    const round = `${Number(await node.ask("GET", "{a}rounds")) + 1}`;
    const replies = await node.pipeline(
      WRITES.map((line) => line.replaceAll("#", round).split(" ")),
    );
    expect(replies.filter((reply) => `${reply}`.startsWith("-"))).toEqual([]);
    expect(replies.at(-1)).toEqual([Number(round)]);
  }
}

test("an upgrade can be taken back until it is finalized, and the old release then refuses the data", async () => {
  const flags = ["--cluster-mode", "plain"];
  await found({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags }, ["old", "old", "old"]);
  const [first, second, last] = cluster.nodes as [ClusterProcess, ClusterProcess, ClusterProcess];
  await writeEverywhere();
  const oldFormat = Math.max(...cluster.nodes.map(formatOf));
  await change([first, second], "new");
  const tooEarly = await tool("finalize", "--yes");
  expect([tooEarly.exitCode, tooEarly.stderr]).toEqual([
    1,
    expect.stringContaining(`:${last.port}) runs dkv`),
  ]);
  expect(await portsTooOld()).toEqual([]);
  await change([last], "new");
  await writeEverywhere();
  expect((await status()).data).toMatchObject({ format: oldFormat, isFinalized: false });

  await change(cluster.nodes, "old");
  await writeEverywhere();
  await change(cluster.nodes, "new");
  const writer = await cluster.writerOf("a");
  const replica = [second, last].find((node) => node !== writer)!;
  expect(await replica.ask("FINALIZE")).toContain("is for the primary");
  await replica.kill();
  expect((await tool("finalize", "--yes")).stderr).toContain(`:${replica.port}) is down`);
  // FINALIZE would succeed as long as the node's session lasts.
  await until("that node has failed", async () =>
    new RegExp(`:${replica.port}@.*fail`).test(`${await writer.askMap("NODES")}`),
  );
  // A node that was killed and started again also fails for a moment, when its former session ends.
  await until("the primary refuses for that node", async () =>
    `${await writer.ask("FINALIZE")}`.includes(`:${replica.port} is down`),
  );
  await change([replica], "new");
  expect(await tool("finalize")).toMatchObject({ exitCode: 2 });
  expect(finalized()).toEqual([false, false, false]);

  expect(await tool("finalize", "--yes")).toMatchObject({ exitCode: 0, stderr: "" });
  // No write has followed, so only the frame of FINALIZE has the format.
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  for (const node of cluster.nodes) if (node !== writer) launch(node, "new");
  await cluster.untilServing();
  await change([writer], "new");
  await writeEverywhere();
  expect((await tool("status")).stdout).toContain(`data format ${NEW_FORMAT}, finalized`);
  expect(await tool("finalize")).toMatchObject({ exitCode: 0 });
  expect(await first.ask("GET", "{a}script")).toBe("12");

  await last.kill();
  launch(last, "old");
  await until("the old release has ended", async () => !last.isRunning);
  const words = `format ${NEW_FORMAT} is of a newer version of dkv`;
  expect(last.output).toContain(words);
  expect((await runCommand([...DKV, "check", last.directory])).stdout).toContain(words);
  await change([last], "new");
});

test("a cluster that an older node has helped to form is not finalized, nor by a new set; finalizing covers all sets, and later ones", async () => {
  await found({ sets: 2, nodesPerSet: 1, writeQuorum: 1 }, ["new", "old"]);
  await change([cluster.nodes[1]!], "new");
  const addSet = async () => {
    const node = launch(cluster.prepare(), "new", ["--cluster-auto-rebalance", "yes"]);
    await until("the new set has some slots", async () =>
      /myself.* connected \d/.test(`${await node.askMap("NODES")}`),
    );
    await node.ask("CONFIG", "SET", "cluster-auto-rebalance", "no");
    await until("no slots move", async () => {
      await node.ask("CLUSTER", "ABORT", "ALL");
      return `${await node.ask("CLUSTER", "MOVES")}` === "";
    });
    await untilWritten();
  };
  await addSet();
  expect(finalized()).toEqual([false, false, false]);
  expect(await tool("finalize", "--yes")).toMatchObject({ exitCode: 0, stderr: "" });
  expect(finalized()).toEqual([true, true, true]);
  await addSet();
  expect(finalized()).toEqual([true, true, true, true]);
});

test("finalize waits for a node that answers but counts as down, as a restarted one does when its former session ends", async () => {
  cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 1, writeQuorum: 1 });
  const [primary, absent] = cluster.nodes as [ClusterProcess, ClusterProcess];
  const path = presencePath(`${await absent.ask("CLUSTER", "MYID")}`);
  const coordinator = connect(`127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}/dkv`, {
    logins: loginsOf("", [CLUSTER_SECRET]),
  });
  try {
    const presence = await (await connected(coordinator)).read(path);
    if (presence.kind !== "ok") throw new Error(`the presence is ${presence.kind}`);
    expect(await coordinator.remove(path, presence.version)).toEqual({ kind: "ok" });
    await until("the node counts as down", async () =>
      `${await primary.ask("FINALIZE")}`.includes("is down"),
    );
    const refused = await tool("finalize", "--yes");
    expect(refused.stdout).toMatch(
      new RegExp(`^Waiting for node \\w{8} \\(.*:${absent.port}\\), [^\\n]*\\n$`),
    );
    expect(refused.stderr).toContain(`:${absent.port}) has answered, but`);
    expect(refused.stderr).toContain("`cluster check`");
    expect(refused.stderr).not.toContain("FORGET");
    expect(refused.exitCode).toBe(1);

    await primary.ask("CONFIG", "RESETSTAT");
    const finalizing = tool("finalize", "--yes");
    await until("the primary has refused", async () =>
      /cmdstat_finalize:.*failed_calls=[1-9]/.test(`${await primary.ask("INFO", "commandstats")}`),
    );
    await coordinator.create(path, presence.data, "ephemeral");
    expect(await finalizing).toMatchObject({ exitCode: 0, stderr: "" });
  } finally {
    await coordinator.close();
  }
});

test("a refusal of finalize says whether an earlier primary has closed the way back", async () => {
  await found({ sets: 2, nodesPerSet: 1, writeQuorum: 1 }, ["new", "old"]);
  await change([cluster.nodes[1]!], "new");
  const refusalBy = async (set: number) => {
    const { port } = (await status()).sets[set].nodes[0];
    const node = cluster.nodes.find((each) => each.port === port)!;
    await node.kill();
    node.preload = join(import.meta.dirname, "refused-finalize.ts");
    node.launch();
    await untilWritten();
    const { exitCode, stderr } = await tool("finalize", "--yes");
    expect(exitCode).toBe(1);
    await change([node], "new");
    return [CLOSED.test(stderr), finalized().filter(Boolean).length];
  };
  expect(await refusalBy(0)).toEqual([false, 0]);
  expect(await refusalBy(1)).toEqual([true, 1]);
  expect((await status()).data).toMatchObject({ format: NEW_FORMAT, isFinalized: false });
  expect(await refusalBy(0)).toEqual([true, 1]);

  const [first, second] = cluster.nodes as [ClusterProcess, ClusterProcess];
  const [done, rest] = formatOf(first) === NEW_FORMAT ? [first, second] : [second, first];
  const refusal = async () =>
    (await runDkv(["cluster", "finalize", "--yes", "-p", `${done.port}`])).stderr;
  await rest.kill();
  expect((await refusal()).split("\n").slice(0, 2)).toEqual([
    expect.stringMatching(/ is down$/),
    expect.stringMatching(CLOSED),
  ]);
  launch(rest, "old");
  await until("the older node is named", async () => / runs dkv /.test(await refusal()));
  expect(await refusal()).toMatch(CLOSED);
});

test("finalize says what has become of the way back when its connection is lost", async () => {
  const server = await ManagedDkv.start();
  const proxy = await TcpProxy.start(server.port);
  const finalizeWith = async (loss: "cut" | "cut on reply", isFinal = false) => {
    proxy.refuse(false);
    proxy.filter = (bytes) => {
      if (!bytes.includes("FINALIZE")) return "pass";
      proxy.refuse(isFinal);
      return loss;
    };
    const words = ["cluster", "finalize", "--yes", "-p", `${proxy.port}`];
    const { exitCode, stderr } = await runDkv(words);
    expect(stderr).toContain("run this command again");
    return [exitCode, /The way back .*(is|may be) closed/.exec(stderr)?.[1]];
  };
  try {
    await server.kill();
    const place = ["--bind", "127.0.0.1", "--port", `${server.port}`, "--dir", server.directory];
    server.spawn([...dkvWith(LATER_RELEASE), ...place]);
    await server.ready();
    expect(await finalizeWith("cut")).toEqual([1, undefined]);
    expect(await finalizeWith("cut", true)).toEqual([1, "may be"]);
    expect(await finalizeWith("cut on reply")).toEqual([1, "is"]);

    let isDone = false;
    proxy.filter = (bytes) => {
      if (isDone) return "cut";
      isDone = bytes.includes("FINALIZE");
      return "pass";
    };
    expect(await runDkv(["cluster", "finalize", "-p", `${proxy.port}`])).toMatchObject({
      exitCode: 0,
      stdout: "The upgrade is finalized.\n",
    });
  } finally {
    proxy.stop();
    await server.dispose();
  }
});

test("finalize knows that a primary has closed the way back, also if all nodes are lost after that", async () => {
  await found({ sets: 2, nodesPerSet: 1, writeQuorum: 1 }, ["new", "old"]);
  await change([cluster.nodes[1]!], "new");
  const { port } = (await status()).sets[1].nodes[0];
  const second = cluster.nodes.find((node) => node.port === port)!;
  const first = cluster.nodes.find((node) => node !== second)!;
  let output = "";
  const asking = Bun.spawn([...DKV, "cluster", "finalize", "-p", `${first.port}`], {
    terminal: { data: (_, bytes) => (output += Buffer.from(bytes)) },
  });
  try {
    await until("it asks", async () => output.includes("[y/N]"));
    await second.ask("CLIENT", "PAUSE", "60000", "ALL");
    asking.terminal!.write("y\n");
    await until("the second primary is asked", async () =>
      /blocked_clients:[1-9]|flags=b/.test(`${await second.ask("CLIENT", "LIST")}`),
    );
    await first.kill();
    await second.kill();
    expect(await asking.exited).toBe(1);
    await until("it has said all", async () => output.includes("run this command again"));
    expect(output).toMatch(CLOSED);
  } finally {
    asking.kill();
    asking.terminal!.close();
  }
});

test.each(["sharded", "plain"])(
  "FINALIZE answers with the format only when that is committed: %s",
  async (mode) => {
    const inDoubt = [expect.stringMatching(/^-UNKNOWN /), "PONG"];
    const flags = ["--cluster-mode", mode, "--cluster-zookeeper-session-timeout", "10000"];
    await found({ sets: 1, nodesPerSet: 2, writeQuorum: 2, flags }, ["new", "old"]);
    await upgradeByStop(cluster.nodes[1]!);
    const writer = await cluster.writerOf("a");
    const replica = cluster.nodes.find((node) => node !== writer)!;
    const finalize = () => writer.pipeline([["FINALIZE"], ["PING"]]);
    await writer.ask("CONFIG", "SET", "cluster-quorum-timeout", "300");
    replica.signal("SIGSTOP");
    try {
      expect(await finalize()).toEqual(inDoubt);
      expect(formatOf(replica)).toBeLessThan(NEW_FORMAT);
      // Writes are refused for the silent quorum before the node counts as down.
      const refusal = [expect.stringContaining(`:${replica.port} is down`), "PONG"];
      await until("the node counts as down", async () => {
        expect([inDoubt, refusal]).toContainEqual(await finalize());
        return `${await writer.askMap("NODES")}`.includes("fail");
      });
      expect(await finalize()).toEqual(refusal);
    } finally {
      replica.signal("SIGCONT");
    }
    await until("it is committed", async () => (await writer.ask("FINALIZE")) === NEW_FORMAT);
    expect(finalized()).toEqual([true, true]);
  },
);

test("a format that only a former primary has got does not count as finalized", async () => {
  const flags = [
    "--cluster-quorum-timeout",
    "1000",
    "--cluster-zookeeper-session-timeout",
    "10000",
  ];
  await found({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags }, ["new", "new", "old"]);
  await upgradeByStop(cluster.nodes[2]!);
  const former = await cluster.writerOf("a");
  const others = cluster.nodes.filter((node) => node !== former);
  expect(await former.ask("SET", "kept", "1")).toBe("OK");
  await Promise.all(others.map((node) => node.kill()));
  expect(await former.ask("FINALIZE")).toStartWith("-UNKNOWN ");
  await former.kill();
  for (const node of others) launch(node, "old");
  await cluster.untilServing();
  await change([former], "new");
  expect((await status()).data).toMatchObject({ format: NEW_FORMAT, isFinalized: false });
  expect(await portsTooOld()).toEqual(others.map(({ port }) => port).sort());

  await change(others, "new");
  expect(await portsTooOld()).toEqual([]);
  expect(await tool("finalize", "--yes")).toMatchObject({ exitCode: 0, stderr: "" });
  await until("all nodes have the format", async () => finalized().every(Boolean));
  expect(await (await cluster.writerOf("kept")).ask("GET", "kept")).toBe("1");
});

test("a format does not count as finalized while a node of the set is too old for it", async () => {
  const flags = ["--cluster-zookeeper-session-timeout", "10000"];
  await found({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags }, ["new", "new", "old"]);
  await upgradeByStop(cluster.nodes[2]!);
  const writer = await cluster.writerOf("a");
  const behind = cluster.nodes.findLast((node) => node !== writer)!;
  // It counts as running until its session ends, so FINALIZE is committed without it.
  await behind.kill();
  expect(await writer.ask("FINALIZE")).toBe(NEW_FORMAT);
  launch(behind, "old");
  await until("it is named", async () => {
    // It ends if the primary sends it the frame of FINALIZE before learning its version.
    if (!behind.isRunning) {
      const lastLine = behind.output.trimEnd().split("\n").at(-1);
      expect(lastLine).toContain(`format ${NEW_FORMAT} is of a newer version of dkv`);
      launch(behind, "old");
    }
    return `${await portsTooOld()}` === `${behind.port}`;
  });
  expect((await status()).data).toMatchObject({ format: NEW_FORMAT, isFinalized: false });

  await change([behind], "new");
  expect((await status()).data).toMatchObject({ format: NEW_FORMAT, isFinalized: true });
});

test("finalize does not ask again after any other refusal", async () => {
  const server = await ManagedDkv.start();
  try {
    await askAll(server.port, [["ACL", "SETUSER", "default", "-finalize"]]);
    const refused = await runDkv(["cluster", "finalize", "--yes", "-p", `${server.port}`]);
    expect(refused).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("NOPERM") });
    const [stats] = await askAll(server.port, [["INFO", "commandstats"]]);
    expect(stats).toMatch(/cmdstat_finalize:.*rejected_calls=1,/);
  } finally {
    await server.dispose();
  }
});

test("a new cluster is finalized before its first write", async () => {
  cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 2, writeQuorum: 2 });
  await until("all logs have the format", async () =>
    cluster.nodes.every((node) => formatOf(node) === FORMAT_MAX),
  );
  expect((await status()).data).toMatchObject({ format: FORMAT_MAX, isFinalized: true });
});
