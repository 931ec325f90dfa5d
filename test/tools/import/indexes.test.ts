/** Search indexes in `import --scan` and `verify`. The source is a dkv, or replies in the forms of Redis. */
import { afterAll, beforeAll, beforeEach, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { toolEnvironment } from "../../../src/app/tool-environment.ts";
import { Obstacles } from "../../../src/rdb/obstacles.ts";
import type { ReplyValue } from "../../../src/tools/client/reply-value.ts";
import * as replyValues from "../../../src/tools/client/reply-value.ts";
import { ImportCounts, type ImportRequest } from "../../../src/tools/import/import-request.ts";
import type { CommandSink } from "../../../src/tools/import/rdb-copy.ts";
import { IndexCopier } from "../../../src/tools/import/scan/index-copier.ts";
import type { RemoteKeyspace } from "../../../src/tools/remote/remote-keyspace.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { RunningImport } from "../../support/running-import.ts";
import { StaticCluster } from "../../support/static-cluster.ts";
import { expectEqual, verify } from "../../support/verify.ts";

setDefaultTimeout(120_000);

const clusters: StaticCluster[] = [];
let source = 0;
let target = 0;
const ask = (port: number, ...lines: string[]) =>
  askAll(
    port,
    lines.map((line) => line.split(/\s+/)),
  );
const scan = (...flags: string[]) =>
  new RunningImport(`redis://127.0.0.1:${source}`, "-p", target, "--scan", ...flags);
const BOOKS = "FT.CREATE books PREFIX 1 b: SCHEMA title TEXT WEIGHT 0.1 SORTABLE";
const DOCS = `FT.CREATE docs ON JSON PREFIX 2 k: j: SCORE 0.5 STOPWORDS 0
  LANGUAGE german FILTER @__key!="j:0" SCORE_FIELD $.s SCHEMA $.t AS SORTABLE TAG SEPARATOR ; CASESENSITIVE
  $.v AS v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 5`;

beforeAll(async () => {
  while (clusters.length < 2)
    clusters.push(await StaticCluster.start({ sets: [1], mode: "plain" }));
  [source = 0, target = 0] = clusters.map(({ members }) => members[0]!.port);
});
beforeEach(async () => {
  await ask(target, "FLUSHALL");
  await ask(source, "FLUSHALL", BOOKS, DOCS, "FT.ALIASADD shelf books", "HSET b:1 title tides");
});
afterAll(() => Promise.all(clusters.map((cluster) => cluster.stop())));

test("import --scan creates indexes and aliases", async () => {
  expect(await scan().result()).toMatch(/^0: .*search index "docs"/s);
  expect((await verify(source, target)).stdout).toMatch(/^equal: .* 2 indexes;/);
  expect(await ask(target, "FT.SEARCH shelf tides NOCONTENT")).toEqual([[1, "b:1"]]);
  const definitionAt = async (port: number) =>
    `${await ask(port, "FT.INFO docs")}`.replace(/num_docs.*cursor_stats/, "");
  expect(await definitionAt(target)).toBe((await definitionAt(source)).replace("k:,j:", "j:,k:"));
});

test.each([[[]], [["--follow"]]])(
  "import --scan %j waits until its indexes are complete",
  async (flags) => {
    const fill = "for i = 2, 3000 do redis.call('HSET', 'b:' .. i, 'title', 'tides') end";
    await askAll(source, [["EVAL", fill, "0"]]);
    const running = scan(...flags);
    await running.says(flags.length === 0 ? "Imported" : "all keys are copied");
    expect(await ask(target, "FT.SEARCH books tides LIMIT 0 0")).toEqual([[3000]]);
    expect(await running.result("SIGINT")).toStartWith("0: ");
  },
);

test("import --scan keeps the producers of a stream that is too large for one payload", async () => {
  const entry = ["f", "x".repeat(100_000)];
  const adds = [..."abcdefg"].map((name) => ["XADD", "s", "IDMP", "p", name, "*", ...entry]);
  const ids = await askAll(source, adds);
  expect(await scan().result()).toStartWith("0: ");
  expect(await askAll(target, adds)).toEqual(ids);
});

test("import --scan refuses a dkv whose DUMP drops data", async () => {
  const { infoFields } = replyValues;
  using _ = spyOn(replyValues, "infoFields").mockImplementation((text) =>
    infoFields(text.replace(/dkv_version:.*/, "dkv_version:0.14.0")),
  );
  expect(await scan().result()).toMatch(/^1: .*is dkv 0.14.0/);
});

test.each(["--dry-run", "--skip=indexes"])(
  "%s names the indexes, and creates none",
  async (flag) => {
    expect(await scan(flag).result()).toMatch(/^0: .*"books"/s);
    expect(await ask(target, "FT._LIST")).toEqual([[]]);
  },
);

test("the cut-over repeats changes of indexes and aliases", async () => {
  await ask(source, "FT.CREATE gone SCHEMA a TAG", "FT.ALIASADD kept docs");
  const running = scan("--follow");
  await running.says("all keys are copied");
  await ask(
    source,
    "FT.DROPINDEX gone",
    "FT.ALTER books SCHEMA ADD year NUMERIC",
    "FT.DROPINDEX docs",
    "FT.CREATE docs SCHEMA a TAG",
    "FT.ALIASADD kept docs",
    "FT.ALIASUPDATE shelf docs",
  );
  expect(await running.result("SIGINT")).toStartWith("0: ");
  expect(await ask(target, "FT._LIST", "FT.ALIASLIST docs")).toEqual([
    ["books", "docs"],
    ["kept", "shelf"],
  ]);
  await expectEqual(source, target);
});

test.each([
  ["PING", /index "books": "ON HASH.* none in the target/],
  [BOOKS, /^different: alias "shelf": "books" in the source, none/],
  [BOOKS.replace("b:", "b"), /index "books": .*PREFIX 1 b SCORE/],
  [BOOKS.replace("0.1", "2"), /field "title": .*WEIGHT 2/],
  [`${BOOKS} year NUMERIC`, /field "year": none in the source/],
  [BOOKS.replace("SCHEMA", "SKIPINITIALSCAN SCHEMA"), /documents: 1 in the source, 0/],
])("verify finds the difference after %s", async (command, pattern) => {
  await ask(target, DOCS, "HSET b:1 title tides", command);
  expect(await verify(source, target)).toMatchObject({
    status: 1,
    stdout: expect.stringMatching(pattern),
  });
});

/** Returns the commands and notes for a Redis with one index of one field, or the obstacle. */
async function copyOf(field: string, others: Record<string, ReplyValue> = {}): Promise<string> {
  const definition = [
    "key_type",
    "HASH",
    "prefixes",
    ["p:"],
    "default_score",
    "1",
    "payload_field",
    "__payload",
  ];
  const attributes = [`identifier f attribute f type ${field}`.split(" ")];
  const replies: Record<string, ReplyValue> = {
    "FT._LIST": ["i"],
    "FT.INFO": [
      "index_options",
      ["NOHL"],
      "index_definition",
      definition,
      "attributes",
      attributes,
    ],
    ...others,
  };
  const node = {
    ask: async ([words]: string[][]) => [replies[words![0]!] ?? new Error("ERR unknown command")],
  };
  const lines: string[] = [];
  const request: Partial<ImportRequest> = {
    environment: toolEnvironment({ command: "dkv", variables: {}, random: Math.random }),
    obstacles: new Obstacles([]),
    counts: new ImportCounts(),
  };
  const sink: Partial<CommandSink> = { write: (_, words) => lines.push(words.join(" ")) };
  return await new IndexCopier(request as ImportRequest, sink as CommandSink)
    .copy({ nodes: [node] } as unknown as RemoteKeyspace)
    .then(() => [...lines, ...request.counts!.notes].join("\n"), String);
}

test("an index of Redis is copied with a warning about aliases, or is an obstacle by name", async () => {
  expect(await copyOf("TEXT WEIGHT 2 SORTABLE NOSTEM")).toMatch(
    /^FT._CREATEIFNX i ON HASH PREFIX 1 p: SCORE 1 SCHEMA f AS f TEXT WEIGHT 2 NOSTEM SORTABLE\n.*does not list the aliases/s,
  );
  expect(await copyOf("VECTOR")).toMatch(/^ObstacleError.*"i".*its field "f"/);
  expect(await copyOf("TAG later 1")).toMatch(/^ObstacleError.*its field "f"/);
  expect(await copyOf("GEOSHAPE coord_system FLAT")).toMatch(/^ObstacleError.*GEOSHAPE/);
  expect(await copyOf("TAG", { "FT.SYNDUMP": ["a", ["1"]] })).toMatch(/^ObstacleError.*synonyms/);
  expect(await copyOf("TAG", { "FT._LIST": new Error("NOPERM") })).toMatch(
    /^ObstacleError.*FT._LIST/,
  );
});
