/** An index of many small hashes beside a map of them. Random pages have to equal a scan of the map, whatever the caches hold. */
import { expect } from "bun:test";
import { indexesOf } from "../../../src/search/index/indexes.ts";
import { compareValues } from "../../../src/search/query/best-rows.ts";
import type { Store } from "../../../src/store/store.ts";
import {
  blobOf,
  type PlainDocument,
  type PlainQuery,
  randomDocument,
  randomQuery,
} from "../../model/search-queries.ts";
import { SimRandom } from "../../sim/random.ts";
import { createIndex, putHash, searchInUnit, searchRows } from "../search-support.ts";

type Found = Awaited<ReturnType<typeof searchRows>>;

const UNIT_DOCUMENTS = 100;
const NUMBERS = 500;
const OPTIONS = `RETURN 2 n tags DIALECT 2 PARAMS 2 origin ${blobOf([0, 0])}`;
const ABORTED = new Error("aborted");

export class CacheModel {
  readonly #store: Store;
  readonly #keyCount: number;
  readonly #seed = Number(process.env["DKV_MODEL_SEED"] ?? 1);
  readonly #random = new SimRandom(this.#seed);
  readonly #documents = new Map<string, PlainDocument>();

  constructor(store: Store, keyCount: number) {
    this.#store = store;
    this.#keyCount = keyCount;
  }

  async load(): Promise<void> {
    await createIndex(this.#store);
    for (let first = 0; first < this.#keyCount; first += UNIT_DOCUMENTS)
      await this.#commit(
        Array.from({ length: UNIT_DOCUMENTS }, (_, at) => [`k${first + at}`, this.#newDocument()]),
      );
  }

  #newDocument(): PlainDocument {
    const random = this.#random;
    const { text, tags, n } = randomDocument(random);
    return {
      text: `${text!.split(/[, ]+/, 3).join(" ")} r${random.below(NUMBERS)}`,
      ...(tags !== undefined && {
        tags: random.chance(0.1) ? tags : `${random.pick(["a", "red"])},${random.below(NUMBERS)}`,
      }),
      ...(typeof n === "number" && { n: random.chance(0.2) ? n : random.below(NUMBERS) }),
    };
  }

  /** Some keep their text, and some keys are new. */
  #someWrites(): [string, PlainDocument | undefined][] {
    const random = this.#random;
    return Array.from({ length: random.pick([1, 10, 60]) }, () => {
      const key = `k${random.below(this.#keyCount + UNIT_DOCUMENTS)}`;
      const document = this.#newDocument();
      return [
        key,
        random.pick([
          undefined,
          document,
          { ...document, text: this.#documents.get(key)?.text ?? "" },
        ]),
      ];
    });
  }

  #write(
    writes: [string, PlainDocument | undefined][],
    documents: Map<string, PlainDocument>,
  ): void {
    for (const [key, document] of writes) {
      putHash(this.#store, key, document);
      if (document === undefined) documents.delete(key);
      else documents.set(key, document);
    }
  }

  #commit(writes: [string, PlainDocument | undefined][]): Promise<void> {
    return this.#store.runUnit(() => this.#write(writes, this.#documents));
  }

  #query(): PlainQuery {
    const random = this.#random;
    const least = random.below(NUMBERS);
    const most = least + random.pick([2, 200]);
    return random.pick<PlainQuery>([
      randomQuery(random, 0),
      randomQuery(random, 2),
      { text: "*", matches: () => true },
      {
        text: "@tags:{red}",
        matches: ({ tags = "" }) => tags.toLowerCase().split(",").includes("red"),
      },
      {
        text: `r${least} -@tags:{a}`,
        matches: ({ text, tags = "" }) =>
          text!.endsWith(` r${least}`) && !tags.split(",").includes("a"),
      },
      {
        text: `@n:[${least} (${most}]`,
        matches: ({ n }) => Number(n) >= least && Number(n) < most,
      },
    ]);
  }

  #question() {
    const random = this.#random;
    const { text, matches } = this.#query();
    const by = random.pick(["n", "tags"] as const);
    const sign = random.pick([1, -1]);
    const offset = random.pick([0, 0, 3, 200]);
    const count = random.pick([1, 10, 100]);
    const words = [
      text,
      ...`SORTBY ${by} ${sign > 0 ? "ASC" : "DESC"} LIMIT ${offset} ${count} ${OPTIONS}`.split(" "),
    ];
    const check = ({ total, rows }: Found, documents = this.#documents): void => {
      const all = [...documents]
        .filter(([, document]) => matches(document))
        .map(([key, { n, tags }]) => ({
          key,
          n,
          tags,
          value: by === "n" ? n : tags?.toLowerCase(),
        }))
        .sort(
          (one, other) =>
            Number(one.value === undefined) - Number(other.value === undefined) ||
            sign * compareValues(one.value ?? 0, other.value ?? 0) ||
            compareValues(one.key, other.key),
        );
      const page = all
        .slice(offset, offset + count)
        .map(({ key, n, tags }) => ({ key, n: n?.toString(), tags }));
      const shown = rows.map(({ key, fields }) => ({ key, ...Object.fromEntries(fields) }));
      expect([total, shown], `seed ${this.#seed}: ${words.join(" ")}`).toEqual([all.length, page]);
    };
    return { words, check };
  }

  /** Asks one question after writes, within a unit that is taken back, and after that. `between` runs between the steps of queries. */
  async round(between?: () => void): Promise<void> {
    const store = this.#store;
    const { words, check } = this.#question();
    await this.#commit(this.#someWrites());
    check(await searchRows(store, words, between));
    const writes = this.#someWrites();
    const aborted = store.runUnit(() => {
      const documents = new Map(this.#documents);
      this.#write(writes, documents);
      store.indexes.settle();
      check(searchInUnit(store, words), documents);
      throw ABORTED;
    });
    expect(await aborted.catch((error) => error)).toBe(ABORTED);
    check(await searchRows(store, words, between));
  }

  /** Compares scores from caches that have followed writes with those from new ones. */
  async compareScores(): Promise<void> {
    const store = this.#store;
    const ask = async (limit: string) =>
      (await searchRows(store, `walk|wall|r7 NOCONTENT LIMIT ${limit}`.split(" "))).rows;
    // A dead document counts in scores until the sweep has removed it.
    store.keepsExpired = true;
    await ask("0 1");
    for (let round = 0; round < 5; round++) await this.#commit(this.#someWrites());
    const [all, page] = [await ask("0 100000"), await ask("20 10")];
    store.caches.derived.clear();
    expect(await ask("0 100000")).toEqual(all);
    expect(page).toEqual(all.slice(20, 30));
    const beside = await searchRows(store, "walk|wall|r7 NOCONTENT LIMIT 20 10".split(" "), () =>
      searchInUnit(store, ["r7"]),
    );
    expect(beside.rows).toEqual(page);
    store.keepsExpired = false;
  }

  async waitForFills(): Promise<void> {
    while (indexesOf(this.#store).cacheHost.isFilling) await this.#store.nextTurn();
  }
}
