/**
 * A disk that fails under one node: strace injects an error into one of its syncs or writes. The node must end, since
 * nothing is known of what the disk has. A disk that hangs, or has a wrong bit or a bad sector, must end no node.
 */
import { readdirSync, statSync } from "node:fs";
import { holdsWithin } from "../../scripts/start/waiting.ts";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { flipBitAt } from "../support/disk-damage.ts";
import { whileHanging } from "../support/hanging-calls.ts";
import { command } from "./cluster-view.ts";
import { FaultImpossible, type Lab } from "./lab.ts";
import type { LabNode } from "./target.ts";

const DIES_MS_MAX = 20_000;
const HEALS_MS_MAX = 90_000;
/** -D: the process that is started is the node, not strace. */
const STRACE = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null"];
/** A node of an earlier release would not heal after these. */
export const HEALED_FAULTS = [
  "damage-start",
  "damage-tables",
  "sick-source",
  "sick-voter",
  "sick-mover",
];
export const TRACED_FAULTS = [
  "disk-error",
  "hang-disk",
  "damage-start",
  "sick-source",
  "sick-voter",
  "sick-mover",
];
const CALLS = ["fdatasync", "pwrite64"];
const ERRORS = ["EIO", "ENOSPC"];

export function whyNoDiskErrors(): string {
  if (Bun.which("strace") === null) return "no strace on the PATH";
  const probe = Bun.spawnSync(["strace", "-D", "-f", "-o", "/dev/null", "true"]);
  return probe.exitCode === 0 ? "" : "strace may not trace";
}

export async function diskError(lab: Lab): Promise<void> {
  const { writer, replicas } = await lab.membersOf(lab.anySet());
  const node = lab.random.chance(0.5) ? writer : lab.random.pick(replicas);
  await node.process.kill();
  const call = lab.random.pick(CALLS);
  const fault = `${call}:error=${lab.random.pick(ERRORS)}:when=${lab.random.between(20, 300)}`;
  lab.target.startNode(node, [...STRACE, "-e", `trace=${call}`, "-e", `inject=${fault}`]);
  node.process.allowEnd();
  await untilDead(node);
}

async function untilDead(node: LabNode): Promise<void> {
  const deadline = performance.now() + DIES_MS_MAX;
  while (node.process.isRunning && performance.now() < deadline) await Bun.sleep(50);
  const words = node.process.lastWords;
  if (!node.process.isRunning && !/\bEIO\b|\bENOSPC\b/.test(words))
    throw new Error(`${node.host} ended without a word on its disk:\n${words}`);
  // It may have had too little to write for the error to come; it must not stay with it.
  await node.process.kill();
}

async function anyNode(lab: Lab): Promise<LabNode> {
  const { writer, replicas } = await lab.membersOf(lab.anySet());
  return lab.random.chance(0.6) ? writer : lab.random.pick(replicas);
}

export async function hangDisk(lab: Lab, node?: LabNode): Promise<void> {
  const { process } = node ?? (await anyNode(lab));
  if (!process.isRunning) throw new FaultImpossible("the node is down");
  const threads = readdirSync(`/proc/${process.pid}/task`);
  await whileHanging(threads, lab.random.pick([...CALLS, "pread64"]), () => lab.hold(6000, 9000));
}

/** A node starts with a wrong bit or a bad sector in the file that names its manifest. */
export async function damageStart(lab: Lab, chosen?: LabNode): Promise<void> {
  const node = chosen ?? (await anyNode(lab));
  await node.process.kill();
  const path = `${node.directory}/tables/CURRENT`;
  const isBit = lab.random.chance(0.5);
  if (isBit) flipBitAt(new DiskFileSystem(), path, 3);
  const badSector = ["-P", path, "-e", "trace=pread64", "-e", "inject=pread64:error=EIO:when=1..2"];
  node.process.mayFindDamage = true;
  lab.target.startNode(node, isBit ? [] : [...STRACE, ...badSector]);
  await lab.untilWhole();
  if (!node.process.output.includes("damaged data aside"))
    throw new Error(`${node.host} has not noticed its damage`);
}

/** A running node gets a wrong bit in each table. A client or the scrub finds that. */
export async function damageTables(lab: Lab, chosen?: LabNode): Promise<void> {
  const node = chosen ?? (await anyNode(lab));
  const fileSystem = new DiskFileSystem();
  const folder = `${node.directory}/tables`;
  // A younger table may not be open yet, and a merge may remove any.
  const isSettled = (path: string) =>
    (statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? Infinity) < Date.now() - 2000;
  const tables = () =>
    fileSystem
      .list(folder)
      .map((name) => `${folder}/${name}`)
      .filter((path) => path.endsWith(".table") && isSettled(path));
  if (tables().length === 0) await command(node, "COMPACT");
  if (!(await holdsWithin(HEALS_MS_MAX, async () => tables().length > 0, 200)))
    throw new FaultImpossible("the node has no table");
  node.process.pause();
  const paths = tables();
  for (const path of paths) flipBitAt(fileSystem, path, 10);
  node.process.resume();
  node.process.mayFindDamage = true;
  const copies = () => node.process.output.split("became a copy").length;
  const before = copies();
  await command(node, "CONFIG", "SET", "engine-scrub-seconds", "2");
  const isHealed = () => copies() > before || !paths.some((path) => fileSystem.exists(path));
  if (!(await holdsWithin(HEALS_MS_MAX, async () => isHealed(), 500)))
    throw new Error(`${node.host} keeps its corrupt tables`);
}

/** The disk of the writer is sick while a new replica copies it. */
export async function sickenSource(lab: Lab): Promise<void> {
  const { writer, replicas } = await lab.membersOf(lab.anySet());
  const replica = lab.random.pick(replicas);
  await replica.process.kill();
  lab.wipe(replica);
  lab.target.startNode(replica);
  await lab.hold(0, 1500);
  await lab.random.pick([hangDisk, damageTables])(lab, writer);
}

/** The disk of a replica is sick while the set elects a writer. */
export async function sickenVoter(lab: Lab): Promise<void> {
  const { writer, replicas } = await lab.membersOf(lab.anySet());
  await writer.process.kill();
  lab.target.startNode(writer);
  await lab.random.pick([hangDisk, damageTables])(lab, lab.random.pick(replicas));
}
