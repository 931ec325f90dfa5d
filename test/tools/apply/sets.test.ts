/** Several replica sets on the same machines, in the model. procedures.long.ts also disturbs their growth and their restarts. */
import { afterAll, beforeAll, beforeEach, expect, spyOn, test } from "bun:test";
import * as fs from "node:fs";
import { join } from "node:path";
import { toolEnvironment } from "../../../src/app/tool-environment.ts";
import { RunningCluster } from "../../../src/tools/apply/cluster-access.ts";
import { readFolder } from "../../../src/tools/apply/folder/folder-store.ts";
import { MATCH_FOLDER } from "../../../src/tools/apply/match-folder.ts";
import type { ApplyFlags } from "../../../src/tools/apply/procedure.ts";
import { type ClusterPicture, ClusterPoller } from "../../../src/tools/cluster/cluster-poller.ts";
import { ToolError } from "../../../src/tools/tool-error.ts";
import { rotate, rotation, servingWithClients } from "../rotate/scenarios.ts";
import { Bench, HOSTS, LATER_HOSTS, NEW, packageOf, removeBenches } from "./bench.ts";
import { idOf, isCurrent, loadedBy, memberNodes } from "./model.ts";
import { ModelSite } from "./model-site.ts";
import { BACKUP, lose, loseName } from "./rescue-scenarios.ts";

let serving: Bench;
let bench: Bench;

beforeAll(async () => {
  serving = await Bench.serving(NEW, { sets: 2 });
  const nodes = memberNodes(serving.world);
  for (const { service } of nodes) service.data!.frame = 100;
  serving.world.backups[BACKUP] = [
    { history: nodes[0]!.service.data!.history, from: 1, until: 90, sets: 2 },
  ];
});
beforeEach(() => {
  bench = serving.copy();
});
afterAll(removeBenches);

async function apply(flags: Partial<ApplyFlags> = {}, exitCode = 0): Promise<string> {
  const outcome = await bench.apply({ package: packageOf(NEW), ...flags });
  expect([outcome.exitCode, bench.world.violations], outcome.text).toEqual([exitCode, []]);
  return outcome.text;
}

async function expectNodes(hosts: readonly string[], frame: number): Promise<void> {
  const found = memberNodes(bench.world).map((it) => [
    idOf(it),
    isCurrent(it),
    it.service.data!.frame,
  ]);
  expect(found.sort()).toEqual(
    hosts.flatMap((host) => [host, `${host}/2`]).map((id) => [id, true, frame]),
  );
  expect(await apply()).toContain("Nothing to do");
}

const loaded = (directive: string) =>
  memberNodes(bench.world).map((node) => loadedBy(node).settings.get(directive));

test("an upgrade and --restart dkv go by machine, the primary's last", async () => {
  const order = ["db2", "db3", "db1"].flatMap((host) => [`${host} dkv@1`, `${host} dkv@2`]);
  for (const flags of [{ package: packageOf("0.14.1") }, { restart: ["dkv"] }]) {
    bench = serving.copy();
    expect((await apply(flags)).match(/\] wait until the cluster can do/g)).toHaveLength(3);
    expect([bench.world.stops, bench.world.outages]).toEqual([order, []]);
  }
});

test("a change in a node's own file restarts only that node", async () => {
  bench.edit("db2/node-2.conf", (text) => `${text}maxclients 99\n`);
  await apply();
  expect(bench.world.stops).toEqual(["db2 dkv@2"]);
});

test("a node's own file is written only in its machine's turn", async () => {
  for (const host of HOSTS) bench.edit(`${host}/node-2.conf`, (text) => `${text}maxclients 99\n`);
  const order = (await apply({ dryRun: true })).match(/differs|restart/g);
  expect(order).toEqual(HOSTS.flatMap(() => ["differs", "restart"]));
});

