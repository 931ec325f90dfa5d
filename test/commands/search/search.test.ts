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
    expect(await ask(line!)).toEqual(JSON.parse(shown ?? '"OK"'));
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
