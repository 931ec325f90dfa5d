/** Search commands: their replies, the example of the manual, long queries and limits. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { encodeCommand, pipeline } from "../../../bench/client.ts";
import { playScript, REWRITES } from "../../golden/script-files.ts";
import { until } from "../../support/dkv-cluster.ts";
import { ManagedDkv, runDkv } from "../../support/managed-dkv.ts";
import { askValue, nextValue, RawConnection } from "../../support/raw-connection.ts";

setDefaultTimeout(120_000);

const COUNT = 2000;
let server: ManagedDkv;
let connection: RawConnection;

/** Takes a line as redis-cli does. */
function ask(line: string) {
  connection.send(Buffer.from(`${line}\r\n`));
  return nextValue(connection);
}

beforeAll(async () => {
  server = await ManagedDkv.start(["--appendfsync", "no", "--maxmemory", "256mb"]);
  connection = await RawConnection.open(server.port);
});
afterAll(() => server.dispose());

playScript("search/commands.txt", { port: () => server.port, isOracle: REWRITES });

test("the example of docs/search.md gives its replies", async () => {
  const page = await Bun.file(`${import.meta.dir}/../../../docs/search.md`).text();
  const steps = [...page.matchAll(/^ {4}> (.*)(?:\n {4}(\[.*))?/gm)];
  expect(steps.length).toBeGreaterThan(4);
  for (const [, line, shown] of steps)
    expect(await ask(line!)).toEqual(
      JSON.parse(shown ?? '"OK"', (_, value) => (value === "…" ? expect.any(String) : value)),
    );
});

test("a score is BM25", async () => {
  await ask("FT.CREATE scored PREFIX 1 s: SCHEMA title TEXT WEIGHT 2 body TEXT");
  await ask("HSET s:1 title cats body 'cat dog'");
  await ask("HSET s:2 body 'dog bird'");
  const [, , score] = (await ask("FT.SEARCH scored cat WITHSCORES NOCONTENT")) as string[];
  expect(Number(score)).toBeCloseTo((Math.LN2 * 3 * 2.2) / (3 + 1.2 * (0.5 + (0.5 * 4) / 3)), 9);
  expect(await ask("FT.SEARCH scored dog NOCONTENT")).toEqual([2, "s:2", "s:1"]);
});

test("an expired field leaves the index", async () => {
  await ask("HPEXPIRE s:1 1 FIELDS 1 body");
  await until(
    "the field is gone",
    async () => `${await ask("FT.SEARCH scored dog LIMIT 0 0")}` === "1",
  );
});

test("an expired field does not match while it is still stored", async () => {
  const origin = `"${"\\x00".repeat(4)}"`;
  const vector = "VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
  await ask(`FT.CREATE brief PREFIX 1 b: SCHEMA t TAG INDEXMISSING n NUMERIC v ${vector}`);
  await ask(`HSET b:some t a n 1 v ${origin} other 1`);
  await ask("HSET b:all t a");
  await ask("HSET b:none t a n 2 v AAAA");
  // A paused server removes nothing.
  const expiries = ["HPEXPIRE b:some 1 FIELDS 3 t n v", "HPEXPIRE b:all 1 FIELDS 1 t"];
  for (const line of ["MULTI", ...expiries, "CLIENT PAUSE 100000 WRITE", "EXEC"]) await ask(line);
  await until("the fields have expired", async () => (await ask("HLEN b:some")) === 1);
  const found = [];
  for (const query of ["@t:{a}", "ismissing(@t)", "* SORTBY n", '"*=>[KNN 1 @v $q]"'])
    found.push(await ask(`FT.SEARCH brief ${query} NOCONTENT DIALECT 2 PARAMS 2 q ${origin}`));
  await ask("CLIENT UNPAUSE");
  expect(found.map(String)).toEqual(["1,b:none", "1,b:some", "2,b:none,b:some", "1,b:none"]);
});

test("a document beyond the limits is written, and counts as a failure", async () => {
  expect(await askValue(connection, "HSET", "s:2", "title", "x".repeat(3 << 20))).toBe(1);
  expect(`${await ask("FT.INFO scored")}`).toMatch(/num_docs,1,.*hash_indexing_failures,[1-9]/);
});

test("a query of many turns has the same result alone, in a transaction and in a script", async () => {
  await ask("FT.CREATE many PREFIX 1 m: SCHEMA n NUMERIC");
  await pipeline(server.port, COUNT, (n) => encodeCommand(["HSET", `m:${n}`, "n", `${n}`]));
  const query = "FT.AGGREGATE many * GROUPBY 0 REDUCE SUM 1 n AS sum";
  const result = [1, ["sum", `${(COUNT * (COUNT - 1)) / 2}`]];
  expect(await ask(query)).toEqual(result);
  expect(
    await ask(
      `EVAL "for i = 1, 5 do redis.call(unpack(ARGV)) end return redis.call(unpack(ARGV))" 0 ${query}`,
    ),
  ).toEqual(result);
  for (const line of ["MULTI", query, "HGET m:7 n"]) await ask(line);
  expect(await ask("EXEC")).toEqual([result, "7"]);
});

test("a query beyond its time or the memory fails, and gives its memory back", async () => {
  const wide = (copies: number) =>
    Array.from({ length: copies }, (_, at) => `APPLY "'${"x".repeat(8000)}'" AS a${at}`).join(" ");
  const sorted = (copies: number) =>
    ask(`FT.AGGREGATE many * ${wide(copies)} SORTBY 1 @n MAX ${COUNT} GROUPBY 0`);
  expect(await ask(`FT.SEARCH many "${"@n>0 ".repeat(5000)}" TIMEOUT 1`)).toBe(
    "-Timeout limit was reached",
  );
  expect(await sorted(7)).toStartWith("-OOM ");
  for (let round = 0; round < 2; round++) expect(await sorted(3)).toEqual([1, []]);
});

test("queries that need more memory together than there is wait for each other", async () => {
  const wide = ["APPLY", `'${"x".repeat(8000)}'`, "AS", "a"];
  const query = [
    "FT.AGGREGATE",
    "many",
    "*",
    ...wide,
    ...`SORTBY 1 @n MAX ${COUNT} GROUPBY 0`.split(" "),
  ];
  const clients = await Promise.all(
    Array.from({ length: 8 }, () => RawConnection.open(server.port)),
  );
  const replies = await Promise.all(clients.map((client) => askValue(client, ...query)));
  for (const client of clients) client.close();
  expect(replies).toEqual(clients.map(() => [1, []]));
});

test("the first rows of many by a number are those of a full sort", async () => {
  for (const key of ["m:1", "m:1000", "m:1999"]) await ask(`HSET ${key} n 1995`);
  await ask("HSET m:without other 1");
  for (const query of ["* SORTBY n", "* SORTBY n DESC", "@n>700 SORTBY n"]) {
    const page = (limit: string) => ask(`FT.SEARCH many ${query} NOCONTENT LIMIT ${limit}`);
    const [total, ...keys] = (await page("0 9999")) as string[];
    expect(await page("2 4")).toEqual([total!, ...keys.slice(2, 6)]);
  }
});

test("the first rows of many by score are those of a full sort", async () => {
  await ask("FT.CREATE ranked PREFIX 1 ranked: SCHEMA t TEXT");
  for (let at = 0; at < 40; at++)
    await ask(`HSET ranked:${at} t "${"word ".repeat(1 + (at % 9))}"`);
  const page = (limit: string) => ask(`FT.SEARCH ranked word NOCONTENT LIMIT ${limit}`);
  const [, ...keys] = (await page("0 40")) as string[];
  expect(await page("2 4")).toEqual([40, ...keys.slice(2, 6)]);
  await ask("FT.DROPINDEX ranked DD");
});

test("an export names the commands that make the indexes", async () => {
  await ask("FT.ALTER many SCHEMA ADD t TAG");
  await server.terminate();
  const file = `${server.directory}.rdb`;
  const { stdout, stderr } = await runDkv(["export", server.directory, file]);
  await Bun.file(file).delete();
  expect(stdout + stderr).toContain(
    '"FT.CREATE" "many" "PREFIX" "1" "m:" "SCHEMA" "n" "NUMERIC" "t" "TAG"',
  );
});
