/** An export of a real server whose disk fills. */
import { afterAll, expect, test } from "bun:test";
import { existsSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { SNAPSHOT_DIRECTORY } from "../../../src/store/directory/snapshot.ts";
import { range } from "../../support/cluster-view.ts";
import { until } from "../../support/dkv-cluster.ts";
import { DkvProcess } from "../../support/dkv-process.ts";
import { ExportScene, run } from "./export-support.ts";

const MIB = 1024 * 1024;
const DISK_BYTES = 1024 * MIB;
const MIN_FREE_BYTES = 64 * MIB;
const VALUE = Buffer.from(crypto.getRandomValues(new Uint8Array(40_000))).toString("base64");
const scene = new ExportScene();
const directory = scene.path("data");
let server: DkvProcess | undefined;

afterAll(async () => {
  await server?.kill();
  await scene.stop();
});

function resize(bytes: number): void {
  writeFileSync(`${directory}.next`, `${bytes}`);
  renameSync(`${directory}.next`, `${directory}.capacity`);
}

test("an export gives its space to writes though its client reads nothing", async () => {
  resize(DISK_BYTES);
  server = await DkvProcess.start({
    directory,
    arguments: ["--min-free-disk", `${MIN_FREE_BYTES}`, "--appendfsync", "no"],
    preload: join(import.meta.dirname, "../../support/small-disk.ts"),
  });
  const { port } = server;
  const figure = async (name: string) =>
    Number(new RegExp(`${name}:(\\d+)`).exec(`${await run(port, "INFO dkv")}`)![1]);
  for (const batch of range(4))
    await run(port, ...range(100).map((at) => `SET ${batch}:${at} ${VALUE}`));
  const begun = Promise.withResolvers<void>();
  using client = await Bun.connect({
    hostname: "127.0.0.1",
    port,
    socket: {
      data(socket, bytes) {
        if (bytes.includes("-ERR ")) begun.reject(new Error(`${bytes}`));
        if (!bytes.includes("$")) return;
        socket.pause();
        begun.resolve();
      },
    },
  });
  client.write("REPLCONF capa eof rdb-only 1\r\nSYNC\r\n");
  await begun.promise;
  await run(port, "FLUSHALL");
  await until(
    "only the export has the tables",
    async () => (await figure("disk_for_export_bytes")) > 14 * MIB,
  );

  resize(MIN_FREE_BYTES + 12 * MIB);
  await until("the snapshot is gone", async () => {
    await run(port, "SET key value");
    return !existsSync(`${directory}/${SNAPSHOT_DIRECTORY}`);
  });
  expect(server.output).toContain("cannot export: writes need the disk space");
  await until("writes continue", async () => (await run(port, "SET key value"))[0] === "OK");
}, 300_000);
