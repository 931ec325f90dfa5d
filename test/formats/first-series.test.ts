/** A cluster takes its first time series only when all its nodes read format 8, and its first NaN when they read format 9. */
import { afterAll, expect, test } from "bun:test";
import { askAll } from "../support/dkv-cluster.ts";
import { MemoryLinks, StaticCluster } from "../support/static-cluster.ts";

let cluster: StaticCluster;
afterAll(() => cluster?.stop());

test("each command that creates a series is refused while a node reads only format 7", async () => {
  cluster = await StaticCluster.start({ sets: [2, 1], links: new MemoryLinks() });
  // The second set makes the payloads: one of a root alone, and one with pages.
  const source = cluster.keyOf(1);
  const samples = Array.from({ length: 10_000 }, (_, at) => [source, `${at}`, `${Math.sqrt(at)}`]);
  const [, empty, , long] = await askAll(cluster.writer(1).port, [
    ["TS.CREATE", source, "LABELS", "room", "hall"],
    ["DUMP", source],
    ["TS.MADD", ...samples.flat()],
    ["DUMP", source],
  ]);
  const creations = [
    ["TS.CREATE"],
    ["TS.CREATE", "LABELS", "room", "hall"],
    ["TS.ADD", "1", "1"],
    ["TS.INCRBY", "1"],
    ["TS.DECRBY", "1"],
    ["RESTORE", "0", `${empty}`],
    ["RESTORE", "0", `${long}`],
  ].map((words, at) => words.toSpliced(1, 0, cluster.keyOf(0, at)));

  const { port, store } = cluster.writer(0);
  const { nextSequence, format } = store.log;
  cluster.oldVersion = "0.8.0";
  cluster.oldNodes.add(cluster.nodesOf(0)[1]!.id);
  cluster.tellAll();
  const refusal = expect.stringContaining("runs dkv 0.8.0, which has no time series");
  expect(await askAll(port, creations)).toEqual(creations.map(() => refusal));
  expect([store.log.nextSequence, store.log.format]).toEqual([nextSequence, format]);

  cluster.oldNodes.clear();
  cluster.tellAll();
  expect((await askAll(port, creations)).join(" ")).toMatch(/^OK OK 1 \d+ \d+ OK OK$/);
  expect(store.log.format).toBe(8);
}, 120_000);

test("NaN and the rules that count it are refused while a node reads only format 8", async () => {
  const source = cluster.keyOf(1, 1);
  const [, payload] = await askAll(cluster.writer(1).port, [
    ["TS.ADD", source, "1", "nan"],
    ["DUMP", source],
  ]);
  const { port, store } = cluster.writer(0);
  const [key, other] = [cluster.keyOf(0), `{${cluster.keyOf(0)}}`];
  const writes = [
    ["TS.MADD", key, "1", "1", key, "2", "nan"],
    ["TS.CREATERULE", key, other, "AGGREGATION", "countAll", "5"],
    ["RESTORE", `${other}new`, "0", `${payload}`],
  ];
  cluster.oldVersion = "0.9.0";
  cluster.oldNodes.add(cluster.nodesOf(0)[1]!.id);
  cluster.tellAll();
  const refusal = expect.stringContaining("runs dkv 0.9.0");
  expect(await askAll(port, [["TS.CREATE", other], ...writes])).toEqual([
    "OK",
    refusal,
    refusal,
    refusal,
  ]);
  cluster.oldNodes.clear();
  cluster.tellAll();
  expect(await askAll(port, writes)).toEqual([[1, 2], "OK", "OK"]);
  expect(store.log.format).toBe(9);
}, 120_000);
