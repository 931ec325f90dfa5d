/** Three real nodes whose data takes two thirds of each disk, so that no copy fits beside it. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { flipBitAt } from "../support/disk-damage.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: corrupt tables on small disks: ${MISSING}`);

const FLAGS = [
  ...["--min-free-disk", "1mb", "--engine-table-bytes", "1mb"],
  ...["--engine-compression", "none", "--engine-segment-bytes", "1mb"],
];
const KEYS = Array.from({ length: 2000 }, (_, at) => `key-${at}`);
const DATA_SHARE = 2 / 3;

const markOf = (name: string) => createHash("sha256").update(name).digest("hex");
const textOf = (key: string) => markOf(key).padEnd(10_000, "v");
/** Its third chunk has a mark of its own. */
const LONG = `${"v".repeat(80_000)}${markOf("long")}`.padEnd(200_000, "v");
const FIELDS = KEYS.slice(0, 500).flatMap((key) => [key, markOf(`field ${key}`)]);

setDefaultTimeout(300_000);

const countOf = (node: ClusterProcess, text: string) => node.output.split(text).length - 1;

function tablesOf({ directory }: ClusterProcess): string[] {
  const names = readdirSync(`${directory}/tables`).filter((name) => name.endsWith(".table"));
  return names.map((name) => `${directory}/tables/${name}`);
}

/** Flips a bit of the mark of `name`, and starts a scrub. */
async function spoil(node: ClusterProcess, name: string): Promise<void> {
  const path = tablesOf(node).find((each) => readFileSync(each).includes(markOf(name)))!;
  flipBitAt(new DiskFileSystem(), path, readFileSync(path).indexOf(markOf(name)));
  await node.ask("SCRUB");
}

describe.skipIf(MISSING !== "")("a replica set on small disks", () => {
  let cluster: DkvCluster;
  afterAll(() => cluster?.stop());

  const replicaOf = async () => {
    const writer = await cluster.writerOf("key");
    return cluster.nodes.find((node) => node !== writer)!;
  };

  async function expectWhole(): Promise<void> {
    const reads = [["GET", "long"], ["HLEN", "hash"], ["HGET", "hash", "key-7"], ["DBSIZE"]];
    const wanted = [LONG, FIELDS.length / 2, markOf("field key-7"), KEYS.length + 2];
    for (const node of cluster.nodes) {
      const isWell = async () =>
        `${await node.ask("INFO", "everything")}`.includes("disk_health:sound") &&
        (await node.readiness()).startsWith("ok");
      await until("a sound member", isWell, () => node.lastWords);
      const replies = await node.pipeline([
        ["READONLY"],
        ...reads,
        ...KEYS.map((key) => ["GET", key]),
      ]);
      expect(replies).toEqual(["OK", ...wanted, ...KEYS.map(textOf)]);
    }
  }

  beforeAll(async () => {
    const preload = join(import.meta.dirname, "..", "support", "small-disk.ts");
    const shape = { sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3 };
    cluster = await DkvCluster.start({ ...shape, hasHttp: true, flags: FLAGS, preload });
    const nodes = [cluster.prepare(), cluster.prepare(), cluster.prepare()];
    for (const node of nodes) {
      writeFileSync(`${node.directory}.capacity`, `${2 ** 30}`);
      node.launch();
    }
    await cluster.untilServing();
    const writer = await cluster.writerOf("key");
    await until("a write", async () => (await writer.ask("SET", "long", LONG)) === "OK");
    await writer.pipeline([
      ["HSET", "hash", ...FIELDS],
      ...KEYS.map((key) => ["SET", key, textOf(key)]),
    ]);
    await until("three copies", async () => {
      return (
        (
          await writer.pipeline([
            ["SET", "long", LONG],
            ["WAIT", "2", "100"],
          ])
        )[1] === 2
      );
    });
    for (const node of nodes) {
      await node.ask("COMPACT");
      await node.untilLogged("COMPACT is done");
      const bytes = tablesOf(node).reduce((sum, path) => sum + statSync(path).size, 0);
      writeFileSync(`${node.directory}.capacity`, `${Math.round(bytes / DATA_SHARE)}`);
    }
  });

  test("refetches a wrong bit at one replica", async () => {
    const sick = await replicaOf();
    await spoil(sick, "key-5");
    await sick.untilLogged("a corrupt table is refetched");
    await expectWhole();
    expect(countOf(sick, "a checkpoint")).toBe(0);
  });

  test("refetches a wrong bit at each node: in a string, a chunk and a page", async () => {
    const { nodes } = cluster;
    const before = nodes.map((node) => countOf(node, "a corrupt table is refetched"));
    await Promise.all(["key-6", "long", "field key-7"].map((name, at) => spoil(nodes[at]!, name)));
    await until("three refetches", async () =>
      nodes.every((node, at) => countOf(node, "a corrupt table is refetched") > before[at]!),
    );
    await expectWhole();
    expect(nodes.map((node) => countOf(node, "a checkpoint"))).toEqual([0, 0, 0]);
  });

  test("lets a replica with a lost key leave, and gives it a copy", async () => {
    const sick = await replicaOf();
    await sick.kill();
    writeFileSync(`${sick.directory}/tables/LOST`, "");
    sick.launch();
    await sick.untilLogged("This node now leaves the replica set");
    await sick.untilLogged("became a copy");
    await expectWhole();
    expect(sick.output).toContain("dropped its outdated data");
    expect(sick.output).not.toContain("Start its other nodes");
  });

  test("leaves directories that `dkv check` finds clean", async () => {
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    for (const { directory } of cluster.nodes)
      expect(Bun.spawnSync([...DKV, "check", directory]).exitCode).toBe(0);
  });
});
