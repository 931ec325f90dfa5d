/** Time series in clusters of real processes. */
import { afterEach, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DkvCluster, until } from "../../support/dkv-cluster.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { PlainCluster } from "../../support/plain-cluster.ts";
import { RawConnection } from "../../support/raw-connection.ts";
import { runTool } from "../../support/tool.ts";
import { askLast, manySamples, times } from "./series-node.ts";

setDefaultTimeout(600_000);

const FIND = "TS.QUERYINDEX a=1";
const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  for (const step of cleanUps.splice(0).reverse()) await step();
});

async function ask({ port }, ...lines: string[]) {
  const connection = await RawConnection.open(port);
  return await askLast(connection, ...lines).finally(() => connection.close());
}

async function expectRights(node, key, select = "PING") {
  await ask(node, `ACL SETUSER some on nopass +@all ~${key}`);
  expect(await ask(node, "AUTH some any", select, FIND)).toEqual([key]);
  expect(await ask(node, "AUTH some any", select, "TS.MGET FILTER a=1")).toStartWith("-NOPERM");
  expect(await ask(node, "TS._READ a=1 ts.queryindex")).toContain("only the nodes");
}

test("a replica of a plain set answers queries by labels, also after a failover", async () => {
  const cluster = await PlainCluster.start();
  cleanUps.push(() => cluster.stop());
  const keys = ["from", "to"];
  const script = "return{redis.call('TS.QUERYINDEX','a=1')} 0";
  await ask(
    cluster.replica,
    "SELECT 2",
    ...keys.map((key) => `TS.CREATE ${key} LABELS a 1`),
    "TS.CREATERULE from to AGGREGATION sum 10; TS.ADD from 1 5",
  );
  for (const mode of ["READWRITE", "READONLY"])
    for (const lines of [
      FIND,
      `MULTI; TYPE none; ${FIND}; EXEC`,
      `EVAL ${script}`,
      `EVAL_RO ${script}`,
    ])
      expect(`${mode} ${lines} ${await ask(cluster.replica, mode, "SELECT 2", lines)}`).toEndWith(
        `${keys}`,
      );
  const search = "EVAL_RO return{redis.call('FT.SEARCH','i','*')} 0";
  expect(await ask(cluster.replica, "FT.CREATE i SCHEMA t TAG; READONLY", search)).toEqual([[0]]);
  await expectRights(cluster.replica, "to", "SELECT 2");
  await cluster.failOver();
  expect(
    await ask(cluster.replica, "SELECT 2; TS.ADD from 10 1; RENAME from new; TS.MGET FILTER a=1"),
  ).toEqual([
    ["new", [], [10, "1"]],
    ["to", [], [0, "5"]],
  ]);
});

test("a query of shards has each series once during moves and after a restore, and fails without a set", async () => {
  const root = mkdtempSync(join(tmpdir(), "dkv-series-"));
  cleanUps.push(() => rmSync(root, { recursive: true }));
  const backup = join(root, "backup");
  const flags = ["--backup-to", backup, "--cluster-redirect", "forward", "--appendfsync", "no"];
  const cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 1, writeQuorum: 1, flags });
  cleanUps.push(() => cluster.stop());
  const [first, second] = cluster.nodes;
  const keys = times(200, (at) => `s${at}`).sort();
  const sums = "TS.MRANGE - + LATEST FILTER b=1 GROUPBY b REDUCE sum";
  let count = 70;
  const expected = () => [["b=1", [], [[0, `${count * keys.length}`]]]];
  await ask(
    first,
    ...keys.flatMap((key) => [
      `TS.CREATE ${key} LABELS a 1; TS.CREATE {${key}} LABELS b 1; TS.CREATERULE ${key} {${key}} AGGREGATION sum 1000000`,
      manySamples(key, count),
    ]),
  );
  await expectRights(first, "s7");
  for (const to of [first, second]) {
    await ask(first, `CLUSTER MOVE 500-523 TO ${await ask(to, "CLUSTER MYID")}; PING`);
    await until("the moves have ended", async () => {
      const moves = await ask(first, "CLUSTER MOVES");
      await ask(first, ...keys.map((key) => `TS.ADD ${key} ${count} 1`));
      count++;
      expect([await ask(first, FIND), await ask(second, sums)]).toEqual([keys, expected()]);
      return moves.length === 0;
    });
  }
  for (const node of cluster.nodes)
    await until("SAVE succeeds", async () => (await ask(node, "SAVE")) === "OK");
  await second.kill();
  const refusal = ask(first, FIND);

  const restored = ManagedDkv.prepare(["--maxmemory", "256mb", "--engine-warm-up-ms", "0"]);
  cleanUps.push(() => restored.dispose());
  expect(await runTool(["restore", backup, "--dir", restored.directory])).toMatchObject({
    status: 0,
  });
  expect(await runTool(["check", restored.directory])).toMatchObject({ status: 0 });
  await restored.restart();
  await until("the server has its keys", async () => (await ask(restored, "DBSIZE")) === 400);
  expect([await ask(restored, FIND), await ask(restored, sums)]).toEqual([keys, expected()]);
  expect(await refusal).toMatch(/^-(CLUSTERDOWN|TRYAGAIN)/);
});
