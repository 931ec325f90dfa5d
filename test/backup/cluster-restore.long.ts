/** Clusters of real processes lose all disks and ZooKeeper's data, and come back from their backup: as a server, and as a cluster. */

import { afterEach, expect, test } from "bun:test";
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SimRandom } from "../sim/random.ts";
import {
  ClusterProcess,
  DkvCluster,
  type DkvClusterOptions,
  runWithSecret,
  until,
} from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { RandomWrites } from "../support/random-writes.ts";
import { runTool } from "../support/tool.ts";
import { expectEqual } from "../support/verify.ts";
import { CountedLoad, KEYS_PER_FAMILY } from "./counted-load.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);
const TEST_MS_MAX = 900_000;
const FAMILIES = 48;
const LIBRARY =
  "#!lua name=kept\nredis.register_function{function_name='kept', callback=function() return 7 end, flags={'no-writes'}}";
const WRITES = {
  seed: SEED,
  shortExpiryMs: 0,
  without: ["FLUSHALL", "FLUSHDB", "SWAPDB", "FUNCTION"],
};

const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  for (const step of cleanUps.splice(0).reverse()) await step();
});

/** A repository, and the clusters and servers around it. */
class Site {
  readonly root = mkdtempSync(join(tmpdir(), "dkv-cluster-restore-"));
  readonly repository = join(this.root, "backup");
  readonly slotHash: "crc32" | "crc16";
  #servers = 0;

  constructor(slotHash: "crc32" | "crc16") {
    this.slotHash = slotHash;
    cleanUps.push(() => rmSync(this.root, { recursive: true, force: true }));
  }

  async cluster(options: DkvClusterOptions): Promise<DkvCluster> {
    const flags = [
      "--backup-to",
      this.repository,
      "--backup-interval",
      "200ms",
      "--cluster-redirect",
      "forward",
      ...(options.flags ?? []),
    ];
    const cluster = await DkvCluster.start({ ...options, flags, slotHash: this.slotHash });
    cleanUps.push(() => cluster.stop());
    return cluster;
  }

  /** Returns what the command has printed. */
  async restore(...words: string[]): Promise<string> {
    const { status, stdout, stderr } = await runWithSecret(["restore", this.repository, ...words]);
    expect(status === 0 ? "" : stderr).toBe("");
    return stdout;
  }

  async refusal(...words: string[]): Promise<string> {
    const { status, stderr } = await runWithSecret(["restore", this.repository, ...words]);
    expect(status).toBe(1);
    return stderr;
  }

  /** Restores into one server, checks its directory, and starts it. Also returns the moment that was reached. */
  async server(...words: string[]): Promise<{ server: ClusterProcess; reachedMs: number }> {
    const flags = [
      "--bind",
      "127.0.0.1",
      "--maxmemory",
      "256mb",
      "--cluster-slot-hash",
      this.slotHash,
    ];
    const server = new ClusterProcess(join(this.root, `server ${++this.#servers}`), flags);
    const report = await this.restore("--dir", server.directory, ...words);
    const check = await runTool(["check", server.directory]);
    expect(check.status === 0 ? "" : check.stdout + check.stderr).toBe("");
    expect(readdirSync(server.directory)).not.toContain("merging");
    server.launch();
    cleanUps.push(() => server.kill());
    await until(
      "the server answers",
      async () => typeof (await server.ask("DBSIZE")) === "number",
      () => server.output,
    );
    return { server, reachedMs: Date.parse(/^moment +(\S+)/m.exec(report)![1]!) };
  }
}

async function infoOf(node: ClusterProcess, name: string): Promise<string | undefined> {
  return new RegExp(`^${name}:(.*)\r`, "m").exec(`${await node.ask("INFO", "everything")}`)?.[1];
}

/** Waits until the backup of each of these writers has all that it has answered. */
async function untilArchived(writers: readonly ClusterProcess[]): Promise<void> {
  const nowMs = Date.now();
  // A cluster's newest moment is the earliest of its sets', so no set may be saved in this very millisecond.
  await until("time passes", async () => Date.now() > nowMs + 10);
  for (const writer of writers)
    await until(
      "SAVE succeeds",
      async () => (await writer.ask("SAVE")) === "OK",
      () => writer.output.slice(-1500),
    );
}