test("--sets corrects a count that no machine has got", async () => {
  bench.set("maxmemory", "2400mb");
  await apply();
  const machine = bench.world.machines["db3"]!;
  machine.canWriteBackup = false;
  await apply({ sets: 12 }, 1);
  machine.canWriteBackup = true;
  await apply({ sets: 3 });
  expect(loaded("maxmemory")).toEqual(Array(9).fill("1600mb"));
  expect(loaded("machine-nodes")).toEqual(Array(9).fill("3"));
});

test("--sets keeps the sum of the memory that the nodes' own files give", async () => {
  bench.set("maxmemory", "4gb");
  bench.edit("db1/node-1.conf", (text) => `${text}maxmemory 600mb\n`);
  bench.edit("db1/node-2.conf", (text) => `${text}maxmemory 1200mb\n`);
  await apply({ sets: 3 });
  const { nodes } = readFolder(bench.path).machine("db1")!;
  expect(nodes.map((it) => it.settings.get("maxmemory"))).toEqual(["400mb", "800mb", "600mb"]);
});

test("--sets leaves spreading off, and puts each socket into its unit's own directory", async () => {
  bench.set("cluster-spread-primaries", "no");
  for (const number of [1, 2])
    bench.edit(`db1/node-${number}.conf`, (text) => `${text}unixsocket /run/dkv-${number}/s\n`);
  await apply({ sets: 3 });
  const { settings } = readFolder(bench.path).machine("db1")!.nodes[2]!;
  expect(settings.get("cluster-spread-primaries")).toBe("no");
  expect(settings.get("unixsocket")).toBe("/run/dkv-3/s");
});

test("--sets passes over ports that the machine's nodes have", async () => {
  bench.edit("db1/node-2.conf", (text) => `${text}http-port 8082\n`);
  expect(await apply({ sets: 4, dryRun: true })).toMatch(/6382, 16382, 8083\n.*6383, 16383, 8084/);
});

test("--sets divides a given maxmemory once, and refuses to leave too little", async () => {
  bench.set("maxmemory", "600mb");
  expect(await apply({ sets: 8 }, 2)).toContain("only 150mb");
  expect(await apply({ sets: 3 })).toContain("dkv@3: /var/lib/dkv/data-3, ports 6381, 16381, 8082");
  expect(await apply({ sets: 3 })).toContain("Nothing to do");
  expect(loaded("maxmemory")).toEqual(Array(9).fill("400mb"));
  expect(await apply({ sets: 2 }, 2)).toContain("removes none");
});

test("a plain cluster is told to change its mode, and then keeps its first unit", async () => {
  bench = await Bench.serving();
  bench.set("logfile", "/var/lib/dkv/dkv.log");
  const { files } = readFolder(bench.path);
  expect(await apply({ sets: 2 }, 2)).toContain(`dkv cluster mode --folder ${bench.path} sharded`);
  expect(readFolder(bench.path).files).toEqual(files);
  bench.world.mode = "sharded";
  await apply({ sets: 2 });
  expect(Object.keys(bench.world.machines["db1"]!.services)).toEqual([
    "dkv-zookeeper",
    "dkv",
    "dkv@2",
  ]);
  expect([loaded("logfile")[1], loaded("sentinel-port")[1]]).toEqual([
    "/var/lib/dkv/dkv-2.log",
    "0",
  ]);
});

test.each([
  ["dkv.conf", "logfile /var/lib/dkv/log", "node-2.conf needs its own logfile"],
  ["node-2.conf", "port 6379", "needs its own port"],
  ["node-2.conf", "dir /var/lib/dkv/other", "`dir` of dkv@2 is /var/lib/dkv/data-2"],
  ["node-2.conf", "requirepass other", "belongs in dkv.conf"],
  ["node-2.conf", "availability-zone other", "belongs in dkv.conf"],
  ["dkv.conf", "machine-nodes 1", "set machine-nodes 2"],
  ["node-2.conf", "maxclients many", "node-2.conf:"],
])("%s is refused with the line %s", async (file, line, message) => {
  bench.edit(`db1/${file}`, (text) => `${text}${line}\n`);
  expect(await apply({}, 2)).toContain(message);
});

