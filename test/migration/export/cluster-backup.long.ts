/** `redis-cli --cluster backup` against real processes. */
import { afterAll, expect, test } from "bun:test";
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import { HAS_REDIS } from "../../model/subject.ts";
import { DkvCluster, until } from "../../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../../support/zookeeper.ts";
import { ExportScene, exportHere, fetchRdb } from "./export-support.ts";

const KEYS = Array.from({ length: 20 }, (_, at) => `<key ${at}>`);
const scene = new ExportScene();
afterAll(() => scene.stop());

test.skipIf(!HAS_REDIS || whyNoZookeeper() !== "")(
  "a cluster of two sets gives all keys to --cluster backup, and no part to --rdb or an export",
  async () => {
    const cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 1, writeQuorum: 1 });
    try {
      const [first] = cluster.nodes;
      for (const key of KEYS)
        await until("it is written", async () => (await first!.ask("SET", key, "v")) === "OK");
      expect(await fetchRdb("redis-cli", first!.port, scene.path("part.rdb"))).toMatchObject({
        exitCode: 1,
      });
      mkdirSync(scene.path("sets"));
      await Bun.$`redis-cli --cluster backup 127.0.0.1:${first!.port} ${scene.path("sets")}`.quiet();
      const names = readdirSync(scene.path("sets")).filter((name) => name.endsWith(".rdb"));
      const files = names.map((name) => readFileSync(scene.path(`sets/${name}`)));
      expect(KEYS.filter((key) => files.filter((file) => file.includes(key)).length !== 1)).toEqual(
        [],
      );

      await Promise.all(cluster.nodes.map((node) => node.kill()));
      expect((await exportHere([first!.directory, "-"])).errors).toContain(
        "no directory has slots",
      );
      const { output } = await exportHere([
        ...cluster.nodes.map(({ directory }) => directory),
        "-",
      ]);
      expect(KEYS.filter((key) => !output.includes(key))).toEqual([]);
    } finally {
      await cluster.stop();
    }
  },
  180_000,
);
