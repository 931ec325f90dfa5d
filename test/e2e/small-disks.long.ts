/** A set of three real nodes on disks that its data fills by 70 %. The tests continue one story. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { field, range, replicasOf, writerOf } from "../support/cluster-view.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { runTool } from "../support/tool.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: a set on small disks: ${MISSING}`);

const MIB = 1024 * 1024;
const DISK_BYTES = 150 * MIB;
/** One batch has about a megabyte. */
const BATCH = 50;
const VALUE = "v".repeat(20_900);
const DATA_BATCHES = 105;
const FLAGS = `--cluster-mode plain --min-free-disk 8mb --engine-segment-bytes 1mb --engine-segment-pool-percent 4
  --engine-table-bytes 2mb --engine-level-base-bytes 8mb --engine-compression none --appendfsync everysec`;

setDefaultTimeout(300_000);

function resize({ directory }: ClusterProcess, bytes: number): void {
  writeFileSync(`${directory}.next`, `${bytes}`);
  renameSync(`${directory}.next`, `${directory}.capacity`);
}

const figure = async (node: ClusterProcess, name: string) => Number(await field(node, "dkv", name));

describe.skipIf(MISSING !== "")("a set on small disks", () => {
  let cluster: DkvCluster;
  let writer: ClusterProcess;
  let away: ClusterProcess;
  const keysOf = (batch: number) => range(BATCH).map((at) => `page:${batch}:${at}`);
  const write = async (batch: number) => {
    const replies = await writer.pipeline(keysOf(batch).map((key) => ["SET", key, VALUE]));
    expect(new Set(replies)).toEqual(new Set(["OK"]));
  };
  const status = async () => (await runTool(["cluster", "status", "-p", `${writer.port}`])).stdout;
  const hasMembers = async (count: number) => (await figure(writer, "cluster_members")) === count;

  beforeAll(async () => {
    cluster = await DkvCluster.start({
      ...{ sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3 },
      flags: FLAGS.split(/\s+/),
      preload: join(import.meta.dirname, "../support/small-disk.ts"),
    });
    for (const node of range(3).map(() => cluster.prepare())) {
      resize(node, 10 * DISK_BYTES);
      node.launch();
    }
    writer = await writerOf(cluster);
    away = (await replicasOf(cluster))[0]!;
    for (const batch of range(DATA_BATCHES)) await write(batch);
    for (const node of cluster.nodes) {
      const isQuiet = async () =>
        (await figure(node, "level6_bytes")) > 95 * MIB &&
        (await figure(node, "compaction_pending_bytes")) === 0;
      await until("the data is merged", isQuiet);
      resize(node, DISK_BYTES);
    }
  });

  afterAll(async () => {
    await cluster?.stop();
  });

  test("the log for an absent node gives way before a write is refused", async () => {
    await away.kill();
    for (const _ of range(70)) await write(0);
    expect(await figure(writer, "disk_for_nodes_bytes")).toBeWithin(1, 22 * MIB);
    await until("the node is no member", () => hasMembers(2));
    expect(await status()).toMatch(/^cluster degraded: .*warning copy-missing: /s);
  });

  test("a node whose disk is too small keeps its data, and the status says what it lacks", async () => {
    away.launch(["--min-free-disk", "60mb"]);
    await away.untilLogged("a checkpoint is not taken");
    await until(
      "the writer knows",
      async () => (await field(writer, "dkv", "cluster_healing")) === "refused",
    );
    // The node counts as down for a moment, when its former session ends.
    await until("the status says what it lacks", async () =>
      /takes no copy\. Free \S+ \S+ on its disk/.test(await status()),
    );
    expect(await figure(away, "disk_tables_bytes")).toBeGreaterThan(95 * MIB);
  });

  test("a node drops its old tables for a copy, and becomes a member under writes at full speed", async () => {
    await writer.ask("CONFIG", "SET", "cluster-checkpoint-rate", "16mb");
    await away.ask("CONFIG", "SET", "min-free-disk", "8mb");
    await away.untilLogged("dropped its outdated data");
    const reasons = new Set<string>();
    while (!(await hasMembers(3))) {
      await write(0);
      reasons.add(await field(writer, "dkv", "cluster_healing"));
    }
    expect(Number(await field(writer, "stats", "sync_full"))).toBeGreaterThan(0);
    expect(reasons).toContain("copying");
  });

  test("replicas give the space of deleted keys back", async () => {
    for (const batch of range(DATA_BATCHES))
      expect(await writer.ask("DEL", ...keysOf(batch))).toBe(BATCH);
    for (const node of cluster.nodes)
      await until(
        "the tables shrink",
        async () => (await figure(node, "disk_tables_bytes")) < 20 * MIB,
      );
  });
});
