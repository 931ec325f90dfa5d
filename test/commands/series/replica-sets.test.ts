/** Queries by labels in a sharded cluster. */

import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import * as encodedRows from "../../../src/commands/series/encoded-rows.ts";
import * as seriesLinks from "../../../src/commands/shared/series-links.ts";
import * as setQuestions from "../../../src/commands/shared/set-questions.ts";
import { SeriesRows } from "../../../src/search/labels/series-rows.ts";
import {
  modulePayload,
  plainChunk,
  plainHead,
  seriesValue,
} from "../../migration/load/series-bytes.ts";
import { REDUCERS, takenBy } from "../../model/series-ranges.ts";
import { RoutingFixture } from "../../routing/routing-fixture.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { slotOfKey } from "../../support/static-cluster.ts";
import { askLast, manySamples, times } from "./series-node.ts";

setDefaultTimeout(120_000);

const KEYS = ["!", ...times(19, (at) => `"\n\xff${at}`)].sort();
const FIND = "TS.QUERYINDEX a=1";
let fixture: RoutingFixture;
const ask = async (...lines: string[]) => askLast(await fixture.named(0, 1), ...lines);

beforeAll(async () => {
  fixture = await RoutingFixture.of("sockets");
  await ask(...KEYS.map((key) => `TS.ADD ${key} 10 2 LABELS a 1 key ${key}`));
});
afterAll(() => fixture.cluster.stop());

test("a replica merges the rows of all sets by their keys", async () => {
  expect(await ask("TS.MGET SELECTED_LABELS key FILTER a=1")).toEqual(
    KEYS.map((key) => [key, [["key", key]], [10, "2"]]),
  );
  expect(await ask("TS.MRANGE - + FILTER a=1 GROUPBY a REDUCE sum")).toEqual([
    ["a=1", [], [[10, "40"]]],
  ]);
  expect(await ask("TS.MRANGE - + FILTER a=2")).toEqual([]);
});

test("a set sends its part of a group, and not the samples of each series", async () => {
  await ask(...times(40, (at) => `TS.ADD week${at} 0 1 LABELS c 1; TS.ADD week${at} 999 1`));
  using answers = spyOn(encodedRows, "decodeRowsOfSet");
  const [[, , samples]] = await ask(
    "TS.MREVRANGE - + AGGREGATION sum 1 EMPTY FILTER c=1 GROUPBY c REDUCE sum",
  );
  expect(samples).toEqual(times(1000, (at) => [999 - at, at % 999 === 0 ? "40" : "0"]));
  expect(answers.mock.calls.map(([{ length }]) => length < 35_000)).toEqual([true, true]);
});

test.each(Object.keys(REDUCERS))("the parts of a group give its %s", async (name) => {
  const points = times(21, (at) => [1, at === 0 ? Number.NaN : 1.7e9 + at * at] as const);
  await ask(...points.map(([, value], at) => `TS.ADD ${name}${at} 1 ${value} LABELS d ${name}`));
  const [[, , [[, result]]]] = await ask(`TS.MRANGE - + FILTER d=${name} GROUPBY d REDUCE ${name}`);
  expect(Number(result)).toBeCloseTo(
    REDUCERS[name](takenBy(name, points).map(([, value]) => value)),
    8,
  );
});

test("ts-compaction-policy keeps a destination in the slot of its source", async () => {
  const { port } = fixture.cluster.writer(0);
  const key = times(99, (at) => `bare${at}`).find(
    (each) => fixture.cluster.ownerOfSlot(slotOfKey(each)) === 0,
  );
  const policy = "CONFIG SET ts-compaction-policy";
  const lines = [
    `${policy} sum:1s:0s`,
    `TS.ADD ${key} 1 5`,
    `${policy} `,
    `TS.ADD ${key} 1000 1`,
    `TS.GET {${key}}_SUM_1000`,
  ];
  expect(
    (
      await askAll(
        port,
        lines.map((line) => line.split(" ")),
      )
    ).at(-1),
  ).toEqual([0, "5"]);
});

