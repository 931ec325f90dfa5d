/** The rows that queries find, their values and their order, and the documents that an index leaves out. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { askValue, nextValue, RawConnection } from "../../support/raw-connection.ts";

setDefaultTimeout(120_000);

let server: ManagedDkv;
let connection: RawConnection;

function ask(line: string) {
  connection.send(Buffer.from(`${line}\r\n`));
  return nextValue(connection);
}

/** Returns the last value of each row. */
async function column(query: string): Promise<unknown> {
  const reply = await ask(`FT.AGGREGATE ${query}`);
  return Array.isArray(reply) ? reply.slice(1).map((row) => (row as unknown[]).at(-1)) : reply;
}

async function errorsOf(index: string): Promise<unknown[]> {
  const info = (await ask(`FT.INFO ${index}`)) as unknown[];
  return (info[info.indexOf("Index Errors") + 1] as unknown[]).filter((_, at) => at % 2 === 1);
}

beforeAll(async () => {
  server = await ManagedDkv.start(["--appendfsync", "no", "--maxmemory", "256mb"]);
  connection = await RawConnection.open(server.port);
  for (const line of [
    "FT.CREATE h PREFIX 1 h SCHEMA text TEXT mail TAG level TAG city TAG SORTABLE city AS raw TAG SORTABLE UNF day NUMERIC",
    "HSET h3 text 'garden hose' mail x@y.org level basic city Oslo day 3",
    "HSET h1 text willing mail dom\\user level basic city oslo day 1",
    "HSET h2 text chair level gold city OSLO day 2",
    "FT.CREATE j ON JSON PREFIX 1 j SCHEMA $.price AS price NUMERIC $.brand AS brand TAG SORTABLE $.sold AS sold TAG $.tags[*] AS tags TAG",
    `JSON.SET j1 $ '{"price":500,"brand":"Acme","sold":true,"stock":9.5,"tags":["x","y"],"id":9007199254740993}'`,
    `JSON.SET j2 $ '{"price":20,"sold":false,"stock":100,"id":9007199254740992}'`,
    `JSON.SET j3 $ '{"price":null,"brand":null,"sold":false,"stock":10,"id":"null"}'`,
    "FT.CREATE n PREFIX 1 n SCHEMA n NUMERIC",
    ...Array.from({ length: 14 }, (_, n) => `HSET n${n} n ${n}`),
  ])
    expect(`${await ask(line)}`).toMatch(/^(OK|\d)$/);
});
afterAll(() => server.dispose());

test.each([
  ["@level:{gold} will", "", "h2"],
  ["@level:{basic} @text:$p", "Will", ""],
  ["@level:{gold} @text:$p", "?", ""],
  ['@level:{gold} @text:("IT")', "", ""],
  ['@level:{gold} ("?" | $p)', "no", ""],
  ['-@text:"IT" -$p', "no", "h3,h1,h2"],
  ['chair | "it is"', "", "h2"],
  ['"Gard"*', "", "h3"],
  ['*"arde"*', "", "h3"],
  ["*'air'", "", "h2"],
  ["garden=hose", "", "h3"],
  ["@mail:{$p}", "x\\@y\\.org", "h3"],
  ["@mail:{$p}", "dom\\user", "h1"],
  ["~@level:{gold}", "", "h2,h1,h3"],
  ["~@day:[2 2]", "", "h2,h1,h3"],
  ["@level:{basic}=>{$weight:9} | @level:{gold}", "", "h1,h3,h2"],
  ["@level:{basic}=>{$weight:0.5} | @level:{gold}", "", "h2,h1,h3"],
])("the query %s with the parameter '%s' finds '%s'", async (query, value, keys) => {
  const options = ["NOCONTENT", "DIALECT", "2", "PARAMS", "2", "p", value];
  const reply = (await askValue(connection, "FT.SEARCH", "h", query, ...options)) as string[];
  expect(`${reply.slice(1)}`).toBe(keys);
});

