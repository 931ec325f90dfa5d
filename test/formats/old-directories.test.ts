/**
 * Directories of released versions open whole, and are raised to today's format only by what needs it.
 *
 * format-1.tar.gz: made by commit 9a948e3 with --engine-segment-bytes 1mb and killed twice. One table, seven log segments.
 * format-2.tar.gz: made by commit 418e832 with --engine-segment-bytes 1mb from the commands of format-2-commands.ts, and killed.
 * format-3.tar.gz: made by commit 2345aead in the same way, from format-3-commands.ts. Its log has patches.
 * format-4.tar.gz: made by commit 040ac57c from format-3.tar.gz, and killed. It got XADD jobs 1-0 a b, XGROUP CREATE jobs g 0,
 * XREADGROUP GROUP g c STREAMS jobs >, and XNACK jobs g FAIL IDS 1 1-0, all in database 1.
 * format-5.tar.gz: made by commit bdf1cff8, and killed. It got JSON.SET doc $ {"n":1} and BF.ADD filter x.
 * format-6.tar.gz: made by commit a1d8f5f6 with --engine-segment-bytes 1mb from format-6-commands.ts, and killed.
 * format-7.tar.gz: made by commit f62962a2 in the same way, from format-7-commands.ts.
 * format-8.tar.gz: made by commit b6f9c8f5, and killed. The series s has RETENTION 100 and the samples 0 to 499, each with its time as
 * the value. Its rules write buckets of 1000 to the keys sum, var.p and twa.
 * format-9.tar.gz: made by commit 02ca9b2c, and killed. It got TS.ADD s 1 nan, SETRANGE short 9999 a, SETRANGE long 99999 b, and an expiry for short.
 * format-10.tar.gz: made by commit bec5563d, and killed. It got SETRANGE edited 999 a, APPEND edited b, an expiry for that, and HSET hash a 1.
 * format-11.tar.gz: made by commit 553540f8, and killed. It got XADD jobs 1-0 a b, and a group g whose consumer c has read that.
 */

import { afterEach, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Redis } from "ioredis";
import { FORMAT_MAX } from "../../src/wal/frame.ts";
import { until } from "../support/dkv-cluster.ts";
import { ManagedDkv, runCommand, runDkv } from "../support/managed-dkv.ts";
import { FAR_MS, FIELDS, LONG_STRING, MEMBERS } from "./format-2-commands.ts";
import { LONG_MEMBER, NAMES } from "./format-3-commands.ts";
import { IN_LOG, IN_TABLES, vectorOf } from "./format-6-commands.ts";
import { ENTRY_IDS, FORMAT_7_COMMANDS } from "./format-7-commands.ts";

let dkv: ManagedDkv | undefined;
afterEach(() => dkv?.dispose());

const formatOf = (server: ManagedDkv): number =>
  JSON.parse(readFileSync(join(server.directory, "IDENTITY"), "utf8")).format;

async function startOn(archive: string): Promise<ManagedDkv> {
  const server = ManagedDkv.prepare(["--maxmemory", "128mb"]);
  dkv = server;
  const unpacked = await runCommand([
    ...["tar", "--extract", "--gzip", "--strip-components=1"],
    ...["--file", join(import.meta.dir, archive), "--directory", server.directory],
  ]);
  expect(unpacked).toEqual({ exitCode: 0, stdout: "", stderr: "" });
  await server.restart();
  return server;
}

test("a directory of format 1 opens whole, and has format 2 once it holds a collection", async () => {
  dkv = await startOn("format-1.tar.gz");
  const client = new Redis(dkv.port);
  expect((await client.keys("*")).sort()).toEqual([
    ...["a", "greeting", "large", "later", "long", "visits"],
  ]);
  expect(await client.mget("a", "greeting", "large", "later", "visits")).toEqual([
    ...["1", "hello there", "small", "soon", "42"],
  ]);
  expect(await client.pexpiretime("later")).toBe(FAR_MS);
  expect(await client.getrange("long", 99_998, -1)).toBe("\0z");
  expect(await client.incr("visits")).toBe(43);
  expect(formatOf(dkv)).toBe(1);

  expect(await client.hset("user", "name", "Ada")).toBe(1);
  expect(formatOf(dkv)).toBe(2);
  client.disconnect();
  await dkv.kill();
  await dkv.restart();
  const again = new Redis(dkv.port);
  expect(await again.hgetall("user")).toEqual({ name: "Ada" });
  expect(await again.get("visits")).toBe("43");
  again.disconnect();
  expect(await dkv.terminate()).toBe(0);
  expect(await runDkv(["check", dkv.directory])).toMatchObject({ exitCode: 0 });
}, 120_000);

