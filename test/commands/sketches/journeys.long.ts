/** Sketches through replicas, moves, backups, exports, imports and power failures. */
import { afterEach, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { askLines, SKETCH_KEYS, SketchModel } from "../../model/sketch-model.ts";
import { SimRandom } from "../../sim/random.ts";
import { checkOf } from "../../store/door-support.ts";
import { CrashStates, seededRandom } from "../../support/crash-states.ts";
import { askAll, DkvCluster, until } from "../../support/dkv-cluster.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { PlainCluster } from "../../support/plain-cluster.ts";
import { runTool } from "../../support/tool.ts";
import { expectEqual, runToolHere, verify } from "../../support/verify.ts";

setDefaultTimeout(600_000);

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const CRASH_STATES = Number(process.env["DKV_CRASH_STATES"] ?? 12);
const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  for (const step of cleanUps.splice(0).reverse()) await step();
});

const ask = async (port: number, line: string) => `${await askAll(port, [line.split(" ")])}`;
const stateOf = async (port: number) =>
  Bun.hash(`${await askLines(port, ...SKETCH_KEYS.map((key) => `DUMP ${key}`))}`);

test(`a replica has the same sketches after a failover, seed ${SEED}`, async () => {
  const cluster = await PlainCluster.start();
  cleanUps.push(() => cluster.stop());
  const model = new SketchModel(new SimRandom(SEED), 130);
  for (let round = 0; round < 60; round++) await model.write(cluster.replica.port, 10);
  const before = await stateOf(cluster.replica.port);
  await cluster.failOver();
  expect(await stateOf(cluster.replica.port)).toBe(before);
});

test(`sketches move under writes, are restored, exported, imported and verified, seed ${SEED}`, async () => {
  const root = mkdtempSync(join(tmpdir(), "dkv-sketches-"));
  const restored = ManagedDkv.prepare([]);
  cleanUps.push(
    () => rmSync(root, { recursive: true }),
    () => restored.dispose(),
  );
  const [backup, file] = [join(root, "backup"), join(root, "exported.rdb")];
  const flags = ["--backup-to", backup, "--cluster-redirect", "forward", "--appendfsync", "no"];
  const cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 1, writeQuorum: 1, flags });
  cleanUps.push(() => cluster.stop());
  const [port, other] = cluster.nodes.map((node) => node.port) as [number, number];
  // All but the digest are too large for one RESTORE of an import.
  const model = new SketchModel(new SimRandom(SEED), 98_000);
  await model.write(port, 400);
  const slot = await ask(port, "CLUSTER KEYSLOT s");
  let reply = "";
  for (const to of [other, port]) {
    reply = await ask(port, `CLUSTER MOVE ${slot}-${slot} TO ${await ask(to, "CLUSTER MYID")}`);
    await until("the move has ended", async () => {
      await model.write(port, 5);
      return (await ask(port, "CLUSTER MOVES")) === "";
    });
  }
  expect(reply).not.toStartWith("-");
  await model.check(port);
  for (const each of [port, other])
    await until("SAVE succeeds", async () => (await ask(each, "SAVE")) === "OK");
  expect(await runTool(["restore", backup, "--dir", restored.directory])).toMatchObject({
    status: 0,
  });
  expect(await runTool(["check", restored.directory])).toMatchObject({ status: 0 });
  expect(await runTool(["export", restored.directory, file])).toMatchObject({ status: 0 });

  const target = await new StartingNode(
    imageOf({ "dump.rdb": await Bun.file(file).bytes() }),
  ).start();
  cleanUps.push(() => target.stop());
  await model.check(target.port);
  for (const source of [[file], [`redis://127.0.0.1:${port}`, "--scan"]]) {
    await ask(target.port, "FLUSHALL");
    expect(await runToolHere(["import", ...source, "-p", `${target.port}`])).toMatchObject({
      status: 0,
    });
    await model.check(target.port);
    await expectEqual(port, target.port);
  }
  expect(await ask(target.port, "INFO commandstats")).toContain("cf._load");
  for (const [at, each] of [port, target.port].entries())
    await askLines(
      each,
      `CF.ADD {s}cf new${at}`,
      `CMS.INCRBY {s}cms new${at} 1`,
      `TOPK.ADD {s}topk new${at}`,
      `TDIGEST.ADD {s}tdigest ${30_000 + 100 * at}`,
    );
  const { stdout } = await verify(port, target.port);
  for (const place of ["of the bits", "the counters", "cells in use", "mean"])
    expect(stdout).toContain(place);
});

test(`a power failure leaves whole transactions, the answered ones among them, seed ${SEED}`, async () => {
  const model = new SketchModel(new SimRandom(SEED), 130);
  const first = await new StartingNode(imageOf({}), ["--appendfsync", "always"]).start();
  const { trace } = first.fileSystem;
  const history = [];
  for (let round = 0; round < 70; round++) {
    await model.write(first.port, 10);
    history.push({ changeCount: trace.length, state: await stateOf(first.port) });
  }
  await first.stop();
  const states = new CrashStates(first.fileSystem);
  const chance = seededRandom(SEED);
  const distance = Math.floor(trace.length / CRASH_STATES) | 1;
  for (const [at, { change }] of trace.entries()) {
    const answered = history.findLastIndex(({ changeCount }) => changeCount <= at);
    if (answered >= 0 && at % distance === 0) {
      const node = await new StartingNode(states.choose(chance).image).start();
      expect(history.slice(answered, answered + 2).map(({ state }) => state)).toContain(
        await stateOf(node.port),
      );
      await node.stop();
      expect(checkOf(node.fileSystem).damage).toEqual([]);
    }
    states.add(change);
  }
});
