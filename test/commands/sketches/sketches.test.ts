/** The commands of sketches at one node. journeys.long.ts has the ways in and out. */
import { afterAll, beforeAll, beforeEach, expect, setDefaultTimeout, test } from "bun:test";
import { crc64 } from "../../../src/rdb/crc64.ts";
import { footerOf } from "../../../src/rdb/rdb-writer.ts";
import { playScript } from "../../golden/script-files.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { askLines, SKETCH_KEYS, SketchModel } from "../../model/sketch-model.ts";
import { SimRandom } from "../../sim/random.ts";
import { checkOf } from "../../store/door-support.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";

setDefaultTimeout(120_000);

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
/** A creation, an addition and a read. */
const SMALL = [
  ["CF.RESERVE k 4", "CF.INSERT k ITEMS a b c d e", "CF.COUNT k a"],
  ["CMS.INITBYDIM k 2 2", "CMS.INCRBY k a 1", "CMS.QUERY k a"],
  ["TOPK.RESERVE k 2 2 1 0.9", "TOPK.ADD k a", "TOPK.LIST k"],
  ["TDIGEST.CREATE k", "TDIGEST.ADD k 1 2", "TDIGEST.QUANTILE k 0 0.5 1"],
];
let dkv: StartingNode;
let client: RawConnection;
const ask = (line: string, ...more: string[]) => askValue(client, ...line.split(" "), ...more);
const items = (count: number) => Array.from({ length: count }, (_, at) => `${at}`);
const payloadOf = (body: Buffer) => Buffer.concat([body, footerOf(crc64(body))]).toString("latin1");

beforeAll(async () => {
  dkv = await new StartingNode(imageOf({})).start();
  client = await RawConnection.open(dkv.port);
});
beforeEach(() => ask("FLUSHALL"));
afterAll(async () => {
  client.close();
  await dkv.stop();
  expect(checkOf(dkv.fileSystem).damage).toEqual([]);
});

playScript("sketches/recorded.txt", { port: () => dkv.port, isOracle: false });

test.each([30, 130, 2000])(
  `sketches of width %d follow the model, also as copies, seed ${SEED}`,
  async (width) => {
    const model = new SketchModel(new SimRandom(SEED), width);
    for (let round = 0; round < 3; round++) {
      for (const count of [400, 1, 1, 2, 5, 30]) await model.write(dkv.port, count);
      await model.check(dkv.port);
      for (const key of SKETCH_KEYS) {
        const payload = `${await ask(`DUMP ${key}`)}`;
        expect(await ask(`RESTORE ${key} 0`, payload, "REPLACE")).toBe("OK");
        await askLines(dkv.port, `COPY ${key} c`, `RENAME c ${key}`);
        expect((await ask(`DUMP ${key}`)) === payload).toBe(true);
      }
    }
  },
);

test.each([false, true])(
  "a large filter is compacted over several commands; additions between: %p",
  async (adds) => {
    await askLines(dkv.port, "CF.RESERVE k 1000000 BUCKETSIZE 1", "CF.INSERT k ITEMS a a a");
    await ask("CF.INSERT k ITEMS", ...items(100));
    await askLines(dkv.port, "CF.DEL k a", "CF.COMPACT k");
    expect(await ask("CF.DEBUG k")).toContain("filters:2");
    if (adds) await ask("CF.INSERTNX k ITEMS", ...items(200));
    await askLines(dkv.port, "CF.DEL k a", "CF.DEL k a");
    expect(await ask("CF.DEBUG k")).toContain(adds ? "filters:2" : "filters:1");
    expect(await ask("CF.MEXISTS k", ...items(adds ? 200 : 100))).not.toContain(0);
  },
);

test("a chunk that is loaded during a compaction keeps its filter", async () => {
  await askLines(dkv.port, "CF.RESERVE k 1000000 BUCKETSIZE 1", "CF.INSERT k ITEMS a a a");
  await ask("CF.DEL k a");
  // The first byte of the second filter, which the compaction has passed.
  await askLines(dkv.port, `CF.LOADCHUNK k ${2 ** 20 + 2} x`, "CF.COMPACT k", "CF.COMPACT k");
  expect(await ask("CF.DEBUG k")).toContain("filters:2");
});

