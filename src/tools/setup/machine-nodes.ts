/**
 * The nodes of one machine. With several replica sets, each node has a file that includes dkv.conf, and adds its ports and paths.
 *
 *     dkv.conf                                  dkv              one node
 *     dkv.conf, node-1.conf, node-2.conf, …     dkv@1, dkv@2     from `init --sets`
 *     dkv.conf, node-2.conf, …                  dkv, dkv@2       grown by `apply --sets`: the first node keeps its unit
 *
 * A node's number does not name its set. The cluster chooses that, among those that lack this machine (`machine-nodes`).
 */
import { join } from "node:path";
import type { LocalSystem } from "../../base/process/local-system.ts";

export interface MachineNode {
  /** From 1. */
  readonly number: number;
  readonly unit: string;
  readonly settingsFile: string;
}

export const SINGLE_NODE: MachineNode = { number: 1, unit: "dkv", settingsFile: "dkv.conf" };

export const nodeFileOf = (number: number) => `node-${number}.conf`;

export const isNodeFile = (name: string) => /^node-[1-9]\d?\.conf$/.test(name);

/** Returns the nodes of a machine with these files, by their numbers. `read` returns the content of one. */
export function nodesIn(names: readonly string[], read: (name: string) => Buffer): MachineNode[] {
  if (!names.includes("dkv.conf")) return [];
  // A file of such a name that does not include dkv.conf is the operator's own.
  const instances = names
    .filter((name) => isNodeFile(name) && /^\s*include\s.*\bdkv\.conf\b/im.test(`${read(name)}`))
    .map((name) => Number(/\d+/.exec(name)))
    .sort((a, b) => a - b)
    .map((number) => ({ number, unit: `dkv@${number}`, settingsFile: nodeFileOf(number) }));
  if (instances[0]?.number === 1) return instances;
  return [SINGLE_NODE, ...instances];
}

/** The same for the files in a directory. */
export function nodesAt(directory: string, system: LocalSystem): MachineNode[] {
  return nodesIn(system.list(directory), (name) => system.read(join(directory, name)));
}
