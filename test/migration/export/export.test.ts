import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { SNAPSHOT_DIRECTORY } from "../../../src/store/directory/layout.ts";
import { HAS_REDIS } from "../../model/subject.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import type { DkvProcess } from "../../support/dkv-process.ts";
import { encodeRequest, silentClient } from "../../support/raw-connection.ts";
import { AS_REDIS_70 } from "../../support/server-process.ts";
import {
  ExportScene,
  exportHere,
  fetchRdb,
  fingerprintOf,
  LATER,
  run,
  SAMPLE_DATA,
  sampleView,
} from "./export-support.ts";

const HANDSHAKE = "REPLCONF capa eof rdb-only 1";
const scene = new ExportScene();
const data = scene.path("data");
const snapshot = `${data}/${SNAPSHOT_DIRECTORY}`;
let server: DkvProcess;
let expected: unknown[];

beforeAll(async () => {
  server = await scene.dkv("data", "--appendfsync", "no", ...AS_REDIS_70);
  await askAll(server.port, SAMPLE_DATA);
  expected = await sampleView(server.port);
}, 120_000);

afterAll(() => scene.stop());

describe.skipIf(!HAS_REDIS)("a running server", () => {
  test("gives redis-cli --rdb a file that Redis loads, and removes its snapshot", async () => {
    expect(await fetchRdb("redis-cli", server.port, scene.path("live.rdb"))).toMatchObject({
      exitCode: 0,
    });
    const redis = await scene.redis("redis-server", "live.rdb");
    expect(await sampleView(redis.port)).toEqual(expected);
    await until("the snapshot is gone", async () => !existsSync(snapshot));
  });

  test("answers REPLCONF as Redis does, and refuses a replica", async () => {
    const redis = await scene.redis("redis-server");
    const lines = [
      ...["REPLCONF", "REPLCONF capa", "REPLCONF listening-port x", "REPLCONF listening-port 1"],
      ...["REPLCONF rdb-only 2", "REPLCONF rdb-only x", "REPLCONF rdb-filter-only keys"],
      ...["REPLCONF Other 1", `REPLCONF ip-address ${"x".repeat(256)}`, "MULTI", "SYNC", "EXEC"],
    ];
    expect(await run(server.port, ...lines)).toEqual(await run(redis.port, ...lines));
    const refusal = expect.stringMatching(/^-ERR .* no server can be its replica: .* --rdb/);
    expect(await run(server.port, "REPLCONF capa eof", "PSYNC ? -1", "SYNC")).toEqual([
      "OK",
      refusal,
      refusal,
    ]);
  });

  test("serves one client at a time, and cleans up after one that leaves", async () => {
    // More than the sockets hold, so the first client's file stays under way.
    await run(server.port, "SETRANGE filler 30000000 x");
    const requests = [HANDSHAKE.split(" "), ["SYNC"]].map(encodeRequest);
    const silent = await silentClient(server.port, Buffer.concat(requests));
    await until("there is a snapshot", async () => existsSync(snapshot));
    expect((await run(server.port, HANDSHAKE, "SYNC"))[1]).toStartWith("-ERR another client");
    silent.terminate();
    await until("the snapshot is gone", async () => !existsSync(snapshot));
    await run(server.port, "DEL filler");
  });

  test("answers the child's error in place of a file", async () => {
    const failing = await scene.dkv("failing");
    await run(failing.port, "SET k v");
    writeFileSync(scene.path("failing/IDENTITY"), "{");
    const { exitCode, stderr } = await fetchRdb("redis-cli", failing.port, scene.path("none.rdb"));
    await failing.kill();
    expect([exitCode, stderr]).toEqual([1, expect.stringMatching(/cannot export: .*IDENTITY/)]);
  });

  test("has its directory refused by dkv export", async () => {
    const { status, errors } = await exportHere([data, scene.path("refused.rdb")]);
    expect([status, existsSync(scene.path("refused.rdb"))]).toEqual([1, false]);
    expect(errors).toMatch(/is in use by process \d+.* redis-cli --rdb/);
  });

  test("has its address refused by dkv export, which names redis-cli", async () => {
    const address = `redis://127.0.0.1:${server.port}`;
    const { status, errors } = await exportHere([address, scene.path("refused.rdb")]);
    expect([status, errors]).toEqual([2, expect.stringContaining("redis-cli -u URL --rdb")]);
  });
});

