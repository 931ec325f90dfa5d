import { afterAll, expect, test } from "bun:test";
import { readFolder } from "../../../src/tools/apply/folder/folder-store.ts";
import { rotate, rotation, servingWithClients } from "../rotate/scenarios.ts";
import { Bench, NEW, OLD, packageOf, removeBenches } from "./bench.ts";

afterAll(removeBenches);

test("a gateway gets the nodes' users and renamed commands, and nothing of the backup", async () => {
  const bench = await Bench.serving();
  const lines = 'user ann on ">a b" +@read\nrename-command FLUSHALL ""\nbackup-s3-region here\n';
  bench.edit("db1/dkv.conf", (text) => `${text}${lines}`);
  const { exitCode, text } = await bench.apply({ gateways: ["any-gateway"] });
  expect([exitCode, text]).toEqual([0, expect.stringContaining("install --update any-gateway")]);
  const { files } = readFolder(bench.path).machine("any-gateway")!;
  expect(`${files.get("secrets.conf")}`).toContain('user ann on ">a b" +@read\n');
  expect(`${files.get("gateway.conf")}`).toContain('rename-command FLUSHALL ""\n');
  expect([...files].join()).not.toMatch(/backup|sentinel|cluster-machine/);
});

test("an upgrade is refused while a gateway has users and the cluster has none", async () => {
  const bench = await servingWithClients({ gateways: ["app1"] }, OLD);
  const withUser = (text: string) => `${text}user ann on nopass +@read\n`;
  const upgrade = async (each: Bench) =>
    (await each.apply({ package: packageOf("0.15.0"), dryRun: true })).text;
  const refusal = /app1\/secrets.conf:\d+: a gateway does not start with users/;
  bench.edit("app1/secrets.conf", withUser);
  expect((await bench.apply()).exitCode).toBe(0);
  expect(await upgrade(bench)).toMatch(refusal);
  const remedies: ((each: Bench) => unknown)[] = [
    (each) => each.edit("db2/secrets.conf", withUser),
    ({ world }) => Object.assign(world.secrets!, { storedUsers: ["bob"] }),
    ({ world }) => Object.assign(world.secrets!, { storedPasswords: ["any"] }),
  ];
  for (const remedy of remedies) {
    const copy = bench.copy();
    remedy(copy);
    expect(await upgrade(copy)).toContain("app1: install dkv 0.15.0");
  }
  const empty = Bench.afterInit({ gateways: ["app1"] });
  empty.edit("app1/secrets.conf", withUser);
  expect(await upgrade(empty)).toMatch(refusal);
});

test("every rotation reaches the gateways, and lets the hosts of any-gateway follow in its pause", async () => {
  const bench = await servingWithClients({ tls: true, gateways: ["app1", "app2", "any-gateway"] });
  const { world } = bench;
  const filesOf = (host: string) =>
    Object.fromEntries(
      [...readFolder(bench.path).machine(host)!.files].map(([name, text]) => [name, `${text}`]),
    );
  expect((await bench.apply({ dropGateways: ["app2"] })).exitCode).toBe(0);
  const copy = Object.assign(
    world.machines["app2"]!.services["dkv-gateway"]!,
    structuredClone(world.machines["app1"]!.services["dkv-gateway"]),
  );
  for (const name of ["secret", "password", "ca"]) {
    expect(await rotate(bench, name)).toMatch(/install --update any-gateway\nThen run/);
    copy.loaded = { ...copy.loaded!, files: filesOf("any-gateway") };
    await rotate(bench, name, { finish: true });
  }
  for (const name of ["certificates", "backup-key"]) await rotate(bench, name);
  expect([world.outages, world.machines["app1"]!.files]).toEqual([[], filesOf("app1")]);
  expect(world.stops).not.toContain("app1 dkv-gateway");
  expect(Object.keys(filesOf("app1"))).not.toContain("backup.key");
  world.machines["app1"]!.answers = false;
  expect((await bench.run(rotation("secret"), {})).text).toContain("cannot reach app1");
}, 120_000);

test.each([
  ["secret", "cluster-secret-also"],
  ["password", "requirepass-also"],
  ["ca", "ca.pem"],
])("a round of rotate %s does not end while a gateway has not taken it", async (name, lacking) => {
  const bench = await servingWithClients({ tls: name === "ca", gateways: ["app1"] });
  const service = bench.world.machines["app1"]!.services["dkv-gateway"]!;
  const { loaded } = service;
  Object.defineProperty(service, "loaded", { get: () => loaded, set: () => undefined });
  const { exitCode, text } = await bench.run(rotation(name), { wait: 5000 });
  expect([exitCode, text]).toEqual([1, expect.stringContaining(`app1 has another ${lacking}`)]);
  expect(text).toContain("journalctl -eu dkv-gateway");
  expect([readFolder(bench.path).record.rotation?.round, bench.world.outages]).toEqual([1, []]);
});

test("rotate secret cuts off no gateway that the folder lacks", async () => {
  const bench = await servingWithClients({ gateways: ["app1"] });
  bench.world.info = { cluster_gateways: "2" };
  const { exitCode, text } = await bench.run(rotation("secret"), {});
  expect([exitCode, text]).toEqual([2, expect.stringContaining("--gateways any-gateway")]);
  await bench.apply({ gateways: ["any-gateway"] });
  expect(await rotate(bench, "secret")).toContain("--finish");
});

test("a gateway's host that does not answer delays no change of the nodes, and fails the run", async () => {
  const bench = await Bench.serving(NEW, { gateways: ["app1"] });
  bench.world.machines["app1"]!.answers = false;
  bench.set("maxclients", "500");
  const { exitCode, text } = await bench.apply();
  expect([exitCode, bench.world.stops.length]).toEqual([1, 3]);
  expect(text).toContain("all else is done, but app1 did not answer");
});

test("no gateway comes beside a node, with another secret, or into a cluster of an earlier version", async () => {
  const expectRefusal = async (bench: Bench, flags: object, words: string) => {
    const { exitCode, text } = await bench.apply(flags);
    expect([exitCode, text, bench.world.stops]).toEqual([2, expect.stringContaining(words), []]);
  };
  const bench = await Bench.serving(NEW, { gateways: ["app1"] });
  await expectRefusal(bench, { gateways: ["db1"] }, "both a node and a gateway");
  await expectRefusal(bench, { add: ["app1"] }, "both a node and a gateway");
  await expectRefusal(bench, { dropGateways: ["db1"] }, "db1 is no gateway");
  bench.world.machines["app2"] = { ...structuredClone(bench.world.machines["db1"]!), services: {} };
  await expectRefusal(bench, { gateways: ["app2"] }, "app2 would have both");
  bench.edit("app1/secrets.conf", (text) => text.replace("cluster-secret ", "cluster-secret x"));
  await expectRefusal(bench, {}, "has another cluster-secret");
});
