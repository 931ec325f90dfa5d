/** A dry run of loadRdb() beside the load itself, in a server with 2 MiB for large values and segments of 256 KiB. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { CopySurvey } from "../../../src/migration/load/copy-survey.ts";
import { loadRdb } from "../../../src/migration/load/load-rdb.ts";
import { MasterTarget } from "../../../src/migration/load/master-target.ts";
import { ImportReport } from "../../../src/rdb/import-report.ts";
import { Obstacles } from "../../../src/rdb/obstacles.ts";
import { length, string } from "../../commands/dump/old-encodings.ts";
import { partsOf } from "../../support/store-parts.ts";
import { contentsOf } from "./contents.ts";
import { LoadingServer } from "./loading-server.ts";
import { fileOf, keyOf, listpack, long, type Piece, rdbOf, time } from "./rdb-bytes.ts";
import { plainChunk, plainHead, seriesValue } from "./series-bytes.ts";

const MAGIC = "REDIS0014";
const LONG_KEY = "k".repeat(60_000);

let dkv: LoadingServer;

beforeAll(async () => {
  dkv = await LoadingServer.start();
});
afterAll(async () => {
  expect(await dkv.stop()).toEqual([]);
  expect(dkv.options.account.heldBytes).toBe(0);
});

const some = (count: number, item: (at: number) => Piece) =>
  Array.from({ length: count }, (_, at) => item(at));
const text = (at: number, bytes: number) => string(`${at}`.padEnd(bytes, "x"));
const list = (key: string, count: number, bytes: number) =>
  keyOf(
    1,
    key,
    length(count),
    some(count, (at) => text(at, bytes)),
  );
const set = (key: string, count: number, bytes: number) =>
  keyOf(
    2,
    key,
    length(count),
    some(count, (at) => text(at, bytes)),
  );
const hash = (key: string, count: number, bytes: number) =>
  keyOf(
    4,
    key,
    length(count),
    some(count, (at) => [text(at, 8), text(at, bytes)]),
  );
const sortedSet = (key: string, count: number, bytes: number) =>
  keyOf(
    5,
    key,
    length(count),
    some(count, (at) => [text(at, bytes), time(at)]),
  );
const library = (name: string, functionName: string, rest = ""): Piece => [
  245,
  string(`#!lua name=${name}\nredis.register_function('${functionName}', function() end)${rest}`),
];

/** Each entry has a node of its own, and `fieldCount` values of `bytes`. */
function stream(key: string, count: number, bytes: number, fieldCount = 1): Piece {
  const fields = new Array<string>(fieldCount).fill("f");
  const values = fields.map(() => "v".repeat(bytes));
  const node = listpack(1, 0, fieldCount, ...fields, 0, 2, 0, 0, ...values, 3 + fieldCount);
  const id = (ms: number) => string(Buffer.concat([long(ms).subarray(1), Buffer.alloc(8)]));
  const state = [length(count), length(count), 0, [1, 0], [0, 0], length(count), 0];
  return keyOf(
    21,
    key,
    length(count),
    some(count, (at) => [id(at + 1), node]),
    state,
  );
}

/** Keeps the data of the server. */
async function dryRun(bytes: Buffer) {
  const report = new ImportReport(new Obstacles([]));
  const survey = new CopySurvey();
  const server = dkv.server.context;
  await loadRdb({ server, file: fileOf(bytes), report, keepsExpired: true, survey });
  return { report, survey };
}

async function tableBytes(): Promise<number> {
  const { pipeline, segments, lsm } = partsOf(dkv.server.context.store);
  pipeline.endTurn();
  segments.flushAll();
  await segments.flush();
  await lsm.compactAll();
  return lsm.bytes;
}

const OLD = rdbOf(MAGIC, keyOf(0, "k", string("old")), library("a", "f"));

