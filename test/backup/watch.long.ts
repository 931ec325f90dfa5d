/** Saves, INFO, metrics and `dkv cluster status` with a real archiver: on a server by itself, and in a replica set. */
import { afterAll, expect, test } from "bun:test";
import { existsSync, renameSync } from "node:fs";
import { infoFields } from "../../src/tools/client/reply-value.ts";
import { ExportScene, run } from "../migration/export/export-support.ts";
import { DkvCluster, until } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { runCommand } from "../support/managed-dkv.ts";
import { PlainCluster } from "../support/plain-cluster.ts";
import { freePort } from "../support/ports.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const scene = new ExportScene();

afterAll(() => scene.stop());

async function field({ port }: { port: number }, name: string): Promise<string | undefined> {
  return infoFields(`${await run(port, "INFO persistence")}`).get(name);
}

const untilField = (node: { port: number }, name: string, isWanted: (text: string) => boolean) =>
  until(`${name} changes`, async () => isWanted((await field(node, name)) ?? ""));

async function untilRestorableFromNow(node: { port: number }): Promise<void> {
  const seconds = Date.now() / 1000;
  await untilField(node, "backup_restorable_time", (text) => Number(text) > seconds);
}

test("a server saves to a repository and a file, and tells when the repository is away", async () => {
  const [repository, httpPort] = [scene.path("repository"), freePort()];
  const flags = [
    "--backup-to",
    repository,
    "--backup-interval",
    "1h",
    "--http-port",
    `${httpPort}`,
  ];
  const server = await scene.dkv("data", ...flags);
  const { port } = server;
  const replies = await run(port, "SET a 1", "SAVE", "LASTSAVE");
  expect(replies).toEqual(["OK", "OK", Number(await field(server, "backup_restorable_time"))]);
  expect(await field(server, "rdb_changes_since_last_save")).toBe("0");
  const metrics = await (await fetch(`http://127.0.0.1:${httpPort}/metrics`)).text();
  expect(metrics).toContain(`\ndkv_backup_restorable_timestamp_seconds ${replies[2]}\n`);
  expect(metrics).toContain("\ndkv_backup_gaps_total 0\n");

  const baseSeconds = Number(await field(server, "backup_base_time"));
  await until("a second has passed", async () => Date.now() / 1000 > baseSeconds + 1);
  await run(port, "BGSAVE BASE");
  await untilField(server, "rdb_bgsave_in_progress", (text) => text === "0");
  expect(Number(await field(server, "backup_base_time"))).toBeGreaterThan(baseSeconds);

  renameSync(repository, `${repository}.away`);
  const refusal = expect.stringMatching(/^-ERR cannot save: /);
  const away = await run(port, "CONFIG SET bgsave-rdb yes", "SET b 2", "SAVE", "SET c 3");
  expect(away).toEqual(["OK", "OK", refusal, "OK"]);
  expect(existsSync(scene.path("data/dump.rdb"))).toBe(true);
  expect(await field(server, "rdb_last_bgsave_status")).toBe("err");
  expect(Number(await field(server, "backup_pending_bytes"))).toBeGreaterThan(0);

  renameSync(`${repository}.away`, repository);
  await run(port, "CONFIG SET backup-interval 100ms");
  await untilField(server, "rdb_last_bgsave_status", (text) => text === "ok");
  await untilRestorableFromNow(server);
}, 300_000);

test.skipIf(whyNoZookeeper() !== "")(
  "each node of a replica set saves and shows the backup, also after a failover",
  async () => {
    const flags = ["--backup-to", scene.path("shared"), "--backup-interval", "1h"];
    const cluster = await PlainCluster.start(flags);
    try {
      const { writer, replica, nodes } = cluster;
      expect(await run(replica.port, "SET a 1", "SAVE")).toEqual(["OK", "OK"]);
      expect(await field(writer, "backup_pending_bytes")).toBe("0");
      expect(await field(replica, "backup_archiving")).toBe("0");
      expect(await run(replica.port, "LASTSAVE")).toEqual(await run(writer.port, "LASTSAVE"));

      await run(replica.port, "CONFIG SET bgsave-rdb yes");
      expect(await run(replica.port, "SAVE")).toEqual(["OK"]);
      const hasFile = nodes.map(({ directory }) => existsSync(`${directory}/dump.rdb`));
      expect(hasFile).toEqual([false, true, false]);

      const others = nodes.slice(1);
      for (const node of others) await untilField(node, "backup_behind", (text) => text === "0");
      await run(writer.port, "CONFIG SET backup-interval 200ms");
      for (const node of others) await run(node.port, "CONFIG SET backup-interval 200ms");
      await writer.kill();
      await until("another node archives", async () => {
        for (const node of others) expect(await field(node, "backup_behind")).toBe("0");
        const flags = await Promise.all(others.map((node) => field(node, "backup_archiving")));
        return flags.includes("1");
      });
      for (const node of others) await untilRestorableFromNow(node);
      const status = await runCommand([...DKV, "cluster", "status", "-p", `${replica.port}`]);
      expect(status.stdout).toMatch(/^backup ok: restorable up to \d+s ago$/m);
    } finally {
      await cluster.stop();
    }
  },
  600_000,
);

test.skipIf(whyNoZookeeper() !== "")(
  "a replica of a sharded cluster has its writer save",
  async () => {
    const flags = ["--backup-to", scene.path("sharded"), "--backup-interval", "1h"];
    const cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 2, writeQuorum: 2, flags });
    try {
      await cluster.untilServing();
      const writer = await cluster.writerOf("a");
      const replica = cluster.nodes.find((node) => node !== writer)!;
      await until("a write is taken", async () => (await writer.ask("SET", "a", "1")) === "OK");
      await until("the replica has saved", async () => (await replica.ask("SAVE")) === "OK");
      expect(await field(writer, "backup_pending_bytes")).toBe("0");
      expect(await field(replica, "backup_behind")).toBe("0");
    } finally {
      await cluster.stop();
    }
  },
  600_000,
);
