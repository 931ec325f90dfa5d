/** Queries with enough rows to use columns. Each is asked twice: the first time fills the columns, and the second one reads them. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";

setDefaultTimeout(120_000);

const COUNT = 300;
const KINDS = ["a", "7", "07", "\0", "long".repeat(20), undefined];
let server: ManagedDkv;
let connection: RawConnection;

const ask = (line: string) =>
  askValue(connection, ...line.split(" ").map((word) => word.replaceAll("~", " ")));

async function askTwice(line: string): Promise<unknown[]> {
  const first = await ask(line);
  expect(await ask(line)).toEqual(first);
  return first as unknown[];
}

function put(index: string, at: number, kind: string | undefined, n: number | number[]) {
  if (index === "JSON") return ask(`JSON.SET JSON${at} $ ${JSON.stringify({ kind, n })}`);
  return ask(
    `HSET HASH${at} n ${n}${at % 7 === 0 ? ".0" : ""}${kind === undefined ? "" : ` kind ${kind}`}`,
  );
}

beforeAll(async () => {
  server = await ManagedDkv.start(["--appendfsync", "no", "--maxmemory", "256mb"]);
  connection = await RawConnection.open(server.port);
  await ask("FT.CREATE HASH SCHEMA kind TAG n NUMERIC");
  await ask("FT.CREATE JSON ON JSON SCHEMA $.kind AS kind TAG $.n AS n NUMERIC");
  for (const index of ["HASH", "JSON"])
    for (let at = 0; at < COUNT; at++) await put(index, at, KINDS[at % KINDS.length], at);
});
afterAll(() => server.dispose());

describe.each(["HASH", "JSON"])("An index on %s", (index) => {
  const sums = `FT.AGGREGATE ${index} * GROUPBY 1 @kind REDUCE SUM 1 @n AS sum`;
  const rows = KINDS.map((kind, at) => ["kind", kind ?? null, "sum", `${7350 + 50 * at}`]);

  test("gives the same groups from columns, and follows a write", async () => {
    expect(await askTwice(sums)).toEqual([6, ...rows]);
    await put(index, 6, "b", 1000);
    expect(await askTwice(sums)).toEqual([
      7,
      ["kind", "a", "sum", "7344"],
      ...rows.slice(1),
      ["kind", "b", "sum", "1000"],
    ]);
    await put(index, 6, "a", 6);
  });

  test.each([
    "GROUPBY 2 @kind @n",
    "GROUPBY 2 @n @kind REDUCE COUNT 0",
    "GROUPBY 0 REDUCE AVG 1 @n REDUCE SUM 1 @kind REDUCE COUNT 0",
    "GROUPBY 1 @__key",
    "GROUPBY 0 REDUCE MAX 1 @n REDUCE TOLIST 1 @kind DIALECT 3",
    "ADDSCORES GROUPBY 1 @__score",
  ])("gives for %s what it gives row by row", async (stages) => {
    const byRow = await ask(`FT.AGGREGATE ${index} * FILTER 1 ${stages}`);
    expect(byRow).toBeArray();
    expect(await askTwice(`FT.AGGREGATE ${index} * ${stages}`)).toEqual(byRow as unknown[]);
  });

  test("keeps groups apart that share their second value", async () => {
    const query = `FT.AGGREGATE ${index} @kind:{a}|@n:[200~299]`;
    const byRow = await ask(`${query} FILTER 1 GROUPBY 2 @n @kind`);
    expect(await askTwice(`${query} GROUPBY 2 @n @kind`)).toEqual(byRow as unknown[]);
  });

  test.each([
    ["(0~(299", 298],
    ["(-inf~(+inf", 300],
    ["(-0~299", 299],
    ["(+inf~+inf", 0],
  ])("counts the range [%s]", async (range, count) => {
    expect(await askTwice(`FT.SEARCH ${index} @n:[${range}] LIMIT 0 0`)).toEqual([count]);
  });
});

test("a range finds any number of an array, and a sort goes by the first", async () => {
  await put("JSON", 0, "a", [-5, 5000]);
  expect(await askTwice("FT.SEARCH JSON @n:[1~5000] LIMIT 0 0")).toEqual([300]);
  expect(await askTwice("FT.SEARCH JSON * SORTBY n DESC NOCONTENT LIMIT 0 1")).toEqual([
    300,
    "JSON299",
  ]);
});

test("INFO has the bytes of the columns", async () => {
  await ask("FT.AGGREGATE HASH * LOAD 1 n");
  expect(await ask("INFO dkv")).toMatch(/memory_search_caches:\d{4}/);
});

test("a hash is shown in RESP3 as its fields are", async () => {
  await ask("HELLO 3");
  expect(await ask("FT.SEARCH HASH @kind:{a}")).toEqual(
    await ask("FT.SEARCH HASH @kind:{a} RETURN 2 n kind"),
  );
});