async function expectFormat2Keys(client: Redis): Promise<void> {
  expect(await client.dbsize()).toBe(14);
  expect(await client.mget("string", "long string")).toEqual(["hello", LONG_STRING]);
  expect(await client.pexpiretime("string")).toBe(FAR_MS);
  expect(await client.hgetall("small hash")).toEqual({ a: "1" });
  expect(await client.lrange("small list", 0, -1)).toEqual(["a", "b"]);
  expect(await client.smembers("small set")).toEqual(["1", "2"]);
  expect(await client.zrange("small sorted set", 0, -1, "WITHSCORES")).toEqual(["a", "1.5"]);
  expect(await client.hgetall("hash")).toEqual(Object.fromEntries(FIELDS));
  expect(await client.call("HPEXPIRETIME", "hash", "FIELDS", 1, MEMBERS[0]!)).toEqual([FAR_MS]);
  expect(await client.lrange("list", 0, -1)).toEqual(FIELDS.map(([, value]) => value));
  expect((await client.smembers("set")).sort()).toEqual(MEMBERS);
  expect(await client.zrange("sorted set", 0, -1)).toEqual(MEMBERS);
  expect(await client.zrange("built by a job", 0, -1)).toEqual(MEMBERS);
  expect(await client.geohash("places", "Berlin")).toEqual(["u33dbbvx4t0"]);
  expect(await client.pfcount("visitors")).toBe(3);
  const entries = await client.xrange("stream", "-", "+");
  expect(entries).toEqual(FIELDS.map((field, index) => [`${index + 1}-0`, [...field]]));
  expect(await client.xpending("stream", "workers")).toEqual([2, "1-0", "2-0", [["ada", "2"]]]);
  expect(await client.call("FCALL", "answer", 0)).toBe(42);
  await client.select(3);
  expect(await client.get("elsewhere")).toBe("three");
  await client.select(0);
}

test("a directory of format 2 opens whole, and has format 3 once a collection has changed", async () => {
  dkv = await startOn("format-2.tar.gz");
  const client = new Redis(dkv.port);
  await expectFormat2Keys(client);
  expect(formatOf(dkv)).toBe(2);
  expect(await client.zadd("sorted set", 0, "m".repeat(8192))).toBe(1);
  expect(await client.zrem("sorted set", "m".repeat(8192))).toBe(1);
  expect(formatOf(dkv)).toBe(3);

  // Each of these comes right after a whole member of format 2.
  const added = MEMBERS.filter(({ length }) => length > 512).map((each) => each.padEnd(9000, "!"));
  for (const key of ["sorted set", "built by a job"]) {
    for (const member of added) await client.zadd(key, 0, member);
    expect(await client.zrange(key, 0, -1)).toEqual([...MEMBERS, ...added].sort());
    expect(await client.zrem(key, ...added)).toBe(added.length);
  }
  client.disconnect();
  await dkv.kill();
  await dkv.restart();
  const again = new Redis(dkv.port);
  await expectFormat2Keys(again);
  again.disconnect();
  expect(await dkv.terminate()).toBe(0);
  expect(await runDkv(["check", dkv.directory])).toMatchObject({ exitCode: 0 });
}, 120_000);

async function expectFormat3Keys(client: Redis): Promise<void> {
  expect(await client.dbsize()).toBe(6);
  expect(await client.hgetall("hash")).toEqual(
    Object.fromEntries(NAMES.map((name) => [name, name])),
  );
  expect(await client.lrange("list", 0, -1)).toEqual(NAMES);
  expect((await client.smembers("set")).sort()).toEqual(NAMES);
  expect(await client.zrange("sorted set", 0, -1)).toEqual(NAMES);
  expect(await client.zrange("long members", 0, -1)).toEqual([
    `${LONG_MEMBER}a`,
    `${LONG_MEMBER}b`,
  ]);
  expect(await client.xrange("stream", "-", "+")).toEqual(
    NAMES.map((name) => [`${name.slice(5)}-0`, ["name", name]]),
  );
  const pending = (await client.xpending("stream", "workers", "-", "+", 10)) as unknown[][];
  expect(pending.map(([id, consumer, , deliveries]) => `${id} ${consumer} ${deliveries}`)).toEqual([
    ...["11-0 bob 2", "12-0 ada 1", "13-0 bob 1", "14-0 bob 1"],
  ]);
  const consumers = (await client.xinfo("CONSUMERS", "stream", "workers")) as unknown[][];
  expect(consumers.map(([, name, , count]) => `${name} ${count}`)).toEqual([
    ...["ada 1", "bob 3", "idle 0"],
  ]);
}

