/** A payload or a file has the oldest version that holds all of its values, at each `redis-compatibility`. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { type ExportOptions, exportRdb } from "../../../src/migration/export/rdb-export.ts";
import { type RdbFeature, REDIS_70 } from "../../../src/rdb/rdb-dialects.ts";
import { LoadingServer } from "../../migration/load/loading-server.ts";
import { until } from "../../support/dkv-cluster.ts";

const READ = "XADD k 1-0 f v; XGROUP CREATE k g 0; XREADGROUP GROUP g c STREAMS k >";
const STREAM = "XINFO STREAM k FULL";
/** Commands that make the key `k`, the one that shows it, its version, and the feature that asks for that. */
const VALUES: readonly [string, string, number, RdbFeature?][] = [
  ["HSET k a 1", "HGETALL k", 10],
  [READ, STREAM, 10],
  [`${READ}; XGROUP CREATE k h 0; XGROUP CREATECONSUMER k h idle`, STREAM, 11, "active-times"],
  [
    "HSET k a 1 b 2; HPEXPIREAT k 4000000000000 FIELDS 1 b",
    "HPEXPIRETIME k FIELDS 2 a b",
    12,
    "field-expiries",
  ],
  ["XADD k IDMP p i * f v", STREAM, 13, "producers"],
  [
    `${READ}; XADD k 2-0 f v; XREADGROUP GROUP g d STREAMS k >; XNACK k g FAIL IDS 1 1-0`,
    STREAM,
    14,
    "releases",
  ],
];
let dkv: LoadingServer;
let openCount = 0;

beforeAll(async () => {
  dkv = await LoadingServer.start();
});
afterAll(() => dkv.stop());

async function run(script: string): Promise<unknown> {
  let reply: unknown;
  for (const line of script.split("; ")) reply = await dkv.ask(...line.split(" "));
  return reply;
}

const at = (release: string, script: string) =>
  run(`CONFIG SET redis-compatibility ${release}; ${script}`);

const versionOf = (payload: unknown): number => `${payload}`.at(-10)!.charCodeAt(0);

async function exported(options: Partial<ExportOptions> = {}): Promise<Buffer> {
  const opened = { store: dkv.server.context.store, epoch: 0, lastIndex: 0, memoryBytes: 0 };
  const open = () => {
    openCount++;
    return Promise.resolve({ ...opened, check() {}, async close() {} });
  };
  const pieces: Buffer[] = [];
  await exportRdb([{ name: "a", bytes: 0, open }], {
    dialect: undefined,
    dropped: [],
    commandSpool: undefined,
    isFunctionsOnly: false,
    nowMs: dkv.clock.nowMs,
    write: async (bytes) => void pieces.push(Buffer.from(bytes)),
    onProgress() {},
    note() {},
    ...options,
  });
  return Buffer.concat(pieces);
}

test("a server reports Redis 8 by default", async () => {
  expect(await run("INFO server")).toContain("redis_version:8.");
});

for (const [script, shown, version, feature] of VALUES) {
  test.each(["7.0", "7.4", "8"])(`DUMP at %s keeps all of ${script}`, async (release) => {
    const expected = await at("8", `FLUSHALL; ${script}; ${shown}`);
    const payload = await at(release, "DUMP k");
    expect(versionOf(payload)).toBe(version);
    expect(await dkv.ask("RESTORE", "k", "0", `${payload}`, "REPLACE")).toBe("OK");
    expect(await at("8", shown)).toEqual(expected);
  });

  test(`an export keeps all of ${script}, or fails`, async () => {
    const expected = await at("8", `FLUSHALL; SELECT 2; SET other 1; ${script}; ${shown}`);
    const file = await exported();
    expect(file.toString("latin1", 0, 9)).toBe(`REDIS00${version}`);
    if (feature !== undefined)
      await expect(exported({ dialect: REDIS_70 })).rejects.toThrow('key "k" of database 2 has');
    if (feature !== undefined && feature !== "field-expiries")
      expect(`${await exported({ dropped: [feature] })}`).toStartWith("REDIS0010");
    await run("FLUSHALL");
    await dkv.load(file);
    expect(await run(shown)).toEqual(expected);
  });
}

test("finding the version opens the store once, and looks up no string and no small hash", async () => {
  await run("FLUSHALL; SELECT 0; MSET a 1 b 2; HSET c f 1; HSET d f 1");
  const lookUps = async (options: Partial<ExportOptions>) => {
    using findAny = spyOn(dkv.server.context.store, "findAny");
    openCount = 0;
    await exported(options);
    expect(openCount).toBe(1);
    return findAny.mock.calls.length;
  };
  expect(await lookUps({})).toBe(await lookUps({ dialect: REDIS_70 }));
});

test("a consumer that is made at 7.0 has one time, so Redis 7.0 takes its stream", async () => {
  const script = `FLUSHALL; ${READ}; XGROUP CREATECONSUMER k g idle; DUMP k`;
  expect(versionOf(await at("7.0", script))).toBe(10);
});

test("an export brings search indexes and their aliases to another dkv", async () => {
  await run(
    "FLUSHALL; SELECT 0; FT.CREATE i\xff SKIPINITIALSCAN SCHEMA t TAG; FT.ALIASADD a i\xff; HSET d t x",
  );
  const file = await exported();
  await run("FLUSHALL");
  await dkv.load(file);
  await until("it is found", async () => `${await run("FT.SEARCH a @t:{x} NOCONTENT")}` === "1,d");
});
