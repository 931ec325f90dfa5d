/** Vector sets through replicas, moves, backups, exports, imports and power failures. */
import { afterEach, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { checkIndexes } from "../../../src/search/index/check-indexes.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { blobOf, VectorSetModel } from "../../model/vector-set-model.ts";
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

const ask = async (port: number, line: string, ...more: string[]) =>
  (await askAll(port, [[...line.split(" "), ...more]]))[0];

test(`a replica finds the newest elements, also after a failover, seed ${SEED}`, async () => {
  const cluster = await PlainCluster.start();
  cleanUps.push(() => cluster.stop());
  const model = new VectorSetModel(new SimRandom(SEED));
  const { port } = cluster.replica;
  for (const count of [1700, 200, 200]) {
    await model.write(port, count, 0.1);
    const [name, { values }] = [...model.elements].at(-1)!;
    const requests = [
      ["READONLY"],
      ["VISMEMBER", model.key, name],
      ["VSIM", model.key, "FP32", blobOf(values), "COUNT", "1"],
    ];
    await until("the replica has it", async () => (await askAll(port, requests))[1] === 1);
    expect(await askAll(port, requests)).toEqual(["OK", 1, [name]]);
  }
  // The next writer takes over with a cache from before the last writes.
  const search = ["VSIM", model.key, "FP32", blobOf(model.vector())];
  for (const node of cluster.nodes) await askAll(node.port, [["READONLY"], search]);
  await model.write(port, 200, 0.9);
  await cluster.failOver();
  await model.check(port);
  await model.write(cluster.replica.port, 300, 0.5);
  await model.check(cluster.replica.port);
});

test(`a set moves under writes, is restored, exported and imported, seed ${SEED}`, async () => {
  const root = mkdtempSync(join(tmpdir(), "dkv-vector-sets-"));
  cleanUps.push(() => rmSync(root, { recursive: true }));
  const [backup, file] = [join(root, "backup"), join(root, "exported.rdb")];
  const flags = ["--backup-to", backup, "--cluster-redirect", "forward", "--appendfsync", "no"];
  const cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 1, writeQuorum: 1, flags });
  cleanUps.push(() => cluster.stop());
  const ports = cluster.nodes.map((node) => node.port);
  const port = ports[0]!;
  // The set is too large for one RESTORE of an import.
  const model = new VectorSetModel(new SimRandom(SEED), "NOQUANT", 256);
  await model.write(port, 1600);
  const slot = await ask(port, "CLUSTER KEYSLOT vectors");
  const replies = [];
  for (const to of [...ports, port]) {
    replies.push(
      `${await ask(port, `CLUSTER MOVE ${slot}-${slot} TO ${await ask(to, "CLUSTER MYID")}`)}`,
    );
    await until("the move has ended", async () => {
      await model.write(port, 20, 0.45);
      return `${await ask(port, "CLUSTER MOVES")}` === "";
    });
    await model.check(port);
  }
  expect(replies.slice(1).filter((reply) => reply.startsWith("-"))).toEqual([]);
  for (const each of ports)
    await until("SAVE succeeds", async () => (await ask(each, "SAVE")) === "OK");

  const restored = ManagedDkv.prepare([]);
  cleanUps.push(() => restored.dispose());
  const { directory } = restored;
  for (const words of [
    ["restore", backup, "--dir", directory],
    ["check", directory],
    ["export", directory, file],
  ])
    expect(await runTool(words)).toMatchObject({ status: 0 });
  const target = await new StartingNode(imageOf({})).start();
  cleanUps.push(() => target.stop());
  for (const source of [[file], [`redis://127.0.0.1:${port}`, "--scan"]]) {
    await ask(target.port, "FLUSHALL");
    expect(await runToolHere(["import", ...source, "-p", `${target.port}`])).toMatchObject({
      status: 0,
    });
    await model.check(target.port);
  }
  // The scan finds the key twice, since the set that it has just left lists it, too.
  expect(await ask(target.port, "INFO commandstats")).toContain(
    `vadd:calls=${3 * model.elements.size},`,
  );
  await expectEqual(port, target.port);
  const [name] = model.elements.keys();
  await ask(target.port, "VADD vectors FP32", blobOf(model.vector()), name!, "NOQUANT");
  expect((await verify(port, target.port)).stdout).toContain("dimension");
  await ask(target.port, "VSETATTR vectors", name!, "other");
  expect((await verify(port, target.port)).stdout).toContain("attributes of");
});

test(`a power failure leaves a whole number of commands, the answered ones among them, seed ${SEED}`, async () => {
  const model = new VectorSetModel(new SimRandom(SEED));
  const first = await new StartingNode(imageOf({}), ["--appendfsync", "always"]).start();
  const { trace } = first.fileSystem;
  const history: { changeCount: number; names: string[] }[] = [];
  // The first list splits within the single writes.
  for (let at = 0; at < 250; at++) {
    await model.write(first.port, at === 0 ? 620 : 1, at < 150 ? 0.05 : 0.5);
    history.push({ changeCount: trace.length, names: [...model.elements.keys()].sort() });
  }
  await first.stop();
  const states = new CrashStates(first.fileSystem);
  const chance = seededRandom(SEED);
  for (const [at, { change }] of trace.entries()) {
    const answered = history.findLastIndex(({ changeCount }) => changeCount <= at);
    if (answered >= 0 && at % (Math.floor(trace.length / CRASH_STATES) | 1) === 0) {
      const node = await new StartingNode(states.choose(chance).image).start();
      const allowed = history.slice(answered, answered + 2).map(({ names }) => names);
      expect(allowed).toContainEqual((await ask(node.port, "VRANGE vectors - +")) as string[]);
      expect(await checkIndexes(node.server.context.store)).toEqual([]);
      await node.stop();
      expect(checkOf(node.fileSystem).damage).toEqual([]);
    }
    states.add(change);
  }
});
