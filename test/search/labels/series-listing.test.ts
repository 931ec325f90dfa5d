/** TS.QUERYINDEX of enough series for its cache. TS.MGET opens each series, and has to find the same keys. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { indexesOf } from "../../../src/search/index/indexes.ts";
import { LabelFilter } from "../../../src/search/labels/label-filter.ts";
import { SeriesListing } from "../../../src/search/labels/series-listing.ts";
import { sortedInSteps, sortedTexts } from "../../../src/search/labels/sort-steps.ts";
import { QueryMemory } from "../../../src/search/query/query-memory.ts";
import { atOnce } from "../../../src/store/jobs/job.ts";
import { times } from "../../commands/series/series-node.ts";
import { SearchNode } from "../search-node.ts";

setDefaultTimeout(120_000);

const COUNT = 300;
const node = new SearchNode();
const ask = async (lines: string) => (await node.send(lines.split("; "))).at(-1) as string[];
const create = () =>
  node.send(times(COUNT, (at) => `TS.CREATE s${at} LABELS job web odd ${at % 2} a b=c`));

async function list(filter = "job=web"): Promise<string[]> {
  const keys = await ask(`TS.QUERYINDEX ${filter}`);
  expect(keys).toEqual((await ask(`TS.MGET FILTER ${filter}`)).map((row) => row[0]!));
  return keys;
}

/** Runs each step of a listing as a unit, and `between` after it. */
async function listInSteps(
  isServed: () => boolean,
  between?: (step: number) => unknown,
): Promise<string[]> {
  const { store } = node;
  const memory = new QueryMemory(store.account);
  const steps = new SeriesListing(
    { store, space: 0, memory, isServed },
    new LabelFilter(["job=web"]),
  ).keys();
  let step = steps.next();
  for (let count = 1; step.done !== true; step = steps.next()) {
    if (typeof step.value === "function") await store.runUnit(step.value);
    await between?.(count++);
  }
  memory.release();
  return step.value;
}

beforeAll(() => node.start().then(create));
afterAll(() => node.stop());

test("a second listing reads hardly any series, although all have new samples", async () => {
  await list();
  await node.send(times(COUNT, (at) => `TS.ADD s${at} 1 1`));
  using peeked = spyOn(indexesOf(node.store).labels, "peekRoot");
  expect(await list("job=web odd!=1")).toHaveLength(COUNT / 2);
  // A full bucket of the cache leaves a series out.
  expect(peeked.mock.calls.length).toBeLessThan(20);
});

test.each([
  "DEL s1",
  "SET s2 text",
  "RENAME s3 renamed",
  "SADD set a; SUNIONSTORE s4 set",
  "TS.CREATE bare; COPY bare s5 REPLACE",
  "TS.CREATE db LABELS job db; RENAME db s6",
  "TS.ALTER s7 LABELS",
  "TS.ALTER s8 LABELS job db",
  "MOVE s9 1",
  "PEXPIRE s10 5",
  "PEXPIRE s11 5; TS.QUERYINDEX job=web",
  "MULTI; TS.ADD s12 2 2; PEXPIRE s12 5; EXEC",
])("a cached series leaves the listing after %s", async (lines) => {
  const [key] = /s\d+/.exec(lines)!;
  expect(await ask("TS.QUERYINDEX job=web")).toContain(key);
  await ask(lines);
  node.clock.nowMs += 5;
  expect(await list()).not.toContain(key);
});

test("series that the index has not read are tested by their new labels", async () => {
  await ask(
    [
      "MULTI",
      ...times(12, (at) => `SET filler${at} ${"x".repeat(20_000)}`),
      ...times(6, (at) => `TS.ALTER s2${at} LABELS job web odd 2`),
      "EXEC",
    ].join("; "),
  );
  await node.store.runUnit(() => expect(indexesOf(node.store).labels.open()!.hasUnread).toBeTrue());
  for (const filter of ["job=web", "job=web odd!=2", "job=web odd=(0,1)"]) await list(filter);
});

test.each(["a=b=c", "job=web a=", "job=web a!=", "job=(web,db) odd=(0,1)"])(
  "%s finds the same beside a label with = in its name",
  async (filter) => {
    await ask("TS.ALTER s30 LABELS job web a=b c; TS.QUERYINDEX job=web");
    expect(await list(filter)).not.toBeEmpty();
  },
);

test("a listing leaves out cached series of slots that are not served", async () => {
  expect(await listInSteps(() => false)).toEqual([]);
});

test("a series that changes during a listing is tested, although another listing has cached it again", async () => {
  const afterFirstPostings = 3;
  const keys = await listInSteps(
    () => true,
    (step) =>
      step === afterFirstPostings && ask("TS.ALTER s40 LABELS job db; TS.QUERYINDEX job=(web,db)"),
  );
  expect(keys).not.toContain("s40");
});

test("a listing follows a deletion after the caches have given way", async () => {
  node.store.caches.derived.shrink(1);
  await ask("DEL s50");
  expect(await list()).not.toContain("s50");
  node.store.caches.derived.restore(Infinity);
});

test("a listing follows SWAPDB, and DEL and FLUSHDB in another database", async () => {
  const keys = await list();
  expect(await ask("SWAPDB 0 2; TS.QUERYINDEX job=web")).toEqual([]);
  expect(await ask(`SELECT 2; DEL ${keys[0]}; TS.QUERYINDEX job=web`)).toEqual(keys.slice(1));
  expect(await ask("FLUSHDB; TS.QUERYINDEX job=web")).toEqual([]);
});

test.each([0, 1, 512, 513, 2049, 7000])("%d items are sorted in steps", (count) => {
  // The smaller strides give ascending stretches.
  for (const stride of [7919, 1, 3]) {
    const numbers = times(count, (at) => (at * stride) % 5003);
    expect(atOnce(sortedInSteps(numbers, (each) => each))).toEqual(
      numbers.toSorted((one, other) => one - other),
    );
    expect(atOnce(sortedTexts(numbers.map(String)))).toEqual(numbers.map(String).sort());
  }
});