describe.skipIf(!HAS_REDIS)("dkv export", () => {
  const expiring = scene.path("expiring");

  beforeAll(async () => {
    await server.kill();
    cpSync(data, expiring, { recursive: true });
    mkdirSync(`${expiring}/${SNAPSHOT_DIRECTORY}/tables`, { recursive: true });
    mkdirSync(`${expiring}/snapshot`, { recursive: true });
    const other = await scene.dkv("expiring");
    await until(
      "a start removes a snapshot",
      async () => !existsSync(`${expiring}/${SNAPSHOT_DIRECTORY}`),
    );
    await run(other.port, "SELECT 3", "HSET h a 1 b\xff 2", `HPEXPIREAT h ${LATER} FIELDS 1 b\xff`);
    await other.kill();
  }, 120_000);

  test("a start leaves an operator's folder `snapshot` alone", () => {
    expect(existsSync(`${expiring}/snapshot`)).toBe(true);
  });

  test("writes a file that Redis loads, and changes nothing in the directory", async () => {
    const before = fingerprintOf(data);
    const { status, errors } = await exportHere([data, scene.path("stopped.rdb")]);
    expect([status, errors]).toEqual([0, expect.stringContaining("17 keys and 1 libraries")]);
    expect(fingerprintOf(data)).toEqual(before);
    const redis = await scene.redis("redis-server", "stopped.rdb");
    expect(await sampleView(redis.port)).toEqual(expected);
  });

  test("stops at a field that expires, names the key and the flags, and keeps the old file", async () => {
    writeFileSync(scene.path("old.rdb"), "old");
    const { status, errors } = await exportHere([
      "--for",
      "redis-7.2",
      expiring,
      scene.path("old.rdb"),
    ]);
    expect(errors).toMatch(
      /key "h" of database 3 .*--for one of redis-7.4, .*valkey-9, or use --aof/,
    );
    expect([status, readFileSync(scene.path("old.rdb"), "utf8")]).toEqual([1, "old"]);
    expect(readdirSync(scene.root).filter((name) => name.includes("scratch"))).toEqual([]);
  });

  test("ends an AOF with the expiries of fields", async () => {
    const { output } = await exportHere(["--aof", expiring, "-"]);
    const commands = ["SELECT 3", `HPEXPIREAT h ${LATER} FIELDS 1 b\xff`];
    const end = Buffer.concat(commands.map((line) => encodeRequest(line.split(" "))));
    expect(output.subarray(-end.length)).toEqual(end);
  });

  test("writes no file after a signal, or from a damaged table", async () => {
    const file = scene.path("none.rdb");
    expect(await exportHere([data, file], AbortSignal.abort())).toMatchObject({ status: 1 });
    for (const name of readdirSync(`${expiring}/tables`).filter((each) =>
      each.endsWith(".table"),
    )) {
      const bytes = readFileSync(`${expiring}/tables/${name}`);
      writeFileSync(`${expiring}/tables/${name}`, bytes.fill(7, 0, bytes.length >> 1));
    }
    const { status, errors } = await exportHere(["--aof", expiring, file]);
    expect([status, errors]).toEqual([1, expect.stringContaining("lists all damage")]);
    expect(existsSync(file)).toBe(false);
  });

  test.each([
    [[data], 2, "name a data directory and a file"],
    [["--aof", "--for", "valkey-9", data, "-"], 2, "cannot be used with"],
    [["--drop", "field-expiries", data, "-"], 2, "Choose among"],
    [[data, expiring], 1, "is not a regular file"],
    [[data, expiring, "-"], 1, "are not nodes of one cluster"],
    [[scene.root, "-"], 1, "is not a data directory"],
    [[data, scene.path("missing/dump.rdb")], 1, "cannot create a temporary directory"],
  ])("refuses wrong arguments %#", async (argv, status, text) => {
    expect(await exportHere(argv)).toMatchObject({ status, errors: expect.stringContaining(text) });
  });
});
