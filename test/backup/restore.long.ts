/** Restores with real processes. redis-server gets the same commands, and is the model. DKV_MODEL_SEED is the seed. */
import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import { ExportScene, run } from "../migration/export/export-support.ts";
import { type Contents, contentsOf } from "../migration/load/contents.ts";
import { HAS_REDIS, modelRuns } from "../model/subject.ts";
import { SimRandom } from "../sim/random.ts";
import { until } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { runDkv } from "../support/managed-dkv.ts";
import { askEach, RawConnection } from "../support/raw-connection.ts";
import { AS_REDIS_70 } from "../support/server-process.ts";
import { randomLoad, SEED } from "./restore-scene.ts";

const TEST_MS_MAX = 900_000;
/** Redis pops other members than dkv. */
const isRandom = ([name]: readonly string[]) => name === "SPOP";
const scene = new ExportScene();

afterAll(() => scene.stop());

/** Leaves out what each server takes from its own clock, and the bytes of a HyperLogLog, whose cache differs. */
async function viewOf(port: number): Promise<Contents> {
  const connection = await RawConnection.open(port);
  const { keys, libraries } = await contentsOf(connection).finally(() => connection.close());
  const withoutTimes = (name: string, value: unknown) =>
    name === "pending"
      ? (value as unknown[][]).map(([id, owner, , count]) => [id, owner, count])
      : value;
  const viewed = keys.map((each) => {
    if (each.key.startsWith("LOG")) return { ...each, value: undefined };
    if (each.type !== "stream") return each;
    return { ...each, value: JSON.parse(JSON.stringify(each.value, withoutTimes)) };
  });
  return { libraries, keys: viewed };
}

async function expectRestored(name: string, expected: Contents, ...flags: string[]) {
  expect(await runDkv(["check", scene.path(name)])).toMatchObject({ exitCode: 0 });
  const server = await scene.dkv(name, ...flags);
  expect(await viewOf(server.port), `seed ${SEED}, ${name}`).toEqual(expected);
  return server;
}

/** SAVE is refused while a BGSAVE runs. */
function save(port: number): Promise<void> {
  return until("SAVE has succeeded", async () => (await run(port, "SAVE"))[0] === "OK");
}

/** Returns a time after all writes so far, and before all later ones. */
async function pause(): Promise<number> {
  await Bun.sleep(3);
  const ms = Date.now();
  await Bun.sleep(3);
  return ms;
}

test.skipIf(!HAS_REDIS)(
  "random moments of a server that is killed again and again equal what Redis had then",
  async () => {
    const random = new SimRandom(SEED);
    const backup = scene.path("backup");
    const flags = [
      "--backup-to",
      backup,
      "--backup-interval",
      "100ms",
      "--appendfsync",
      "no",
      ...AS_REDIS_70,
    ];
    const redis = await scene.redis("redis-server");
    let server = await scene.dkv("original", ...flags);
    await save(server.port);
    const load = randomLoad(SEED, () => 4e12);
    const send = async (commands: readonly (readonly string[])[]) => {
      for (const { port } of [server, redis]) {
        const connection = await RawConnection.open(port);
        await askEach(connection, commands).finally(() => connection.close());
      }
    };
    const restore = async (name: string, expected: Contents, ...wish: string[]) => {
      const result = await runDkv(["restore", backup, "--dir", scene.path(name), ...wish]);
      expect(result, result.stderr).toMatchObject({ exitCode: 0 });
      return await expectRestored(name, expected);
    };
    const moments: { ms: number; contents: Contents }[] = [];
    const rounds = modelRuns(15);
    for (let round = 1; round <= rounds; round++) {
      const commands = Array.from({ length: 300 }, () => load.next().value).flat();
      await send(commands.filter((words) => !isRandom(words)));
      const contents = await viewOf(redis.port);
      moments.push({ ms: await pause(), contents });
      if (round % 5 === 2) await run(server.port, "BGSAVE BASE");
      if (round % 4 === 0) {
        await server.kill();
        server = await scene.dkv("original", ...flags);
      }
      if (round % 7 !== 0) continue;
      await send([[round % 14 === 0 ? "FLUSHALL" : "FLUSHDB"]]);
      await save(server.port);
      await (await restore(`flush${round}`, contents, "--before-flush")).kill();
    }
    await save(server.port);
    await server.kill();
    fs.rmSync(scene.path("original"), { recursive: true });
    for (const { ms, contents } of moments.filter(() => random.chance(0.4)))
      await (await restore(`at${ms}`, contents, "--at", `${ms}`)).kill();
    await (await restore("newest", await viewOf(redis.port))).kill();

    // A drill with the original's configuration begins a history of its own.
    const drill = await scene.dkv("newest", ...flags);
    await run(drill.port, "FLUSHALL");
    await save(drill.port);
    await drill.kill();
    const unnamed = await runDkv(["restore", backup, "--dir", scene.path("unnamed")]);
    expect(unnamed.stderr.match(/--history \w+/g)).toHaveLength(2);
    const { ms, contents } = moments.at(-2)!;
    await (await restore("earlier", contents, "--at", `${ms}`)).kill();
  },
  TEST_MS_MAX,
);

test(
  "a restore that is killed again and again is never served, and ends with all data",
  async () => {
    const backup = scene.path("large-backup");
    const directory = scene.path("killed");
    const large = ["--backup-rate", "0", "--appendfsync", "no", "--engine-segment-bytes", "4mb"];
    const server = await scene.dkv("large", "--backup-to", backup, ...large);
    const connection = await RawConnection.open(server.port);
    const fill = async (from: number) => {
      for (let at = from; at < from + 400; at++)
        await askEach(connection, [
          ["SET", `key${at}`, `${at} `.repeat(20_000)],
          ["RPUSH", "list", `${at}`],
        ]);
    };
    await fill(0);
    await run(server.port, "BGSAVE BASE");
    await save(server.port);
    await fill(300);
    await askEach(connection, [
      ["MSET", ...[1, 2, 3].flatMap((at) => [`wide${at}`, "w".repeat(900_000 * at)])],
    ]);
    await save(server.port);
    connection.close();
    const expected = await viewOf(server.port);
    await server.kill();
    const argv = ["restore", backup, "--dir", directory];
    const wholeCount = () => [...new Bun.Glob("*/*.{log,table}").scanSync(directory)].length;
    const isDone = () => fs.existsSync(`${directory}/RESTORED`);
    fs.mkdirSync(`${directory}/lost+found`, { recursive: true });
    for (let kills = 0; kills < 6 && !isDone(); kills++) {
      const wanted = wholeCount() + 2 + kills;
      const child = Bun.spawn([...DKV, ...argv], { stdout: "ignore", stderr: "ignore" });
      await until("more files are there", async () => isDone() || wholeCount() >= wanted).finally(
        () => child.kill("SIGKILL"),
      );
      await child.exited;
      if (isDone() || kills > 1) continue;
      // A node of a cluster is refused before it asks ZooKeeper.
      const cluster = ["--cluster-enabled", "yes", "--zookeeper", "127.0.0.1:1"];
      const place = ["--dir", directory, "--bind", "127.0.0.1"];
      const started = await runDkv([...place, ...(kills === 0 ? [] : cluster)]);
      expect(started).toMatchObject({
        exitCode: 1,
        stderr: expect.stringContaining("run the same dkv restore"),
      });
    }
    if (!isDone()) expect(await runDkv(argv)).toMatchObject({ exitCode: 0 });
    // Its segments are smaller than the original's.
    await expectRestored("killed", expected);
  },
  TEST_MS_MAX,
);
