/** Time series at their edges, which the random model seldom or never reaches. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { DEFAULT_SHAPE, SAMPLE_TIME_MAX as MAX } from "../../../../src/base/record/series-shape.ts";
import type { SlotHash } from "../../../../src/base/slots/slot.ts";
import { Bucket } from "../../../../src/store/types/series/bucket.ts";
import { SeriesRules } from "../../../../src/store/types/series/rules.ts";
import { imageOf, StartingNode } from "../../../migration/load/starting-node.ts";
import { until } from "../../../support/dkv-cluster.ts";
import { askValue, RawConnection } from "../../../support/raw-connection.ts";
import { openStore } from "../../../support/store-parts.ts";
import { checkOf } from "../../door-support.ts";
import { memoryStoreOptions } from "../../memory-store.ts";

const node = new StartingNode(imageOf({}), ["--appendfsync", "no"]);
let client: RawConnection;

/** Returns the last reply as flat text. The others must be no errors. */
async function ask(...lines: string[]): Promise<string> {
  let reply = "";
  for (const line of lines) {
    expect(reply).not.toStartWith("-");
    reply = `${await askValue(client, ...line.split(" "))}`;
  }
  return reply;
}

const repeated = (length: number, wordsOf: (at: number) => string) =>
  Array.from({ length }, (_, at) => wordsOf(at)).join(" ");
const fill = (count: number) => `TS.MADD ${repeated(count, (at) => `s ${at} 1`)}`;
const storedBytes = async () => Number(/memoryUsage,(\d+)/.exec(await ask("TS.INFO s"))![1]);

beforeAll(async () => {
  client = await RawConnection.open((await node.start()).port);
});
beforeEach(() =>
  ask("FLUSHALL", "TS.CREATE s ENCODING UNCOMPRESSED DUPLICATE_POLICY LAST", "TS.CREATE d"),
);
afterAll(async () => {
  client.close();
  await node.stop();
  expect(checkOf(node.fileSystem).damage).toEqual([]);
});

test("IGNORE has no effect at a destination, until its source is gone", async () => {
  await ask(
    "TS.ALTER d DUPLICATE_POLICY LAST IGNORE 10 10",
    "TS.CREATERULE s d AGGREGATION sum 10",
  );
  expect(await ask("TS.MADD d 1 1 d 2 1")).toBe("1,2");
  expect(await ask("DEL s", "TS.ADD d 3 1")).toBe("2");
  expect(await ask("TS.MADD d 3 1 d 20 1")).toBe("2,20");
});

test("twa with LATEST has the open bucket as a neighbour beyond the range", async () => {
  await ask("TS.CREATERULE s d AGGREGATION sum 10", "TS.MADD s 0 0 s 10 10");
  expect(await ask("TS.RANGE d 0 8 LATEST AGGREGATION twa 4")).toBe("0,2");
});

test("the retention frees the room of old samples", async () => {
  await ask("TS.ALTER s RETENTION 1000", fill(5000));
  expect(await storedBytes()).toBeLessThan(11_000);
  await ask("TS.ALTER s RETENTION 10");
  await until("the pages are free", async () => (await storedBytes()) < 500);
});

test.each([
  ["TS.ALTER s RETENTION 0", "8,1,9,1"],
  ["TS.DEL s 9 9", "7,1,8,1"],
  ["TS.DEL s 8 8", "9,1"],
])("%s brings no sample back that the remaining ones have hidden", async (line, left) => {
  expect(await ask("TS.ALTER s RETENTION 1", fill(10), line, "TS.RANGE s - +")).toBe(left);
});

test("a series takes samples up to the edge of its retention", async () => {
  expect(await ask("TS.ALTER s RETENTION 5", "TS.MADD s 9 1 s 4 1 s 3 1")).toMatch(
    /^9,4,.*older than/,
  );
});

test("a rule brings no result back that the destination's retention has taken", async () => {
  await ask("TS.ALTER d RETENTION 10", "TS.CREATERULE s d AGGREGATION sum 10", fill(101));
  expect(await ask("TS.DEL s 1 99", "TS.RANGE d - +")).toBe("");
});

test("LATEST leaves out an open bucket that is not after the newest sample", async () => {
  await ask("TS.CREATERULE s d AGGREGATION sum 10", "TS.MADD s 10 1 d 10 7");
  expect(await ask("TS.GET d LATEST")).toBe("10,7");
});