test.each<[string, Piece, string]>([
  ["a long value of a hash", hash("k", 1, (1 << 20) + 1), "a string of 1048577 bytes"],
  ["a string with a long key", keyOf(0, LONG_KEY, text(0, 1000)), ""],
  ["a hash with a long key", hash(LONG_KEY, 300, 30), "writes more than"],
  ["a stream with a long key", stream(LONG_KEY, 40, 800), "writes more than"],
  ["a short list with a long key", list(LONG_KEY, 3, 10), ""],
  ["long members", sortedSet("k", 3, 400_000), ""],
  ["long elements", list("k", 3, 400_000), ""],
  ["an entry beyond a unit", stream("k", 1, 4000, 100), "writes more than"],
  ["a repeated member", keyOf(2, "k", 2, string("a"), string("a")), "is malformed"],
  ["a malformed listpack", keyOf(20, "k", string("no listpack")), "is malformed"],
  ["a library that the server has", library("a", "f"), ""],
  ["a library that does not compile", library("b", "g", " end"), "Error compiling"],
  ["a function in two libraries", [library("b", "g"), library("c", "g")], "already exists"],
])("a dry run ends as the load does, and changes nothing: %s", async (_name, item, error) => {
  const bytes = rdbOf(MAGIC, item);
  const outcomeOf = (run: Promise<{ report: ImportReport }>) =>
    run.then(
      ({ report }) => report.lines(),
      ({ message }: Error) => message.replace(/ at offset \d+/, ""),
    );
  await dkv.load(OLD);
  const before = await contentsOf(dkv.connection);
  const dry = await outcomeOf(dryRun(bytes));
  expect(await contentsOf(dkv.connection)).toEqual(before);
  expect(await dkv.ask("FCALL", "f", "0")).toBeNull();
  expect(dry).toEqual(await outcomeOf(dkv.load(bytes)));
  if (error === "") expect(dry).toBeArray();
  else expect(dry).toContain(error);
});

test("a dry run refuses libraries that are too long together", async () => {
  const libraries = some(3, (at) => library(`b${at}`, `g${at}`, " ".repeat(800_000)));
  await expect(dryRun(rdbOf(MAGIC, libraries))).rejects.toThrow("all libraries together");
});

test.each<[string, () => Piece]>([
  ["short strings", () => some(5000, (at) => keyOf(0, `key:${at}`, text(at, 10)))],
  ["strings of 3 KB", () => some(200, (at) => keyOf(0, `key:${at}`, text(at, 3000)))],
  ["strings with long keys", () => some(100, (at) => keyOf(0, `${at}`.padEnd(5000), text(at, 9)))],
  ["large strings", () => some(3, (at) => keyOf(0, `key:${at}`, text(at, 500_000)))],
  ["small hashes", () => some(1000, (at) => hash(`key:${at}`, 8, 12))],
  ["middle hashes", () => some(50, (at) => hash(`key:${at}`, 300, 30))],
  ["a large hash", () => hash("k".repeat(100), 4000, 30)],
  ["a hash with long values", () => hash("key", 120, 2000)],
  ["a large set", () => set("key", 7000, 8)],
  ["a set with long members", () => set("key", 400, 600)],
  ["middle sorted sets", () => some(30, (at) => sortedSet(`key:${at}`, 500, 10))],
  ["a large sorted set", () => sortedSet("key", 5000, 16)],
  ["a large list", () => list("key", 20_000, 20)],
  ["a list with long elements", () => list("key", 1000, 600)],
  ["a stream", () => stream("key", 5000, 20, 3)],
  [
    "a time series",
    () => keyOf(7, "key", seriesValue(8, plainHead(), plainChunk([...new Array(20_000).keys()]))),
  ],
])("the estimate is somewhat above the tables: %s", async (_name, items) => {
  const bytes = rdbOf(MAGIC, items());
  const { peakBytes } = (await dryRun(bytes)).survey;
  await dkv.load(bytes);
  const ratio = peakBytes / (await tableBytes());
  expect(ratio).toBeWithin(1, 1.25);
});

test.each<[string, () => Piece]>([
  ["hash", () => hash("key", 4000, 500)],
  ["sorted set", () => sortedSet("key", 20_000, 16)],
])("the estimate has room for a %s that is sorted on disk", async (_name, item) => {
  const bytes = rdbOf(MAGIC, item());
  const { peakBytes } = (await dryRun(bytes)).survey;
  const { log } = dkv.server.context.store;
  const before = log.writtenBytes;
  await dkv.load(bytes);
  expect(peakBytes / (log.writtenBytes - before)).toBeWithin(1, 3);
});

test("a master's copy that the disk has no room for is refused, and the keys stay", async () => {
  const { server, fileSystem } = dkv;
  await dkv.load(OLD);
  await tableBytes();
  fileSystem.open("/copy.rdb", "create").write(rdbOf(MAGIC, list("k", 1000, 1000)), 0);
  using _ = spyOn(fileSystem, "freeBytes").mockReturnValue(1 << 20);
  const target = new MasterTarget(server, fileSystem, server.context.logger);
  const mark = { id: "a", offset: 0, database: 0 };
  const copy = { path: "/copy.rdb", bytes: 0, mark, signal: new AbortController().signal };
  await expect(target.replace(copy)).rejects.toThrow("the disk has room for 1.0 MiB");
  expect(target.isKeepingKeys).toBe(true);
  expect(await dkv.ask("GET", "k")).toBe("old");
});