test("a body that is shorter or longer than its shape says is refused", async () => {
  await ask("CMS.INITBYDIM k 2 1");
  const body = Buffer.from(`${await ask("DUMP k")}`.slice(0, -10), "latin1");
  const widthAt = 11;
  expect(body[widthAt]).toBe(2);
  for (const width of [1, 3]) {
    body[widthAt] = width;
    expect(await ask("RESTORE other 0", payloadOf(body))).toBe("-ERR Bad data format");
  }
  expect(await ask("CF._LOAD k CMSk-TYPE 7 a")).toBe("OK");
  expect(await ask("CF._LOAD k CMSk-TYPE 7 ab")).toBe("-ERR received bad data");
});

test("a large merge keeps the expiry, and an overflow changes nothing", async () => {
  await askLines(dkv.port, "CMS.INITBYDIM k 200000 2", "EXPIRE k 100000");
  await ask("CMS.INCRBY k", ...items(6000).flatMap((item) => [item, "3"]));
  const counts = (await ask("CMS.QUERY k", ...items(6000))) as number[];
  expect(Math.min(...counts)).toBe(3);
  expect(await ask("CMS.MERGE k 2 k k WEIGHTS 3 -1")).toBe("OK");
  expect(await ask("CMS.MERGE k 1 k WEIGHTS 400000000")).toBe("-CMS: MERGE overflow");
  expect(await ask("CMS.QUERY k", ...items(6000))).toEqual(counts.map((count) => 2 * count));
  expect(await ask("TTL k")).toBeGreaterThan(0);
});

test("a digest answers for one sample, and for the widest range", async () => {
  await askLines(dkv.port, "TDIGEST.CREATE k COMPRESSION 1", "TDIGEST.ADD k 5");
  expect(await ask("TDIGEST.QUANTILE k 0 0.5 1")).toEqual(["5", "5", "5"]);
  await ask("TDIGEST.ADD k", ...items(50).flatMap(() => ["1.7e308", "-1.7e308"]));
  expect(Number(await ask("TDIGEST.QUANTILE k 0.3"))).toBeFinite();
});

test("a feed adds to a filter that has reached cf-max-expansions", async () => {
  await ask("CF.INSERT k CAPACITY 4 ITEMS", ...items(200));
  expect(await ask("CF.ADD k a")).toBe("-Maximum expansions reached");
  expect((await askLines(dkv.port, "FEED OPEN f", "CF.ADD k a", "FEED CLOSE f"))[1]).toBe(1);
});

test("a long key gets no sketch with too many parts, also if these are all zeros", async () => {
  const key = "k".repeat(60_000);
  expect(await ask(`CF.RESERVE ${key} 1000000`)).toContain("key is too long");
  await ask("CF.RESERVE k 1000000");
  expect(await ask(`COPY k ${key}`)).toContain("key is too long");
});

test("a size beyond a limit is refused with that limit", async () => {
  for (const line of [
    "CMS.INITBYDIM k 1 4097",
    "CMS.INITBYDIM k 1073741825 1",
    "CMS.INITBYPROB k 1e-300 0.5",
    "TOPK.RESERVE k 100001",
    "TDIGEST.CREATE k COMPRESSION 10001",
  ])
    expect(await ask(line)).toContain("at most");
  await ask("TOPK.RESERVE k 2");
  expect(await ask("TOPK.ADD k a", "x".repeat(65_537))).toContain("64 KiB");
  expect(await ask("TOPK.LIST k")).toEqual([]);
});

test.each(SMALL)(
  "after %s, RESTORE refuses each cut payload, and commands survive any changed byte",
  async (create, add, read) => {
    await askLines(dkv.port, create, add);
    const body = Buffer.from(`${await ask("DUMP k")}`.slice(0, -10), "latin1");
    const type = await ask("TYPE k");
    for (let at = 10; at < body.length; at++) {
      expect(await ask("RESTORE cut 0", payloadOf(body.subarray(0, at)))).toBe(
        "-ERR Bad data format",
      );
      const changed = payloadOf(Buffer.from(body).fill(body[at]! ^ 0x81, at, at + 1));
      await ask("RESTORE k 0", payloadOf(body), "REPLACE");
      expect(await ask("RESTORE k 0", changed, "REPLACE")).toMatch(/^OK|Bad data|too large/);
      await askLines(dkv.port, add, read);
      await ask(`CF._LOAD k ${type} ${at - 10}`, "\xff");
      for (const line of [add, read])
        expect(`${await ask(line)}`).not.toMatch(/^-ERR (?!this sketch is damaged)/);
    }
  },
);
