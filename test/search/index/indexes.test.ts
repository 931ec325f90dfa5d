/** Indexes in a store: beside aborted units, concurrent writes, expiry and moves of slots, and under the check. */

import { afterEach, beforeEach, expect, setDefaultTimeout, test } from "bun:test";
import { watchPassing } from "../../../src/base/memory/passing-buffer.ts";
import { slotOfName } from "../../../src/base/slots/slot.ts";
import { checkIndexes } from "../../../src/search/index/check-indexes.ts";
import { indexesOf } from "../../../src/search/index/indexes.ts";
import type { SearchIndex } from "../../../src/search/index/search-index.ts";
import { exactRange, TermKind, termOf } from "../../../src/search/index/terms.ts";
import type { Store } from "../../../src/store/store.ts";
import { FILLED } from "../../../src/store/types/trees/index-root.ts";
import { SimRandom } from "../../sim/random.ts";
import { MOVE, Mover } from "../../store/slot-mover.ts";
import { StoreFixture } from "../../store/store-support.ts";
import {
  createIndex,
  onIndex,
  putHash,
  search,
  searchInUnit,
  searchRows,
  sweepUntil,
} from "../search-support.ts";

setDefaultTimeout(120_000);

let fixture: StoreFixture;
let store: Store;

const isFilled = ({ root }: SearchIndex) => root.fillCursor === FILLED;
const isEmpty = ({ root }: SearchIndex) => root.count + root.deadCount === 0;
const put = (...write: [string, Parameters<typeof putHash>[2], number?]) =>
  fixture.run(() => putHash(store, ...write));

beforeEach(async () => {
  fixture = await StoreFixture.open();
  store = fixture.store;
  await createIndex(store);
  await sweepUntil(store, isFilled);
});
afterEach(() => fixture.close());

test("a unit that is taken back leaves no entry, and no dropped index", async () => {
  await put("kept", { tags: "a" });
  for (const drops of [false, true]) {
    const aborted = store.runUnit(() => {
      putHash(store, "lost", { tags: "a" });
      store.indexes.settle();
      if (drops) store.indexes.dropAll();
      throw new Error("aborted");
    });
    await expect(aborted).rejects.toThrow("aborted");
    expect(await search(store, ["@tags:{a}", "NOCONTENT"])).toEqual([1, ["kept"]]);
  }
});

test.each([
  ["a sort value", 0, "2 first"],
  ["an expiry", 1, "1 second"],
])(
  "a query in a unit that is taken back does not make the caches forget %s",
  async (_, expiry, expected) => {
    const words = "* SORTBY n NOCONTENT LIMIT 0 1".split(" ");
    // The sweep would remove the expired document.
    store.keepsExpired = true;
    await put("first", { n: 1 }, expiry);
    await put("second", { n: 2 });
    const aborted = store.runUnit(() => {
      putHash(store, "first", { n: 3 });
      store.indexes.settle();
      searchInUnit(store, words);
      throw new Error("aborted");
    });
    await expect(aborted).rejects.toThrow("aborted");
    await store.runUnit(() => {
      const { total, rows } = searchInUnit(store, words);
      expect(`${total} ${rows[0]!.key}`).toBe(expected);
    });
  },
);

test.each([2, 4, 5, 6, 7, 8, 12])(
  "a query finds a document that moves within its range at step %d, and none that has left it",
  async (step) => {
    await fixture.run(() => {
      for (let n = 1; n <= 300; n++) putHash(store, `k${n}`, { n });
    });
    let count = 0;
    const [, keys] = await search(store, ["@n:[0 300]"], () => {
      if (++count !== step) return;
      putHash(store, "k300", { n: 0 });
      putHash(store, "k100", { n: -1 });
    });
    expect([keys.length, keys.includes("k300"), keys.includes("k100")]).toEqual([299, true, false]);
  },
);

test("a word is found in every zone", async () => {
  for (const number of [0, 8191, 8192, 40_000])
    await onIndex(store, (index) =>
      index.change(() => index.postings.put(termOf(TermKind.WORD, 0, "word"), number)),
    );
  const term = termOf(TermKind.WORD, 0, "word");
  const found: number[] = [];
  let from: string | undefined;
  do {
    const batch = await onIndex(store, ({ postings }) =>
      postings.scan({ first: term, last: term }, from, 1),
    );
    found.push(...batch.documents);
    from = batch.next;
  } while (from !== undefined);
  expect(found).toEqual([0, 8191, 8192, 40_000]);
});

