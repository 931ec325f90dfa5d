/** Sorted pages beside writes: each is full, and in the order of the values that it shows. */

import { afterAll, beforeAll, describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { freeSpares } from "../../../src/base/memory/slab-pool.ts";
import { IndexView } from "../../../src/search/query/index-view.ts";
import type { Store } from "../../../src/store/store.ts";
import { blobOf, type PlainDocument } from "../../model/search-queries.ts";
import { StoreFixture } from "../../store/store-support.ts";
import { createIndex, putHash, searchRows } from "../search-support.ts";

setDefaultTimeout(120_000);

const COUNT = 100;
let fixture: StoreFixture;
let store: Store;

const task = (n: number): PlainDocument => ({ tags: "open", text: "task", n, v: [n, 0] });
const keyOf = (n: number) => `k${100 + n}`;
const fill = (count: number) =>
  store.runUnit(() => {
    for (let n = 0; n < count; n++) putHash(store, keyOf(n), task(n));
  });

async function pageOf(query: string, options: string, between: () => void): Promise<number[]> {
  const words = `${options} RETURN 1 n DIALECT 2 PARAMS 2 q ${blobOf([0, 0])}`.split(" ");
  const { rows } = await searchRows(store, [query, ...words], between);
  return rows.map(({ fields }) => Number(fields[0]![1]));
}

beforeAll(async () => {
  fixture = await StoreFixture.open();
  store = fixture.store;
  await createIndex(store);
  await fill(COUNT);
});
afterAll(() => fixture.close());

describe.each([
  ["@tags:{open}", "SORTBY n LIMIT 0 3"],
  ["@tags:{open}=>[KNN 3 @v $q]", "LIMIT 0 10"],
  ["@tags:{open}=>[KNN 3 @v $q]", "SORTBY n DESC"],
  ["@tags:{open}=>[KNN 3 @v $q AS d]", "SORTBY d DESC"],
])("The page of %s %s", (query, options) => {
  test.each<[string, PlainDocument | undefined, string]>([
    ["is deleted", undefined, "0,2,3"],
    ["no longer matches", { ...task(1), tags: "done" }, "0,2,3"],
    ["moves far away", task(500), "0,2,3"],
    ["passes its neighbour", task(2.5), "0,2,2.5"],
  ])("is that before or after a row %s, at any step", async (_name, document, after) => {
    const pages = new Set<string>();
    for (let step = 1, count = 1; step <= count; step++) {
      count = 0;
      const page = await pageOf(query, options, () => {
        if (++count === step) putHash(store, keyOf(1), document);
      });
      pages.add(`${options.endsWith("DESC") ? page.reverse() : page}`);
      await fill(2);
    }
    expect([...pages].sort()).toEqual(["0,1,2", after]);
  });
});

test.each([
  ["@tags:{open}", "SORTBY n LIMIT 1 2"],
  ["task", "LIMIT 0 2"],
  ["@tags:{open}=>[KNN 2 @v $q]", "LIMIT 0 10"],
])("the page of %s %s is full while each step loses the first task", async (query, options) => {
  await fill(COUNT);
  let first = 0;
  const page = await pageOf(query, options, () => {
    if (first < COUNT - 3) putHash(store, keyOf(first++), { tags: "done" });
  });
  expect(page).toHaveLength(2);
});

test("the buffer of scores passes to the next query, and gives way only while none has it", async () => {
  await fill(COUNT);
  const borrow = spyOn(IndexView.prototype, "borrow");
  const found = await searchRows(store, ["task"]);
  const again = await searchRows(store, ["task"], () => {
    if (borrow.mock.calls.length === 2) freeSpares();
  });
  const buffers = borrow.mock.results.map(({ value }) => value as ArrayBuffer);
  borrow.mockRestore();
  expect(again).toEqual(found);
  expect(new Set(buffers).size).toBe(1);
  freeSpares();
  expect(buffers[0]!.byteLength).toBe(0);
});