test("RENAME of one destination to another ends the other's rule", async () => {
  await ask(
    "TS.CREATE e",
    "TS.CREATERULE s d AGGREGATION sum 10",
    "TS.CREATERULE s e AGGREGATION min 5",
  );
  expect(await ask("RENAME d e", fill(11), "TS.RANGE e - +")).toBe("0,10");
});

test("a link between two slots holds only without a slot hash", async () => {
  const { store } = await openStore(memoryStoreOptions());
  let sources: unknown[] = [];
  await store.runUnit(() => {
    const rulesOf = (key: string, hash?: SlotHash) => new SeriesRules(store.series, key, hash);
    rulesOf("s").change({ rules: [{ ...new Bucket(), destination: "d" }] });
    rulesOf("d").change({ source: "s" });
    sources = [undefined, store.slotHash].map((hash) => rulesOf("d", hash).linkedShape().source);
  });
  await store.close();
  expect(sources).toEqual(["s", undefined]);
});

test("a long removal frees its pages without a later command", async () => {
  const { store } = await openStore(memoryStoreOptions());
  const { series } = store;
  await store.runUnit(() => {
    series.at("s").reshape({ ...DEFAULT_SHAPE, isCompressed: false });
    for (let time = 0; time < 10_000; time++) series.samples.put(time, 1);
    series.save();
    series.at("s").remove(1, 9998);
    series.save();
    expect(series.byteLength).toBeGreaterThan(50_000);
  });
  for (let turn = 0; turn < 100; turn++) await store.nextTurn();
  await store.runUnit(() => void series.at("s"));
  expect(series.byteLength).toBeLessThan(500);
  await store.close();
});

test("a late sample computes a bucket of several steps again", async () => {
  await ask("TS.CREATERULE s d AGGREGATION sum 5000", fill(5001), "TS.ADD s 7 3");
  expect(await ask("TS.GET d")).toBe("0,5002");
});

test("RENAME to a name that is too long for a link changes nothing", async () => {
  await ask(fill(200), "TS.CREATERULE s d AGGREGATION sum 10");
  expect(await ask(`RENAME s ${"k".repeat(25_000)}`)).toContain("at most 24576 bytes");
  expect(await ask("DBSIZE")).toBe("2");
  expect(await ask("TS.MADD s 200 4 s 210 1", "TS.GET d")).toBe("200,4");
});

test("the last timestamp works in ranges, rules and removals", async () => {
  await ask(
    "TS.CREATERULE s d AGGREGATION count 10",
    `TS.MADD ${repeated(200, (at) => `s ${MAX - 199 + at} 1`)} s 0 1`,
  );
  expect(await ask(`TS.ADD s ${MAX} 2`, "TS.GET d LATEST")).toBe(`${MAX - 1},2`);
  expect(await ask(`TS.REVRANGE s - + AGGREGATION count ${MAX}`)).toBe(`${MAX},1,0,200`);
  expect(await ask(`TS.RANGE s ${MAX} + AGGREGATION sum ${MAX} BUCKETTIMESTAMP +`)).toBe(
    `${2 * MAX},2`,
  );
  expect(await ask("TS.DEL s 1 +", "TS.RANGE d - + LATEST")).toBe("0,1");
});

test("a range has a limit for empty buckets", async () => {
  const range = "TS.RANGE s - + AGGREGATION sum 1 EMPTY";
  expect((await ask("TS.MADD s 0 1 s 1000002 1", range)).slice(0, 99)).toContain(
    "at most 1000000 empty",
  );
  expect(await ask(`${range} COUNT 2`)).toBe("0,1,1,0");
});

test("equal values have a deviation near 0, and never NaN", async () => {
  await ask(`TS.MADD ${repeated(300, (at) => `s ${at} ${Math.floor(at / 3) / 10}`)}`);
  expect(await ask("TS.RANGE s - + AGGREGATION std.p 3")).toMatch(/^(\d+,(0|[\d.]+E-\d+),?){100}$/);
});

test("a root holds the most labels and rules beside a full tail", async () => {
  for (let at = 10; at < 74; at++)
    await ask(`TS.CREATE ${at}`, `TS.CREATERULE s ${at} AGGREGATION sum 100`);
  const labels = repeated(256, (at) => `${100 + at} ${"v".repeat(92 + (at % 2))}`);
  expect(await ask(`TS.ALTER s LABELS ${labels}v`)).toContain("at most 24576 bytes");
  expect(await ask(`TS.ALTER s LABELS ${labels}`, fill(128), "TS.ADD s 5 2", "TS.GET 73")).toBe(
    "0,101",
  );
});
