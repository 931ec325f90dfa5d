/** An export has all replica sets and all acknowledged writes, unless it is asked for a part. */
import { expect, test } from "bun:test";
import { type ExportedNode, requireCoverage } from "../../../src/migration/export/set-coverage.ts";
import { ALL_SLOTS, idOf, setId, setOf } from "../../cluster/recovery/reports.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { StaticCluster } from "../../support/static-cluster.ts";

const [LOWER, UPPER] = [[{ start: 0, end: 511 }], [{ start: 512, end: 1023 }]];
const DOCUMENTS = [setOf(0, [0, 1, 2], LOWER), setOf(1, [3, 4, 5], UPPER)];

const node = (number: number, more: Partial<ExportedNode> = {}) => ({
  setId: setId(number < 3 ? 0 : 1),
  nodeId: idOf(number),
  incarnation: 1,
  own: { document: DOCUMENTS[number < 3 ? 0 : 1]!, version: 1 },
  ...more,
});

function problemOf(nodes: ReturnType<typeof node>[], wanted = ALL_SLOTS): string {
  try {
    requireCoverage(
      Map.groupBy(nodes, (each) => each.setId),
      wanted,
    );
    return "";
  } catch (error) {
    return (error as Error).message;
  }
}

test("directories have to cover the slots that are asked for", () => {
  expect(problemOf([node(0), node(2), node(4), node(5)])).toBe("");
  expect(problemOf([node(0), node(1)])).toMatch(/slots 512-1023: .*--set [0-9a-f]{8}$/);
  expect(problemOf([node(0), node(1), node(3)], LOWER)).toBe("");
  const smaller = { document: { ...DOCUMENTS[0]!, slots: [{ start: 0, end: 9 }] }, version: 2 };
  expect(problemOf([node(0), node(1, { own: smaller })], LOWER)).toContain("slots 10-511");
  expect(problemOf([node(0, { own: undefined })], LOWER)).toContain("no directory tells the slots");
});

test.each([
  ["one node", [node(0)]],
  ["two copies of one node", [node(0), node(0)]],
  ["a node and a learner", [node(0), node(1, { nodeId: idOf(9) })]],
  ["a node and one that has lost data", [node(0), node(1, { incarnation: 2 })]],
])("%s of three may lack acknowledged writes", (_, nodes) => {
  expect(problemOf(nodes, LOWER)).toContain("1 of the 3 members");
});

test("SYNC gives one of several sets only to a client that has read the map", async () => {
  const cluster = await StaticCluster.start({ sets: [1, 1] });
  const sync = async (...before: string[][]) => {
    const requests = [...before, ["REPLCONF", "capa", "eof", "rdb-only", "1"], ["SYNC"]];
    return `${(await askAll(cluster.writer(0).port, requests)).at(-1)}`;
  };
  try {
    expect(await sync(["CLUSTER", "NODES"])).not.toContain("only the keys of its replica set");
    expect(await sync()).toContain("redis-cli --cluster backup");
  } finally {
    await cluster.stop();
  }
});
