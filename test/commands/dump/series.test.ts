/** DUMP and RESTORE of time series. migration/series.long.ts has the tools. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { Aggregation } from "../../../src/base/record/series-shape.ts";
import { RdbReader } from "../../../src/rdb/rdb-reader.ts";
import { RdbWriter } from "../../../src/rdb/rdb-writer.ts";
import {
  readPackedChunk,
  type SampleList,
  writePackedChunk,
} from "../../../src/rdb/series/series-chunks.ts";
import { LoadingServer } from "../../migration/load/loading-server.ts";
import { keyOf, moduleItem, type Piece, rdbOf } from "../../migration/load/rdb-bytes.ts";
import {
  modulePayload,
  plainChunk,
  plainHead,
  seriesValue,
} from "../../migration/load/series-bytes.ts";
import { seededRandom } from "../../support/crash-states.ts";

const NAMES = Object.keys(Aggregation);
const CHUNK = plainChunk([12, 14]);
let dkv: LoadingServer;

const ask = async (line: string, ...more: string[]) =>
  `${await dkv.ask(...line.split(" "), ...more)}`;
const restore = (key: string, value: Piece) =>
  ask(`RESTORE ${key} 0`, modulePayload(value), "REPLACE");
const withRules = (...rules: string[]) => seriesValue(8, plainHead(...rules), CHUNK);

beforeAll(async () => {
  dkv = await LoadingServer.start();
});
beforeEach(() => ask("FLUSHALL"));
afterAll(async () => expect(await dkv.stop()).toEqual([]));

function packed(samples: SampleList): RdbReader {
  const writer = new RdbWriter(undefined, Infinity);
  writePackedChunk(writer, samples);
  return new RdbReader(writer.bytes, () => undefined);
}

/** Gives the series `k` a rule of each aggregation, whose name is that of its destination. */
async function createRules(settings: string): Promise<void> {
  await ask(`TS.CREATE k ${settings}`);
  for (const name of NAMES) {
    await ask(`TS.CREATE ${name}`);
    expect(await ask(`TS.CREATERULE k ${name} AGGREGATION ${name} 100 30`)).toBe("OK");
  }
}

test("a compressed chunk has the bytes that Redis Stack 7.4 has saved for the same samples", () => {
  const numbers = Array.from({ length: 2021 }, (_, at) => at + 1);
  const reader = packed({
    times: numbers.map((n) => 1000 * n + ((n * n) % 7)),
    values: numbers.map((n) => (n % 97) / 4),
  });
  expect(Array.from({ length: 10 }, () => reader.byte() && reader.uint64()).join(" ")).toBe(
    "4096 2021 32767 4598175219545276416 1001 2021004 1002 4626393085960519680 13 46",
  );
  expect(Bun.hash.crc32(reader.bytes.subarray(-4096))).toBe(1175150242);
});

test("a compressed chunk keeps steps and values of any width (seed 1)", () => {
  const random = seededRandom(1);
  const odd = [0, -0, 5e-324, -5e-324, 1, 1 + 2 ** -52, 1 + 2 ** -20, Infinity, Number.NaN];
  const samples: SampleList = { times: [0], values: [0] };
  for (let bits = 0; bits < 48; bits++)
    for (const step of [0, 1, 2].flatMap((more) => [2 ** bits + more, 1])) {
      samples.times.push(samples.times.at(-1)! + step);
      samples.values.push(odd[Math.floor(random() * 14)] ?? random());
    }
  samples.times.push(Number.MAX_SAFE_INTEGER - 1, Number.MAX_SAFE_INTEGER);
  samples.values.push(1, 1);
  const chunk = readPackedChunk(packed(samples));
  const read: SampleList = { times: [], values: [] };
  for (let at = 0; at < chunk.count; at++) chunk.next(read);
  expect(read).toEqual(samples);
});

