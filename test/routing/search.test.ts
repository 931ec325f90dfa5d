/** Search in a sharded cluster. */

import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import { indexesOf } from "../../src/search/index/indexes.ts";
import { FILLED } from "../../src/store/types/trees/index-root.ts";
import { SearchModel } from "../model/search-model.ts";
import { sweepUntil } from "../search/search-support.ts";
import { until } from "../support/dkv-cluster.ts";
import type { RawConnection } from "../support/raw-connection.ts";
import { ask, RoutingFixture } from "./routing-fixture.ts";

setDefaultTimeout(120_000);

let fixture: RoutingFixture;
let client: RawConnection;

beforeAll(async () => {
  fixture = await RoutingFixture.of("memory", [2, 1]);
  client = await fixture.named();
  const writes = [0, 1].map((set) => `HSET ${fixture.cluster.keyOf(set, 0, "p:")} t a`);
  await ask(client, "FT.CREATE pair PREFIX 1 p: SCHEMA t TAG", ...writes);
});
afterAll(() => fixture.cluster.stop());

test("random queries equal a scan of both sets, also at a replica", async () => {
  await new SearchModel(fixture.cluster.writer(1)).begin();
  await new SearchModel(fixture.cluster.nodesOf(0)[1]!).compare(24);
});

test("the types of JSON values and the last failure come from other sets", async () => {
  const keys = [0, 1, 1, 1].map((set, at) => fixture.cluster.keyOf(set, 0, `j:${at}`));
  const documents = ['{"s":10}', '{"s":9}', '{"s":null}', '{"n":"many"}'];
  const [rows, arrays, info] = (
    await ask(
      client,
      "FT.CREATE typed ON JSON PREFIX 1 j: SCHEMA $.n NUMERIC",
      ...keys.map((key, at) => `JSON.SET ${key} $ ${documents[at]}`),
      ...[2, 3].map(
        (dialect) =>
          `FT.AGGREGATE typed * LOAD 3 $.s AS s FILTER @s SORTBY 1 @s DIALECT ${dialect}`,
      ),
      "FT.INFO typed",
    )
  ).slice(-3);
  expect(rows).toMatch(/^\*3\r.*\n9\r.*\n10\r\n$/s);
  expect(arrays).toMatch(/^\*3\r.*\[9\].*\[10\]/s);
  expect(info).toContain(keys[3]!);
});

const HYBRID =
  "FT.HYBRID fused SEARCH x SCORER DISMAX VSIM @v AAAA COMBINE RRF 4 CONSTANT 0 WINDOW 2 LOAD 2 v __score";

test("FT.HYBRID ranks each side over all sets", async () => {
  const writes = ["t x v AAAA", "t x,x,x v BAAA", "t x,x v CAAA", "t x v DAAA"].map(
    (fields, at) => `HSET ${fixture.cluster.keyOf(at % 2, 0, `f:${at}`)} ${fields}`,
  );
  await ask(
    client,
    "FT.CREATE fused PREFIX 1 f: SCHEMA t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
    ...writes,
  );
  const [reply] = await ask(client, HYBRID);
  expect(reply!.replace(/\r\n([$*]\d+\r\n)*/g, " ")).toContain(
    ":3 +results v BAAA __score 1.5 v AAAA __score 1 v CAAA __score 0.5 +warnings",
  );
});

test("FT.TAGVALS has the tags of all sets, each once", async () => {
  const writes = [0, 1].map((set) => `HSET ${fixture.cluster.keyOf(set, 0, "t:")} t a,${set}`);
  await ask(client, "FT.CREATE tagged PREFIX 1 t: SCHEMA t TAG", ...writes);
  expect(await ask(client, "FT.TAGVALS tagged t")).toEqual([
    "*3\r\n$1\r\na\r\n$1\r\n0\r\n$1\r\n1\r\n",
  ]);
});

test("a set sends FT.TAGVALS only the rows with a new tag", async () => {
  await ask(client, ...Array.from({ length: 50 }, (_, n) => `HSET t:more${n} t a`));
  const asked = spyOn(fixture.cluster.writer(0).server.context.cluster!.keys, "askSets");
  await ask(client, "FT.TAGVALS tagged t");
  const answers = await asked.mock.results.at(-1)!.value;
  asked.mockRestore();
  expect(`${answers}`.match(/"key"/g)).toHaveLength(2);
});

test("a query has no partial result while no set serves a slot, or two do", async () => {
  const { cluster } = fixture;
  const count = async (timeoutMs: number) =>
    (await ask(client, `FT.SEARCH pair * LIMIT 0 0 TIMEOUT ${timeoutMs}`))[0];
  cluster.heldSlots.add(700);
  expect(await count(100)).toMatch(/^-(TRYAGAIN|Timeout) /);
  cluster.heldSlots.clear();
  cluster.move([700], 0, [cluster.writer(1)]);
  expect(await count(100)).toMatch(/^-(TRYAGAIN|Timeout) /);
  cluster.move([700], 1);
  expect(await count(0)).toBe("*1\r\n:2\r\n");
});

test("a forwarded transaction can neither search nor pass for a node", async () => {
  const replies = await ask(
    client,
    "MULTI",
    `GET ${fixture.cluster.keyOf(1)}`,
    "FT.SEARCH pair *",
    'FT._READ {"ask":"catalog"}',
    "EXEC",
  );
  expect(replies.at(-1)).toMatch(/outside of MULTI.*only the nodes/s);
});

test("a replica changes the catalog of all sets", async () => {
  const changes = ["FT.CREATE far SCHEMA t TAG", "FT.ALIASADD near far", "FT.DROPINDEX near"];
  const replies = await ask(await fixture.named(0, 1), ...changes);
  expect(replies).toEqual(changes.map(() => "+OK\r\n"));
});

