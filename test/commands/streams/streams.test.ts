/** Stream commands where a golden script would be too long: approximate trimming, limits, long replies, damaged payloads. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { crc64 } from "../../../src/rdb/crc64.ts";
import { FOOTER_BYTES } from "../../../src/rdb/rdb-reader.ts";
import { footerOf } from "../../../src/rdb/rdb-writer.ts";
import { exchange, isError } from "../../chaos/counters.ts";
import { SimRandom } from "../../sim/random.ts";
import { DKV } from "../../support/dkv-program.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";
import { type ServerProcess, START_TIMEOUT_MS, startServer } from "../../support/server-process.ts";

const FUZZ_RUNS = 20 * Number(process.env["DKV_FUZZ_RUNS"] ?? 40);
const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);

let server: ServerProcess;
let connection: RawConnection;
beforeAll(async () => {
  server = await startServer((port, dir) => [
    ...DKV,
    "--port",
    `${port}`,
    "--dir",
    dir,
    "--maxmemory",
    "256mb",
    "--appendfsync",
    "no",
  ]);
  connection = await RawConnection.open(server.port);
}, START_TIMEOUT_MS);
afterAll(() => server.stop());

const ask = (line: string, ...more: string[]) => askValue(connection, ...line.split(" "), ...more);
const add = (count: number, start: string, value = "v") =>
  exchange(
    connection,
    Array.from({ length: count }, (_, index) => [...start.split(" "), `${index + 1}`, "f", value]),
  );
const sealed = (body: Buffer) => Buffer.concat([body, footerOf(crc64(body))]).toString("latin1");
const bodyOf = async (key: string) =>
  Buffer.from(`${await ask(`DUMP ${key}`)}`, "latin1").subarray(0, -FOOTER_BYTES);

test("~ trims small entries by the hundred, and large ones one by one", async () => {
  await add(1000, "XADD small MAXLEN ~ 555");
  expect(await ask("XLEN small")).toBe(600);
  expect(await ask("XTRIM small MAXLEN ~ 0 LIMIT 250")).toBe(200);
  expect(await ask("XTRIM small MINID ~ 799")).toBe(100);
  await add(20, "XADD large MAXLEN ~ 3", "v".repeat(5000));
  expect(await ask("XLEN large")).toBe(3);
});

test("~ trims a short stream of mixed events exactly, once they may have filled a node", async () => {
  const lengths = [];
  for (let job = 0; job < 100; job++) {
    for (const event of ["added name test", "waiting", "completed returnvalue null prev active"])
      await ask(`XADD events MAXLEN ~ 20 * event ${event} jobId ${job}`);
    lengths.push(await ask("XLEN events"));
  }
  expect(lengths[9]).toBe(30);
  expect(new Set(lengths.slice(33))).toEqual(new Set([20]));
  // Each of these ends its page.
  await add(12, "XADD pages MAXLEN ~ 10", "v".repeat(1100));
  expect(await ask("XLEN pages")).toBe(10);
});

test("long replies are whole, and deliver each entry once", async () => {
  const value = "v".repeat(200);
  const entries = (await add(12_000, "XADD long", value)).map((id) => [id, ["f", value]]);
  expect(await ask("XRANGE long - +")).toEqual(entries);
  expect(await ask("XREVRANGE long (11000 7")).toEqual(entries.slice(6, 11_000).reverse());
  expect(await ask("XREAD COUNT 9000 STREAMS none long 0 5")).toEqual([
    ["long", entries.slice(5, 9005)],
  ]);
  await ask("XGROUP CREATE long g 0");
  expect(await ask("XREADGROUP GROUP g c STREAMS long >")).toEqual([["long", entries]]);
  expect(await ask("RESTORE restored-long 0", `${await ask("DUMP long")}`)).toBe("OK");
  expect(await ask("RENAME restored-long renamed")).toBe("OK");
  expect(await ask("XINFO STREAM renamed FULL COUNT 0")).toEqual(
    await ask("XINFO STREAM long FULL COUNT 0"),
  );
  expect(await ask("XREAD COUNT 5000 STREAMS long renamed 0 7")).toEqual([
    ["long", entries.slice(0, 5000)],
    ["renamed", entries.slice(7, 5007)],
  ]);
  expect(await ask("XPENDING renamed g")).toEqual([12_000, "1-0", "12000-0", [["c", "12000"]]]);
  expect(await ask("XTRIM renamed MAXLEN ~ 0")).toBe(9994);
});

test("an entry may be longer than a segment, and a name 2048 bytes", async () => {
  const value = "0123456".repeat(300_000);
  expect(await ask("XADD limits 1 f", value)).toBe("1-0");
  expect(await ask("XADD limits 2 f", value.repeat(9))).toBe("2-0");
  expect(await ask("XRANGE limits - 1")).toEqual([["1-0", ["f", value]]]);
  expect(await ask("XRANGE limits 2 +")).toEqual([["2-0", ["f", value.repeat(9)]]]);
  const name = "n".repeat(2048);
  expect(await ask(`XGROUP CREATE limits ${name} 0`)).toBe("OK");
  expect(await ask(`XGROUP CREATE limits ${name}n 0`)).toContain("at most 2048 bytes");
  expect(await ask(`XREADGROUP GROUP ${name} ${name}n STREAMS limits >`)).toContain(
    "at most 2048 bytes",
  );
  expect(await ask(`XGROUP DESTROY limits ${name}n`)).toBe(0);
});

test("RESTORE reads the form of Redis 6, which has no counters", async () => {
  await add(2, "XADD old");
  const entries = (await bodyOf("old")).subarray(1, -6);
  const oneGroup = Buffer.from("\x01\x01g\x01\0\0\0");
  expect(
    await ask("RESTORE restored 0", sealed(Buffer.concat([Buffer.of(15), entries, oneGroup]))),
  ).toBe("OK");
  expect(`${await ask("XINFO GROUPS restored")}`).toEndWith("1-0,entries-read,1,lag,1");
});

test("RESTORE refuses a damaged stream, or makes one that works", async () => {
  await add(3, "XADD sample");
  for (const line of [
    "XADD sample 9 a 1 b 2",
    "XGROUP CREATE sample g 0",
    "XREADGROUP GROUP g c STREAMS sample >",
    "XCLAIM sample g d 0 2",
  ])
    await ask(line);
  const sample = await bodyOf("sample");
  const random = new SimRandom(SEED);
  for (let run = 0; run < FUZZ_RUNS; run++) {
    const body = Buffer.from(sample);
    for (let left = random.between(1, 3); left > 0; left--)
      body[random.between(1, body.length - 1)] = random.pick([
        0,
        1,
        2,
        0x80,
        0x81,
        0xc3,
        0xff,
        random.below(256),
      ]);
    const uses = [
      "XINFO STREAM f FULL",
      "XAUTOCLAIM f g e 0 0",
      "XADD f MAXLEN 2 * f v",
      "DUMP f",
      "DEL f",
    ];
    const [restored, info] = await exchange(connection, [
      ["RESTORE", "f", "0", sealed(body)],
      ...uses.map((line) => line.split(" ")),
    ]);
    expect(`${restored} ${info}`, `seed ${SEED}`).toMatch(
      /^(OK length,|-ERR Bad data format -ERR no such key)/,
    );
  }
}, 3_600_000);

test("XREADGROUP without COUNT delivers a backlog in parts, and skips no entry", async () => {
  const count = 6000;
  const fill = `for i = 1, ${count} do redis.call('XADD', KEYS[1], i, 'f', 'v') end`;
  await ask("EVAL", fill, "1", "backlog");
  await ask("XGROUP CREATE backlog g 0");
  // A long name makes each pending entry long.
  const read = `XREADGROUP GROUP g ${"c".repeat(2000)} STREAMS backlog >`;
  const parts: string[][] = [];
  for (let reply = await ask(read); reply !== null; reply = await ask(read))
    parts.push((reply as [string, [string][]][])[0]![1].map(([id]) => id));
  expect(parts.length).toBeGreaterThan(1);
  expect(parts.flat()).toEqual(Array.from({ length: count }, (_, at) => `${at + 1}-0`));
});

test("ACKED passes thousands of pending entries, and DELREF takes them along", async () => {
  const count = 6000;
  const fill = `for i = 1, ${count} do redis.call('XADD', KEYS[1], i, 'f', 'v') end`;
  await ask("EVAL", fill, "1", "acked");
  await ask("XGROUP CREATE acked g 0");
  await ask("XREADGROUP GROUP g c STREAMS acked >");
  await ask("XGROUP SETID acked g +");
  const all = Array.from({ length: count }, (_, at) => at + 1);
  const isAcked = (ms: number) => ms % 100 === 0 || (ms > 5000 && ms < 5900);
  const acked = all.filter(isAcked);
  const left = async () =>
    ((await ask("XRANGE acked - +")) as [string][]).map(([id]) => Number.parseInt(id, 10));
  await ask(`XACK acked g ${acked.join(" ")}`);
  expect(await ask("XTRIM acked MINID 4950 ACKED")).toBe(49);
  // The job sees an entry of the transaction, and the new entry of its own XADD goes, too.
  const replies = await exchange(connection, [
    ["MULTI"],
    ["XADD", "acked", "7000", "f", "v"],
    ["XTRIM", "acked", "MAXLEN", `${count - 49 + 1 - 10}`, "ACKED"],
    ["EXEC"],
  ]);
  expect(replies.at(-1)).toEqual(["7000-0", 10]);
  expect(await ask("XADD acked ACKED MAXLEN 0 7001 f v")).toBe("7001-0");
  expect(await left()).toEqual(all.filter((ms) => !isAcked(ms)));
  expect(await ask("XTRIM acked MAXLEN 1 DELREF")).toBe(count - acked.length - 1);
  expect(await ask("XPENDING acked g")).toEqual([1, "5999-0", "5999-0", [["c", "1"]]]);
});

test("a feed's commands are taken as their source means them", async () => {
  const feed = await RawConnection.open(server.port);
  const claim = (id: string, end: string) =>
    `XCLAIM fed g c 0 ${id} TIME 4000000000000 RETRYCOUNT 1 ${end}`;
  const lines = [
    "FEED OPEN source",
    "XADD fed IDMP p i 1-0 f v",
    "XADD fed IDMP p i * f v",
    "XADD fed KEEPREF MAXLEN = 2 LIMIT 100 IDMPAUTO p 5-0 f v",
    "XCFGSET fed IDMP-DURATION 10",
    "XIDMPRECORD fed p i 1-0",
    `XIDMPRECORD fed p ${"i".repeat(2000)} 1-0`,
    `XIDMPRECORD fed p ${"i".repeat(2 << 20)} 1-0`,
    "XGROUP CREATE fed g 0 ENTRIESREAD 0",
    claim("1-0", "FORCE JUSTID LASTID 1-0"),
    claim("2-0", "FORCE JUSTID LASTID 1-0"),
    claim("3-0", "JUSTID FORCE"),
    "XNACK fed g FAIL IDS 1 4-0 RETRYCOUNT 7 FORCE",
    "FEED CLOSE source",
  ];
  const replies = await exchange(
    feed,
    lines.map((line) => line.split(" ")),
  );
  feed.close();
  const tooLong = expect.stringContaining("at most 2000 bytes together");
  expect(replies.filter(isError)).toEqual([tooLong, tooLong]);
  expect(await ask("XLEN fed")).toBe(2);
  expect(`${await ask("XINFO GROUPS fed")}`).toEndWith("1-0,entries-read,1,lag,1");
  expect(`${await ask("XINFO STREAM fed FULL")}`).toContain(
    "pending,1-0,c,4000000000000,1,3-0,c,4000000000000,1,4-0,,0,7,consumers",
  );
  expect(`${await ask("XINFO STREAM fed")}`).toMatch(/idmp-duration,10,.*iids-added,3,/);
});
