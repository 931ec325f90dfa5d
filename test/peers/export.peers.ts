/** Exports and MIGRATE of a server by itself, into each peer. */

import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { copyFileSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { SNAPSHOT_DIRECTORY } from "../../src/store/directory/layout.ts";
import {
  ExportScene,
  exportHere,
  fetchRdb,
  LATER,
  run,
  SAMPLE_DATA,
} from "../migration/export/export-support.ts";
import { expectOneMoment, WriteSequence } from "../migration/export/write-sequence.ts";
import { serverFlags, testCertificates } from "../support/certificates.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/dkv-process.ts";
import { DKV } from "../support/dkv-program.ts";
import { runCommand } from "../support/managed-dkv.ts";
import { RandomWrites } from "../support/random-writes.ts";
import { encodeRequest, silentClient } from "../support/raw-connection.ts";
import { AS_REDIS_70 } from "../support/server-process.ts";
import { expectEqual } from "../support/verify.ts";
import { isRedis88, PEERS, type Peer } from "./peers.ts";

const TIME_MS = 600_000;
const MIB = 1024 * 1024;
const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const FAST = ["--appendfsync", "no"];
const FIELD_COMMANDS = `HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HSETEX HGETEX`.split(" ");

const toolOf = ({ path }: Peer, name: string) => path.replace(/server$/, name);
/** The value of --for with which the peer keeps the expiries of fields; undefined if it has none. */
function dialectOf({ isValkey, major, minor }: Peer): string | undefined {
  if (isValkey) return major >= 9 ? "valkey-9" : undefined;
  return major * 100 + minor >= 704 ? "redis-7.4" : undefined;
}

const childrenOf = (pid: number): number[] =>
  readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ").filter(Boolean).map(Number);

function isRunning(pid: number): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return false;
  }
}

/** Returns 0 for a process that has ended. */
function memoryOf(pid: number, field: string): number {
  try {
    const status = readFileSync(`/proc/${pid}/status`, "utf8");
    return Number(new RegExp(`^${field}:\\s+(\\d+)`, "m").exec(status)?.[1] ?? 0) * 1024;
  } catch {
    return 0;
  }
}

let scene: ExportScene;
beforeEach(() => {
  scene = new ExportScene();
});
afterEach(() => scene.stop());

async function exportTo(name: string, ...flags: string[]): Promise<string> {
  const { status, errors } = await exportHere([...flags, scene.path("data"), scene.path(name)]);
  expect(status, errors).toBe(0);
  return errors;
}