test.each(["COMPRESSED", "UNCOMPRESSED"])(
  "a %s series and its rules continue after each RESTORE as without it",
  async (encoding) => {
    const keys = ["k", ...NAMES];
    async function run(isRestored: boolean): Promise<string[]> {
      await ask("FLUSHALL");
      await createRules(
        `ENCODING ${encoding} CHUNK_SIZE 48 RETENTION 60 DUPLICATE_POLICY MAX IGNORE 1 0.5 LABELS a 1`,
      );
      for (const time of [3, 20, 40, 90, 100, 120, 125, 129, 250]) {
        for (const key of isRestored ? keys : [])
          expect(await ask(`RESTORE ${key} 0`, await ask(`DUMP ${key}`), "REPLACE")).toBe("OK");
        await ask(`TS.ADD k ${time} ${time === 100 ? "nan" : (time % 7) - 3.1}`);
      }
      const seen = [
        await ask("TS.QUERYINDEX a=1"),
        (await ask("TS.INFO k")).replace(/Usage,\d+/, ""),
      ];
      for (const key of keys) seen.push(await ask(`TS.RANGE ${key} - + LATEST`));
      return seen;
    }
    const expected = await run(false);
    expect(expected).toContain("0,2,30,5,230,1");
    expect(await run(true)).toEqual(expected);
  },
);

test.each<[number, string, string]>([
  [2, "0 0 1 d 10 4 10 26.0 2.0", "10,13"],
  [2, "0 0 1 d 10 6 10 12.0", "10,12"],
  [3, "0 0 0 1 d 10 3 10 26.0 0", "10,26"],
  [4, "0 0 0 1 d 10 4 10 13.0 2.0 1", "10,13"],
  [5, "0 0 0 1 d 10 8 10 14.0 12.0 ~", "10,2"],
  [6, "0 0 0 1 d 10 1 5 11 2.0 0", "11,2"],
  [6, "0 0 0 1 d 10 0 1 10 14.0 12.0", "10,12"],
  [7, "0 0 0 1 d 10 0 7 10 14.0", "10,14"],
  [8, "0 0 0 0.0 0 1 d 10 0 11 10 26.0 340.0 2", "10,1"],
  [8, "0 0 0 0.0 0 1 d 10 0 13 10 26.0 14 14.0 10 20 12 14 1 2 0", "10,16"],
  [8, "0 0 0 0.0 0 1 d 10 0 3 -1 0.0", ""],
  [9, "0 0 0 0.0 0 1 d 10 0 3 10 1 26.0", "10,26"],
  [9, "0 0 0 0.0 0 1 d 10 0 14 10 1 3.0", "10,3"],
  [9, "0 0 0 0.0 0 1 d 10 0 15 10 1 2.0", "10,2"],
  [9, "0 0 0 0.0 0 1 d 10 0 3 10 0 0.0", ""],
])("RESTORE reads the rule of version %d in %s", async (version, rest, result) => {
  expect(await restore("k", seriesValue(version, `k 0 4096 1 14 14.0 2 ${rest}`, CHUNK))).toBe(
    "OK",
  );
  expect(await restore("d", seriesValue(8, "d 0 4096 2 0 0.0 0 0 1 k 0 0.0 0 0"))).toBe("OK");
  await ask("TS.ADD k 30 30");
  expect([await ask("TS.RANGE k - +"), await ask("TS.RANGE d - +")]).toEqual([
    "12,12,14,14,30,30",
    result,
  ]);
});

test("NaN comes in by RESTORE and from a file", async () => {
  const value = seriesValue(
    9,
    plainHead(),
    plainChunk([1], () => Number.NaN),
  );
  await dkv.load(rdbOf("REDIS0012", keyOf(7, "loaded", value)));
  await restore("k", value);
  expect([await ask("TS.GET k"), await ask("TS.GET loaded")]).toEqual(["1,NaN", "1,NaN"]);
});

test.each([0, 1])("RESTORE reads the single samples of version %d", async (version) => {
  const head = `k 0 360 ${version === 1 ? 0 : ""} 1 a b 0`;
  await restore("k", seriesValue(version, head, ["5", "1.5"].map(moduleItem)));
  expect(await ask("TS.MGET FILTER a=b")).toBe("k,,5,1.5");
});

