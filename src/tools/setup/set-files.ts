/** Edits the files of a machine, so that it has a node of each of several replica sets (machine-nodes.ts). */
import { basename, format, parse } from "node:path";
import { InvalidArgumentError } from "commander";
import { decodeText } from "../../base/disk/text-file.ts";
import { Config } from "../../config/config.ts";
import { LOADED_BYTES_MIN } from "../../config/memory-limit.ts";
import { quoteArgument } from "../../config/quoting.ts";
import type { MachineFolder } from "../apply/folder/cluster-folder.ts";
import { withDirective } from "../apply/folder/settings-text.ts";
import { ToolError } from "../tool-error.ts";
import { framed, PLACES } from "./machine-files.ts";
import { isNodeFile, nodeFileOf } from "./machine-nodes.ts";

/** Each node has a connection to ZooKeeper, which takes 60 from one address. */
export const SETS_MAX = 32;
const MIB = 2 ** 20;

const OWN_PORTS = [
  "port",
  "tls-port",
  "peer-port",
  "tls-peer-port",
  "http-port",
  "cluster-announce-port",
  "cluster-announce-tls-port",
  "cluster-announce-peer-port",
  "cluster-announce-tls-peer-port",
] as const;
/** No two nodes of a machine can have the same. */
export const OWN_PATHS = ["dir", "logfile", "unixsocket", "pidfile"] as const;

export function setsArgument(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= SETS_MAX) return Number(text);
  throw new InvalidArgumentError(`Give a number from 1 to ${SETS_MAX}.`);
}

/** Each unit has its own directory below /run. */
function numberedPath(path: string, number: number): string {
  const { dir, name, ext } = parse(path);
  if (/^\/run\/dkv(-1)?$/.test(dir)) return format({ dir: `/run/dkv-${number}`, name, ext });
  return format({ dir, name: `${name}-${number}`, ext });
}

function portsOf({ settings }: MachineFolder) {
  const config = Config.of(settings.lines);
  return OWN_PORTS.map((name) => ({ name, port: config.get(name) })).filter(({ port }) => port > 0);
}

/** Returns the lines with a node's ports, and adds those to `taken`. All have the same distance from the first node's. */
function takePorts(machine: MachineFolder, number: number, taken: Set<number>): string[] {
  const first = portsOf(machine);
  let distance = number - 1;
  while (first.some(({ port }) => taken.has(port + distance))) distance++;
  for (const { port } of first) taken.add(port + distance);
  return first.map(({ name, port }) => `${name} ${port + distance}\n`);
}

/** Returns the file of a node. Its paths follow from those of the machine's first node. */
export function nodeConf(
  { settings }: MachineFolder,
  number: number,
  ports: readonly string[] = [],
): string {
  const config = Config.of(settings.lines);
  const paths = OWN_PATHS.flatMap((name) => {
    const path = settings.get(name) ?? (name === "dir" ? PLACES.data : "");
    return path && `${name} ${quoteArgument(numberedPath(path, number))}\n`;
  });
  const sentinel = config.get("sentinel-port") > 0 ? ["sentinel-port 0\n"] : [];
  const own = number === 1 ? [] : [...paths, ...ports, ...sentinel];
  return framed(`# Only for the service dkv@${number}. Settings for all nodes of this machine belong in dkv.conf.
include dkv.conf
${own.join("")}`);
}

/** Returns a share of the nodes' mean `maxmemory`; undefined if one has the automatic value. Throws ToolError. */
function memoryOf(nodes: readonly MachineFolder[], share: number): string | undefined {
  const given = nodes.map(({ settings }) => Config.of(settings.lines).get("maxmemory"));
  if (given.includes(0)) return undefined;
  const bytes = (given.reduce((sum, each) => sum + each) / given.length) * share;
  const { settings } = nodes[0]!;
  const text = `${Math.floor(bytes / MIB)}mb`;
  if (bytes >= LOADED_BYTES_MIN) return text;
  throw new ToolError(`${settings.lineOf("maxmemory")!.place}: each node would get only ${text}`, {
    hint: `A node needs ${LOADED_BYTES_MIN / MIB}mb. Raise maxmemory, or choose fewer sets.`,
  });
}

/** Returns the new and the changed files, by name. It removes no node. Throws ToolError. */
export function filesForSets(machine: MachineFolder, count: number): Map<string, string> {
  const { nodes, files } = machine;
  const texts = new Map<string, string>();
  const setIn = (file: string, directive: string, value: string) =>
    texts.set(
      file,
      withDirective(texts.get(file) ?? decodeText(files.get(file)!), directive, value),
    );
  const fileOf = ({ settings }: MachineFolder, directive: string) =>
    basename(settings.lineOf(directive)?.place ?? "dkv.conf").replace(/:\d+$/, "");
  const set = (node: MachineFolder, directive: string, value: string) =>
    setIn(fileOf(node, directive), directive, value);
  const share = nodes.length / count;
  for (const node of nodes) {
    set(node, "machine-nodes", `${count}`);
    set(node, "cluster-mode", "sharded");
    set(node, "cluster-initial-sets", `${count}`);
    set(node, "cluster-auto-rebalance", "yes");
    const part = memoryOf([node], share);
    if (part !== undefined) set(node, "maxmemory", part);
  }
  if (machine.settings.get("cluster-spread-primaries") === undefined)
    set(machine, "cluster-spread-primaries", "yes");
  const taken = new Set(nodes.flatMap(portsOf).map(({ port }) => port));
  const hasOwnMemory = nodes.some((node) => isNodeFile(fileOf(node, "maxmemory")));
  const memory = hasOwnMemory ? memoryOf(nodes, share) : undefined;
  for (let number = 2, present = nodes.length; present < count; number++) {
    if (files.has(nodeFileOf(number))) continue;
    texts.set(nodeFileOf(number), nodeConf(machine, number, takePorts(machine, number, taken)));
    if (memory !== undefined) setIn(nodeFileOf(number), "maxmemory", memory);
    present++;
  }
  return texts;
}
