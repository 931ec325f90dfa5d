/** Queries on an index of more than one zone: their results with any state of the caches, and their work once those are full. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { DocumentSet } from "../../../src/search/caches/document-set.ts";
import { checkIndexes } from "../../../src/search/index/check-indexes.ts";
import { PostingTree, TextTree } from "../../../src/search/index/index-trees.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreFixture } from "../../store/store-support.ts";
import { putHash, search, searchRows } from "../search-support.ts";
import { CacheModel } from "./cache-model.ts";

setDefaultTimeout(600_000);

const KEY_COUNT = 9000;
let fixture: StoreFixture;
let store: Store;
let model: CacheModel;

beforeAll(async () => {
  fixture = await StoreFixture.open();
  store = fixture.store;
  model = new CacheModel(store, KEY_COUNT);
  await model.load();
});
afterAll(() => fixture.close());

test("random pages equal a scan while the caches fill", async () => {
  for (let round = 0; round < 50; round++) await model.round();
  expect(store.caches.derived.usedBytes).toBeGreaterThan(20 * KEY_COUNT);
});

test("scores from caches that have followed writes equal those from the trees", () =>
  model.compareScores());

test("random pages equal a scan while the caches shrink between the steps", async () => {
  const { derived } = store.caches;
  let step = 0;
  for (let round = 0; round < 10; round++)
    await model.round(() => (++step % 4 === 0 ? derived.shrink(1) : derived.restore(20_000)));
});

test("random pages equal a scan without memory for caches", async () => {
  const { derived } = store.caches;
  derived.shrink(Infinity);
  for (let round = 0; round < 10; round++) await model.round();
  expect(derived.usedBytes).toBe(0);
  derived.restore(Infinity);
  // The sweep must not release a dead document during the check.
  store.keepsExpired = true;
  expect(await checkIndexes(store)).toEqual([]);
});

/** Counts the work of a query that has been asked before. */
async function workOf(query: string, options: string) {
  const words = [query, ...options.split(" ")];
  for (let round = 0; round < 20; round++)
    await searchRows(store, words).then(() => model.waitForFills());
  const spies = [
    spyOn(TextTree.prototype, "get"),
    spyOn(PostingTree.prototype, "scanZone"),
    spyOn(DocumentSet.prototype, "read"),
  ];
  await searchRows(store, words);
  const [heads, seeks, batches] = spies.map(({ mock }) => mock.calls.length);
  for (const spy of spies) spy.mockRestore();
  return { heads, seeks, batches };
}

test("frequent terms, wide ranges and sort values come from the caches", async () => {
  store.keepsExpired = true;
  const { seeks } = await workOf("@tags:{none}", "NOCONTENT");
  expect(await workOf("@tags:{red} @n:[100 400]", "SORTBY n")).toMatchObject({
    heads: 0,
    seeks: seeks! - 1,
  });
});

test("a word seeks only in the zones that may have it, and is found after a later write there", async () => {
  const { seeks } = await workOf("@tags:{none}", "NOCONTENT");
  expect(await workOf("novel", "VERBATIM")).toMatchObject({ seeks });
  const [first] = (await searchRows(store, ["*"])).rows;
  await store.runUnit(() => putHash(store, first!.key, { text: "novel", tags: "0" }));
  expect(await search(store, ["novel"])).toEqual([1, [first!.key]]);
});

test("a sort by a tag passes over the chunks that cannot have the first row", async () => {
  expect((await workOf("*", "SORTBY tags LIMIT 0 1")).batches).toBeLessThan(4);
});

test("a rare word needs no seek in a full zone, and follows later writes there", async () => {
  const keys = (await searchRows(store, "* LIMIT 1 70".split(" "))).rows.map(({ key }) => key);
  // The word `split` gets a full run and a short one.
  await store.runUnit(() => {
    for (const [at, key] of keys.entries())
      putHash(store, key, { text: at < 2 ? "split seldom" : "split" });
  });
  store.caches.derived.clear();
  const { seeks } = await workOf("absent", "VERBATIM");
  expect(await workOf("seldom", "VERBATIM")).toMatchObject({ seeks });
  expect(await search(store, ["seldom"])).toEqual([2, keys.slice(0, 2).sort()]);
  expect(await search(store, ["split"])).toEqual([70, keys.toSorted()]);
  await store.runUnit(() => putHash(store, keys[0]!, { text: "split" }));
  expect(await search(store, ["seldom"])).toEqual([1, [keys[1]!]]);
});

test("a word is not rare in a zone if only its first run is short", async () => {
  const keys = (await searchRows(store, "* LIMIT 100 70".split(" "))).rows.map(({ key }) => key);
  const put = (some: string[], text: string) =>
    store.runUnit(() => {
      for (const key of some) putHash(store, key, { text });
    });
  await put(keys, "thinned");
  await put(keys.slice(0, 60), "other");
  store.caches.derived.clear();
  await workOf("absent", "VERBATIM");
  expect(await search(store, ["thinned"])).toEqual([10, keys.slice(60).sort()]);
});

test("a page among thousands of equal values goes by key", async () => {
  for (let first = 0; first < KEY_COUNT; first += 100)
    await store.runUnit(() => {
      for (let at = first; at < first + 100; at++)
        putHash(store, `same${KEY_COUNT - at}`, { n: -7 });
    });
  const { rows } = await searchRows(store, ["@n:[-7 -7]", ..."SORTBY n LIMIT 2 3".split(" ")]);
  expect(rows.map(({ key }) => key)).toEqual(["same100", "same1000", "same1001"]);
});

test("an offset counts the rows that were ranked before thousands of equal values", async () => {
  await store.runUnit(() => {
    for (let at = 0; at < 100; at++) putHash(store, `same${KEY_COUNT - at}`, { n: -9 });
    putHash(store, "same2", { n: -8 });
  });
  // Without columns the steps are short, so some follow the one that takes the equal values out.
  store.caches.derived.shrink(Infinity);
  const { rows } = await searchRows(store, ["@n:[-9 -7]", ..."SORTBY n LIMIT 100 2".split(" ")]);
  expect(rows.map(({ key }) => key)).toEqual(["same2", "same1"]);
});
