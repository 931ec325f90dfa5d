/** Commands on time series in an AOF, which run as those of a followed server do; and the directives for new series. */
import { expect, test } from "bun:test";
import { askAll } from "../../support/dkv-cluster.ts";
import { encodeRequest } from "../../support/raw-connection.ts";
import { START_MS } from "./loading-server.ts";
import { modulePayload, plainChunk, plainHead, seriesValue } from "./series-bytes.ts";
import { imageOf, StartingNode } from "./starting-node.ts";

const wordsOf = (lines: string) => lines.split(/;\s+/).map((line) => line.split(" "));

/** Starts a node beside an AOF of `written`, and returns its replies to `asked`. */
async function afterAof(written: string, asked: string, flags = ""): Promise<string[]> {
  const image = imageOf({ "appendonly.aof": Buffer.concat(wordsOf(written).map(encodeRequest)) });
  const node = await new StartingNode(image, `--appendonly yes ${flags}`.trim().split(" ")).start();
  return (await askAll(node.port, wordsOf(asked)).finally(() => node.stop())).map(String);
}

test("commands without a time lose no sample and no increment", async () => {
  const written = "TS.ADD k * 1; TS.ADD k * 2; TS.MADD k * 3; TS.INCRBY k 4";
  expect(await afterAof(written, "TS.RANGE k - +")).toEqual([
    `${START_MS},1,${START_MS + 1},2,${START_MS + 2},7`,
  ]);
});

test("a duplicate within TS.MADD stops the load until the source's policy is given", async () => {
  const run = (flags = "") => afterAof("TS.ADD k 1 1; TS.MADD k 1 2", "TS.GET k", flags);
  await expect(run()).rejects.toThrow("set ts-duplicate-policy");
  expect(await run("--ts-duplicate-policy sum")).toEqual(["1,3"]);
  expect(await run("--ts-duplicate-policy block")).toEqual(["1,1"]);
});

test("NaN, the rules that count it and those of ts-compaction-policy come in", async () => {
  const written =
    "TS.ADD k 1 nan; TS.CREATE d; TS.CREATERULE k d AGGREGATION countNaN 10; TS.MADD k 2 NaN k 3 3 k 10 -nan";
  const asked = "TS.GET k; TS.GET d; TS.GET k_COUNTALL_10";
  expect(await afterAof(written, asked, "--ts-compaction-policy countall:10m:0m")).toEqual([
    "10,NaN",
    "0,1",
    "0,3",
  ]);
});

const UNHELD = [
  ["timestamp beyond", "TS.MADD k 9007199254740992 2 k 3 3"],
  ["timestamp beyond", "TS.ADD late 9007199254740992 1"],
  ["timestamp beyond", "TS.INCRBY k 1 TIMESTAMP 1700000000000000000"],
  ["aggregation dkv lacks", "TS.CREATERULE k d AGGREGATION median 10"],
  ["256 labels", `TS.CREATE wide LABELS${" a b".repeat(257)}`],
] as const;

test.each(UNHELD)("a command that dkv cannot hold is an obstacle: %s", async (reason, line) => {
  await expect(afterAof(line, "PING")).rejects.toThrow(new RegExp(`${reason}.*skip modules`, "s"));
});

test("import-skip modules leaves out these commands, and later ones that rest on them", async () => {
  const written = `TS.ADD k 1 1; TS.CREATE d; ${UNHELD.map(([, line]) => line).join("; ")}; TS.DELETERULE k d;
    TS.MADD wide 1 1 k 4 4; TS.ALTER wide RETENTION 1; TS.DEL late 0 1; TS.CREATERULE wide d AGGREGATION sum 1; TS.DELETERULE wide d`;
  expect(await afterAof(written, "TS.RANGE k - +; DBSIZE", "--import-skip modules")).toEqual([
    "1,1,3,3,4,4",
    "2",
  ]);
});

test("import-skip modules counts each write of a series that dkv refuses, and applies the rest once", async () => {
  const late = modulePayload(seriesValue(8, plainHead(), plainChunk([2 ** 60])));
  const commands = [
    ...wordsOf(
      "TS.ADD k 1 1; MULTI; INCR n; TS.ADD k 1 2; TS.MADD k 1 3 k 2 2 gone 1 1 k 9007199254740992 3",
    ),
    ["RESTORE", "late", "0", late],
    ...wordsOf(`EXEC; RENAME late other; TS.DEL gone 0 1; TS.CREATE odd CHUNK_SIZE 7; TS.INCRBY n 1; TS.ADD short;
      INCR n; SELECT 99; TS.ADD k 1 1`),
  ];
  const image = imageOf({ "appendonly.aof": Buffer.concat(commands.map(encodeRequest)) });
  const node = await new StartingNode(image, [
    "--appendonly",
    "yes",
    "--import-skip",
    "modules",
  ]).start();
  const replies = await askAll(node.port, wordsOf("GET n; TS.RANGE k - +")).finally(() =>
    node.stop(),
  );
  expect(replies.map(String)).toEqual(["2", "1,1,2,2"]);
  expect(node.warnings).toContain('"kind":"modules","count":11,');
  expect(node.warnings).toContain('key "gone": TS.MADD was refused');
});

test.each([
  ["SET s text; TS.ADD k 1 1; INCR s", "--import-skip modules"],
  ["TS.DEL gone 0 1", "--import-skip arrays"],
])("%s stops the load in spite of %s", async (lines, flags) => {
  await expect(afterAof(lines, "PING", flags)).rejects.toThrow("was refused");
});

test.each(["9007199254740992 NaN", "9007199254740992 1"])(
  "a feed without a filter, as that of REPLICAOF, stops at the sample %s of TS.MADD",
  async (sample) => {
    const asked = `FEED OPEN f; MULTI; TS.MADD k 1 1 k ${sample}; EXEC; TS.GET k`;
    const replies = await afterAof("TS.CREATE k", asked);
    expect(replies.slice(-2)).toEqual([expect.stringContaining("TSDB"), ""]);
  },
);

test("the directives are the defaults of new series, and the policy also counts for older ones", async () => {
  const [, created, , own, , old] = (
    await afterAof(
      "TS.ADD old 1 1",
      `CONFIG SET ts-duplicate-policy MAX ts-ignore-max-time-diff 3 ts-ignore-max-val-diff 0.5; TS.INCRBY new 1; TS.INFO new;
     TS.CREATE own RETENTION 0 ENCODING COMPRESSED; TS.INFO own; TS.ADD old 1 2; TS.GET old`,
      "--ts-retention-policy 99 --ts-encoding UNCOMPRESSED --ts-chunk-size-bytes 64",
    )
  ).slice(1);
  expect(created).toMatch(
    /Time,99,.*Size,64,chunkType,uncompressed,duplicatePolicy,max,.*Diff,3,.*Diff,0.5$/,
  );
  expect(own).toMatch(/Time,0,.*Size,64,chunkType,compressed/);
  expect(old).toBe("1,2");
});
