/** A store with an index for each tenant. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { parseDefinition } from "../../../src/commands/search/schema.ts";
import {
  type CatalogEntry,
  checkCatalog,
  coversKey,
  isDeletion,
  newestEntries,
} from "../../../src/search/index/catalog.ts";
import { checkIndexes } from "../../../src/search/index/check-indexes.ts";
import { indexesOf } from "../../../src/search/index/indexes.ts";
import { SearchIndex } from "../../../src/search/index/search-index.ts";
import { SimRandom } from "../../sim/random.ts";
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

test("the limits count the indexes that an excerpt leaves out", () => {
  const { entries, rest } = indexesOf(fixture.store).table.excerptOf(["tenant7", "absent"]);
  expect(entries).toEqual([tenant(7)]);
  checkCatalog(tenants(4097 - COUNT), rest);
  expect(() => checkCatalog(tenants(4098 - COUNT), rest)).toThrow("at most 4096 indexes");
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

test("a change of a long catalog writes little", async () => {
  expect(await merge(tenant(COUNT))).toBeLessThan(20_000);
  expect(await merge(tenant(COUNT + 1))).toBeLessThan(20_000);
});

test("new indexes and the next write look at no other definition", async () => {
  let readCount = 0;
  const watched = new Proxy(tenant(-1), {
    get(entry, property) {
      readCount++;
      return Reflect.get(entry, property);
    },
  });
  await merge(watched);
  readCount = 0;
  for (let number = 0; number < 270; number++) await merge(tenant(COUNT + 2 + number));
  await fixture.run((store) => putHash(store, `t${COUNT + 2}:x`, { tags: "a" }));
  expect(readCount).toBe(0);
});

test("random changes, some taken back, give the newest entries and their prefixes", async () => {
  const own = await StoreFixture.open();
  const random = new SimRandom(1);
  const aborted = new Error("aborted");
  let wanted = newestEntries([]);
  for (let round = 0; round < 150; round++) {
    const entries = Array.from({ length: 1 + random.below(3) }, (): CatalogEntry => {
      const [name, stamp] = [`i${random.below(8)}`, round + random.below(20)];
      const prefixes = [0, 1].map(() => random.pick(["a", "ab", "b", "bcd"]));
      const words = ["PREFIX", "2", ...prefixes, "SCHEMA", "t".repeat(6000), "TAG"];
      const definition = parseDefinition(name, stamp, words);
      return {
        name,
        stamp,
        ...random.pick([{ definition }, { definition }, { target: "i0" }, {}]),
      };
    });
    const isKept = random.chance(0.7);
    if (isKept) wanted = newestEntries([...wanted, ...entries]);
    await own.store
      .runUnit(() => {
        indexesOf(own.store).merge(entries);
        if (!isKept) throw aborted;
      })
      .catch((error) => expect(error).toBe(aborted));
    if (round % 50 === 49) await own.reopen();
    await own.run((store) => {
      const { catalog, table } = indexesOf(store);
      const covering = wanted.filter(
        ({ definition }) => definition && coversKey(definition, "abc"),
      );
      expect(catalog).toEqual(wanted);
      expect(
        table
          .covering("abc")
          .map((index) => index.open().definition.name)
          .sort(),
      ).toEqual(covering.map(({ name }) => name).sort());
      expect(table.stored.partCount).toBeLessThan(32);
    });
  }
  await own.close();
});

test("a catalog is the same after a restart, with hundreds of appended changes", async () => {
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