test("the name of a destination does not depend on the hash", async () => {
  const first = (nameOf: (at: number) => string, isChance: (key: string) => boolean) =>
    times(50_000, nameOf).find(
      (key) => isChance(key) && fixture.cluster.ownerOfSlot(slotOfKey(key)) === 0,
    )!;
  const isBareNear = (key: string) => slotOfKey(`${key}_SUM_1000`) === slotOfKey(key);
  const isBracedNear = (key: string) => slotOfKey(`{${key}}`) === slotOfKey(key);
  const plain = first((at) => `near${at}`, isBareNear);
  const tagged = first((at) => `a{${at}}`, isBareNear);
  const closed = first((at) => `near}${at}`, isBracedNear);
  const keys = [plain, tagged, closed];
  const replies = await askAll(fixture.cluster.writer(0).port, [
    ["CONFIG", "SET", "ts-compaction-policy", "sum:1s:0s"],
    ...keys.map((key) => ["TS.ADD", key, "1", "5"]),
    ["CONFIG", "SET", "ts-compaction-policy", ""],
    ...keys.map((key) => ["TS.INFO", key]),
  ]);
  expect(replies.slice(-3).map((info) => /[^,]*_SUM_1000/.exec(`${info}`)?.[0])).toEqual([
    `{${plain}}_SUM_1000`,
    `${tagged}_SUM_1000`,
    undefined,
  ]);
});

test("a long answer is not parsed in one step", async () => {
  await ask("TS.CREATE long LABELS b 1", manySamples("long", 5000));
  using parsed = spyOn(JSON, "parse");
  expect(await ask("TS.MRANGE - + FILTER b=1")).toEqual([
    ["long", [], times(5000, (at) => [at, "1"])],
  ]);
  expect(Math.max(...parsed.mock.calls.map(([text]) => text.length))).toBeLessThan(1000);
});

test("a transaction can neither query other nodes nor pass for a node", async () => {
  const replies = await ask(
    `MULTI; GET ${fixture.cluster.keyOf(1)}`,
    FIND,
    "TS._READ a=1 ts.queryindex; EXEC",
  );
  expect(`${replies}`).toMatch(/outside of MULTI.*only the nodes/);
});

test("a query waits while no set serves a slot", async () => {
  const { heldSlots, links } = fixture.cluster;
  const sent = links.frames.length;
  heldSlots.add(slotOfKey(KEYS[0]));
  let isAnswered = false;
  const waiting = ask(FIND).finally(() => {
    isAnswered = true;
  });
  await until("the query asks again", async () => isAnswered || links.frames.length > sent + 4);
  heldSlots.clear();
  expect(await waiting).toEqual(KEYS);
});

test("a set hides the series of a slot that has left it", async () => {
  const { cluster } = fixture;
  const slot = slotOfKey(KEYS[0]);
  const owner = cluster.ownerOfSlot(slot);
  cluster.move([slot], 1 - owner);
  const keys = await ask(FIND);
  cluster.move([slot], owner);
  expect(keys).toEqual(KEYS.slice(1));
});

test("a set that loses a slot during a query is asked again", async () => {
  using lost = spyOn(setQuestions, "hasLostSlots").mockReturnValueOnce(true);
  // The first run of each set finds no row, and lasts until one set has looked at its slots.
  const { each } = SeriesRows.prototype;
  let runs = 0;
  using _ = spyOn(SeriesRows.prototype, "each").mockImplementation(function* (take) {
    if (++runs > 2) yield* each.call(this, take);
    else while (lost.mock.calls.length === 0) yield;
  });
  expect(await ask(FIND)).toEqual(KEYS);
});

test("RESTORE refuses a rule between two slots, and one from the plain mode is logged and counted", async () => {
  const { port, server } = fixture.cluster.writer(0);
  const key = fixture.cluster.keyOf(0);
  const restore = (destination: string) => {
    const value = seriesValue(8, plainHead(`${destination} 10 0 3 0 1.0`), plainChunk([1]));
    return ["RESTORE", key, "0", modulePayload(value), "REPLACE"];
  };
  expect(await askAll(port, [restore("far"), ["EXISTS", key], restore(`{${key}}near`)])).toEqual([
    expect.stringContaining('destination "far" is in another slot'),
    0,
    "OK",
  ]);
  using _ = spyOn(seriesLinks, "refuseDistantRule").mockReturnValue();
  await askAll(port, [restore("far")]);
  using warned = spyOn(server.context.logger, "warn");
  const [, info] = await askAll(port, [
    ["TS.ADD", key, "10", "1"],
    ["INFO", "dkv"],
  ]);
  expect(warned.mock.calls.flatMap(([{ destination }]) => destination ?? [])).toEqual(['"far"']);
  expect(info).toContain("cluster_rule_results_dropped:1\r");
});
