/** Patterns find words and tags that the index has shortened, and never match the hash that stands for their end. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { shortened } from "../../../src/search/index/terms.ts";
import { LoadingServer } from "../../migration/load/loading-server.ts";

const LENGTHS = [20, 128, 129, 400];
const termOf = (length: number) => `${"x".repeat(length - 10)}invoicepdf`;
const ALL = LENGTHS.map((length) => `d:${length}`).sort();
let dkv: LoadingServer;

beforeAll(async () => {
  dkv = await LoadingServer.start();
  const create = "PREFIX 1 d: SKIPINITIALSCAN SCHEMA tag TAG CASESENSITIVE text TEXT id TAG";
  await dkv.ask("FT.CREATE", "i", ...create.split(" "));
  const add = (id: string, term: string) =>
    dkv.ask("HSET", `d:${id}`, "tag", `short,${term}`, "text", `some ${term} ${term}`, "id", id);
  for (const length of LENGTHS) await add(`${length}`, termOf(length));
  // With so many long terms, a query for one id tests its document instead of scanning.
  for (let at = 0; at < 200; at++) await add(`other${at}`, `${"y".repeat(150)}${at}`);
});
afterAll(() => dkv.stop());

const search = (query: string, ...more: string[]) =>
  dkv.ask("FT.SEARCH", "i", query, ...more, "DIALECT", "2") as Promise<unknown[]>;
const found = async (query: string) => (await search(query, "NOCONTENT")).slice(1).sort();

const PATTERNS = ["xxx*", "*pdf", "*invoice*", "w'*voice?df'", "w'xx*pdf'"];
test.each([
  ...PATTERNS.flatMap((pattern) => [`@tag:{${pattern}}`, `@text:${pattern}`]),
  "(some *pdf)=>{$slop:0;$inorder:true}",
])("%s finds terms of any length", async (query) => {
  expect(await found(query)).toEqual(ALL);
  expect(await found(`@id:{400} ${query}`)).toEqual(["d:400"]);
  expect(await found(`@id:{400|other1} -(${query})`)).toEqual(["d:other1"]);
});

test("a word with a typo finds long words", async () => {
  expect(await found(`%${termOf(400).replace("pdf", "pdg")}%`)).toEqual(["d:400"]);
  expect(await found(`%${termOf(128)}%`)).toEqual(["d:128", "d:129"]);
});

test("a pattern does not match the hash of a long tag", async () => {
  const end = shortened(termOf(400)).slice(-8);
  expect(await search("@tag:{*$end}", "NOCONTENT", "PARAMS", "2", "end", end)).toEqual([0]);
});

test("a long word has the score and the highlight of a short one", async () => {
  const [, , first, , second] = await search("@id:{20|400} *pdf", "NOCONTENT", "WITHSCORES");
  expect([Number(first) > 0, second]).toEqual([true, first]);
  const marked = await search("@id:{400} *pdf", "RETURN", "1", "text", "HIGHLIGHT");
  expect(`${marked}`).toContain(`<b>${termOf(400)}</b>`);
});

test("FT.TAGVALS lists long tags whole", async () => {
  expect(await dkv.ask("FT.TAGVALS", "i", "tag")).toContain(termOf(400));
});
