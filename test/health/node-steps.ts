/** What the causes of findings do to a node. */
import { randomBytes } from "node:crypto";
import { readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { infoFields } from "../../src/tools/client/reply-value.ts";
import { flipBitAt } from "../support/disk-damage.ts";
import { type ClusterProcess, until } from "../support/dkv-cluster.ts";

const FAULTS = join(import.meta.dirname, "faults.ts");
/** Flags for sets of one node. */
export const UNREPLICATED = ["--replication-factor", "1", "--write-quorum", "1"];

/** REQUIRES: restartFaulty(). An empty text ends all faults. */
export function setFaults({ directory }: ClusterProcess, faults: string): void {
  writeFileSync(`${directory}.faults`, faults);
}

export async function fieldOf(node: ClusterProcess, name: string): Promise<string> {
  return infoFields(`${await node.ask("INFO", "summary")}`).get(name) ?? "";
}

/** Repeats the command until it is answered with OK. */
export async function insist(node: ClusterProcess, ...words: string[]): Promise<void> {
  let reply: unknown;
  const isDone = async () => {
    reply = await node.ask(...words);
    return reply === "OK";
  };
  await until(`${words[0]} ${words[1]} is done`, isDone, () => `${reply}\n${node.lastWords}`);
}

export const configure = (node: ClusterProcess, name: string, value: string | number) =>
  insist(node, "CONFIG", "SET", name, `${value}`);

/** The flags hold until the next start. */
export async function restart(node: ClusterProcess, ...flags: string[]): Promise<void> {
  await node.stop();
  node.launch(flags);
  await node.untilAnswering(120_000, async () => (await node.ask("PING")) === "PONG");
}

/** As restart(), with the preload faults.ts. */
export async function restartFaulty(node: ClusterProcess, ...flags: string[]): Promise<void> {
  node.preload = FAULTS;
  await restart(node, ...flags);
  node.preload = undefined;
}

/** Writes new keys with the hash tag {a}, and values that do not compress. */
export async function fill(node: ClusterProcess, mebibytes: number): Promise<void> {
  for (let left = mebibytes; left > 0; left--) {
    const values = Array.from({ length: 32 }, () => randomBytes(24 * 1024).toString("base64"));
    const commands = values.map((value) => ["SET", `{a}${value.slice(0, 12)}`, value]);
    await until("a write", async () => (await node.pipeline(commands)).at(-1) === "OK");
  }
}

/** Resolves when all writes so far are in tables. */
export async function compact(node: ClusterProcess): Promise<void> {
  await insist(node, "COMPACT");
  const hasEnded = async () => `${await node.ask("INFO", "dkv")}`.includes("compact_in_progress:0");
  await until("COMPACT has ended", hasEnded);
}

/** Flips a bit in the middle of the node's largest table. */
export function spoilTable({ directory }: ClusterProcess): void {
  const paths = readdirSync(`${directory}/tables`)
    .filter((name) => name.endsWith(".table"))
    .map((name) => `${directory}/tables/${name}`);
  const [path] = paths.toSorted((a, b) => statSync(b).size - statSync(a).size);
  flipBitAt(new DiskFileSystem(), path!, statSync(path!).size >>> 1);
}
