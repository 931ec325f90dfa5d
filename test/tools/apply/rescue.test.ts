/** What `--replace`, `--from` and `--restore` refuse, and what their plans say. procedures.long.ts disturbs their runs. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import { readFolder } from "../../../src/tools/apply/folder/folder-store.ts";
import type { ApplyFlags } from "../../../src/tools/apply/procedure.ts";
import { withNewNames, withZookeeperPath } from "../../../src/tools/apply/rescue/folder-edits.ts";
import { UNDO_FLUSH } from "../../../src/tools/apply/rescue/undo-flush.ts";
import { Bench, HOSTS, NEW, packageOf, removeBenches } from "./bench.ts";
import { bootAll, isServing, processes } from "./model.ts";
import { ModelSite } from "./model-site.ts";
import { BACKUP, dataOn, lose, loseName, servingSix, write } from "./rescue-scenarios.ts";

let serving: Bench;

beforeAll(async () => {
  serving = await Bench.serving();
  write(serving, 100);
});
afterAll(removeBenches);

const apply = (bench: Bench, flags: Partial<ApplyFlags>) =>
  bench.apply({ package: packageOf(NEW), ...flags });
const intact = () => undefined;
const loseTwo = (bench: Bench) => lose(bench, "db2", "db3");
const loseAll = (bench: Bench) => lose(bench, ...HOSTS);

function loseOneAndData(bench: Bench): void {
  lose(bench, "db2");
  bench.world.machines["db3"]!.services["dkv"]!.data = undefined;
}

function mixClusters(bench: Bench): void {
  lose(bench, "db3");
  dataOn(bench, "db2")!.history = "another";
}

test.each<[Partial<ApplyFlags>, string, (bench: Bench) => unknown]>([
  [{ replace: ["db2"] }, "db2 still answers as a member", intact],
  [{ replace: ["db2=db4"] }, "db2 still answers as a member", intact],
  [{ replace: ["db9"] }, "has no machine db9", intact],
  [{ replace: ["db2=db3"] }, "db3 is a machine of this cluster already", intact],
  [{ replace: ["db2="] }, "cannot read 'db2='", intact],
  [{ replace: ["db2=a b"] }, "cannot reach 'a b'", intact],
  [{ replace: ["db2", "db2=db4"] }, "names a machine twice", intact],
  [{ replace: ["db2"] }, "no majority of ZooKeeper", loseTwo],
  [{ replace: ["db2", "db3"] }, "no majority of ZooKeeper", loseTwo],
  [{ replace: ["db2"] }, "db3 lost data, too", loseOneAndData],
  [{ from: ["db1", "db2"] }, "data of different clusters", mixClusters],
  [{ from: ["db1"] }, "a majority still answers", intact],
  [{ from: ["db1"] }, "a majority still answers", (bench) => lose(bench, "db2")],
  [{ from: ["db2"] }, "db2 has no data of a replica set", loseTwo],
  [{ from: ["db1"], replace: ["db1"] }, "both name db1", loseTwo],
  [{ undoFlush: true }, "installs no package", intact],
  [{ restart: ["zookeeper"] }, "no machine has a service zookeeper", intact],
  [{ restore: true, at: "500" }, "has no such moment", loseAll],
  [{ restore: true, source: BACKUP }, "db1/dkv.conf:", intact],
  [{ restore: true, source: "file:///var//backups/dkv/" }, "would write its backup into", intact],
  [{ restore: true, source: "main" }, "is no place of a backup", intact],
  [{ restore: true, sourceKey: "key" }, "need --source", intact],
  [{ restore: true, source: "/other", sourceKey: "/absent" }, "cannot read /absent", intact],
  [
    { restore: true },
    "needs cluster-slot-hash crc16",
    (it) => it.set("cluster-slot-hash", "crc32"),
  ],
  [{ restore: true }, "free, and the backup needs", (bench) => write(bench, 2e9)],
  [
    { restore: true },
    "2 replica sets on 6 nodes",
    ({ world }) => Object.assign(world.backups[BACKUP]![0]!, { sets: 2 }),
  ],
])("cluster apply %j changes nothing, and says '%s'", async (flags, words, occasion) => {
  const bench = serving.copy();
  occasion(bench);
  const snapshot = () => [
    readFolder(bench.path).files,
    bench.world.stops.length,
    Object.values(bench.world.machines).map(({ version, files }) => [version, { ...files }]),
  ];
  const before = snapshot();
  const { exitCode, text } = await apply(bench, flags);
  expect([exitCode, text]).toEqual([2, expect.stringContaining(words)]);
  expect(snapshot()).toEqual(before);
});

test("--undo-flush refuses while the backup may lack the flush", async () => {
  const bench = serving.copy();
  const site = new ModelSite(bench.world, []);
  const cluster = site.openCluster();
  site.openCluster = () => ({ ...cluster, save: async () => ["db1 answers: ERR"] });
  const { exitCode, text } = await bench.run(UNDO_FLUSH, { undoFlush: true }, site);
  expect([exitCode, text]).toEqual([2, expect.stringContaining("may lack the flush: db1")]);
});

test("no rescue stops a running node of another cluster", async () => {
  const other = serving.copy();
  const { world } = other;
  const staging = Object.assign(Bench.afterInit({ backupTo: "/var/backups/dkv/staging" }), {
    world,
  });
  const refused = [await apply(staging, { restore: true, source: BACKUP })];
  expect(world.stops).toEqual([]);

  const stranger = (await Bench.serving()).world.machines["db2"]!;
  for (const flags of [{ replace: ["db2"] }, { from: ["db1"] }]) {
    const bench = serving.copy();
    if (flags.from) loseTwo(bench);
    bench.world.machines["db2"] = structuredClone(stranger);
    refused.push(await apply(bench, flags));
  }
  for (const { exitCode, text } of refused)
    expect([exitCode, text]).toEqual([2, expect.stringContaining("a node of another cluster")]);

  for (const { services } of Object.values(world.machines))
    for (const service of Object.values(services))
      Object.assign(service, { activity: "stopped", isEnabled: false });
  staging.pass(1);
  const { exitCode, text } = await apply(staging, { restore: true, source: BACKUP });
  expect(exitCode, text).toBe(0);
});

test("--from names the loss, and says whether the backup is newer than the survivor", async () => {
  const planOf = async (archived: number) => {
    const bench = serving.copy();
    write(bench, 100, archived);
    loseTwo(bench);
    return (await apply(bench, { from: ["db1"], dryRun: true })).text;
  };
  expect(await planOf(100)).toMatch(/LOSS: .* frame 100\.\nThe backup has nothing that db1 lacks/);
  expect(await planOf(101)).toMatch(/THE BACKUP IS NEWER than db1: .* frame 101\. --restore/);
});

test("--from keeps the other sets of a sharded cluster running, and refuses if one has no survivor", async () => {
  const bench = await servingSix();
  write(bench, 100);
  const hopeless = bench.copy();
  lose(hopeless, "db2", "db3", "db4", "db5", "db6");
  expect((await apply(hopeless, { from: ["db1"] })).text).toContain(
    "the data of replica set set 2",
  );
  loseTwo(bench);
  expect((await apply(bench, { from: ["db1"] })).exitCode).toBe(0);
  expect([bench.world.stops, bench.world.violations]).toEqual([["db1 dkv-zookeeper"], []]);
});

test("a damaged backup leaves the running cluster as it was", async () => {
  const bench = serving.copy();
  Object.assign(bench.world.backups[BACKUP]![0]!, { isDamaged: true });
  const { exitCode, text } = await apply(bench, { restore: true });
  expect([exitCode, text]).toEqual([1, expect.stringMatching(/IS MOVED ASIDE.*is damaged/s)]);
  expect([bench.world.stops, isServing(bench.world)]).toEqual([[], true]);
  expect((await bench.apply()).text).toContain("Nothing to do");
});

test("after a failed restore, neither a boot nor a plain apply starts an empty machine", async () => {
  const bench = serving.copy();
  Object.assign(bench.world.backups[BACKUP]![0]!, { isDamaged: true });
  loseAll(bench);
  expect((await apply(bench, { restore: true })).exitCode).toBe(1);
  bootAll(bench.world);
  expect((await apply(bench, {})).exitCode).toBe(2);
  expect(processes(bench.world, "node")).toEqual([]);
});

async function killRestoreAfter(bench: Bench, title: string): Promise<void> {
  const { text } = await bench.apply({ restore: true, dryRun: true });
  const killAfter = Number.parseInt(text.split("\n").find((line) => line.includes(title))!, 10);
  expect((await bench.apply({ restore: true }, { killAfter })).exitCode).toBeUndefined();
}

test("an unfinished restore refuses other procedures, and keeps its moment", async () => {
  const bench = serving.copy();
  await killRestoreAfter(bench, "note the new cluster");
  for (const flags of [{}, { replace: ["db2"] }])
    expect((await bench.apply(flags)).text).toMatch(/Finish it first: .* --restore$/);
  write(bench, 200);
  expect((await bench.apply({ restore: true })).exitCode).toBe(0);
  expect(dataOn(bench, "db1")!.frame).toBe(100);
});

test("a restore that has only fetched does not keep its moment", async () => {
  const bench = serving.copy();
  await killRestoreAfter(bench, "fetch and verify");
  write(bench, 200);
  expect((await bench.apply({ restore: true })).exitCode).toBe(0);
  expect(dataOn(bench, "db1")!.frame).toBe(200);
});

test("a copy of the folder from before the last restore is refused", async () => {
  const bench = serving.copy();
  await bench.apply({ restore: true });
  write(bench, 200);
  const copy = bench.copy();
  await bench.apply({ restore: true });
  write(bench, 300);
  copy.world = bench.world;
  loseAll(copy);
  expect((await apply(copy, { restore: true })).text).toContain("began after this folder's");
});

test("a new name restarts the servers with higher numbers first, and waits for the new one", async () => {
  const bench = serving.copy();
  const replace = [loseName(bench, "db2", "db4")];
  bench.pass(5);
  const { text } = await apply(bench, { replace, dryRun: true });
  expect(text).toMatch(/db3: restart dkv-zookeeper.*ZooKeeper on db4.*db1: restart dkv-zookeeper/s);
});

test("a new name changes only that name, and gets its own certificate", () => {
  const hosts = ["db1", "db11", "2001:db8::3"];
  const bench = Bench.afterInit({ hosts, tls: true });
  const replace = ["db1=2001:db8::4", "2001:db8::3=db5"];
  const renamed = withNewNames(readFolder(bench.path), { replace }, new ModelSite(bench.world));
  const folder = withZookeeperPath(withZookeeperPath(renamed, "0".repeat(40)), "a".repeat(40));
  const fresh = folder.machine("db5")!;
  expect(fresh.settings.get("zookeeper")).toBe(
    "[2001:db8::4]:2181,db11:2181,db5:2181/dkv-aaaaaaaa",
  );
  expect([1, 2, 3].map((id) => fresh.zookeeperSetting(`server.${id}`))).toEqual(
    ["[2001:db8::4]", "db11", "0.0.0.0"].map((host) => `${host}:2888:3888`),
  );
  expect([fresh.address, fresh.settings.get("cluster-machine")]).toEqual(["db5:6379", "db5"]);
  expect(new X509Certificate(fresh.files.get("node.pem")!).checkHost("db5")).toBe("db5");
  expect(folder.text("db5/zookeeper.pem")).toEndWith(folder.text("db5/node.pem")!);
});
