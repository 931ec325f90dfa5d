/** A store with an index for each tenant. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { SEARCH_FORMAT } from "../../../src/base/record/formats.ts";
import { parseDefinition } from "../../../src/commands/search/schema.ts";
import { type CatalogEntry, checkCatalog, isDeletion } from "../../../src/search/index/catalog.ts";
import { checkIndexes } from "../../../src/search/index/check-indexes.ts";
import { indexesOf } from "../../../src/search/index/indexes.ts";
import { SearchIndex } from "../../../src/search/index/search-index.ts";
import { StoreFixture } from "../../store/store-support.ts";
import { putHash } from "../search-support.ts";

setDefaultTimeout(120_000);

const COUNT = 200;
let fixture: StoreFixture;

function tenant(number: number): CatalogEntry {
  const [name, stamp] = [`tenant${number}`, 2 * number + 1];
  const words = `PREFIX 2 t${number}: t${number}:x SKIPINITIALSCAN SCHEMA tags TAG`.split(" ");
  return { name, stamp, definition: parseDefinition(name, stamp, words) };
}

const tenants = (length: number) => Array.from({ length }, (_, number) => tenant(number));

/** Returns the bytes that it has written. */
async function merge(...entries: CatalogEntry[]): Promise<number> {
  let bytes = 0;
  await fixture.run((store) => {
    indexesOf(store).merge(entries);
    bytes = store.unitBytes;
  });
  return bytes;
}

beforeAll(async () => {
  fixture = await StoreFixture.open();
  await merge(...tenants(COUNT));
});
afterAll(() => fixture.close());

test("a catalog has at most 4,096 indexes", () => {
  const catalog = tenants(4097);
  checkCatalog(catalog.slice(1));
  expect(() => checkCatalog(catalog)).toThrow("at most 4096 indexes");
});

test("one unit writes into more indexes than keep their pages", async () => {
  for (const tags of ["a", "b"])
    await fixture.run((store) => {
      for (let number = 0; number < COUNT; number++) putHash(store, `t${number}:x`, { tags });
    });
  expect(await checkIndexes(fixture.store)).toEqual([]);
  expect(indexesOf(fixture.store).all.map(({ root }) => root.count)).toEqual(Array(COUNT).fill(1));
});

test("a write and the sweeps after it open only the index with its prefix", async () => {
  const { store } = fixture;
  const sweep = async () => {
    store.indexes.maintain();
    while (indexesOf(store).all.some(({ sweepDueMs }) => sweepDueMs === 0)) await store.nextTurn();
  };
  await sweep();
  const open = spyOn(SearchIndex.prototype, "open");
  await store.runUnit(() => putHash(store, "t17:x", undefined));
  await sweep();
  const opened = new Set(open.mock.contexts.map((index) => (index as SearchIndex).definition.name));
  open.mockRestore();
  expect([...opened]).toEqual(["tenant17"]);
  expect(indexesOf(store).named("tenant17")!.root).toMatchObject({ count: 0, deadCount: 0 });
});

test("a change of a long catalog writes little, unless a node is too old for that", async () => {
  const { log } = fixture.store;
  log.refusalOfFormat = (format) => (format > SEARCH_FORMAT ? new Error("too old") : undefined);
  expect(await merge(tenant(COUNT))).toBeGreaterThan(50_000);
  log.refusalOfFormat = () => undefined;
  expect(await merge(tenant(COUNT + 1))).toBeLessThan(2000);
});

test("a catalog is the same after a restart, with more changes than are appended", async () => {
  for (let number = 0; number < 280; number++)
    await merge({
      name: number % 10 === 0 ? `tenant${number}` : `gone${number}`,
      stamp: 1000 + number,
    });
  const { catalog } = indexesOf(fixture.store);
  await fixture.reopen();
  await fixture.run((store) => expect(indexesOf(store).catalog).toEqual(catalog));
});

test("hundreds of indexes stay dropped after FLUSHALL, when another set offers them again", async () => {
  const entries = tenants(400);
  await merge(...entries);
  await fixture.run((store) => indexesOf(store).dropAll());
  await merge(...entries);
  expect(indexesOf(fixture.store).all.length).toBe(0);
});

test("a forgotten deletion does not return after a restart", async () => {
  await merge(...Array.from({ length: 5000 }, (_, at) => ({ name: `old${at}`, stamp: 2000 + at })));
  const { catalog } = indexesOf(fixture.store);
  expect(catalog.filter(isDeletion)).toHaveLength(4352);
  await fixture.reopen();
  await fixture.run((store) => expect(indexesOf(store).catalog).toEqual(catalog));
});