test("an expired document does not count before its key is removed, and its number is used again", async () => {
  expect(await search(store, ["*"])).toEqual([0, []]);
  await put("old", { tags: "a", v: [1, 2] }, store.nowMs + 3_600_000);
  fixture.clock.cancelTimers();
  fixture.clock.shiftMs = 7_200_000;
  store.keepsExpired = true;
  await put("near", { v: [9, 9] });
  const nearest = ["*=>[KNN 1 @v $q]", "DIALECT", "2", "PARAMS", "2", "q", "\0".repeat(8)];
  expect(await search(store, nearest)).toEqual([1, ["near"]]);
  expect(await search(store, ["*", "NOCONTENT"])).toEqual([1, ["near"]]);
  store.keepsExpired = false;
  await put("near", undefined);
  await sweepUntil(store, isEmpty);
  await put("new", { tags: "b" });
  expect(await search(store, ["-@tags:{a}"])).toEqual([1, ["new"]]);
  expect(await onIndex(store, ({ root }) => root.numbersGiven)).toBe(2);
});

test.each(["deleted", "expired"])(
  "%s documents stay out of a range after the sweep has freed their numbers",
  async (how) => {
    const count = async () => (await searchRows(store, ["@n:[0 600]", "LIMIT", "0", "0"])).total;
    store.keepsExpired = true;
    await fixture.run(() => {
      for (let n = 0; n < 600; n++) putHash(store, `k${n}`, { n });
    });
    await fixture.run(() => {
      for (let n = 0; n < 200; n++)
        putHash(store, `k${n}`, how === "deleted" ? undefined : { n }, 1);
    });
    await onIndex(store, (index) => {
      for (let document = 0; document < 200; document++) index.markDead(document);
    });
    expect(await count()).toBe(400);
    while (indexesOf(store).cacheHost.isFilling) await store.nextTurn();
    store.keepsExpired = false;
    await sweepUntil(store, ({ root }) => root.deadCount === 0);
    expect(await count()).toBe(400);
  },
);

const MANY_WORDS = Array.from({ length: 1500 }, (_, at) => `w${at}`).join(" ");

test("a long dead document goes in several steps, and may come back between them", async () => {
  store.keepsExpired = true;
  await put("long", { text: MANY_WORDS, v: [1, 2] });
  await put("long", undefined);
  await onIndex(store, (index) => index.release());
  expect(await onIndex(store, ({ root }) => root.deadCount)).toBe(1);
  expect(await checkIndexes(store)).toEqual([]);
  await put("long", { text: MANY_WORDS, v: [1, 2] });
  expect(await checkIndexes(store)).toEqual([]);
  await put("long", undefined);
  store.keepsExpired = false;
  await sweepUntil(store, isEmpty);
});

test("a document with too many terms for a unit is left out by name, which is no damage", async () => {
  await put("long", { tags: Array.from({ length: 17_000 }, (_, at) => at).join() });
  await put("first", { tags: "a" });
  expect(await onIndex(store, (index) => index.lastFailure())).toEqual({
    key: "long",
    reason: expect.stringContaining("maxmemory"),
  });
  expect(await checkIndexes(store)).toEqual([]);
});

test("heartbeats continue while a long document is indexed", async () => {
  let looks = 0;
  watchPassing(() => looks++);
  await put("long", { text: MANY_WORDS }).finally(() => watchPassing(undefined));
  expect(looks).toBeGreaterThan(2);
});

test("a write of tags and numbers does not split the text beside them again", async () => {
  const text = "word ".repeat(20_000);
  await put("long", { text, n: 1, v: [1, 2] });
  let looks = 0;
  watchPassing(() => looks++);
  await put("long", { text, tags: "a", v: [1, 2] }).finally(() => watchPassing(undefined));
  expect(looks).toBeLessThan(2);
  expect(await checkIndexes(store)).toEqual([]);
  await put("long", { text, n: "none", v: [1, 2] });
  expect(await search(store, ["word"])).toEqual([0, []]);
});