async function writersOf({ nodes }: DkvCluster): Promise<ClusterProcess[]> {
  const roles = await Promise.all(
    nodes.map((node) => (node.isRunning ? infoOf(node, "role") : undefined)),
  );
  return nodes.filter((_, at) => roles[at] === "master");
}

async function moveCount(node: ClusterProcess): Promise<number> {
  return ((await node.ask("CLUSTER", "MOVES")) as unknown[]).length;
}

async function expectDone(reply: Promise<unknown>): Promise<void> {
  expect(`${await reply}`).not.toMatch(/^-|^undefined/);
}

async function idOf(node: ClusterProcess): Promise<string> {
  return `${await node.ask("CLUSTER", "MYID")}`;
}

function zookeeperOf({ zookeeper }: DkvCluster): string[] {
  return ["--cluster", "--zookeeper", `127.0.0.1:${zookeeper.servers[0]!.clientPort}/dkv`];
}

async function addExtras(node: ClusterProcess): Promise<void> {
  expect(await node.ask("FUNCTION", "LOAD", LIBRARY)).toBe("kept");
  expect(await node.ask("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all")).toBe("OK");
}

async function expectExtras(node: ClusterProcess): Promise<void> {
  expect(
    await node.pipeline([
      ["AUTH", "app", "secret"],
      ["FCALL", "kept", "0"],
    ]),
  ).toEqual(["OK", 7]);
}

async function untilGrown(
  { nodes }: DkvCluster,
  founders: readonly ClusterProcess[],
  copies: number,
): Promise<void> {
  for (const founder of founders) {
    await founder.untilLogged("has reached its write quorum");
    const online = async () =>
      `${await founder.ask("INFO", "replication")}`.match(/state=online/g)?.length;
    await until(
      "all copies are members",
      async () => (await online()) === copies - 1,
      () => nodes.map(({ output }) => output.slice(-800)).join("\n---\n"),
    );
  }
}

async function failOver(cluster: DkvCluster, writer: ClusterProcess, sets: number): Promise<void> {
  await writer.kill();
  await until("each set has a writer", async () => (await writersOf(cluster)).length === sets);
}