test("a change of the catalog gets only the entries that it names, or all from an older node", async () => {
  const { keys } = fixture.cluster.writer(0).server.context.cluster!;
  const askSets = keys.askSets.bind(keys);
  const asked = spyOn(keys, "askSets");
  const changes = ["FT.CREATE one SCHEMA t TAG", "FT.ALIASADD two one", "FT.DROPINDEX two"];
  const replies = await ask(client, ...changes);
  const answers = await Promise.all(asked.mock.results.map(({ value }) => value));
  asked.mockImplementation((asker, [name, question], count) =>
    askSets(asker, [name!, `${question}`.replace('"names"', '"unknown"')], count),
  );
  replies.push(...(await ask(client, ...changes)));
  asked.mockRestore();
  expect(replies).toEqual(Array(6).fill("+OK\r\n"));
  expect(`${answers}`).toContain('"two"');
  expect(`${answers}`).not.toContain('"pair"');
});

test("a writer offers another set only the entries that it has not confirmed", async () => {
  const { cluster } = fixture;
  const { store } = cluster.writer(0);
  const merge = spyOn(indexesOf(cluster.writer(1).store), "merge");
  let stamp = 0;
  await until("an offer has only new entries", async () => {
    await store.runUnit(() => indexesOf(store).merge([{ name: "offered", stamp: ++stamp }]));
    cluster.tellAll();
    return merge.mock.calls.some(([entries]) => `${entries.map(({ name }) => name)}` === "offered");
  });
  merge.mockRestore();
});

test("a change that runs again after a change of role does not fail by its own effect", async () => {
  const { cluster } = fixture;
  const { server, store } = cluster.writer(0);
  const other = await fixture.named();
  for (const change of ["FT.CREATE twice SCHEMA t TAG", "FT.DROPINDEX twice"]) {
    const [before] = await ask(other, "FT._LIST");
    cluster.links.modes.set(cluster.writer(1).id, "refuse");
    const waiting = ask(client, change);
    await until("one set has the change", async () => (await ask(other, "FT._LIST"))[0] !== before);
    await server.suspend();
    server.resume(store);
    cluster.links.modes.clear();
    expect(await waiting).toEqual(["+OK\r\n"]);
  }
});

test("a query that waits for a slot ends when its index is dropped", async () => {
  const { heldSlots, links } = fixture.cluster;
  await ask(client, "FT.CREATE brief PREFIX 1 b: SCHEMA t TAG");
  heldSlots.add(700);
  const sent = links.frames.length;
  const waiting = ask(client, "FT.SEARCH brief *");
  await until("the query asks again", async () => links.frames.length > sent + 2);
  await ask(await fixture.named(1), "FT.DROPINDEX brief");
  const [reply] = await waiting;
  heldSlots.clear();
  expect(reply).toMatch(/index was changed|no such index/);
});

test("the node that merges rows waits for memory", async () => {
  const { account } = fixture.cluster.nodesOf(0)[1]!.store;
  await ask(client, `HSET p:long t b text ${"x".repeat(40_000)}`);
  const force = spyOn(account, "tryForce").mockReturnValue(false);
  const [reply] = await ask(await fixture.named(0, 1), "FT.SEARCH pair @t:{b}");
  force.mockRestore();
  expect(reply).toStartWith("*3\r\n:1\r\n");
  await until("the memory is back", async () => account.heldBytes === 0);
});

test("an index is not complete while a set without slots has keys to index", async () => {
  const growing = await RoutingFixture.of("memory", [1, 1]);
  const { cluster } = growing;
  try {
    cluster.move(
      Array.from({ length: SLOT_COUNT }, (_, slot) => slot),
      0,
    );
    const { slots } = cluster.writer(1).store;
    await slots.begin("first", [{ start: 9, end: 9 }]);
    const user = await growing.named();
    const isComplete = async () =>
      (await ask(user, "FT.INFO early"))[0]!.includes("+indexing\r\n:0");
    await ask(user, "FT.CREATE early SCHEMA t TAG");
    await sweepUntil(cluster.writer(0).store, ({ root }) => root.fillCursor === FILLED);
    expect(await isComplete()).toBe(false);
    await slots.end("first", true);
    expect(await isComplete()).toBe(true);
  } finally {
    await cluster.stop();
  }
});

test("DD deletes the documents of all sets", async () => {
  expect(await ask(client, "FT.DROPINDEX pair DD", "KEYS p:*")).toEqual(["+OK\r\n", "*0\r\n"]);
});

test("DD spares a key that has arrived, is unread, and will not pass FILTER", async () => {
  const keys = [0, 1].map((at) => fixture.cluster.keyOf(0, at, "u:"));
  await ask(client, "FT.CREATE some PREFIX 1 u: FILTER @n>0 SKIPINITIALSCAN SCHEMA n NUMERIC");
  const { moves } = fixture.cluster.writer(0).store.slots;
  const importing = spyOn(moves, "isImporting").mockReturnValue(true);
  await ask(client, ...keys.map((key, n) => `HSET ${key} n ${n}`), "FT.DROPINDEX some DD");
  importing.mockRestore();
  expect(await ask(client, ...keys.map((key) => `EXISTS ${key}`))).toEqual([":1\r\n", ":0\r\n"]);
});

test("FLUSHALL at one set drops the indexes of the other, too", async () => {
  await ask(await fixture.connect(1), "FLUSHALL");
  fixture.cluster.tellAll();
  await until("no index is left", async () => (await ask(client, "FT._LIST"))[0] === "*0\r\n");
});