test("a directory of format 3 opens whole, and has format 4 only once it is fed", async () => {
  dkv = await startOn("format-3.tar.gz");
  const client = new Redis(dkv.port);
  await expectFormat3Keys(client);
  for (const line of [
    ...["HSET hash new 1", "HDEL hash new", "RPUSH list new", "RPOP list", "SET new 1", "DEL new"],
    "XREADGROUP GROUP workers ada COUNT 1 STREAMS stream >",
    "XCLAIM stream workers idle 0 15-0",
    "XACK stream workers 15-0",
  ]) {
    const [name, ...words] = line.split(" ");
    expect(await client.call(name!, ...words), line).toBeTruthy();
  }
  expect(formatOf(dkv)).toBe(3);

  expect(await client.call("FEED", "OPEN", "source")).toBe("");
  expect(formatOf(dkv)).toBe(4);
  client.disconnect();
  await dkv.kill();
  await dkv.restart();
  const again = new Redis(dkv.port);
  await expectFormat3Keys(again);
  expect(await again.call("FEED", "LIST")).toEqual(["source", ""]);
  again.disconnect();
  expect(await dkv.terminate()).toBe(0);
  expect(await runDkv(["check", dkv.directory])).toMatchObject({ exitCode: 0 });
}, 120_000);

test.each([
  ["JSON.SET k $ [1]", "JSON.ARRLEN k"],
  ["BF.ADD k x", "BF.EXISTS k x"],
])(
  "a directory of format 4 opens whole, and has format 5 only after %s",
  async (write, read) => {
    dkv = await startOn("format-4.tar.gz");
    let client = new Redis(dkv.port);
    const ask = (line: string) => client.call(...(line.split(" ") as [string]));
    await expectFormat3Keys(client);
    await client.select(1);
    expect(await ask("XPENDING jobs g - + 1")).toEqual([["1-0", "", -1, 1]]);
    for (const line of [read, "JSON.SET k $ [", "JSON.SET k $ 1 XX", "BF.RESERVE k 2 1"])
      expect(await ask(line).catch(() => null)).toBeFalsy();
    expect(formatOf(dkv)).toBe(4);

    await ask(write);
    expect(formatOf(dkv)).toBe(5);
    client.disconnect();
    await dkv.kill();
    await dkv.restart();
    client = new Redis(dkv.port, { db: 1 });
    expect(await ask(read)).toBe(1);
    client.disconnect();
  },
  120_000,
);

test("a directory of format 5 opens whole, and has format 6 only once it has an index", async () => {
  dkv = await startOn("format-5.tar.gz");
  const client = new Redis(dkv.port, { protocol: 2 });
  const ask = (line: string) => client.call(...(line.split(" ") as [string]));
  expect(await ask("BF.EXISTS filter x")).toBe(1);
  for (const line of ["FT._LIST", "FT._DROPINDEXIFX i", "FT.CREATE i SCHEMA n"])
    await ask(line).catch(() => null);
  expect(formatOf(dkv)).toBe(5);
  await ask("FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC");
  expect(formatOf(dkv)).toBe(6);
  await until(
    "the document is found",
    async () => `${await ask("FT.SEARCH i @n:[1] NOCONTENT")}` === "1,doc",
  );
  client.disconnect();
}, 120_000);

