/** The sweep of the index of labels. */

import { beforeEach, expect, spyOn, test } from "bun:test";
import { Refusal } from "../../../src/base/reply-errors.ts";
import { checkIndexes } from "../../../src/search/index/check-indexes.ts";
import { indexesOf } from "../../../src/search/index/indexes.ts";
import { SearchIndex } from "../../../src/search/index/search-index.ts";
import { Postponed } from "../../../src/store/units/interrupt.ts";
import { times, useSeriesNode } from "../../commands/series/series-node.ts";

const { node, ask, cool } = useSeriesNode();
const storeOf = () => node.server.context.store;
const create = (prefix, count) =>
  ask(...times(count, (at) => `TS.CREATE ${prefix}${at} LABELS of ${prefix}`));
const remove = (prefix, count) => ask(...times(count, (at) => `DEL ${prefix}${at}`));
const { settle } = SearchIndex.prototype;

/** Returns the number of entries afterwards. */
async function sweep() {
  const { labels } = indexesOf(storeOf());
  let count = 0;
  await labels.sweep();
  await storeOf().runUnit(() => {
    const root = labels.open()?.root;
    count = root === undefined ? 0 : root.count + root.deadCount;
  });
  return count;
}

beforeEach(async () => {
  // Only the tests sweep.
  storeOf().indexes.maintain = () => undefined;
  expect(await sweep()).toBe(0);
});

test("series that come and go leave the index small, without any query", async () => {
  await create("kept", 20);
  for (let round = 0; round < 12; round++) {
    await create(`r${round}:`, 10);
    await remove(`r${round}:`, 10);
    expect(await sweep()).toBeWithin(20, 41);
  }
});

test.each([0, 7, 255])(
  "FLUSHDB of database %d removes its entries, also from tables",
  async (database) => {
    await ask(`SELECT 1; TS.CREATE kept LABELS of kept; SELECT ${database}`);
    await create("gone", 100);
    expect(await sweep()).toBe(101);
    await cool();
    await ask("FLUSHDB");
    expect(await sweep()).toBe(1);
  },
);

test("an idle sweep reads one series and writes nothing, also after the flush of another database", async () => {
  await ask("SELECT 1");
  await create("kept", 30);
  await sweep();
  await ask("SELECT 0; SET other 1; FLUSHDB");
  const { nextSequence } = storeOf().log;
  using settled = spyOn(SearchIndex.prototype, "settle");
  expect(await sweep()).toBe(30);
  expect([settled.mock.calls.length, storeOf().log.nextSequence]).toEqual([1, nextSequence]);
});

test.each(["TS.QUERYINDEX of=gone", "FLUSHDB"])(
  "the entries that %s has noted go although the sweep is interrupted",
  async (line) => {
    await create("gone", 10);
    await sweep();
    await remove("gone", 10);
    await ask(line);
    let calls = 0;
    using _late = spyOn(storeOf(), "shouldYield").mockReturnValue(false);
    using _wait = spyOn(SearchIndex.prototype, "settle").mockImplementation(function (key) {
      if (++calls === 8) throw new Postponed(Promise.resolve());
      settle.call(this, key);
    });
    expect(await sweep()).toBe(0);
  },
);

test.each(["DEL %", "PEXPIREAT % 1", "SET % text"])(
  "idle sweeps soon remove all entries after %s of many series, without any query",
  async (line) => {
    await create("kept", 40);
    await create("gone", 120);
    await sweep();
    await ask(...times(120, (at) => line.replace("%", `gone${at}`)));
    // A probe near the end earns too few steps to pass the kept series.
    for (let round = 0; round < 7; round++) await sweep();
    expect(await sweep()).toBe(40);
  },
);

test("the walk passes a series that cannot be read", async () => {
  await create("gone", 5);
  await remove("gone", 5);
  using _late = spyOn(storeOf(), "shouldYield").mockReturnValue(true);
  using _damage = spyOn(SearchIndex.prototype, "settle").mockImplementation(function (key) {
    if (key === "gone2") throw new Refusal("ERR data on the disk is damaged");
    settle.call(this, key);
  });
  await sweep();
  expect(await sweep()).toBe(1);
});

test("the series of a long transaction are found before and after the sweep has read them", async () => {
  const label = "v".repeat(20_000);
  await ask(
    "MULTI",
    ...times(60, (at) => `TS.CREATE s${at} LABELS a ${at % 2} b ${label}`),
    "EXEC",
  );
  for (const hasUnread of [true, false]) {
    await storeOf().runUnit(() =>
      expect(indexesOf(storeOf()).labels.open().hasUnread).toBe(hasUnread),
    );
    expect(await ask(`TS.QUERYINDEX a=1 b=${label}`)).toHaveLength(30);
    expect(await checkIndexes(storeOf())).toEqual([]);
    await sweep();
  }
});

test.each(["TS.CREATE lost LABELS a 1", "TS.ALTER known LABELS a 2"])(
  "the check names a series whose %s the index has missed",
  async (line) => {
    const [, key] = line.split(" ");
    await ask("SELECT 9; TS.CREATE known LABELS a 1; TS.CREATE bare");
    using _ = spyOn(storeOf().indexes, "noteLabels").mockReturnValueOnce();
    await ask(line);
    expect(`${await checkIndexes(storeOf())}`).toMatch(
      new RegExp(`database 9. Send TS.ALTER "${key}"`),
    );
    await ask(`TS.ALTER ${key}`);
    expect(await checkIndexes(storeOf())).toEqual([]);
  },
);