test.each([
  ["LIMIT 0 2 SORTBY 2 @n DESC", "13,12"],
  ["LIMIT 11 20 LOAD 1 @n SORTBY 2 @n DESC", "2,1,0"],
  ["SORTBY 1 @n MAX 2 LIMIT 2 2", "2,3"],
  ["SORTBY 1 @n LIMIT 12 9223372036854775807", "12,13"],
  ["GROUPBY 1 @n LIMIT 0 1 SORTBY 2 @n DESC", "13"],
  ["SORTBY 1 @n FILTER @n>10 LIMIT 0 2", "11,12"],
  ["SORTBY 1 @n LIMIT 0 2 SORTBY 2 @n DESC", "1,0"],
  ["SORTBY 1 @n", "0,1,2,3,4,5,6,7,8,9"],
  ["LOAD 1 @n LIMIT 3 2", "3,4"],
])("the page of %s is %s", async (stages, page) => {
  expect(`${await column(`n * ${stages}`)}`).toBe(page);
});

test.each<[string, unknown]>([
  ["j * FILTER @price>100", ["500"]],
  ["j * SORTBY 2 @price DESC", ["500", "20", null]],
  ["j * GROUPBY 1 @brand", ["Acme", null]],
  ["j * GROUPBY 0 REDUCE COUNT_DISTINCT 1 @brand", ["1"]],
  ["j * LOAD 3 $.stock AS s SORTBY 1 @s", ["9.5", "10", "100"]],
  ["j * LOAD 3 $.id AS id GROUPBY 1 @id", ["9007199254740993", "9007199254740992", "null"]],
  ["j * FILTER !@sold", ["0", "0"]],
  ["j * FILTER exists(@tags) DIALECT 3", ['["x","y"]']],
  ["j * FILTER @price>0 SORTBY 1 @price DIALECT 3", ["[20]", "[500]"]],
  ["j * GROUPBY 0 REDUCE SUM 1 @price DIALECT 3", ["520"]],
  ["h * GROUPBY 1 @city", ["oslo"]],
  ["h * GROUPBY 1 @raw", ["Oslo", "oslo", "OSLO"]],
  ["h * LOAD 1 @city GROUPBY 1 @city", ["Oslo", "oslo", "OSLO"]],
  ["h chair APPLY 2^60 AS x", ["1152921504606846976"]],
  ["n @n<3 GROUPBY 0 REDUCE STDDEV 1 @n", ["1"]],
  ["n * GROUPBY 0 REDUCE QUANTILE 2 @n 0.5", ["6"]],
  ["n * GROUPBY 0 REDUCE QUANTILE 2 @n 0", ["0"]],
  ["n * GROUPBY 0 REDUCE QUANTILE 2 @n 2", expect.stringContaining("from 0 to 1")],
  ["n * GROUPBY 0 REDUCE SUM 2 @n @n", expect.stringContaining("wrong number")],
  ["h * GROUPBY 0 REDUCE COUNT_DISTINCTISH 1 @level", ["2"]],
  ["j * GROUPBY 0 REDUCE FIRST_VALUE 1 @__key", ["j1"]],
  ["j * GROUPBY 0 REDUCE FIRST_VALUE 3 @__key BY @price", ["j2"]],
  ["n * GROUPBY 0 REDUCE FIRST_VALUE 4 @__key BY @n DESC", ["n13"]],
  [`h * APPLY 'split(@text," ")' AS w GROUPBY 1 @w`, ["garden", "hose", "willing", "chair"]],
  [`h * APPLY 'split(@level,"s")' AS w GROUPBY 0 REDUCE TOLIST 1 @w`, [["ba", "ic", "gold"]]],
  [
    `h * APPLY 'split("${"x,".repeat(65)}")' AS a APPLY @a AS b GROUPBY 2 @a @b`,
    expect.stringContaining("4096 groups"),
  ],
])("FT.AGGREGATE %s gives %j", async (query, values) => {
  expect(await column(query)).toEqual(values);
});

test.each<[string, unknown]>([
  ["h city", ["oslo"]],
  ["j tags", ["x", "y"]],
  ["j brand", ["acme"]],
  ["j sold", ["true", "false"]],
  ["h text", "-Not a tag field"],
  ["h none", "-No such field"],
])("FT.TAGVALS %s gives %j", async (field, tags) => {
  expect<unknown>(await ask(`FT.TAGVALS ${field}`)).toEqual(tags);
});

test("GROUPBY does not copy a long value into thousands of groups", async () => {
  const lists = `APPLY 'split("${"x,".repeat(64)}")' AS a APPLY @a AS b`;
  const long = `APPLY '"${"y".repeat(5000)}"' AS c`;
  expect(await column(`h * ${lists} ${long} GROUPBY 3 @a @b @c`)).toContain("bytes of values");
});