async function expectFormat6Keys(client: Redis): Promise<void> {
  const search = async (index: string, query: string, ...rest: (string | Buffer)[]) =>
    `${await client.call("FT.SEARCH", index, query, "NOCONTENT", ...rest, "DIALECT", 2)}`;
  const items = [...IN_TABLES, ...IN_LOG].filter(
    ([name, key]) => name === "HSET" && key !== "item:10",
  );
  expect((await client.keys("item:*")).sort()).toEqual(items.map(([, key]) => `${key}`).sort());
  // 0.7.0 gave this cursor after 200 of the 520 keys.
  expect((await client.scan("1672554217472", "MATCH", "*:*", "COUNT", 1000))[1]).toHaveLength(320);
  expect(await search("items", "run shoe", "LIMIT", "0", "0")).toBe("51");
  expect(await search("items", "@color:{red} @price:[497 501]", "SORTBY", "price")).toBe(
    "2,item:498,item:500",
  );
  expect(await search("docs", "@tags:{b} @n:[1]")).toBe("1,doc:1");
  for (const field of ["flat", "near"])
    expect(
      await search("items", `*=>[KNN 1 @${field} $v]`, "PARAMS", "2", "v", vectorOf(10.2)),
    ).toBe("1,item:11");
}

test("a directory of format 6 opens whole, and has format 7 once it has grown", async () => {
  const server = await startOn("format-6.tar.gz");
  let client = new Redis(server.port, { protocol: 2 });
  await expectFormat6Keys(client);
  expect(formatOf(server)).toBe(6);
  for (let n = 0; n < 20; n++) await client.set(`long${n}`, Buffer.alloc(1 << 20));
  await until("the format is raised", async () => formatOf(server) === 7);
  client.disconnect();
  await server.kill();
  await server.restart();
  client = new Redis(server.port, { protocol: 2 });
  await expectFormat6Keys(client);
  client.disconnect();
  expect(await server.terminate()).toBe(0);
  expect(await runDkv(["check", server.directory])).toMatchObject({ exitCode: 0 });
}, 120_000);

async function expectFormat7Keys(client: Redis): Promise<void> {
  for (const [, key, ...fields] of FORMAT_7_COMMANDS.filter(([name]) => name === "HSET"))
    expect(
      Object.entries(await client.hgetall(key!))
        .flat()
        .sort(),
    ).toEqual(fields.sort());
  expect(await client.xrange("stream", "-", "+")).toEqual(ENTRY_IDS.map((id) => [id, ["id", id]]));
  expect(await client.call("FT._LIST")).toEqual(["notes"]);
  expect(
    await client.call("FT.SEARCH", "alias", "haus", "LANGUAGE", "german", "LIMIT", 0, 0),
  ).toEqual([50]);
}

test("a directory of format 7 opens whole, and has format 8 only once it has a series", async () => {
  const server = await startOn("format-7.tar.gz");
  let client = new Redis(server.port, { protocol: 2 });
  const ask = (line: string) => client.call(...(line.split(" ") as [string]));
  await expectFormat7Keys(client);
  expect(await ask("TS.QUERYINDEX room=hall")).toEqual([]);
  for (const line of ["TS.CREATE stream", "TS.ADD heat 1 warm", "TS.ALTER heat LABELS room hall"])
    expect(await ask(line).catch(String)).toContain("TSDB");
  expect(formatOf(server)).toBe(7);

  await ask("TS.ADD heat 1 20 LABELS room hall");
  expect(formatOf(server)).toBe(8);
  client.disconnect();
  await server.kill();
  await server.restart();
  client = new Redis(server.port, { protocol: 2 });
  await expectFormat7Keys(client);
  expect(await ask("TS.MGET FILTER room=hall")).toEqual([["heat", [], [1, "20"]]]);
  client.disconnect();
  expect(await server.terminate()).toBe(0);
  expect(await runDkv(["check", server.directory])).toMatchObject({ exitCode: 0 });
}, 120_000);

test("the rules of a directory of format 8 continue, and it has format 9 only once it has NaN", async () => {
  const server = await startOn("format-8.tar.gz");
  const client = new Redis(server.port, { protocol: 2 });
  const ask = async (line: string) => `${await client.call(...(line.split(" ") as [string]))}`;
  await ask("TS.ADD s 450 450 ON_DUPLICATE LAST");
  await ask("TS.ADD s 1000 1000");
  expect([await ask("TS.GET sum"), await ask("TS.GET var.p"), await ask("TS.GET twa")]).toEqual([
    "0,124750",
    "0,20833.25",
    "0,500",
  ]);
  expect(formatOf(server)).toBe(8);
  await ask("TS.ADD s 1001 nan");
  expect(formatOf(server)).toBe(9);
  client.disconnect();
  expect(await server.terminate()).toBe(0);
  expect(await runDkv(["check", server.directory])).toMatchObject({ exitCode: 0 });
}, 120_000);

