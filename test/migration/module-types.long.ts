/** JSON documents and Bloom filters are types like the others: in the generic commands, and on each way in and out. */

import { afterAll, beforeAll, beforeEach, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { crc64 } from "../../src/rdb/crc64.ts";
import { moduleIdOf } from "../../src/rdb/foreign-values.ts";
import { footerOf } from "../../src/rdb/rdb-writer.ts";
import { string } from "../commands/dump/old-encodings.ts";
import { ManagedDkv, runDkv } from "../support/managed-dkv.ts";
import { askValue, encodeRequest, nextValue, RawConnection } from "../support/raw-connection.ts";
import { expectEqual, runToolHere, verify } from "../support/verify.ts";
import { joined, keyOf, long, type Piece, rdbOf } from "./load/rdb-bytes.ts";
import { imageOf, StartingNode } from "./load/starting-node.ts";

setDefaultTimeout(120_000);

const LATER_MS = 4_000_000_000_000;
const SMALL = '{"b":1.0,"10":[18446744073709551615,null],"a":"x"}';
const ITEMS = Array.from({ length: 300 }, (_, at) => `item-${at}`);
/** The large values are too long for one RESTORE of an import, and for any one value of the target. */
const LARGE = JSON.stringify({ rows: ITEMS.map((name) => ({ name, text: name.repeat(130) })) });
const GROWTH = Buffer.from(
  JSON.stringify({
    none: null,
    'a "\\\0é': ["€\u0001😀\\".repeat(60_000), {}, []],
    members: Object.fromEntries(ITEMS.map((name) => [name.repeat(20), { none: null }])),
  }),
).toString("latin1");
const DEEP = "[".repeat(100) + "]".repeat(100);
const CHANGES = {
  document: "JSON.SET k $.new 1",
  "large-document": "JSON.SET k $.rows[7].name 1",
  filter: "BF.ADD k new",
  "large-filter": "BF.ADD k new",
};
const KEYS = Object.keys(CHANGES) as (keyof typeof CHANGES)[];

const root = mkdtempSync(join(tmpdir(), "dkv-modules-"));
const EXPORTED = join(root, "exported.rdb");
const source = ManagedDkv.prepare(["--maxmemory", "256mb"]);
const connections: RawConnection[] = [];
let target: StartingNode;

async function connect(port: number) {
  const connection = await RawConnection.open(port);
  connections.push(connection);
  const ask = (line: string, ...more: string[]) =>
    askValue(connection, ...line.split(" "), ...more);
  return Object.assign(ask, { next: () => nextValue(connection) });
}
let atSource: Awaited<ReturnType<typeof connect>>;
let atTarget: typeof atSource;

async function runImport(...words: string[]): Promise<string> {
  const { status, stdout, stderr } = await runToolHere([
    "import",
    ...words,
    "-p",
    `${target.port}`,
  ]);
  return `${status} ${stdout}${stderr}`;
}

function importBytes(name: string, bytes: Uint8Array): Promise<string> {
  writeFileSync(join(root, name), bytes);
  return runImport(join(root, name));
}

/** REQUIRES: the text has fewer than 64 bytes. */
const documentOf = (text: string): Piece => [
  long(0x45e25238df912c03n),
  5,
  text.length,
  Buffer.from(text),
  0,
];
const payloadOf = (body: Buffer) => joined([body, footerOf(crc64(body))]).toString("latin1");

beforeAll(async () => {
  await source.restart();
  target = await new StartingNode(imageOf({})).start();
  [atSource, atTarget] = await Promise.all([connect(source.port), connect(target.port)]);
  await atSource("JSON.MSET document $", SMALL, "large-document", "$", LARGE);
  await atSource("JSON.SET large-document $.growth", GROWTH);
  await atSource("JSON.SET large-document $.deep", DEEP);
  await atSource(`JSON.SET large-document $.deep${"[0]".repeat(99)}`, DEEP);
  await atSource("BF.MADD filter", ...ITEMS);
  await atSource("BF.INSERT large-filter CAPACITY 50 EXPANSION 20000 ITEMS", ...ITEMS);
  for (const key of KEYS) expect(await atSource(`PEXPIREAT ${key} ${LATER_MS}`)).toBe(1);
  await source.terminate();
  expect(await runDkv(["check", source.directory])).toMatchObject({ exitCode: 0 });
  const { exitCode, stdout, stderr } = await runDkv(["export", source.directory, EXPORTED]);
  expect(`${exitCode} ${stdout}${stderr}`).toMatch(/^0 .*JSON documents.*Bloom filters/s);
  await source.restart();
  atSource = await connect(source.port);
});
beforeEach(() => Promise.all([atTarget("FLUSHALL"), atSource("DEL k")]));
afterAll(async () => {
  for (const each of connections) each.close();
  await Promise.all([source.dispose(), target.stop()]);
  rmSync(root, { recursive: true });
});

test.each(KEYS)(
  "COPY, RENAME, MOVE and RESTORE keep a %s, and a change keeps its expiry",
  async (key) => {
    const payload = `${await atSource(`DUMP ${key}`)}`;
    for (const line of [`COPY ${key} c DB 1`, "SELECT 1", "RENAME c k", "MOVE k 0", "SELECT 0"])
      await atSource(line);
    expect((await atSource("DUMP k")) === payload).toBe(true);
    await atSource(CHANGES[key]);
    expect((await atSource("DUMP k")) === payload).toBe(false);
    expect(await atSource("PEXPIRETIME k")).toBe(LATER_MS);
    await atSource("RESTORE k 0", payload, "REPLACE");
    for (const name of ["k", key]) expect((await atSource(`DUMP ${name}`)) === payload).toBe(true);
    expect(await atSource("OBJECT ENCODING k")).toBe("raw");
    expect(await atSource("MEMORY USAGE k")).toBeGreaterThan(payload.length * 0.9);
    const type = `${await atSource("TYPE k")}`;
    expect(await atSource("SCAN 0 COUNT 99 MATCH k TYPE", type)).toEqual(["0", ["k"]]);
  },
);

test.each(KEYS)("a change of a %s breaks a WATCH and invalidates a cache", async (key) => {
  await atSource(`COPY ${key} k`);
  const other = await connect(source.port);
  const read = key.endsWith("filter") ? "BF.CARD k" : "JSON.TYPE k";
  for (const line of ["HELLO 3", "CLIENT TRACKING ON", read, "WATCH k"]) await other(line);
  await atSource(CHANGES[key]);
  expect(await other.next()).toEqual(["invalidate", ["k"]]);
  await other("MULTI");
  expect(await other("EXEC")).toBeNull();
});

test("only changes of documents have events, of the class d", async () => {
  const listener = await connect(target.port);
  await atTarget("CONFIG SET notify-keyspace-events Kd");
  await listener("PSUBSCRIBE *");
  for (const line of [
    "BF.ADD f x",
    "JSON.SET k $ [1]",
    "JSON.DEL k $.no",
    "JSON.ARRPOP k",
    "JSON.FORGET k",
  ])
    await atTarget(line);
  for (const event of ["json.set", "json.arrpop", "json.del"])
    expect(await listener.next()).toEqual(["pmessage", "*", "__keyspace@0__:k", event]);
});

test("rules name both categories, and the path of JSON.MGET is no key", async () => {
  await atTarget("ACL SETUSER u ~k* +@json +@bloom");
  expect(`${await atTarget("ACL LIST")}`).toEndWith("-@all +@json +@bloom");
  await atTarget("ACL SETUSER u -@write");
  for (const line of ["JSON.MGET k1 k2 $", "BF.EXISTS k x", "JSON.DEBUG MEMORY k"])
    expect(await atTarget(`ACL DRYRUN u ${line}`)).toBe("OK");
  for (const line of ["JSON.MGET k1 x $", "BF.ADD k x", "JSON.DEBUG MEMORY x", "JSON.DEL k"])
    expect(await atTarget(`ACL DRYRUN u ${line}`)).toContain("no permissions");
});

test("a server loads an exported file at its first start", async () => {
  const node = await new StartingNode(
    imageOf({ "dump.rdb": await Bun.file(EXPORTED).bytes() }),
  ).start();
  await expectEqual(source.port, node.port).finally(() => node.stop());
});

test.each(["a file", "a scan"])("dkv import copies both types from %s", async (way) => {
  const words = way === "a file" ? [EXPORTED] : [`redis://127.0.0.1:${source.port}`, "--scan"];
  expect(await runImport(...words)).toStartWith("0 ");
  await expectEqual(source.port, target.port);
  expect(await atTarget("JSON.GET document")).toBe(SMALL);
  expect(await atTarget("BF.MEXISTS large-filter", ...ITEMS)).not.toContain(0);
});

test("a path beyond the limit is an obstacle only in a document that is imported in parts", async () => {
  const name = "n".repeat(44_000);
  const nested = (value: string) => `${`{"${name}":`.repeat(3)}${value}}}}`;
  const fileOf = (text: string) =>
    rdbOf(
      "REDIS0010",
      keyOf(7, "k", [
        long(0x45e25238df912c03n),
        5,
        long(BigInt(text.length)),
        Buffer.from(text),
        0,
      ]),
    );
  expect(await importBytes("large.rdb", fileOf(nested(LARGE)))).toMatch(/^1 .*oversized/s);
  await atSource("JSON.SET k $", nested(`[${LARGE},${GROWTH}]`));
  expect(await runImport(`redis://127.0.0.1:${source.port}`, "--scan")).toMatch(/^1 .*oversized/s);
  await atTarget("FLUSHALL");
  expect(await importBytes("small.rdb", fileOf(nested("1")))).toStartWith("0 ");
});

test("dkv verify ignores the order of members, and finds one digit, one item and one bit", async () => {
  await runImport(EXPORTED);
  await atTarget("JSON.DEL document $.b");
  await atTarget("JSON.SET document $.b 1.0");
  await expectEqual(source.port, target.port);
  await atTarget('JSON.SET document $["10"][0] 18446744073709551614');
  await atTarget("JSON.DEL large-document $.rows[299]");
  await atTarget("BF.ADD filter new");
  await atTarget("BF.LOADCHUNK large-filter 900002", "\x01");
  const { status, stdout } = await verify(source.port, target.port);
  expect(status).toBe(1);
  for (const place of ['$["10"][0]', '$["rows"][299]', "number of items", "byte 900000"])
    expect(stdout).toContain(place);
});

test("an import passes Redis Stack's empty lists, runs its commands, and stops at a search index", async () => {
  const list = (name: string, ...entries: Piece[]) => [
    247,
    long(moduleIdOf(name, 1)),
    2,
    1,
    2,
    entries.length,
    entries,
    0,
  ];
  const indexed = rdbOf("REDIS0012", list("ft_index0", [5, string("products")]));
  expect(await importBytes("a.rdb", indexed)).toMatch(/^1 .*module ft_index0/s);
  const rdb = rdbOf(
    "REDIS0012",
    list("scdtype00"),
    list("ft_index0"),
    keyOf(7, "k", documentOf("[1]")),
  );
  const lines = [
    "JSON.ARRAPPEND k $ 2",
    "BF.RESERVE f 0.01 1 NONSCALING",
    "BF.ADD f x",
    "BF.ADD f y",
  ];
  const commands = lines.map((line) => encodeRequest(line.split(" ")));
  expect(await importBytes("a.aof", Buffer.concat([rdb, ...commands]))).toStartWith("0 ");
  expect([await atTarget("JSON.GET k"), await atTarget("BF.MEXISTS f x y")]).toEqual([
    "[1,2]",
    [1, 0],
  ]);
});

test("DUMP of a document has Redis's bytes, and RESTORE refuses bad JSON", async () => {
  expect(await atSource("DUMP document")).toBe(payloadOf(joined([7, documentOf(SMALL)])));
  expect(await atTarget("RESTORE k 0", payloadOf(joined([7, documentOf("[1,")])))).toStartWith("-");
  expect(await atTarget("EXISTS k")).toBe(0);
});

test("RESTORE refuses a filter that is cut anywhere, and survives any changed byte", async () => {
  await atTarget("BF.INSERT f CAPACITY 1 ITEMS x y");
  const body = Buffer.from(`${await atTarget("DUMP f")}`.slice(0, -10), "latin1");
  for (let at = 1; at < body.length; at++) {
    expect(await atTarget("RESTORE k 0", payloadOf(body.subarray(0, at)))).toBe(
      "-ERR Bad data format",
    );
    const changed = payloadOf(Buffer.from(body).fill(body[at]! ^ 0x81, at, at + 1));
    expect(await atTarget("RESTORE f 0", changed, "REPLACE")).toMatch(/^OK|Bad data|too large/);
    expect(await atTarget("BF.EXISTS f x")).toBeNumber();
  }
});