describe.each(PEERS.map((peer) => [peer.name, peer] as const))("%s", (_, peer) => {
  const dialect = dialectOf(peer);
  const cli = toolOf(peer, "cli");

  async function load(name: string) {
    if (name.endsWith(".rdb")) {
      const checked = await runCommand([toolOf(peer, "check-rdb"), scene.path(name)]);
      expect(checked.exitCode, checked.stdout).toBe(0);
    }
    return await scene.redis(peer.path, name);
  }

  test(
    `takes each form of export of random data, and there and back is equal (seed ${SEED})`,
    async () => {
      const original = await scene.dkv("data", ...FAST, ...(dialect ? [] : AS_REDIS_70));
      await askAll(original.port, SAMPLE_DATA);
      const without = ["XNACK", "FLUSHALL", "FLUSHDB", ...(dialect ? [] : FIELD_COMMANDS)];
      const writes = await RandomWrites.open(original.port, {
        seed: SEED,
        shortExpiryMs: 0,
        without,
      });
      await writes.run(6000);
      await writes.close();
      const names = ["stopped.rdb"];
      if (!peer.isValkey) {
        expect(await fetchRdb(cli, original.port, scene.path("live.rdb"))).toMatchObject({
          exitCode: 0,
        });
        names.push("live.rdb");
      }
      await original.kill();
      await exportTo("stopped.rdb", "--for", dialect ?? "redis-7.0", "--drop", "producers");
      await exportTo("stopped.aof", "--aof", "--drop", "producers");
      const source = await scene.dkv("data");
      for (const name of [...names, "stopped.aof"])
        await expectEqual(source.port, (await load(name)).port, "--strict");
      const there = await load("stopped.rdb");
      mkdirSync(scene.path("back"));
      await run(there.port, "SAVE");
      const [[, directory]] = (await run(there.port, "CONFIG GET dir")) as [string[]];
      copyFileSync(`${directory}/dump.rdb`, scene.path("back/dump.rdb"));
      const back = await scene.dkv("back");
      await until(
        "it has loaded the file",
        async () => (await run(back.port, "PING"))[0] === "PONG",
      );
      await expectEqual(source.port, back.port, "--strict");
    },
    TIME_MS,
  );

  test(
    "gets one moment by --rdb under writes, and libraries alone by --functions-rdb",
    async () => {
      const { port } = await scene.dkv("data", ...AS_REDIS_70);
      await askAll(port, SAMPLE_DATA);
      const writes = new WriteSequence(port);
      await until("all keys are written", async () => writes.hasAllKeys);
      const { answered } = writes;
      const fetched = await fetchRdb(cli, port, scene.path("all.rdb"));
      await writes.stop();
      expect(fetched).toMatchObject({ exitCode: 0 });
      await expectOneMoment((await load("all.rdb")).port, answered);
      await fetchRdb(cli, port, scene.path("functions.rdb"), "--functions-rdb");
      expect(await run((await load("functions.rdb")).port, "DBSIZE", "FCALL one 0")).toEqual([
        0, 1,
      ]);
    },
    TIME_MS,
  );

  test("is told why it can be no replica", async () => {
    const { port } = await scene.dkv("data", ...FAST);
    const log = scene.path("replica.log");
    await scene.redis(
      peer.path,
      undefined,
      "--logfile",
      log,
      "--replicaof",
      "127.0.0.1",
      `${port}`,
    );
    await until("its log has the reason", async () =>
      readFileSync(log, "utf8").includes("no server can be its replica"),
    );
  });

  test("gets released entries under a consumer of their own with --drop, and as they are from Redis 8.8 on", async () => {
    const server = await scene.dkv("data", ...FAST);
    await run(
      server.port,
      ...["XADD s 1-0 f v", "XADD s 2-0 f v", "XADD s 3-0 f v", "XGROUP CREATE s g 0"],
      ...[
        "XREADGROUP GROUP g dkv-released STREAMS s >",
        "XNACK s g FAIL IDS 1 1-0",
        "XNACK s g FATAL IDS 1 3-0",
      ],
    );
    if (isRedis88(peer)) {
      const [payload] = await run(server.port, "DUMP s");
      const redis = await scene.redis(peer.path);
      expect(await askAll(redis.port, [["RESTORE", "s", "0", `${payload}`]])).toEqual(["OK"]);
      await fetchRdb(cli, server.port, scene.path("whole.rdb"));
      for (const { port } of [redis, await load("whole.rdb")])
        await expectEqual(server.port, port, "--strict");
    }
    await server.kill();
    await exportTo("dump.rdb", "--drop", "releases,active-times");
    const [summary] = await run((await load("dump.rdb")).port, "XPENDING s g");
    expect(summary).toEqual([
      3,
      "1-0",
      "3-0",
      [
        ["dkv-released", "1"],
        ["dkv-released-2", "2"],
      ],
    ]);
  });

  test("takes every type by MIGRATE, and the expiries of fields if it has such", async () => {
    const { port } = await scene.dkv("data", ...FAST, ...(dialect ? [] : AS_REDIS_70));
    const target = await scene.redis(peer.path);
    await askAll(port, SAMPLE_DATA);
    const [keys] = (await run(port, "KEYS *")) as [string[]];
    const migrate = ["MIGRATE", "127.0.0.1", `${target.port}`, "", "0", "30000"];
    expect(await askAll(port, [[...migrate, "COPY", "KEYS", ...keys]])).toEqual(["OK"]);
    await askAll(
      target.port,
      SAMPLE_DATA.slice(SAMPLE_DATA.findIndex(([name]) => name === "FUNCTION")),
    );
    await run(target.port, `PEXPIREAT string ${LATER}`, `PEXPIREAT long-hash ${LATER}`);
    await expectEqual(port, target.port);
    await run(port, "HSET h a 1", `HSETEX h PXAT ${LATER} FIELDS 1 b 2`);
    const replies = await askAll(port, [
      [...migrate, "KEYS", "h"],
      ["EXISTS", "h"],
    ]);
    expect(replies).toEqual(
      dialect ? ["OK", 0] : [expect.stringContaining("fields that expire"), 1],
    );
    if (dialect)
      expect(await run(target.port, "HPEXPIRETIME h FIELDS 2 a b")).toEqual([[-1, Number(LATER)]]);
  });
});

test("MIGRATE loses no write of clients that keep writing the key", async () => {
  const { port } = await scene.dkv("data", ...FAST);
  const target = await scene.redis(PEERS[0]!.path);
  let [isOver, pushed] = [false, 0];
  const push = async (): Promise<void> => {
    while (!isOver) {
      const lengths = await run(port, ...new Array(20).fill("RPUSH k x"));
      pushed += lengths.length;
    }
  };
  const pushing = Promise.all([push(), push()]);
  const replies = new Set<unknown>();
  let arrived = 0;
  for (let round = 0; round < 40; round++) {
    replies.add((await run(port, `MIGRATE 127.0.0.1 ${target.port} k 0 30000`))[0]);
    arrived += (await run(target.port, "LLEN k", "DEL k"))[0] as number;
  }
  isOver = true;
  await pushing;
  replies.delete("NOKEY");
  expect([...replies, ...(await run(port, "LLEN k"))]).toEqual(["OK", pushed - arrived]);
});

