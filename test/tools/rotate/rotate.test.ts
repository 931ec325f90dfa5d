/** Rotations beside other procedures, and their refusals. apply/procedures.long.ts disturbs each of them. */
import { afterAll, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import * as fs from "node:fs";
import { join } from "node:path";
import { readFolder } from "../../../src/tools/apply/folder/folder-store.ts";
import { withDirective } from "../../../src/tools/apply/folder/settings-text.ts";
import type { ApplyFlags } from "../../../src/tools/apply/procedure.ts";
import type { RotateFlags } from "../../../src/tools/rotate/rotation.ts";
import { removeCertificates, TestAuthority } from "../../support/certificates.ts";
import { Bench, HOSTS, LATER_HOSTS, NEW, packageOf, removeBenches } from "../apply/bench.ts";
import { emptyMachine } from "../apply/model.ts";
import { hashOf } from "../apply/model-secrets.ts";
import { KilledError, ModelSite } from "../apply/model-site.ts";
import { BACKUP, lose, loseName, write } from "../apply/rescue-scenarios.ts";
import { credentialsOf, rotate, rotation, servingWithClients } from "./scenarios.ts";

const TEST_MS = 300_000;

afterAll(() => {
  removeBenches();
  removeCertificates();
});

const killed = (bench: Bench, name: string, killAfter: number, flags: Partial<RotateFlags> = {}) =>
  bench.run(rotation(name), flags, new ModelSite(bench.world, bench.programs, { killAfter }));

async function expectRefusal(
  bench: Bench,
  name: string,
  text: string,
  flags: Partial<RotateFlags> = {},
) {
  const before = readFolder(bench.path).files;
  const outcome = await bench.run(rotation(name), flags);
  expect([outcome.exitCode, outcome.text]).toEqual([2, expect.stringContaining(text)]);
  expect(readFolder(bench.path).files).toEqual(before);
}

function setSecret(bench: Bench, directive: string, value: string): void {
  for (const host of HOSTS)
    bench.edit(`${host}/secrets.conf`, (text) => withDirective(text, directive, value));
}

test.each([
  ["password", false, 4],
  ["password", true, 4],
  ["secret", false, 4],
  ["backup-key", false, 4],
  ["ca", true, 9],
] as const)(
  "apply sets a lost machine up in the middle of a rotation of %s (--finish: %p), which then continues",
  async (name, finish, stride) => {
    const before = await servingWithClients({ tls: name === "ca" });
    if (finish) await rotate(before, name);
    before.world.secrets!.clients = credentialsOf(before);
    for (let step = 1; ; step += stride) {
      const bench = before.copy();
      if ((await killed(bench, name, step, { finish })).exitCode === 0) break;
      bench.pass(10);
      bench.world.machines["db3"] = emptyMachine("db3");
      const { exitCode, text } = await bench.apply({ package: packageOf(NEW) });
      expect(exitCode, text).toBe(0);
      await rotate(bench, name, { finish });
      expect([step, bench.world.outages]).toEqual([step, []]);
      expect(bench.world.secrets!.storedPasswords).toBeUndefined();
    }
  },
  TEST_MS,
);

const RESCUES: Readonly<Record<string, (bench: Bench) => Partial<ApplyFlags>>> = {
  "--replace": (bench) => ({ replace: [loseName(bench, "db3", "db4")] }),
  "--from"(bench) {
    lose(bench, "db1", "db2");
    return { from: ["db3"] };
  },
  "--restore": () => ({ restore: true }),
};

test.each([
  ["--replace", "secret"],
  ["--from", "backup-key"],
  ["--restore", "password"],
])(
  "%s works in the second round of a rotation of %s, which then continues",
  async (option, name) => {
    const bench = await servingWithClients();
    write(bench, 100);
    const site = new ModelSite(bench.world, bench.programs);
    site.say = (line) => {
      if (!/^\[.*db2: write/.test(line)) return;
      if (readFolder(bench.path).record.rotation?.round === 2) throw new KilledError();
    };
    expect((await bench.run(rotation(name), {}, site)).exitCode).toBeUndefined();
    bench.pass(10);
    const flags = RESCUES[option]!(bench);
    const { exitCode, text } = await bench.apply({ package: packageOf(NEW), ...flags });
    expect(exitCode, text).toBe(0);
    await rotate(bench, name);
    expect((await bench.apply()).text).toContain("Nothing to do");
  },
  TEST_MS,
);

test(
  "the folder's backup.key restores an earlier moment in and after its rotation, also for staging",
  async () => {
    const bench = await servingWithClients();
    write(bench, 100);
    const staging = Bench.afterInit({ hosts: LATER_HOSTS, backupTo: "/var/backups/dkv/staging" });
    staging.world = bench.world;
    const expectPlans = async () => {
      const flags = { restore: true, at: "50", dryRun: true, package: packageOf(NEW) };
      const source = { source: BACKUP, sourceKey: join(bench.path, "backup.key") };
      for (const it of [await bench.apply(flags), await staging.apply({ ...flags, ...source })])
        expect(it.exitCode, it.text).toBe(0);
    };
    const site = new ModelSite(bench.world, bench.programs);
    site.say = (line) => {
      if (/^\[.*let only the new key/.test(line)) throw new KilledError();
    };
    expect((await bench.run(rotation("backup-key"), {}, site)).exitCode).toBeUndefined();
    await expectPlans();
    await rotate(bench, "backup-key");
    await expectPlans();
  },
  TEST_MS,
);

test("a rotation refuses nodes that are too old", async () => {
  const old = await servingWithClients({ tls: true });
  old.world.machines["db2"]!.version = "0.13.0";
  for (const name of ["password", "secret", "backup-key", "certificates", "ca"])
    await expectRefusal(old, name, "db2 has dkv 0.13.0");
});

test("a rotation waits for --finish, and lets no other one begin", async () => {
  const bench = await servingWithClients();
  await killed(bench, "password", 3);
  await expectRefusal(bench, "password", "has not come to the point", { finish: true });
  await expectRefusal(bench, "password", "has begun", { password: "another one" });
  await expectRefusal(bench, "secret", "dkv cluster rotate password");
  const words = /Give the one in \S+password to all[\s\S]*rotate password \S+ --finish/;
  expect(await rotate(bench, "password")).toMatch(words);
  const waiting = readFolder(bench.path).files;
  expect(await rotate(bench, "password")).toMatch(words);
  expect(readFolder(bench.path).files).toEqual(waiting);
  expect((await bench.apply()).text).toMatch(/has not ended.*dkv cluster rotate password/);
});

test("an old copy of the folder takes no secret back", async () => {
  const bench = await servingWithClients();
  await killed(bench, "secret", 2);
  const stale = bench.copy();
  await rotate(bench, "secret");
  stale.world = bench.world;
  await expectRefusal(stale, "secret", "another secret than the running nodes");
  write(stale, 100);
  expect((await stale.apply({ restore: true })).text).toContain("another secret than the running");
});

test("the CA changes without a pause if only the machines trust it", async () => {
  const bench = await servingWithClients({ gateways: ["app1"] });
  const before = fs.readFileSync(join(bench.path, "ca.key"), "utf8");
  expect(await rotate(bench, "ca")).toContain("Clients need no change");
  expect(fs.readFileSync(join(bench.path, "ca.key"), "utf8")).not.toBe(before);
  expect(bench.world.outages).toEqual([]);
});

test("a rotation refuses a folder that the nodes do not run", async () => {
  const bench = await servingWithClients({ isInClear: true });
  await expectRefusal(bench, "ca", "has no certificates");
  await expectRefusal(bench, "password", "has this password", credentialsOf(bench));
  const edited = bench.copy();
  edited.set("maxclients", "500");
  await expectRefusal(edited, "secret", "First run: dkv cluster apply");
  const empty = bench.copy();
  empty.world.machines["db2"]!.services["dkv"]!.data = undefined;
  await expectRefusal(empty, "secret", "db2 is not set up");
  const { loaded } = bench.world.machines["db2"]!.services["dkv"]!;
  const text = withDirective(loaded!.files["secrets.conf"]!, "requirepass", "by CONFIG SET");
  loaded!.files = { ...loaded!.files, "secrets.conf": text };
  await expectRefusal(bench, "password", "db2 has another requirepass in force");
});

test("apply takes the password of CONFIG SET into the settings, but none that the former one outlasts", async () => {
  const bench = await servingWithClients();
  const former = credentialsOf(bench).password;
  bench.edit("password", () => "by CONFIG SET\n");
  for (const name of ["requirepass", "sentinel-password"]) setSecret(bench, name, "by CONFIG SET");
  for (const stored of [[former], ["another"], [former, "by CONFIG SET"]]) {
    bench.world.secrets!.storedPasswords = stored.map(hashOf);
    expect((await bench.apply()).text).toContain("another password than the running nodes");
  }
  bench.world.secrets!.storedPasswords = [hashOf("by CONFIG SET")];
  expect((await bench.apply()).exitCode).toBe(0);
  expect(await rotate(bench, "password")).toContain("Both passwords work now");
});

test("a rotation replaces no key or second password of the operator's", async () => {
  const bench = await servingWithClients();
  const stale = bench.copy();
  stale.edit("backup.key", () => `${"0".repeat(64)}\n`);
  await expectRefusal(stale, "backup-key", "backup.key differs from");
  setSecret(bench, "requirepass-also", "by hand");
  await bench.apply();
  await expectRefusal(bench, "password", "would replace this requirepass-also");
});

test("a round does not end while a node has not taken it", async () => {
  const bench = await servingWithClients();
  const service = bench.world.machines["db2"]!.services["dkv"]!;
  const { loaded } = service;
  Object.defineProperty(service, "loaded", { get: () => loaded, set: () => undefined });
  const { exitCode, text } = await bench.run(rotation("secret"), {});
  expect([exitCode, text]).toEqual([
    1,
    expect.stringContaining("db2 has another cluster-secret-also"),
  ]);
  expect([readFolder(bench.path).record.rotation?.round, bench.world.outages]).toEqual([1, []]);
});

test("the Sentinel port keeps a password of its own, and a changed setting gets its restart", async () => {
  const bench = await servingWithClients();
  setSecret(bench, "sentinel-password", "its own");
  await bench.apply();
  expect(await rotate(bench, "password")).toContain("keeps its own password");
  setSecret(bench, "masterauth", "new");
  await rotate(bench, "password", { finish: true });
  expect(readFolder(bench.path).machines[0]!.settings.get("sentinel-password")).toBe("its own");
  expect(bench.world.stops.length).toBe(6);
});

test("a new CA keeps the operator's other authorities, and later machines get the added names", async () => {
  const bench = await servingWithClients({ tls: true });
  const other = new TestAuthority("the operator's");
  for (const host of HOSTS) bench.edit(`${host}/ca.pem`, (text) => text + other.cert);
  await bench.apply();
  await expectRefusal(bench, "certificates", "is no name", { name: ["a,URI:b"] });
  await rotate(bench, "certificates", { name: ["db.example"] });
  await rotate(bench, "ca");
  const added = await bench.apply({ add: LATER_HOSTS, package: packageOf(NEW) });
  expect(added.exitCode, added.text).toBe(0);
  await rotate(bench, "ca", { finish: true });
  const { files } = bench.world.machines["db6"]!;
  expect(new X509Certificate(files["node.pem"]!).subjectAltName).toBe(
    "DNS:db6, DNS:localhost, IP Address:127.0.0.1, DNS:db.example",
  );
  expect(files["ca.pem"]).toBe(other.cert + credentialsOf(bench).ca);
  expect(bench.world.outages).toEqual([]);
  fs.copyFileSync(other.issue("db1").certFile, join(bench.path, "db1/node.pem"));
  await bench.apply();
  await expectRefusal(bench, "certificates", "another CA than the folder's");
});
