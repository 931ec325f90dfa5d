/** The rotations, as cases for apply/procedures.long.ts. The model notes each login or link that would fail (model-secrets.ts). */
import { expect } from "bun:test";
import { X509Certificate } from "node:crypto";
import { readFolder } from "../../../src/tools/apply/folder/folder-store.ts";
import { ROTATIONS } from "../../../src/tools/rotate/rotate-command.ts";
import { procedureOf, type RotateFlags } from "../../../src/tools/rotate/rotation.ts";
import { Bench, type BenchPlan, HOSTS, NEW } from "../apply/bench.ts";
import { ASK_GATEWAY, hashOf, opensBackup, REKEY, refusalsOf } from "../apply/model-secrets.ts";
import type { Scenario } from "../apply/scenarios.ts";

export const AWKWARD_PASSWORD = ` it's "new", and costs $5 \\ ü #`;

export const rotation = (name: string) => procedureOf(ROTATIONS.find((it) => it.name === name)!);

/** The credentials that the docs tell clients to take. */
export function credentialsOf({ path }: Bench) {
  const folder = readFolder(path);
  return { password: folder.text("password")!.slice(0, -1), ca: folder.text("ca.pem") };
}

export async function servingWithClients(plan: BenchPlan = {}, version = NEW) {
  const bench = await Bench.serving(version, plan);
  const backupKey = readFolder(bench.path).text("backup.key")!.trim();
  bench.world.secrets = { clients: credentialsOf(bench), backupKey };
  bench.programs = [REKEY, ASK_GATEWAY];
  return bench;
}

export async function rotate(bench: Bench, name: string, flags: Partial<RotateFlags> = {}) {
  if (flags.finish === true) bench.world.secrets!.clients = credentialsOf(bench);
  const { exitCode, text } = await bench.run(rotation(name), flags);
  expect(exitCode, text).toBe(0);
  return text;
}

/** Whenever a run stops, the folder logs in, and opens the backup. */
function meanwhile(bench: Bench): void {
  const files = [...readFolder(bench.path).files].map(([name, content]) => [name, `${content}`]);
  expect(refusalsOf(bench.world, credentialsOf(bench))).toEqual([]);
  expect(opensBackup(bench.world, Object.fromEntries(files))).toBe(true);
}

/** Returns the parts of a scenario that are alike, with a check that no machine has kept the former content of `file`. */
function rotating(name: string, file: string, check: Scenario["verify"] = () => undefined) {
  const contents = ({ world }: Bench) => HOSTS.map((host) => world.machines[host]!.files[file]);
  let former: ReturnType<typeof contents> = [];
  return {
    procedure: rotation(name),
    meanwhile,
    occasion(bench: Bench) {
      former = contents(bench);
      return {};
    },
    verify(bench: Bench, round: number) {
      meanwhile(bench);
      expect(contents(bench).filter((each) => former.includes(each))).toEqual([]);
      expect(bench.world.stops.filter((each) => each.endsWith(" dkv"))).toEqual([]);
      check(bench, round);
    },
  };
}

function expectEnded({ path }: Bench): void {
  const { record, files } = readFolder(path);
  expect(record.rotation).toBeUndefined();
  expect([...files].filter(([name, text]) => /[.-]also/.test(`${name} ${text}`))).toEqual([]);
}

function untilPause(name: string, file: string, flags: (round: number) => Partial<RotateFlags>) {
  const parts = rotating(name, file, ({ path }) =>
    expect(readFolder(path).record.rotation?.isWaiting).toBe(true),
  );
  const occasion = async (bench: Bench, round: number) => {
    if (round > 1) await rotate(bench, name, { finish: true });
    return { ...parts.occasion(bench), ...flags(round) };
  };
  return { ...parts, occasion };
}

function fromPause(name: string, file: string) {
  let former: ReturnType<typeof credentialsOf>;
  const parts = rotating(name, file, (bench) => {
    expectEnded(bench);
    const refusing = refusalsOf(bench.world, former).map((each) => each.slice(0, 3));
    expect(new Set(refusing)).toEqual(new Set(HOSTS));
    const { password, ca = "" } = credentialsOf(bench);
    expect(bench.world.secrets!.storedPasswords ?? ["other", hashOf(password)]).toEqual([
      "other",
      hashOf(password),
    ]);
    expect(ca.split("BEGIN").length).toBeLessThan(3);
  });
  const occasion = async (bench: Bench) => {
    former = credentialsOf(bench);
    await rotate(bench, name);
    bench.world.secrets!.clients = credentialsOf(bench);
    return { ...parts.occasion(bench), finish: true };
  };
  return { ...parts, occasion };
}

async function withStoredDefault(): Promise<Bench> {
  const bench = await servingWithClients();
  bench.world.secrets!.storedPasswords = ["other", hashOf(credentialsOf(bench).password)];
  return bench;
}

const withTls = () => servingWithClients({ tls: true });

const certificates = rotating("certificates", "zookeeper.pem", (bench, round) => {
  expectEnded(bench);
  for (const host of HOSTS) {
    const leaf = new X509Certificate(bench.world.machines[host]!.files["node.pem"]!);
    const names = [host, "localhost", "db1.example", `db${round}.example`];
    expect(names.map((name) => leaf.checkHost(name))).toEqual(names);
    expect(leaf.checkIP("2001:db8::1")).toBeDefined();
  }
});

export const ROTATION_SCENARIOS: readonly Scenario[] = [
  {
    name: "a password of one's own, until clients change",
    prepare: withStoredDefault,
    ...untilPause("password", "secrets.conf", (round) => ({ password: AWKWARD_PASSWORD + round })),
  },
  {
    name: "the end of a password",
    prepare: withStoredDefault,
    ...fromPause("password", "secrets.conf"),
  },
  {
    name: "a new secret",
    prepare: () => servingWithClients({ gateways: ["app1"] }),
    ...rotating("secret", "secrets.conf", expectEnded),
  },
  {
    name: "a new key of the backup",
    prepare: servingWithClients,
    ...rotating("backup-key", "backup.key", (bench, round) => {
      expectEnded(bench);
      const kept = [...readFolder(bench.path).files].filter(([name]) => name.includes(".until-"));
      const keys = new Set(kept.map(([, key]) => `${key}`.trim()));
      expect(keys.size).toBeGreaterThanOrEqual(round);
      expect(keys).not.toContain(bench.world.secrets!.backupKey);
    }),
  },
  {
    name: "new certificates with more names",
    prepare: withTls,
    ...certificates,
    occasion: (bench, round) => ({
      ...certificates.occasion(bench),
      name: [`DB${round}.example`, ...(round === 1 ? ["2001:db8::1"] : [])],
    }),
  },
  {
    name: "a new CA, until clients change",
    prepare: withTls,
    ...untilPause("ca", "zookeeper-ca.pem", () => ({})),
  },
  { name: "the end of a CA", prepare: withTls, ...fromPause("ca", "node.pem") },
];