test("FT.SEARCH returns JSON's null as nil", async () => {
  const query = "FT.SEARCH j * INKEYS 1 j3 RETURN 2 brand $.id";
  expect(await ask(query)).toEqual([1, "j3", ["brand", null, "$.id", "null"]]);
  expect(await ask(`${query} DIALECT 3`)).toEqual([
    1,
    "j3",
    ["brand", "[null]", "$.id", '["null"]'],
  ]);
});

test("FT.INFO has its members at the places of Redis", async () => {
  const info = (await ask("FT.INFO h")) as unknown[];
  const places = ["num_docs", "hash_indexing_failures", "indexing", "cursor_stats"].map((name) =>
    info.indexOf(name),
  );
  expect([...places, info.length]).toEqual([8, 46, 50, 60, 68]);
  expect(await errorsOf("h")).toEqual([0, "N/A", "N/A"]);
});

test("a path counts what it selects, and the strings that its filter loads", async () => {
  await ask("FT.CREATE kinds ON JSON PREFIX 1 scan SCHEMA $.pages[*].kind AS kind TAG");
  await ask(`FT.CREATE filtered ON JSON PREFIX 1 scan SCHEMA '$.pages[?(@.image>"")].kind' TAG`);
  const pages = new Array(3).fill({ kind: "scan", image: "A".repeat(800_000) });
  await askValue(connection, "JSON.SET", "scan", "$", JSON.stringify({ pages }));
  expect(await ask("FT.SEARCH kinds @kind:{scan} NOCONTENT")).toEqual([1, "scan"]);
  expect((await errorsOf("filtered")).slice(1)).toEqual([expect.stringContaining("bytes"), "scan"]);
});

test("a long text is indexed up to the limit of terms", async () => {
  const put = (length: number) =>
    askValue(connection, "HSET", "book", "t", Array.from({ length }, (_, at) => at).join(" "));
  await ask("FT.CREATE books PREFIX 1 book SCHEMA t TEXT NOSTEM");
  await put(65_537);
  expect((await errorsOf("books")).slice(1)).toEqual([expect.stringContaining("65536"), "book"]);
  await put(17_000);
  expect(await ask("FT.SEARCH books 16999 NOCONTENT")).toEqual([1, "book"]);
});

test("a long text in a transaction that has written much is found meanwhile and afterwards, by both its indexes", async () => {
  const text = Array.from({ length: 17_000 }, (_, at) => at).join(" ");
  for (const name of ["tomes", "volumes"])
    await ask(`FT.CREATE ${name} PREFIX 1 tome SCHEMA t TEXT NOSTEM`);
  const other = await RawConnection.open(server.port);
  for (const key of ["tome1", "tome2"]) await askValue(other, "HSET", key, "t", "8");
  await ask("MULTI");
  for (let at = 0; at < 90; at++)
    await askValue(connection, "SET", `pad${at}`, "x".repeat(100_000));
  await askValue(connection, "HSET", "tome1", "t", text);
  await ask("HSET tome2 t 7");
  // The pause stops the sweep, and so many words take several turns.
  await ask("CLIENT PAUSE 100000 WRITE");
  const union = text.split(" ", 1500).join("|");
  const meanwhile = askValue(other, ...`FT.SEARCH tomes ${union} LIMIT 0 0 TIMEOUT 0`.split(" "));
  expect(await ask("EXEC")).toHaveLength(93);
  for (let turn = 0; turn < 300; turn++) await ask("PING");
  await ask("CLIENT UNPAUSE");
  for (const name of ["tomes", "volumes"])
    expect(await ask(`FT.SEARCH ${name} 7 NOCONTENT`)).toEqual([2, "tome2", "tome1"]);
  expect(await meanwhile).toEqual([2]);
  other.close();
});

test("FT.INFO names the last document that was left out, also after a restart", async () => {
  await ask(`HSET n${"k".repeat(2000)} n long`);
  await ask("HSET n0 n 'on request'");
  await server.terminate();
  await server.restart();
  connection = await RawConnection.open(server.port);
  expect(await errorsOf("n")).toEqual([
    2,
    "Invalid numeric value in the field `n`: correct or remove it",
    "n0",
  ]);
});
