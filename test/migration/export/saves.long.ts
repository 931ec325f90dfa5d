/** Real processes: the files of Redis stay current under dkv, and a start beside later ones is refused. */
import { afterAll, expect, setDefaultTimeout, test } from "bun:test";
import { copyFileSync, cpSync, mkdirSync, readFileSync } from "node:fs";
import { HAS_REDIS } from "../../model/subject.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { DkvProcess } from "../../support/dkv-process.ts";
import { startServer } from "../../support/server-process.ts";
import { ExportScene, fetchRdb, run } from "./export-support.ts";

setDefaultTimeout(120_000);

const scene = new ExportScene();
const QUICK = ["--engine-warm-up-ms", "0"];
afterAll(() => scene.stop());

async function loaded<T extends { port: number }>(server: T): Promise<T> {
  await until("it has loaded", async () => (await run(server.port, "PING"))[0] === "PONG");
  return server;
}

/** Runs Redis in the directory, and stops it with a save. */
async function withRedis(name: string, flags: string[], ...lines: string[]) {
  const redis = await startServer((port) => [
    "redis-server",
    "--port",
    `${port}`,
    "--dir",
    scene.path(name),
    ...flags,
  ]);
  try {
    return await run((await loaded(redis)).port, ...lines, "SAVE");
  } finally {
    await redis.stop();
  }
}

async function refusalAt(name: string): Promise<string> {
  const server = new DkvProcess({ directory: scene.path(name), arguments: QUICK });
  await server.exitCode(60_000).finally(() => server.kill());
  return server.output;
}

test.skipIf(!HAS_REDIS).each(["no", "yes"])(
  "Redis with appendonly %s gets dkv's writes, and dkv then refuses its own old data",
  async (choice) => {
    const flags = ["--appendonly", choice];
    mkdirSync(scene.path(choice));
    await withRedis(choice, flags, "SET balance 100");
    const trial = await loaded(await scene.dkv(choice, ...flags, ...QUICK));
    await run(trial.port, "SET balance 150");
    expect(await trial.terminate()).toBe(0);

    cpSync(scene.path(choice), scene.path(`${choice}-copy`), { recursive: true });
    const copy = await scene.dkv(`${choice}-copy`, ...flags, ...QUICK);
    expect(`${await run(copy.port, "GET balance", "INFO persistence")}`).toMatch(
      /^150,.*since_last_save:0\r/s,
    );
    await copy.kill();

    expect(await withRedis(choice, flags, "INCRBY balance 100")).toEqual([250, "OK"]);
    expect(await refusalAt(choice)).toContain("dkv has not read");
  },
);

test("a rule writes the file beside a backup, and SHUTDOWN NOSAVE does not", async () => {
  const server = await scene.dkv(
    "ruled",
    "--backup-to",
    scene.path("backup"),
    "--save",
    "1",
    "1",
    ...QUICK,
  );
  await run(server.port, "SET k first");
  await until("it has saved", async () =>
    /since_last_save:0\r.*rdb_saves:1/s.test(`${await run(server.port, "INFO persistence")}`),
  );
  await askAll(server.port, [
    ["CONFIG", "SET", "save", "3600 1"],
    ["SET", "k", "second"],
    ["SHUTDOWN", "NOSAVE"],
  ]);
  expect(await server.exitCode(60_000)).toBe(0);
  expect(readFileSync(scene.path("ruled/dump.rdb"), "latin1")).toContain("\x05first");
});

test("a stop that cannot write its file has status 1", async () => {
  const server = await scene.dkv("failing", "--shutdown-on-sigterm", "save", ...QUICK);
  mkdirSync(scene.path("failing/dump.rdb"));
  expect([await server.terminate(), server.output]).toEqual([
    1,
    expect.stringContaining("is out of date"),
  ]);
});

test.skipIf(!HAS_REDIS)(
  "an export into the directory stops no start, but an older file that is put back does",
  async () => {
    const [dump, older] = [scene.path("own/dump.rdb"), scene.path("older.rdb")];
    const server = await scene.dkv("own", ...QUICK);
    await run(server.port, "SET k 1", "SAVE");
    copyFileSync(dump, older);
    await run(server.port, "SET k 2", "SAVE", "SET k 3", "SAVE", "SET k 4");
    await fetchRdb("redis-cli", server.port, dump);
    await server.kill();
    await (await scene.dkv("own", ...QUICK)).kill();
    copyFileSync(older, dump);
    expect(await refusalAt("own")).toContain("put them into an empty dir");
  },
);