test("a directory of format 9 opens whole, and has format 10 once a string is edited", async () => {
  const server = await startOn("format-9.tar.gz");
  const client = new Redis(server.port, { protocol: 2 });
  expect(await client.call("TS.GET", "s")).toEqual([1, "NaN"]);
  expect(await client.mget("short", "long")).toEqual([
    "a".padStart(10_000, "\0"),
    "b".padStart(100_000, "\0"),
  ]);
  expect(await client.pexpiretime("short")).toBe(4_102_444_800_000);
  expect(formatOf(server)).toBe(9);
  expect([await client.append("short", "c"), await client.setbit("long", 9000, 1)]).toEqual([
    10_001, 0,
  ]);
  expect(formatOf(server)).toBe(10);
  client.disconnect();
  expect(await server.terminate()).toBe(0);
  expect(await runDkv(["check", server.directory])).toMatchObject({ exitCode: 0 });
}, 120_000);

test("a directory of format 10 opens whole, and has the latest format only once it is finalized", async () => {
  const server = await startOn("format-10.tar.gz");
  const client = new Redis(server.port, { protocol: 2 });
  const finalize = (...flags: string[]) =>
    runDkv(["cluster", "finalize", "-p", `${server.port}`, ...flags]);
  expect(await client.get("edited")).toBe("ab".padStart(1001, "\0"));
  expect(await client.pexpiretime("edited")).toBe(4_102_444_800_000);
  expect([await client.hincrby("hash", "a", 1), await client.expire("edited", 99)]).toEqual([2, 1]);
  expect(await client.info("dkv")).toMatch(/data_format:10\r.*data_oldest_version:0\.11\.0\r/s);
  await client.call("ACL", "SETUSER", "app", "+@all", "-finalize");
  expect(await client.info("dkv")).toMatch(/_version:0\.13\.0\r.*_for:.* finalize\r/s);
  await client.call("ACL", "DELUSER", "app");
  expect(await client.info("dkv")).toContain("data_oldest_version:0.11.0\r");
  expect(await finalize()).toMatchObject({ exitCode: 2, stderr: expect.stringContaining("--yes") });
  expect(formatOf(server)).toBe(10);

  expect(await finalize("--yes")).toMatchObject({ exitCode: 0 });
  client.disconnect();
  await server.kill();
  await server.restart();
  expect(formatOf(server)).toBe(FORMAT_MAX);
  expect((await finalize()).stdout).toStartWith(`data format ${FORMAT_MAX}, finalized`);
  expect(await server.terminate()).toBe(0);
  expect(await runDkv(["check", server.directory])).toMatchObject({ exitCode: 0 });
}, 120_000);

test("a directory of format 11 opens whole, and has format 12 only once it has a producer", async () => {
  const server = await startOn("format-11.tar.gz");
  let client = new Redis(server.port, { protocol: 2 });
  const ask = async (line: string) => `${await client.call(...(line.split(" ") as [string]))}`;
  await ask("CONFIG SET redis-compatibility 8");
  expect(await ask("XPENDING jobs g")).toBe("1,1-0,1-0,c,1");
  await ask(`XADD jobs ${FAR_MS}-0 a b`);
  expect(await ask("XINFO STREAM jobs")).toMatch(/^length,2,.*pids-tracked,0,/);
  await client.restore("copy", 0, await client.dumpBuffer("jobs"));
  expect(formatOf(server)).toBe(11);

  const id = await ask("XADD jobs IDMP p i * a b");
  expect(formatOf(server)).toBe(12);
  client.disconnect();
  await server.kill();
  await server.restart();
  client = new Redis(server.port, { protocol: 2 });
  expect(await ask("XADD jobs IDMP p i * a b")).toBe(id);
  client.disconnect();
  expect(await server.terminate()).toBe(0);
  expect(await runDkv(["check", server.directory])).toMatchObject({ exitCode: 0 });
}, 120_000);

test("a new directory is finalized from its start, also if it restarts before its first write", async () => {
  const server = await ManagedDkv.start();
  dkv = server;
  await server.kill();
  await server.restart();
  const client = new Redis(server.port, { protocol: 2 });
  expect(await client.info("dkv")).toContain(`data_format:${FORMAT_MAX}\r`);
  client.disconnect();
}, 120_000);
