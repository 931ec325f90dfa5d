/**
 * Directories and a backup that released versions have made, and what each has.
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
 * ../backup/version-1/with-directory.json: the repository of dkv 0.4.0.
 */
import { expect } from "bun:test";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { Redis } from "ioredis";
import stored from "../backup/version-1/with-directory.json";
import { runCommand } from "../support/managed-dkv.ts";
import { runTool } from "../support/tool.ts";
import { FAR_MS, FIELDS, LONG_STRING, MEMBERS } from "./format-2-commands.ts";
import { LONG_MEMBER, NAMES } from "./format-3-commands.ts";
import { IN_LOG, IN_TABLES, vectorOf } from "./format-6-commands.ts";
import { ENTRY_IDS, FORMAT_7_COMMANDS } from "./format-7-commands.ts";

export interface OldData {
  readonly name: string;
  readonly format: number;
  /** A key in database 0. */
  readonly key: string;
  /** Fills an empty data directory. */
  unpack(directory: string): Promise<void>;
  /** Only reads. REQUIRES: the client speaks RESP2. */
  expectWhole(client: Redis): Promise<void>;
}

export const formatIn = (directory: string): number =>
  JSON.parse(readFileSync(join(directory, "IDENTITY"), "utf8")).format;

export const askOf = (client: Redis) => (line: string) =>
  client.call(...(line.split(" ") as [string]));

async function expectFormat1Keys(client: Redis): Promise<void> {
  expect((await client.keys("*")).sort()).toEqual([
    ...["a", "greeting", "large", "later", "long", "visits"],
  ]);
  expect(await client.mget("a", "greeting", "large", "later", "visits")).toEqual([
    ...["1", "hello there", "small", "soon", "42"],
  ]);
  expect(await client.pexpiretime("later")).toBe(FAR_MS);
  expect(await client.getrange("long", 99_998, -1)).toBe("\0z");
}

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

async function expectFormat4Keys(client: Redis): Promise<void> {
  await expectFormat3Keys(client);
  await client.select(1);
  expect(await askOf(client)("XPENDING jobs g - + 1")).toEqual([["1-0", "", -1, 1]]);
  await client.select(0);
}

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

/** Each line is a command, " => ", and its reply as text. */
const replying =
  (...lines: string[]) =>
  async (client: Redis): Promise<void> => {
    for (const line of lines) {
      const [command, reply] = line.split(" => ");
      expect(`${await askOf(client)(command!)}`, command).toBe(reply!);
    }
  };

function directoryOf(format: number, key: string, expectWhole: OldData["expectWhole"]): OldData {
  const unpack = async (directory: string) => {
    const unpacked = await runCommand([
      ...["tar", "--extract", "--gzip", "--strip-components=1"],
      ...["--file", join(import.meta.dir, `format-${format}.tar.gz`), "--directory", directory],
    ]);
    expect(unpacked).toEqual({ exitCode: 0, stdout: "", stderr: "" });
  };
  return { name: `a directory of format ${format}`, format, key, unpack, expectWhole };
}

async function restoreBackup(directory: string): Promise<void> {
  const backup = mkdtempSync(join(tmpdir(), "dkv-old-backup-"));
  try {
    for (const [name, text] of Object.entries(stored.backup)) {
      mkdirSync(dirname(join(backup, name)), { recursive: true });
      writeFileSync(join(backup, name), Buffer.from(text, "base64"));
    }
    const words = ["restore", backup, "--dir", directory, "--at", `${stored.momentMs}`];
    expect((await runTool(words)).stdout).toMatch(/^keys +3$/m);
  } finally {
    rmSync(backup, { recursive: true });
  }
}

const SAMPLES = Array.from({ length: 101 }, (_, at) => [399 + at, 399 + at]);

/** The directory of a format comes at that number less one. */
export const OLD_DATA: readonly OldData[] = [
  directoryOf(1, "long", expectFormat1Keys),
  directoryOf(2, "sorted set", expectFormat2Keys),
  directoryOf(3, "stream", expectFormat3Keys),
  directoryOf(4, "hash", expectFormat4Keys),
  directoryOf(5, "doc", replying('JSON.GET doc => {"n":1}', "BF.EXISTS filter x => 1")),
  directoryOf(6, "item:11", expectFormat6Keys),
  directoryOf(7, "stream", expectFormat7Keys),
  directoryOf(8, "twa", replying(`TS.RANGE s - + => ${SAMPLES}`, "EXISTS sum var.p twa => 3")),
  directoryOf(
    9,
    "long",
    replying(
      "TS.GET s => 1,NaN",
      `MGET short long => ${"a".padStart(10_000, "\0")},${"b".padStart(100_000, "\0")}`,
      `PEXPIRETIME short => ${FAR_MS}`,
    ),
  ),
  directoryOf(
    10,
    "edited",
    replying(
      `GET edited => ${"ab".padStart(1001, "\0")}`,
      `PEXPIRETIME edited => ${FAR_MS}`,
      "HGETALL hash => a,1",
    ),
  ),
  directoryOf(
    11,
    "jobs",
    replying("XRANGE jobs - + => 1-0,a,b", "XPENDING jobs g => 1,1-0,1-0,c,1"),
  ),
  {
    name: "a restored backup of dkv 0.4.0",
    format: 2,
    key: "list",
    unpack: restoreBackup,
    expectWhole: replying(
      "GET string => second",
      "HGETALL hash => field,value",
      "LRANGE list 0 -1 => a,b",
    ),
  },
];