test.each([/include.*/, /.*/s])("a new node's file without %p is refused", async (lost) => {
  bench = Bench.afterInit({ sets: 2 });
  bench.edit("db2/node-2.conf", (text) => text.replace(lost, ""));
  expect(await apply({}, 2)).toContain("node-2.conf lacks the line: include dkv.conf");
});

test("an earlier folder's own node-1.conf is no node", async () => {
  bench = await Bench.serving();
  fs.writeFileSync(join(bench.path, "db1/node-1.conf"), "maxclients 99\n");
  await apply({ package: packageOf(NEW) });
  expect(bench.world.stops).toEqual(["db1 dkv"]);
});

test.each([1, 2])("a folder that has lost node %d is refused", async (number) => {
  fs.rmSync(join(bench.path, `db3/node-${number}.conf`));
  expect(await apply({}, 2)).toContain(`db3 has the node dkv@${number}`);
});

test("--add gives new machines as many nodes", async () => {
  await apply({ add: LATER_HOSTS });
  await expectNodes([...HOSTS, ...LATER_HOSTS], 100);
});

test("a machine's turn waits for the check, also if one of its nodes has ended since the plan", async () => {
  bench.set("maxclients", "99", ["db2"]);
  const site = new ModelSite(bench.world, []);
  const cluster = site.openCluster();
  const check = () => {
    bench.world.machines["db2"]!.services["dkv@1"]!.activity = "stopped";
    return Promise.resolve([{ text: "A set needs db2." }]);
  };
  site.openCluster = () => ({ ...cluster, check });
  const { exitCode } = await bench.run(MATCH_FOLDER, {}, site);
  expect([exitCode, bench.world.stops]).toEqual([1, []]);
});

test("a node that is disabled and wiped starts before the restarts", async () => {
  bench.set("maxclients", "99");
  const site = new ModelSite(bench.world, []);
  const cluster = site.openCluster();
  const known = await cluster.look();
  site.openCluster = () => ({ ...cluster, look: () => Promise.resolve(known) });
  const wiped = { activity: "stopped", isEnabled: false, data: undefined };
  Object.assign(bench.world.machines["db2"]!.services["dkv@2"]!, wiped);
  const { exitCode, text } = await bench.run(MATCH_FOLDER, {}, site);
  expect([exitCode, /db\d: (re)?start \S+/.exec(text)?.[0]]).toEqual([0, "db2: start dkv@2"]);
});

test("a refused handover fails only if the node stays the primary", async () => {
  const pictureOf = (writer: string) => {
    const nodes = HOSTS.map((host, at) => ({
      id: `${at}`.repeat(40),
      host,
      port: 6379,
      role: host === writer ? "writer" : "replica",
      kind: "member",
      isReachable: true,
      info: new Map(),
    }));
    return { sets: [{ id: "set", nodes }] } as unknown as ClusterPicture;
  };
  using take = spyOn(ClusterPoller.prototype, "take");
  using _ = spyOn(ClusterPoller.prototype, "clientOf").mockImplementation(() =>
    Promise.reject(new ToolError("refused")),
  );
  const environment = toolEnvironment({ command: "dkv", variables: {}, random: Math.random });
  const { clock } = new ModelSite(bench.world, []);
  const cluster = new RunningCluster(readFolder(bench.path), { ...environment, clock });
  const outcomes = [];
  for (const writer of HOSTS) {
    take.mockResolvedValue(pictureOf(writer)).mockResolvedValueOnce(pictureOf("db1"));
    outcomes.push(await cluster.handOver("db1:6379").catch(({ message }) => message));
  }
  expect(outcomes).toEqual(["refused", "db2:6379", "db3:6379"]);
});

test("--replace refuses a machine whose second node still serves", async () => {
  bench.world.machines["db2"]!.services["dkv@1"]!.activity = "stopped";
  expect(await apply({ replace: ["db2"] }, 2)).toContain("db2 still answers");
});