test(
  `a sharded cluster comes back at any moment of its moves, also of a set that comes and goes (seed ${SEED})`,
  async () => {
    const site = new Site("crc16");
    const old = await site.cluster({
      sets: 2,
      nodesPerSet: 1,
      writeQuorum: 1,
      flags: ["--cluster-auto-rebalance", "yes"],
    });
    const [first, second] = old.nodes as [ClusterProcess, ClusterProcess];
    const load = new CountedLoad(FAMILIES);
    await addExtras(first);
    await load.round(first.port);
    await untilArchived(old.nodes);
    const writes = await RandomWrites.open(first.port, WRITES);
    cleanUps.push(
      () => writes.close(),
      () => load.stop(),
    );
    writes.start(100);
    load.start(first.port);
    const startMs = Date.now();
    for (const [slots, to] of [
      ["496-527", first],
      ["504-519", second],
    ] as const) {
      await expectDone(first.ask("CLUSTER", "MOVE", slots, "TO", await idOf(to)));
      await until("the moves have ended", async () => (await moveCount(first)) === 0);
    }
    const third = old.add();
    // The moves are created in batches. An abort before this line of the log would miss some.
    await third.untilLogged("a new replica set gets its share");
    await until("the new set has keys", async () => (await infoOf(third, "db0")) !== undefined);
    await untilArchived([third]);
    const withThirdMs = Date.now();
    await first.ask("CLUSTER", "ABORT", "ALL");
    await until("the moves have ended", async () => (await moveCount(first)) === 0);
    await expectDone(first.ask("CLUSTER", "DRAIN", await idOf(third)));
    await third.untilLogged("has been retired");
    await Promise.all([load.stop(), writes.close()]);
    const endMs = Date.now();
    await untilArchived([first, second]);
    const { server: newest } = await site.server();
    await expectEqual(first.port, newest.port);
    expect(await site.refusal(...zookeeperOf(old))).toContain("never overwrites");
    await old.stop();

    await load.expectState(newest.port);
    await expectExtras(newest);
    const random = new SimRandom(SEED);
    for (const atMs of [
      withThirdMs,
      ...Array.from({ length: 6 }, () => random.between(startMs, endMs)),
    ]) {
      const { server, reachedMs } = await site.server("--at", new Date(atMs).toISOString());
      await load.expectState(server.port, reachedMs, atMs);
      await server.kill();
    }
    const exported = await runTool([
      "export",
      site.repository,
      "--for",
      "redis-7.4",
      join(site.root, "dump.rdb"),
    ]);
    expect(exported.stderr.replaceAll(",", "")).toContain(
      `exported ${await newest.ask("DBSIZE")} keys and 1 libraries`,
    );

    const next = await site.cluster({ sets: 2, nodesPerSet: 3, writeQuorum: 2, absent: 6 });
    const cluster = zookeeperOf(next);
    expect(await site.restore(...cluster, "--replication-factor", "3")).toContain("--set 2 --dir");
    expect(await site.refusal(...cluster, "--at", `${withThirdMs}`)).toContain("other options");
    const empty = Array.from({ length: 4 }, () => next.add());
    for (const node of empty) await node.untilLogged("a learner of a set");
    const founders = [next.prepare(), next.prepare()];
    for (const [at, founder] of founders.entries()) {
      for (const node of empty) expect(node.output).not.toContain("the primary of its replica set");
      await site.restore(...cluster, "--set", `${at + 1}`, "--dir", founder.directory);
      founder.launch();
      await untilArchived([founder]);
    }
    await next.untilServing();
    await untilGrown(next, founders, 3);
    expect(
      await site.refusal(...cluster, "--set", "1", "--dir", join(site.root, "late")),
    ).toContain("has its data already");
    const [node] = empty as [ClusterProcess];
    await expectEqual(newest.port, node.port);
    await expectExtras(node);
    load.start(node.port);
    await failOver(next, founders[0]!, 2);
    await expectDone(
      node.ask("CLUSTER", "MOVE", "0-15", "1000-1023", "TO", await idOf(founders[1]!)),
    );
    await until("the moves have ended", async () => (await moveCount(node)) === 0);
    await load.stop();
    await load.expectState(node.port);
    const history = [
      "--history",
      /cluster ([0-9a-f]{40})/.exec(await site.restore(...cluster))![1]!,
    ];
    for (const writer of await writersOf(next)) expect(await writer.ask("FLUSHALL")).toBe("OK");
    await untilArchived(await writersOf(next));
    await next.stop();
    await load.expectState((await site.server(...history, "--before-flush")).server.port);
    expect(await (await site.server(...history)).server.ask("DBSIZE")).toBe(0);
  },
  TEST_MS_MAX,
);

test(
  `a plain set comes back with its databases, and as a set that fails over and backs up again (seed ${SEED})`,
  async () => {
    const site = new Site("crc32");
    const shape = { sets: 1, nodesPerSet: 3, writeQuorum: 2, flags: ["--cluster-mode", "plain"] };
    const old = await site.cluster(shape);
    const [writer] = (await writersOf(old)) as [ClusterProcess];
    const replica = old.nodes.find((node) => node !== writer)!;
    const load = new CountedLoad(FAMILIES);
    cleanUps.push(() => load.stop());
    await addExtras(writer);
    await writer.pipeline([
      ["SELECT", "5"],
      ["SET", "elsewhere", "5"],
    ]);
    await untilArchived([writer]);
    const startMs = Date.now();
    for (let left = 20; left > 0; left--) {
      if (left === 10) await failOver(old, writer, 1);
      await load.round(replica.port);
    }
    const endMs = Date.now();
    await untilArchived(await writersOf(old));
    await old.stop();

    const random = new SimRandom(SEED);
    for (const atMs of [random.between(startMs, endMs), random.between(startMs, endMs)]) {
      const { server } = await site.server("--at", new Date(atMs).toISOString());
      await load.expectState(server.port, atMs);
      await server.kill();
    }
    const next = await site.cluster({ ...shape, absent: 3 });
    const founder = next.prepare();
    const words = [...zookeeperOf(next), "--dir", founder.directory];
    const report = await site.restore(...words);
    expect(report).toMatch(/, [\d,]+ keys$/m);
    expect(await site.restore(...words)).toBe(report.replace(/, [\d,]+ keys$/m, ""));
    founder.launch();
    const [node] = [next.add(), next.add()] as [ClusterProcess, ClusterProcess];
    await untilGrown(next, [founder], 3);
    await load.expectState(node.port);
    await failOver(next, founder, 1);
    await load.round(node.port);
    await untilArchived(await writersOf(next));
    await next.stop();
    const { server } = await site.server("--history", /cluster ([0-9a-f]{40})/.exec(report)![1]!);
    await load.expectState(server.port);
    await expectExtras(server);
    const replies = await server.pipeline([["DBSIZE"], ["SELECT", "5"], ["GET", "elsewhere"]]);
    expect(replies).toEqual([FAMILIES * KEYS_PER_FAMILY, "OK", "5"]);
  },
  TEST_MS_MAX,
);