test("a scan finds each lasting posting once, while runs are split", async () => {
  const random = new SimRandom(1);
  const terms = ["a", "a\0", "a\0\x01\0"].map((tag) => termOf(TermKind.TAG, 0, tag));
  const model = terms.map(() => new Set<number>());
  const toggleSome = ({ postings }: SearchIndex, lasting: Set<number>) => {
    for (let count = 0; count < 90; count++) {
      const [term, documents] = [terms[count % 3]!, model[count % 3]!];
      const document = 65_000 + Math.floor(random.between(0, 1200));
      expect(postings.get(term, document)).toBe(documents.has(document) ? 7 : 0);
      lasting.delete(document);
      if (documents.delete(document)) postings.remove(term, document);
      else {
        documents.add(document);
        postings.put(term, document, 7);
      }
    }
  };
  for (let round = 0; round < 9; round++) {
    const lasting = new Set(model[round % 3]);
    const found: number[] = [];
    let from: string | undefined;
    do {
      await onIndex(store, (index) => index.change(() => toggleSome(index, lasting)));
      const batch = await onIndex(store, ({ postings }) =>
        postings.scan(exactRange(terms[round % 3]!), from, 1),
      );
      found.push(...batch.documents);
      from = batch.next;
    } while (from !== undefined);
    expect(found.filter((each) => lasting.has(each))).toEqual(
      [...lasting].sort((one, other) => one - other),
    );
  }
});

test("the test of one document has a bounded cost", async () => {
  await put("long", { tags: MANY_WORDS.replaceAll(" ", ",") });
  await expect(search(store, [`@tags:{${"*x|".repeat(1000)}y}`])).rejects.toThrow(
    "too many patterns",
  );
});

test("a destination takes no keys before it has the index, and reads those that have come whole", async () => {
  const large = { tags: "a", text: "word ".repeat(60_000) };
  for (const isChanged of [false, true]) {
    await put("{s}large", large);
    const target = await StoreFixture.open();
    const mover = new Mover(fixture, target, slotOfName("s", store.slotHash));
    await target.store.slots.begin(MOVE, mover.slots);
    await expect(mover.step()).rejects.toThrow("search indexes");
    await createIndex(target.store);
    mover.forget();
    await mover.step();
    if (isChanged) await put("{s}large", { tags: "b" });
    await mover.step();
    const [total] = await search(target.store, ["@tags:{a}", "NOCONTENT"]);
    expect(total).toBe(isChanged ? 0 : 1);
    await target.close();
  }
});

test.each(["before", "during"])(
  "documents move with their slot to an index that is created %s the move",
  async (when) => {
    await put("{s}small", { tags: "a" });
    await put("{s}large", { tags: "a", text: "word ".repeat(60_000) });
    if (when === "during") await store.runUnit(() => store.indexes.dropAll());
    const target = await StoreFixture.open();
    const mover = new Mover(fixture, target, slotOfName("s", store.slotHash));
    if (when === "before")
      await createIndex(target.store).then(() => sweepUntil(target.store, isFilled));
    await target.store.slots.begin(MOVE, mover.slots);
    while (await mover.step());
    await createIndex(store, 3).then(() => sweepUntil(store, isFilled));
    await createIndex(target.store);
    await sweepUntil(target.store, ({ root }) => root.fillCursor !== 0);
    await store.slots.freeze(MOVE, mover.slots);
    await fixture.run(() => undefined);
    while (await mover.step(store.nowMs));
    await target.store.slots.end(MOVE, false);
    await sweepUntil(target.store, (index) => isFilled(index) && index.firstUnread() === undefined);
    expect(await search(target.store, ["@tags:{a}"])).toEqual([2, ["{s}large", "{s}small"]]);
    expect(await checkIndexes(target.store)).toEqual([]);
    await target.close();

    store.keepsExpired = true;
    await store.slots.end(MOVE, true);
    expect(await search(store, ["*", "NOCONTENT"])).toEqual([0, []]);
    store.keepsExpired = false;
    await sweepUntil(store, isEmpty);
  },
);

test.each([
  ["it lacks the document", "other", { n: 1 }],
  ["there is no document", "key", undefined],
  ["other values", "key", { n: 2, v: [1, 2] }],
  ["another vector", "key", { n: 1, v: [1, 3] }],
])(
  "the check says '%s' after a write that has passed the index by",
  async (problem, key, document) => {
    await put("key", { n: 1, v: [1, 2] });
    expect(await checkIndexes(store)).toEqual([]);
    indexesOf(store).isWatching = false;
    await put(key, document as Parameters<typeof putHash>[2]);
    expect(await checkIndexes(store)).toEqual([expect.stringContaining(problem)]);
  },
);