test("--restore needs room for all sets of a disk", async () => {
  for (const { service } of memberNodes(bench.world)) service.data!.frame = 6e8;
  bench.world.backups[BACKUP]![0]!.until = 6e8;
  expect(await apply({ restore: true }, 2)).toContain("free, and the backup needs");
});

test("a rotation does not begin while a second node has another secret in force", async () => {
  bench = await servingWithClients({ sets: 2 }, NEW);
  const node = bench.world.machines["db2"]!.services["dkv@2"]!.loaded!;
  node.files = {
    ...node.files,
    "node-2.conf": `${node.files["node-2.conf"]}cluster-secret other\n`,
  };
  expect((await bench.run(rotation("secret"), {})).text).toContain("db2 (dkv@2) has another");
});

test("--replace forgets each node of the former name", async () => {
  await apply({ replace: [loseName(bench, "db2", "db4")] });
  await expectNodes(["db1", "db3", "db4"], 100);
});

test("--from keeps each set of the survivor, and refuses if it lacks one", async () => {
  lose(bench, "db1", "db3");
  const lacking = bench.copy();
  expect((await apply({ from: ["db2"] })).match(/LOSS: replica set/g)).toHaveLength(2);
  await expectNodes(HOSTS, 100);
  bench = lacking;
  bench.world.machines["db2"]!.services["dkv@2"]!.data = undefined;
  expect(await apply({ from: ["db2"] }, 2)).toContain("has the data of replica set set 2");
});

test("--from takes each set from the machine that has it", async () => {
  lose(bench, "db3");
  for (const [host, unit] of [
    ["db1", "dkv@1"],
    ["db2", "dkv@2"],
  ] as const)
    Object.assign(bench.world.machines[host]!.services[unit]!, {
      data: undefined,
      activity: "stopped",
    });
  expect(await apply({ from: ["db1", "db2"] })).toContain(
    "db3, db1 (dkv@1) and db2 (dkv@2) will join",
  );
  await expectNodes(HOSTS, 100);
});

test("--restore fetches the sets on different machines, and keeps each node's former data", async () => {
  expect(await apply({ restore: true })).toContain("db2 (dkv@2): move the fetched data");
  await expectNodes(HOSTS, 90);
  expect(memberNodes(bench.world).map(({ service }) => service.aside.length)).toEqual(
    Array(6).fill(1),
  );
});

test("--restore says that the backup of a plain cluster fills only one set", async () => {
  expect(await apply({ restore: true, dryRun: true })).not.toContain("stay spares");
  bench.world.backups[BACKUP] = [{ ...bench.world.backups[BACKUP]![0]!, sets: 1 }];
  expect(await apply({ restore: true, dryRun: true })).toContain("stay spares");
});

test("--source fills a staging cluster of several sets", async () => {
  bench = Bench.afterInit({ sets: 2, backupTo: "/var/backups/dkv/staging" });
  bench.world.backups = serving.world.backups;
  await apply({ restore: true, source: BACKUP });
  await expectNodes(HOSTS, 90);
});

test.each([
  [11, "redis-7.4"],
  [12, "redis-8.6"],
])("--undo-flush exports data of format %d for %s", async (format, reader) => {
  memberNodes(bench.world).at(-1)!.service.data!.format = format;
  const words: string[] = [];
  bench.programs = [
    (_world, _machine, given) => {
      words.push(...given);
      return { status: 0, stdout: "", stderr: "" };
    },
  ];
  expect((await bench.apply({ undoFlush: true })).exitCode).toBe(0);
  expect(words).toContain(reader);
});

test("a rotation reaches each node without a restart", async () => {
  bench = await servingWithClients({ sets: 2, gateways: ["app1"] }, NEW);
  const [former] = loaded("cluster-secret");
  await rotate(bench, "secret");
  expect(loaded("cluster-secret")).not.toContain(former);
  expect([bench.world.stops, bench.world.outages]).toEqual([[], []]);
});
