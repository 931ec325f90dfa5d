/**
 * Runs the commands of docs/production.md under load, on machines with systemd, sshd and sudo (machines.ts).
 * parts.ts lists what happens, and lab.ts what has to hold.
 *
 *     --only PART,…         only these parts
 *     --script FILE         runs this bash file in place of the parts; script.ts has its commands
 *     --tls                 `cluster init` gets --tls
 *     --disturb             each procedure is killed after each step, and loses a host's SSH once
 *     --old-folder          `cluster init` is that of the previous release
 *     --whole-package       the packages have the program itself, which is slower
 *     --addresses           addresses in place of the names
 *     --program FILE        a built dkv to pack, in place of dist/dkv
 *     --package FILE        a package in place of that; the operator runs its dkv
 *     --previous FILE       the package of 0.14.0, for the part `upgrade` and --old-folder
 *     --zookeeper FOLDER    a release of ZooKeeper for /opt/zookeeper; otherwise Debian's runs
 */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { $ } from "bun";
import { runIsolated, whyNotIsolated } from "../chaos/isolation.ts";
import { unpackBalancer, unpackTools } from "./downloads.ts";
import { Lab } from "./lab.ts";
import { Machines } from "./machines.ts";
import { Operator } from "./operator.ts";
import { PARTS, runPart } from "./parts.ts";
import { runScript } from "./script.ts";

const ROOT = join(import.meta.dirname, "..", "..");
const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: "string" },
    script: { type: "string" },
    tls: { type: "boolean", default: false },
    disturb: { type: "boolean", default: false },
    "old-folder": { type: "boolean", default: false },
    "whole-package": { type: "boolean", default: false },
    addresses: { type: "boolean", default: false },
    program: { type: "string" },
    package: { type: "string" },
    previous: { type: "string" },
    zookeeper: { type: "string" },
  },
});

/**
 * Fills the folder `name` with dkv and dkv.deb, from either. Copies and checksums of the program take most of a procedure's CPU time,
 * so the package has a script that starts it from a shared mount, unless --whole-package is given.
 */
async function prepareBuild(builds: string, name: string, file: string): Promise<void> {
  assert(fs.existsSync(file), `there is no ${file}: run npm run build first`);
  const build = join(builds, name);
  const program = join(builds, "programs", name);
  const [packed, debian] = [join(build, "files/usr/bin/dkv"), join(build, "dkv.deb")];
  const isPackage = file.endsWith(".deb");
  fs.mkdirSync(build);
  fs.mkdirSync(dirname(program), { recursive: true });
  if (!isPackage) {
    // The program's head names the architecture.
    await $`head -c 4096 ${file} > ${build}/head`;
    await $`${process.execPath} ${ROOT}/scripts/debian-package.ts ${build}/head`.quiet();
  }
  await $`dpkg-deb --raw-extract ${isPackage ? file : debian} ${build}/files`;
  if (isPackage) fs.renameSync(packed, program);
  else await $`ln ${file} ${program} || cp ${file} ${program}`.quiet();
  fs.symlinkSync(program, join(build, "dkv"));
  if (!flags["whole-package"])
    fs.writeFileSync(packed, `#!/bin/sh\nexec /opt/programs/${name} "$@"\n`, { mode: 0o755 });
  else if (!isPackage) fs.copyFileSync(file, packed);
  if (flags["whole-package"] && isPackage) fs.copyFileSync(file, debian);
  else await $`dpkg-deb --root-owner-group -Zgzip -z1 --build ${build}/files ${debian}`.quiet();
}

async function runInside([part, builds, folder, cgroup]: string[]): Promise<number> {
  const machines = new Machines(folder!, cgroup!, flags.zookeeper && resolve(flags.zookeeper));
  await machines.prepare();
  const current = join(builds!, "current");
  const operator = new Operator(machines.home, current, flags.tls);
  const lab = new Lab(machines, operator, {
    isDisturbed: flags.disturb,
    usesAddresses: flags.addresses,
    hasOldFolder: flags["old-folder"],
    previous: join(builds!, "previous"),
  });
  try {
    if (flags.script === undefined) await runPart(part!, lab);
    else await runScript(resolve(flags.script), machines, operator);
    return 0;
  } catch (error) {
    const logs = "journalctl -q -n 10 -u dkv-zookeeper; journalctl -q -n 25 -u dkv -u 'dkv@*'";
    for (const host of machines.running) console.log(await machines.run(host, logs).catch(String));
    console.error(error);
    return 1;
  }
}

/** Makes the folder and the cgroup of the machines, and removes both after their namespaces have ended. */
async function runOutside(part: string, builds: string): Promise<number> {
  const hierarchy = (await $`findmnt --first-only -n -t cgroup2 -o TARGET`.text()).trim();
  const [, own] = /^0::(.*)$/m.exec(fs.readFileSync("/proc/self/cgroup", "utf8"))!;
  const cgroup = fs.mkdtempSync(join(hierarchy, own!, "dkv-production-"));
  const folder = fs.mkdtempSync(join(builds, "machines-"));
  try {
    return await runIsolated([...process.argv, part, builds, folder, cgroup]);
  } finally {
    const events = join(cgroup, "cgroup.events");
    while (fs.readFileSync(events, "utf8").includes("populated 1")) await Bun.sleep(100);
    await $`find ${cgroup} -type d -delete`;
    fs.rmSync(folder, { recursive: true });
  }
}

function chooseParts(): string[] {
  if (flags.script !== undefined) return ["script"];
  const named = flags.only?.split(",") ?? Object.keys(PARTS);
  const unknown = named.find((name) => !Object.hasOwn(PARTS, name));
  assert(unknown === undefined, `there is no part ${unknown}; expected ${Object.keys(PARTS)}`);
  if (flags.tls || !flags["old-folder"] || !named.includes("certificates")) return named;
  console.log("certificates: left out with --old-folder, unless it has --tls");
  return named.filter((name) => name !== "certificates");
}

async function runAll(): Promise<number> {
  assert.equal(whyNotIsolated(), "");
  const parts = chooseParts();
  await unpackTools();
  if (parts.includes("set-up")) await unpackBalancer();
  const builds = fs.mkdtempSync(join(tmpdir(), "dkv-production-"));
  let isInterrupted = false;
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"])
    process.on(signal, () => {
      isInterrupted = true;
    });
  try {
    const built = flags.package ?? flags.program ?? join(ROOT, "dist/dkv");
    await prepareBuild(builds, "current", resolve(built));
    if (flags["old-folder"] || parts.includes("upgrade"))
      await prepareBuild(
        builds,
        "previous",
        resolve(flags.previous ?? assert.fail("expected --previous")),
      );
    const results: string[] = [];
    for (const part of parts) {
      const startMs = Date.now();
      const hasPassed = !isInterrupted && (await runOutside(part, builds)) === 0;
      const seconds = Math.round((Date.now() - startMs) / 1000);
      results.push(`${hasPassed ? "passed" : "FAILED"}: ${part} (${seconds} s)`);
    }
    console.log(`\n${results.join("\n")}`);
    return results.every((line) => line.startsWith("passed")) ? 0 : 1;
  } finally {
    fs.rmSync(builds, { recursive: true });
  }
}

const isInside = process.pid === 1 && positionals.length === 4;
assert(isInside || positionals.length === 0, "expected only the options in this file's header");
process.exit(await (isInside ? runInside(positionals) : runAll()));