test.each<[string, Piece, string]>([
  ["a late sample", seriesValue(8, plainHead(), CHUNK, plainChunk([2 ** 53])), "timestamp beyond"],
  ["a later aggregation", withRules("d 10 0 16 10 1.0"), "aggregation dkv lacks"],
  [
    "many rules",
    withRules(...Array.from({ length: 65 }, (_, at) => `d${at} 1 0 3 -1 0.0`)),
    "64 rules",
  ],
  ["many labels", seriesValue(7, `k 0 48 1 0 0.0 0 0 0 400 ${"a b ".repeat(400)} 0`), "256 labels"],
  ["a long key in a rule", withRules(`${"d".repeat(70_000)} 1 0 3 -1 0.0`), "bytes together"],
  ["a source and a rule", seriesValue(7, "k 0 48 1 0 0.0 0 0 1 s 0 1 d 1 0 3 -1 0.0"), "both"],
  ["an unknown policy", seriesValue(7, "k 0 48 1 0 0.0 0 7 0 0 0"), ""],
  ["a repeated time", seriesValue(8, plainHead(), CHUNK, plainChunk([14])), ""],
  ["a repeated rule", withRules("d 1 0 3 -1 0.0", "d 1 0 3 -1 0.0"), ""],
  ["buckets without length", withRules("d 0 0 3 -1 0.0"), ""],
  ["an open bucket before the last sample", withRules("d 10 0 3 0 1.0"), ""],
  ["half a sample in a bucket", withRules("d 10 0 5 10 1.5"), ""],
  ["an area outside its bucket", withRules("d 10 0 13 10 1.0 14 1.0 10 20 9 14 0 2 0"), ""],
])(
  "a series with %s fails alone in a transaction, and is an obstacle in a file",
  async (_name, value, reason) => {
    await ask("MULTI");
    await ask("SET k old");
    await restore("k", value);
    expect(await ask("EXEC")).toMatch(new RegExp(`^OK,-ERR .*${reason || "Bad data format"}`));
    expect(await ask("GET k")).toBe("old");
    const file = rdbOf("REDIS0012", keyOf(7, "k", value), keyOf(7, "sound", withRules()));
    await expect(dkv.load(file)).rejects.toThrow(reason || "malformed");
    const { report } = await dkv.load(file, { skipped: ["modules"] });
    expect([report.obstacles.skippedKeys, await ask("KEYS *")]).toEqual([
      "1 (time series: 1)",
      "sound",
    ]);
  },
);

test("a damaged payload changes nothing, or gives a sound series (seed 2)", async () => {
  const random = seededRandom(2);
  const below = (end: number) => Math.floor(random() * end);
  await createRules("CHUNK_SIZE 128 LABELS a b");
  await ask("TS.CREATE plain UNCOMPRESSED");
  for (let time = 1; time < 70; time++)
    await ask(`TS.MADD k ${time * time} ${time / 4} plain ${time % 9} 1`);
  const bodies = [await ask("DUMP k"), await ask("DUMP plain")];
  const counts = { taken: 0, refused: 0 };
  for (let round = 0; round < 600; round++) {
    const body = Buffer.from(bodies[Number(round % 4 === 0)]!.slice(1, -10), "latin1");
    for (let left = 1 + below(2); left > 0; left--)
      body[below(body.length)]! ^= below(2) ? 1 << below(8) : below(256);
    const key = `k${round}`;
    const reply = await restore(key, round % 9 === 0 ? body.subarray(0, below(body.length)) : body);
    expect(reply, key).toMatch(/^(OK|-ERR Bad data format|-ERR dkv cannot hold)/);
    expect(await ask(`EXISTS ${key}`), key).toBe(reply === "OK" ? "1" : "0");
    counts[reply === "OK" ? "taken" : "refused"]++;
    if (reply !== "OK") continue;
    expect(await ask(`TS.ADD ${key} ${2 ** 53 - 1} 1`), key).toMatch(/^\d+$/);
    expect(await ask("RESTORE again 0", await ask(`DUMP ${key}`), "REPLACE"), key).toBe("OK");
  }
  expect(Math.min(counts.taken, counts.refused)).toBeGreaterThan(100);
  expect(await dkv.stop()).toEqual([]);
  dkv = await LoadingServer.start();
});