test.each(["with", "without"])(
  "MIGRATE uses TLS %s a tls-port, and checks the target's certificate",
  async (kind) => {
    const certificates = testCertificates();
    const [good, foreign] = [freePort(), freePort()];
    await scene.dkv("good", "--tls-port", `${good}`, ...serverFlags(certificates.server));
    await scene.dkv("foreign", "--tls-port", `${foreign}`, ...serverFlags(certificates.foreign));
    const flags = [
      "--tls-cluster",
      "yes",
      "--tls-port",
      `${kind === "with" ? freePort() : 0}`,
      ...serverFlags(certificates.server),
    ];
    const { port } = await scene.dkv("data", ...flags);
    const lines = [foreign, good].flatMap((to) => [
      `MIGRATE 127.0.0.1 ${to} k 0 30000`,
      "EXISTS k",
    ]);
    expect(await run(port, "SETRANGE k 5000000 x", ...lines)).toEqual([
      5_000_001,
      ...[expect.stringMatching(/^-IOERR .*TLS/), 1, "OK", 0],
    ]);
  },
);

test.each(["SIGTERM", "SIGKILL"])(
  "%s during --rdb leaves no child and no snapshot",
  async (signal) => {
    const server = await scene.dkv("data", ...FAST);
    await run(server.port, "SETRANGE filler 30000000 x");
    const requests = ["REPLCONF capa eof rdb-only 1", "SYNC"].map((line) =>
      encodeRequest(line.split(" ")),
    );
    const client = await silentClient(server.port, Buffer.concat(requests));
    await until("there is a child", async () => childrenOf(server.pid).length > 0);
    const [child] = childrenOf(server.pid);
    process.kill(server.pid, signal);
    expect(await server.exitCode(30_000)).toBe(signal === "SIGTERM" ? 0 : 137);
    await until("the child has ended", async () => !isRunning(child!));
    client.terminate();
    if (signal === "SIGKILL") await scene.dkv("data");
    await until(
      "the snapshot is gone",
      async () => !existsSync(scene.path(`data/${SNAPSHOT_DIRECTORY}`)),
    );
  },
);

test(
  "a hash of twice maxmemory leaves within that memory, by both ways",
  async () => {
    const [fields, budget] = [49_152, 384 * MIB];
    // The defaults: with the tiny tables of DkvProcess, merges would take most of the time.
    const sizes = ["segment-bytes", "segment-pool-percent", "table-bytes", "level-base-bytes"];
    const server = await scene.dkv(
      "data",
      ...FAST,
      ...["--maxmemory", `${budget}`],
      ...sizes.flatMap((name) => [`--engine-${name}`, "0"]),
    );
    const fill = `local value = string.rep('v', 16384)
      for n = ARGV[1], ARGV[1] + 127 do redis.call('HSET', 'large', n, value .. n) end`;
    for (let from = 0; from < fields; from += 128)
      expect(await askAll(server.port, [["EVAL", fill, "0", `${from}`]])).toEqual([null]);
    let [peak, alone] = [0, 0];
    const timer = setInterval(() => {
      const children = childrenOf(server.pid);
      // The pages of the program's file are shared.
      if (children.length > 0)
        peak = Math.max(peak, memoryOf(server.pid, "VmRSS") + memoryOf(children[0]!, "RssAnon"));
    }, 20);
    const fetched = await fetchRdb("redis-cli", server.port, scene.path("live.rdb"));
    clearInterval(timer);
    expect(fetched).toMatchObject({ exitCode: 0 });
    await server.kill();
    const child = Bun.spawn([...DKV, "export", scene.path("data"), scene.path("stopped.rdb")]);
    // resourceUsage() would count the memory that this process had at the fork.
    for (; child.exitCode === null && child.signalCode === null; await Bun.sleep(20))
      alone = Math.max(alone, memoryOf(child.pid, "VmRSS"));
    expect(await child.exited).toBe(0);
    console.log(`peaks: server and child ${peak >> 20} MiB, dkv export ${alone >> 20} MiB`);
    expect(Math.min(peak, alone)).toBeGreaterThan(0);
    expect(Math.max(peak, alone)).toBeLessThan(budget);
    for (const name of ["live.rdb", "stopped.rdb"]) {
      const redis = await scene.redis(PEERS[0]!.path, name);
      expect(await run(redis.port, "HLEN large", "HSTRLEN large 32767")).toEqual([fields, 16_389]);
      await redis.stop();
    }
  },
  TIME_MS,
);
