/** A cluster takes its first time series only when all its nodes read format 8. */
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