test(
  "the backup of a server by itself comes back as a plain set",
  async () => {
    const site = new Site("crc32");
    const flags = ["--bind", "127.0.0.1", "--maxmemory", "256mb", "--backup-to", site.repository];
    const server = new ClusterProcess(join(site.root, "alone"), flags);
    server.launch();
    cleanUps.push(() => server.kill());
    const load = new CountedLoad(FAMILIES);
    await load.round(server.port);
    await addExtras(server);
    await untilArchived([server]);
    await server.kill();
    const next = await site.cluster({
      sets: 1,
      nodesPerSet: 2,
      writeQuorum: 2,
      absent: 2,
      flags: ["--cluster-mode", "plain"],
    });
    const founder = next.prepare();
    await site.restore(
      ...zookeeperOf(next),
      "--replication-factor",
      "2",
      "--dir",
      founder.directory,
    );
    expect(await site.refusal(...zookeeperOf(next), "--line", "other")).toContain("other options");
    const alone = await runTool([
      "--dir",
      founder.directory,
      "--port",
      `${founder.port}`,
      "--bind",
      "127.0.0.1",
    ]);
    expect(alone.stdout + alone.stderr).toContain("was restored for a replica set");
    founder.launch();
    const node = next.add();
    await untilGrown(next, [founder], 2);
    await load.round(node.port);
    await load.expectState(node.port);
    await expectExtras(node);
  },
  TEST_MS_MAX,
);

test(
  "the manual's commands undo a flush, with ZooKeeper's credentials in --config and after kills",
  async () => {
    const site = new Site("crc32");
    const flags = ["--zookeeper-auth", "dkv:of-the-test"];
    const shape = { sets: 2, nodesPerSet: 1, writeQuorum: 1, flags };
    const cluster = await site.cluster(shape);
    const old = [...cluster.nodes];
    const load = new CountedLoad(FAMILIES);
    await load.round(old[0]!.port);
    await untilArchived(old);
    await Promise.all(old.map((node) => expectDone(node.ask("FLUSHALL"))));
    await untilArchived(old);
    for (const node of old) await node.kill();

    const address = `${zookeeperOf(cluster).at(-1)}-restored`;
    const config = join(site.root, "dkv.conf");
    writeFileSync(
      config,
      `zookeeper ${zookeeperOf(cluster).at(-1)}\n${flags.join(" ").slice(2)}\n`,
    );
    const stranger = ["--cluster", "--zookeeper", address];
    const words = [...stranger, "--config", config];
    const report = await site.restore(...words, "--before-flush");
    expect(report).toContain(`--config ${config} --set 2`);
    expect(report).not.toContain("of-the-test");
    const refused = await runTool(["restore", site.repository, ...stranger]);
    expect([refused.status, refused.stderr]).toEqual([
      1,
      expect.stringContaining("cluster-secret or zookeeper-auth"),
    ]);
    const founders = [cluster.prepare(), cluster.prepare()];
    for (const [at, founder] of founders.entries()) {
      const ofSet = [...words, "--set", `${at + 1}`, "--dir", founder.directory];
      const killed = Bun.spawn([...DKV, "restore", site.repository, ...ofSet], {
        stdout: "ignore",
      });
      const file = join(founder.directory, at === 0 ? "RESTORING" : "IDENTITY");
      while (!existsSync(file) && killed.exitCode === null) await Bun.sleep(1);
      killed.kill("SIGKILL");
      await killed.exited;
      await site.restore(...ofSet);
      founder.launch(["--zookeeper", address]);
    }
    await cluster.untilServing();
    await load.expectState(founders[0]!.port);
  },
  TEST_MS_MAX,
);
